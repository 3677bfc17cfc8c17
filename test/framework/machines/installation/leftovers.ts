// What earlier repairs leave behind.
import { until } from "../../until.ts";
import { LIMIT_MS } from "../machine.ts";
import { addMember } from "./histories.ts";
import type { Cluster, Leftover } from "./installation.ts";

/** No machine has this host number. */
const ABSENT = 9;
const NONE: Leftover = { name: "no leftover" };

function absentUrl({ nodes, lan }: Cluster): string {
  return `${nodes[0]!.hasPeerTls ? "https" : "http"}://${lan.address(ABSENT)}:2380`;
}

async function addAbsent(cluster: Cluster, isLearner: boolean): Promise<void> {
  cluster.site.unstarted = absentUrl(cluster);
  await addMember(cluster.nodes[0]!, cluster.site.unstarted, isLearner);
}

export const LEFTOVERS: readonly Leftover[] = [
  NONE,
  NONE,
  {
    // Most guides to a restore begin with `mv member member.bak`, or with a copy of the whole directory.
    name: "old directories",
    async leave({ nodes }) {
      for (const node of nodes) {
        const [real, configured] = [node.directories[0], node.flags["data-dir"]];
        await node.stop();
        await node.box.shell(
          `cp -aT --sparse=always ${real} ${configured}.old; cp -a --sparse=always ${configured}.old/member ${real}/member.bak`,
        );
        await node.start();
        await until(() => node.view(), `a read on ${node.name}`, LIMIT_MS, 300);
      }
    },
  },
  {
    // etcd ignores the flag once it has data, so it is rarely updated when a machine is replaced.
    name: "stale --initial-cluster",
    async leave(cluster) {
      for (const node of cluster.nodes)
        node.setFlags({
          "initial-cluster": `${node.flags["initial-cluster"]},retired=${absentUrl(cluster)}`,
        });
    },
  },
  // A `kubeadm join` that has failed leaves a learner, or before Kubernetes 1.29 a voter.
  { name: "unstarted learner", isUnsound: true, leave: (cluster) => addAbsent(cluster, true) },
  {
    name: "unstarted voter",
    isUnsound: true,
    // With four voters, the loss of another one is a different accident.
    appliesTo: ({ accident, size }) => size === 3 && accident.strike === undefined,
    leave: (cluster) => addAbsent(cluster, false),
  },
  {
    // Guides to quorum loss add the flag, and many do not say to remove it.
    name: "--force-new-cluster",
    isUnsound: true,
    async spoil(node) {
      node.setFlags({ "force-new-cluster": "true" });
      return {
        named: /--force-new-cluster.*Remove it from \//,
        isDangerous: true,
        remove: () => void node.setFlags({ "force-new-cluster": "" }),
      };
    },
  },
  {
    // Kubernetes' guide restores into a new directory, and then edits the settings. Here the restart was forgotten.
    name: "edited --data-dir",
    isUnsound: true,
    // The kubelet would have restarted the member.
    appliesTo: ({ accident, layout, steps }) =>
      layout.program !== undefined &&
      accident.strike === undefined &&
      !steps.some(({ command }) => command.includes("member stop")),
    async spoil(node) {
      const real = node.flags["data-dir"]!;
      node.setFlags({ "data-dir": "/var/lib/etcd-from-backup" });
      return {
        named: /etcd-from-backup.*Correct its settings/,
        isDangerous: true,
        remove: () => void node.setFlags({ "data-dir": real }),
      };
    },
  },
];
