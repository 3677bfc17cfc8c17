// Functions for findings about the Kubernetes API server: its metrics over all replicas, and kubectl commands.
import { recordedWords, type Shell, sh } from "../../../base/shell.ts";

import type { KubernetesView, MetricsView, Observation } from "../model/observation.ts";
import { type ApiMetric, type KEPT, type KEPT_BUCKETS, labelOf } from "./api-metrics.ts";
import { type Labels, quantile } from "./metrics-view.ts";

export type Replicas = readonly MetricsView[];
/** These types keep a check from reading a metric or label that is not collected. */
export type ApiSeries = ApiMetric | `${ApiMetric}_${"sum" | "count"}`;
type MetricOf<Name> = Name extends ApiMetric
  ? Name
  : Name extends `${infer Base extends ApiMetric}_${"sum" | "count"}`
    ? Base
    : never;
type LabelOf<Name> = (typeof KEPT)[MetricOf<Name>][number];
type LabelsOf<Name> = { readonly [Label in LabelOf<Name>]?: string | RegExp };

const NOT_SEEN = "no Kubernetes API server was examined: pass its --kubeconfig";
const NO_METRICS = "no metrics of the Kubernetes API server";

/** What a check has found or measured. A text names the missing data, and undefined means that all is well. */
export type Results<T> = T | string | undefined | readonly (T | string | undefined)[];

/** The intersection makes TypeScript infer `T` before it checks the other fields of a threshold. */
export type Measure<T> = ((observation: Observation) => (T | string | undefined)[]) & { readonly result?: T };

/** Turns a function of the API server's view into the `measure` of a threshold. */
export function ofApi<T>(read: (api: KubernetesView, observation: Observation) => Results<T>): Measure<T> {
  return (observation) => {
    const { kubernetes } = observation;
    return [kubernetes === undefined ? NOT_SEEN : read(kubernetes, observation)].flat() as (T | string)[];
  };
}

/** The same for a function of the replicas' metrics. `ofRates` passes only replicas with two readings. */
export function ofMetrics<T>(read: (replicas: Replicas, observation: Observation) => Results<T>): Measure<T> {
  return ofApi<T>((_, observation) => {
    const replicas = apiMetrics(observation);
    return replicas.length === 0 ? NO_METRICS : read(replicas, observation);
  });
}

export function ofRates<T>(read: (replicas: Replicas, observation: Observation) => Results<T>): Measure<T> {
  return ofMetrics<T>((all, observation) => {
    const replicas = all.filter(({ seconds }) => seconds > 0);
    return replicas.length === 0 ? `${NO_METRICS} over some seconds` : read(replicas, observation);
  });
}

/** The growth of a counter between the two readings, summed over the replicas. */
export function growth<Name extends ApiSeries>(
  replicas: Replicas,
  name: Name,
  labels?: LabelsOf<Name>,
): number {
  return sum([...growthBy(replicas, name, undefined, labels).values()]);
}

/** The same for each value of a label, largest first. */
export function growthBy<Name extends ApiSeries>(
  replicas: Replicas,
  name: Name,
  label: LabelOf<Name> | undefined,
  labels?: LabelsOf<Name>,
): Map<string, number> {
  const grown = new Map<string, number>();
  for (const { first, last } of replicas)
    for (const series of matching(last, name, labels)) {
      const [before, now] = [first[series] ?? 0, last[series]!];
      const key = (label && labelOf(series, label)) ?? "";
      // A counter that fell was reset.
      grown.set(key, (grown.get(key) ?? 0) + (now < before ? now : now - before));
    }
  return new Map([...grown].sort(([, a], [, b]) => b - a));
}

/** The latest value for each value of a label, on the replica where it is highest. Largest first. */
export function highestBy<Name extends ApiSeries>(
  replicas: Replicas,
  name: Name,
  label: LabelOf<Name> | undefined,
  labels?: LabelsOf<Name>,
): Map<string, number> {
  const values = replicas.flatMap(({ last }) =>
    matching(last, name, labels).map(
      (series) => [(label && labelOf(series, label)) ?? "", last[series]!] as const,
    ),
  );
  const highest = new Map(values.sort(([, a], [, b]) => a - b));
  return new Map([...highest].sort(([, a], [, b]) => b - a));
}

/** The number and the mean of a histogram's values between the two readings. */
export function meanOf<Name extends ApiMetric>(
  replicas: Replicas,
  name: Name,
  labels?: LabelsOf<Name>,
): { readonly count: number; readonly mean: number } {
  const [count, total] = (["count", "sum"] as const).map((part) =>
    growth<ApiSeries>(replicas, `${name}_${part}`, labels),
  );
  return { count: count!, mean: count === 0 ? 0 : total! / count! };
}

/** The quantile of the slowest replica between the two readings. Undefined if there were too few events. */
export function worstQuantile<Name extends keyof typeof KEPT_BUCKETS>(
  replicas: Replicas,
  name: Name,
  share: number,
  labels: { readonly [Label in (typeof KEPT_BUCKETS)[Name][number]]?: string } = {},
  countMin = 20,
): number | undefined {
  const values = replicas.flatMap((metrics) => {
    const found = quantile(metrics, name, share, labels as Labels, countMin);
    return found?.since === "readings" ? [found.value] : [];
  });
  return values.length === 0 ? undefined : Math.max(...values);
}

function matching(reading: MetricsView["last"], name: string, labels: object = {}): string[] {
  const wanted = Object.entries(labels) as [string, string | RegExp][];
  return Object.keys(reading).filter(
    (series) =>
      (series === name || series.startsWith(`${name}{`)) &&
      wanted.every(([label, value]) => {
        const found = labelOf(series, label) ?? "";
        return typeof value === "string" ? found === value : value.test(found);
      }),
  );
}

export function sum(values: readonly number[]): number {
  return values.reduce((total, value) => total + value, 0);
}

/** The metrics of the replicas that could be read. */
export function apiMetrics({ kubernetes }: Observation): MetricsView[] {
  return kubernetes?.replicas.flatMap(({ metrics }) => metrics ?? []) ?? [];
}

/** The seconds between the two readings, for rates. */
export function secondsOf(replicas: Replicas): number {
  return Math.max(0, ...replicas.map(({ seconds }) => seconds)) || Number.POSITIVE_INFINITY;
}

export function kubectl({ kubernetes }: Observation, command: Shell): Shell {
  return sh`${[recordedWords(kubernetes?.kubectl ?? "kubectl")]} ${[command]}`;
}

export function showApiMetric(observation: Observation, pattern: Shell): Shell {
  return kubectl(observation, sh`get --raw /metrics | grep ${[pattern]}`);
}

/** "over 5 s" */
export function apiSpan(replicas: readonly MetricsView[]): string {
  return `over ${Math.round(Math.max(0, ...replicas.map(({ seconds }) => seconds)))} s`;
}

/** Lists the resources with the most objects. */
export function showObjectCounts(observation: Observation): Shell {
  return showApiMetric(observation, sh`-E '^apiserver_(resource|storage)_objects' | sort -k2 -gr | head`);
}

export function showReadiness(observation: Observation): Shell {
  return kubectl(observation, sh`get --raw '/readyz?verbose'`);
}

export function timeWrite(observation: Observation): Shell {
  return sh`time ${[kubectl(observation, sh`create configmap doctor-check --dry-run=server`)]}`;
}

export function perSecondText(rate: number): string {
  return `${rate < 10 ? rate.toFixed(1) : Math.round(rate)} per second`;
}
