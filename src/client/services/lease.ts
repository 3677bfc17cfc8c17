// The Lease service: grant, revoke, query and keep alive.
import { Code, errors } from "../../base/errors.ts";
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
import { sleep } from "../clock.ts";
import { RpcError } from "../errors.ts";
import { type CallOptions, decodeMessage, MessageQueue, type Rpc } from "../transport/rpc.ts";

const PATH = "/etcdserverpb.Lease/";
const RETRY_MILLIS = 500;
/** How long keepAlive tries to reach a server before it knows the lease's time to live. */
const FIRST_TTL_MILLIS = 5000;

/** All methods reject with an RpcError if the call fails. */
export class Lease {
  readonly #rpc: Rpc;

  constructor(rpc: Rpc) {
    this.#rpc = rpc;
  }

  /** Creates a lease of `ttlSeconds`. If `id` is 0 or absent, the server chooses the id. */
  async grant(
    ttlSeconds: number,
    options?: { readonly id?: bigint } & CallOptions,
  ): Promise<LeaseGrantResponse> {
    const bytes = encodeLeaseGrantRequest({ ttl: ttlSeconds, id: options?.id ?? 0n });
    return await this.#rpc.unary(`${PATH}LeaseGrant`, bytes, decodeLeaseGrantResponse, "repeatable", options);
  }

  /** Revokes a lease, which deletes its keys. */
  async revoke(id: bigint, options?: CallOptions): Promise<LeaseRevokeResponse> {
    const bytes = encodeLeaseRevokeRequest({ id });
    return await this.#rpc.unary(
      `${PATH}LeaseRevoke`,
      bytes,
      decodeLeaseRevokeResponse,
      "repeatable",
      options,
    );
  }

  /**
   * Returns the remaining seconds of a lease, and with `keys` also its keys. The ttl of an expired lease is
   * -1.
   */
  async timeToLive(
    id: bigint,
    options?: { readonly keys?: boolean } & CallOptions,
  ): Promise<LeaseTimeToLiveResponse> {
    const bytes = encodeLeaseTimeToLiveRequest({ id, keys: options?.keys ?? false });
    return await this.#rpc.unary(
      `${PATH}LeaseTimeToLive`,
      bytes,
      decodeLeaseTimeToLiveResponse,
      "repeatable",
      options,
    );
  }

  async list(options?: CallOptions): Promise<LeaseLeasesResponse> {
    const bytes = encodeLeaseLeasesRequest({});
    return await this.#rpc.unary(
      `${PATH}LeaseLeases`,
      bytes,
      decodeLeaseLeasesResponse,
      "repeatable",
      options,
    );
  }

  /** Renews a lease once. Rejects if the lease does not exist. */
  async keepAliveOnce(id: bigint, options?: CallOptions): Promise<LeaseKeepAliveResponse> {
    for (;;) {
      try {
        const stream = await this.#open(options);
        const response = await stream.renew(id);
        stream.close();
        if (response.ttl <= 0) throw new RpcError(errors.leaseNotFound.code, errors.leaseNotFound.message);
        return response;
      } catch (error) {
        if (!this.#mayRetry(error)) throw error;
        await sleep(RETRY_MILLIS, options?.signal);
      }
    }
  }

  /**
   * Renews a lease three times per time to live, for as long as the caller iterates. Ends when the lease has
   * expired or could not be renewed in time.
   */
  async *keepAlive(
    id: bigint,
    options?: CallOptions,
  ): AsyncGenerator<LeaseKeepAliveResponse, void, undefined> {
    let deadline = Date.now() + FIRST_TTL_MILLIS;
    let stream: KeepAliveStream | undefined;
    try {
      while (Date.now() < deadline) {
        try {
          stream ??= await this.#open(options);
          const response = await stream.renew(id);
          if (response.ttl <= 0) return;
          deadline = Date.now() + response.ttl * 1000;
          yield response;
          await sleep((response.ttl * 1000) / 3, options?.signal);
        } catch (error) {
          if (options?.signal?.aborted === true) return;
          if (!this.#mayRetry(error)) throw error;
          stream?.close();
          stream = undefined;
          await sleep(Math.min(RETRY_MILLIS, Math.max(0, deadline - Date.now())), options?.signal).catch(
            () => {},
          );
        }
      }
    } finally {
      stream?.close();
    }
  }

  /** A new stream has a new token. */
  #mayRetry(error: unknown): boolean {
    return isTemporary(error) || (error instanceof RpcError && this.#rpc.mayRenewToken(error));
  }

  async #open(options: CallOptions | undefined): Promise<KeepAliveStream> {
    const queue = new MessageQueue();
    const call = await this.#rpc.stream(`${PATH}LeaseKeepAlive`, queue, options);
    queue.attach(call);
    return {
      async renew(id: bigint): Promise<LeaseKeepAliveResponse> {
        call.send(encodeLeaseKeepAliveRequest({ id }));
        const bytes = await queue.next();
        if (bytes === undefined) throw new RpcError(Code.Unavailable, "EOF");
        return decodeMessage(bytes, decodeLeaseKeepAliveResponse);
      },
      close: () => {
        call.endRequests();
        call.cancel();
      },
    };
  }
}

type KeepAliveStream = { renew(id: bigint): Promise<LeaseKeepAliveResponse>; close(): void };

/** True if a retry, possibly with another member, can succeed. */
function isTemporary(error: unknown): boolean {
  return error instanceof RpcError && (error.code === Code.Unavailable || error.code === Code.Internal);
}
