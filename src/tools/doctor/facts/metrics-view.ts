// Computes gauges, rates and quantiles from two readings of /metrics. A missing series gives undefined, never
// 0.
import type { HistoryView, MetricsView } from "../model/observation.ts";
import { labelOf } from "./api-metrics.ts";
import { entryOf, type HistoryMetric, type Metric, type SeriesName } from "./metric-catalog.ts";

/** `name{a="b"}` → value; comments and timestamps are dropped. */
export function parseMetrics(
  text: string,
  keep: (name: string) => boolean = () => true,
): Record<string, number> {
  const series: Record<string, number> = {};
  for (const line of text.split("\n")) {
    const match = /^([a-zA-Z_:][\w:]*)(\{.*\})? ([^ ]+)/.exec(line);
    if (match === null || !keep(match[1]!)) continue;
    const value = match[3] === "+Inf" ? Number.POSITIVE_INFINITY : Number(match[3]);
    if (!Number.isNaN(value)) series[match[1]! + (match[2] ?? "")] = value;
  }
  return series;
}

/** The series of a member's page that are in the catalog. */
export function keptSeries(text: string): Record<string, number> {
  return parseMetrics(text, (name) => entryOf(name) !== undefined);
}

/** Labels that a series must have, with their values. */
export type Labels = Readonly<Record<string, string>>;

type Series = MetricsView["last"];
type Row = { readonly series: string; readonly value: number };

/**
 * The rows of each reading by metric name. Findings ask thousands of times for a few of a thousand series. A reading
 * never changes, so its index stays valid.
 */
const indexes = new WeakMap<Series, ReadonlyMap<string, readonly Row[]>>();

function indexOf(reading: Series): ReadonlyMap<string, readonly Row[]> {
  if (!indexes.has(reading)) {
    const rows = new Map<string, Row[]>();
    for (const [series, value] of Object.entries(reading)) {
      const key = series.split("{", 1)[0]!;
      if (!rows.has(key)) rows.set(key, []);
      rows.get(key)!.push({ series, value });
    }
    indexes.set(reading, rows);
  }
  return indexes.get(reading)!;
}

/** The names of the metrics at the second reading. */
export function metricNames(metrics: MetricsView | undefined): string[] {
  return metrics === undefined ? [] : [...indexOf(metrics.last).keys()];
}

function rowsOf(reading: Series, name: string, labels: Labels): readonly Row[] {
  const wanted = Object.entries(labels).map(([label, value]) => `${label}="${value}"`);
  return (indexOf(reading).get(name) ?? []).filter(({ series }) =>
    wanted.every((text) => series.includes(text)),
  );
}

/** The sum of all matching series at the second reading. */
export function gauge(
  metrics: MetricsView | undefined,
  name: SeriesName,
  labels: Labels = {},
): number | undefined {
  return metrics === undefined ? undefined : sum(metrics.last, name, labels);
}

/** The same at the first reading. */
export function gaugeBefore(metrics: MetricsView, name: SeriesName, labels: Labels = {}): number | undefined {
  return sum(metrics.first, name, labels);
}

/** The smaller value of the two readings, because a short burst appears in only one reading. */
export function lasting(metrics: MetricsView | undefined, name: SeriesName): number | undefined {
  const last = gauge(metrics, name);
  if (last && metrics!.seconds <= 0 && !metrics!.isSaved) return undefined;
  return last && Math.min(last, gaugeBefore(metrics!, name) ?? 0);
}

/** The points of each series of a metric in Prometheus. */
export function historySeries(
  history: HistoryView | undefined,
  name: HistoryMetric,
): HistoryView["series"][string][] {
  return Object.entries(history?.series ?? {}).flatMap(([series, points]) =>
    series.split("{", 1)[0] === name ? [points] : [],
  );
}

/**
 * The growth of the matching counters between the readings. A counter that fell was reset, so its growth is
 * its new value.
 */
export function increase(
  metrics: MetricsView | undefined,
  name: SeriesName,
  labels: Labels = {},
): number | undefined {
  if (metrics === undefined || metrics.seconds <= 0) return undefined;
  const last = sum(metrics.last, name, labels);
  if (last === undefined) return undefined;
  const first = sum(metrics.first, name, labels) ?? 0;
  return last < first ? last : last - first;
}

/** The values of a label in the series of a metric, at the second reading. */
export function valuesOfLabel(metrics: MetricsView | undefined, name: SeriesName, label: string): string[] {
  const rows = metrics === undefined ? [] : rowsOf(metrics.last, name, {});
  return [...new Set(rows.flatMap(({ series }) => labelOf(series, label) ?? []))];
}

/** Per second. */
export function rate(
  metrics: MetricsView | undefined,
  name: SeriesName,
  labels: Labels = {},
): number | undefined {
  const grown = increase(metrics, name, labels);
  return grown === undefined ? undefined : grown / metrics!.seconds;
}

/** The mean of the values that a histogram counted between the readings. Undefined if there are none. */
export function meanOf(
  metrics: MetricsView | undefined,
  name: Metric,
  labels: Labels = {},
): number | undefined {
  const total = increase(metrics, `${name}_sum`, labels);
  const count = increase(metrics, `${name}_count`, labels);
  return total === undefined || !count ? undefined : total / count;
}

/**
 * A quantile (0 to 1) of a histogram between the readings, interpolated within its bucket as in Prometheus.
 * With fewer than `countMin` values between the readings, those since the start of the process are used.
 * Undefined if there are none.
 */
export function quantile(
  metrics: MetricsView | undefined,
  name: Metric,
  share: number,
  labels: Labels = {},
  countMin = 20,
): { readonly value: number; readonly count: number; readonly since: "readings" | "start" } | undefined {
  if (metrics === undefined) return undefined;
  const last = buckets(metrics.last, name, labels);
  const first = buckets(metrics.first, name, labels);
  const grown = last.map(([le, count], at) => [le, count - (first[at]?.[1] ?? 0)] as const);
  const recent = grown.at(-1)?.[1] ?? 0;
  const isRecent = recent >= countMin && grown.every(([, count]) => count >= 0);
  const chosen = isRecent ? grown : last;
  const count = chosen.at(-1)?.[1] ?? 0;
  if (count === 0) return undefined;
  return { value: interpolate(chosen, share * count), count, since: isRecent ? "readings" : "start" };
}

function sum(reading: Series, name: string, labels: Labels): number | undefined {
  const rows = rowsOf(reading, name, labels);
  return rows.length === 0 ? undefined : rows.reduce((total, { value }) => total + value, 0);
}

/** Cumulative counts by upper bound, ascending, summed over the series that match. */
function buckets(reading: Series, name: string, labels: Labels): (readonly [number, number])[] {
  const counts = new Map<number, number>();
  for (const { series, value } of rowsOf(reading, `${name}_bucket`, labels)) {
    const text = /le="([^"]+)"/.exec(series)?.[1];
    const bound = text === "+Inf" ? Number.POSITIVE_INFINITY : Number(text);
    counts.set(bound, (counts.get(bound) ?? 0) + value);
  }
  return [...counts].sort(([a], [b]) => a - b);
}

function interpolate(cumulative: readonly (readonly [number, number])[], rank: number): number {
  let lower = 0;
  let before = 0;
  for (const [bound, count] of cumulative) {
    if (count >= rank) {
      if (bound === Number.POSITIVE_INFINITY) return lower;
      return lower + ((bound - lower) * (rank - before)) / Math.max(1, count - before);
    }
    lower = bound;
    before = count;
  }
  return lower;
}

/**
 * What counters have counted between the readings, per second of that time, and since the start. A counter has no series
 * before its first count, so these give 0 for it. They also give 0 without metrics, which must therefore prove nothing.
 */
export const counted: Reader = (...series) => increase(...series) ?? 0;
export const perSecond: Reader = (...series) => rate(...series) ?? 0;
export const countedEver: Reader = (...series) => gauge(...series) ?? 0;
type Reader = (...series: Parameters<typeof gauge>) => number;
