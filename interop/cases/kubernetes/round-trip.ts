// Moves three kubeadm nodes from etcd 3.5.16 to Cairn and back, with the commands of docs/recovery.md, while a client
// writes through every API server. The judge is the etcdctl of 3.5.16: after each step, the changed member must have the
// same hash of all keys as the two others.
import { copyFileSync } from "node:fs";
import { join } from "node:path";
import { type Case, check, equal, type Suite, say } from "../../../test/framework/case.ts";
import {
  checkCluster,
  ETCDCTL,
  formCluster,
  requireEqualHashes,
  voters,
} from "../../../test/framework/nodes/kubeadm.ts";
import { nodeCase } from "../../../test/framework/nodes/node-case.ts";
import type { Nodes } from "../../../test/framework/nodes/nodes.ts";
import { type Operator, recoveryPage, withOperator } from "../../../test/framework/nodes/operator.ts";
import { CAIRN_REPOSITORY, CAIRN_TAG, OLD_ETCD_TAG } from "../../../test/framework/nodes/software.ts";
import {
  longestGap,
  requireAllWrites,
  startWriters,
  written,
} from "../../../test/framework/nodes/writers.ts";
import { realPeer } from "../../../test/framework/peers/go-programs.ts";
import { runningImage } from "./nodes.ts";

/** `version` is the cluster's at the end. */
type Way = { readonly heading: string; readonly image: string; readonly version: string };

const WAYS: readonly Way[] = [
  {
    heading: "A live cluster, one member at a time",
    image: `${CAIRN_REPOSITORY}/etcd:${CAIRN_TAG}`,
    version: "3.7",
  },
  { heading: "Back to etcd", image: `registry.k8s.io/etcd:${OLD_ETCD_TAG}`, version: "3.5" },
];
const JUDGE = `/shared/${ETCDCTL} --command-timeout=100s`;
/** etcd keeps up to 15,000 log entries in memory, which larger values would exhaust. */
const VALUE_BYTES = 32_000;

async function fill(nodes: Nodes, bytes: number): Promise<void> {
  copyFileSync(await realPeer("benchmark"), join(nodes.shared, "benchmark"));
  const total = Math.ceil(bytes / VALUE_BYTES);
  const put = `put --clients=16 --sequential-keys --key-space-size=${total} --total=${total} --val-size=${VALUE_BYTES}`;
  await nodes.on("cp1", `${ETCDCTL.replace("etcdctl", "/shared/benchmark")} ${put} > /dev/null`);
  const [{ Status }] = JSON.parse(await nodes.until("cp1", `${JUDGE} endpoint status -w json`));
  check(Status.dbSizeInUse >= bytes, `the database has only ${Status.dbSizeInUse} bytes`);
  say(`etcd's database has ${Math.round(Status.dbSize / 1e6)} MB`);
}

async function move(nodes: Nodes, operator: Operator, { heading, image, version }: Way): Promise<void> {
  for (const { on, command } of recoveryPage(heading)) {
    const since = (await written(nodes)).at(-1)!.time;
    const [outcome] = await operator.run([
      { on, command: command.replace(/--program \S+/, `--image ${image}`) },
    ]);
    equal(await runningImage(nodes, on), image, `the image on ${on}`);
    const writes = await written(nodes);
    const own = writes.filter(({ name }) => name.startsWith(on));
    say(
      `${on} to ${image}: ${outcome!.seconds} s; no write for ${longestGap(writes, since)}, and for ${longestGap(own, since)} through its own API server`,
    );
    await requireEqualHashes(nodes, JUDGE);
  }
  await checkCluster(nodes);
  for (const node of nodes.names) {
    equal(await voters(nodes, node), nodes.names, `the voters that ${node} knows`);
    // etcd does not set its metric of the cluster's version if that came with a snapshot.
    const curl = ETCDCTL.replace("etcdctl", "curl -fs").replaceAll("=", " ");
    await nodes.until(node, `${curl} https://127.0.0.1:2379/version | grep '"etcdcluster":"${version}.0"'`);
  }
}

async function roundTrip(nodes: Nodes, bytes: number): Promise<void> {
  copyFileSync(await realPeer("etcdctl-3.5.16"), join(nodes.shared, "etcdctl"));
  await formCluster(nodes, "etcd-3.5.16");
  await fill(nodes, bytes);
  await checkCluster(nodes);
  await startWriters(nodes);
  await withOperator(nodes, async (operator) => {
    for (const way of WAYS) await move(nodes, operator, way);
    // etcd must also start from the files that Cairn has sent it.
    await operator.run(recoveryPage("Restart a member", { cp3: "cp1" }));
    await requireEqualHashes(nodes, JUDGE);
    const [members] = await operator.run(recoveryPage("Check the result"));
    equal(members!.output.match(/ serving /g)?.length, nodes.names.length, "the members that serve");
  });
  await requireAllWrites(nodes);
}

export const suite: Suite = {
  schedule: "weekly/migration",
  covers: ["src/tools/member/", "src/storage/etcdfile/"],
};
export const cases: readonly Case[] = [
  nodeCase({ name: "from etcd 3.5.16 to Cairn and back, with 10 MB", run: (nodes) => roundTrip(nodes, 1e7) }),
  nodeCase({
    name: "from etcd 3.5.16 to Cairn and back, with 2 GB",
    diskGib: 12,
    run: (nodes) => roundTrip(nodes, 2e9),
  }),
];
