// Follows leadership transfers: whether one is under way, and whether an operator has chosen this leader. Raft does not
// know why a transfer happens, so a Cairn leader marks the MsgTimeoutNow of those that it has decided on by itself.
import type { MemberId } from "../../base/brand.ts";
import { equalBytes, utf8ToBytes } from "../../base/bytes.ts";
import { isTransferRequest } from "../../core/raft/election.ts";
import { type Message, MessageType, NONE } from "../../core/raft/message.ts";
import type { Clock } from "../../ports/clock.ts";

/** etcd ignores the context of a MsgTimeoutNow. */
const AUTOMATIC = utf8ToBytes("Automatic");
/** For how long a leader that an operator has chosen stays, even if it is slow. */
const CHOICE_MILLIS = 120_000;

export class HandOver {
  readonly #clock: Pick<Clock, "now">;
  readonly #electionMillis: number;
  #endsAt = Number.NEGATIVE_INFINITY;
  /** The target of the current transfer, if an operator has requested it. */
  operatorsTarget: MemberId = NONE;
  #choice = { term: 0, at: 0 };

  constructor(clock: Pick<Clock, "now">, electionMillis: number) {
    this.#clock = clock;
    this.#electionMillis = electionMillis;
  }

  /** True while a missing leader only means that the successor is collecting its votes. */
  get isUnderWay(): boolean {
    return this.#clock.now() < this.#endsAt;
  }

  /** Records that an operator wants this member to lead in `term`. */
  choose(term: number): void {
    this.#choice = { term, at: this.#clock.now() };
  }

  isChosen(term: number): boolean {
    return term === this.#choice.term && this.#clock.now() - this.#choice.at < CHOICE_MILLIS;
  }

  /** Call before raft handles `message`, with the term at that time. */
  received(message: Message, term: number): void {
    if (message.term < term) return;
    if (message.type === MessageType.MsgTimeoutNow) {
      if (!equalBytes(message.context, AUTOMATIC)) this.choose(message.term + 1);
    } else if (message.type !== MessageType.MsgVote || !isTransferRequest(message)) return;
    this.#begin();
  }

  /** Returns the MsgTimeoutNow to send. */
  marked(message: Message): Message {
    this.#begin();
    return message.to === this.operatorsTarget ? message : { ...message, context: AUTOMATIC };
  }

  #begin(): void {
    this.#endsAt = this.#clock.now() + this.#electionMillis;
  }
}
