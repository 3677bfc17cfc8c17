// etcd's services with the behaviour and the error messages of clientv3, for command lines and proxies. Programs use
// ../client.ts.
import { utf8ToBytes } from "../../base/bytes.ts";
import { encodeRangeRequest, type RangeRequest } from "../../wire/generated/etcdserverpb.ts";
import {
  decodeLeaderResponse,
  encodeLeaderRequest,
  type LeaderResponse,
} from "../../wire/generated/v3electionpb.ts";
import { decodeLazyRange, type LazyRange } from "../../wire/lazy-range.ts";
import type { ClientClock } from "../clock.ts";
import type { Bytes } from "../keys.ts";
import { type CallOptions, type ClientOptions, Rpc } from "../transport/rpc.ts";
import { Auth } from "./auth.ts";
import { Cluster } from "./cluster.ts";
import { Kv } from "./kv.ts";
import { Lease } from "./lease.ts";
import { Maintenance } from "./maintenance.ts";
import { Watch, type Watcher, type WatchOptions } from "./watch.ts";

/**
 * A client for one cluster, with one property per etcd service. It connects on the first call.
 */
export class ServiceClient {
  readonly #rpc: Rpc;
  readonly #watch: Watch;
  readonly kv: Kv;
  readonly lease: Lease;
  readonly cluster: Cluster;
  readonly maintenance: Maintenance;
  readonly auth: Auth;

  /** Throws an RpcError if an option is invalid, such as an unusable certificate. */
  constructor(options: ClientOptions) {
    this.#rpc = new Rpc(options);
    this.#watch = new Watch(this.#rpc);
    this.kv = new Kv(this.#rpc);
    this.lease = new Lease(this.#rpc);
    this.cluster = new Cluster(this.#rpc);
    this.maintenance = new Maintenance(this.#rpc);
    this.auth = new Auth(this.#rpc);
  }

  get clock(): ClientClock {
    return this.#rpc.clock;
  }

  get endpoints(): readonly string[] {
    return this.#rpc.channel.endpoints;
  }

  /** For a client of one endpoint: returns a count that grows from 0 while the data ahead of a call made now moves. */
  trafficAhead(): () => number {
    return this.#rpc.channel.pick()?.session?.traffic.ahead() ?? (() => 0);
  }

  /** Adds the usable client URLs that the cluster's members advertise, without learners. */
  sync(options?: CallOptions): Promise<void> {
    return this.cluster.learnEndpoints(options);
  }

  /**
   * Logs in now instead of with the first call. Rejects with an RpcError if the user name or password is
   * wrong.
   */
  authenticate(): Promise<void> {
    return this.#rpc.authenticate();
  }

  /** Like `kv.range`, but each row is decoded only when it is used. */
  lazyRange(request: RangeRequest, options?: CallOptions): Promise<LazyRange> {
    return this.#rpc.unary("/etcdserverpb.KV/Range", encodeRangeRequest(request), decodeLazyRange, options);
  }

  /** Watches a key, or a range of keys with `options`. Errors are reported through the returned watcher. */
  watch(key: Bytes, options?: WatchOptions): Watcher {
    return this.#watch.watch(key, options);
  }

  /** Asks the server for a progress notification on all watches with the same `requireLeader`. */
  requestProgress(options?: { readonly requireLeader?: boolean }): void {
    this.#watch.requestProgress(options);
  }

  /** Streams the leaders of an election from the server's Election service. The stream is not resumed. */
  observeElection(name: string, options?: CallOptions): AsyncGenerator<LeaderResponse, void, undefined> {
    const request = encodeLeaderRequest({ name: utf8ToBytes(name) });
    return this.#rpc.serverStream("/v3electionpb.Election/Observe", request, decodeLeaderResponse, options);
  }

  /** Cancels all watchers and running calls, and closes the connections. */
  close(): void {
    this.#watch.close();
    void this.#rpc.close();
  }
}
