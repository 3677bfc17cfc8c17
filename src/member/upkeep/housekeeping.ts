// Writes checkpoints and reclaims space when they are due, one job at a time, in slices between requests. The
// log and the store decide what is due and what is kept.
import type { Index, Term } from "../../base/brand.ts";
import { Code, errors, etcdError } from "../../base/errors.ts";
import type { Timer } from "../../ports/clock.ts";
import { DiskError } from "../../ports/disk.ts";
import type { Histogram } from "../../ports/metrics.ts";
import type { CheckpointInput, LogSource } from "../../storage/log/contract.ts";
import { CorruptionError, diskStep } from "../../storage/log/errors.ts";
import { encodeTables } from "../checkpoint/tables.ts";
import { every, type Job } from "../job.ts";
import type { Replica } from "../replica.ts";
import { EtcdFault } from "../requests/fault.ts";
import { reclaimStore } from "./reclaim-store.ts";

const INTERVAL_MILLIS = 1000;

export class Housekeeping implements Job {
  readonly #replica: Replica;
  readonly source: LogSource;
  #timer: Timer | undefined;
  #running: Promise<void> = Promise.resolve();
  /**
   * True once reclaim has met a value that its file does not have, which cannot be repaired. Reclaim then stops and leaves
   * all values in place. Checkpoints continue, because they read no values.
   */
  #isCorrupt = false;

  constructor(replica: Replica) {
    this.#replica = replica;
    this.source = {
      get store() {
        return reclaimStore(replica.store);
      },
      get appliedIndex() {
        return replica.engine.appliedIndex as Index;
      },
      checkpoint: () => checkpointInput(replica),
    };
  }

  start(): void {
    const { clock } = this.#replica;
    this.#timer = every(
      clock,
      INTERVAL_MILLIS,
      () => this.#runWhatIsDue(),
      (error) => this.#replica.fatal(error),
    );
  }

  stop(): Promise<void> {
    this.#timer?.cancel();
    return this.#running;
  }

  /** Writes a checkpoint even if none is due. After a checkpoint at shutdown, the next start has no log to replay. */
  async checkpointNow(): Promise<void> {
    const { log, logger } = this.#replica;
    // The checkpoint contains the state at its start; entries are applied while it is written.
    const { appliedIndex } = this.source;
    await log.checkpoint(this.source);
    logger.info("saved snapshot to disk", { "snapshot-index": appliedIndex });
  }

  /** Reclaims all dead space, however little there is. Rejects with an EtcdFault when the disk prevents it. */
  async reclaimNow(): Promise<void> {
    const { clock, counters, timings } = this.#replica;
    const started = clock.now();
    counters.reclaims++;
    try {
      await this.#reclaim(true);
    } finally {
      counters.reclaims--;
    }
    if (this.#replica.stopped) throw new EtcdFault(errors.stopped);
    timings.reclaim.observe((clock.now() - started) / 1000);
  }

  /** Rejects with etcd's DataLoss when it finds damaged data. */
  async #reclaim(forced: boolean): Promise<void> {
    try {
      await this.#replica.log.reclaim(this.source, forced, () => this.#replica.stopped);
    } catch (error) {
      if (!(error instanceof CorruptionError)) throw forced ? asDefragmentFault(error) : error;
      this.#isCorrupt = true;
      this.#replica.logger.error("found corrupt data", { error: error.message });
      throw new EtcdFault(errors.corrupt);
    }
  }

  #runWhatIsDue(): Promise<void> {
    const { log, timings, conditions, engine } = this.#replica;
    // A checkpoint would hold back the compactions in the log that is being replayed, and their rows would pile up.
    if (conditions.has("starting") && engine.appliedIndex < engine.committedIndex) return this.#running;
    // The log grows, so a checkpoint would always be due, but it would have the same state.
    if (engine.raft?.applyState === "awaitingMemory") return this.#running;
    if (!this.#isCorrupt && log.reclaimDue(this.source))
      this.#running = this.#timed(this.#reclaim(false), timings.reclaim);
    else if (log.checkpointDue) this.#running = this.#timed(this.checkpointNow(), timings.checkpoint);
    return this.#running;
  }

  async #timed(work: Promise<void>, durations: Histogram): Promise<void> {
    const { clock } = this.#replica;
    const started = clock.now();
    try {
      await work;
      durations.observe((clock.now() - started) / 1000);
    } catch (error) {
      if (!(error instanceof EtcdFault)) this.#replica.fatal(error);
    }
  }
}

/** Turns a disk error into the error for the client of Defragment. */
export function asDefragmentFault(error: unknown): unknown {
  if (!(error instanceof DiskError)) return error;
  return new EtcdFault(etcdError(Code.Unknown, `${error.message}. ${diskStep(error)}`));
}

/**
 * Captures the current state for a checkpoint. The key index becomes an image, which is written while further entries
 * are applied. Everything else is encoded as tables.
 */
function checkpointInput(replica: Replica): CheckpointInput {
  const { engine, store, applyContext } = replica;
  return {
    appliedIndex: engine.appliedIndex as Index,
    appliedTerm: engine.appliedTerm as Term,
    confState: engine.checkpointState(),
    tables: encodeTables(applyContext),
    image: store.checkpoint(),
  };
}
