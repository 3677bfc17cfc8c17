// Observes the replicas of the API server. Each new connection may reach another replica behind the load
// balancer. Health pages are read on all connections at once. /metrics is read on one connection after the
// other, and a second time for each replica, to compute rates.
import { setTimeout as pause } from "node:timers/promises";
import type { ApiServerView, Gap, MetricsView } from "../../observation.ts";
import type { Deadline } from "../deadline.ts";
import { type ApiAnswer, ApiConnection, type ApiLogin } from "./api-connection.ts";
import { ApiMetrics } from "./api-metrics.ts";
import { messageOf, refusal } from "./refusal.ts";

const LOOKS = 5;
const PAGE_MILLIS = 4000;
const METRICS_MILLIS = 4000;
/** The part of --timeout that is reserved for the second readings. */
const RESERVE_MILLIS = 2000;
const PATHS = ["/livez", "/readyz?verbose"] as const;
const BODY_CHARACTERS_MAX = 8192;

type Look = { readonly connection: ApiConnection; readonly view: ApiServerView };
type Reading = { readonly series: Readonly<Record<string, number>>; readonly at: number };

export async function lookAtReplicas(
  login: ApiLogin,
  deadline: Deadline,
  gaps: Gap[],
  apartMillis: number,
): Promise<ApiServerView[]> {
  const looks = await lookAtHealth(login, deadline);
  const denied = looks.find(({ view }) => view.failedAt === "auth")?.view.error;
  if (denied !== undefined) gaps.push(refusal("the Kubernetes API server", 401, denied));
  // 500 and more is a state of the API server, which findings judge.
  const refused = looks
    .map(({ view }) => view.http["/readyz?verbose"]?.code ?? 200)
    .find((code) => code !== 200 && code !== 401 && code < 500);
  if (refused !== undefined) gaps.push(refusal("/readyz of the Kubernetes API server", refused));
  const metrics = denied === undefined ? await metricsOf(looks, deadline, gaps, apartMillis) : [];
  for (const { connection } of looks) connection.close();
  return looks.map(({ view }, at) => (metrics[at] === undefined ? view : { ...view, metrics: metrics[at] }));
}

/**
 * Without valid credentials, only health pages can be read, and only if anonymous requests are allowed.
 * `error` says what is wrong with the credentials.
 */
export async function lookAnonymously(
  login: ApiLogin,
  deadline: Deadline,
  error: string,
): Promise<ApiServerView[]> {
  const looks = await lookAtHealth(login, deadline);
  for (const { connection } of looks) connection.close();
  return looks.map(({ view }) => (view.reached ? { ...view, failedAt: "auth", error } : view));
}

function lookAtHealth(login: ApiLogin, deadline: Deadline): Promise<Look[]> {
  return Promise.all(
    Array.from({ length: LOOKS }, async (): Promise<Look> => {
      const connection = new ApiConnection(login, deadline);
      return { connection, view: await healthOf(connection) };
    }),
  );
}

async function healthOf(connection: ApiConnection): Promise<ApiServerView> {
  const http: Record<string, { code: number; body: string; millis: number }> = {};
  for (const path of PATHS) {
    const answer = await connection.get(path, PAGE_MILLIS);
    if (!answer.ok) {
      const isSlow = Object.keys(http).length > 0;
      return { reached: isSlow, failedAt: answer.failedAt, error: answer.error, http };
    }
    const { code, body, millis } = answer;
    http[path] = { code, body: body.slice(0, BODY_CHARACTERS_MAX), millis };
    if (code === 401)
      return { reached: true, failedAt: "auth", error: messageOf(body) || "Unauthorized", http };
  }
  return { reached: true, http };
}

async function metricsOf(
  looks: readonly Look[],
  deadline: Deadline,
  gaps: Gap[],
  apartMillis: number,
): Promise<(MetricsView | undefined)[]> {
  const first: (Reading | undefined)[] = [];
  let problem: ApiAnswer | undefined;
  for (const { connection, view } of looks) {
    const hasTime = first.length === 0 || deadline.left() > apartMillis + RESERVE_MILLIS;
    const { reading, answer } = view.reached && hasTime ? await read(connection) : {};
    first.push(reading);
    if (answer !== undefined && reading === undefined) problem = answer;
    // The other connections use the same credentials and would be refused as well.
    if (answer?.ok === true && answer.code === 403) break;
  }
  const seen = new Set<number | undefined>();
  // The start time of the process identifies a replica.
  const distinct = first.map((reading) => {
    const start = reading?.series["process_start_time_seconds"];
    if (reading === undefined || seen.has(start)) return undefined;
    seen.add(start);
    return reading;
  });
  if (seen.size === 0) {
    if (problem !== undefined) gaps.push(metricsGap(problem));
    return [];
  }
  const latest = Math.max(...distinct.map((reading) => reading?.at ?? 0));
  const wait = latest + apartMillis - performance.now();
  await pause(Math.max(0, Math.min(wait, deadline.left() - RESERVE_MILLIS)));
  return Promise.all(distinct.map((reading, at) => reading && readAgain(reading, looks[at]!.connection)));
}

async function read(connection: ApiConnection): Promise<{ reading?: Reading; answer: ApiAnswer }> {
  const metrics = new ApiMetrics();
  const answer = await connection.get("/metrics", METRICS_MILLIS, metrics.addLine);
  if (!answer.ok || answer.code !== 200) return { answer };
  return { reading: { series: metrics.series, at: performance.now() }, answer };
}

async function readAgain(first: Reading, connection: ApiConnection): Promise<MetricsView> {
  const { reading: last } = await read(connection);
  const start = "process_start_time_seconds";
  // A new connection may reach another replica.
  if (last === undefined || last.series[start] !== first.series[start])
    return { first: first.series, last: first.series, seconds: 0 };
  return { first: first.series, last: last.series, seconds: (last.at - first.at) / 1000 };
}

function metricsGap(answer: ApiAnswer): Gap {
  const what = "metrics of the Kubernetes API server";
  if (answer.ok) return refusal(what, answer.code);
  return { what, why: answer.error, advice: "run the doctor again with a longer --timeout" };
}
