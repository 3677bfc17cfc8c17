// The metrics of members that the doctor and the dashboard read. Collectors keep exactly these, and the readers in
// metrics-view.ts accept no other name. An interop case compares the catalog with real servers.
import type { ApiMetric } from "./api-metrics.ts";

export type CatalogEntry = {
  /** The labels that readers use. */
  readonly labels?: readonly string[];
  readonly isHistogram?: true;
  /** Absent if both etcd and Cairn have the metric. "journal" is Cairn on PostgreSQL. */
  readonly only?: "cairn" | "journal";
  /** The first version of etcd that has the metric, if 3.5 does not. */
  readonly since?: "3.6" | "3.7";
  /** The event or flag without which the metric has no series. */
  readonly after?: string;
  /** Also read from Prometheus. */
  readonly hasHistory?: true;
};

const CATALOG = {
  process_start_time_seconds: {},
  process_cpu_seconds_total: {},
  process_open_fds: {},
  process_max_fds: {},

  etcd_server_id: { labels: ["server_id"] },
  etcd_server_version: { labels: ["server_version"] },
  etcd_server_feature_enabled: { labels: ["name"], since: "3.6" },
  etcd_server_has_leader: {},
  etcd_server_is_leader: {},
  etcd_server_is_learner: {},
  etcd_server_leader_changes_seen_total: { hasHistory: true },
  etcd_server_heartbeat_send_failures_total: {},
  etcd_server_learner_promote_failures: { after: "a refused promotion" },
  etcd_server_proposals_pending: {},
  etcd_server_proposals_committed_total: {},
  etcd_server_proposals_applied_total: {},
  etcd_server_proposals_failed_total: {},
  etcd_server_slow_apply_total: {},
  etcd_server_slow_read_indexes_total: {},
  etcd_server_read_indexes_failed_total: {},
  etcd_server_quota_backend_bytes: {},
  etcd_server_request_duration_seconds: { labels: ["type", "success"], isHistogram: true, since: "3.7" },
  etcd_server_apply_duration_seconds: { isHistogram: true },
  etcd_server_range_duration_seconds: { isHistogram: true, since: "3.6" },

  etcd_disk_wal_fsync_duration_seconds: { isHistogram: true },
  etcd_disk_wal_write_bytes_total: {},
  etcd_disk_backend_commit_duration_seconds: { isHistogram: true },
  etcd_disk_defrag_inflight: {},

  etcd_mvcc_db_total_size_in_bytes: { hasHistory: true },
  etcd_mvcc_db_total_size_in_use_in_bytes: {},
  etcd_mvcc_put_total: {},
  etcd_mvcc_range_total: {},
  etcd_debugging_mvcc_keys_total: {},
  etcd_debugging_mvcc_current_revision: { hasHistory: true },
  etcd_debugging_mvcc_compact_revision: {},
  etcd_debugging_mvcc_db_compaction_last: {},
  etcd_debugging_mvcc_db_compaction_total_duration_milliseconds: { isHistogram: true },
  etcd_debugging_mvcc_db_compaction_pause_duration_milliseconds: { isHistogram: true },
  etcd_debugging_mvcc_watcher_total: {},
  etcd_debugging_mvcc_watch_stream_total: {},
  etcd_debugging_mvcc_slow_watcher_total: {},
  etcd_debugging_mvcc_pending_events_total: {},
  etcd_debugging_lease_granted_total: {},
  etcd_debugging_server_lease_expired_total: {},

  etcd_network_active_peers: { labels: ["Remote"] },
  etcd_network_disconnected_peers_total: { labels: ["Remote"], after: "a broken peer connection" },
  etcd_network_peer_round_trip_time_seconds: { labels: ["To"], isHistogram: true },
  etcd_network_peer_sent_bytes_total: { labels: ["To"] },
  etcd_network_peer_received_bytes_total: { labels: ["From"] },
  etcd_network_peer_sent_failures_total: { labels: ["To"], after: "a failed message" },
  etcd_network_snapshot_send_inflights_total: { labels: ["To"], after: "a snapshot to a peer" },
  etcd_network_snapshot_send_failures: { labels: ["To"], after: "a failed snapshot" },
  etcd_network_client_grpc_sent_bytes_total: {},

  grpc_server_handled_total: { labels: ["grpc_code", "grpc_method", "grpc_type"] },
  grpc_server_msg_received_total: { labels: ["grpc_method"] },
  grpc_server_msg_sent_total: { labels: ["grpc_method"] },

  cairn_build_info: { labels: ["release"], only: "cairn" },
  cairn_device_full: { only: "cairn" },
  cairn_snapshots_without_space_total: { only: "cairn", after: "a snapshot that did not fit" },
  cairn_member_condition: { labels: ["name"], only: "cairn" },
  cairn_member_degraded: { only: "cairn" },
  cairn_disk_stalled_seconds: { only: "cairn" },
  cairn_cold_read_wait_seconds: { only: "cairn", isHistogram: true },
  cairn_memory_limit_bytes: { only: "cairn" },
  cairn_memory_needed_bytes: { only: "cairn" },
  cairn_memory_quota_used_ratio: { only: "cairn" },
  cairn_prefix_quota_bytes: { labels: ["prefix"], only: "cairn", after: "--prefix-quota-bytes" },
  cairn_prefix_quota_used_bytes: { labels: ["prefix"], only: "cairn", after: "--prefix-quota-bytes" },
  cairn_compaction_held_seconds: { only: "cairn" },
  cairn_old_revisions: { only: "cairn" },
  cairn_repairs_total: { labels: ["kind"], only: "cairn" },
  cairn_last_repair_timestamp_seconds: { only: "cairn" },
  cairn_damaged_files: { only: "cairn" },
  cairn_lost_values: { only: "cairn" },
  cairn_node_internal_missing: { labels: ["feature"], only: "cairn" },
  cairn_requests_shed_total: { labels: ["client", "flow"], only: "cairn", after: "a refused request" },
  cairn_journal_info: { labels: ["durability"], only: "journal" },
  cairn_journal_available: { only: "journal" },
  cairn_journal_stopped: { only: "journal" },
  cairn_journal_failing: { labels: ["reason"], only: "journal" },
  cairn_journal_leader_reachable: { only: "journal" },
  cairn_journal_sequence: { only: "journal" },
  cairn_journal_lag_rows: { only: "journal" },
  cairn_journal_restored_rows_total: { only: "journal" },
  cairn_journal_restored_entries_total: { only: "journal" },
  cairn_journal_table_bytes: { labels: ["table"], only: "journal" },
  cairn_journal_append_duration_seconds: { isHistogram: true, only: "journal" },
  cairn_journal_snapshot_failures_total: { only: "journal" },
} as const satisfies Record<string, CatalogEntry>;

export type MemberMetric = keyof typeof CATALOG;
export type HistoryMetric = {
  [Name in MemberMetric]: (typeof CATALOG)[Name] extends { hasHistory: true } ? Name : never;
}[MemberMetric];
export const MEMBER_METRICS: Readonly<Record<MemberMetric, CatalogEntry>> = CATALOG;

/** A metric of a member or of the API server. */
export type Metric = MemberMetric | ApiMetric;
/** A metric, or the sum, count or buckets of a histogram. */
export type SeriesName = Metric | `${Metric}_${"sum" | "count" | "bucket"}`;

/** The entry of a series, which is given by its name with or without labels. */
export function entryOf(series: string): CatalogEntry | undefined {
  const entries: Readonly<Record<string, CatalogEntry | undefined>> = CATALOG;
  const name = series.split("{", 1)[0]!;
  const histogram = entries[name.replace(/_(bucket|sum|count)$/, "")];
  return entries[name] ?? (histogram?.isHistogram ? histogram : undefined);
}
