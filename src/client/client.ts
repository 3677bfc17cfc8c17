// The public client for Cairn and etcd. This file only connects the parts, and documents them for users.

import { concatBytes, EMPTY, equalBytes } from "../base/bytes.ts";
import { knownOptions, type OptionNames } from "./arguments.ts";
import { Resources } from "./background.ts";
import { Election } from "./concurrency/election.ts";
import { acquire, type Lock, type MutexOptions } from "./concurrency/lock.ts";
import { checkedSessionOptions, Session, type SessionOptions } from "./concurrency/session.ts";
import { runStm, type Stm, type StmOptions } from "./concurrency/stm.ts";
import {
  Entry,
  entriesOf,
  entryOf,
  type Listing,
  listingOf,
  type PendingEntry,
  pendingEntry,
} from "./entry.ts";
import type { FollowOptions } from "./follow/follower.ts";
import { Informer } from "./follow/informer.ts";
import { Mirror, type MirrorOptions } from "./follow/mirror.ts";
import { type Bytes, RANGE_OPTIONS, type RangeOptions, toBytes } from "./keys.ts";
import {
  AUTH_OPTIONS,
  CALL_OPTIONS,
  CLUSTER_OPTIONS,
  KV_OPTIONS,
  LEASE_OPTIONS,
  MAINTENANCE_OPTIONS,
  MUTEX_OPTIONS,
  withKnownOptions,
} from "./option-names.ts";
import { type ClientOptions, transportOptions } from "./options.ts";
import { type DeleteResult, type PutResult, type TxnResult, txnResult } from "./results.ts";
import { Auth } from "./services/auth.ts";
import { Cluster } from "./services/cluster.ts";
import { type KeyServices, keyServices } from "./services/key-services.ts";
import {
  type DeleteOptions,
  GET_OPTIONS,
  type GetOptions,
  type Kv,
  type PutOptions,
  type Transaction,
} from "./services/kv.ts";
import type { Lease } from "./services/lease.ts";
import { Maintenance } from "./services/maintenance.ts";
import { Watch } from "./services/watch.ts";
import { checkedSnapshot } from "./snapshot.ts";
import { type CallOptions, Rpc } from "./transport/rpc.ts";
import { type PendingWatcher, pendingWatcher, Watcher, type WatchOptions } from "./watcher.ts";

export type ReadOptions = Pick<GetOptions, "revision" | "serializable"> & CallOptions;
export type ListOptions = Omit<GetOptions, "prefix" | "countOnly"> & CallOptions;

const { prefix: _prefix, countOnly: _countOnly, ...PAGE_OPTIONS } = GET_OPTIONS;
const READ_OPTIONS: OptionNames<ReadOptions> = { revision: true, serializable: true, ...CALL_OPTIONS };
const LIST_OPTIONS: OptionNames<ListOptions> = { ...PAGE_OPTIONS, ...CALL_OPTIONS };
const FOLLOW_OPTIONS: OptionNames<FollowOptions> = { onInterrupted: true };
const WATCH_OPTIONS: OptionNames<WatchOptions> = {
  ...RANGE_OPTIONS,
  revision: true,
  prevKv: true,
  only: true,
  signal: true,
  timeoutMillis: true,
  onInterrupted: true,
};

/** The state that a namespace shares with its parent client. */
class Parent {
  readonly client: Client;
  readonly prefix: Uint8Array;

  constructor(client: Client, prefix: Uint8Array) {
    this.client = client;
    this.prefix = prefix;
  }
}

/**
 * A client for one cluster of Cairn or of etcd 3.4 to 3.7. It connects with the first call, and reconnects by itself.
 * Keys and values are strings (UTF-8) or bytes. Calls reject with an {@link RpcError}, or with a TypeError for an
 * unknown option.
 *
 * @example
 * ```ts
 * import { Client } from "cairnd-client";
 *
 * const client = new Client({ endpoints: ["127.0.0.1:2379"] });
 * await client.put("greeting", "hello");
 * console.log(await client.get("greeting").text());
 * await client.close();
 * ```
 */
export class Client {
  /** etcd's KV service, with its protobuf messages. */
  readonly kv: Kv;
  /** etcd's Lease service. For a lease that is renewed, see {@link Client.session}. */
  readonly lease: Lease;
  /** etcd's Cluster service: the members. */
  readonly cluster: Cluster;
  /** etcd's Maintenance service: status, alarms, hashes. */
  readonly maintenance: Maintenance;
  /** etcd's Auth service: users and roles. Keys in permissions never get the namespace prefix. */
  readonly auth: Auth;
  readonly #rpc: Rpc;
  readonly #watch: Watch;
  readonly #services: KeyServices;
  readonly #prefix: Uint8Array;
  readonly #resources: Resources;
  readonly #ownsConnections: boolean;
  readonly #closed: AbortController;
  #closing: Promise<void> | undefined;

  /**
   * @param options Options, or just the endpoints. Default: 127.0.0.1:2379.
   * @throws TypeError for an unknown option, and RpcError for an unusable one, such as a damaged certificate.
   */
  constructor(options?: ClientOptions | string | readonly string[]) {
    const parent = options instanceof Parent ? options : undefined;
    this.#ownsConnections = parent === undefined;
    this.#rpc = parent === undefined ? new Rpc(transportOptions(options)) : parent.client.#rpc;
    this.#watch = parent === undefined ? new Watch(this.#rpc) : parent.client.#watch;
    this.#resources = new Resources(parent === undefined ? undefined : parent.client.#resources);
    this.#prefix = parent?.prefix ?? EMPTY;
    this.#closed = parent === undefined ? new AbortController() : parent.client.#closed;
    this.#services = keyServices(this.#rpc, this.#watch, this.#prefix, this.#closed.signal);
    this.kv = withKnownOptions(this.#services.kv, KV_OPTIONS);
    this.lease = withKnownOptions(this.#services.lease, LEASE_OPTIONS);
    this.cluster = withKnownOptions(new Cluster(this.#rpc), CLUSTER_OPTIONS);
    this.maintenance = withKnownOptions(new Maintenance(this.#rpc), MAINTENANCE_OPTIONS);
    this.auth = withKnownOptions(new Auth(this.#rpc), AUTH_OPTIONS);
  }

  /**
   * Reads one key.
   *
   * @example
   * ```ts
   * await client.put("limits", JSON.stringify({ pods: 110 }));
   * assert.deepEqual(await client.get("limits").json(), { pods: 110 });
   * assert.equal((await client.get("limits"))?.version, 1);
   * assert.equal(await client.get("missing").text(), undefined);
   * ```
   */
  get(key: Bytes, options?: ReadOptions): PendingEntry {
    const read = async () => {
      const { kvs } = await this.#services.kv.get(key, knownOptions("get", options, READ_OPTIONS));
      return entryOf(kvs[0]);
    };
    return pendingEntry(read());
  }

  /** Writes one key. A write that may have arrived is never sent again: see {@link RpcError.maybeApplied}. */
  async put(key: Bytes, value: Bytes, options?: PutOptions & CallOptions): Promise<PutResult> {
    const { header, prevKv } = await this.kv.put(key, value, options);
    return { revision: header!.revision, previous: entryOf(prevKv) };
  }

  /** Deletes one key, or several with `prefix`, `rangeEnd` or `fromKey`. */
  async delete(key: Bytes, options?: DeleteOptions & CallOptions): Promise<DeleteResult> {
    const { header, deleted, prevKvs } = await this.kv.delete(key, options);
    return { revision: header!.revision, deleted, previous: entriesOf(prevKvs) };
  }

  /**
   * Reads all keys with a prefix at one revision, in pages. With `rangeEnd` or `fromKey`, `prefix` is the first key.
   *
   * @example
   * ```ts
   * await client.put("users/ada", "admin");
   * for (const user of await client.list("users/")) console.log(user.key, user.text());
   * ```
   */
  async list(prefix: Bytes = "", options?: ListOptions): Promise<Listing> {
    knownOptions("list", options, LIST_OPTIONS);
    const entries: Entry[] = [];
    let revision = 0;
    for await (const page of this.kv.pages(prefix, byPrefix(options))) {
      revision = page.revision;
      for (const kv of page.kvs) entries.push(new Entry(kv));
    }
    return listingOf(entries, revision);
  }

  /** Like `list`, but keeps only one page in memory. Throws if the revision being read is compacted during the scan. */
  async *scan(prefix: Bytes = "", options?: ListOptions): AsyncGenerator<Entry, void, undefined> {
    knownOptions("scan", options, LIST_OPTIONS);
    for await (const { kvs } of this.kv.pages(prefix, byPrefix(options))) yield* entriesOf(kvs);
  }

  /** Counts the keys with a prefix, or of a range as in `list`. */
  async count(prefix: Bytes = "", options?: ReadOptions & Omit<RangeOptions, "prefix">): Promise<number> {
    knownOptions("count", options, { rangeEnd: true, fromKey: true, ...READ_OPTIONS });
    return (await this.kv.get(prefix, { ...byPrefix(options), countOnly: true })).count;
  }

  /**
   * Runs `success` if all comparisons are true, otherwise `failure`, as one atomic step.
   *
   * @example
   * ```ts
   * const { succeeded } = await client.txn({
   *   compare: [compare.version("owner", "=", 0)],
   *   success: [op.put("owner", "me")],
   *   failure: [op.get("owner")],
   * });
   * assert.ok(succeeded);
   * ```
   */
  async txn(transaction: Transaction, options?: CallOptions): Promise<TxnResult> {
    const response = await this.kv.txn(transaction, options);
    return txnResult(response, response.header!.revision);
  }

  /**
   * Runs a function as a serializable transaction, and retries it if a key that it read has changed. The function
   * should have no side effects. If it throws, nothing is written. Servers allow 128 reads and 128 writes by default.
   *
   * @example
   * ```ts
   * await client.stm(async (stm) => {
   *   const visits = (await stm.get("visits").json<number>()) ?? 0;
   *   stm.put("visits", `${visits + 1}`);
   * });
   * ```
   */
  async stm<T>(body: (stm: Stm) => T | Promise<T>, options?: StmOptions): Promise<T> {
    knownOptions("stm", options, { attemptsMax: true, ...CALL_OPTIONS });
    return await runStm(this.#services, body, options);
  }

  /**
   * Watches one key, or several with `prefix`, `rangeEnd` or `fromKey`. Once awaited, it reports every later change.
   *
   * @example
   * ```ts
   * const watcher = await client.watch("jobs/", { prefix: true });
   * await client.put("jobs/1", "build");
   * for await (const event of watcher) {
   *   if (event.type === "put") console.log(event.key, event.entry.text());
   *   break;
   * }
   * ```
   */
  watch(key: Bytes, options: WatchOptions = {}): PendingWatcher {
    const timeoutMillis = options.timeoutMillis ?? this.#rpc.options.timeoutMillis ?? 0;
    const start = async () => {
      knownOptions("watch", options, WATCH_OPTIONS);
      return await this.#resources.own(new Watcher(this.#services, key, options)).started(timeoutMillis);
    };
    return pendingWatcher(start());
  }

  /**
   * Keeps a copy of a prefix in memory. Resolves when the initial copy is loaded.
   *
   * @example
   * ```ts
   * const flags = await client.informer("flags/");
   * flags.on("change", (event) => console.log(event.type, event.key));
   * await client.put("flags/dark", "on");
   * await flags.sync();
   * assert.equal(flags.get("flags/dark")?.text(), "on");
   * ```
   */
  async informer(prefix: Bytes = "", options: FollowOptions = {}): Promise<Informer> {
    knownOptions("informer", options, FOLLOW_OPTIONS);
    return await this.#resources.own(new Informer(this.#services, prefix, options)).started();
  }

  /**
   * Grants a lease and keeps it alive.
   *
   * @example
   * ```ts
   * const session = await client.session({ ttlSeconds: 10 });
   * await client.put("workers/1", "ready", { lease: session.lease });
   * await session.close();
   * assert.equal(await client.get("workers/1"), undefined);
   * ```
   */
  async session(options?: SessionOptions & CallOptions): Promise<Session> {
    knownOptions("session", options, { ttlSeconds: true, ...CALL_OPTIONS });
    const session = await Session.open(this.#services, checkedSessionOptions(options));
    // Do not revoke an ended session: its lease is either being revoked already, or was orphaned and must stay.
    const close = (): Promise<void> => (session.signal.aborted ? session.done : session.close());
    this.#resources.own({ done: session.done, close });
    return session;
  }

  /**
   * Waits for a lock; callers acquire it in order of arrival. It is not reentrant. The lock `a` owns all
   * keys below `a/`, so keep neither data nor a lock `a/b` there. Rejects with a {@link LostError} if the cluster is
   * unreachable for a whole TTL during the wait.
   *
   * @example
   * ```ts
   * const lock = await client.lock("locks/report", { ttlSeconds: 10 });
   * try {
   *   await client.txn({ compare: [lock.isOwner], success: [op.put("report", "done")] });
   * } finally {
   *   await lock.release();
   * }
   * ```
   */
  async lock(name: string, options?: MutexOptions): Promise<Lock> {
    return (await acquire(this.#services, this.#resources, {
      ...checkedSessionOptions(knownOptions("lock", options, MUTEX_OPTIONS)),
      etcd3: options?.excludeEtcd3 === true ? "exclude" : "wait",
      name,
      value: "",
      waits: true,
    }))!;
  }

  /** Takes a lock if it is free. Resolves with undefined if it is not. */
  async tryLock(name: string, options?: MutexOptions): Promise<Lock | undefined> {
    return await acquire(this.#services, this.#resources, {
      ...checkedSessionOptions(knownOptions("tryLock", options, MUTEX_OPTIONS)),
      etcd3: options?.excludeEtcd3 === true ? "exclude" : "wait",
      name,
      value: "",
      waits: false,
    });
  }

  /**
   * An election, to campaign in or to observe. Like a lock, it owns all keys below its name.
   *
   * @example
   * ```ts
   * const election = client.election("elections/scheduler");
   * const leadership = await election.campaign("host-1");
   * assert.equal(await election.leader().text(), "host-1");
   * await leadership.resign();
   * ```
   */
  election(name: string): Election {
    return new Election(this.#services, this.#resources, name);
  }

  /**
   * A client that sees only the keys with this prefix, without the prefix. It shares this client's connections, and
   * needs no `close` of its own; closing it ends only its watches, locks and sessions.
   *
   * @example
   * ```ts
   * await client.namespace("team-a/").put("name", "A");
   * assert.equal(await client.get("team-a/name").text(), "A");
   * ```
   */
  namespace(prefix: Bytes): Client {
    return new Client(new Parent(this, concatBytes([this.#prefix, toBytes(prefix)])) as ClientOptions);
  }

  /**
   * Copies the keys with a prefix to another client, and then each change. Resolves after the first copy. Namespaces
   * rename the keys. The destination must not lie within the source.
   *
   * @example
   * ```ts
   * await client.put("live/a", "1");
   * const mirror = await client.namespace("live/").mirror("", client.namespace("copy/"));
   * assert.equal(await client.get("copy/a").text(), "1");
   * await mirror.close();
   * ```
   */
  async mirror(prefix: Bytes, destination: Client, options: MirrorOptions = {}): Promise<Mirror> {
    knownOptions("mirror", options, { ...FOLLOW_OPTIONS, followRestores: true });
    const from = concatBytes([this.#prefix, toBytes(prefix)]);
    const to = concatBytes([destination.#prefix, toBytes(prefix)]);
    if (destination.#rpc === this.#rpc && equalBytes(to.subarray(0, from.length), from))
      throw new TypeError("the mirror would copy its own writes: choose a destination outside of its source");
    return await this.#resources
      .own(new Mirror(this.#services, prefix, destination.#services, options))
      .started();
  }

  /**
   * Streams a member's whole database, as `etcdctl snapshot save` writes it. Throws at the end if the checksum is
   * wrong. There is no default timeout. The result also works with `Readable.from` and `ReadableStream.from`.
   *
   * @example
   * ```ts
   * const { writeFile } = await import("node:fs/promises");
   * await writeFile("backup.db", client.snapshot());
   * ```
   */
  snapshot(options?: CallOptions): AsyncGenerator<Uint8Array, void, undefined> {
    return checkedSnapshot(this.maintenance.snapshot(knownOptions("snapshot", options, CALL_OPTIONS)));
  }

  /** The endpoints in use. */
  get endpoints(): readonly string[] {
    return this.#rpc.channel.endpoints;
  }

  /** Replaces the endpoints. Connections to endpoints in both lists are kept. */
  setEndpoints(endpoints: readonly string[]): void {
    this.#rpc.channel.setEndpoints(endpoints);
  }

  /**
   * Adds the client URLs that the members advertise, if they belong to this cluster. The configured endpoints are kept.
   */
  async sync(options?: CallOptions): Promise<void> {
    await this.cluster.learnEndpoints(knownOptions("sync", options, CALL_OPTIONS));
  }

  /** Logs in now instead of with the first call, so that a wrong password is reported immediately. */
  authenticate(): Promise<void> {
    return this.#rpc.authenticate();
  }

  /**
   * Releases locks, revokes sessions, ends watches and running calls, and closes the connections. Afterwards no
   * socket or timer is left. Never rejects, and takes at most two seconds.
   */
  close(): Promise<void> {
    this.#closing ??= this.#close();
    return this.#closing;
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.close();
  }

  async #close(): Promise<void> {
    await this.#resources.close();
    if (!this.#ownsConnections) return;
    this.#watch.close();
    await this.#rpc.close();
    this.#closed.abort();
  }
}

function byPrefix(options: ListOptions = {}): GetOptions & CallOptions {
  return { ...options, prefix: options.rangeEnd === undefined && options.fromKey !== true };
}
