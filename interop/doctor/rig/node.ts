// The rig for faults on the path of a request: one real node of kubeadm or k3s for each job. A node serves many trials,
// so that it is installed only once, and so that the logs of cured faults are there to mislead the doctor.
import { NODES, requireNeeds } from "../../../test/framework/needs.ts";
import { install, prepareInstallation } from "../../../test/framework/nodes/installations.ts";
import { K3S_KUBECONFIG } from "../../../test/framework/nodes/k3s.ts";
import { Nodes } from "../../../test/framework/nodes/nodes.ts";
import { makeUnmanagedRunDir } from "../../../test/framework/paths.ts";
import { withOwnChildren } from "../../../test/framework/process/children.ts";
import { linuxReleaseDir } from "../../../test/framework/process/release.ts";
import type { Rig, Scene, Trial } from "../fault.ts";

export type NodeScene = Scene & { readonly nodes: Nodes };

type Booted = {
  readonly setup: string;
  /** Set while the node is installed, has no fault, and is not in use. */
  idle?: Nodes | undefined;
  remove?: () => Promise<void>;
};

export const WRITE = "kubectl --request-timeout=10s create configmap probe-$RANDOM$RANDOM";
/** A webhook that fails open, and a name server that is silent, delay a request for longer. */
export const SLOW_SECONDS = 3.5;
/** Defines the shell function `admin`: kubectl, whatever has happened to the user's kubeconfig. */
export const ADMIN = `admin() { kubectl --kubeconfig="$(ls /etc/kubernetes/super-admin.conf ${K3S_KUBECONFIG} 2> /dev/null || true)" --request-timeout=20s "$@"; }`;
/** Lists objects that people make and that do not expire. */
const OBJECTS = `${ADMIN}; admin get namespaces,nodes,configmaps,serviceaccounts,clusterroles -A -o name`;
const SETTLE_MILLIS = 60_000;

/** The node of each job. */
const booted: (Booted | undefined)[] = [];

export const NODE: Rig<NodeScene> = {
  describe: ({ installation }) => installation!,
  async prepare({ installation }) {
    await requireNeeds(NODES);
    await prepareInstallation(installation!);
    // The process in the private network could not build it.
    process.env["CAIRN_RELEASE_DIR"] = await linuxReleaseDir();
  },
  /** The job's node is replaced if it has another installation, or if its last fault could not be set up or cured. */
  async run(trial, play, job) {
    const nodes =
      (booted[job]?.setup === setupOf(trial) && booted[job].idle) || (await replaceNode(trial, job));
    const own = booted[job]!;
    own.idle = undefined;
    const result = await play(await sceneOf(trial, nodes));
    own.idle = nodes;
    return result;
  },
};

function setupOf({ installation, server }: Trial): string {
  return `${installation} ${server}`;
}

async function replaceNode(trial: Trial, job: number): Promise<Nodes> {
  const [old, own]: [Booted | undefined, Booted] = [booted[job], { setup: setupOf(trial) }];
  booted[job] = own;
  await old?.remove?.();
  const release = await linuxReleaseDir();
  const nodes = await new Promise<Nodes>((resolve, reject) => {
    const keepRunning = (running: Nodes): Promise<void> =>
      new Promise((end) => {
        own.remove = () => {
          end();
          return removed;
        };
        resolve(running);
      });
    const options = { release, count: 1, dir: makeUnmanagedRunDir("path") };
    // The node's processes must not be killed with those of the trial that boots it.
    const removed = withOwnChildren(() => Nodes.run(options, keepRunning));
    removed.catch(reject);
  });
  await install(nodes, trial.installation!, trial.server);
  await nodes.until("cp1", "cairn doctor");
  return nodes;
}

export async function removeNodes(): Promise<void> {
  await Promise.all(booted.splice(0).map((one) => one?.remove?.()));
}

/**
 * A job keeps its node while trials wait for it, and takes those that need no node before it installs one. It then turns
 * to the installation with the longest backlog.
 */
export function chooseForNode<T extends Trial>(waiting: readonly T[], job: number): T | undefined {
  const ready =
    waiting.find((one) => setupOf(one) === booted[job]?.setup) ?? waiting.find((one) => !one.installation);
  const backlog = (one: Trial): number =>
    waiting.filter((other) => setupOf(other) === setupOf(one)).length /
    (booted.filter((other) => other?.setup === setupOf(one)).length + 1);
  const longest = waiting.reduce((best, one) => (backlog(one) > backlog(best) ? one : best));
  // A node that runs finishes a short queue before another could be installed.
  return ready ?? (backlog(longest) < 1 ? undefined : longest);
}

async function sceneOf(trial: Trial, nodes: Nodes): Promise<NodeScene> {
  const objects = (await nodes.on("cp1", `${WRITE} > /dev/null; ${OBJECTS}`)).split("\n");
  /** Each command has a new shell, whereas an operator's shell keeps its variables. */
  const shell = () => {
    let setup = "set +e +o pipefail";
    return async (command: string) => {
      const { code, stdout, stderr } = await nodes.try("cp1", `${setup}\n${command}`, { seconds: 300 });
      if (command.startsWith("export ")) setup += `\n${command}`;
      return { code, output: stdout + stderr };
    };
  };
  const run = shell();
  const probe = `timeout ${SLOW_SECONDS} ${trial.fault.complaint} && timeout 20 kubectl get nodes`;
  return {
    ...{ trial, nodes, member: "cp1", settleMillis: SETTLE_MILLIS },
    terminals: () => [{ names: ["cp1", "default"], run }],
    works: async () => (await run(probe)).code === 0,
    async missingKeys() {
      const held = (await nodes.until("cp1", OBJECTS)).split("\n");
      return objects.filter((key) => !held.includes(key)).map((key) => ({ key }));
    },
  };
}
