// Linearizable reads: requests a read index from raft, one round at a time, and releases the waiting reads
// when that index is applied. All reads that wait when a round starts share its index; later reads wait for
// the next round. Like etcd's linearizableReadLoop, but driven by the engine's turns. After an outage one round
// has all reads that have waited, so they are answered in slices.

import type { MemberId } from "../../base/brand.ts";
import { type EtcdError, errors } from "../../base/errors.ts";
import type { OnLimit } from "../../base/limits.ts";
import { TurnTime } from "../../base/turn-time.ts";
import { NONE } from "../../core/raft/message.ts";
import type { ReadState } from "../../core/raft/read-queue.ts";
import type { Clock } from "../../ports/clock.ts";
import type { Logger } from "../../ports/logger.ts";

/** etcd's readIndexRetryTime. */
const RETRY_MILLIS = 500;
/** Reads that may wait at the same time. Further ones fail with etcd's "too many requests". */
const READERS_MAX = 200_000;
const CONTEXT_BYTES = 8;
/** A little longer than a turn of the fair queue, so that reads which need more time reach that queue, and share it fairly. */
const RELEASE_MILLIS = 10;

export type ReadRoundsOptions = {
  readonly clock: Pick<Clock, "now" | "endOfTurn" | "lastOfTurn">;
  readonly logger: Logger;
  /** Returns an id that is unique among the members of the cluster. The leader distinguishes requests by these ids. */
  readonly nextId: () => bigint;
  /** A read fails if it gets no read index within this time. */
  readonly timeoutMillis: number;
  readonly onLimit?: OnLimit;
  /** Requests a read index from raft. The response, if one arrives, is a read state with the same context. */
  readonly ask: (context: Uint8Array) => void;
  /** Called when the last read of a round times out, or a response arrives after its round has ended (etcd's slow_read_indexes). */
  readonly onSlow: () => void;
  /** Called when a round must be repeated because a leader is new or back (etcd's read_indexes_failed). */
  readonly onFailed: () => void;
};

type Reader = {
  readonly ready: () => void;
  readonly failed: (error: EtcdError) => void;
  readonly deadline: number;
};

type Round = {
  readonly ids: Set<bigint>;
  readonly readers: Reader[];
  /** The leader that was asked; NONE while there is none. */
  leader: MemberId;
  askedAt: number;
};
type Confirmed = { readonly index: number; readonly at: number; readonly readers: readonly Reader[] };

/** Reads that wait only for their slice. With an `error`, they fail. */
type Due = { readonly readers: readonly Reader[]; next: number; error: EtcdError | undefined };

export class ReadRounds {
  readonly #options: ReadRoundsOptions;
  /** Reads for the next round, by ascending deadline. */
  #waiting: Reader[] = [];
  #round: Round | undefined;
  /** Reads whose index is known but not applied yet. */
  #confirmed: Confirmed[] = [];
  readonly #due: Due[] = [];
  readonly #turn: TurnTime;
  /** True while due reads are being answered, or wait for a later turn. */
  #isAnswering = false;
  /** All waiting reads, in any stage. */
  #size = 0;
  #term = 0;
  #hasHadLeader = false;

  constructor(options: ReadRoundsOptions) {
    this.#options = options;
    this.#turn = new TurnTime(options.clock, RELEASE_MILLIS);
  }

  add(ready: () => void, failed: (error: EtcdError) => void): void {
    if (this.#size >= READERS_MAX) {
      this.#options.onLimit?.("pending-reads");
      failed(errors.tooManyRequests);
      return;
    }
    this.#size++;
    const deadline = this.#options.clock.now() + this.#options.timeoutMillis;
    this.#waiting.push({ ready, failed, deadline });
  }

  /** Starts a round for all waiting reads, when none is in progress. */
  begin(leader: MemberId): void {
    if (this.#waiting.length === 0 || this.#round !== undefined) return;
    const round = { ids: new Set<bigint>(), readers: this.#waiting, leader, askedAt: 0 };
    this.#waiting = [];
    this.#round = round;
    this.#ask(round);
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
    const doubtful = this.#confirmed.filter(({ index }) => index > committed);
    this.#confirmed = this.#confirmed.filter(({ index }) => index <= committed);
    this.#waiting = [...doubtful.flatMap(({ readers }) => readers), ...this.#waiting].sort(
      (a, b) => a.deadline - b.deadline,
    );
    return doubtful.length > 0;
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
    this.#confirmed.push({ index, at: this.#options.clock.now(), readers: round.readers });
    this.applied(applied);
  }

  /** Called when all entries up to `index` have been applied locally. */
  applied(index: number): void {
    if (this.#confirmed.length === 0) return;
    const confirmed = this.#confirmed;
    this.#confirmed = [];
    for (const each of confirmed) {
      if (each.index > index) this.#confirmed.push(each);
      else this.#answer(each.readers);
    }
  }

  /** Releases all reads. Used when this member needs no quorum to prove that its state is current. */
  releaseAll(): void {
    this.#answer(this.#takeAll());
  }

  failAll(error: EtcdError): void {
    for (const due of this.#due) due.error ??= error;
    this.#answer(this.#takeAll(), error);
  }

  /** Fails all reads before it returns, because a member that stops may get no further turn. */
  stop(): void {
    this.failAll(errors.stopped);
    while (this.#due.length > 0) this.#answerNext();
  }

  /** Retries an overdue read index request, and fails reads that are past their deadline. */
  tick(): void {
    if (this.#size === 0) return;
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
    const late: Reader[] = [];
    const inTime = (readers: readonly Reader[]): Reader[] => {
      if (readers[0] === undefined || readers[0].deadline > now) return readers as Reader[];
      for (const reader of readers) if (reader.deadline <= now) late.push(reader);
      return readers.filter((reader) => reader.deadline > now);
    };
    this.#waiting = inTime(this.#waiting);
    const round = this.#round;
    if (round !== undefined) {
      const readers = inTime(round.readers);
      if (readers.length === 0) this.#options.onSlow();
      if (readers !== round.readers) this.#round = readers.length === 0 ? undefined : { ...round, readers };
    }
    this.#confirmed = this.#confirmed
      .map((each) => ({ ...each, readers: inTime(each.readers) }))
      .filter(({ readers }) => readers.length > 0);
    if (late.length === 0) return;
    this.#options.logger.warn(
      "timed out waiting for read index response (local node might have slow network)",
      { timeout: `${this.#options.timeoutMillis / 1000}s` },
    );
    this.#answer(late, errors.timeout);
  }

  #takeAll(): Reader[] {
    const readers = this.#confirmed.flatMap((each) => [...each.readers]);
    for (const reader of this.#round?.readers ?? []) readers.push(reader);
    for (const reader of this.#waiting) readers.push(reader);
    this.#confirmed = [];
    this.#round = undefined;
    this.#waiting = [];
    return readers;
  }

  #answer(readers: readonly Reader[], error?: EtcdError): void {
    if (readers.length === 0) return;
    this.#due.push({ readers, next: 0, error });
    if (!this.#isAnswering) this.#answerSlice();
  }

  readonly #answerSlice = (): void => {
    this.#isAnswering = true;
    try {
      while (this.#due.length > 0) {
        this.#answerNext();
        if (this.#due.length > 0 && !this.#turn.hasLeft()) break;
      }
    } finally {
      this.#isAnswering = this.#due.length > 0;
      if (this.#isAnswering) this.#options.clock.endOfTurn(this.#answerSlice);
    }
  };

  #answerNext(): void {
    const due = this.#due[0]!;
    const reader = due.readers[due.next++]!;
    if (due.next === due.readers.length) this.#due.shift();
    this.#size--;
    if (due.error === undefined) reader.ready();
    else reader.failed(due.error);
  }
}

function idOf(context: Uint8Array): bigint {
  if (context.length !== CONTEXT_BYTES) return 0n;
  return new DataView(context.buffer, context.byteOffset, CONTEXT_BYTES).getBigUint64(0);
}
