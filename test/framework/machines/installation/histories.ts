// How a cluster came to be, by the procedures of etcd's operations guide and with etcd's own tools. Each history ends
// with all members serving, and without keys.

import { realPeer } from "../../peers/go-programs.ts";
import { until } from "../../until.ts";
import type { ListedMember } from "../gateway.ts";
import { LIMIT_MS } from "../machine.ts";
import { caughtUp, initialCluster, succeed, wipe } from "../site.ts";
import type { Cluster, History } from "./installation.ts";
import type { Node } from "./node.ts";
import { oldestOf, restoreToolOf, type Version } from "./versions.ts";

export const V2_KEY = "/v2/keys/flannel";

function eventually<T>(what: string, attempt: () => Promise<T | false | undefined>): Promise<T> {
  return until(attempt, what, LIMIT_MS, 500);
}

/** A cluster whose version is not decided yet rejects some requests, and must not be upgraded. */
async function versionDecided(nodes: readonly Node[]): Promise<void> {
  for (const node of nodes)
    await eventually("a cluster version", async () =>
      /^3\.[1-9]/.test((await node.http("/version"))?.etcdcluster ?? ""),
    );
}

async function bootstrap({ site, nodes }: Cluster, first = nodes): Promise<void> {
  for (const node of first) node.setFlags({ "initial-cluster": initialCluster(first) });
  await Promise.all(first.map((node) => node.start()));
  await caughtUp(site);
  await versionDecided(first);
  for (const method of ["kv/put", "kv/deleterange"])
    await eventually(method, () => first[0]!.call(method, { key: btoa("history") }));
}

async function listed(via: Node, peerUrl: string): Promise<ListedMember | undefined> {
  return (await via.call("cluster/member/list", {}))?.members?.find(
    ({ peerURLs }) => peerURLs.join() === peerUrl,
  );
}

/** A request that has timed out may still have been applied, so the member list decides. */
export function addMember(via: Node, peerUrl: string, isLearner: boolean): Promise<ListedMember> {
  return eventually(`the addition of ${peerUrl}`, async () => {
    const added = await via.call("cluster/member/add", { peerURLs: peerUrl.split(","), isLearner });
    return added?.member ?? (await listed(via, peerUrl));
  });
}

/** "Runtime reconfiguration". As with kubeadm, each node's --initial-cluster lists only itself and those before it. */
async function grow({ site, nodes }: Cluster, isLearner: boolean): Promise<void> {
  const first = nodes[0]!;
  for (const [at, node] of [...nodes.entries()].slice(1)) {
    const { ID } = await addMember(first, node.peerUrl, isLearner);
    node.setFlags({
      "initial-cluster": initialCluster(nodes.slice(0, at + 1)),
      "initial-cluster-state": "existing",
    });
    await eventually(`the promotion of ${node.name}`, async () => {
      await node.start();
      if (isLearner) await first.call("cluster/member/promote", { ID });
      return await node.view();
    });
    await caughtUp(site);
  }
}

async function restart(node: Node): Promise<void> {
  await node.stop();
  await node.start();
  await eventually(`a read on ${node.name}`, () => node.view());
}

/** A rolling upgrade of the nodes that run another version than `versions` has for them. */
export async function upgrade(
  { nodes }: Cluster,
  from: Version,
  versions: readonly Version[],
): Promise<void> {
  for (const [at, node] of nodes.entries()) {
    if (versions[at] === from) continue;
    node.install(versions[at]!);
    await restart(node);
  }
  const wanted = `3.${oldestOf(versions).minor}.0`;
  for (const node of nodes)
    await eventually(
      `cluster version ${wanted}`,
      async () => (await node.http("/version"))?.etcdcluster === wanted,
    );
}

/** "Disaster recovery": the same snapshot is restored on every node, with a new token. */
async function restoreByHand(cluster: Cluster): Promise<void> {
  const { site, nodes, installation } = cluster;
  const snapshot = `${site.directory}/history.db`;
  await bootstrap(cluster);
  await succeed(
    site,
    0,
    `${await realPeer("etcdctl")} --endpoints ${nodes[0]!.url} snapshot save ${snapshot}`,
  );
  await Promise.all(nodes.map(wipe));
  const tool = await restoreToolOf(oldestOf(installation.versions));
  for (const node of nodes) {
    const [data, wal] = node.directories;
    await node.box.shell(
      [
        `${tool} snapshot restore ${snapshot} --data-dir ${data}/new --name ${node.name} --initial-cluster-token restored` +
          ` --initial-cluster ${initialCluster(nodes)} --initial-advertise-peer-urls ${node.peerUrl}`,
        `mv ${data}/new/member ${data}; rmdir ${data}/new`,
        ...(wal === undefined ? [] : [`mv ${data}/member/wal/* ${wal}; rmdir ${data}/member/wal`]),
        `chown -R --reference=${data} ${node.directories.join(" ")}`,
      ].join("\n"),
    );
  }
  await Promise.all(nodes.map((node) => node.start()));
  await versionDecided(nodes);
}

/** The first member continues alone with --force-new-cluster, and the others are wiped and added again. */
async function forceByHand(cluster: Cluster): Promise<void> {
  const [first, ...others] = cluster.nodes as [Node, ...Node[]];
  await bootstrap(cluster);
  await Promise.all(others.map(wipe));
  for (const value of ["true", ""]) {
    first.setFlags({ "force-new-cluster": value });
    await restart(first);
  }
  await grow(cluster, false);
}

/** "Transport security", for a running cluster: one member at a time gets new peer URLs, and then new settings. */
async function switchPeersToTls(cluster: Cluster, forgotten?: Node): Promise<void> {
  const { nodes } = cluster;
  for (const node of nodes) {
    node.hasPeerTls = false;
    node.setFlags(node.urlFlags);
  }
  await bootstrap(cluster);
  for (const node of nodes) {
    const { ID } = await eventually("the member list", () => listed(node, node.peerUrl));
    node.hasPeerTls = true;
    const update = { ID, peerURLs: node.peerUrl.split(",") };
    if (node !== forgotten)
      await eventually("new peer URLs", () => node.call("cluster/member/update", update));
    node.setFlags({ ...node.urlFlags, "initial-cluster": initialCluster(nodes) });
    await restart(node);
  }
  for (const node of nodes) node.setFlags({ "initial-cluster": initialCluster(nodes) });
}

export const RESTORED: History = { name: "restored by hand", live: restoreByHand };

export const UPGRADED: History = {
  name: "upgraded",
  async live(cluster) {
    const { nodes, installation } = cluster;
    for (const node of nodes) node.install(installation.predecessor);
    await bootstrap(cluster);
    await upgrade(
      cluster,
      installation.predecessor,
      nodes.map(() => oldestOf(installation.versions)),
    );
  },
};

/** flannel and Patroni kept their keys in the v2 API, which etcd 3.6 has dropped. */
export const WITH_V2_KEYS: History = {
  name: "v2 keys",
  appliesTo: ({ versions }) => versions.every(({ minor }) => minor === 5),
  async live(cluster) {
    const { site, nodes } = cluster;
    for (const node of nodes) node.setFlags({ "enable-v2": "true" });
    await bootstrap(cluster);
    await eventually("a write with the v2 API", () => nodes[0]!.http(`${V2_KEY}?value=1`, { method: "PUT" }));
    site.hasV2Keys = async () => (await nodes[0]!.http(V2_KEY)) !== undefined;
  },
};

export const HISTORIES: readonly History[] = [
  { name: "bootstrapped at once", live: bootstrap },
  {
    name: "grown by learners",
    appliesTo: ({ size }) => size > 1,
    async live(cluster) {
      await bootstrap(cluster, cluster.nodes.slice(0, 1));
      await grow(cluster, true);
    },
  },
  UPGRADED,
  RESTORED,
  { name: "forced by hand", live: forceByHand },
  WITH_V2_KEYS,
  {
    name: "peers switched to TLS",
    appliesTo: ({ layout }) => layout.tls !== undefined,
    live: switchPeersToTls,
  },
  {
    // The member still works, over the connections that it opens itself.
    name: "peers switched to TLS, the last without a member update",
    appliesTo: ({ layout, accident }) => layout.tls !== undefined && accident.name === "new address",
    live: (cluster) => switchPeersToTls(cluster, cluster.nodes[2]),
  },
];
