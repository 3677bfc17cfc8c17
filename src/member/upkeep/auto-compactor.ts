// Automatic compaction by time or by number of revisions, like etcd's two compactors. Only the leader
// proposes compactions.
import type { EtcdError } from "../../base/errors.ts";
import type { Timer } from "../../ports/clock.ts";
import { encodeCompactionRequest } from "../../wire/generated/etcdserverpb.ts";
import { every, type Job } from "../job.ts";
import type { AutoCompaction } from "../options.ts";
import type { Replica } from "../replica.ts";
import { RequestField } from "../requests/request.ts";

const HOUR_MILLIS = 3_600_000;
const REVISION_INTERVAL_MILLIS = 300_000;
/** Samples in each compaction interval. */
const SAMPLES_PER_INTERVAL = 10;

type Host = Pick<Replica, "clock" | "engine" | "fatal" | "logger" | "proposer" | "store">;

export class AutoCompactor implements Job {
  readonly #replica: Host;
  readonly #mode: AutoCompaction;
  #timer: Timer | undefined;
  /**
   * The revision at each recent sampling time, oldest first. Once the list is full, the first sample is one retention
   * period old.
   */
  #samples: number[] = [];
  #lastSuccess: number;
  #lastRevision = 0;
  /** The first compaction comes after a whole period, later ones after an hour at most. */
  #intervalMillis: number;

  constructor(replica: Host, mode: AutoCompaction) {
    this.#replica = replica;
    this.#mode = mode;
    this.#lastSuccess = replica.clock.now();
    this.#intervalMillis = mode.mode === "periodic" ? mode.periodMillis : REVISION_INTERVAL_MILLIS;
  }

  start(): void {
    const mode = this.#mode;
    this.#sample();
    const delay = mode.mode === "periodic" ? sampleMillis(mode.periodMillis) : REVISION_INTERVAL_MILLIS;
    this.#timer = every(
      this.#replica.clock,
      delay,
      () => this.#compactIfDue(),
      (error) => this.#replica.fatal(error),
    );
  }

  stop(): void {
    this.#timer?.cancel();
  }

  #compactIfDue(): void {
    const mode = this.#mode;
    const revision = this.#replica.store.currentRevision;
    if (mode.mode === "revision") {
      const wanted = revision - mode.retention;
      if (wanted > 0 && wanted !== this.#lastRevision) this.#compact(wanted);
      return;
    }
    this.#sample();
    if (this.#replica.clock.now() - this.#lastSuccess < this.#intervalMillis) return;
    const wanted = this.#samples[0]!;
    if (wanted !== this.#lastRevision) this.#compact(wanted);
  }

  /** The first sample is taken at the start, so that the oldest one is a whole period old when it is used. */
  #sample(): void {
    const mode = this.#mode;
    if (mode.mode !== "periodic") return;
    this.#samples.push(this.#replica.store.currentRevision);
    const kept = Math.floor(mode.periodMillis / sampleMillis(mode.periodMillis)) + 1;
    if (this.#samples.length > kept) this.#samples.shift();
  }

  #compact(revision: number): void {
    const { engine, logger, clock } = this.#replica;
    if (!engine.isLeader) return;
    const mode = this.#mode.mode;
    const started = clock.now();
    logger.info(`starting auto ${mode} compaction`, { revision });
    const done = (error: EtcdError | undefined): void => {
      const already = error?.message.endsWith("has been compacted") ?? false;
      if (error !== undefined && !already) {
        logger.warn(`failed auto ${mode} compaction`, { revision, error: error.message });
        return;
      }
      this.#lastRevision = revision;
      this.#lastSuccess = clock.now();
      if (this.#mode.mode === "periodic")
        this.#intervalMillis = Math.min(this.#mode.periodMillis, HOUR_MILLIS);
      logger.info(`completed auto ${mode} compaction`, {
        revision,
        took: `${Math.round(clock.now() - started)}ms`,
      });
    };
    this.#replica.proposer.propose(
      RequestField.Compaction,
      encodeCompactionRequest({ revision, physical: false }),
      {
        applied: ({ error }) => done(error),
        failed: done,
      },
    );
  }
}

function sampleMillis(periodMillis: number): number {
  return Math.max(1, Math.min(periodMillis, HOUR_MILLIS) / SAMPLES_PER_INTERVAL);
}
