// Forms a Kubernetes cluster on a rig with the real kubeadm, and checks that it works. Every control-plane
// node has a stacked member. No preflight check of `init` or `join` is ignored.

import { randomBytes } from "node:crypto";
import { stringify } from "yaml";
import { equal } from "../case.ts";
import { keepLog } from "../failure-logs.ts";
import { API_ENDPOINT, API_PORT, NODE_NAMES, type NodeName } from "./layout.ts";
import type { Nodes } from "./nodes.ts";
import { addOldEtcdImage, CAIRN_REPOSITORY, CAIRN_TAG, ETCD_TAG, OLD_ETCD_TAG } from "./software.ts";

const quota = (bytes: number) => [{ name: "quota-backend-bytes", value: `${bytes}` }];

/** The value of `etcd.local` in kubeadm's configuration for each server. */
export const SERVERS = {
  cairn: { imageRepository: CAIRN_REPOSITORY, imageTag: CAIRN_TAG },
  etcd: { imageTag: ETCD_TAG },
  "etcd-small-quota": { imageTag: ETCD_TAG, extraArgs: quota(256 * 2 ** 20) },
  "kubeadm-default": {},
  "etcd-3.5.16": { imageTag: OLD_ETCD_TAG, extraArgs: quota(4 * 2 ** 30) },
  "etcd-3.5.16-small-quota": { imageTag: OLD_ETCD_TAG, extraArgs: quota(256 * 2 ** 20) },
} as const;
export type ServerName = keyof typeof SERVERS;

const PKI = "/etc/kubernetes/pki/etcd";
/** etcdctl for the local member. */
export const ETCDCTL = `etcdctl --cacert=${PKI}/ca.crt --cert=${PKI}/healthcheck-client.crt --key=${PKI}/healthcheck-client.key`;
/** kubectl for the node's own API server, whatever the node's address is. */
export const LOCAL_KUBECTL = `kubectl --server=https://127.0.0.1:${API_PORT} --tls-server-name=kubernetes --request-timeout=20s`;
/** Commands that print the ID of the local member's running container, and its process ID. */
export const MEMBER_CONTAINER = "crictl ps -q --name '^etcd$'";
export const MEMBER_PID = `crictl inspect -o go-template --template '{{.info.pid}}' $(${MEMBER_CONTAINER})`;

const CONFIG = "/root/kubeadm.yaml";
const apiVersion = "kubeadm.k8s.io/v1beta4";
/** The rig's network is private, so its credentials need not be. */
const TOKEN = "cairn0.0000000000000000";
const certificateKey = "0".repeat(64);
/** Without taints, the control-plane nodes also run workloads. */
const nodeRegistration = { taints: [] };
/** CoreDNS from conda-forge is older than kubeadm's, and rejects the Corefile that kubeadm writes. */
const COREFILE =
  ".:53 {\n errors\n health\n ready\n kubernetes cluster.local in-addr.arpa {\n  pods insecure\n }\n}\n";

function configure(nodes: Nodes, node: NodeName, ...documents: object[]): Promise<void> {
  return nodes.write(node, CONFIG, documents.map((document) => stringify(document)).join("---\n"));
}

/** Waits until the node's own API server reports the node and its member as ready. */
export async function waitForNode(nodes: Nodes, node: NodeName): Promise<void> {
  const objects = `node/${node} pod/etcd-${node} pod/kube-apiserver-${node}`;
  await nodes.until(node, `${LOCAL_KUBECTL} -n kube-system wait --for=condition=Ready ${objects}`);
}

/** Runs `kubeadm init`, without the add-ons, which only workloads need. */
export async function initCluster(
  nodes: Nodes,
  node: NodeName,
  server: ServerName,
  endpoint = API_ENDPOINT,
): Promise<void> {
  if (server.startsWith("etcd-3.5.16")) await addOldEtcdImage(nodes.registry);
  await configure(
    nodes,
    node,
    {
      apiVersion,
      kind: "InitConfiguration",
      nodeRegistration,
      certificateKey,
      bootstrapTokens: [{ token: TOKEN }],
    },
    {
      apiVersion,
      kind: "ClusterConfiguration",
      kubernetesVersion: await nodes.on(node, "kubeadm version --output=short"),
      controlPlaneEndpoint: endpoint,
      etcd: { local: SERVERS[server] },
    },
    // The size of the connection tracking table is a setting of the host.
    {
      apiVersion: "kubeproxy.config.k8s.io/v1alpha1",
      kind: "KubeProxyConfiguration",
      mode: "nftables",
      conntrack: { maxPerCore: 0 },
    },
  );
  await nodes.on(node, `kubeadm init --config=${CONFIG} --upload-certs --skip-phases=addon`);
}

/** Runs `kubeadm join`. The uploaded certificates, which a control-plane node needs, expire two hours after `init`. */
export async function joinCluster(nodes: Nodes, node: NodeName, endpoint = API_ENDPOINT): Promise<void> {
  const bootstrapToken = { apiServerEndpoint: endpoint, token: TOKEN, unsafeSkipCAVerification: true };
  await configure(nodes, node, {
    apiVersion,
    kind: "JoinConfiguration",
    nodeRegistration,
    ...(NODE_NAMES.some((name) => name === node) && { controlPlane: { certificateKey } }),
    discovery: { bootstrapToken },
  });
  await nodes.on(node, `kubeadm join --config=${CONFIG}`);
}

/** Runs `kubeadm init` on the first node and `kubeadm join` on the others, and waits until all are ready. */
export async function formCluster(
  nodes: Nodes,
  server: ServerName,
  names: readonly NodeName[] = nodes.running,
  endpoint = API_ENDPOINT,
): Promise<void> {
  const [first, ...others] = names;
  await initCluster(nodes, first!, server, endpoint);
  // kubeadm finds the existing members by their pods.
  await nodes.until(first!, `kubectl -n kube-system get pod etcd-${first}`);
  for (const node of others) await joinCluster(nodes, node, endpoint);
  for (const node of names) await waitForNode(nodes, node);
}

/** Installs kube-proxy and CoreDNS, on the node that ran `init`. */
export async function installAddons(nodes: Nodes, node: NodeName): Promise<void> {
  const script = `kubeadm init phase addon all --config=${CONFIG}
    cat | kubectl -n kube-system create configmap coredns --from-file=Corefile=/dev/stdin --dry-run=client -o yaml | kubectl replace -f -
    kubectl -n kube-system rollout restart deployment/coredns
    for object in daemonset/kube-proxy deployment/coredns; do kubectl -n kube-system rollout status $object --timeout=7m; done`;
  await nodes.on(node, script, { input: COREFILE });
}

/** Returns the names of the voting members that have started, sorted, as the node's member reports them. */
export async function voters(nodes: Nodes, node: NodeName): Promise<string[]> {
  const rows = (await nodes.until(node, `${ETCDCTL} member list`))
    .split("\n")
    .map((line) => line.split(", "));
  return rows
    .filter((row) => row[1] === "started" && row.at(-1) === "false")
    .map((row) => row[2]!)
    .sort();
}

/**
 * Checks that the members of all control-plane nodes have the same hash of all keys, and returns it with its revision.
 * `etcdctl` is the command line of the judge on cp1.
 */
export async function requireEqualHashes(
  nodes: Nodes,
  etcdctl: string,
): Promise<{ hash: number; revision: number }> {
  const endpoints = nodes.names.map((node) => `${nodes.address(node)}:2379`);
  // The API servers compact every five minutes, and hashes of different compactions cannot be compared.
  const script = `revision=$(${etcdctl} get none -w fields | awk '/"Revision"/ {print $3}'); echo $revision
    ${etcdctl} --endpoints=${endpoints} endpoint hashkv --rev=$revision -w json | tee hashes
    test $(grep -o '"compact_revision":[-0-9]*' hashes | sort -u | wc -l) = 1`;
  const [revision, json] = (await nodes.until("cp1", script)).split("\n");
  const rows: { HashKV: { hash: number } }[] = JSON.parse(json!);
  const hashes = rows.map(({ HashKV }) => HashKV.hash);
  equal(
    hashes,
    nodes.names.map(() => hashes[0]!),
    "the hashes of the members",
  );
  return { hash: hashes[0]!, revision: Number(revision) };
}

/**
 * The final check of a scenario. Through each node's own API server, `kubectl get nodes` shows all of `names` as ready,
 * and a new object is listed, both from the member and from the API server's watch cache. Returns the object's name.
 */
export async function checkCluster(
  nodes: Nodes,
  names: readonly NodeName[] = nodes.running,
): Promise<string> {
  const name = `check-${randomBytes(4).toString("hex")}`;
  // Unlike `create`, `apply` can be repeated after a timeout.
  const object = `kubectl -n default create configmap ${name} --dry-run=client -o yaml`;
  await nodes.until(names[0]!, `${object} | ${LOCAL_KUBECTL} apply --server-side -f -`);
  const list = `${LOCAL_KUBECTL} get --raw /api/v1/namespaces/default/configmaps`;
  for (const node of names) {
    const script = `table=$(${LOCAL_KUBECTL} get nodes); echo "$table"
      for node in ${names.join(" ")}; do grep -q "^$node  *Ready" <<< "$table"; done
      for query in "" "?resourceVersion=0"; do ${list}$query | grep -c ${name}; done`;
    await nodes.until(node, script);
  }
  return name;
}

/** The state of the running nodes, for the message of a failed case. */
export async function describeNodes(nodes: Nodes): Promise<string> {
  const script = `crictl ps --all | cut -c 1-150; df -h /var | tail -n 1
    tail -q -n 8 /var/log/pods/kube-system_etcd-*/etcd/*.log | cut -c 1-400 || true
    journalctl -u kubelet -n 5 -o cat | cut -c 1-300`;
  const parts = nodes.running.map(async (node) => {
    const { stdout, stderr } = await nodes.try(node, script, { seconds: 60 });
    const logs =
      "tail -n 5000 /var/log/pods/kube-system_etcd-*/etcd/*.log; journalctl -n 5000 -u etcd -u kubelet";
    keepLog(`${node}.log`, (await nodes.try(node, `{ ${logs}; } || true`, { seconds: 60 })).stdout);
    return `== ${node}\n${stdout}${stderr}`;
  });
  return (await Promise.all(parts)).join("");
}
