// Asks the members what their stores contain, if they may have started without their data, and for the image in
// kubeadm-config. Of the values, only that image and some checksums are kept.
import type { ServiceClient } from "../../../../client/services/service-client.ts";
import { isNewStore } from "../../../host/copies/emptied.ts";
import { kubeadmPrefix, readStore } from "../../../host/copies/served-store.ts";
import { readKubeadmConfig } from "../../../host/procedure/kubernetes.ts";
import {
  configuredImage,
  KUBEADM_CONFIG_KEY,
  storedConfiguration,
} from "../../../host/settings/kubeadm-image.ts";
import { nameOf } from "../../facts/cluster-facts.ts";
import { isCairn } from "../../facts/judge.ts";
import { candidatesOf, nodesOf } from "../../facts/node-facts.ts";
import type { MemberView, NodeView, Observation } from "../../model/observation.ts";
import { type Connection, clientAt } from "./connection.ts";
import type { Deadline } from "./deadline.ts";
import { known } from "./known.ts";
import { CALL_MILLIS } from "./member-calls.ts";
import { gapOf } from "./why.ts";

/** Only the API server can read a ConfigMap that is encrypted. */
async function imageIn(client: ServiceClient, prefix: string, timeoutMillis: number) {
  const { kvs } = await client.kv.get(prefix + KUBEADM_CONFIG_KEY, { serializable: true, timeoutMillis });
  if (kvs[0] === undefined) return undefined;
  const configuration = storedConfiguration(kvs[0].value);
  const read = configuration ? { configuration } : await readKubeadmConfig(timeoutMillis / 1000);
  if ("problem" in read) throw new Error(read.problem);
  return configuredImage(read.configuration);
}

/** `root` is the directory in which the machine's file system is mounted; "" = this one. */
export async function withStores(
  observation: Observation,
  connection: Connection,
  deadline: Deadline,
  root = "",
): Promise<Observation> {
  const { node } = observation;
  if (node === undefined) return observation;
  const prefix = kubeadmPrefix(node.flags, node.apiServerFlags, root);
  const hasCopies = nodesOf(observation).some((one) => candidatesOf(one).length > 0);
  const timeoutMillis = deadline.left(CALL_MILLIS);
  const gaps = [...observation.gaps];
  let kubeadmImage: string | undefined;
  const ask = async (member: MemberView): Promise<MemberView> => {
    const { endpoint, status } = member;
    const isCompared = hasCopies && isNewStore(status);
    if (status === undefined || status.isLearner || (prefix === undefined && !isCompared)) return member;
    const client = clientAt(endpoint, connection);
    let store: MemberView["store"];
    try {
      store = await readStore(client, { prefix, isCompared, serializable: true, timeoutMillis });
      if (prefix !== undefined && nameOf(member) === node.memberName && isCairn(member))
        kubeadmImage = await imageIn(client, prefix, timeoutMillis);
    } catch (error) {
      gaps.push(gapOf(`${prefix === undefined ? "the keys" : "kubeadm's objects"} on ${endpoint}`, error));
    } finally {
      client.close();
    }
    return known<MemberView>({ ...member, store });
  };
  const members = await Promise.all(observation.members.map(ask));
  return { ...observation, members, gaps, node: known<NodeView>({ ...node, kubeadmImage }) };
}
