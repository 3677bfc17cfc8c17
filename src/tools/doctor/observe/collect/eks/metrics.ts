// Reads the control plane's metrics of the last hours from CloudWatch, one value per minute. Names and
// dimensions depend on the version of EKS, so the available metrics are listed first.
import type { EksMetrics } from "../../../facts/eks-facts.ts";
import { type AwsReader, CutList } from "./aws-reader.ts";

const NAMESPACE = "AWS/EKS";
const HOURS = 3;
const PERIOD_SECONDS = 60;
/** GetMetricData accepts at most 500 metrics. */
const METRICS_MAX = 500;

type Metric = {
  readonly MetricName?: string;
  readonly Dimensions?: readonly { readonly Name?: string; readonly Value?: string }[];
};
type Result = {
  readonly Id?: string;
  readonly StatusCode?: string;
  readonly Timestamps?: readonly string[];
  readonly Values?: readonly number[];
};

/** Rejects with AWS's error. */
export async function readMetrics(reader: AwsReader, cluster: string): Promise<EksMetrics> {
  // Without the filter, the metrics of all clusters of the account take many pages. But no document promises the name.
  const filtered = await listed(reader, cluster, { Dimensions: [{ Name: "ClusterName", Value: cluster }] });
  const metrics = filtered.length > 0 ? filtered : await listed(reader, cluster, {});
  if (metrics.length > METRICS_MAX) throw new CutList(`the cluster has more than ${METRICS_MAX} metrics`);
  const series: Record<string, [number, number][]> = {};
  for (const { MetricName: name = "" } of metrics) series[name] = [];
  if (metrics.length === 0) return series;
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
  const pages = reader.pages<Result>("cloudwatch", "GetMetricData", input, "MetricDataResults");
  for await (const results of pages)
    for (const { Id = "", StatusCode = "", Timestamps = [], Values = [] } of results) {
      const name = metrics[Number(Id.slice(1))]?.MetricName ?? "";
      if (/InternalError|Forbidden/.test(StatusCode)) throw new Error(`${StatusCode} for the metric ${name}`);
      Timestamps.forEach((time, at) => void series[name]?.push([Date.parse(time) / 1000, Values[at] ?? 0]));
    }
  for (const points of Object.values(series)) points.sort(([a], [b]) => a - b);
  return series;
}

async function listed(reader: AwsReader, cluster: string, filter: object): Promise<Metric[]> {
  const found: Metric[] = [];
  const pages = reader.pages<Metric>(
    "cloudwatch",
    "ListMetrics",
    { Namespace: NAMESPACE, ...filter },
    "Metrics",
  );
  for await (const page of pages) found.push(...page);
  return found.filter(({ Dimensions = [] }) => Dimensions.length === 1 && Dimensions[0]!.Value === cluster);
}

function statisticOf(name: string): "Maximum" | "Average" | "Sum" {
  if (/bytes$|StorageSize/i.test(name)) return "Maximum";
  return name.includes("_duration_seconds") ? "Average" : "Sum";
}
