// Observes the replicas of the API server. Each new connection may reach another replica behind the load
// balancer. Health pages are read on all connections at once. /metrics is read on one connection after the
// other, and a second time for each replica, to compute rates.
import { setTimeout as pause } from "node:timers/promises";
import { ApiMetrics } from "../../../facts/api-metrics.ts";
import { quote } from "../../../facts/logs/last-run.ts";
import type { ApiServerView, Gap, MetricsView } from "../../../model/observation.ts";
import type { Deadline } from "../deadline.ts";
import { type ApiAnswer, ApiConnection, type ApiLogin } from "./api-connection.ts";
import { messageOf, refusal } from "./refusal.ts";

const LOOKS = 5;
/** An overloaded API server needs seconds for a health page, and longer for its metrics. */
const PAGE_MILLIS = 10_000;
const REASON_MILLIS = 3000;
const METRICS_MILLIS = 20_000;
/** After a reading that took longer, no further replicas are searched for. */
const SLOW_READING_MILLIS = 1500;
/** The part of --timeout that is reserved for the second readings. */
export const RESERVE_MILLIS = 2000;
/** The start time of the process identifies a replica. */
const START = "process_start_time_seconds";
const PATHS = ["/livez", "/readyz?verbose"] as const;
const BODY_CHARACTERS_MAX = 8192;

type Look = { readonly connection: ApiConnection; readonly view: ApiServerView };
type Reading = { readonly series: Readonly<Record<string, number>>; readonly at: number };
type Read = { readonly connection: ApiConnection; readonly answer: ApiAnswer; readonly reading?: Reading };
type Window = { readonly apartMillis: number; readonly timed: Promise<unknown> };

/** The second readings wait for `timed`, so that they include the doctor's own requests. */
export async function lookAtReplicas(
  login: ApiLogin,
  deadline: Deadline,
  gaps: Gap[],
  window: Window,
): Promise<ApiServerView[]> {
  // The first reading does not wait for the health pages, which are slow when it matters most.
  const connection = new ApiConnection(login, deadline);
  const [looks, early] = await Promise.all([lookAtHealth(login, deadline), read(connection)]);
  const denied = looks.find(({ view }) => view.failedAt === "auth")?.view.error;
  if (denied !== undefined) gaps.push(refusal("the Kubernetes API server", 401, denied));
  // A status of 500 or more is not a refusal: it describes the API server's state, which the findings evaluate.
  const refused = looks
    .map(({ view }) => view.http["/readyz?verbose"]?.code ?? 200)
    .find((code) => code !== 200 && code !== 401 && code < 500);
  if (refused !== undefined) gaps.push(refusal("/readyz of the Kubernetes API server", refused));
  const metrics = denied === undefined ? await metricsOf(early, looks, deadline, window) : [];
  const isReached = looks.some(({ view }) => view.reached);
  if (denied === undefined && isReached && metrics.length === 0) gaps.push(metricsGap(early.answer));
  for (const open of [connection, ...looks.map((look) => look.connection)]) open.close();
  return looks.map(({ view }, at) => (metrics[at] === undefined ? view : { ...view, metrics: metrics[at] }));
}

/** Without valid credentials, only health pages can be read, and only if anonymous requests are allowed. */
export async function lookAnonymously(login: ApiLogin, deadline: Deadline): Promise<ApiServerView[]> {
  const looks = await lookAtHealth(login, deadline);
  for (const { connection } of looks) connection.close();
  return looks.map(({ view }) => view);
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
      return { reached: isSlow, failedAt: answer.failedAt, error: answer.error, ...connection.steps, http };
    }
    const { code, body, millis } = answer;
    http[path] = { code, body: body.slice(0, BODY_CHARACTERS_MAX), millis };
    if (code === 401)
      return { reached: true, failedAt: "auth", error: messageOf(body) || "Unauthorized", http };
  }
  const reasons = await reasonsOf(connection, http[PATHS[1]]!.body);
  return { reached: true, ...connection.steps, http, ...(reasons && { reasons }) };
}

/** /readyz withholds the errors of its checks, but the page of a single check has its error. */
async function reasonsOf(connection: ApiConnection, page: string): Promise<ApiServerView["reasons"]> {
  // The check of etcd takes two seconds, and the others mostly say that they have not finished.
  const name =
    /^\[-\](?!etcd|poststarthook\/)(\S+)/m.exec(page)?.[1] ?? /^\[-\](?!etcd)(\S+)/m.exec(page)?.[1];
  const answer = name === undefined ? undefined : await connection.get(`/readyz/${name}`, REASON_MILLIS);
  if (!answer?.ok || answer.code !== 500) return undefined;
  return { [name!]: quote(answer.body.replace(/^internal server error: /, "").trim()) };
}

/** One view for each replica that was found. */
async function metricsOf(
  early: Read,
  looks: readonly Look[],
  deadline: Deadline,
  { apartMillis, timed }: Window,
): Promise<MetricsView[]> {
  const reads = [early];
  for (const { connection, view } of looks.slice(1)) {
    const { answer } = reads.at(-1)!;
    // The other connections use the same credentials and would be refused as well.
    if (answer.ok && (answer.code === 403 || answer.millis > SLOW_READING_MILLIS)) break;
    if (view.reached && deadline.left() > apartMillis + RESERVE_MILLIS) reads.push(await read(connection));
  }
  const replicas = new Map<number | undefined, Required<Read>>();
  for (const { reading, ...rest } of reads)
    if (reading !== undefined && !replicas.has(reading.series[START]))
      replicas.set(reading.series[START], { reading, ...rest });
  if (replicas.size === 0) return [];
  const latest = Math.max(...[...replicas.values()].map(({ reading }) => reading.at));
  const wait = latest + apartMillis - performance.now();
  await Promise.all([timed, pause(Math.max(0, Math.min(wait, deadline.left() - RESERVE_MILLIS)))]);
  return Promise.all([...replicas.values()].map(({ reading, connection }) => readAgain(reading, connection)));
}

async function read(connection: ApiConnection): Promise<Read> {
  const metrics = new ApiMetrics();
  const answer = await connection.get("/metrics", METRICS_MILLIS, metrics.addLine);
  if (!answer.ok || answer.code !== 200) return { connection, answer };
  return { connection, answer, reading: { series: metrics.series, at: performance.now() } };
}

async function readAgain(first: Reading, connection: ApiConnection): Promise<MetricsView> {
  const { reading: last } = await read(connection);
  // A new connection may reach another replica.
  if (last === undefined || last.series[START] !== first.series[START])
    return { first: first.series, last: first.series, seconds: 0 };
  return { first: first.series, last: last.series, seconds: (last.at - first.at) / 1000 };
}

function metricsGap(answer: ApiAnswer): Gap {
  const what = "metrics of the Kubernetes API server";
  if (answer.ok) return refusal(what, answer.code);
  return { what, why: answer.error, advice: "run the doctor again with a longer --timeout" };
}
