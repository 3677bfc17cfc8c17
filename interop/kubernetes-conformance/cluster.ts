// The cluster that the conformance tests run on: one control-plane node and two workers, formed by kubeadm, with
// kube-proxy and CoreDNS. Three control planes would starve the workloads on two cores.
import { equal } from "../../test/framework/case.ts";
import { formCluster, installAddons, joinCluster, MEMBER_PID } from "../../test/framework/nodes/kubeadm.ts";
import { API_PORT, WORKER_NAMES } from "../../test/framework/nodes/layout.ts";
import { Nodes } from "../../test/framework/nodes/nodes.ts";
import { CAIRN_TAG, ETCD_TAG } from "../../test/framework/nodes/software.ts";
import { makeUnmanagedRunDir } from "../../test/framework/paths.ts";
import { linuxReleaseDir } from "../../test/framework/process/release.ts";
import { addWorkloadImages } from "./images.ts";

const IMAGES = { cairn: `cairn/etcd:${CAIRN_TAG}`, etcd: `etcd:${ETCD_TAG}` };
export type Store = keyof typeof IMAGES;

/** Makes sure that a result is never credited to the wrong server. */
async function requireStore(nodes: Nodes, store: Store): Promise<void> {
  const program = await nodes.on("cp1", `readlink /proc/$(${MEMBER_PID})/exe`);
  equal(program.split("/").at(-1), store, "the program in the pod etcd-cp1");
}

/** Forms a cluster whose only member is `store`, runs `body`, and removes the cluster. */
export async function withCluster(store: Store, body: (nodes: Nodes) => Promise<void>): Promise<void> {
  const rig = { count: 1, workers: WORKER_NAMES.length, diskGib: 8, release: await linuxReleaseDir() };
  await Nodes.run({ ...rig, dir: makeUnmanagedRunDir("nodes") }, async (nodes) => {
    console.log(`Forming a cluster on ${store}, in ${nodes.dir}`);
    const images = await addWorkloadImages(nodes.registry, IMAGES[store]);
    const endpoint = `${nodes.address("cp1")}:${API_PORT}`;
    await formCluster(nodes, store, ["cp1"], endpoint);
    await requireStore(nodes, store);
    await nodes.on("cp1", "kubectl taint node cp1 node-role.kubernetes.io/control-plane:NoSchedule");
    await Promise.all(
      WORKER_NAMES.map(async (node) => {
        await joinCluster(nodes, node, endpoint);
        await nodes.on(node, `for image in ${images.join(" ")}; do crictl pull $image; done`);
      }),
    );
    await installAddons(nodes, "cp1");
    await nodes.until("cp1", "kubectl wait --for=condition=Ready nodes --all");
    await body(nodes);
  });
}
