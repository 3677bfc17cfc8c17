// Reads the control plane's metrics of the last hours from CloudWatch, one value per minute. Names and
// dimensions depend on the version of EKS, so the available metrics are listed first.
import type { EksMetrics } from "../../facts/eks-facts.ts";
import type { AwsReader, ReadOperation } from "./aws-reader.ts";

const NAMESPACE = "AWS/EKS";
const HOURS = 3;
const PERIOD_SECONDS = 60;
const PAGES_MAX = 20;
/** A limit of GetMetricData is 500. */
const METRICS_MAX = 200;

type Metric = {
  readonly MetricName?: string;
  readonly Dimensions?: readonly { readonly Name?: string; readonly Value?: string }[];
};
type Page<T> = T & { readonly NextToken?: string };
type Result = {
  readonly Id?: string;
  readonly Timestamps?: readonly string[];
  readonly Values?: readonly number[];
};

/** Rejects with AWS's error. `onStep` is called before each operation. */
export async function readMetrics(
  reader: AwsReader,
  cluster: string,
  onStep: (operation: ReadOperation) => void,
): Promise<EksMetrics> {
  onStep("ListMetrics");
  const metrics = (await listed(reader, cluster)).slice(0, METRICS_MAX);
  const series: Record<string, [number, number][]> = {};
  for (const { MetricName: name = "" } of metrics) series[name] = [];
  if (metrics.length === 0) return series;
  onStep("GetMetricData");
  const end = Math.floor(Date.now() / 60_000) * 60_000;
  const input = {
    StartTime: new Date(end - HOURS * 3_600_000),
    EndTime: new Date(end),
    ScanBy: "TimestampAscending",
    MetricDataQueries: metrics.map((metric, at) => ({
      Id: `m${at}`,
      MetricStat: { Metric: metric, Period: PERIOD_SECONDS, Stat: statisticOf(metric.MetricName ?? "") },
    })),
  };
  let next: string | undefined;
  for (let page = 0; page < PAGES_MAX; page++) {
    const { MetricDataResults: results = [], NextToken } = await reader.ask<
      Page<{ MetricDataResults?: readonly Result[] }>
    >("cloudwatch", "GetMetricData", next === undefined ? input : { ...input, NextToken: next });
    for (const { Id = "", Timestamps = [], Values = [] } of results) {
      const name = metrics[Number(Id.slice(1))]?.MetricName ?? "";
      Timestamps.forEach((time, at) => void series[name]?.push([Date.parse(time) / 1000, Values[at] ?? 0]));
    }
    next = NextToken;
    if (next === undefined) break;
  }
  for (const points of Object.values(series)) points.sort(([a], [b]) => a - b);
  return series;
}

async function listed(reader: AwsReader, cluster: string): Promise<Metric[]> {
  const found: Metric[] = [];
  let next: string | undefined;
  for (let page = 0; page < PAGES_MAX; page++) {
    const { Metrics = [], NextToken } = await reader.ask<Page<{ Metrics?: readonly Metric[] }>>(
      "cloudwatch",
      "ListMetrics",
      next === undefined ? { Namespace: NAMESPACE } : { Namespace: NAMESPACE, NextToken: next },
    );
    found.push(
      ...Metrics.filter(({ Dimensions = [] }) => Dimensions.length === 1 && Dimensions[0]!.Value === cluster),
    );
    next = NextToken;
    if (next === undefined) break;
  }
  return found;
}

function statisticOf(name: string): "Maximum" | "Average" | "Sum" {
  if (/bytes$|StorageSize/i.test(name)) return "Maximum";
  return name.includes("_duration_seconds") ? "Average" : "Sum";
}
