// The metrics `cairn_journal_*`: the engine's status, and measurements of its calls. A scrape never waits for the
// database, and a measurement never changes the result of a call.
import type { JournalStatus } from "../../member/journal/status.ts";
import type { MetricsRegistry } from "../../node/metrics/registry.ts";
import {
  JOURNAL_FAILURES,
  type Journal,
  JournalError,
  type JournalFailure,
  type SnapshotStore,
} from "../../ports/journal.ts";
import { type Counter, exponentialBuckets } from "../../ports/metrics.ts";

/**
 * Sizes are cached this long because reading them opens the second database connection, which must stay closed most of
 * the time.
 */
const SIZES_KEEP_MILLIS = 10 * 60_000;
const SIZES_RETRY_MILLIS = 30_000;

type Observed = { readonly status: JournalStatus; readonly isLeader: boolean };
type Sizes = { readonly logBytes: number; readonly snapshotBytes: number; readonly seq: number };

export class JournalMetrics {
  /** A wrapper of the journal that measures each call. The engine uses this wrapper. */
  readonly measured: Journal;
  readonly #metrics: MetricsRegistry;
  readonly #snapshots: SnapshotStore;
  readonly #failures = new Map<JournalFailure, number>();
  #engine: Observed | undefined;
  /** The last failure is reported until a later row is applied. */
  #lastFailure:
    | { readonly reason: JournalFailure; readonly isRead: boolean; readonly sequence: number | undefined }
    | undefined;
  #sizes: Sizes | undefined;
  #sizesDueAt = 0;

  constructor(journal: Journal, metrics: MetricsRegistry) {
    this.#metrics = metrics;
    this.#snapshots = journal.snapshots;
    const duration = metrics.histogram(
      "cairn_journal_append_duration_seconds",
      "The latency of committed appends.",
      exponentialBuckets(0.00025, 2, 16),
    );
    const failed = (error: unknown, isRead = false): never => {
      if (error instanceof JournalError) {
        this.#lastFailure = { reason: error.reason, isRead, sequence: this.#engine?.status.sequence };
        this.#failures.set(error.reason, (this.#failures.get(error.reason) ?? 0) + 1);
      }
      throw error;
    };
    this.measured = {
      append: (row, previousHash) => {
        const began = performance.now();
        return journal.append(row, previousHash).then((result) => {
          this.#lastFailure = undefined;
          if (result === "committed") duration.observe((performance.now() - began) / 1000);
          return result;
        }, failed);
      },
      read: (seq, rowsMax) =>
        journal.read(seq, rowsMax).then(
          (page) => {
            // A database that rejects writes can still be read, so a successful read does not clear a write failure.
            if (this.#lastFailure?.isRead || this.#lastFailure?.reason === "unreachable")
              this.#lastFailure = undefined;
            return page;
          },
          (error: unknown) => failed(error, true),
        ),
      addMark: (mark, replica) => journal.addMark(mark, replica).catch(failed),
      prepare: () => journal.prepare().catch(failed),
      initialize: (content, expected) => journal.initialize(content, expected).catch(failed),
      raiseAlarm: (...values) => journal.raiseAlarm(...values).catch(failed),
      reconnect: () => journal.reconnect(),
      close: () => journal.close(),
      snapshots: this.#measuredSnapshots(),
    };
  }

  observe(engine: Observed, durability: string): void {
    this.#engine = engine;
    const metrics = this.#metrics;
    const gauge = (
      name: string,
      help: string,
      read: (status: JournalStatus) => number | boolean,
      labels = {},
    ) => metrics.observed("gauge", `cairn_journal_${name}`, help, () => Number(read(engine.status)), labels);
    gauge("info", "1 on a replica, labeled with its --journal-durability.", () => 1, { durability });
    gauge(
      "generation",
      "The journal's generation, which increases with each import or recovery.",
      (status) => status.generation,
    );
    gauge(
      "available",
      "Whether the last request to the database succeeded.",
      (status) => status.unavailable === undefined,
    );
    gauge(
      "stopped",
      "Whether this replica has stopped with an alarm.",
      (status) => status.stopped !== undefined,
    );
    gauge(
      "leader_reachable",
      "Whether this replica is receiving messages from the leader.",
      (status) => status.leaderReachable,
    );
    gauge("sequence", "The newest journal row that this replica has applied.", (status) => status.sequence);
    gauge(
      "lag_rows",
      "The number of acknowledged rows that this replica has not applied yet.",
      (status) => status.lagRows,
    );
    const restored = (name: string, help: string, read: (status: JournalStatus) => number) =>
      metrics.observed("counter", `cairn_journal_${name}`, help, () => read(engine.status));
    restored(
      "restored_rows_total",
      "The total number of acknowledged rows that the database lost, and this replica appended again.",
      (status) => status.restoredRows,
    );
    restored(
      "restored_entries_total",
      "The total number of entries, such as writes, in the rows that this replica appended again.",
      (status) => status.restoredEntries,
    );
    for (const reason of JOURNAL_FAILURES) {
      const count = (): number => this.#failures.get(reason) ?? 0;
      metrics.observed(
        "counter",
        "cairn_journal_failures_total",
        "The total number of failed database requests for the log.",
        count,
        {
          reason,
        },
      );
      // A call that is only overdue has not failed yet.
      const isReason = ({ unavailable, stopped, sequence }: JournalStatus): boolean =>
        unavailable !== undefined &&
        stopped === undefined &&
        (this.#lastFailure?.sequence === sequence ? this.#lastFailure.reason : "timeout") === reason;
      gauge("failing", "1 while the database is unavailable, labeled with the reason.", isReason, { reason });
    }
    const sized = (name: string, help: string, series: (sizes: Sizes) => string[]): void =>
      metrics.rendered({ name, help, type: "gauge" }, () => {
        const sizes = this.#sizesOf(engine);
        return (sizes === undefined ? [] : series(sizes)).map((rest) => `${name}${rest}\n`).join("");
      });
    sized(
      "cairn_journal_table_bytes",
      "The journal's size on the database's disk, in bytes. Only reported by the leader.",
      (sizes) => [`{table="log"} ${sizes.logBytes}`, `{table="snapshots"} ${sizes.snapshotBytes}`],
    );
    sized(
      "cairn_journal_snapshot_sequence",
      "The journal row of the newest snapshot. Only reported by the leader.",
      ({ seq }) => [` ${seq}`],
    );
  }

  /** Returns the cached sizes, and requests fresh ones for the next scrape. */
  #sizesOf({ isLeader, status }: Observed): Sizes | undefined {
    if (!isLeader) {
      this.#sizes = undefined;
      this.#sizesDueAt = 0;
    } else if (status.unavailable === undefined && performance.now() >= this.#sizesDueAt) {
      this.#sizesDueAt = performance.now() + SIZES_KEEP_MILLIS;
      void this.#readSizes();
    }
    return this.#sizes;
  }

  async #readSizes(): Promise<void> {
    try {
      const [newest] = await this.#snapshots.list();
      this.#sizes = { ...(await this.#snapshots.usage()), seq: newest?.seq ?? 0 };
    } catch {
      this.#sizes = undefined;
      this.#sizesDueAt = performance.now() + SIZES_RETRY_MILLIS;
    }
  }

  #measuredSnapshots(): SnapshotStore {
    const store = this.#snapshots;
    const failures: Counter = this.#metrics.counter(
      "cairn_journal_snapshot_failures_total",
      "The total number of failed database requests for snapshots and trimming.",
    );
    const failed = (error: unknown): never => {
      failures.add(1);
      throw error;
    };
    const changed = (hasChanged: boolean): boolean => {
      if (hasChanged) this.#sizesDueAt = 0;
      return hasChanged;
    };
    return {
      list: () => store.list().catch(failed),
      begin: (id) => store.begin(id).catch(failed),
      writeChunk: (id, n, body) => store.writeChunk(id, n, body).catch(failed),
      readChunk: (id, n) => store.readChunk(id, n).catch(failed),
      finish: (snapshot) => store.finish(snapshot).then(changed, failed),
      trim: () => store.trim().then(changed, failed),
      usage: () => store.usage(),
    };
  }
}
