// Reads one member's state over HTTP: health pages, flags, two readings of /metrics, and its clock.

import { setTimeout as pause } from "node:timers/promises";
import { type HttpAnswer, httpGet } from "../../../../client/transport/http-get.ts";
import { failureOf } from "../../../host/cluster/failure.ts";
import { flagsIn } from "../../../host/settings/flags.ts";
import { keptSeries } from "../../facts/metrics-view.ts";
import { hostOf } from "../../model/addresses.ts";
import { type Gap, type MemberView, type MetricsView, SHARED_FLAGS } from "../../model/observation.ts";
import { ClockBounds } from "./clock-bounds.ts";
import type { Connection } from "./connection.ts";
import type { Deadline } from "./deadline.ts";
import { CALL_MILLIS } from "./member-calls.ts";
import { ownClock } from "./own-delay.ts";
import { adviceFor } from "./why.ts";

/**
 * Rates need two readings of a counter. With a shorter interval, single events would look like a high rate.
 */
export const READINGS_APART_MILLIS = 5000;
/** The part of --timeout that is reserved for the second reading and the hashes. */
const RESERVE_MILLIS = 1500;
const HEALTH_PATHS = ["/health", "/livez", "/readyz?verbose"] as const;
const METRICS_ADVICE = "give --cert and --key, or the member's --listen-metrics-urls as --metrics-urls";

type Pages = Pick<MemberView, "http" | "metrics" | "clock" | "flags">;

type Get = (url: string) => Promise<HttpAnswer>;

/**
 * `id` resolves to the member's id. It identifies the member's page if a metrics URL could belong to several members.
 * Refused requests are added to `gaps`.
 */
export async function readPages(
  endpoint: string,
  id: Promise<string>,
  { tls, metricsUrls }: Connection,
  deadline: Deadline,
  gaps: Gap[],
): Promise<Pages> {
  const clock = new ClockBounds();
  const get: Get = async (url) => {
    const elapsed = ownClock.stopwatch();
    const answer = await ownClock.retryIfStalled(deadline.left(CALL_MILLIS), (millis) =>
      httpGet(url, millis, tls),
    );
    if (!answer.ok) return answer;
    clock.add(answer);
    return { ...answer, millis: Math.round(elapsed()) };
  };
  const found = await firstMetrics(get, baseOf(endpoint, tls !== undefined), metricsUrls, id);
  // The member's counters grow in real time, but the timed requests need seconds in which the doctor is not stalled.
  const [readAt, began] = [performance.now(), ownClock.now()];
  const [http, flags] = await Promise.all([readHealth(get, found.base), readFlags(get, found.base)]);
  if (found.body === undefined) {
    const failure = failureOf(found.why);
    const advice = failure.kind === "silent" ? adviceFor(failure) : METRICS_ADVICE;
    gaps.push({ what: `metrics of ${endpoint}`, why: found.why, advice });
    return { http, ...clock.view() };
  }
  const end = began + Math.min(READINGS_APART_MILLIS, deadline.left() - RESERVE_MILLIS);
  await narrowClock(get, found.base, clock, end);
  await ownClock.pause(end - ownClock.now());
  const seconds = (performance.now() - readAt) / 1000;
  const first = keptSeries(found.body);
  const again = await get(`${found.base}/metrics`);
  const why = problemOf(again);
  if (why !== undefined)
    gaps.push({
      what: `second reading of the metrics of ${endpoint}`,
      why,
      advice: "run the doctor again: rates need two readings",
    });
  const metrics: MetricsView =
    why === undefined && again.ok
      ? { first, last: keptSeries(again.body), seconds }
      : { first, last: first, seconds: 0 };
  return { http, metrics, ...(flags && { flags }), ...clock.view() };
}

/** Uses the client URL. If it requires a certificate that the doctor does not have, one of --metrics-urls is used. */
async function firstMetrics(
  get: Get,
  own: string,
  metricsUrls: readonly string[],
  id: Promise<string>,
): Promise<{ readonly base: string; readonly body?: string; readonly why: string }> {
  const answer = await get(`${own}/metrics`);
  const why = problemOf(answer) ?? "";
  if (why === "" && answer.ok) return { base: own, body: answer.body, why };
  for (const url of metricsUrls) {
    const base = url.replace(/\/(metrics)?$/, "");
    const other = await get(`${base}/metrics`);
    if (!other.ok || other.code !== 200) continue;
    const shownId = /^etcd_server_id\{server_id="([0-9a-f]+)"\} 1$/m.exec(other.body)?.[1];
    if (shownId === (await id) || (shownId === undefined && hostOf(base) === hostOf(own)))
      return { base, body: other.body, why };
  }
  return { base: own, why };
}

async function readHealth(get: Get, base: string): Promise<NonNullable<MemberView["http"]>> {
  const answers = await Promise.all(HEALTH_PATHS.map((path) => get(base + path)));
  return Object.fromEntries(
    answers.flatMap((answer, at) => {
      // etcd has no /livez before 3.5.11.
      if (!answer.ok || answer.code === 404) return [];
      const { code, body, millis } = answer;
      return [[HEALTH_PATHS[at]!, { code, body: body.slice(0, 4096), millis }]];
    }),
  );
}

/**
 * Environment variables and a configuration file do not appear in the command line, so a command line without the
 * usual flags is ignored.
 */
async function readFlags(get: Get, base: string): Promise<MemberView["flags"]> {
  const answer = await get(`${base}/debug/vars`);
  const line = answer.ok ? /^"cmdline": (.*)/m.exec(answer.body)?.[1] : undefined;
  const flags = flagsIn([...(line ?? "").matchAll(/"([^"\\]*)"/g)].map(([, word]) => word!));
  if (flags["listen-client-urls"] === undefined || flags["config-file"]) return undefined;
  return Object.fromEntries(
    Object.entries(flags).filter(([name]) => SHARED_FLAGS.some((one) => one === name)),
  );
}

/** Narrows the bounds of the member's clock in the time between the readings. */
async function narrowClock(get: Get, base: string, clock: ClockBounds, end: number): Promise<void> {
  do {
    const wait = clock.pauseUntilTurn(Date.now());
    if (ownClock.now() + wait > end - 200) return;
    await pause(wait);
  } while ((await get(`${base}/version`)).ok);
}

export function problemOf(answer: HttpAnswer): string | undefined {
  if (!answer.ok) return answer.error;
  return answer.code === 200 ? undefined : `HTTP ${answer.code}`;
}

export function baseOf(endpoint: string, isSecure: boolean): string {
  if (/^https?:\/\//.test(endpoint)) return endpoint.replace(/\/$/, "");
  return `${isSecure ? "https" : "http"}://${endpoint}`;
}
