// One request on its way from the transport to its handler. Every stage and the handler ask this object what the
// request says, whose it is and how long it may wait, so they cannot disagree.
import { must } from "../base/assert.ts";
import { copyBytes } from "../base/bytes.ts";
import type { Pace, Steps } from "../base/pace.ts";
import type { Method, ServerCall } from "../ports/call.ts";
import {
  createTxnRequest,
  decodeTxnRequest,
  readTxnRequest,
  type TxnRequest,
} from "../wire/generated/etcdserverpb.ts";
import { Reader } from "../wire/reader.ts";

export type Rpc = {
  /** Such as "/etcdserverpb.KV/Range". */
  readonly path: string;
  readonly kind: Method["kind"];
  /** The request timeout. */
  readonly timeoutMillis: number;
};

export interface DecodeListener {
  /** Called once, when the request is first decoded. `request.decode` then returns that message at no cost. */
  decoded(request: Request): void;
}

export class Request<Route extends Rpc = Rpc> {
  readonly call: ServerCall;
  readonly rpc: Route;
  /** In monotonic milliseconds (Clock.now). */
  readonly arrived: number;
  /** The length of the message in bytes. */
  readonly size: number;
  /** The index of the next stage. Only the pipeline changes this field. */
  stage = 0;
  trace: DecodeListener | undefined = undefined;
  /** The bytes stay valid while this is set, because a request that is refused undecoded must be described too. */
  audit: DecodeListener | undefined = undefined;
  #bytes: Uint8Array | undefined;
  #isRetained = false;
  #decoder: unknown = undefined;
  #message: unknown = undefined;

  /** `bytes` is borrowed until `release`. It is empty for a bidirectional stream, whose handler reads the messages. */
  constructor(call: ServerCall, rpc: Route, bytes: Uint8Array, arrived: number) {
    this.call = call;
    this.rpc = rpc;
    this.#bytes = bytes;
    this.arrived = arrived;
    this.size = bytes.length;
  }

  /** The client whose share of each queue this request uses. */
  get owner(): string {
    return this.call.peer.owner;
  }

  /** Valid until the handler returns, unless the request is retained. */
  get bytes(): Uint8Array {
    return must(this.#bytes, "a request that is read in a later turn has been retained");
  }

  /** Keeps the bytes beyond this turn, with at most one copy. A message that was decoded before still borrows its bytes. */
  retain(): this {
    if (this.#isRetained) return this;
    this.#bytes = copyBytes(this.bytes);
    this.#isRetained = true;
    this.dropDecoded();
    return this;
  }

  /** Called before the transport reuses its buffer. */
  release(): void {
    if (this.audit !== undefined) this.retain();
    if (this.#isRetained) return;
    this.#bytes = undefined;
    this.dropDecoded();
  }

  /** Returns the message, which all readers share. `decoder` is the RPC's generated one. Throws a DecodeError. */
  decode<Message>(decoder: (bytes: Uint8Array) => Message): Message {
    if (this.#decoder !== decoder) this.#keep(decoder, decoder(this.bytes));
    return this.#message as Message;
  }

  /** Like `decode`, for a transaction, which could take 100 ms in one step. */
  *decodeTxnInSteps(pace: Pace): Steps<TxnRequest> {
    if (this.#decoder !== decodeTxnRequest) {
      const reader = new Reader(this.bytes, 0, this.bytes.length);
      this.#keep(decodeTxnRequest, yield* reader.readInSteps(readTxnRequest, createTxnRequest(), pace));
    }
    return this.#message as TxnRequest;
  }

  /** Call before a long wait, because a decoded transaction can take fifty times the memory of its bytes. */
  dropDecoded(): void {
    this.#decoder = undefined;
    this.#message = undefined;
  }

  #keep(decoder: unknown, message: unknown): void {
    this.#decoder = decoder;
    this.#message = message;
    const { trace, audit } = this;
    this.trace = undefined;
    this.audit = undefined;
    trace?.decoded(this);
    audit?.decoded(this);
  }
}
