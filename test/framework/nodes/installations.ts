// The kinds of control plane that a rig can run. Each is reached through a name and a real load balancer, and root's
// ~/.kube/config is a copy of the administrator's kubeconfig, as the guides of kubeadm and k3s leave it.

import { realPeer } from "../peers/go-programs.ts";
import { API_NAME, BALANCED_ENDPOINT, fetchBalancer, installBalancer } from "./balancer.ts";
import { installDatastore, installK3s } from "./k3s.ts";
import { formCluster } from "./kubeadm.ts";
import { API_PORT } from "./layout.ts";
import type { Nodes } from "./nodes.ts";
import { fetchSoftware } from "./software.ts";

export const INSTALLATIONS = ["kubeadm", "k3s-sqlite", "k3s-etcd", "k3s-cairn"] as const;
export type Installation = (typeof INSTALLATIONS)[number];

/** Builds and downloads all that the nodes and `install` need, for a caller that will have no network then. */
export async function prepareInstallation(installation: Installation): Promise<void> {
  await fetchSoftware();
  await fetchBalancer();
  for (const name of ["pause", "etcd", "etcdctl", "etcdutl", "etcd-3.6", "etcdutl-3.6"] as const)
    await realPeer(name);
  if (installation !== "kubeadm") await realPeer("k3s");
}

/** kubeadm uses all nodes, with `server` as its store. k3s uses the first. */
export async function install(
  nodes: Nodes,
  installation: Installation,
  server: "etcd" | "cairn" = "etcd",
): Promise<void> {
  if (installation === "kubeadm") {
    await installBalancer(nodes, nodes.names);
    await formCluster(nodes, server, nodes.names, BALANCED_ENDPOINT);
    for (const node of nodes.names)
      await nodes.on(node, "cp --remove-destination /etc/kubernetes/admin.conf .kube/config");
    return;
  }
  await installBalancer(nodes, ["cp1"]);
  const store =
    installation === "k3s-cairn"
      ? await installDatastore(nodes, "cp1")
      : { "cluster-init": installation === "k3s-etcd" };
  await installK3s(nodes, "cp1", { ...store, "tls-san": API_NAME });
  await nodes.until(
    "cp1",
    `sed -i s/127.0.0.1:${API_PORT}/${BALANCED_ENDPOINT}/ .kube/config; kubectl get --raw /readyz`,
  );
}
