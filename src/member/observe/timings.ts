// Histograms of durations, under etcd's names. Reading the clock costs as much as five additions on a hot path, so
// apply-timer.ts and range-timer.ts time many entries or single-key ranges with one reading. The counts stay exact.
import { exponentialBuckets, type Histogram, type Metrics } from "../../ports/metrics.ts";

/** One histogram per operation and outcome, created when the first such operation completes, as etcd's vectors do. */
export class OutcomeHistograms {
  readonly #make: (op: string, success: boolean) => Histogram;
  readonly #succeeded = new Map<string, Histogram>();
  readonly #failed = new Map<string, Histogram>();

  constructor(make: (op: string, success: boolean) => Histogram) {
    this.#make = make;
  }

  observe(op: string, success: boolean, seconds: number, times = 1): void {
    const cells = success ? this.#succeeded : this.#failed;
    let cell = cells.get(op);
    if (cell === undefined) {
      cell = this.#make(op, success);
      cells.set(op, cell);
    }
    cell.observe(seconds, times);
  }
}

const APPLY_BUCKETS = exponentialBuckets(0.0001, 2, 20);
const DISK_BUCKETS = exponentialBuckets(0.001, 2, 14);
const HASH_BUCKETS = exponentialBuckets(0.01, 2, 15);

export class Timings {
  /** The time to apply an entry, by request type. */
  readonly applied: OutcomeHistograms;
  /** The time to build a range response, excluding the wait for a read index. */
  readonly ranges: OutcomeHistograms;
  /** The time from the arrival of a request to its result. */
  readonly requests: OutcomeHistograms;
  /**
   * The time to apply a batch of committed entries. The log is the database, so there is no separate backend commit.
   */
  readonly commit: Histogram;
  readonly #walWrite: Histogram;
  readonly #walFsync: Histogram;
  readonly checkpoint: Histogram;
  readonly reclaim: Histogram;
  readonly snapshot: Histogram;
  /** The time to receive a snapshot from another member and write it to disk. */
  readonly snapshotSaved: Histogram;
  /** The time for which a request or a job has waited for values that were not in memory. */
  readonly coldRead: Histogram;
  readonly hash: Histogram;
  readonly hashKv: Histogram;
  readonly leaseTtl: Histogram;
  readonly compactionPause: Histogram;
  readonly indexCompactionPause: Histogram;
  readonly compactionTotal: Histogram;
  readonly #watchEvents: Histogram;
  readonly #watchPerEvent: Histogram;
  readonly watchControl: Histogram;
  readonly watchProgress: Histogram;

  constructor(metrics: Metrics) {
    const disk = (name: string): Histogram => metrics.histogram(name, "", DISK_BUCKETS);
    const outcome = (success: boolean): { success: string } => ({ success: success ? "true" : "false" });
    this.applied = new OutcomeHistograms((op, success) =>
      metrics.histogram("etcd_server_apply_duration_seconds", "", APPLY_BUCKETS, {
        version: "v3",
        op,
        ...outcome(success),
      }),
    );
    this.ranges = new OutcomeHistograms((_, success) =>
      metrics.histogram("etcd_server_range_duration_seconds", "", APPLY_BUCKETS, outcome(success)),
    );
    this.requests = new OutcomeHistograms((type, success) =>
      metrics.histogram("etcd_server_request_duration_seconds", "", DISK_BUCKETS, {
        type,
        ...outcome(success),
      }),
    );
    this.commit = disk("etcd_disk_backend_commit_duration_seconds");
    this.#walWrite = disk("etcd_disk_wal_write_duration_seconds");
    this.#walFsync = disk("etcd_disk_wal_fsync_duration_seconds");
    this.checkpoint = disk("etcd_debugging_snap_save_total_duration_seconds");
    this.reclaim = metrics.histogram(
      "etcd_disk_backend_defrag_duration_seconds",
      "",
      exponentialBuckets(0.1, 2, 13),
    );
    this.snapshot = metrics.histogram(
      "etcd_disk_backend_snapshot_duration_seconds",
      "",
      exponentialBuckets(0.01, 2, 17),
    );
    this.snapshotSaved = metrics.histogram(
      "etcd_snap_db_save_total_duration_seconds",
      "",
      exponentialBuckets(0.1, 2, 10),
    );
    this.coldRead = metrics.histogram(
      "cairn_cold_read_wait_seconds",
      "The time for which a request or a background job has waited for values to be read from the disk.",
      DISK_BUCKETS,
    );
    this.hash = metrics.histogram("etcd_mvcc_hash_duration_seconds", "", HASH_BUCKETS);
    this.hashKv = metrics.histogram("etcd_mvcc_hash_rev_duration_seconds", "", HASH_BUCKETS);
    this.leaseTtl = metrics.histogram("etcd_debugging_lease_ttl_total", "", exponentialBuckets(1, 2, 24));
    const mvcc = (name: string, start: number, count: number): Histogram =>
      metrics.histogram(
        `etcd_debugging_mvcc_${name}_duration_milliseconds`,
        "",
        exponentialBuckets(start, 2, count),
      );
    this.compactionPause = mvcc("db_compaction_pause", 1, 13);
    this.indexCompactionPause = mvcc("index_compaction_pause", 0.5, 14);
    this.compactionTotal = mvcc("db_compaction_total", 100, 14);
    const loop = (name: string): Histogram => disk(`etcd_debugging_server_watch_send_loop_${name}_seconds`);
    this.#watchEvents = loop("watch_stream_duration");
    this.#watchPerEvent = loop("watch_stream_duration_per_event");
    this.watchControl = loop("control_stream_duration");
    this.watchProgress = loop("progress_duration");
  }

  /** Records the time to deliver `events` to their watchers. */
  watched(events: number, millis: number): void {
    if (events === 0) return;
    this.#watchEvents.observe(millis / 1000);
    this.#watchPerEvent.observe(millis / 1000 / events);
  }

  /** Records an fsync of the log. `writtenMillis` is the part that was spent on writing. */
  flushed(millis: number, writtenMillis: number): void {
    this.#walWrite.observe(writtenMillis / 1000);
    this.#walFsync.observe(Math.max(0, millis - writtenMillis) / 1000);
  }
}
