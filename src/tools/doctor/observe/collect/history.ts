// Reads the history of the members' metrics from Prometheus, through its HTTP API. It covers hours, whereas
// the doctor itself only observes for seconds.

import { httpGet } from "../../../../client/transport/http-get.ts";
import { unlessRefused } from "../../../../node/host/unless-refused.ts";
import { MEMBER_METRICS } from "../../facts/metric-catalog.ts";
import { hostOf, hostsOf } from "../../model/addresses.ts";
import type { Gap, HistoryView, MemberView } from "../../model/observation.ts";
import type { Deadline } from "./deadline.ts";
import { problemOf } from "./member-pages.ts";
import { ownClock } from "./own-delay.ts";

const SPAN_SECONDS = 6 * 3600;
const STEP_SECONDS = 120;
const CALL_MILLIS = 8000;
const HISTORY_METRICS = Object.entries(MEMBER_METRICS).flatMap(([name, { hasHistory }]) =>
  hasHistory ? [name] : [],
);

type Row = {
  readonly metric: Readonly<Record<string, string>>;
  readonly values: readonly (readonly [number, string])[];
};

type Collected = { readonly history?: HistoryView; readonly gaps: readonly Gap[] };

export async function readHistory(url: string, deadline: Deadline): Promise<Collected> {
  const base = url.replace(/\/$/, "");
  const end = Math.floor(Date.now() / 1000);
  const gaps: Gap[] = [];
  const series: Record<string, (readonly [number, number])[]> = {};
  await Promise.all(
    HISTORY_METRICS.map(async (name) => {
      const span = { start: String(end - SPAN_SECONDS), end: String(end), step: String(STEP_SECONDS) };
      const words = new URLSearchParams({ query: name, ...span });
      const answer = await ownClock.retryIfStalled(deadline.left(CALL_MILLIS), (millis) =>
        httpGet(`${base}/api/v1/query_range?${words}`, millis),
      );
      const rows = answer.ok && answer.code === 200 ? rowsIn(answer.body) : undefined;
      if (rows === undefined) {
        const why = problemOf(answer) ?? "the answer is not one of Prometheus";
        gaps.push({ what: `history of ${name}`, why, advice: "give --prometheus as http://HOST:9090" });
        return;
      }
      for (const { metric, values } of rows)
        series[name + labelsOf(metric)] = values.map(([at, value]) => [at, Number(value)] as const);
    }),
  );
  if (gaps.length === HISTORY_METRICS.length) return noHistory(url, gaps[0]!.why, gaps[0]!.advice);
  if (Object.keys(series).length === 0)
    return noHistory(url, "it knows no metrics of etcd", "let it scrape the members");
  return { history: { url: withoutUser(url), series }, gaps };
}

/**
 * Removes the series of other clusters, because one Prometheus often scrapes several. The label `instance` must
 * have the address of a member.
 */
export function historyOf(history: HistoryView | undefined, members: readonly MemberView[]): Collected {
  if (history === undefined) return { gaps: [] };
  const hosts = new Set(members.flatMap(hostsOf));
  const own = Object.entries(history.series).filter(([series]) => {
    const instance = /[{,]instance="([^"]*)"/.exec(series)?.[1];
    return instance !== undefined && hosts.has(hostOf(instance));
  });
  if (own.length > 0) return { history: { ...history, series: Object.fromEntries(own) }, gaps: [] };
  const why = "none of its series has the address of a member in the label instance";
  return noHistory(history.url, why, "let it scrape the members by address");
}

function noHistory(url: string, why: string, advice: string): Collected {
  return { gaps: [{ what: `history at ${withoutUser(url)}`, why, advice }] };
}

function rowsIn(body: string): readonly Row[] | undefined {
  const rows: unknown = unlessRefused(() => JSON.parse(body).data.result);
  return Array.isArray(rows) ? rows : undefined;
}

function labelsOf(metric: Row["metric"]): string {
  const labels = Object.entries(metric)
    .filter(([name]) => name !== "__name__")
    .map(([name, value]) => `${name}=${JSON.stringify(value)}`);
  return labels.length === 0 ? "" : `{${labels.join(",")}}`;
}

function withoutUser(url: string): string {
  return url.replace(/\/\/[^/@]+@/, "//");
}
