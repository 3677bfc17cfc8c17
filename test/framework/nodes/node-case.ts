// Defines an interop case that runs on a rig of kubeadm nodes, with the executable and the image of a new release.
import { statfsSync } from "node:fs";
import { errorText } from "../../../src/base/error-text.ts";
import type { Case } from "../case.ts";
import { makeUnmanagedRunDir, projectRoot } from "../paths.ts";
import { linuxReleaseDir } from "../process/release.ts";
import { describeNodes } from "./kubeadm.ts";
import { Nodes } from "./nodes.ts";
import { needsNodes } from "./software.ts";

/** Only a case that hangs reaches this timeout. */
const LIMIT_MS = 2_700_000;

export interface NodeCase {
  readonly name: string;
  /** The number of nodes; three by default. */
  readonly count?: number;
  /** The size of each node's disk, if the default is too small. The host must have that much free space. */
  readonly diskGib?: number;
  /** Set if `--quick` also runs the case. */
  readonly quick?: boolean;
  readonly limitMs?: number;
  /** Receives booted nodes, without a cluster. */
  run(nodes: Nodes): Promise<void>;
}

function needsSpace(gib: number): string | undefined {
  const { bavail, bsize } = statfsSync(projectRoot);
  return bavail * bsize < gib * 2 ** 30 ? `needs ${gib} GiB of free space` : undefined;
}

export function nodeCase({
  name,
  count = 3,
  diskGib,
  quick = false,
  limitMs = LIMIT_MS,
  run,
}: NodeCase): Case {
  return {
    name: `nodes: ${name}`,
    limitMs,
    // Three control planes would starve another case, and Kubernetes' own timeouts do not tolerate being starved.
    alone: true,
    longOnly: !quick,
    cannotRun: async () => (await needsNodes()) ?? needsSpace(count * (diskGib ?? 0)),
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
