// Asks the only member of a kubeadm cluster whether it still has the objects that `kubeadm init` created. A member that
// starts on an empty directory founds a new cluster, which the API server and the kubelet then fill with their own
// objects, so that every other check finds it healthy. Only counts keys.
import { existsSync } from "node:fs";
import { ServiceClient } from "../../../client/services/service-client.ts";
import { isAt } from "../../host/settings/client-access.ts";
import type { Observation } from "../observation.ts";
import type { Connection } from "./connection.ts";
import type { Deadline } from "./deadline.ts";
import { CALL_MILLIS } from "./member-calls.ts";
import { gapOf } from "./why.ts";

/** Other installers use kubeadm's manifests too, but only `kubeadm init` and `kubeadm join` write this file. */
const KUBELET_FLAGS = "/var/lib/kubelet/kubeadm-flags.env";
/** Two kinds, because an installer may skip a phase of `kubeadm init`, or delete what it does not need. */
const OBJECTS = ["configmaps/kube-system/kubeadm-config", "clusterrolebindings/kubeadm:"];

/** `root` is the directory in which the machine's file system is mounted; "" = this one. */
export async function withKubeadmObjects(
  observation: Observation,
  { tls, auth }: Connection,
  deadline: Deadline,
  root = "",
): Promise<Observation> {
  const { node, members, gaps } = observation;
  const [member] = members;
  if (node?.apiServerFlags === undefined || members.length !== 1 || member!.memberList?.length !== 1)
    return observation;
  const { "etcd-servers": servers = "", "etcd-prefix": prefix = "/registry" } = node.apiServerFlags;
  if (!isAt(node.flags, servers.split(",")) || !existsSync(root + KUBELET_FLAGS)) return observation;
  const { endpoint } = member!;
  const client = new ServiceClient({ endpoints: [endpoint], ...(tls === undefined ? {} : { tls }), ...auth });
  const timeoutMillis = deadline.left(CALL_MILLIS);
  const options = { prefix: true, countOnly: true, serializable: true, timeoutMillis };
  try {
    const found = await Promise.all(
      OBJECTS.map((name) => client.kv.get(`${prefix.replace(/\/$/, "")}/${name}`, options)),
    );
    return { ...observation, node: { ...node, hasKubeadmObjects: found.some(({ count }) => count > 0) } };
  } catch (error) {
    return { ...observation, gaps: [...gaps, gapOf(`kubeadm's objects on ${endpoint}`, error)] };
  } finally {
    client.close();
  }
}
