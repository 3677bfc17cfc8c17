// The kinds of work that can wait for the end of an outage. Every fourth client is late: its lease, its token or its
// revision has expired when it comes back.
import { latin1ToBytes } from "../../../src/base/bytes.ts";
import { errors } from "../../../src/base/errors.ts";
import { MessageType, newEntry, newMessage } from "../../../src/core/raft/message.ts";
import { op, putRequest, rangeRequest } from "../../../src/sim/client.ts";
import type { Machine } from "../../../src/sim/machine.ts";
import * as api from "../../../src/wire/generated/etcdserverpb.ts";
import { encodeLockRequest, encodeUnlockRequest } from "../../../src/wire/generated/v3lockpb.ts";
import { type Client, ROOT } from "./client.ts";
import { type CountedCluster, TOKEN_TTL_MILLIS } from "./cluster.ts";

const LISTED_KEYS = 300;
const KEYS_PER_TXN = 100;
const COMPACTED_REVISION = 3;
/** No outage lasts as long as the first TTL, and the second is over before the outage begins. */
const TTL_SECONDS = 600;
export const LATE_TTL_SECONDS = 2;
const CLIENTS_PER_LOCK = 4;

export type Site = { readonly cluster: CountedCluster; readonly home: Machine };

type Waiter = {
  /** Runs before the outage, and is not counted. */
  readonly prepare?: (client: Client, n: number) => Promise<unknown>;
  readonly run: (client: Client, n: number, site: Site) => Promise<unknown>;
  /** True if nothing remains to be done once the client has left. */
  readonly onlyReads?: true;
};

const isLate = (n: number): boolean => n % 4 === 3;
const listedKey = (n: number): string => `/registry/services/${n % LISTED_KEYS}`;
/** 56 keys. The largest crowd must not be an overload, under which a member may reject requests. */
const LIST = rangeRequest("/registry/services/1", "/registry/services/15", { keysOnly: true });

export const put = (client: Client, key: string): Promise<unknown> =>
  client.call("/etcdserverpb.KV/Put", api.encodePutRequest(putRequest(key, "value")));
export const get = (client: Client, key: string): Promise<unknown> =>
  client.call("/etcdserverpb.KV/Range", api.encodeRangeRequest(rangeRequest(key)));
const txn = (client: Client, success: api.RequestOp[]): Promise<unknown> =>
  client.call("/etcdserverpb.KV/Txn", api.encodeTxnRequest({ compare: [], success, failure: [] }));
const grant = (client: Client, id: number, ttl: number): Promise<unknown> =>
  client.call("/etcdserverpb.Lease/LeaseGrant", api.encodeLeaseGrantRequest({ id: BigInt(id), ttl }), {
    tolerates: errors.leaseExist,
  });
const grantSession = (client: Client, n: number): Promise<unknown> =>
  grant(client, n + 1, isLate(n) ? LATE_TTL_SECONDS : TTL_SECONDS);

export type WaiterKind =
  | "writes"
  | "gets"
  | "lists"
  | "read-only transactions"
  | "renewals"
  | "grants"
  | "watches"
  | "locks"
  | "logins"
  | "read index requests";

/** `n` is unique among all clients of a history. */
export const WAITERS: Readonly<Record<WaiterKind, Waiter>> = {
  writes: { run: (client, n) => put(client, `/registry/pods/${n}`) },
  gets: { onlyReads: true, run: (client, n) => get(client, listedKey(n)) },
  lists: {
    onlyReads: true,
    run: (client) => client.call("/etcdserverpb.KV/Range", api.encodeRangeRequest(LIST)),
  },
  "read-only transactions": {
    onlyReads: true,
    run: (client, n) => txn(client, [op.range(rangeRequest(listedKey(n))), op.range(LIST)]),
  },
  renewals: { prepare: grantSession, run: renew },
  grants: { run: (client, n) => grant(client, n + 1, TTL_SECONDS) },
  watches: { run: watch },
  locks: { prepare: grantSession, run: lock },
  logins: {
    async run(client, n) {
      await client.logIn();
      if (isLate(n)) await client.sleep(TOKEN_TTL_MILLIS + 2000);
      await get(client, listedKey(n));
    },
  },
  "read index requests": { run: forwardReadIndex },
};

async function renew(client: Client, n: number): Promise<void> {
  const request = api.encodeLeaseKeepAliveRequest({ id: BigInt(n + 1) });
  const response = await client.call("/etcdserverpb.Lease/LeaseKeepAlive", request);
  if (api.decodeLeaseKeepAliveResponse(response!).ttl <= 0 && !isLate(n)) throw new Error("a lease is lost");
}

/** A watcher whose revision is compacted reads the current state instead. */
async function watch(client: Client, n: number): Promise<void> {
  const key = latin1ToBytes(listedKey(LISTED_KEYS - 1 - (n % KEYS_PER_TXN)));
  const value = { ...api.createWatchCreateRequest(), key, startRevision: isLate(n) ? 1 : COMPACTED_REVISION };
  const request = api.encodeWatchRequest({ requestUnion: { case: "createRequest", value } });
  const isAwaited = (bytes: Uint8Array): boolean => {
    const { canceled, events } = api.decodeWatchResponse(bytes);
    return canceled || events.length > 0;
  };
  for (;;) {
    const response = api.decodeWatchResponse(
      (await client.call("/etcdserverpb.Watch/Watch", request, { isAwaited }))!,
    );
    if (!response.canceled) return;
    if (response.compactRevision > 0) return void (await get(client, listedKey(n)));
    if (!response.cancelReason.includes(errors.invalidAuthToken.message))
      throw new Error(`a watch is canceled with "${response.cancelReason}"`);
    await client.logIn();
  }
}

async function lock(client: Client, n: number): Promise<void> {
  const name = `/locks/${Math.floor(n / CLIENTS_PER_LOCK)}`;
  const request = encodeLockRequest({ name: latin1ToBytes(name), lease: BigInt(n + 1) });
  const tolerates = isLate(n) ? errors.leaseNotFound : errors.sessionExpired;
  await client.call("/v3lockpb.Lock/Lock", request, { tolerates });
  const key = latin1ToBytes(`${name}/${(n + 1).toString(16)}`);
  await client.call("/v3lockpb.Lock/Unlock", encodeUnlockRequest({ key }));
}

/** A follower's request that has waited in a socket or a send queue until there is a leader. */
async function forwardReadIndex(client: Client, n: number, { cluster, home }: Site): Promise<void> {
  while (cluster.leaderOf(home) === undefined) await client.sleep(500);
  const leader = cluster.leaderOf(home)!;
  const message = newMessage(MessageType.MsgReadIndex, leader.id);
  message.from = cluster.machines.find((each) => each !== leader)!.id;
  message.entries = [newEntry(0, 0, 0, latin1ToBytes(String(n).padStart(8)))];
  const { loop, receiver } = cluster.processOf(leader)!;
  loop.input("peers", () => receiver.receive(message));
}

/** Writes the keys that the waiters read, and compacts the first revisions. */
export async function fill(client: Client): Promise<void> {
  for (let first = 0; first < LISTED_KEYS; first += KEYS_PER_TXN)
    await txn(
      client,
      Array.from({ length: KEYS_PER_TXN }, (_, n) => op.put(putRequest(listedKey(first + n), "value"))),
    );
  const compaction = api.encodeCompactionRequest({ revision: COMPACTED_REVISION, physical: false });
  await client.call("/etcdserverpb.KV/Compact", compaction);
}

export async function enableAuthentication(client: Client): Promise<void> {
  const call = (method: string, request: Uint8Array): Promise<unknown> =>
    client.call(`/etcdserverpb.Auth/${method}`, request);
  await call("UserAdd", api.encodeAuthUserAddRequest({ ...api.createAuthUserAddRequest(), ...ROOT }));
  await call("UserGrantRole", api.encodeAuthUserGrantRoleRequest({ user: ROOT.name, role: "root" }));
  await call("AuthEnable", new Uint8Array());
  await client.logIn();
}
