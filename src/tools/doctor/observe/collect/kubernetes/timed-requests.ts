// Times what kubectl does: a read, a small list and a write. The write is a dry run, which passes authorization and
// admission and stores nothing. A request that the cluster's rules deny says nothing about its health, and is a gap.

import { sum } from "../../../facts/api-view.ts";
import type { ApiRequest, Gap, RequestFailure, WebhookView } from "../../../model/observation.ts";
import type { Deadline } from "../deadline.ts";
import { ownClock } from "../own-delay.ts";
import { type ApiAnswer, ApiConnection, type ApiLogin } from "./api-connection.ts";
import { messageOf, refusal } from "./refusal.ts";
import { RESERVE_MILLIS } from "./replicas.ts";

/** The attempts are spread over some seconds, so that one pause of the server cannot move their median. */
const ATTEMPTS = 5;
/** A webhook can hold a write for 30 s, and the API server ends every write after 34 s. */
const REQUEST_MILLIS = 35_000;
/** The time that the API server gets to report that the request's own timeout has expired. */
const GRACE_MILLIS = 1000;
/** Webhooks usually exempt kube-system, but not this namespace. */
const NAMESPACE = "namespaces/default";

const LABELS = { app: "cairn-doctor" };
/** Meets the Pod Security Standard "restricted". */
const POD = {
  securityContext: { runAsNonRoot: true, seccompProfile: { type: "RuntimeDefault" } },
  containers: [
    {
      name: "pause",
      image: "registry.k8s.io/pause:3.10",
      securityContext: { allowPrivilegeEscalation: false, capabilities: { drop: ["ALL"] } },
    },
  ],
};

/** The objects for dry runs, by resource. The first is always sent, the others only to reach a webhook. */
export const SAMPLES: Readonly<Record<string, object>> = {
  configmaps: {},
  pods: { spec: POD },
  "deployments.apps": {
    spec: { selector: { matchLabels: LABELS }, template: { metadata: { labels: LABELS }, spec: POD } },
  },
  secrets: {},
  "ingresses.networking.k8s.io": {
    spec: { defaultBackend: { service: { name: "cairn-doctor", port: { number: 80 } } } },
  },
};

type Plan = { readonly spanMillis: number; readonly webhooks: Promise<readonly WebhookView[]> };

export async function timeRequests(
  login: ApiLogin,
  deadline: Deadline,
  gaps: Gap[],
  { spanMillis, webhooks }: Plan,
): Promise<ApiRequest[]> {
  const end = ownClock.now() + spanMillis;
  const limitOf = (): number => Math.min(REQUEST_MILLIS, deadline.left() - RESERVE_MILLIS);
  const time = async (verb: ApiRequest["verb"], resource: string): Promise<ApiRequest[]> => {
    const connection = new ApiConnection(login, deadline);
    const millis: number[] = [];
    const failures: RequestFailure[] = [];
    // Webhooks may hold a write for longer than the usual --timeout.
    const needsLonger = async (limit: number): Promise<boolean> => {
      const held = (await webhooks).filter(({ matches }) => verb === "POST" && matches?.includes(resource));
      const heldMillis = 1000 * sum(held.map(({ timeoutSeconds }) => timeoutSeconds));
      return (
        heldMillis >= limit - GRACE_MILLIS && deadline.extend("a webhook holds writes") && limitOf() > limit
      );
    };
    do {
      const [started, elapsed] = [performance.now(), ownClock.stopwatch()];
      const limit = limitOf();
      // With less time, a healthy API server could seem unresponsive.
      if (limit < 2 * GRACE_MILLIS) break;
      const answer = await send(connection, verb, resource, limit);
      if (answer.ok && isDenied(verb, answer.code)) {
        gaps.push(denial(verb, resource, answer.code, messageOf(answer.body)));
        break;
      }
      const took = answer.ok ? answer.millis : elapsed();
      // The API server counts the request's timeout in real time.
      const failure = failureOf(answer, performance.now() - started >= limit - GRACE_MILLIS);
      if (millis.length === 0 && failure?.kind === "silent" && (await needsLonger(limit))) continue;
      millis.push(Math.round(took));
      if (failure !== undefined) failures.push(failure);
      await ownClock.pause(spanMillis / ATTEMPTS - took);
    } while (millis.length === 0 || (millis.length < ATTEMPTS && ownClock.now() < end));
    connection.close();
    const failed = failures.length === 0 ? {} : { failed: failures.length, failure: failures.at(-1)! };
    return millis.length === 0 ? [] : [{ verb, resource, millis, ...failed }];
  };
  const forWebhooks = async (): Promise<ApiRequest[]> => {
    const resources = new Set((await webhooks).flatMap(({ matches }) => matches?.[0] ?? []));
    resources.delete("configmaps");
    return (await Promise.all([...resources].map((resource) => time("POST", resource)))).flat();
  };
  const usual = [time("GET", "namespaces"), time("LIST", "serviceaccounts"), time("POST", "configmaps")];
  return (await Promise.all([...usual, forWebhooks()])).flat();
}

function send(connection: ApiConnection, verb: string, resource: string, millis: number): Promise<ApiAnswer> {
  // With this parameter the API server ends the request itself, so that its metrics show where the time went.
  const timeout = `timeout=${Math.round(millis - GRACE_MILLIS)}ms`;
  if (verb === "GET") return connection.get(`/api/v1/${NAMESPACE}?${timeout}`, millis);
  const [name, ...group] = resource.split(".");
  const path = `${group.length === 0 ? "/api" : `/apis/${group.join(".")}`}/v1/${NAMESPACE}/${name}`;
  if (verb === "LIST") return connection.get(`${path}?limit=5&${timeout}`, millis);
  const metadata = { generateName: "cairn-doctor-", labels: LABELS };
  return connection.dryRun(path, timeout, { metadata, ...SAMPLES[resource] }, millis);
}

/** A 404 for a GET is not a denial: the read has reached etcd. */
function isDenied(verb: string, code: number): boolean {
  return code >= 300 && code < 500 && code !== 429 && !(verb === "GET" && code === 404);
}

function denial(verb: string, resource: string, code: number, message: string): Gap {
  if (verb !== "POST") return refusal(`the duration of a ${verb} of ${resource}`, code, message);
  return {
    ...refusal(`the duration of a write of ${resource}`, code, message),
    advice: `use a user that may create ${resource} in the namespace default; the doctor only sends a dry run`,
  };
}

/** When a request's timeout expires, the API server may close the connection instead of responding with 504. */
function failureOf(answer: ApiAnswer, isExpired: boolean): RequestFailure | undefined {
  if (!answer.ok) return { kind: isExpired ? "silent" : "refused", text: answer.error };
  if (answer.code < 500 && answer.code !== 429) return undefined;
  const message = messageOf(answer.body);
  const text = `HTTP ${answer.code}${message === "" ? "" : `, ${message}`}`;
  return { kind: answer.code === 504 ? "silent" : "error", text };
}
