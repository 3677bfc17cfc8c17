// Reads the state of the control plane from the Kubernetes API: version, APIServices, and webhooks
// with their endpoints. Each failed request becomes a gap. Lists come from the API server's cache, so they
// put no load on etcd.

import { joinHostPort } from "../../../../../base/host-port.ts";
import type { Gap, KubernetesView } from "../../../model/observation.ts";
import type { Deadline } from "../deadline.ts";
import { known } from "../known.ts";
import { type ApiAnswer, ApiConnection, type ApiLogin } from "./api-connection.ts";
import { asList, type Fields, fieldsIn, textOf, valueAt } from "./fields.ts";
import { messageOf, refusal } from "./refusal.ts";
import { type Webhook, webhooksIn } from "./webhooks.ts";

type Resources = Pick<KubernetesView, "version" | "apiServices" | "webhooks" | "etcdUrls" | "controlPlane">;
/**
 * Resolves to undefined if the request fails, which is a gap if `what` names the data. An absent object is an empty one.
 */
type Get = (path: string, what?: string) => Promise<Fields | undefined>;

const CALL_MILLIS = 8000;
const SOCKETS_MAX = 4;
const SERVICES_MAX = 40;
const FROM_CACHE = "?resourceVersion=0";
const ADMISSION = "/apis/admissionregistration.k8s.io/v1";

export async function readResources(
  login: ApiLogin,
  deadline: Deadline,
  gaps: Gap[],
  isEks: boolean,
): Promise<Resources> {
  const connection = new ApiConnection(login, deadline, SOCKETS_MAX);
  const get: Get = async (path, what) => {
    const answer = await connection.get(path, CALL_MILLIS);
    if (answer.ok && answer.code === 404) return {};
    const fields = answer.ok && answer.code === 200 ? fieldsIn(answer.body) : undefined;
    if (fields === undefined && what !== undefined) gaps.push(gapOf(what, answer));
    return fields;
  };
  const [version, apiServices, webhooks, etcdUrls, nodes] = await Promise.all([
    get("/version", "the version of Kubernetes"),
    readApiServices(get),
    readWebhooks(get),
    isEks ? [] : readEtcdUrls(get),
    isEks ? [] : readControlPlane(get),
  ]);
  connection.close();
  return known<Resources>({
    version: version && textOf(version, "gitVersion"),
    apiServices,
    webhooks,
    etcdUrls: etcdUrls.length === 0 ? undefined : etcdUrls,
    controlPlane: nodes.length === 0 ? undefined : Object.fromEntries(nodes),
  });
}

function gapOf(what: string, answer: ApiAnswer): Gap {
  if (!answer.ok)
    return { what, why: answer.error, advice: "run the doctor again when the API server responds" };
  if (answer.code !== 200) return refusal(what, answer.code, messageOf(answer.body));
  return { what, why: "the response is not JSON", advice: "check the server of the kubeconfig" };
}

async function readApiServices(get: Get): Promise<KubernetesView["apiServices"]> {
  const answer = await get(`/apis/apiregistration.k8s.io/v1/apiservices${FROM_CACHE}`, "the APIServices");
  if (answer === undefined) return undefined;
  return asList(answer, "items").flatMap((item) => {
    const service = valueAt(item, "spec", "service");
    // Without a service, the API server itself serves this API.
    if (service === undefined || service === null) return [];
    const condition = asList(item, "status", "conditions").find((one) => textOf(one, "type") === "Available");
    const message = textOf(condition, "message");
    return {
      name: textOf(item, "metadata", "name"),
      available: textOf(condition, "status") === "True",
      reason: textOf(condition, "reason"),
      ...(message && { message }),
      service: `${textOf(service, "namespace")}/${textOf(service, "name")}`,
    };
  });
}

/** Only kubeadm has these pods and annotations, so a failure is not a gap. */
async function readEtcdUrls(get: Get): Promise<string[]> {
  const pods = await get(`/api/v1/namespaces/kube-system/pods${FROM_CACHE}&labelSelector=component%3Detcd`);
  return asList(pods, "items")
    .map((pod) => textOf(pod, "metadata", "annotations", "kubeadm.kubernetes.io/etcd.advertise-client-urls"))
    .flatMap((urls) => urls.split(",")[0] || []);
}

/** A managed cluster has no such nodes, so a failure is not a gap. */
async function readControlPlane(get: Get): Promise<[name: string, address: string][]> {
  const nodes = await get(`/api/v1/nodes${FROM_CACHE}&labelSelector=node-role.kubernetes.io%2Fcontrol-plane`);
  return asList(nodes, "items").flatMap((node) => {
    const internal = asList(node, "status", "addresses").find((one) => textOf(one, "type") === "InternalIP");
    return internal === undefined ? [] : [[textOf(node, "metadata", "name"), textOf(internal, "address")]];
  });
}

async function readWebhooks(get: Get): Promise<KubernetesView["webhooks"]> {
  const kinds = ["validatingwebhookconfiguration", "mutatingwebhookconfiguration"];
  const lists = await Promise.all(
    kinds.map((kind) => get(`${ADMISSION}/${kind}s${FROM_CACHE}`, `the ${kind}s`)),
  );
  if (lists.includes(undefined)) return undefined;
  const found = lists.flatMap((answer, at) => webhooksIn(kinds[at]!, answer!));
  const services = [...new Set(found.flatMap(({ service }) => service ?? []))].slice(0, SERVICES_MAX);
  const ready = new Map<string, Partial<Webhook>>();
  await Promise.all(services.map(async (service) => ready.set(service, await readEndpoint(get, service))));
  return found.map((webhook) => ({ ...webhook, ...ready.get(webhook.service ?? "") }));
}

async function readEndpoint(get: Get, service: string): Promise<Partial<Webhook>> {
  const [namespace, name] = service.split("/") as [string, string];
  const selector = encodeURIComponent(`kubernetes.io/service-name=${name}`);
  const path = `/apis/discovery.k8s.io/v1/namespaces/${encodeURIComponent(namespace)}/endpointslices`;
  const answer = await get(`${path}${FROM_CACHE}&labelSelector=${selector}`, `the endpoints of ${service}`);
  if (answer === undefined) return {};
  for (const slice of asList(answer, "items")) {
    const ready = asList(slice, "endpoints").find((one) => valueAt(one, "conditions", "ready") !== false);
    if (ready === undefined) continue;
    const pod = textOf(ready, "targetRef", "name");
    // If the EndpointSlice has several ports, it does not say which one is the webhook's.
    const [port, other] = asList(slice, "ports").map((one) => Number(valueAt(one, "port")));
    const address = port && !other ? joinHostPort(String(asList(ready, "addresses")[0]), port) : "";
    return { hasEndpoints: true, ...(pod && { pod }), ...(address && { address }) };
  }
  return { hasEndpoints: false };
}
