// Deletes the rows that an applied compaction made unreachable, in slices and with a limited share of CPU time, so that
// puts continue. The store decides which rows are deleted.

import { ColdDataError } from "../../base/cold-data.ts";
import { goDuration } from "../../base/go/duration.ts";
import { memoryQuotaUsed } from "../../core/apply/memory-quota.ts";
import { databaseBytes } from "../../core/apply/quota.ts";
import { ALLOWANCES } from "../../ports/time-budget.ts";
import { CorruptionError } from "../../storage/log/errors.ts";
import type { Replica } from "../replica.ts";
import { sizeFields } from "./size-fields.ts";

/** How often to check whether the backup or hash that blocks a compaction has completed. */
const HELD_RETRY_MILLIS = 20;
/** The minimum number of rows that one slice processes. */
const ROWS_MIN = 32;
/** As in etcd, a physical compaction does not wait for the end of a snapshot. It returns after this time instead. */
const HELD_WAIT_MILLIS = 2000;

export class Compaction {
  readonly #replica: Replica;
  /** Called when nothing is left to delete. */
  readonly #onDone: () => void;
  #running = false;
  /** True if an unreadable value was found since the last resume(). */
  #lacksValue = false;
  /** The newest compaction that computes a hash. */
  #hashedRevision = -1;
  #rowsPerSlice = 128;
  /** Rows to delete until the next pause of --compaction-sleep-interval. */
  #batchLeft: number;
  #kind: "compaction" | "lateCompaction" = "compaction";
  readonly #waiters: (() => void)[] = [];
  #started = 0;
  #dropped = 0;
  #busyMillis = 0;
  #longestMillis = 0;

  constructor(replica: Replica, onDone: () => void) {
    this.#replica = replica;
    this.#onDone = onDone;
    this.#batchLeft = replica.options.compactionBatchLimit;
  }

  /** Call after a Compact was applied. */
  begin(): void {
    if (this.#running) this.#kind = "lateCompaction";
    const { store, logger } = this.#replica;
    const revision = store.compactedRevision;
    this.#hashedRevision = revision;
    logger.info("compact tree index", { revision });
    this.resume();
  }

  /** Continues a pending compaction, also after a restart or when a pin that blocked it is released. */
  resume(): void {
    if (this.#running) return;
    this.#running = true;
    this.#lacksValue = false;
    this.#kind = "compaction";
    this.#started = this.#replica.clock.now();
    this.#dropped = 0;
    this.#busyMillis = 0;
    this.#longestMillis = 0;
    this.#schedule();
  }

  /** Calls back when the current compactions have deleted their rows, or a long read keeps them from it. */
  whenDone(callback: () => void): void {
    if (this.#running) this.#waiters.push(callback);
    else callback();
  }

  #schedule(): void {
    const isUrgent = memoryQuotaUsed(this.#replica) >= 1;
    this.#replica.timeBudget.schedule(isUrgent ? "urgentCompaction" : this.#kind, () =>
      this.#slice(isUrgent),
    );
  }

  #slice(isUrgent: boolean): void {
    const { stopped, store, clock, timings } = this.#replica;
    if (stopped) return;
    if (store.compactionHeld) {
      if (this.#replica.longReads.blockedMillis >= HELD_WAIT_MILLIS) this.#callWaiters();
      clock.after(HELD_RETRY_MILLIS, () => this.#schedule());
      return;
    }
    const started = clock.now();
    const rows = store.rows;
    const sliceRows = Math.min(this.#rowsPerSlice, this.#replica.options.compactionBatchLimit);
    let done = this.#compactSlice(sliceRows);
    this.#adjustSliceRows(clock.now() - started);
    while (isUrgent && !done && clock.now() - started < ALLOWANCES.urgentCompaction.sliceMillis)
      done = this.#compactSlice(sliceRows);
    const millis = clock.now() - started;
    const deleted = rows - store.rows;
    this.#dropped += deleted;
    this.#busyMillis += millis;
    this.#longestMillis = Math.max(this.#longestMillis, millis);
    timings.compactionPause.observe(millis);
    if (done) this.#finish();
    else this.#continue(isUrgent ? 0 : deleted);
  }

  /** As in etcd, a compaction pauses after each batch, if the operator has set a pause. */
  #continue(deleted: number): void {
    const { clock, options } = this.#replica;
    this.#batchLeft -= deleted;
    if (this.#batchLeft > 0 || options.compactionSleepMillis <= 0) {
      this.#schedule();
      return;
    }
    // The last slice may have deleted some rows of the next batch.
    this.#batchLeft += options.compactionBatchLimit;
    clock.after(options.compactionSleepMillis, () => this.#schedule());
  }

  /**
   * Values are only needed for the hash, and only those without a checksum. If one is damaged or cold, there is no hash,
   * and the rows are deleted anyway.
   */
  #compactSlice(rows: number): boolean {
    const { store, reader } = this.#replica;
    const hashes = !this.#lacksValue && store.finishedCompaction < this.#hashedRevision;
    try {
      return store.compactSlice(rows, hashes ? reader : undefined);
    } catch (error) {
      if (!(error instanceof CorruptionError || error instanceof ColdDataError)) throw error;
      this.#lacksValue = true;
      return false;
    }
  }

  /** Adjusts the number of rows per slice to the measured time, so that a slice hardly delays puts. */
  #adjustSliceRows(tookMillis: number): void {
    const fitting = (this.#rowsPerSlice * ALLOWANCES[this.#kind].sliceMillis) / Math.max(tookMillis, 0.01);
    const bounded = Math.min(fitting, 2 * this.#rowsPerSlice);
    this.#rowsPerSlice = Math.max(ROWS_MIN, Math.floor(bounded));
  }

  #finish(): void {
    const { store, clock, counters, timings } = this.#replica;
    this.#running = false;
    const took = clock.now() - this.#started;
    counters.compactedKeys += this.#dropped;
    counters.lastCompaction = Math.floor(clock.wall() / 1000);
    timings.compactionTotal.observe(took);
    // Index and rows are deleted in the same slices, so the longest slice is the longest pause for readers of
    // the index.
    timings.indexCompactionPause.observe(this.#longestMillis);
    if (store.finishedCompaction > 0) this.#logFinished();
    this.#callWaiters();
    this.#onDone();
  }

  #callWaiters(): void {
    for (const waiter of this.#waiters.splice(0)) waiter();
  }

  #logFinished(): void {
    const { store, logger } = this.#replica;
    const revision = store.finishedCompaction;
    const hash = store.compactionHashes.find((each) => each.revision === revision);
    logger.info("finished scheduled compaction", {
      "compact-revision": revision,
      took: goDuration(this.#busyMillis),
      "number-of-keys-compacted": this.#dropped,
      hash: hash?.hash ?? 0,
      ...sizeFields(databaseBytes(this.#replica)),
    });
    if (hash === undefined) return;
    logger.info("storing new hash", {
      hash: hash.hash,
      revision,
      "compact-revision": hash.compactRevision === 0 ? -1 : hash.compactRevision,
    });
  }
}
