// Follows docs/recovery.md on real kubeadm nodes, with Cairn's image and with etcd's. Every scenario begins and ends with
// a healthy cluster of three, so several share one. It verifies that its accident happened, and repairs it only with
// commands that the page, the doctor or another command has printed.
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { type Case, check, equal, match, type Suite } from "../../../test/framework/case.ts";
import {
  checkCluster,
  ETCDCTL,
  formCluster,
  joinCluster,
  LOCAL_KUBECTL,
  MEMBER_CONTAINER,
  MEMBER_PID,
  voters,
  waitForNode,
} from "../../../test/framework/nodes/kubeadm.ts";
import type { NodeName } from "../../../test/framework/nodes/layout.ts";
import { nodeCase } from "../../../test/framework/nodes/node-case.ts";
import type { Nodes } from "../../../test/framework/nodes/nodes.ts";
import {
  type Operator,
  recoveryPage,
  type Typed,
  withOperator,
} from "../../../test/framework/nodes/operator.ts";
import { CAIRN_REPOSITORY, CAIRN_TAG, ETCD_TAG } from "../../../test/framework/nodes/software.ts";
import { projectRoot } from "../../../test/framework/paths.ts";
import { backupFollows, runningImage, startBackup } from "./nodes.ts";

const THREE: readonly NodeName[] = ["cp1", "cp2", "cp3"];
const IMAGES = { cairn: `${CAIRN_REPOSITORY}/etcd:${CAIRN_TAG}`, etcd: `registry.k8s.io/etcd:${ETCD_TAG}` };
const MANIFEST = "/etc/kubernetes/manifests/etcd.yaml";

export interface Site {
  readonly nodes: Nodes;
  readonly operator: Operator;
  /** An object from before the accident, which must survive it. */
  readonly kept: string;
  /** Awaited before the repair: while the accident lasts, or during the writes that a restore will undo. */
  readonly meanwhile?: (() => Promise<void>) | undefined;
}

/** Returns the nodes of the repaired cluster, if they are not the first three. */
type Scenario = (site: Site) => Promise<readonly NodeName[]> | Promise<void>;

/** The commands of a section of the page, with the addresses of the rig. */
function page({ nodes }: Site, heading: string, values: Readonly<Record<string, string>> = {}): Typed[] {
  return recoveryPage(heading, { "10.0.0.1": nodes.address("cp1"), ...values });
}

async function statusOf(nodes: Nodes, node: NodeName): Promise<{ revision: bigint; clusterId: string }> {
  const fields = await nodes.until(node, `${ETCDCTL} endpoint status -w fields`);
  const field = (name: string): string => match(fields, new RegExp(`"${name}" : (\\d+)`), "the status")[1]!;
  return { revision: BigInt(field("Revision")), clusterId: field("ClusterID") };
}

/** Asks each API server once, for what it has in its cache. */
async function requireListed(
  nodes: Nodes,
  names: readonly NodeName[],
  object: string,
  isListed: boolean,
): Promise<void> {
  for (const node of names) {
    const list = await nodes.until(
      node,
      `${LOCAL_KUBECTL} get --raw '/api/v1/namespaces/default/configmaps?resourceVersion=0'`,
    );
    equal(list.includes(object), isListed, `whether the API server on ${node} lists ${object}`);
  }
}

async function doctorFinds({ operator }: Site, node: NodeName, id: string): Promise<void> {
  const { ids } = await operator.doctor(node);
  check(ids.includes(id), `the doctor on ${node} does not find ${id}, but ${ids.join(", ")}`);
}

async function doctorSays({ operator }: Site, node: NodeName, sentence: RegExp): Promise<void> {
  match((await operator.doctor(node)).verdict, sentence, `the doctor's first sentence on ${node}`);
}

async function followDoctor({ operator }: Site, node: NodeName): Promise<void> {
  const { ids, advice } = await operator.doctor(node);
  check(advice.length > 0, `the doctor advises no command on ${node}, for ${ids.join(", ")}`);
  await operator.follow(advice);
}

async function restart(site: Site): Promise<void> {
  const { nodes, operator } = site;
  // One of them is the leader.
  for (const node of THREE) {
    const before = await nodes.on(node, MEMBER_CONTAINER);
    await operator.run(page(site, "Restart a member", { cp3: node }));
    check((await nodes.on(node, MEMBER_CONTAINER)) !== before, `the member on ${node} was not restarted`);
  }
}

async function stoppedMember(site: Site): Promise<void> {
  await site.nodes.on("cp1", "cairn member stop --accept-outage --apply");
  await doctorSays(site, "cp1", /^cp1 (does not answer|is stopped)/);
  await followDoctor(site, "cp1");
}

async function twoNodesOff(site: Site): Promise<void> {
  const { nodes } = site;
  for (const node of ["cp2", "cp3"] as const) await nodes.off(node);
  await nodes.until("cp1", `! ${ETCDCTL} endpoint health`);
  await doctorSays(site, "cp1", /^The quorum is lost: only 1 of 3 .*cp[23], cp[23]/);
  for (const node of ["cp2", "cp3"] as const) await nodes.boot(node);
}

/** Stops all members, and starts them on a snapshot as etcdutl restores it: without a higher revision. */
async function restoreByHand(nodes: Nodes, peersOf: (node: NodeName) => readonly NodeName[]): Promise<void> {
  const url = (node: NodeName): string => `https://${nodes.address(node)}:2380`;
  const onAll = (script: (node: NodeName) => string) =>
    Promise.all(THREE.map((node) => nodes.on(node, script(node))));
  await onAll((node) => {
    const peers = peersOf(node).map((peer) => `${peer}=${url(peer)}`);
    return `etcdutl snapshot restore /shared/old.db --data-dir restored --name ${node} --initial-advertise-peer-urls ${url(node)} --initial-cluster ${peers}`;
  });
  await onAll(() => `mv ${MANIFEST} .; while test -n "$(${MEMBER_CONTAINER})"; do sleep 0.5; done`);
  await onAll(
    () =>
      `rm -r /var/lib/etcd/member; mv restored/member /var/lib/etcd; rmdir restored; mv etcd.yaml ${MANIFEST}`,
  );
  for (const node of THREE) await nodes.until(node, `${ETCDCTL} endpoint health`);
}

async function loweredRevision(site: Site): Promise<void> {
  const { nodes } = site;
  await nodes.on("cp1", `${ETCDCTL} snapshot save /shared/old.db`);
  await nodes.on(
    "cp1",
    "seq 500 | sed 's/.*/---\\n{apiVersion: v1, kind: ConfigMap, metadata: {name: later-&}}/' | kubectl create -f -",
  );
  await restoreByHand(nodes, () => THREE);
  await doctorSays(
    site,
    "cp1",
    /^(The revision went back|A snapshot was restored without a higher revision)/,
  );
  await followDoctor(site, "cp1");
}

async function partition(site: Site): Promise<void> {
  const { nodes, operator } = site;
  await nodes.partition("cp3");
  await nodes.until("cp3", `! ${ETCDCTL} endpoint health`);
  const written = await checkCluster(nodes, ["cp1", "cp2"]);
  for (const node of ["cp1", "cp3"] as const) {
    const { ids, advice } = await operator.doctor(node);
    check(
      ids.some((id) => /^(member|peer|network|cluster)\./.test(id)),
      `the doctor on ${node} finds only ${ids}`,
    );
    equal(
      advice.filter(({ command }) => /restore|join/.test(command)),
      [],
      `advice on ${node} that touches data`,
    );
  }
  const refused = await operator.try(page(site, "Restart a member", { cp3: "cp1" })[0]!);
  match(refused.output, /not healthy: cp3/, "a restart while another member is cut off");
  await site.meanwhile?.();
  await nodes.heal("cp3");
  await nodes.until("cp3", `${LOCAL_KUBECTL} get configmap ${written}`);
}

/** Fills the disk of cp3, and writes until its member fails. */
export async function exhaustDisk(nodes: Nodes): Promise<void> {
  await nodes.fillDisk("cp3");
  // Both servers allocate files in advance, so the member fails only when it has used those up.
  const write = `for key in $(seq 10); do head -c 1000000 /dev/zero | tr '\\0' x | ${ETCDCTL} put /ballast/$key; done`;
  for (
    let megabytes = 0;
    (await nodes.try("cp3", `${ETCDCTL} endpoint health`)).code === 0;
    megabytes += 10
  ) {
    check(megabytes < 300, "the member does not notice its full disk");
    await nodes.until("cp1", write);
  }
  await nodes.until("cp1", `${ETCDCTL} del --prefix /ballast/`);
}

async function fullDisk(site: Site): Promise<void> {
  const { nodes, operator } = site;
  await exhaustDisk(nodes);
  await checkCluster(nodes, ["cp1", "cp2"]);
  await doctorFinds(site, "cp3", "disk.full");
  await site.meanwhile?.();
  await nodes.freeDisk("cp3");
  const table = readFileSync(join(projectRoot, "docs/recovery.md"), "utf8");
  const command = match(table, /^\| A disk is full \|[^`]*`(cairn [^`]*)`/m, "the page")[1]!;
  await operator.run([{ on: "cp3", command }]);
}

/** Deletes the data under the member, and waits until the kubelet has started it on the empty directory. */
export async function wipe(nodes: Nodes, node: NodeName): Promise<void> {
  const container = await nodes.on(node, MEMBER_CONTAINER);
  await nodes.on(node, `pid=$(${MEMBER_PID}); kill -STOP $pid; rm -rf /var/lib/etcd/*; kill -KILL $pid`);
  await nodes.until(node, `test "$(crictl ps -a -q --latest --name '^etcd$')" != ${container}`);
}

async function wipedMember(site: Site): Promise<void> {
  await wipe(site.nodes, "cp3");
  await checkCluster(site.nodes, ["cp1", "cp2"]);
  await followDoctor(site, "cp3");
}

/**
 * The --initial-cluster of the node that ran `kubeadm init` names only itself, so Cairn founds a cluster of one. etcd
 * does too, but still accepts the old leader's messages, and panics at a heartbeat whose commit index it lacks.
 */
async function wipedFirstMember(site: Site): Promise<void> {
  const { nodes, operator } = site;
  // A new leader would know nothing of cp1's log, and simply overwrite it.
  const endpoints = THREE.map((node) => `${nodes.address(node)}:2379`);
  await nodes.until(
    "cp1",
    `${ETCDCTL} --endpoints=${endpoints} move-leader $(${ETCDCTL} member list | grep ', cp2,' | cut -d, -f1)`,
  );
  await wipe(nodes, "cp1");
  if ((await runningImage(nodes, "cp2")) === IMAGES.etcd) {
    await nodes.until("cp1", "grep -q tocommit /var/log/pods/kube-system_etcd-*/etcd/*.log");
    await doctorSays(site, "cp1", /^cp1 was started without the data/);
  } else {
    await nodes.until("cp1", `${ETCDCTL} endpoint health`);
    equal(await voters(nodes, "cp1"), ["cp1"], "the voters of the empty cluster on cp1");
    await doctorSays(site, "cp1", /^The cluster is split: cp1 /);
  }
  await operator.follow(page(site, "Join a member", { cp3: "cp1", "10.0.0.1": nodes.address("cp2") }));
}

/** The API server and the kubelet fill the new store, so after a reboot the cluster looks healthy. */
async function wipedOnlyMember(nodes: Nodes): Promise<void> {
  await formCluster(nodes, "etcd", ["cp1"]);
  const kept = await checkCluster(nodes, ["cp1"]);
  await withOperator(nodes, async (operator) => {
    const site = { nodes, operator, kept };
    await nodes.on("cp1", `mkdir -p /backup; ${ETCDCTL} snapshot save /backup/snapshot.db`);
    check(
      !(await operator.doctor("cp1")).ids.includes("data.emptied"),
      "a healthy cluster counts as emptied",
    );
    await wipe(nodes, "cp1");
    await nodes.until("cp1", `${ETCDCTL} endpoint health`);
    await doctorSays(site, "cp1", /^cp1 serves a new store/);
    await nodes.off("cp1");
    await nodes.boot("cp1");
    await nodes.until("cp1", "kubectl --kubeconfig=/etc/kubernetes/super-admin.conf get node cp1");
    await doctorSays(site, "cp1", /^cp1 serves a new store/);
    await followDoctor(site, "cp1");
    await requireListed(nodes, ["cp1"], kept, true);
    await checkCluster(nodes, ["cp1"]);
  });
}

/** Every node restores the same snapshot as a cluster of one. */
async function separateRestores(site: Site): Promise<void> {
  const { nodes, operator } = site;
  await nodes.on("cp1", `${ETCDCTL} snapshot save /shared/old.db`);
  await restoreByHand(nodes, (node) => [node]);
  // The flags of cp1 name no other member, so the doctor learns of them from the API, which is down for a while.
  for (const node of THREE)
    await nodes.until(node, `kubectl --server=https://${nodes.address(node)}:6443 get --raw /readyz`);
  await nodes.until("cp1", "kubectl get --raw /readyz");
  await doctorSays(site, "cp1", /^The cluster is split/);
  await operator.follow(page(site, "Keep one member's data"));
}

async function removedMember(site: Site): Promise<void> {
  const { nodes, operator } = site;
  await nodes.off("cp3");
  await operator.follow(page(site, "Remove a member"));
  equal(await voters(nodes, "cp1"), ["cp1", "cp2"], "the voters after the removal");
  await checkCluster(nodes, ["cp1", "cp2"]);
  // The machine returns after all, with the data of a removed member.
  await nodes.boot("cp3");
  await operator.follow(page(site, "Join a member"));
}

async function twoNodesGone(site: Site): Promise<NodeName[]> {
  const { nodes, operator, kept } = site;
  for (const node of ["cp2", "cp3"] as const) await nodes.off(node);
  await nodes.until("cp1", `! ${ETCDCTL} endpoint health`);
  await doctorFinds(site, "cp1", "quorum.lost");
  await operator.follow(page(site, "Recover from quorum loss"));
  await requireListed(nodes, ["cp1"], kept, true);
  await checkCluster(nodes, ["cp1"]);
  for (const node of ["cp4", "cp5"] as const) {
    await joinCluster(nodes, node);
    await waitForNode(nodes, node);
  }
  return ["cp1", "cp4", "cp5"];
}

async function changeAddresses(site: Site, moved: readonly NodeName[]): Promise<void> {
  const { nodes, operator } = site;
  for (const node of moved)
    await nodes.changeAddress(
      node,
      nodes.address(node).replace(/\d+$/, (last) => `${Number(last) + 10}`),
    );
  const last = moved.at(-1)!;
  await doctorFinds(site, last, "member.cannot-start");
  await operator.follow(page(site, "Change an address", { cp3: last, "10.0.1.3": nodes.address(last) }));
  const list = await nodes.on("cp1", `${ETCDCTL} member list`);
  for (const node of THREE) {
    const host = `https://${nodes.address(node)}`;
    check(list.includes(`${node}, ${host}:2380, ${host}:2379,`), `the address of ${node} is not in\n${list}`);
  }
}

/** Runs a restore that must undo the creation of an object, at a revision above all earlier ones. */
async function undoing({ nodes, kept }: Site, restore: () => Promise<unknown>): Promise<void> {
  const undone = await checkCluster(nodes, THREE);
  const before = await statusOf(nodes, "cp1");
  await restore();
  // The commands have returned, so no API server may still have its old cache.
  await requireListed(nodes, THREE, undone, false);
  await requireListed(nodes, THREE, kept, true);
  for (const node of THREE) {
    const { revision, clusterId } = await statusOf(nodes, node);
    check(revision > before.revision, `the revision on ${node} fell from ${before.revision} to ${revision}`);
    check(clusterId !== before.clusterId, `${node} still has the old cluster's id`);
  }
}

async function snapshot(site: Site): Promise<void> {
  await site.nodes.on("cp1", `${ETCDCTL} snapshot save snapshot.db`);
  await undoing(site, () => site.operator.run(page(site, "Restore a snapshot")));
}

/** The first time, the operator knows only the restore itself, and is led to the rest. */
async function snapshotTwice(site: Site): Promise<void> {
  const { nodes, operator } = site;
  const commands = page(site, "Restore a snapshot");
  await nodes.on("cp1", `${ETCDCTL} snapshot save snapshot.db`);
  await undoing(site, () =>
    operator.follow([{ on: "cp1", command: restoreOf(commands).replace(/ --.*/, "") }]),
  );
  await undoing(site, () => operator.run(commands));
}

function restoreOf(commands: readonly Typed[]): string {
  return commands.find(({ command }) => command.startsWith("cairn restore"))!.command;
}

/** Neither a supervisor that does not run the member, nor a kubelet that is down, may pass for a stopped member. */
async function runningPod(site: Site): Promise<void> {
  const { nodes, operator } = site;
  const commands = page(site, "Restore a snapshot");
  const state = `${MEMBER_PID}; ls -i /var/lib/etcd`;
  await nodes.on("cp1", `${ETCDCTL} snapshot save snapshot.db`);
  await undoing(site, async () => {
    await operator.run(commands.slice(0, 2));
    const before = await nodes.on("cp1", state);
    const bySystemd = "--stop-command='systemctl stop etcd' --start-command='systemctl start etcd'";
    check(
      !(await operator.try({ on: "cp1", command: `${restoreOf(commands)} ${bySystemd}` })).ok,
      "the restore ran",
    );
    equal(await nodes.on("cp1", state), before, "the member and its directory after the refusal");

    const [pid] = before.split("\n");
    const watch = `while test -e /proc/${pid}/fd/1; do ls -i /var/lib/etcd > now; test -e /proc/${pid}/fd/1 && mv now last; sleep 0.1; done; cat last`;
    await nodes.on("cp1", "systemctl stop kubelet");
    const [last] = await Promise.all([nodes.on("cp1", watch), operator.run(commands.slice(2))]);
    equal(
      `${pid}\n${last}`.split(/\s+/),
      before.split(/\s+/),
      "the directory while the old member still ran",
    );
  });
}

async function backup(site: Site): Promise<void> {
  const { nodes, operator } = site;
  await startBackup(nodes, "cp1");
  const { revision } = await statusOf(nodes, "cp1");
  await undoing(site, async () => {
    await site.meanwhile?.();
    await backupFollows(nodes, "cp1");
    const store = "/var/lib/cairn-backup --encryption-key-file /etc/cairn/backup.key";
    await operator.run(page(site, "Restore an earlier point", { "/backup": store, "4711": `${revision}` }));
  });
  await backupFollows(nodes, "cp1");
  await nodes.on("cp1", "systemctl disable --now cairn-backup; rm -r /var/lib/cairn-backup/ /etc/cairn");
}

async function switchAll(site: Site, heading: string, image: string): Promise<void> {
  const commands = page(site, heading).map(({ on, command }) => ({
    on,
    command: command.replace(/--program \S+/, `--image ${image}`),
  }));
  await site.operator.run(commands);
  for (const node of THREE) equal(await runningImage(site.nodes, node), image, `the image on ${node}`);
}

/** On cp1, someone has already changed the image by hand, so that etcd was started on Cairn's directory. */
async function backToEtcd(site: Site): Promise<void> {
  const { nodes } = site;
  await nodes.on(
    "cp1",
    `sed 's|${IMAGES.cairn}|${IMAGES.etcd}|' /etc/kubernetes/manifests/etcd.yaml > etcd.yaml; mv etcd.yaml /etc/kubernetes/manifests/`,
  );
  await nodes.until("cp1", `crictl ps -a -q --state exited --name '^etcd$' --image ${IMAGES.etcd} | grep .`);
  await doctorFinds(site, "cp1", "member.cannot-start");
  await switchAll(site, "Back to etcd", IMAGES.etcd);
}

export const SCENARIOS = {
  restart,
  partition,
  "stopped member": stoppedMember,
  "two nodes off": twoNodesOff,
  "separate restores": separateRestores,
  "lowered revision": loweredRevision,
  "full disk": fullDisk,
  "wiped member": wipedMember,
  "wiped first member": wipedFirstMember,
  "removed member": removedMember,
  "two nodes gone": twoNodesGone,
  "one address": (site) => changeAddresses(site, ["cp3"]),
  "all addresses": (site) => changeAddresses(site, THREE),
  snapshot,
  "snapshot twice": snapshotTwice,
  "running pod": runningPod,
  backup,
  "back to etcd": backToEtcd,
  "on to Cairn": (site) => switchAll(site, "A live cluster, one member at a time", IMAGES.cairn),
} satisfies Record<string, Scenario>;
type ScenarioName = keyof typeof SCENARIOS;

export async function play(stage: Omit<Site, "kept">, scenario: Scenario): Promise<void> {
  const { nodes, operator } = stage;
  const site = { ...stage, kept: await checkCluster(nodes, THREE) };
  const names = (await scenario(site)) ?? THREE;
  await checkCluster(nodes, names);
  await requireListed(nodes, names, site.kept, true);
  for (const node of names) equal(await voters(nodes, node), [...names], `the voters that ${node} knows`);
  const [{ output } = { output: "" }] = await operator.run(page(site, "Check the result"));
  equal(output.match(/ serving /g)?.length, names.length, "the members that serve");
}

async function playAll(
  nodes: Nodes,
  server: keyof typeof IMAGES,
  names: readonly ScenarioName[],
): Promise<void> {
  await formCluster(nodes, server, THREE);
  for (const node of THREE) equal(await runningImage(nodes, node), IMAGES[server], `the image on ${node}`);
  for (const name of names)
    await withOperator(nodes, (operator) => play({ nodes, operator }, SCENARIOS[name])).catch(
      (error: Error) => {
        throw new Error(`${name}: ${error.message}`);
      },
    );
}

interface Group {
  readonly title: string;
  readonly count?: number;
  /** Set if the group runs on only one of the servers. */
  readonly only?: keyof typeof IMAGES;
  readonly scenarios: readonly ScenarioName[];
}

const GROUPS: readonly Group[] = [
  // On Cairn, the partition and the full disk happen during a rollout, in runbook-rollout.ts.
  {
    title: "a restart, a wiped member and a removed member",
    only: "cairn",
    scenarios: ["restart", "wiped member", "wiped first member", "removed member"],
  },
  {
    title: "a restart, a partition, a wiped member, a removed member and a full disk",
    only: "etcd",
    scenarios: ["restart", "partition", "wiped member", "wiped first member", "removed member", "full disk"],
  },
  {
    title: "two restores from one snapshot, one under a running pod, and one from a backup",
    scenarios: ["snapshot twice", "running pod", "backup"],
  },
  {
    title: "the doctor's first sentence for a stopped member, two nodes off, a lowered revision and a split",
    scenarios: ["stopped member", "two nodes off", "lowered revision", "separate restores"],
  },
  {
    title: "changed addresses, and two nodes that are gone for good",
    count: 5,
    scenarios: ["one address", "all addresses", "two nodes gone"],
  },
];

export const suite: Suite = {
  schedule: "weekly/runbook-cairn",
  covers: ["src/tools/host/", "src/tools/member/", "src/tools/restore/", "src/tools/doctor/advice/planner/"],
};
export const cases: readonly Case[] = [
  nodeCase({
    name: "kubeadm init, two joins and the restore of a snapshot, on Cairn's image",
    schedule: "weekly/kubeadm",
    quick: true,
    run: (nodes) => playAll(nodes, "cairn", ["snapshot"]),
  }),
  ...(["cairn", "etcd"] as const).flatMap((server) =>
    GROUPS.filter(({ only = server }) => only === server).map(({ title, count = 3, scenarios }) =>
      nodeCase({
        name: `runbook: ${title}, on ${server}`,
        schedule: `weekly/runbook-${server}`,
        count,
        run: (nodes) => playAll(nodes, server, scenarios),
      }),
    ),
  ),
  nodeCase({
    name: "runbook: the only member loses its data, on etcd",
    schedule: "weekly/runbook-etcd",
    isSample: true,
    count: 1,
    run: wipedOnlyMember,
  }),
  nodeCase({
    name: "runbook: back to etcd, also after it was started on Cairn's directory, and on to Cairn again",
    run: (nodes) => playAll(nodes, "cairn", ["back to etcd", "on to Cairn"]),
  }),
];
