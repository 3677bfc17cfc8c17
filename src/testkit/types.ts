// The cluster of `cairnd/testing` as users see it. Imports nothing of the server.
import type { Client } from "../client/client.ts";
import type { ClientClock } from "../client/clock.ts";
import type { ClientOptions } from "../client/options.ts";

/** The options of `startCairn`. */
export type CairnOptions = {
  /** Default: 1. */
  readonly members?: 1 | 3 | 5;
  /** Default: "memory", or "disk" with `dataDir`. Both keep a member's data across its restarts. */
  readonly storage?: "memory" | "disk";
  /**
   * The directory in which each member gets a subdirectory. It is kept after `close()`. Default: a temporary directory
   * that `close()` removes.
   */
  readonly dataDir?: string;
  /** With "manual", time only advances when a method of the cluster advances it. Default: "flowing". */
  readonly time?: "flowing" | "manual";
  /** etcd's flags for every member, except those for names, addresses, directories and TLS. */
  readonly flags?: readonly string[];
  /** Writes the members' logs to stderr. Default: false. */
  readonly log?: boolean;
};

/** Selects the writes that `faults.refuseWrites` rejects, and the error that they get. */
export type RefuseWritesOptions = {
  /** How many requests fail, including a client's retries. Default: all until `heal()`. */
  readonly times?: number;
  /** Only writes that can change a key with this prefix. Default: all keys. */
  readonly prefix?: string | Uint8Array;
  /** Which of etcd's errors is returned. Default: "noSpace". */
  readonly error?: "noSpace" | "tooManyRequests" | "permissionDenied" | "noLeader" | "timeout";
};

/** One member. It keeps its id, port and data across restarts. */
export interface CairnMember {
  /** `member-0`, `member-1` and so on. */
  readonly name: string;
  /** As in the member list and in response headers. */
  readonly id: bigint;
  /** `http://127.0.0.1:PORT` */
  readonly endpoint: string;
  /** False after a stop, a kill, a fatal error, or its removal from the cluster. */
  readonly running: boolean;
  /**
   * Like SIGTERM: lets calls complete and transfers leadership. Open streams add one simulated second. Rejects if the member
   * fails meanwhile, or if it has to be killed because it still runs after 30 simulated seconds.
   */
  stop(): Promise<void>;
  /** Like SIGKILL: connections break without notice. */
  kill(): Promise<void>;
  /**
   * Starts the member, unless it is running. Resolves when it has caught up or, if there is no majority, when it
   * listens.
   */
  start(): Promise<void>;
  /** `stop()`, then `start()`. */
  restart(): Promise<void>;
}

/** A running cluster inside this process. */
export interface Cairn {
  /** The URL of each member, for any etcd client. */
  readonly endpoints: string[];
  /** The first of `endpoints`. */
  readonly endpoint: string;
  /** In the order of `endpoints`. */
  readonly members: readonly CairnMember[];
  /** The faults that the test can inject. */
  readonly faults: Faults;
  /** The time of the members and of their clients. Code under test can set its own timers on it. */
  readonly clock: ClientClock;
  /** A new client on the cluster's clock, by default for all members. It is closed with the cluster. */
  client(options?: Omit<ClientOptions, "clock">): Client;
  /** The leader of the majority. Simulates the time of an election if one is needed; rejects without a majority. */
  leader(): Promise<CairnMember>;
  /**
   * Advances time by `millis`, skipping idle heartbeats. When it resolves, the keys of expired leases
   * are gone. All timers of `clock` run, so the sessions of `client()` stay alive.
   * @example
   * ```ts
   * import assert from "node:assert/strict";
   * import { startCairn } from "cairnd/testing";
   *
   * const cairn = await startCairn();
   * const client = cairn.client();
   * const { id } = await client.lease.grant(3600);
   * await client.put("a", "1", { lease: id });
   * await cairn.advance(3_600_000);
   * assert.equal(await client.get("a"), undefined);
   * await cairn.close();
   * ```
   */
  advance(millis: number): Promise<void>;
  /**
   * Runs every timer of the next `millis` in order, and lets messages arrive in between. Slower than
   * `advance`, and skips nothing. With 0 it only waits for work in progress.
   * @example
   * ```ts
   * import assert from "node:assert/strict";
   * import { startCairn } from "cairnd/testing";
   *
   * const cairn = await startCairn({ members: 3 });
   * await (await cairn.leader()).kill();
   * await cairn.simulate(10_000);
   * assert.ok(await cairn.client().put("a", "1"));
   * await cairn.close();
   * ```
   */
  simulate(millis: number): Promise<void>;
  /** Closes clients and members and removes temporary files. Then rejects if a member had a fatal error. */
  close(): Promise<void>;
  /** `close()`, for `await using`. */
  [Symbol.asyncDispose](): Promise<void>;
}

/** The faults that a test can inject. They accumulate, and last until `heal()`. */
export interface Faults {
  /**
   * Cuts these members off from the others. They still reach each other, and clients still reach them.
   * @example
   * ```ts
   * import assert from "node:assert/strict";
   * import { startCairn } from "cairnd/testing";
   *
   * const cairn = await startCairn({ members: 3 });
   * const old = await cairn.leader();
   * cairn.faults.partition(old);
   * assert.notEqual(await cairn.leader(), old);
   * await cairn.close();
   * ```
   */
  partition(...members: CairnMember[]): void;
  /**
   * Drops the connections of one client of `cairn.client()`, or of all clients of any kind. They may connect
   * again immediately.
   * @example
   * ```ts
   * import assert from "node:assert/strict";
   * import { startCairn } from "cairnd/testing";
   *
   * const cairn = await startCairn();
   * const client = cairn.client();
   * await client.put("a", "1");
   * cairn.faults.disconnect(client);
   * assert.equal(await client.get("a").text(), "1");
   * await cairn.close();
   * ```
   */
  disconnect(client?: Client): void;
  /**
   * Blocks all traffic to and from a client of `cairn.client()`. Neither side is notified, as with a pulled cable.
   * @example
   * ```ts
   * import assert from "node:assert/strict";
   * import { startCairn } from "cairnd/testing";
   *
   * const cairn = await startCairn();
   * const client = cairn.client();
   * const session = await client.session({ ttlSeconds: 10 });
   * cairn.faults.isolate(client);
   * await cairn.advance(11_000);
   * assert.ok(session.signal.aborted);
   * await cairn.close();
   * ```
   */
  isolate(client: Client): void;
  /**
   * Makes each fsync of one member, or of all, take `millis` of the cluster's time. 0 removes the delay, and so does
   * a restart.
   * @example
   * ```ts
   * import assert from "node:assert/strict";
   * import { startCairn } from "cairnd/testing";
   *
   * const cairn = await startCairn();
   * cairn.faults.slowDisk(5000);
   * await assert.rejects(cairn.client().put("a", "1", { timeoutMillis: 50 }));
   * await cairn.close();
   * ```
   */
  slowDisk(millis: number, member?: CairnMember): void;
  /**
   * Discards the history before `revision`, by default the current one, and returns that revision. Does
   * nothing if that history is gone already. Rejects for a future revision, or without a majority.
   * @example
   * ```ts
   * import assert from "node:assert/strict";
   * import { startCairn } from "cairnd/testing";
   *
   * const cairn = await startCairn();
   * const client = cairn.client();
   * const { revision } = await client.put("a", "1");
   * await client.put("a", "2");
   * await cairn.faults.compact();
   * await assert.rejects(client.get("a", { revision }), /compacted/);
   * await cairn.close();
   * ```
   */
  compact(revision?: number): Promise<number>;
  /**
   * Transfers leadership to `to`, or to any other member, and returns the new leader. Rejects if that member
   * is down or cut off.
   * @example
   * ```ts
   * import assert from "node:assert/strict";
   * import { startCairn } from "cairnd/testing";
   *
   * const cairn = await startCairn({ members: 3 });
   * const old = await cairn.leader();
   * assert.notEqual(await cairn.faults.changeLeader(), old);
   * await cairn.close();
   * ```
   */
  changeLeader(to?: CairnMember): Promise<CairnMember>;
  /**
   * Fails puts, deletes, and transactions with a write in either branch, from any client. They have no
   * effect.
   * @example
   * ```ts
   * import assert from "node:assert/strict";
   * import { startCairn } from "cairnd/testing";
   *
   * const cairn = await startCairn();
   * const client = cairn.client();
   * cairn.faults.refuseWrites({ times: 1, prefix: "jobs/" });
   * await assert.rejects(client.put("jobs/1", "new"), /space exceeded/);
   * await client.put("jobs/1", "new");
   * await cairn.close();
   * ```
   */
  refuseWrites(options?: RefuseWritesOptions): void;
  /**
   * Removes partitions, isolation, slow disks and write rejections. Members that are down stay down.
   * @example
   * ```ts
   * import assert from "node:assert/strict";
   * import { startCairn } from "cairnd/testing";
   *
   * const cairn = await startCairn();
   * cairn.faults.refuseWrites();
   * cairn.faults.heal();
   * assert.ok(await cairn.client().put("a", "1"));
   * await cairn.close();
   * ```
   */
  heal(): void;
}
