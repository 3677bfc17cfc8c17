// A replica's local log. It stores only rows that the database has acknowledged, so no request waits for a local fsync.
// The log holds the values that the index points to, shortens restarts, and is evidence if the database loses rows.
// For that reason a row is written to the page cache before it is applied: a killed process must not forget it.

import { assert } from "../../base/assert.ts";
import type { Index, Term } from "../../base/brand.ts";
import { utf8FromBytes, utf8ToBytes } from "../../base/bytes.ts";
import { ColdDataError } from "../../base/cold-data.ts";
import { formatBigJson, jsonObject, jsonUint64, parseBigJson } from "../../base/go/json.ts";
import { TurnTime } from "../../base/turn-time.ts";
import type { Clock, Timer } from "../../ports/clock.ts";
import { ALLOWANCES } from "../../ports/time-budget.ts";
import type { Entry } from "../../storage/log/contract.ts";
import type { Log } from "../../storage/log/log.ts";
import { repeatWhileCold } from "../reads/retry-later.ts";
import { type Row, shortHash } from "./row.ts";

/** An fsync starts after this time, or when this many bytes are pending. */
const FLUSH_MILLIS = 50;
const FLUSH_BYTES = 4 << 20;
/** Unsynced bytes stay in memory. Above this limit, the replica accepts no more rows. */
const BACKLOG_BYTES_MAX = 64 << 20;
const REPLAY_BYTES = 256 << 10;

/** Identifies a row by its number and `shortHash`. */
export type Position = { readonly seq: number; readonly hash: bigint };

export function positionOf(row: Row): Position {
  return { seq: row.seq, hash: shortHash(row) };
}

/**
 * Encodes the journal position for a checkpoint, in the field for Raft's configuration. Read as a Raft configuration,
 * the result is empty.
 */
export function encodePosition(position: Position | undefined): Uint8Array {
  return utf8ToBytes(
    formatBigJson(position === undefined ? {} : { seq: BigInt(position.seq), hash: position.hash }),
  );
}

/** The last row with entries in a log that was just opened. */
export function storedPosition({
  hardState,
  checkpointMeta,
}: Pick<Log, "hardState" | "checkpointMeta">): Position | undefined {
  if (hardState !== undefined && hardState.commit > (checkpointMeta?.appliedIndex ?? 0))
    return { seq: hardState.term, hash: hardState.vote };
  if (checkpointMeta === undefined || checkpointMeta.appliedIndex === 0) return undefined;
  const { seq, hash } = jsonObject(parseBigJson(utf8FromBytes(checkpointMeta.confState)), "position");
  return { seq: Number(jsonUint64(seq, "seq")), hash: jsonUint64(hash, "hash") };
}

export type LocalLogOptions = {
  readonly log: Log;
  readonly clock: Clock;
  /** See EngineEvents.committed. */
  readonly apply: (entries: readonly Entry[], until?: number) => number;
  readonly onFlushed: (millis: number, writtenMillis: number) => void;
};

export class LocalLog {
  /** The last row with entries. Empty rows are not stored, so an idle replica does not write to its disk. */
  position: Position | undefined;
  appliedIndex: number;
  appliedTerm: number;
  flushingSince: number | undefined;
  readonly #options: LocalLogOptions;
  readonly #turn: TurnTime;
  #flushedBytes = 0;
  #timer: Timer | undefined;
  #stopped = false;

  constructor(options: LocalLogOptions) {
    this.#options = options;
    const { log, clock } = options;
    this.#turn = new TurnTime(clock, ALLOWANCES.journalRows.sliceMillis);
    this.position = storedPosition(log);
    this.appliedIndex = log.checkpointMeta?.appliedIndex ?? 0;
    this.appliedTerm = log.checkpointMeta?.appliedTerm ?? 0;
  }

  get hasRoom(): boolean {
    return this.#backlogBytes < BACKLOG_BYTES_MAX;
  }

  /** Whether another row may be applied in this turn. A row is never split, because a checkpoint ends with a row. */
  hasTime(): boolean {
    return this.#turn.hasLeft();
  }

  /** Resolves in a later turn, with false if the log has been stopped. */
  async nextTurn(): Promise<boolean> {
    await this.#options.clock.yield();
    return !this.#stopped;
  }

  /** Applies the complete rows after the checkpoint. The entries of a partly written row are overwritten later. */
  async replay(): Promise<void> {
    const { log, clock } = this.#options;
    const end = (log.hardState?.commit ?? 0) + 1;
    while (!this.#stopped && this.appliedIndex + 1 < end) {
      const read = () => log.raft.entries((this.appliedIndex + 1) as Index, end as Index, REPLAY_BYTES);
      const entries = await repeatWhileCold(read).catch((error: unknown) => {
        if (!(error instanceof ColdDataError)) throw error;
        return undefined;
      });
      if (entries === undefined || this.#stopped) return;
      assert(typeof entries !== "string", "the log has the entries after its checkpoint");
      this.#apply(entries, clock.now() + ALLOWANCES.journalRows.sliceMillis);
      await clock.yield();
    }
  }

  /** Stores and applies the next acknowledged row. */
  append(row: Row): void {
    if (row.entries.length === 0 || this.#stopped) return;
    this.position = positionOf(row);
    // Replicas do not vote, so Raft's hard state is reused to identify the row. The hard state is written after the
    // entries, so it never identifies a partly written row.
    const state = { term: row.seq as Term, vote: this.position.hash, commit: row.index as Index };
    this.#options.log.writer.appendAndWrite(row.entries, state);
    this.#apply(row.entries);
    this.#planFlush();
  }

  /** Called after a snapshot of the state at `row` has replaced the log. */
  restored(row: Row): void {
    this.position = positionOf(row);
    this.appliedIndex = row.index;
    this.appliedTerm = row.epoch;
  }

  stop(): void {
    this.#stopped = true;
    this.#timer?.cancel();
  }

  get #backlogBytes(): number {
    return this.#options.log.writer.appendedBytes - this.#flushedBytes;
  }

  #apply(entries: readonly Entry[], until?: number): void {
    const last = entries[this.#options.apply(entries, until) - 1]!;
    this.appliedIndex = last.index;
    this.appliedTerm = last.term;
  }

  #planFlush(): void {
    if (this.#stopped || this.flushingSince !== undefined || this.#backlogBytes === 0) return;
    if (this.#backlogBytes >= FLUSH_BYTES) this.#flush();
    else this.#timer ??= this.#options.clock.after(FLUSH_MILLIS, () => this.#flush());
  }

  #flush(): void {
    const { log, clock, onFlushed } = this.#options;
    this.#timer?.cancel();
    this.#timer = undefined;
    const started = clock.now();
    const bytes = log.writer.appendedBytes;
    this.flushingSince = started;
    log.writer.flush(() => {
      this.flushingSince = undefined;
      this.#flushedBytes = bytes;
      onFlushed(clock.now() - started, log.writer.writtenMillis);
      this.#planFlush();
    });
  }
}
