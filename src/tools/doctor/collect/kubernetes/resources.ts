// Reads the state of the control plane from the Kubernetes API: version, APIServices, and webhooks
// with their endpoints. Each failed request becomes a gap. Lists come from the API server's cache, so they
// put no load on etcd.

import { joinHostPort } from "../../../../base/host-port.ts";
import type { Gap, KubernetesView } from "../../observation.ts";
import type { Deadline } from "../deadline.ts";
import { ApiConnection, type ApiLogin } from "./api-connection.ts";
import { asFields, asList, type Fields, fieldsIn, textOf } from "./fields.ts";
import { messageOf, refusal } from "./refusal.ts";
import { type Webhook, webhooksIn } from "./webhooks.ts";

type Resources = Pick<KubernetesView, "version" | "apiServices" | "webhooks" | "etcdUrls" | "controlPlane">;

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
  const reader = new Reader(new ApiConnection(login, deadline, SOCKETS_MAX), gaps);
  const [version, apiServices, webhooks, etcdUrls, nodes] = await Promise.all([
    reader.get("/version", "the version of Kubernetes"),
    reader.apiServices(),
    reader.webhooks(),
    isEks ? [] : reader.etcdUrls(),
    isEks ? [] : reader.controlPlane(),
  ]);
  reader.connection.close();
  return {
    ...(version === undefined ? {} : { version: textOf(version, "gitVersion") }),
    ...(apiServices === undefined ? {} : { apiServices }),
    ...(webhooks === undefined ? {} : { webhooks }),
    ...(etcdUrls.length === 0 ? {} : { etcdUrls }),
    ...(nodes.length === 0 ? {} : { controlPlane: Object.fromEntries(nodes) }),
  };
}

class Reader {
  readonly connection: ApiConnection;
  readonly #gaps: Gap[];

  constructor(connection: ApiConnection, gaps: Gap[]) {
    this.connection = connection;
    this.#gaps = gaps;
  }

  /** Undefined if the request failed, which is recorded as a gap. An absent object is an empty one. */
  async get(path: string, what: string): Promise<Fields | undefined> {
    const answer = await this.connection.get(path, CALL_MILLIS);
    if (!answer.ok) {
      this.#gaps.push({
        what,
        why: answer.error,
        advice: "run the doctor again when the API server responds",
      });
      return undefined;
    }
    if (answer.code === 404) return {};
    if (answer.code !== 200) {
      this.#gaps.push(refusal(what, answer.code, messageOf(answer.body)));
      return undefined;
    }
    const fields = fieldsIn(answer.body);
    const advice = "check the server of the kubeconfig";
    if (fields === undefined) this.#gaps.push({ what, why: "the response is not JSON", advice });
    return fields;
  }

  async apiServices(): Promise<KubernetesView["apiServices"]> {
    const path = `/apis/apiregistration.k8s.io/v1/apiservices${FROM_CACHE}`;
    const answer = await this.get(path, "the APIServices");
    if (answer === undefined) return undefined;
    return asList(answer["items"]).flatMap((item) => {
      const service = asFields(asFields(item)["spec"])["service"];
      // Without a service, the API server itself serves this API.
      if (service === undefined || service === null) return [];
      const conditions = asList(asFields(asFields(item)["status"])["conditions"]).map(asFields);
      const condition = conditions.find((one) => one["type"] === "Available") ?? {};
      return [
        {
          name: textOf(asFields(asFields(item)["metadata"]), "name"),
          available: condition["status"] === "True",
          reason: textOf(condition, "reason"),
          ...(condition["message"] ? { message: textOf(condition, "message") } : {}),
          service: `${textOf(asFields(service), "namespace")}/${textOf(asFields(service), "name")}`,
        },
      ];
    });
  }

  /** Only kubeadm has these pods and annotations, so a failure is not a gap. */
  async etcdUrls(): Promise<string[]> {
    const path = `/api/v1/namespaces/kube-system/pods${FROM_CACHE}&labelSelector=component%3Detcd`;
    const answer = await this.connection.get(path, CALL_MILLIS);
    const urls = answer.ok
      ? answer.body.matchAll(/"kubeadm\.kubernetes\.io\/etcd\.advertise-client-urls": ?"([^",]+)/g)
      : [];
    return [...urls].map(([, url]) => url!);
  }

  /** A managed cluster has no such nodes, so a failure is not a gap. */
  async controlPlane(): Promise<[name: string, address: string][]> {
    const path = `/api/v1/nodes${FROM_CACHE}&labelSelector=node-role.kubernetes.io%2Fcontrol-plane`;
    const answer = await this.connection.get(path, CALL_MILLIS);
    const nodes = asList(answer.ok ? fieldsIn(answer.body)?.["items"] : undefined).map(asFields);
    return nodes.flatMap(({ metadata, status }) => {
      const addresses = asList(asFields(status)["addresses"]).map(asFields);
      const internal = addresses.find(({ type }) => type === "InternalIP");
      return internal === undefined
        ? []
        : [[textOf(asFields(metadata), "name"), textOf(internal, "address")]];
    });
  }

  async webhooks(): Promise<KubernetesView["webhooks"]> {
    const kinds = ["validatingwebhookconfiguration", "mutatingwebhookconfiguration"];
    const lists = await Promise.all(
      kinds.map((kind) => this.get(`${ADMISSION}/${kind}s${FROM_CACHE}`, `the ${kind}s`)),
    );
    if (lists.includes(undefined)) return undefined;
    const found = lists.flatMap((answer, at) => webhooksIn(kinds[at]!, answer!));
    const services = [...new Set(found.flatMap(({ service }) => service ?? []))].slice(0, SERVICES_MAX);
    const ready = new Map<string, Partial<Webhook>>();
    await Promise.all(services.map(async (service) => ready.set(service, await this.#endpoint(service))));
    return found.map((webhook) => ({ ...webhook, ...ready.get(webhook.service ?? "") }));
  }

  async #endpoint(service: string): Promise<Pick<Webhook, "hasEndpoints" | "address" | "pod">> {
    const [namespace, name] = service.split("/") as [string, string];
    const selector = encodeURIComponent(`kubernetes.io/service-name=${name}`);
    const path = `/apis/discovery.k8s.io/v1/namespaces/${encodeURIComponent(namespace)}/endpointslices`;
    const answer = await this.get(
      `${path}${FROM_CACHE}&labelSelector=${selector}`,
      `the endpoints of ${service}`,
    );
    if (answer === undefined) return {};
    for (const { endpoints, ports } of asList(answer["items"]).map(asFields)) {
      const ready = asList(endpoints)
        .map(asFields)
        .find(({ conditions }) => asFields(conditions)["ready"] !== false);
      if (ready === undefined) continue;
      const pod = textOf(asFields(ready["targetRef"]), "name");
      // If the EndpointSlice has several ports, it does not say which one is the webhook's.
      const [port, other] = asList(ports).map((one) => Number(asFields(one)["port"]));
      const address = port && !other ? joinHostPort(String(asList(ready["addresses"])[0]), port) : "";
      return { hasEndpoints: true, ...(pod && { pod }), ...(address && { address }) };
    }
    return { hasEndpoints: false };
  }
}
