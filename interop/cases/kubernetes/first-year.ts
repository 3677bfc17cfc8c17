// What the owner of a kubeadm cluster does in the year after the move to Cairn, in one run on three nodes, while a client
// writes through every API server. No acknowledged write may be lost, and the final reset must leave no data.
import { realpathSync } from "node:fs";
import { SERVER_VERSION } from "../../../src/base/version.ts";
import { type Case, check, equal, match, type Suite, say } from "../../../test/framework/case.ts";
import { documented } from "../../../test/framework/documented.ts";
import {
  checkCluster,
  formCluster,
  joinCluster,
  LOCAL_KUBECTL,
  SERVERS,
  voters,
  waitForNode,
} from "../../../test/framework/nodes/kubeadm.ts";
import type { NodeName } from "../../../test/framework/nodes/layout.ts";
import { nodeCase } from "../../../test/framework/nodes/node-case.ts";
import type { Nodes } from "../../../test/framework/nodes/nodes.ts";
import { type Operator, recoveryPage, withOperator } from "../../../test/framework/nodes/operator.ts";
import {
  addEarlierKubernetes,
  CAIRN_REPOSITORY,
  CAIRN_TAG,
  EARLIER_KUBERNETES_VERSION,
  KUBERNETES_VERSION,
} from "../../../test/framework/nodes/software.ts";
import {
  longestGap,
  requireAllWrites,
  startWriters,
  written,
} from "../../../test/framework/nodes/writers.ts";
import { makeRunDir } from "../../../test/framework/paths.ts";
import { realPeer } from "../../../test/framework/peers/go-programs.ts";
import { earlierImageArchive } from "../../../test/framework/process/release.ts";
import { listTests, runTests } from "../../kubernetes-conformance/shards.ts";
import { EARLIER_BUILD, earlierCommit } from "../storage/earlier-version.ts";
import { configureImage, renewCertificates, runningImage, upgrade } from "./nodes.ts";

/** kubeadm changes an image only for one with a higher tag. */
const EARLIER_TAG = `${SERVER_VERSION}-cairn.0`;
const imageOf = (tag: string): string => `${CAIRN_REPOSITORY}/etcd:${tag}`;
const SECRET = "the-password-of-the-first-year";
const FILES_WITH_SECRET = `grep -rlsF -D skip --exclude-dir=containerd ${SECRET} /var /etc/kubernetes /root /tmp || true`;
const FINDING = "config.etcd-returns";

type Event = (nodes: Nodes, operator: Operator) => Promise<void>;

async function requireVersion(nodes: Nodes, node: NodeName, version: string): Promise<void> {
  await nodes.until(
    node,
    `${LOCAL_KUBECTL} version | grep 'Server Version: ${version}'; ${LOCAL_KUBECTL} get node ${node} | grep ${version}`,
  );
}

async function startOnEtcd(nodes: Nodes): Promise<void> {
  await nodes.off("cp4");
  // A node sees the host's root file system at /host.
  const programs = `/host${realpathSync(await addEarlierKubernetes(nodes.registry))}`;
  for (const node of nodes.running)
    await nodes.on(
      node,
      `for name in kubeadm kubelet; do mount --bind ${programs}/$name /usr/bin/$name; done`,
    );
  await formCluster(nodes, "kubeadm-default");
  await requireVersion(nodes, "cp3", EARLIER_KUBERNETES_VERSION);
  await nodes.on("cp1", `kubectl create secret generic kept --from-literal=password=${SECRET}`);
  await startWriters(nodes);
}

async function moveToCairn(nodes: Nodes, operator: Operator): Promise<void> {
  const commands = recoveryPage("A live cluster, one member at a time").map(({ on, command }) => ({
    on,
    command: command.replace(/--program \S+/, `--image ${imageOf(EARLIER_TAG)}`),
  }));
  const { output } = (await operator.run(commands)).at(-1)!;
  const command = match(output, /^Next, on cp3: (.*--record-image.*)/m, "the end of the last switch")[1]!;
  check((await operator.doctor("cp1")).ids.includes(FINDING), "the doctor does not warn of kubeadm-config");
  match((await operator.run([{ on: "cp3", command }]))[0]!.output, /^Done/m, "the end of the move");
  check(!(await operator.doctor("cp1")).ids.includes(FINDING), "the doctor warns of a recorded image");
  for (const node of nodes.running)
    equal(await runningImage(nodes, node), imageOf(EARLIER_TAG), `the image on ${node}`);
}

async function upgradeKubernetes(nodes: Nodes): Promise<void> {
  for (const node of nodes.running) {
    await nodes.on(node, "umount /usr/bin/kubeadm");
    await upgrade(nodes, node);
  }
  for (const node of nodes.running) {
    await nodes.on(node, "systemctl stop kubelet; umount /usr/bin/kubelet; systemctl start kubelet");
    await requireVersion(nodes, node, KUBERNETES_VERSION);
    await waitForNode(nodes, node);
    equal(await runningImage(nodes, node), imageOf(EARLIER_TAG), `the image on ${node}`);
  }
}

async function upgradeCairn(nodes: Nodes): Promise<void> {
  const [release] = match(await nodes.on("cp1", "cairn --version"), /\d+\.\d+\.\d+\+\w+/, "the release");
  const upgraded = async () => (await nodes.until("cp1", "cairn member list")).split(release).length - 1;
  equal(await upgraded(), 0, "the members that run this build before the upgrade");
  await configureImage(nodes, SERVERS.cairn);
  for (const node of nodes.running) {
    await nodes.on(node, "kubeadm upgrade node");
    await waitForNode(nodes, node);
  }
  equal(await upgraded(), 3, "the members that run this build");
}

async function renewAll(nodes: Nodes): Promise<void> {
  const restart = documented("kubernetes-api-is-down.md", "Certificates have expired", "sh")
    .trim()
    .split("\n")
    .at(-1)!;
  for (const node of nodes.running) {
    await renewCertificates(nodes, node);
    await nodes.on(node, restart);
    await waitForNode(nodes, node);
  }
}

async function reset(nodes: Nodes, node: NodeName): Promise<void> {
  match(
    await nodes.on(node, FILES_WITH_SECRET),
    /^\/var\/lib\/etcd\//m,
    `the files with the Secret on ${node}`,
  );
  await nodes.on(node, "kubeadm reset --force --cleanup-tmp-dir");
  await nodes.until(node, `test -z "$(crictl ps -q)"`);
  equal(await nodes.on(node, "ls -A /var/lib/etcd"), "", `the data directory on ${node} after the reset`);
  equal(await nodes.on(node, FILES_WITH_SECRET), "", `the files with the Secret on ${node} after the reset`);
}

async function replaceNode(nodes: Nodes): Promise<void> {
  await reset(nodes, "cp3");
  await nodes.off("cp3");
  await nodes.until("cp1", "kubectl delete node cp3 --ignore-not-found");
  await nodes.boot("cp4");
  await joinCluster(nodes, "cp4");
  await waitForNode(nodes, "cp4");
  equal(await runningImage(nodes, "cp4"), imageOf(CAIRN_TAG), "the image on the new node");
  await startWriters(nodes, ["cp4"]);
}

async function resetAll(nodes: Nodes): Promise<void> {
  // kubeadm empties the directory before it stops the pods, so with these the last member outlives its files.
  const pause = `$(kubeadm config images list --kubernetes-version=${KUBERNETES_VERSION} | grep pause)`;
  await nodes.on(
    "cp1",
    `for n in $(seq 8); do kubectl run pause-$n --image=${pause} --overrides='{"spec":{"nodeName":"cp1"}}'; done
    kubectl wait --for=condition=Ready pods --all --timeout=5m`,
  );
  for (const node of nodes.running.toReversed()) await reset(nodes, node);
  await formCluster(nodes, "cairn", ["cp1"]);
  equal(
    await nodes.on("cp1", "kubectl get secret kept --ignore-not-found"),
    "",
    "the Secret in a new cluster",
  );
}

/** The part `kubernetes-conformance` has one member. Here, these tests meet three API servers and three members. */
async function runApiMachineryTests(nodes: Nodes): Promise<void> {
  const needsAnImage = /AdmissionWebhook|CustomResource(ConversionWebhook|FieldSelectors)|Aggregator /;
  const tests = (await listTests()).filter(
    ({ title }) => title.startsWith("[sig-api-machinery]") && !needsAnImage.test(title),
  );
  const failures: string[] = [];
  await runTests(nodes, tests, { jobs: 4, logDir: makeRunDir("e2e") }, ({ title, state, message }) => {
    if (state !== "passed") failures.push(`${title}: ${message}`);
  });
  equal(failures, [], "the conformance tests that failed");
  say(`${tests.length} conformance tests of API machinery pass`);
}

const EVENTS: Readonly<Record<string, Event>> = {
  "the move to Cairn": moveToCairn,
  "the upgrade of Kubernetes": upgradeKubernetes,
  "the upgrade of Cairn": upgradeCairn,
  "the renewal of the certificates": renewAll,
  "the replacement of a node": replaceNode,
  "the conformance tests": runApiMachineryTests,
};

async function live(nodes: Nodes, name: string): Promise<void> {
  const since = (await written(nodes)).at(-1)!.time;
  await withOperator(nodes, (operator) => EVENTS[name]!(nodes, operator));
  await checkCluster(nodes);
  equal(await voters(nodes, "cp1"), nodes.running, `the voters after ${name}`);
  const writes = await written(nodes);
  say(`${name}: ${Math.round(writes.at(-1)!.time - since)} s; no write for ${longestGap(writes, since)}`);
}

async function firstYear(nodes: Nodes): Promise<void> {
  // A build would starve a running control plane.
  await realPeer("e2e.test");
  await nodes.registry.addArchive(
    `cairn/etcd:${EARLIER_TAG}`,
    await earlierImageArchive((await earlierCommit())!),
  );
  await startOnEtcd(nodes);
  for (const name of Object.keys(EVENTS)) await live(nodes, name);
  await requireAllWrites(nodes);
  await resetAll(nodes);
}

const onNodes = nodeCase({
  name: "the first year: a move, two upgrades, new certificates, a new node, conformance tests and a reset",
  count: 4,
  limitMs: 6_000_000,
  run: firstYear,
});

export const suite: Suite = {
  schedule: "weekly/kubeadm",
  needs: [EARLIER_BUILD],
  covers: ["src/tools/member/", "src/tools/cert/", "src/tools/restore/"],
};
export const cases: readonly Case[] = [onNodes];
