// Finds the API server's requests that are slow or fail, and splits their time into queue, admission, the API server's
// own work and etcd. The doctor's requests are not enough: a member of system:masters is never queued, and a dry run
// never writes to etcd. So the other clients' requests between the two readings of the metrics count too.

import { WRITES } from "../../facts/api-load.ts";
import {
  apiMetrics,
  growth,
  growthBy,
  meanOf,
  type Replicas,
  sum,
  worstQuantile,
} from "../../facts/api-view.ts";
import { exceeds } from "../../facts/observed.ts";
import { secondsText } from "../../model/evidence.ts";
import type { ApiRequest, KubernetesView, Observation } from "../../model/observation.ts";
import { type Aspect, type Portion, type Symptom, totalSeconds } from "../../model/symptom.ts";

export const REQUEST_TIME = "apiserver_request_duration_seconds";
export const STORAGE_TIME = "etcd_request_duration_seconds";
export const WEBHOOK_TIME = "apiserver_admission_webhook_admission_duration_seconds";
const QUEUE_TIME = "apiserver_flowcontrol_request_wait_duration_seconds";

/** Kubernetes' objective for a request for one object. */
export const SLOW_SECONDS = 1;
/**
 * Writes are slow if their mean and median reach these limits. The median guards against one outlier, and is only as
 * exact as its bucket.
 */
const SLOW_WRITES = { count: 4, mean: 0.3, median: 0.25 };
/** The writes of one resource, which may be few among many fast ones. */
const SLOW_RESOURCE = { count: 3, mean: 2 };
const SLOW_QUEUE = { count: 5, mean: 0.5 };
const SLOW_FILTER = { count: 3, mean: 0.5 };
const FAILED_WRITES = { count: 3, share: 0.5 };
const REJECTED_MIN = 5;

/** `isRefusal`: the API server has responded with an error, as opposed to not at all. */
export type Trouble = Omit<Symptom, "subject"> & { readonly isRefusal?: boolean };

/** The doctor's requests come first. Empty if the API server serves well, or was not reached. */
export function apiTroubles(observation: Observation): Trouble[] {
  const api = observation.kubernetes;
  if (api === undefined) return [];
  const replicas = apiMetrics(observation);
  const own = (api.requests ?? []).flatMap((request) => ofRequest(request, api, replicas));
  const worst = (kind: Trouble["kind"]): Trouble[] =>
    own
      .filter((one) => one.kind === kind)
      .sort((a, b) => totalSeconds(b.portions) - totalSeconds(a.portions))
      .slice(0, 1);
  return [
    ...worst("failed"),
    ...failedWrites(replicas),
    ...rejections(replicas),
    ...worst("slow"),
    ...slowWrites(replicas),
    ...slowQueue(replicas),
    ...slowFilters(replicas)
      .slice(0, 1)
      .map((one) => slow(`the clients' requests wait ${secondsText(one.seconds)} for ${one.subject}`, [one])),
  ];
}

/** The line of /readyz that reports etcd as failed, for each connection that got one. */
export function failedEtcdChecks({ replicas }: KubernetesView): string[] {
  return replicas.flatMap(
    ({ http }) => /^\[-\]etcd(?:-readiness)?\b.*$/m.exec(http["/readyz?verbose"]?.body ?? "")?.[0] ?? [],
  );
}

function ofRequest(request: ApiRequest, api: KubernetesView, replicas: Replicas): Trouble[] {
  const { verb, resource, millis, failed = 0, failure } = request;
  const seconds = medianOf(millis) / 1000;
  const what = { GET: "a read", LIST: "a small list", POST: `a dry-run write of ${resource}` }[verb];
  const portions = seconds < SLOW_SECONDS ? [] : portionsOf(request, seconds, api, replicas);
  if (failure === undefined || failed < Math.min(2, millis.length))
    return portions.length === 0
      ? []
      : [slow(`${what} through the API server takes ${secondsText(seconds)}`, portions)];
  const isRefusal = failure.kind !== "silent";
  const summary = isRefusal
    ? `${what} through the API server fails: ${failure.text}`
    : `${what} through the API server times out after ${secondsText(Math.max(...millis) / 1000)}`;
  return [{ kind: "failed", summary, isRefusal, aspects: aspectsOf(failure.text, portions, api), portions }];
}

/** The lower median, so that one slow attempt of two does not count. */
function medianOf(values: readonly number[]): number {
  return values.length === 0 ? 0 : values.toSorted((a, b) => a - b)[(values.length - 1) >> 1]!;
}

function aspectsOf(error: string, portions: readonly Portion[], api: KubernetesView): Aspect[] {
  if (/webhook/.test(error)) return ["admission"];
  if (/space exceeded/.test(error)) return ["space"];
  if (/etcd|rpc error/.test(error) || failedEtcdChecks(api).length > 0) return ["etcd", "outage"];
  // The API server also responds with 429 while its watch cache is empty.
  if (/^HTTP 429/.test(error) && !/initializing/.test(error)) return ["queue"];
  const most = portions.find(({ part }) => totalSeconds(portions, part) > totalSeconds(portions) / 2)?.part;
  if (most === "etcd") return ["etcd", "outage"];
  return most === undefined ? ["api-outage"] : most === "apiserver" ? ["api-outage", most] : [most];
}

function portionsOf(
  request: ApiRequest,
  seconds: number,
  api: KubernetesView,
  replicas: Replicas,
): Portion[] {
  // Each of the doctor's requests reads from etcd once, even the dry run.
  const reads = meanOf(replicas, STORAGE_TIME, { operation: /^get/ });
  // A list then waits until etcd has brought the watch cache up to date.
  const cacheWait =
    request.verb === "LIST" ? meanOf(replicas, "apiserver_watch_cache_read_wait_seconds").mean : 0;
  const isStalled = request.failure !== undefined && failedEtcdChecks(api).length > 0;
  const queue = queues(replicas).find(({ subject }) => (api.priorityLevel ?? subject) === subject);
  return split(seconds, [
    ...slowFilters(replicas),
    ...(queue === undefined ? [] : [queue]),
    ...(request.verb === "POST" ? admissionOf(request, seconds, api, replicas) : []),
    { part: "etcd", seconds: isStalled ? seconds : reads.mean + cacheWait },
  ]);
}

function admissionOf(
  { resource }: ApiRequest,
  seconds: number,
  api: KubernetesView,
  replicas: Replicas,
): Portion[] {
  const matching = api.webhooks?.filter(({ matches }) => matches?.includes(resource) ?? true);
  const measured = webhookCalls(replicas)
    .filter(({ name }) => matching?.some((one) => one.name === name) ?? true)
    .map(({ name, mean }): Portion => ({ part: "admission", subject: name, seconds: mean }));
  const read = api.requests?.find(({ verb }) => verb === "GET");
  if (read === undefined) return measured;
  // The time of admission is roughly the difference between the times of a write and a read.
  const extra = Math.max(0, seconds - medianOf(read.millis) / 1000);
  // Clients with a short timeout cancel their calls early, which lowers the mean of a webhook that hangs.
  const scale = extra / totalSeconds(measured);
  if (scale > 1 && scale < 4) return measured.map((one) => ({ ...one, seconds: one.seconds * scale }));
  if (measured.length > 0 || matching === undefined || matching.length === 0) return measured;
  // The metrics of the replica that served the write were not read.
  const suspects = matching.filter(
    (one) =>
      matching.length === 1 || one.hasEndpoints === false || Math.abs(one.timeoutSeconds - extra) < 0.5,
  );
  return [
    { part: "admission", ...(suspects.length === 1 ? { subject: suspects[0]!.name } : {}), seconds: extra },
  ];
}

/** The webhooks that were called between the readings. */
export function webhookCalls(replicas: Replicas): { name: string; count: number; mean: number }[] {
  return [...growthBy(replicas, `${WEBHOOK_TIME}_count`, "name")]
    .filter(([, count]) => count > 0)
    .map(([name]) => ({ name, ...meanOf(replicas, WEBHOOK_TIME, { name }) }));
}

/** The steps before the queue that take long, the slowest first. Each can call a webhook. */
export function slowFilters(replicas: Replicas): Portion[] {
  return ["authentication", "authorization", "audit"]
    .map((filter) => ({
      filter,
      ...meanOf(replicas, "apiserver_request_filter_duration_seconds", { filter }),
    }))
    .filter(({ count, mean }) => count >= SLOW_FILTER.count && mean >= SLOW_FILTER.mean)
    .sort((a, b) => b.mean - a.mean)
    .map(({ filter, mean }) => ({ part: "authentication", subject: filter, seconds: mean }));
}

/** The mean wait in each priority level, longest first. */
function queues(replicas: Replicas): (Portion & { readonly count: number })[] {
  return [...growthBy(replicas, `${QUEUE_TIME}_count`, "priority_level").keys()]
    .map((subject) => {
      const { count, mean } = meanOf(replicas, QUEUE_TIME, { priority_level: subject });
      return { part: "queue" as const, subject, seconds: mean, count };
    })
    .sort((a, b) => b.seconds - a.seconds);
}

/** The API server's own work is what remains. Parts are scaled down if they overlap, as validating webhooks do. */
function split(total: number, parts: readonly Portion[]): Portion[] {
  const scale = Math.min(1, total / totalSeconds(parts));
  const scaled = parts.map(({ part, subject, seconds }) => ({
    part,
    ...(subject && { subject }),
    seconds: seconds * scale,
  }));
  const own: Portion = { part: "apiserver", seconds: total - totalSeconds(scaled) };
  return [...scaled, own].filter(({ seconds }) => seconds >= 0.001);
}

function slowWrites(replicas: Replicas): Trouble[] {
  const all = meanOf(replicas, REQUEST_TIME, { verb: WRITES });
  const verbs = growthBy(replicas, `${REQUEST_TIME}_count`, "verb", { verb: WRITES });
  const isSlow = (verb: string): boolean =>
    exceeds(worstQuantile(replicas, REQUEST_TIME, 0.5, { verb }, 1), SLOW_WRITES.median);
  const slowCount = sum([...verbs].map(([verb, count]) => (isSlow(verb) ? count : 0)));
  const isGeneral =
    all.count >= SLOW_WRITES.count && all.mean >= SLOW_WRITES.mean && slowCount >= all.count / 2;
  const [resource] = growthBy(replicas, `${REQUEST_TIME}_sum`, "resource", { verb: WRITES }).keys();
  const { count, mean } = isGeneral
    ? all
    : meanOf(replicas, REQUEST_TIME, { verb: WRITES, resource: resource ?? "" });
  if (!isGeneral && (count < SLOW_RESOURCE.count || mean < SLOW_RESOURCE.mean)) return [];
  const requests = Math.max(count, growth(replicas, `${REQUEST_TIME}_count`));
  const portions = split(mean, [
    ...queues(replicas).map((queue) => ({ ...queue, seconds: (queue.seconds * queue.count) / requests })),
    ...webhookCalls(replicas).map(
      (calls): Portion => ({
        part: "admission",
        subject: calls.name,
        seconds: calls.mean * Math.min(1, calls.count / count),
      }),
    ),
    { part: "etcd", seconds: meanOf(replicas, STORAGE_TIME, { operation: /^(create|update|delete)$/ }).mean },
  ]);
  const what = isGeneral ? "writes" : `writes of ${resource}`;
  return [slow(`the clients' ${what} through the API server take ${secondsText(mean)} on average`, portions)];
}

function slowQueue(replicas: Replicas): Trouble[] {
  const queue = queues(replicas).find(
    ({ count, seconds }) => count >= SLOW_QUEUE.count && seconds >= SLOW_QUEUE.mean,
  );
  if (queue === undefined) return [];
  const summary = `requests of the priority level ${queue.subject} wait ${secondsText(queue.seconds)} in the API server's queue`;
  return [slow(summary, split(queue.seconds, [queue]))];
}

function failedWrites(replicas: Replicas): Trouble[] {
  const all = growth(replicas, "apiserver_request_total", { verb: WRITES });
  const failed = growth(replicas, "apiserver_request_total", { verb: WRITES, code: /^5/ });
  if (failed < FAILED_WRITES.count || failed < FAILED_WRITES.share * all) return [];
  const byWebhooks = growth(replicas, "apiserver_admission_webhook_rejection_count", {
    error_type: "calling_webhook_error",
  });
  const byEtcd = growth(replicas, "etcd_request_errors_total");
  const isHeld = webhookCalls(replicas).some(({ mean }) => mean >= SLOW_SECONDS);
  // The metrics do not have etcd's error, so it may be that of a full database.
  const aspects: Aspect[] =
    byWebhooks >= failed / 2 || isHeld
      ? ["admission"]
      : byEtcd >= failed / 2
        ? ["etcd", "outage", "space"]
        : ["api-outage"];
  const summary = `${failed} of the clients' ${all} writes through the API server failed with HTTP 5xx`;
  return [failing(summary, ...aspects)];
}

function rejections(replicas: Replicas): Trouble[] {
  const [[level, count] = ["", 0]] = growthBy(
    replicas,
    "apiserver_flowcontrol_rejected_requests_total",
    "priority_level",
  );
  if (count < REJECTED_MIN) return [];
  const summary = `the API server rejected ${count} requests of the priority level ${level} with HTTP 429`;
  return [failing(summary, "queue")];
}

export function slow(summary: string, portions: readonly Portion[]): Trouble {
  return { kind: "slow", summary, aspects: [], portions };
}

/** A request that fails without having been slow. */
export function failing(summary: string, ...aspects: readonly Aspect[]): Trouble {
  return { kind: "failed", summary, aspects, portions: [] };
}
