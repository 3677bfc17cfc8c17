// Asks a member of a kubeadm cluster for the objects that `kubeadm init` created. A single member that starts on an
// empty directory creates a new cluster, which the API server and the kubelet then fill with their own objects, so that
// every other check finds it healthy. Of the values, only the image in kubeadm-config is kept.
import { existsSync } from "node:fs";
import { ServiceClient } from "../../../client/services/service-client.ts";
import { readKubeadmConfig } from "../../host/procedure/kubernetes.ts";
import { isAt } from "../../host/settings/client-access.ts";
import {
  configuredImage,
  KUBEADM_CONFIG_KEY,
  storedConfiguration,
} from "../../host/settings/kubeadm-image.ts";
import { nameOf } from "../facts/cluster-facts.ts";
import { isCairn } from "../judge.ts";
import type { NodeView, Observation } from "../observation.ts";
import type { Connection } from "./connection.ts";
import type { Deadline } from "./deadline.ts";
import { known } from "./known.ts";
import { CALL_MILLIS } from "./member-calls.ts";
import { gapOf } from "./why.ts";

/** Other installers use kubeadm's manifests too, but only `kubeadm init` and `kubeadm join` write this file. */
const KUBELET_FLAGS = "/var/lib/kubelet/kubeadm-flags.env";
/**
 * A second kind of object is checked, because an installer may skip a phase of `kubeadm init`, or delete what it does
 * not need.
 */
const BINDINGS = "clusterrolebindings/kubeadm:";

/** Only the API server can read a ConfigMap that is encrypted. */
async function imageIn(stored: Uint8Array, timeoutMillis: number): Promise<string | undefined> {
  const configuration = storedConfiguration(stored);
  const read = configuration ? { configuration } : await readKubeadmConfig(timeoutMillis / 1000);
  if ("problem" in read) throw new Error(read.problem);
  return configuredImage(read.configuration);
}

/** `root` is the directory in which the machine's file system is mounted; "" = this one. */
export async function withKubeadmObjects(
  observation: Observation,
  { tls, auth }: Connection,
  deadline: Deadline,
  root = "",
): Promise<Observation> {
  const { node, members, gaps } = observation;
  const isAlone = members.length === 1 && members[0]!.memberList?.length === 1;
  const member = isAlone
    ? members[0]
    : members.find((one) => nameOf(one) === node?.memberName && isCairn(one));
  if (node?.apiServerFlags === undefined || member?.status === undefined) return observation;
  const { "etcd-servers": servers = "", "etcd-prefix": prefix = "/registry" } = node.apiServerFlags;
  if (!isAt(node.flags, servers.split(",")) || !existsSync(root + KUBELET_FLAGS)) return observation;
  const { endpoint } = member;
  const client = new ServiceClient({ endpoints: [endpoint], ...(tls === undefined ? {} : { tls }), ...auth });
  const timeoutMillis = deadline.left(CALL_MILLIS);
  const get = (name: string, countOnly: boolean) =>
    client.kv.get(`${prefix.replace(/\/$/, "")}/${name}`, {
      prefix: countOnly,
      countOnly,
      serializable: true,
      timeoutMillis,
    });
  try {
    const [config, bindings] = await Promise.all([
      get(KUBEADM_CONFIG_KEY, !isCairn(member)),
      get(BINDINGS, true),
    ]);
    const hasKubeadmObjects = isAlone ? config.count + bindings.count > 0 : undefined;
    const kubeadmImage = config.kvs[0] && (await imageIn(config.kvs[0].value, timeoutMillis));
    return { ...observation, node: known<NodeView>({ ...node, hasKubeadmObjects, kubeadmImage }) };
  } catch (error) {
    return { ...observation, gaps: [...gaps, gapOf(`kubeadm's objects on ${endpoint}`, error)] };
  } finally {
    client.close();
  }
}
