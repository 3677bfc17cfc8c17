// The append thread of etcd's raft: stages raft's writes, syncs everything staged in one fsync, and delivers the
// responses that depend on an fsync. Writes that arrive during an fsync share the next one: group commit without a
// timer. Only a member that is alone may call fsync synchronously. Raft alone decides what is written.
import { assert } from "../../base/assert.ts";
import {
  type HardState,
  isEmptyHardState,
  isEmptySnapshot,
  type Message,
  MessageType,
  newHardState,
  type Snapshot,
} from "../../core/raft/message.ts";
import type { Clock } from "../../ports/clock.ts";
import type { LogWriter } from "../../storage/log/contract.ts";
import { covers } from "./acknowledgements.ts";

/** A second place for the term and the vote, beside the log. */
export interface VoteStore {
  /** Returns true if responses must wait for `flush`. */
  stage(state: HardState): boolean;
  flush(done: () => void): void;
}

/** Closed while the next start would not find what has been flushed. */
export interface FlushGate {
  isOpen(): boolean;
  /** Calls `done` immediately if the gate is open. */
  whenOpen(done: () => void): void;
  /** Like `whenOpen`, but does not rely on what the last flush has found. */
  afterLooking(done: () => void): void;
}

export type LogThreadOptions = {
  readonly gate?: FlushGate | undefined;
  readonly votes?: VoteStore | undefined;
  readonly writer: Pick<
    LogWriter,
    "append" | "flush" | "tryFlushSync" | "prefersSync" | "failed" | "writtenMillis"
  >;
  readonly clock: Clock;
  /** See Ticker. Only a flush that blocks the thread is timed with `clock`. */
  readonly runningMillis: () => number;
  /** True if no other member depends on this one's thread, so that a fast flush may block it. */
  readonly isAlone: () => boolean;
  /** Handles responses whose writes are durable, by stepping them into raft or sending them. */
  readonly deliver: (responses: readonly Message[]) => void;
  /** Installs a snapshot in place of the log. Nothing is appended until `done` is called. */
  readonly install: (snapshot: Snapshot, done: () => void) => void;
  /**
   * Called after an asynchronous fsync has completed and its responses were delivered, because raft may have more work.
   */
  readonly onDone: () => void;
  /** Reports the duration of a log sync in milliseconds: in total, and for the writes alone. */
  readonly onFlushed: (millis: number, writtenMillis: number) => void;
};

/** Twice the fsync latency that etcd recommends as a limit. */
const PROMPT_MILLIS = 20;

type Work = { readonly message: Message; readonly mustSync: boolean };

export class LogThread {
  readonly #options: LogThreadOptions;
  /** Responses that wait for the next fsync, and for the one in progress. */
  #staged: Message[] = [];
  #inFlight: Message[] = [];
  #mustSync = false;
  #hasStagedVote = false;
  #isFlushingVote = false;
  /** When the fsync in progress started, in `runningMillis`; undefined if there is none. */
  #since: number | undefined;
  /**
   * Writes that wait until a snapshot is installed. If the snapshot must first wait for an earlier fsync, the snapshot
   * is at the front of this queue.
   */
  #queue: Work[] = [];
  #lastMillis = 0;
  #blocked = false;
  #stopped = false;

  constructor(options: LogThreadOptions) {
    this.#options = options;
  }

  stop(): void {
    this.#stopped = true;
  }

  /** For how long the fsync in progress has run, without pauses of the process; undefined if there is none. */
  get flushingMillis(): number | undefined {
    return this.#since === undefined ? undefined : this.#options.runningMillis() - this.#since;
  }

  /** Whether the last fsync was fast, and the one in progress is so far. */
  get isPrompt(): boolean {
    return Math.max(this.#lastMillis, this.flushingMillis ?? 0) < PROMPT_MILLIS;
  }

  /** True from a change of the term or the vote until it is durable. */
  get isStoringVote(): boolean {
    return this.#hasStagedVote || this.#isFlushingVote;
  }

  /** True while an fsync is in progress, or writes are blocked behind a snapshot. */
  get busy(): boolean {
    return this.#since !== undefined || this.#blocked;
  }

  /**
   * Stages a MsgStorageAppend. `mustSync` is true if the message has entries, a new term or a vote; its responses then
   * wait for an fsync.
   */
  append(message: Message, mustSync: boolean): void {
    if (this.#blocked) this.#queue.push({ message, mustSync });
    else if (isEmptySnapshot(message.snapshot)) this.#stage(message, mustSync);
    else {
      this.#blocked = true;
      this.#queue.push({ message, mustSync });
      if (this.#since === undefined) this.#flushThenInstall();
    }
  }

  /**
   * Starts an fsync if one is due and none is in progress. If `inline` is set, the fsync is synchronous, however slow
   * the disk is, unless a vote has to be stored too.
   */
  flush(inline: boolean): void {
    if (!this.#mustSync || this.#since !== undefined || this.#blocked || this.#stopped) return;
    this.#begin(inline || this.#prefersSync);
  }

  get #prefersSync(): boolean {
    return this.#options.isAlone() && this.#options.writer.prefersSync;
  }

  #stage(message: Message, mustSync: boolean): void {
    const state = hardStateOf(message);
    if (message.entries.length > 0 || state !== undefined)
      this.#options.writer.append(message.entries, state);
    if (state !== undefined && this.#options.votes?.stage(state) === true) this.#hasStagedVote = true;
    if (mustSync) this.#mustSync = true;
    // Responses without a write of their own wait only for earlier writes.
    if (this.#mustSync) join(this.#staged, message.responses);
    else if (this.#since !== undefined) join(this.#inFlight, message.responses);
    else this.#options.deliver(message.responses);
  }

  #begin(inline: boolean): void {
    const { writer, clock, runningMillis } = this.#options;
    const responses = this.#staged;
    this.#staged = [];
    this.#mustSync = false;
    const votes = this.#hasStagedVote ? this.#options.votes : undefined;
    this.#hasStagedVote = false;
    if (inline && votes === undefined) {
      const started = clock.now();
      let isDurable: boolean;
      try {
        isDurable = writer.tryFlushSync();
      } catch (error) {
        // The log has reported its failure, so the process will exit. Until then nothing may be acknowledged.
        if (!writer.failed) throw error;
        this.#stopped = true;
        return;
      }
      if (isDurable && (this.#options.gate?.isOpen() ?? true)) {
        this.#options.onFlushed(clock.now() - started, writer.writtenMillis);
        this.#options.deliver(responses);
        return;
      }
    }
    const since = runningMillis();
    this.#since = since;
    this.#inFlight = responses;
    this.#isFlushingVote = votes !== undefined;
    let running = votes === undefined ? 1 : 2;
    const done = (): void => {
      if (--running > 0) return;
      // The wait at the gate says nothing about the speed of the disk.
      const millis = runningMillis() - since;
      this.#whenOpen(() => this.#ended(millis));
    };
    writer.flush(done, true);
    if (votes === undefined) return;
    const { gate } = this.#options;
    if (gate === undefined) votes.flush(done);
    else gate.afterLooking(() => votes.flush(done));
  }

  #whenOpen(done: () => void): void {
    const { gate } = this.#options;
    if (gate === undefined) done();
    else gate.whenOpen(done);
  }

  #ended(millis: number): void {
    this.#lastMillis = millis;
    this.#since = undefined;
    this.#isFlushingVote = false;
    if (this.#stopped) return;
    const { writer } = this.#options;
    this.#options.onFlushed(millis, writer.writtenMillis);
    const responses = this.#inFlight;
    this.#inFlight = [];
    this.#options.deliver(responses);
    if (this.#blocked) this.#flushThenInstall();
    else if (this.#mustSync) this.#begin(this.#prefersSync);
    this.#options.onDone();
  }

  /** Makes earlier writes durable, then installs the snapshot, then stages the writes queued behind the snapshot. */
  #flushThenInstall(): void {
    if (this.#mustSync) {
      this.#begin(false);
      return;
    }
    const first = this.#queue.shift();
    assert(first !== undefined, "the snapshot is at the front of the queue");
    assert(this.#since === undefined, "a snapshot is installed only after all earlier writes are flushed");
    this.#options.install(first.message.snapshot!, () => {
      if (this.#stopped) return;
      this.#blocked = false;
      this.#stage(first.message, true);
      const rest = this.#queue;
      this.#queue = [];
      for (const { message, mustSync } of rest) this.append(message, mustSync);
      this.flush(false);
      this.#options.onDone();
    });
  }
}

/** A MsgStorageAppend carries an unchanged hard state as zeros. */
function hardStateOf({ term, vote, commit }: Message): HardState | undefined {
  const state = newHardState(term, vote, commit);
  return isEmptyHardState(state) ? undefined : state;
}

/**
 * Adds responses to `list`, and removes the earlier responses that they supersede. Otherwise raft would log every
 * repeated response about durable entries: hundreds of lines per second under load.
 */
function join(list: Message[], responses: readonly Message[]): void {
  for (let i = 0; i < responses.length; i++) {
    const next = responses[i]!;
    const known = list.findIndex((earlier) => covers(next, earlier) || isRepeated(next, earlier));
    if (known >= 0) list.splice(known, 1);
    list.push(next);
  }
}

/** Only the newest rejection or pre-vote matters, and a stalled disk must not collect one for each request. */
function isRepeated(next: Message, earlier: Message): boolean {
  if (next.type !== earlier.type || next.to !== earlier.to) return false;
  return (
    next.type === MessageType.MsgPreVoteResp ||
    (next.type === MessageType.MsgAppResp && next.reject && earlier.reject)
  );
}
