// Defines an interop case that runs on a rig of kubeadm nodes, with the executable and the image of a new release.
import { errorText } from "../../../src/base/error-text.ts";
import type { Case } from "../case.ts";
import { freeSpace, NODES } from "../needs.ts";
import { makeUnmanagedRunDir } from "../paths.ts";
import { linuxReleaseDir } from "../process/release.ts";
import { describeNodes } from "./kubeadm.ts";
import { Nodes } from "./nodes.ts";

/** Only a case that hangs reaches this timeout. */
const LIMIT_MS = 2_700_000;

export interface NodeCase extends Pick<Case, "name" | "schedule" | "limitMs" | "isSample"> {
  /** The number of nodes; three by default. */
  readonly count?: number;
  /** The size of each node's disk, if the default is too small. The host must have that much free space. */
  readonly diskGib?: number;
  /** Set if `--quick` also runs the case. */
  readonly quick?: boolean;
  /** Receives booted nodes, without a cluster. */
  run(nodes: Nodes): Promise<void>;
}

export function nodeCase({ name, count = 3, diskGib, quick = false, run, ...rest }: NodeCase): Case {
  return {
    name: `nodes: ${name}`,
    limitMs: LIMIT_MS,
    ...rest,
    // Three control planes would starve another case, and Kubernetes' own timeouts do not tolerate being starved.
    alone: true,
    longOnly: !quick,
    needs: diskGib === undefined ? NODES : [...NODES, freeSpace(count * diskGib)],
    // The rig removes its directory, after its nodes have stopped.
    run: async () =>
      Nodes.run(
        { release: await linuxReleaseDir(), count, diskGib, dir: makeUnmanagedRunDir("nodes") },
        (nodes) =>
          run(nodes).catch(async (error: unknown) => {
            throw new Error(`${errorText(error)}\n${await describeNodes(nodes)}`);
          }),
      ),
  };
}
