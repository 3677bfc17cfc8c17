// The clusters that the conformance tests run on, formed by kubeadm, with kube-proxy and CoreDNS. Each has three nodes,
// because more would starve the workloads on two cores.
import { equal } from "../../test/framework/case.ts";
import {
  formCluster,
  installAddons,
  joinCluster,
  MEMBER_PID,
  waitForNode,
} from "../../test/framework/nodes/kubeadm.ts";
import { API_PORT, type NodeName, WORKER_NAMES } from "../../test/framework/nodes/layout.ts";
import { Nodes } from "../../test/framework/nodes/nodes.ts";
import { CAIRN_TAG, ETCD_TAG } from "../../test/framework/nodes/software.ts";
import { makeUnmanagedRunDir } from "../../test/framework/paths.ts";
import { linuxReleaseDir } from "../../test/framework/process/release.ts";
import { addWorkloadImages } from "./images.ts";

const IMAGES = { cairn: `cairn/etcd:${CAIRN_TAG}`, etcd: `etcd:${ETCD_TAG}` };
export type Store = keyof typeof IMAGES;

/** The name of the program in a node's pod of etcd. */
export async function programOn(nodes: Nodes, node: NodeName): Promise<string> {
  return (await nodes.until(node, `readlink /proc/$(${MEMBER_PID})/exe`)).split("/").at(-1)!;
}

/** Makes sure that a result is never credited to the wrong server. */
export async function requireStore(nodes: Nodes, node: NodeName, store: Store): Promise<void> {
  equal(await programOn(nodes, node), store, `the program in the pod etcd-${node}`);
}

/** The tests and their API server run on cp1, and their pods on the other nodes. */
async function withNodes(
  store: Store,
  size: { readonly count: number; readonly workers: number },
  form: (nodes: Nodes, endpoint: string) => Promise<void>,
  body: (nodes: Nodes) => Promise<void>,
): Promise<void> {
  const rig = { ...size, diskGib: 8, release: await linuxReleaseDir(), dir: makeUnmanagedRunDir("nodes") };
  await Nodes.run(rig, async (nodes) => {
    console.log(`Forming a cluster for ${store}, in ${nodes.dir}`);
    const images = await addWorkloadImages(nodes.registry, IMAGES[store]);
    await form(nodes, `${nodes.address("cp1")}:${API_PORT}`);
    await nodes.until(
      "cp1",
      "kubectl taint --overwrite node cp1 node-role.kubernetes.io/control-plane:NoSchedule",
    );
    const pull = `for image in ${images.join(" ")}; do crictl pull $image; done`;
    await Promise.all(nodes.names.slice(1).map((node) => nodes.on(node, pull)));
    await installAddons(nodes, "cp1");
    await nodes.until("cp1", "kubectl wait --for=condition=Ready nodes --all");
    await body(nodes);
  });
}

/** Forms a cluster with two workers, whose only member is `store`, runs `body`, and removes the cluster. */
export function withOneMember(store: Store, body: (nodes: Nodes) => Promise<void>): Promise<void> {
  const form = async (nodes: Nodes, endpoint: string): Promise<void> => {
    await formCluster(nodes, store, ["cp1"], endpoint);
    await requireStore(nodes, "cp1", store);
    await Promise.all(WORKER_NAMES.map((node) => joinCluster(nodes, node, endpoint)));
  };
  return withNodes(store, { count: 1, workers: WORKER_NAMES.length }, form, body);
}

/**
 * Forms three control-plane nodes on etcd, runs `body`, and removes the cluster. Only the sample API server runs
 * `store` from the start.
 */
export function withThreeMembers(store: Store, body: (nodes: Nodes) => Promise<void>): Promise<void> {
  const form = async (nodes: Nodes, endpoint: string): Promise<void> => {
    await formCluster(nodes, "etcd", nodes.names, endpoint);
    // With kubeadm's default, an API server knows only its node's member, and the tests would measure its restart.
    const servers = `--etcd-servers=${nodes.names.map((node) => `https://${nodes.address(node)}:2379`)}`;
    for (const node of nodes.names) {
      await requireStore(nodes, node, "etcd");
      await nodes.on(
        node,
        `sed -i 's|--etcd-servers=.*|${servers}|' /etc/kubernetes/manifests/kube-apiserver.yaml`,
      );
    }
    for (const node of nodes.names) {
      await nodes.until(node, `pgrep --full -- '^kube-apiserver .*${servers}'`);
      await waitForNode(nodes, node);
    }
  };
  return withNodes(store, { count: 3, workers: 0 }, form, body);
}
