// The Lease service: grant, revoke, query and keep alive.

import { Code, errors } from "../../base/errors.ts";
import { watchStall } from "../../node/net/stall.ts";
import {
  decodeLeaseGrantResponse,
  decodeLeaseKeepAliveResponse,
  decodeLeaseLeasesResponse,
  decodeLeaseRevokeResponse,
  decodeLeaseTimeToLiveResponse,
  encodeLeaseGrantRequest,
  encodeLeaseKeepAliveRequest,
  encodeLeaseLeasesRequest,
  encodeLeaseRevokeRequest,
  encodeLeaseTimeToLiveRequest,
  type LeaseGrantResponse,
  type LeaseKeepAliveResponse,
  type LeaseLeasesResponse,
  type LeaseRevokeResponse,
  type LeaseTimeToLiveResponse,
} from "../../wire/generated/etcdserverpb.ts";
import { leaseId, wholeNumber } from "../arguments.ts";
import { pause, whenAborted } from "../background.ts";
import { sleep } from "../clock.ts";
import { deadlineExceeded, RpcError } from "../errors.ts";
import type { Call } from "../transport/call.ts";
import { isMemberRefusal } from "../transport/repetition.ts";
import { type CallOptions, decodeMessage, MessageQueue, type Rpc } from "../transport/rpc.ts";
import type { Calls } from "./kv.ts";

const PATH = "/etcdserverpb.Lease/";
const RETRY_MILLIS = 200;
/** How long keepAlive tries to reach a server while the lease's TTL is still unknown. */
const FIRST_TTL_MILLIS = 5000;
/**
 * The minimum timeout of a renewal. Normally a renewal may take a third of the remaining TTL before another member is
 * tried.
 */
const RENEWAL_MILLIS_MIN = 500;

export type KeepAliveOptions = CallOptions & {
  /** @internal The earliest time at which the lease can expire, on the client's clock. */
  readonly expires?: number;
};

/** A renewal response, with the lease's earliest possible expiry in milliseconds on the client's clock. */
export type Renewal = LeaseKeepAliveResponse & { readonly expires: number };

/** All methods reject with an RpcError if the call fails. */
export class Lease {
  readonly #rpc: Rpc;
  readonly #calls: Calls;
  /** Fires when the client has been closed. */
  readonly #closed: AbortSignal | undefined;

  /** @internal */
  constructor(rpc: Rpc, calls: Calls = rpc, closed?: AbortSignal) {
    this.#closed = closed;
    this.#calls = calls;
    this.#rpc = rpc;
  }

  /** Creates a lease of `ttlSeconds`. If `id` is 0 or absent, the server chooses the id. */
  async grant(
    ttlSeconds: number,
    options?: { readonly id?: bigint } & CallOptions,
  ): Promise<LeaseGrantResponse> {
    const bytes = encodeLeaseGrantRequest({
      ttl: wholeNumber("ttlSeconds", ttlSeconds),
      id: leaseId(options?.id ?? 0n),
    });
    return await this.#calls.unary(`${PATH}LeaseGrant`, bytes, decodeLeaseGrantResponse, options);
  }

  /** Revokes a lease, which deletes its keys. */
  async revoke(id: bigint, options?: CallOptions): Promise<LeaseRevokeResponse> {
    const bytes = encodeLeaseRevokeRequest({ id: leaseId(id) });
    return await this.#calls.unary(`${PATH}LeaseRevoke`, bytes, decodeLeaseRevokeResponse, options);
  }

  /**
   * Returns the remaining seconds of a lease, and with `keys` also its keys. The ttl of an expired lease is
   * -1.
   */
  async timeToLive(
    id: bigint,
    options?: { readonly keys?: boolean } & CallOptions,
  ): Promise<LeaseTimeToLiveResponse> {
    const bytes = encodeLeaseTimeToLiveRequest({ id: leaseId(id), keys: options?.keys ?? false });
    return await this.#calls.unary(`${PATH}LeaseTimeToLive`, bytes, decodeLeaseTimeToLiveResponse, options);
  }

  async list(options?: CallOptions): Promise<LeaseLeasesResponse> {
    const bytes = encodeLeaseLeasesRequest({});
    return await this.#calls.unary(`${PATH}LeaseLeases`, bytes, decodeLeaseLeasesResponse, options);
  }

  /** Renews a lease once. Rejects if the lease does not exist. */
  async keepAliveOnce(id: bigint, options: CallOptions = {}): Promise<LeaseKeepAliveResponse> {
    const { clock } = this.#rpc;
    const timeoutMillis = options.timeoutMillis ?? this.#rpc.options.timeoutMillis ?? 0;
    const deadline = timeoutMillis > 0 ? clock.now() + timeoutMillis : Number.POSITIVE_INFINITY;
    const stream = new KeepAliveStream(this.#rpc, options);
    for (;;) {
      try {
        const response = await stream.renew(id, deadline - clock.now());
        if (response.ttl <= 0) throw new RpcError(errors.leaseNotFound.code, errors.leaseNotFound.message);
        return response;
      } catch (error) {
        if (!this.#mayRetry(error) || clock.now() + RETRY_MILLIS >= deadline) throw error;
        await sleep(RETRY_MILLIS, options.signal, clock);
      } finally {
        stream.close();
      }
    }
  }

  /**
   * Renews a lease three times per TTL, for as long as the caller iterates. Ends when the lease has expired or could
   * not be renewed in time.
   */
  async *keepAlive(id: bigint, options: KeepAliveOptions = {}): AsyncGenerator<Renewal, void, undefined> {
    const { clock } = this.#rpc;
    const { signal = new AbortController().signal } = options;
    let { expires = clock.now() + FIRST_TTL_MILLIS } = options;
    const stream = new KeepAliveStream(this.#rpc, options);
    try {
      for (let sent = clock.now(); sent < expires && !signal.aborted; sent = clock.now()) {
        try {
          const stallMillis = Math.max(RENEWAL_MILLIS_MIN, (expires - sent) / 3);
          const response = await stream.renew(id, Math.max(stallMillis, expires - sent), stallMillis);
          if (response.ttl <= 0) return;
          expires = sent + response.ttl * 1000;
          yield { ...response, expires };
          await pause(clock, sent + (response.ttl * 1000) / 3 - clock.now(), signal, this.#closed);
        } catch (error) {
          if (!signal.aborted && !this.#mayRetry(error)) throw error;
          await pause(clock, sent + RETRY_MILLIS - clock.now(), signal, this.#closed);
        }
      }
    } finally {
      stream.close();
    }
  }

  /** True if a retry, with another member or a new token, can succeed. */
  #mayRetry(error: unknown): boolean {
    if (!(error instanceof RpcError)) return false;
    const isOfMember = error.code === Code.Internal || isMemberRefusal(error);
    return error.temporary || isOfMember || this.#rpc.mayRenewToken(error);
  }
}

/** A stream for renewals. It is opened for the first renewal, and reopened after a failure. */
class KeepAliveStream {
  readonly #rpc: Rpc;
  #options: CallOptions;
  #stop = new AbortController();
  #open: { readonly call: Call; readonly queue: MessageQueue } | undefined;

  constructor(rpc: Rpc, options: CallOptions) {
    this.#rpc = rpc;
    this.#options = options;
  }

  /** Gives up early after `stallMillis`, unless the response is waiting behind data that moves. */
  async renew(id: bigint, timeoutMillis: number, stallMillis?: number): Promise<LeaseKeepAliveResponse> {
    let isLate = false;
    let ahead: (() => number) | undefined;
    const giveUp = (): void => {
      isLate = true;
      this.close();
    };
    const { clock } = this.#rpc;
    const timer = clock.after(timeoutMillis, giveUp);
    const stall =
      stallMillis === undefined ? undefined : watchStall(stallMillis, () => ahead?.() ?? 0, giveUp, clock);
    const unsubscribe = whenAborted(this.#options.signal, () => this.#stop.abort());
    try {
      this.#open ??= await this.#connect();
      const { call, queue } = this.#open;
      call.send(encodeLeaseKeepAliveRequest({ id: leaseId(id) }));
      ahead = call.trafficAhead();
      const bytes = await queue.next();
      if (bytes === undefined) throw new RpcError(Code.Unavailable, "EOF");
      return decodeMessage(bytes, decodeLeaseKeepAliveResponse);
    } catch (error) {
      this.close();
      if (error instanceof RpcError && this.#rpc.mayRenewToken(error))
        this.#options = { ...this.#options, reuseToken: false };
      throw isLate ? deadlineExceeded() : error;
    } finally {
      timer.cancel();
      stall?.cancel();
      unsubscribe();
    }
  }

  close(): void {
    this.#open?.call.endRequests();
    this.#open = undefined;
    this.#stop.abort();
    this.#stop = new AbortController();
  }

  async #connect(): Promise<{ call: Call; queue: MessageQueue }> {
    const queue = new MessageQueue();
    const options = { ...this.#options, timeoutMillis: 0, signal: this.#stop.signal };
    const call = await this.#rpc.stream(`${PATH}LeaseKeepAlive`, queue, options);
    queue.attach(call);
    return { call, queue };
  }
}
