// Runs the real kubeadm on real nodes, with Cairn's image and with etcd's: init, join, reset, certs renew and upgrade.
// The doctor and the backup run on those nodes as their pages describe.
import { parse, stringify } from "yaml";
import { type Case, check, equal, match, type Suite } from "../../../test/framework/case.ts";
import type { Finding } from "../../../test/framework/doctor.ts";
import { documented } from "../../../test/framework/documented.ts";
import {
  checkCluster,
  ETCDCTL,
  formCluster,
  joinCluster,
  MEMBER_CONTAINER,
  SERVERS,
  type ServerName,
  voters,
  waitForNode,
} from "../../../test/framework/nodes/kubeadm.ts";
import type { NodeName } from "../../../test/framework/nodes/layout.ts";
import { nodeCase } from "../../../test/framework/nodes/node-case.ts";
import type { Nodes } from "../../../test/framework/nodes/nodes.ts";
import {
  CAIRN_REPOSITORY,
  CAIRN_TAG,
  ETCD_TAG,
  KUBERNETES_VERSION,
} from "../../../test/framework/nodes/software.ts";

const MANIFEST = "/etc/kubernetes/manifests/etcd.yaml";
const SERVER_CERTIFICATE = "/etc/kubernetes/pki/etcd/server.crt";
const CAIRN_IMAGE = `${CAIRN_REPOSITORY}/etcd:${CAIRN_TAG}`;
/** Three control planes share the host's CPU and disk, and the doctor is right to say so. */
const OF_A_BUSY_HOST = /^(cpu\.starved|disk\.(weak|shared|.*-slow|fsync-stall)|(load|read|api)\..*slow)$/;
/** These clusters have no CoreDNS, and CreateJob allows a pod only 15 seconds, which a busy host exceeds. */
const UPGRADE_FLAGS =
  "--force --ignore-preflight-errors=CoreDNSUnsupportedPlugins,CoreDNSMigration,CreateJob";

async function form(nodes: Nodes, server: ServerName): Promise<void> {
  await formCluster(nodes, server);
  equal(await voters(nodes, "cp1"), nodes.names, "the voting members");
  await checkCluster(nodes);
}

/** The image that the member's running container was started with, which may differ from that of its manifest. */
export async function runningImage(nodes: Nodes, node: NodeName): Promise<string> {
  const script = `crictl inspect -o go-template --template '{{index .info.runtimeSpec.annotations "io.kubernetes.cri.image-name"}}' $(${MEMBER_CONTAINER})`;
  return await nodes.until(node, script);
}

const certificateOf = (nodes: Nodes, node: NodeName): Promise<string> =>
  nodes.on(node, `openssl x509 -noout -serial -enddate -in ${SERVER_CERTIFICATE}`);

async function doctorFindsNothing(nodes: Nodes, node: NodeName): Promise<void> {
  const { stdout, stderr } = await nodes.try(node, "cairn doctor --output=json");
  equal(stderr, "", "the doctor's errors");
  const { target, findings, couldNotLook } = JSON.parse(stdout);
  equal([target.foundBy, target.endpoints.length], [MANIFEST, nodes.running.length], "what the doctor found");
  equal(couldNotLook, [], "sources that the doctor could not read");
  const problems = (findings as Finding[]).filter(
    (one) => one.severity !== "info" && !OF_A_BUSY_HOST.test(one.id),
  );
  equal(problems, [], "the doctor's findings above a note");
}

/** Writes a key, and waits until the node's backup contains it. */
export async function backupFollows(nodes: Nodes, node: NodeName): Promise<void> {
  const { revision } = JSON.parse(await nodes.until(node, `${ETCDCTL} put backed-up yes -w json`)).header;
  const status = documented("backup.md", "On a kubeadm node", "sh").trim().split("\n").at(-1);
  const newest = `${status} --output json | grep -o '"revision": *[0-9]*' | grep -o '[0-9]*$' | sort -n | tail -n 1`;
  await nodes.until(node, `test "$(${newest})" -ge ${revision} || ! journalctl -u cairn-backup -n 20`);
}

export async function startBackup(nodes: Nodes, node: NodeName): Promise<void> {
  const lines = documented("backup.md", "On a kubeadm node", "sh").trim().split("\n");
  // The last line shows the status, which fails until the first snapshot is stored.
  await nodes.on(node, `cd /shared/release\n${lines.slice(0, -1).join("\n")}`);
  await backupFollows(nodes, node);
  await nodes.until(node, "curl -fsS http://127.0.0.1:2384/health");
}

export async function renewCertificates(nodes: Nodes, node: NodeName): Promise<void> {
  const before = await certificateOf(nodes, node);
  await nodes.on(node, "kubeadm certs renew all");
  const after = await certificateOf(nodes, node);
  check(after !== before, "kubeadm did not renew the member's certificate");
  const pki = "/etc/kubernetes/pki/etcd";
  const connect = `openssl s_client -connect ${nodes.address(node)}:2379 -cert ${pki}/peer.crt -key ${pki}/peer.key`;
  const served = await nodes.on(node, `${connect} < /dev/null | openssl x509 -noout -serial -enddate`);
  equal(served, after, "the certificate that the member presents, without a restart");
}

async function resetAndJoin(nodes: Nodes, node: NodeName): Promise<void> {
  const others = nodes.names.filter((name) => name !== node);
  await nodes.on(node, "kubeadm reset --force");
  equal(await voters(nodes, others[0]!), others, "the voting members after kubeadm reset");
  equal(await nodes.on(node, "ls -A /var/lib/etcd"), "", "the data directory after kubeadm reset");
  await nodes.until(others[0]!, `kubectl delete node ${node} --ignore-not-found`);
  await checkCluster(nodes, others);
  await joinCluster(nodes, node);
  await waitForNode(nodes, node);
  equal(await voters(nodes, node), nodes.names, "the voting members after the second kubeadm join");
}

async function everydayUse(nodes: Nodes, server: ServerName): Promise<void> {
  await form(nodes, server);
  await doctorFindsNothing(nodes, "cp3");
  await startBackup(nodes, "cp2");
  await renewCertificates(nodes, "cp2");
  await resetAndJoin(nodes, "cp3");
  await backupFollows(nodes, "cp2");
  equal(
    await nodes.on("cp2", "systemctl show cairn-backup --value -p NRestarts"),
    "0",
    "restarts of the backup",
  );
  await checkCluster(nodes);
}

/** Replaces the image settings of `etcd.local` in the ConfigMap kubeadm-config. */
export async function configureImage(nodes: Nodes, image: Readonly<Record<string, string>>): Promise<void> {
  const get = "kubectl -n kube-system get configmap kubeadm-config -o json";
  const object = JSON.parse(await nodes.on("cp1", get));
  const configuration = parse(object.data.ClusterConfiguration);
  configuration.etcd.local = { dataDir: configuration.etcd.local.dataDir, ...image };
  object.data.ClusterConfiguration = stringify(configuration);
  await nodes.on("cp1", "kubectl replace -f -", { input: JSON.stringify(object) });
}

/** The cluster may have this version of Kubernetes already: kubeadm takes the same steps for the member. */
export function upgrade(nodes: Nodes, node: NodeName): Promise<string> {
  const command = node === "cp1" ? `apply ${KUBERNETES_VERSION} ${UPGRADE_FLAGS}` : "node";
  return nodes.on(node, `kubeadm upgrade ${command} 2>&1`);
}

async function upgradeAll(nodes: Nodes, image: string): Promise<void> {
  const object = await checkCluster(nodes);
  for (const node of nodes.names) {
    const before = await certificateOf(nodes, node);
    await upgrade(nodes, node);
    equal(await runningImage(nodes, node), image, `the image on ${node}`);
    check(
      (await certificateOf(nodes, node)) !== before,
      `the upgrade did not renew the certificate on ${node}`,
    );
  }
  await checkCluster(nodes);
  await nodes.on("cp3", `kubectl get configmap ${object}`);
  equal(await voters(nodes, "cp1"), nodes.names, "the voting members");
}

/** Checks each row of the table on `kubeadm upgrade` in docs/install.md. */
async function upgradeCairn(nodes: Nodes): Promise<void> {
  await form(nodes, "cairn");
  const before = await certificateOf(nodes, "cp1");
  await configureImage(nodes, {});
  match(await upgrade(nodes, "cp1"), /Skipping etcd upgrade/, "an upgrade without imageTag");
  equal(await runningImage(nodes, "cp1"), CAIRN_IMAGE, "the image after an upgrade without imageTag");
  equal(await certificateOf(nodes, "cp1"), before, "the certificate after an upgrade without imageTag");

  await configureImage(nodes, SERVERS.cairn);
  await upgrade(nodes, "cp1");
  equal(await runningImage(nodes, "cp1"), CAIRN_IMAGE, "the image after an upgrade with the same imageTag");
  equal(await certificateOf(nodes, "cp1"), before, "the certificate after an upgrade with the same imageTag");

  const imageTag = `${CAIRN_TAG}.1`;
  await nodes.registry.addCopy(`cairn/etcd:${imageTag}`, `cairn/etcd:${CAIRN_TAG}`);
  await configureImage(nodes, { ...SERVERS.cairn, imageTag });
  await upgradeAll(nodes, `${CAIRN_REPOSITORY}/etcd:${imageTag}`);
}

async function upgradeEtcd(nodes: Nodes): Promise<void> {
  await form(nodes, "kubeadm-default");
  await configureImage(nodes, SERVERS.etcd);
  await upgradeAll(nodes, `registry.k8s.io/etcd:${ETCD_TAG}`);
}

export const suite: Suite = {
  schedule: "weekly/kubeadm",
  covers: ["bin/", "scripts/release/", "src/tools/host/settings/"],
};
export const cases: readonly Case[] = [
  ...(["cairn", "etcd"] as const).map((server) =>
    nodeCase({
      name: `the doctor, the backup, kubeadm certs renew, reset and join, on ${server}`,
      run: (nodes) => everydayUse(nodes, server),
    }),
  ),
  nodeCase({ name: "kubeadm upgrade changes Cairn's image only to the configured one", run: upgradeCairn }),
  nodeCase({ name: "kubeadm upgrade goes from etcd 3.6 to etcd 3.7", run: upgradeEtcd }),
];
