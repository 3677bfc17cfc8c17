// Compares the doctor's catalogs of metrics with the pages of real servers, so that no check reads what does not exist.
import { KEPT } from "../../src/tools/doctor/facts/api-metrics.ts";
import { MEMBER_METRICS } from "../../src/tools/doctor/facts/metric-catalog.ts";
import { equal } from "./case.ts";

/** Each metric that the page lacks, and each label that none of a metric's series has. */
function lacking(
  page: string,
  metrics: readonly (readonly [name: string, labels: readonly string[]])[],
): string[] {
  const lines = page.split("\n");
  return metrics.flatMap(([name, labels]) => {
    const start = new RegExp(`^${name}(_count)?[{ ]`);
    const series = lines.filter((line) => start.test(line));
    if (series.length === 0) return [name];
    return labels
      .filter((label) => !series.some((line) => line.includes(`${label}="`)))
      .map((label) => `${name}{${label}}`);
  });
}

/** `pages` are those of all members of a cluster that has served writes and reads. */
export function checkMemberMetrics(pages: readonly string[], server: "raft" | "journal"): void {
  const page = pages.join("\n");
  const isCairn = page.includes("\ncairn_");
  const version = /^etcd_server_version\{server_version="(\d\.\d)/m.exec(page)![1]!;
  const expected = Object.entries(MEMBER_METRICS).filter(([, { only, since = "3.5", after }]) => {
    if (after !== undefined || since > version) return false;
    return server === "journal" ? only === "journal" : only === undefined || (isCairn && only === "cairn");
  });
  equal(
    lacking(
      page,
      expected.map(([name, { labels = [] }]) => [name, labels]),
    ),
    [],
    "metrics that the members lack",
  );
}

/** Metrics of earlier versions, and those of faults, queues and conversion webhooks, which the cases do not cause. */
const EARLIER_METRICS = [
  "apiserver_storage_db_total_size_in_bytes",
  "etcd_db_total_size_in_bytes",
  "apiserver_storage_size_bytes{cluster}",
];
export const FAULT_METRICS = [
  "etcd_request_errors_total",
  "apiserver_request_terminations_total",
  "apiserver_admission_webhook_rejection_count",
  "apiserver_flowcontrol_rejected_requests_total",
  "apiserver_flowcontrol_request_wait_duration_seconds",
  "apiserver_storage_consistency_checks_total",
  "apiserver_storage_decode_errors_total",
  "apiserver_crd_conversion_webhook_duration_seconds",
];

/** `alsoAbsent` are further metrics that this API server is known not to show. */
export function checkApiMetrics(page: string, alsoAbsent: readonly string[] = []): void {
  const absent = [...EARLIER_METRICS, ...FAULT_METRICS, ...alsoAbsent];
  equal(
    lacking(page, Object.entries(KEPT)).filter((name) => !absent.includes(name)),
    [],
    "metrics that the API server lacks",
  );
}
