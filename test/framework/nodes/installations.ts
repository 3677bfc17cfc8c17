// The kinds of control plane that a rig can run. Each is reached through a name and a real load balancer, and root's
// ~/.kube/config is a copy of the administrator's kubeconfig, as the guides of kubeadm and k3s leave it.
import { API_NAME, BALANCED_ENDPOINT, installBalancer } from "./balancer.ts";
import { installDatastore, installK3s } from "./k3s.ts";
import { formCluster } from "./kubeadm.ts";
import { API_PORT } from "./layout.ts";
import type { Nodes } from "./nodes.ts";

export const INSTALLATIONS = ["kubeadm", "k3s-sqlite", "k3s-etcd", "k3s-cairn"] as const;
export type Installation = (typeof INSTALLATIONS)[number];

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
