// Metrics. Each is a plain number that is read when /metrics is requested, so counting costs one addition.
// Names, labels and buckets are etcd's.
export interface Counter {
  add(n: number): void;
}

export interface Gauge {
  set(n: number): void;
}

export interface Histogram {
  /** Records a value in the unit of the metric's name, `times` times (default: once). */
  observe(value: number, times?: number): void;
}

export interface Metrics {
  /**
   * The same name and labels return the same counter. Give `labels` in the order in which etcd declares them.
   */
  counter(name: string, help: string, labels?: Readonly<Record<string, string>>): Counter;
  gauge(name: string, help: string, labels?: Readonly<Record<string, string>>): Gauge;
  /** A gauge or counter whose value is read on each scrape. */
  observed(
    kind: "gauge" | "counter",
    name: string,
    help: string,
    read: () => number,
    labels?: Readonly<Record<string, string>>,
  ): void;
  /** `buckets` are ascending upper bounds without +Inf; see exponentialBuckets. */
  histogram(
    name: string,
    help: string,
    buckets: readonly number[],
    labels?: Readonly<Record<string, string>>,
  ): Histogram;
  /** Deletes the series of all metrics that have this label. Their cells still count, but are no longer shown. */
  removeLabeled(label: string, value: string): void;
}

/** Prometheus' ExponentialBuckets: `count` bounds from `start`, each `factor` times the previous one. */
export function exponentialBuckets(start: number, factor: number, count: number): number[] {
  const bounds: number[] = [];
  for (let i = 0, bound = start; i < count; i++, bound *= factor) bounds.push(bound);
  return bounds;
}

const silentCell = { add(): void {}, set(): void {}, observe(): void {} };

/** For tests and simulations that do not read metrics. */
export const silentMetrics: Metrics = {
  counter: () => silentCell,
  gauge: () => silentCell,
  observed() {},
  removeLabeled() {},
  histogram: () => silentCell,
};
