// Sends a read to a second member if the first member does not respond, and uses whichever response arrives first. The
// first call keeps running, and a response that is arriving is not requested again. Never use this for a write.
import { Code, errors } from "../../base/errors.ts";
import { STALL_SAMPLES } from "../../node/net/stall.ts";
import type { RpcError } from "../errors.ts";
import { type Call, type CallSettings, startUnary } from "./call.ts";
import type { Channel } from "./channel.ts";
import type { Connection } from "./connection.ts";
import type { Session } from "./http2/session.ts";
import { isMemberRefusal } from "./repetition.ts";

/** The delay before each hedged request is the smaller of WAIT_MILLIS_MAX and WAIT_SHARE of the read's timeout. */
const WAIT_MILLIS_MAX = 1000;
const WAIT_SHARE = 1 / 4;
/** Enough to reach a working member in a cluster of five, while bounding the extra load of an expensive read. */
const COPIES_MAX = 3;

type Copy = { readonly connection: Connection; readonly session: Session | undefined; readonly call: Call };
type Outcome = { readonly connection: Connection; readonly result: Uint8Array | RpcError };

export class HedgedRead {
  /** When progress is sampled next. */
  deadline = 0;
  /** When the next hedged request is due. */
  #dueAt: number;
  readonly outcome: Promise<Outcome>;
  readonly #channel: Channel;
  readonly #first: Connection;
  readonly #settings: CallSettings;
  readonly #request: Uint8Array;
  readonly #waitMillis: number;
  readonly #copies: Copy[] = [];
  #failure: Outcome | undefined;
  /** Undefined once the read has ended. */
  #resolve: ((outcome: Outcome) => void) | undefined;

  constructor(channel: Channel, first: Connection, settings: CallSettings, request: Uint8Array) {
    this.#channel = channel;
    this.#first = first;
    this.#settings = settings;
    this.#request = request;
    const left = settings.deadline - first.clock.now();
    this.#waitMillis = Math.max(1, Math.min(WAIT_MILLIS_MAX, left * WAIT_SHARE));
    this.#dueAt = first.clock.now() + this.#waitMillis;
    this.outcome = new Promise((resolve) => {
      this.#resolve = resolve;
    });
    this.#send(first);
    this.#wait();
  }

  /** Called by the first connection's timer. */
  expire(): void {
    this.cancel();
    const now = this.#first.clock.now();
    for (const { call } of this.#copies)
      this.#dueAt = Math.max(this.#dueAt, call.sampleProgress() + this.#waitMillis);
    if (now >= this.#dueAt) {
      this.#dueAt = now + this.#waitMillis;
      const other = this.#channel.pickOther(this.#copies.map(({ session }) => session));
      if (other === undefined) this.#first.tryOtherAddresses();
      else this.#send(other);
    }
    this.#wait();
  }

  /** Stops sending hedged requests. */
  cancel(): void {
    this.#first.calls.delete(this, undefined);
  }

  #wait(): void {
    if (this.#resolve === undefined || this.#copies.length >= COPIES_MAX) return;
    this.deadline = Math.min(this.#dueAt, this.#first.clock.now() + this.#waitMillis / STALL_SAMPLES);
    this.#first.calls.add(this, undefined);
  }

  #send(connection: Connection): void {
    const index = this.#copies.length;
    const { session } = connection;
    const ended = (result: Uint8Array | RpcError): void => this.#ended(index, { connection, result });
    const { stallMillis } = this.#settings;
    // Progress may have kept the first call alive beyond the original deadline.
    const settings =
      index === 0 || stallMillis === undefined
        ? this.#settings
        : { ...this.#settings, deadline: connection.clock.now() + stallMillis };
    const call = startUnary(connection, settings, this.#request, { resolve: ended, reject: ended });
    this.#copies.push({ connection, session, call });
  }

  #ended(index: number, outcome: Outcome): void {
    const resolve = this.#resolve;
    if (resolve === undefined) return;
    if (isFailureOfMember(outcome.result)) {
      // The first member's failure ends the read, unless the response of another member is arriving.
      if (index === 0) this.#failure = outcome;
      if (this.#failure === undefined) return;
      if (this.#copies.some(({ call }) => call.isReceiving)) return;
      if (index > 0) {
        this.#ended(0, this.#failure);
        return;
      }
    }
    this.#resolve = undefined;
    this.cancel();
    for (const [at, { connection, session, call }] of this.#copies.entries()) {
      call.cancel();
      if (at < index && connection.session === session) connection.avoid();
    }
    resolve(outcome);
  }
}

/** True if the failure is specific to this member, so another may still succeed. */
function isFailureOfMember(result: Uint8Array | RpcError): boolean {
  if (result instanceof Uint8Array) return false;
  if (isMemberRefusal(result) || result.is(errors.tooManyRequests)) return true;
  return [Code.Unavailable, Code.DeadlineExceeded, Code.Canceled].some((code) => code === result.code);
}
