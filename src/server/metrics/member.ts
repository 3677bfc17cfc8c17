// The member's metrics under etcd's names. Most are read from the member during a scrape; durations are
// measured in member/observe/timings.ts.

import type { HeldMemory } from "../../base/held-memory.ts";
import { CAIRN_RELEASE, SERVER_VERSION } from "../../base/version.ts";
import { databaseBytes } from "../../core/apply/quota.ts";
import { hexId } from "../../core/cluster/ids.ts";
import { CONDITION_NAMES } from "../../member/health/conditions.ts";
import { stalledMillis } from "../../member/health/problems.ts";
import type { Member } from "../../member/member.ts";
import type { Replica } from "../../member/replica.ts";
import { ETCD_METRICS } from "../../node/metrics/catalog.ts";
import { labelList } from "../../node/metrics/format.ts";
import { registerMemoryParts } from "../../node/metrics/memory.ts";
import type { MetricsRegistry } from "../../node/metrics/registry.ts";
import type { Counter, Metrics } from "../../ports/metrics.ts";
import { entryTableBytes } from "../../storage/log/files/entry-table.ts";
import { registerCluster } from "./cluster.ts";

/** Without `clients`, the cache of lists is counted among the other buffers. */
export function registerMember(metrics: MetricsRegistry, member: Member, clients?: HeldMemory): void {
  const gauge = (name: string, read: () => number): void => metrics.observed("gauge", name, "", read);
  const counter = (name: string, read: () => number): void => metrics.observed("counter", name, "", read);
  registerServer(member, gauge, counter);
  registerStore(member, gauge, counter);
  registerWatches(member.replica, gauge, counter);
  registerLeases(member.replica, counter);
  metrics.gauge("etcd_server_version", "", { server_version: SERVER_VERSION }).set(1);
  const help = "Which release of Cairn is running. 1 for the 'release' label with the current release.";
  metrics.gauge("cairn_build_info", help, { release: CAIRN_RELEASE }).set(1);
  metrics.gauge("etcd_server_go_version", "", { server_go_version: `node${process.versions.node}` }).set(1);
  metrics.gauge("etcd_server_id", "", { server_id: hexId(member.replica.localId) }).set(1);
  registerCluster(metrics, member);
  registerStreamFailures(metrics, member.replica);
  registerPromotions(metrics, member.replica);
  registerVersion2(metrics);
  registerDevice(metrics, member);
  registerMemory(metrics, member, clients);
  registerRepairs(metrics, member);
  const { access } = member.replica.applyContext;
  gauge("etcd_debugging_auth_revision", () => access.store.revision);
}

/** Limits the number of labels: clients can send any text as their version. */
const CLIENT_VERSIONS_MAX = 100;
/** etcd's value when there was no compaction. */
const NEVER_COMPACTED = -1;

type Observe = (name: string, read: () => number) => void;

function registerServer(member: Member, gauge: Observe, counter: Observe): void {
  const { counters, engine, options } = member.replica;
  gauge("etcd_server_has_leader", () => (engine.leader === 0n ? 0 : 1));
  gauge("etcd_server_is_leader", () => (engine.isLeader ? 1 : 0));
  gauge("etcd_server_is_learner", () => (member.replica.membership.local?.isLearner ? 1 : 0));
  counter("etcd_server_leader_changes_seen_total", () => counters.leaderChanges);
  gauge("etcd_server_proposals_committed_total", () => engine.committedIndex);
  gauge("etcd_server_proposals_applied_total", () => engine.appliedIndex);
  gauge("etcd_server_proposals_pending", () => member.replica.proposals.size);
  counter("etcd_server_proposals_failed_total", () => counters.proposalsFailed);
  gauge("etcd_server_snapshot_apply_in_progress_total", () => counters.snapshotsApplying);
  counter("etcd_server_heartbeat_send_failures_total", () => counters.heartbeatsLate);
  counter("etcd_server_slow_apply_total", () => counters.slowApplies);
  counter("etcd_server_slow_read_indexes_total", () => counters.slowReadIndexes);
  counter("etcd_server_read_indexes_failed_total", () => counters.readIndexesFailed);
  gauge("etcd_server_quota_backend_bytes", () =>
    Number.isFinite(options.quotaBytes) ? options.quotaBytes : 0,
  );
}

/** Metrics that etcd does not have, because it exits when its device is full. */
function registerDevice(metrics: MetricsRegistry, member: Member): void {
  const help = "Whether the device of this member's log is full.";
  metrics.observed("gauge", "cairn_device_full", help, () =>
    member.replica.conditions.has("diskFull") ? 1 : 0,
  );
  const reads = "Reads of cold values from the disk, which ran in the thread pool.";
  metrics.observed("counter", "cairn_cold_reads_total", reads, () => member.replica.log.values.cold.reads);
  const stalled =
    "Seconds for which the current disk write has been stalled, once this exceeds an election timeout.";
  metrics.observed(
    "gauge",
    "cairn_disk_stalled_seconds",
    stalled,
    () => stalledMillis(member.replica) / 1000,
  );
  const condition = "Whether this member is in the condition of this name. docs/health.md describes them.";
  for (const name of CONDITION_NAMES)
    metrics.observed(
      "gauge",
      "cairn_member_condition",
      condition,
      () => Number(member.replica.conditions.has(name)),
      { name },
    );
  const degraded = "Whether this member is much slower than the others in this resource.";
  for (const resource of ["disk", "cpu"] as const) {
    const isDegraded = (): number => Number(member.health.degradation?.resources.includes(resource) ?? false);
    metrics.observed("gauge", "cairn_member_degraded", degraded, isDegraded, { resource });
  }
}

function registerMemory(
  metrics: MetricsRegistry,
  { replica, health, alarms }: Member,
  clients: HeldMemory | undefined,
): void {
  registerMemoryParts(metrics, () => ({
    index: replica.store.memoryBytes,
    log_entries: entryTableBytes(replica.log.raft.firstIndex(), replica.log.raft.lastIndex()),
    block_cache: replica.log.values.bytes + replica.log.values.cold.bytes,
    list_cache: clients?.rowCache.bytes ?? 0,
  }));
  const limit = "The memory limit of this member's cgroup, or else the memory of its host.";
  metrics.observed("gauge", "cairn_memory_limit_bytes", limit, () => replica.options.memory?.limitBytes ?? 0);
  const used = "The used share of the memory for keys, revisions and leases. At 1 the quota is reached.";
  metrics.observed("gauge", "cairn_memory_quota_used_ratio", used, () => alarms.memoryCharged);
  const needed =
    "The memory limit that this member needs while it is out of memory and serves no clients; else 0.";
  metrics.observed("gauge", "cairn_memory_needed_bytes", needed, () => health.memory?.neededBytes ?? 0);
  const held = "Seconds for which snapshots, hashes or unread lists have kept compaction from freeing space.";
  metrics.observed("gauge", "cairn_compaction_held_seconds", held, () => replica.longReads.heldMillis / 1000);
  const old = "Stored revisions that were overwritten or deleted. A compaction frees only these.";
  metrics.observed("gauge", "cairn_old_revisions", old, () => replica.store.rows - replica.store.keysAlive);
}

function registerStore(member: Member, gauge: Observe, counter: Observe): void {
  const { counters } = member.replica;
  const { counts } = member.replica.applyContext;
  counter("etcd_mvcc_range_total", () => counts.ranges);
  counter("etcd_mvcc_put_total", () => counts.puts);
  counter("etcd_mvcc_delete_total", () => counts.deletes);
  counter("etcd_mvcc_txn_total", () => counts.txns);
  // The size that counts against the quota. Defragmentation is never needed, so allocated and used size are
  // equal.
  gauge("etcd_mvcc_db_total_size_in_bytes", () => databaseBytes(member.replica));
  gauge("etcd_mvcc_db_total_size_in_use_in_bytes", () => databaseBytes(member.replica));
  gauge("etcd_mvcc_db_open_read_transactions", () => member.replica.store.readers);
  gauge("etcd_disk_defrag_inflight", () => (counters.reclaims > 0 ? 1 : 0));
  gauge("etcd_disk_wal_write_bytes_total", () => member.replica.log.writer.appendedBytes);
  gauge("etcd_debugging_mvcc_keys_total", () => member.replica.store.keysAlive);
  gauge("etcd_debugging_mvcc_current_revision", () => member.replica.store.currentRevision);
  gauge(
    "etcd_debugging_mvcc_compact_revision",
    () => member.replica.store.compactedRevision || NEVER_COMPACTED,
  );
  gauge("etcd_debugging_mvcc_db_compaction_last", () => counters.lastCompaction);
  counter("etcd_debugging_mvcc_db_compaction_keys_total", () => counters.compactedKeys);
  gauge("etcd_debugging_mvcc_total_put_size_in_bytes", () => counts.putBytes);
}

function registerWatches({ counters, hub }: Replica, gauge: Observe, counter: Observe): void {
  gauge("etcd_debugging_mvcc_watch_stream_total", () => counters.watchStreams.size);
  gauge("etcd_debugging_mvcc_watcher_total", () => hub.watcherCount);
  gauge("etcd_debugging_mvcc_slow_watcher_total", () => hub.slowWatcherCount);
  counter("etcd_debugging_mvcc_events_total", () => hub.eventsTotal);
}

function registerLeases({ counters }: Replica, counter: Observe): void {
  counter("etcd_debugging_lease_granted_total", () => counters.leasesGranted);
  counter("etcd_debugging_lease_revoked_total", () => counters.leasesRevoked);
  counter("etcd_debugging_lease_renewed_total", () => counters.leasesRenewed);
  counter("etcd_debugging_server_lease_expired_total", () => counters.leasesExpired);
}

function registerPromotions(metrics: MetricsRegistry, { counters }: Replica): void {
  metrics.observed("counter", "etcd_server_learner_promote_successes", "", () => counters.learnersPromoted);
  const name = "etcd_server_learner_promote_failures";
  const definition = ETCD_METRICS.find((one) => one.name === name);
  if (definition === undefined) return;
  metrics.rendered(definition, () =>
    [...counters.promotionsFailed]
      .map(([reason, count]) => `${name}{${labelList({ Reason: reason })}} ${count}\n`)
      .join(""),
  );
}

/** Like in etcd, a label set appears with its first event. */
function registerStreamFailures(metrics: MetricsRegistry, { counters }: Replica): void {
  const name = "etcd_network_server_stream_failures_total";
  const definition = ETCD_METRICS.find((one) => one.name === name);
  if (definition === undefined) return;
  const line = (api: string, count: number): string =>
    count === 0 ? "" : `${name}{API="${api}",Type="receive"} ${count}\n`;
  metrics.rendered(
    definition,
    () =>
      line("lease-keepalive", counters.keepAliveReceiveFailures) +
      line("watch", counters.watchReceiveFailures),
  );
}

/** etcd still exports these metrics of its v2 store. There is no v2 store here, so they stay 0. */
function registerVersion2(metrics: Metrics): void {
  metrics.counter("etcd_debugging_store_reads_total", "", { action: "getRecursive" });
  for (const action of ["create", "set"])
    metrics.counter("etcd_debugging_store_writes_total", "", { action });
}

/** Returns a function that finds the request counter for a client API version. */
export function clientRequestCounters(metrics: Metrics): (stream: boolean, version: string) => Counter {
  const known = new Set<string>();
  // A lookup in the registry formats the labels, which is too costly for every request.
  const counters = { stream: new Map<string, Counter>(), unary: new Map<string, Counter>() };
  return (stream, given) => {
    if (known.size < CLIENT_VERSIONS_MAX) known.add(given);
    const type = stream ? "stream" : "unary";
    const version = known.has(given) ? given : "unknown";
    let counter = counters[type].get(version);
    if (counter === undefined) {
      counter = metrics.counter("etcd_server_client_requests_total", "", {
        type,
        client_api_version: version,
      });
      counters[type].set(version, counter);
    }
    return counter;
  };
}

/** Bytes received and sent on gRPC connections of clients, and in the messages of the JSON gateway. */
export function registerTransport(
  metrics: Metrics,
  ...sources: readonly { readonly bytesReceived: number; readonly bytesSent: number }[]
): void {
  const total = (name: "bytesReceived" | "bytesSent") => () =>
    sources.reduce((sum, each) => sum + each[name], 0);
  metrics.observed("counter", "etcd_network_client_grpc_received_bytes_total", "", total("bytesReceived"));
  metrics.observed("counter", "etcd_network_client_grpc_sent_bytes_total", "", total("bytesSent"));
}

function registerRepairs(metrics: MetricsRegistry, { repairer, replica }: Member): void {
  const gauge = (name: string, help: string, read: () => number): void =>
    metrics.observed("gauge", name, help, read);
  const repairs =
    "Damaged files that were replaced, and whole copies. Starts at the number of the last 24 hours.";
  metrics.observed("counter", "cairn_repairs_total", repairs, () => repairer.filesRepaired, { kind: "file" });
  metrics.observed("counter", "cairn_repairs_total", repairs, () => repairer.copiesTaken, { kind: "copy" });
  gauge(
    "cairn_last_repair_timestamp_seconds",
    "When damaged data was last repaired, also before a restart; 0 if never.",
    () => Math.floor(repairer.lastRepairAt / 1000),
  );
  gauge("cairn_damaged_files", "Damaged files that have not been replaced yet.", () => repairer.damagedFiles);
  gauge("cairn_lost_values", "Damaged values for which no sound copy was found.", () => repairer.lostValues);
  gauge(
    "cairn_scrub_last_finished_timestamp_seconds",
    "When the scrubber last finished reading all data; 0 before the first time.",
    () => Math.floor(repairer.scrubber.finishedAt / 1000),
  );
  gauge(
    "cairn_scrub_interval_seconds",
    "The value of --scrub-interval.",
    () => replica.options.scrubMillis / 1000,
  );
}
