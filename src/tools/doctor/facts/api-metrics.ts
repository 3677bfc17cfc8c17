// Selects the needed series from the API server's /metrics while it is received, because the page of a large
// cluster has hundreds of thousands of series. Series that differ only in unused labels are added up.

/**
 * The metrics that are kept, with their labels. Findings can read nothing else (see facts/api-view.ts). The API group
 * becomes part of "resource" (`jobs.batch`), as it was in most metrics before Kubernetes 1.34.
 */
export const KEPT = {
  process_start_time_seconds: [],
  etcd_requests_total: [],
  etcd_request_errors_total: [],
  etcd_request_duration_seconds: ["operation"],
  apiserver_storage_size_bytes: ["storage_cluster_id", "cluster"],
  // The names of the same metric before Kubernetes 1.28.
  apiserver_storage_db_total_size_in_bytes: ["endpoint"],
  etcd_db_total_size_in_bytes: ["endpoint"],
  apiserver_request_duration_seconds: ["verb", "resource"],
  apiserver_request_total: ["code", "verb"],
  apiserver_request_terminations_total: [],
  apiserver_request_body_size_bytes: ["resource"],
  apiserver_response_sizes: ["verb", "resource"],
  apiserver_admission_webhook_admission_duration_seconds: ["name"],
  apiserver_admission_webhook_rejection_count: ["name", "error_type"],
  apiserver_admission_webhook_fail_open_count: ["name"],
  apiserver_flowcontrol_rejected_requests_total: ["priority_level", "flow_schema"],
  apiserver_flowcontrol_request_wait_duration_seconds: ["priority_level"],
  apiserver_flowcontrol_current_executing_seats: ["priority_level"],
  apiserver_cache_list_fetched_objects_total: ["resource"],
  apiserver_storage_list_fetched_objects_total: ["resource"],
  apiserver_storage_list_returned_objects_total: ["resource"],
  apiserver_watch_cache_read_wait_seconds: [],
  apiserver_watch_cache_resource_version: ["resource"],
  apiserver_storage_consistency_checks_total: ["status"],
  apiserver_storage_decode_errors_total: ["resource"],
  apiserver_crd_conversion_webhook_duration_seconds: ["crd_name", "succeeded"],
  apiserver_request_filter_duration_seconds: ["filter"],
  apiserver_resource_objects: ["resource"],
  apiserver_storage_objects: ["resource"],
  // Of all objects of the resource together, without their old revisions.
  apiserver_resource_size_estimate_bytes: ["resource"],
} as const;

export type ApiMetric = keyof typeof KEPT;

/** The histograms whose buckets are kept, with fewer labels than their `_sum` and `_count` have. */
export const KEPT_BUCKETS = {
  etcd_request_duration_seconds: [],
  apiserver_request_duration_seconds: ["verb"],
  apiserver_admission_webhook_admission_duration_seconds: ["name"],
  apiserver_watch_cache_read_wait_seconds: [],
} as const satisfies Partial<Record<ApiMetric, readonly string[]>>;

/** The client decides how long a long-running request takes. Health pages and discovery have no resource. */
const NOT_TIMED = /verb="(WATCH|CONNECT)"|subresource="(proxy|attach|log|exec|portforward)"|[{,]resource=""/;
const TIMED = /^apiserver_(request_duration_seconds|response_sizes)$/;
/** The doctor's own writes, which must not count as those of the clients. */
const DRY_RUN = 'dry_run="All"';
/** Since Kubernetes 1.38, a transaction whose comparison fails is counted as an error, although etcd has served it. */
const CONFLICT = /^etcd_request_errors_total\{.*reason="Conflict"/;
/** Bounds the memory for a page with too many series. */
const SERIES_MAX = 20_000;

type Table = Readonly<Record<string, readonly string[] | undefined>>;

export class ApiMetrics {
  readonly series: Record<string, number> = {};
  #count = 0;

  readonly addLine = (line: string): void => {
    const end = /[{ ]/.exec(line)?.index ?? 0;
    const name = line.slice(0, end);
    const base = Object.hasOwn(KEPT, name) ? name : name.replace(/_(bucket|sum|count)$/, "");
    if (!Object.hasOwn(KEPT, base)) return;
    const labels = name.endsWith("_bucket")
      ? (KEPT_BUCKETS as Table)[base]?.concat("le")
      : (KEPT as Table)[base];
    if (labels === undefined || line.includes(DRY_RUN) || (TIMED.test(base) && NOT_TIMED.test(line))) return;
    if (CONFLICT.test(line)) return;
    const value = Number(
      /^(?:[^"]|"(?:[^"\\]|\\.)*")*?[ }] ?([^ "{}]+)(?: \d+)?$/.exec(line.slice(end))?.[1],
    );
    if (Number.isNaN(value)) return;
    const key = name + keptLabels(line, labels);
    if (this.series[key] === undefined && ++this.#count > SERIES_MAX) return;
    this.series[key] = (this.series[key] ?? 0) + value;
  };
}

function keptLabels(line: string, labels: readonly string[]): string {
  const kept = labels.flatMap((label) => {
    const value = labelOf(line, label);
    const group = label === "resource" ? labelOf(line, "group") : undefined;
    return value === undefined ? [] : [`${label}="${value}${group ? `.${group}` : ""}"`];
  });
  return kept.length === 0 ? "" : `{${kept.join(",")}}`;
}

export function labelOf(series: string, label: string): string | undefined {
  return new RegExp(`[{,]${label}="((?:[^"\\\\]|\\\\.)*)"`).exec(series)?.[1];
}
