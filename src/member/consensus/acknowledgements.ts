// Suppresses a follower's repeated acknowledgements. A leader announces each commit with an empty MsgApp, and raft
// responds with an index that it has already acknowledged; with sequential puts these are half of a follower's
// messages. That response is dropped if all of its entries are committed. Any other repetition is only delayed, so that
// the next entry's acknowledgement can replace it: the leader may be asking because it has missed the first response.
import { type Message, MessageType } from "../../core/raft/message.ts";
import type { Clock } from "../../ports/clock.ts";

/**
 * This delay only affects a leader that has missed a message. A shorter delay would fire the timer too often on a busy
 * follower.
 */
const REPETITION_WAIT_MILLIS = 40;

export class Acknowledgements {
  readonly #clock: Clock;
  readonly #send: (message: Message) => void;
  #last: Message | undefined;
  #repetition: Message | undefined;
  /** The acknowledged index when the timer started; undefined if no timer is running. */
  #waitingAt: number | undefined;
  /** The index of the last MsgApp, if that did nothing but announce a flush, or the commit of this index. */
  #announced: number | undefined;
  /** The last announced flush, until the notice of its commit arrives. */
  #leaderFlushed: number | undefined;

  /** `send` is called with a delayed acknowledgement if no newer one has replaced it. */
  constructor(clock: Clock, send: (message: Message) => void) {
    this.#clock = clock;
    this.#send = send;
  }

  /** Call before raft handles `message`, with the commit index at that time. */
  received({ type, entries, index, commit, leaderFlushed }: Message, committedIndex: number): void {
    if (type !== MessageType.MsgApp) return;
    // This member may have committed the entry early, after the leader has announced its flush.
    const isNewCommit = index === commit && (commit > committedIndex || commit === this.#leaderFlushed);
    if (leaderFlushed > 0 || isNewCommit) this.#leaderFlushed = leaderFlushed || undefined;
    const isAnnouncement = entries.length === 0 && (isNewCommit || leaderFlushed > 0);
    this.#announced = isAnnouncement ? index : undefined;
  }

  /** True when the response must be sent now. Otherwise this object sends it later, unless it is not needed. */
  shouldSendNow(response: Message): boolean {
    if (response.type !== MessageType.MsgAppResp) return true;
    const last = this.#last;
    this.#repetition = undefined;
    this.#last = response;
    if (last === undefined || !covers(response, last) || response.index > last.index) return true;
    // No write waits for this response. A leader that has missed the first one asks again after its next heartbeat.
    if (response.index === this.#announced) return false;
    this.#repetition = response;
    if (this.#waitingAt === undefined) this.#wait(response);
    return false;
  }

  #wait({ index }: Message): void {
    this.#waitingAt = index;
    this.#clock.after(REPETITION_WAIT_MILLIS, this.#sendRepetition);
  }

  /** One timer serves all repeated acknowledgements. While new entries keep arriving, the timer sends nothing. */
  readonly #sendRepetition = (): void => {
    const repetition = this.#repetition;
    if (repetition !== undefined && repetition.index !== this.#waitingAt) {
      this.#wait(repetition);
      return;
    }
    this.#waitingAt = undefined;
    this.#repetition = undefined;
    if (repetition !== undefined) this.#send(repetition);
  };
}

/**
 * Whether `next` acknowledges everything that `last` does, to the same receiver, so that `last` need not be
 * sent.
 */
export function covers(next: Message, last: Message): boolean {
  return (
    (next.type === MessageType.MsgAppResp || next.type === MessageType.MsgStorageAppendResp) &&
    next.type === last.type &&
    next.to === last.to &&
    next.term === last.term &&
    !next.reject &&
    !last.reject &&
    last.snapshot === undefined &&
    next.index >= last.index
  );
}
