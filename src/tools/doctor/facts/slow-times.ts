// Judges a latency histogram such that a single slow operation does not count: by p99 if there are many
// values, otherwise by p90. Values from before the first reading are marked as such.

import { countOf } from "../../../base/count-of.ts";
import type { Severity } from "../model/finding.ts";
import type { MetricsView } from "../model/observation.ts";
import { grade, type Limits } from "./judge.ts";
import type { Metric } from "./metric-catalog.ts";
import { meanOf, quantile } from "./metrics-view.ts";

const COUNT_MIN = 10;
/** Operations that take this long are too few for that, although they may follow each other without a pause. */
const FEW = { seconds: 0.25, count: 3 };
const MANY = 100;

export type Slow = {
  readonly seconds: number;
  readonly what: "p99" | "p90";
  readonly median: number;
  /** Exact, unlike the percentiles, which are estimates within a bucket. Only known between two readings. */
  readonly mean: number | undefined;
  /** The 10th percentile. A busy CPU delays many operations, whereas a slow disk delays all. */
  readonly fastest: number;
  /** False if the values are totals since the process started. The totals of a saved page still count as current. */
  readonly isNow: boolean;
  readonly span: string;
};

export function slowTimes(metrics: MetricsView | undefined, name: Metric): Slow | undefined {
  const mean = meanOf(metrics, name);
  const countMin = (mean ?? 0) >= FEW.seconds ? FEW.count : COUNT_MIN;
  const at = (share: number) => quantile(metrics, name, share, {}, countMin);
  const p99 = at(0.99);
  if (p99 === undefined) return undefined;
  const { count, since } = p99;
  const isNow = since === "readings";
  const value = count >= MANY ? p99 : at(0.9)!;
  const over = isNow ? `over ${Math.round(metrics!.seconds)} s` : "since the member started";
  return {
    seconds: value.value,
    what: count >= MANY ? "p99" : "p90",
    median: at(0.5)!.value,
    mean,
    fastest: at(0.1)!.value,
    isNow: isNow || metrics!.isSaved === true,
    span: `${countOf(count, "sample")} ${over}`,
  };
}

/** The limits from which even rare slow operations matter. */
const TAIL_MILLIS = { warning: 500, critical: 1000 };

/**
 * `limits` are in milliseconds. Those for warning and critical apply only if even the fastest operations are slow,
 * because on a busy machine most operations are. Values from before the first reading get the severity info at most,
 * because the fault may be over.
 */
export function slowLimits({ fastest, isNow }: Slow, limits: Readonly<Record<Severity, number>>): Limits {
  if (!isNow) return { info: limits.info };
  return fastest * 1000 > limits.info ? limits : { info: limits.info, ...TAIL_MILLIS };
}

export function slowSeverity(slow: Slow, limits: Readonly<Record<Severity, number>>): Severity | undefined {
  return grade(slow.seconds * 1000, slowLimits(slow, limits));
}
