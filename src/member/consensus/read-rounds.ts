// Linearizable reads: requests a read index from raft, one round at a time, and releases the waiting reads
// when that index is applied. All reads that wait when a round starts share its index; later reads wait for
// the next round. Like etcd's linearizableReadLoop, but driven by the engine's turns. After an outage one round
// has all reads that have waited, so they are answered in slices.

import { assert } from "../../base/assert.ts";
import type { MemberId } from "../../base/brand.ts";
import { type EtcdError, errors } from "../../base/errors.ts";
import type { OnLimit } from "../../base/limits.ts";
import { NONE } from "../../core/raft/message.ts";
import type { ReadState } from "../../core/raft/read-queue.ts";
import type { Logger } from "../../ports/logger.ts";
import { type QueueClock, WaitQueue } from "../../ports/wait-queue.ts";

/** etcd's readIndexRetryTime. */
const RETRY_MILLIS = 500;
/** Reads that may wait at the same time. Further ones fail with etcd's "too many requests". */
const READERS_MAX = 200_000;
const CONTEXT_BYTES = 8;

export type ReadRoundsOptions = {
  readonly clock: QueueClock;
  readonly logger: Logger;
  /** Returns an id that is unique among the members of the cluster. The leader distinguishes requests by these ids. */
  readonly nextId: () => bigint;
  /** A read fails if it gets no read index within this time. */
  readonly timeoutMillis: number;
  readonly onLimit?: OnLimit;
  /** Requests a read index from raft. The response, if one arrives, is a read state with the same context. */
  readonly ask: (context: Uint8Array) => void;
  /** The last entry that this member has applied. */
  readonly appliedIndex: () => number;
  /** Called when the last read of a round times out, or a response arrives after its round has ended (etcd's slow_read_indexes). */
  readonly onSlow: () => void;
  /** Called when a round must be repeated because a leader is new or back (etcd's read_indexes_failed). */
  readonly onFailed: () => void;
};

type Reader = {
  readonly ready: () => void;
  readonly failed: (error: EtcdError) => void;
  /** Reads are numbered in the order of their arrival. */
  readonly number: number;
};

type Round = {
  readonly ids: Set<bigint>;
  /** The number of the last read that began before this round. Its index is valid for all reads up to that one. */
  readonly last: number;
  /** The leader that was asked; NONE while there is none. */
  leader: MemberId;
  askedAt: number;
};
type Confirmed = { readonly index: number; readonly at: number; readonly last: number };

export class ReadRounds {
  readonly #options: ReadRoundsOptions;
  readonly #readers: WaitQueue<Reader>;
  #added = 0;
  #round: Round | undefined;
  /** The rounds whose index is known but not applied yet, oldest first. */
  #confirmed: Confirmed[] = [];
  #term = 0;
  #hasHadLeader = false;

  constructor(options: ReadRoundsOptions) {
    this.#options = options;
    this.#readers = new WaitQueue("linearizableReads", options.clock, {
      itemsMax: READERS_MAX,
      ready: (reader) => reader.ready(),
      failed: (reader, error) => reader.failed(error),
    });
  }

  add(ready: () => void, failed: (error: EtcdError) => void): void {
    const { clock, timeoutMillis, onLimit } = this.#options;
    const reader = { ready, failed, number: ++this.#added };
    if (this.#readers.add(reader, clock.now() + timeoutMillis) !== undefined) return;
    this.#added--;
    onLimit?.("pending-reads");
    failed(errors.tooManyRequests);
  }

  /** Starts a round for all waiting reads, when none is in progress. */
  begin(leader: MemberId): void {
    const last = this.#added;
    if (this.#readers.first === undefined || this.#round !== undefined) return;
    if (this.#confirmed.at(-1)?.last === last) return;
    this.#round = { ids: new Set<bigint>(), last, leader, askedAt: 0 };
    this.#ask(this.#round);
  }

  /**
   * Sends the current round to the new leader. etcd fails these reads, but any read index that was requested after a read
   * began is valid for it, and a change of leader should cost no request.
   */
  leaderKnown(leader: MemberId): void {
    const round = this.#round;
    const isFirst = !this.#hasHadLeader;
    this.#hasHadLeader ||= leader !== NONE;
    if (round === undefined) return;
    const isNew = round.leader !== leader;
    round.leader = leader;
    if (leader === NONE) return;
    // etcd serves no read before its first leader.
    if (isNew && !isFirst) this.#options.onFailed();
    this.#ask(round);
  }

  /**
   * A read index may be an entry that the old leader has only announced, and that
   * is now lost. An idle cluster would never reach it, so these reads begin again. Returns true if there are any.
   */
  repeatInNewTerm(term: number, committed: number): boolean {
    if (term === this.#term) return false;
    this.#term = term;
    const before = this.#confirmed.length;
    this.#confirmed = this.#confirmed.filter(({ index }) => index <= committed);
    return this.#confirmed.length < before;
  }

  get hasReadyReads(): boolean {
    return this.#readers.hasDue;
  }

  /** For how long the oldest read with a read index has been waiting for that index to be applied; 0 if there is none. */
  get lagMillis(): number {
    const oldest = this.#confirmed[0];
    return oldest === undefined ? 0 : this.#options.clock.now() - oldest.at;
  }

  received({ index, requestContext }: ReadState, applied: number): void {
    const round = this.#round;
    if (round === undefined || !round.ids.has(idOf(requestContext))) {
      this.#options.onSlow();
      this.#options.logger.warn(
        "ignored out-of-date read index response; local node read indexes queueing up and waiting to be in sync with leader",
        { "received-request-id": idOf(requestContext) },
      );
      return;
    }
    this.#round = undefined;
    this.#confirmed.push({ index, at: this.#options.clock.now(), last: round.last });
    this.applied(applied);
  }

  /** Called when all entries up to `index` have been applied locally. */
  applied(index: number): void {
    if (this.#confirmed.length === 0) return;
    const count = this.#confirmed.findLastIndex((each) => each.index <= index) + 1;
    const newest = this.#confirmed.splice(0, count).at(-1);
    assert((newest?.index ?? 0) <= this.#options.appliedIndex(), "a read waits until its index is applied");
    const last = newest?.last ?? 0;
    this.#readers.release(({ number }) => number <= last);
  }

  /** Releases all reads. Used when this member needs no quorum to prove that its state is current. */
  releaseAll(): void {
    this.#endRounds();
    this.#readers.release();
  }

  failAll(error: EtcdError): void {
    this.#endRounds();
    this.#readers.fail(error);
  }

  stop(): void {
    this.#endRounds();
    this.#readers.stop();
  }

  /** Retries an overdue read index request, and fails reads that are past their deadline. */
  tick(): void {
    if (this.#readers.size === 0) return;
    const now = this.#options.clock.now();
    this.#expire(now);
    const round = this.#round;
    if (round === undefined || now < round.askedAt + RETRY_MILLIS) return;
    this.#options.logger.warn("waiting for ReadIndex response took too long, retrying", {
      "sent-request-id": [...round.ids].at(-1),
      "retry-timeout": "500ms",
    });
    this.#ask(round);
  }

  #ask(round: Round): void {
    const { clock, nextId, ask } = this.#options;
    const id = nextId();
    round.ids.add(id);
    round.askedAt = clock.now();
    const context = new Uint8Array(CONTEXT_BYTES);
    new DataView(context.buffer).setBigUint64(0, id);
    ask(context);
  }

  #expire(now: number): void {
    if (!this.#readers.expire(now)) return;
    const oldest = this.#readers.first?.number ?? Number.POSITIVE_INFINITY;
    this.#confirmed = this.#confirmed.filter(({ last }) => last >= oldest);
    if (this.#round !== undefined && this.#round.last < oldest) {
      this.#round = undefined;
      this.#options.onSlow();
    }
    this.#options.logger.warn(
      "timed out waiting for read index response (local node might have slow network)",
      { timeout: `${this.#options.timeoutMillis / 1000}s` },
    );
  }

  #endRounds(): void {
    this.#confirmed = [];
    this.#round = undefined;
  }
}

function idOf(context: Uint8Array): bigint {
  if (context.length !== CONTEXT_BYTES) return 0n;
  return new DataView(context.buffer, context.byteOffset, CONTEXT_BYTES).getBigUint64(0);
}
