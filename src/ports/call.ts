// One RPC, independent of its transport. Methods receive the bytes of a request and respond through the call,
// immediately or later; no promises are used.
//
// Ownership of bytes: a message passed to a handler is a view of the socket's buffer, valid until the handler returns.
// Bytes passed to `send` belong to the call from then on. Bytes passed to `sendCopy` may be reused immediately.

import type { Cancellation } from "../base/cancellation.ts";
import type { EtcdError } from "../base/errors.ts";
import { withoutPort } from "../base/host-port.ts";
import type { TxnRequest } from "../wire/generated/etcdserverpb.ts";

/** The user for whom a call is made (etcd's AuthInfo). */
export type Caller = {
  readonly name: string;
  /** The auth revision at which the credentials were checked. */
  readonly revision: number;
  /** Set if the credentials are invalid. Every permission check then returns this error. */
  readonly refusal: EtcdError | undefined;
  /** When a signed token expires, in milliseconds since 1970; Infinity for all other credentials. */
  readonly expiresAt: number;
};

/** The anonymous caller: used for calls without credentials, and for all calls while authentication is disabled. */
export const NOBODY: Caller = Object.freeze({
  name: "",
  revision: 0,
  refusal: undefined,
  expiresAt: Number.POSITIVE_INFINITY,
});

/** Produces one large message in parts, so that it is never in memory as a whole. */
export interface MessageSource {
  /** The message's length in bytes, known before the first part. */
  readonly totalBytes: number;
  /**
   * Returns the next part, which is about `bytesMax` long and never empty. If no part is ready, returns undefined and
   * calls `wake` later. The parts must add up to totalBytes. Returning an EtcdError resets the stream, because the
   * message's length has already been sent.
   */
  next(bytesMax: number, wake: () => void): Uint8Array | EtcdError | undefined;
  /** Called once, when everything is sent or the call has ended. Release pinned revisions here. */
  release(): void;
}

/**
 * The real client of a call that the gateway makes on its behalf. As in etcd, its certificate grants
 * no permissions through the gateway.
 */
export type Relay = {
  readonly via: "gateway" | "websocket";
  readonly address: string;
  readonly commonName: string | undefined;
  readonly userAgent: string;
};

/** Is told what becomes of a proposal, even if its caller no longer waits. */
export interface WriteObserver {
  proposed(): void;
  /** Called while the apply context still describes the entry. Without a response, the entry has changed nothing. */
  applied(result: {
    readonly op: string;
    readonly response: object | undefined;
    readonly error: EtcdError | undefined;
  }): void;
}

/** Follows one call for the audit log or a trace. It must never affect the call. */
export interface CallObserver extends WriteObserver {
  /** Called before the first byte of a response is sent, and possibly before later messages. */
  responding(): void;
  /** A read-only transaction is about to respond with the results of this branch. */
  branchRead(txn: TxnRequest, succeeded: boolean): void;
  /** The response is about to name these keys, which the request does not. */
  keysListed(keys: readonly Uint8Array[]): void;
  /** A stream has created the watcher with the given id, or has refused it for the given reason. */
  watched(key: Uint8Array, rangeEnd: Uint8Array, startRevision: number, outcome: bigint | EtcdError): void;
  /** A watcher gets no more events, while its stream goes on. */
  unwatched(id: bigint): void;
  /** A stream is about to renew a lease, or has refused to. */
  renewing(lease: bigint, refusal: EtcdError | undefined): void;
  /** Called once, however the call ends. */
  ended(error: EtcdError | undefined): void;
}

/** A call's place in the account of overload (service/admission/overload.ts). */
export interface Ticket {
  /** Whether a queue should reject the request instead of beginning it. */
  isLate(now: number): boolean;
  /** Called once, however the call ends. */
  ended(error: EtcdError | undefined): void;
}

/** The remote side of a call's connection. */
export interface CallPeer {
  /** Remote address as etcd logs it (`127.0.0.1:53412`, or `@` for a unix socket). */
  readonly remoteAddress: string;
  /**
   * The common name of the verified client certificate. Undefined if there is no certificate, and "" if the certificate
   * has no common name.
   */
  readonly commonName: string | undefined;
  /** The client as `clientOf` names it. Owners take turns in every queue of requests. */
  readonly owner: string;
  readonly relay?: Relay | undefined;
  /**
   * Handles an exception by closing the connection, or rethrows the exception if it is fatal. Undefined if the call has
   * no connection.
   */
  readonly onException?: ((error: unknown) => void) | undefined;
}

/**
 * Identifies a client by its certificate name and host. The port is omitted, so that opening more connections does not
 * give a client more time.
 */
export function clientOf({
  remoteAddress,
  commonName,
}: Pick<CallPeer, "remoteAddress" | "commonName">): string {
  const host = withoutPort(remoteAddress);
  return commonName ? `${commonName}@${host}` : host;
}

export interface ServerCall {
  /**
   * First value of a metadata key (lower case), or undefined. Binary (`-bin`) values come decoded as latin1.
   */
  metadata(name: string): string | undefined;
  readonly peer: CallPeer;
  /**
   * The authenticated user. Set before the method is called, if authentication is enabled. Methods should read the
   * caller through member/requests/callers.ts, which refreshes it when users or roles change.
   */
  caller: Caller | undefined;
  /** Set before the method is called, if the call is audited or traced. */
  observer?: CallObserver | undefined;
  /** Set before the method is called, if it reads or writes keys. */
  ticket?: Ticket | undefined;
  /**
   * Set if the Lock or Election service makes this call on behalf of a client. A cleanup removes what another call has
   * written, and is not refused for the member's load or health.
   */
  readonly inner?: "request" | "cleanup" | undefined;
  /** When the headers arrived, in monotonic milliseconds, if the request may have come much later. */
  readonly started?: number | undefined;
  /** The call's deadline in monotonic milliseconds (Clock.now), or Infinity. */
  readonly deadline: number;
  /** True after cancellation, deadline, reset or loss of the connection. Later sends are ignored. */
  readonly done: boolean;

  /** Sends one message. The bytes belong to the call from then on. */
  send(message: Uint8Array): void;
  /** Sends one message and copies its bytes before returning, for scratch buffers. */
  sendCopy(message: Uint8Array): void;
  /** Sends one message whose parts are read from `source` as fast as the peer receives them. */
  sendFrom(source: MessageSource): void;
  /**
   * Sends one message made of `head`, which is copied, and `tail`, which is shared and must never change. For
   * watch responses, whose event bytes go to many watchers. A very long tail comes in parts.
   */
  sendShared(head: Uint8Array, tail: Uint8Array | readonly Uint8Array[]): void;
  /** Bytes accepted by send that are still waiting for flow control or the socket. */
  readonly bufferedBytes: number;
  /**
   * An upper bound on the bytes that the socket has not accepted yet: bufferedBytes plus the data queued on the
   * connection.
   */
  readonly unsentBytes: number;
  /**
   * Called each time bufferedBytes falls back below the call's low-water mark (64 KiB). At most one listener.
   */
  onDrain: (() => void) | undefined;
  /**
   * Canceled when the call is over, however it has ended, and possibly from within `end` or `fail`. Reading this
   * allocates, so leave it alone on the path of a request that does not wait.
   */
  readonly cancellation: Cancellation;

  /**
   * Charges `bytes` of memory to this call; a negative value releases memory. Any remaining charge is released when the
   * call completes. Returns false if the memory limit is exceeded; the method must then reject the request.
   */
  keep(bytes: number): boolean;
  /**
   * Rejects the calls of this method on this connection that started before `time`, are due by `deadline` and still
   * wait for their request, so that the client need not send it. Returns their number.
   */
  rejectUnread?(time: number, deadline: number): number;
  /** Clears the stream's busy state, so that queued requests are delivered. */
  proceed(): void;

  /** Completes the call with status OK after all sent messages. */
  end(): void;
  /** Completes the call with an error status (trailers-only when nothing was sent). */
  fail(error: EtcdError): void;
}

/** Fails the call, and ends the work that waits for it without waiting until the client has read its responses. */
export function cancelCall(call: ServerCall, reason: EtcdError): void {
  call.fail(reason);
  call.cancellation.cancel(reason);
}

/** A method with one request and one response, or a stream of responses. `handle` gets the whole request. */
export type UnaryMethod = {
  readonly kind: "unary" | "server-stream";
  handle(call: ServerCall, message: Uint8Array): void;
};

/** Receives the requests of one stream. */
export interface RequestStream {
  /** While true, further messages are queued until the method calls `proceed`, and flow control slows the client. */
  readonly busy?: boolean;
  message(bytes: Uint8Array): void;
  /** Called when the client half-closes the stream. */
  requestsEnded(): void;
}

export type BidiMethod = {
  readonly kind: "bidi";
  open(call: ServerCall): RequestStream;
};

export type Method = UnaryMethod | BidiMethod;

/** Full path ("/etcdserverpb.KV/Range") → method. Any other path is UNIMPLEMENTED. */
export type MethodTable = ReadonlyMap<string, Method>;
