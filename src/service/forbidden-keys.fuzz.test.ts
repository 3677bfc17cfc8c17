// Goal: no response depends on a key that its caller may not read, however full the database or a prefix is. Method: two
// real members whose stores differ only in such keys get the same generated requests, and their responses are compared.
import assert from "node:assert/strict";
import { test } from "node:test";
import { EMPTY, latin1ToBytes } from "../base/bytes.ts";
import { type EtcdError, errors } from "../base/errors.ts";
import { spanOf } from "../core/apply/testing/random-requests.ts";
import type { SeededRandom } from "../sim/random.ts";
import { forEachSeed } from "../sim/testing/seeds.ts";
import { PermissionType } from "../wire/generated/authpb.ts";
import * as pb from "../wire/generated/etcdserverpb.ts";
import {
  encodeCampaignRequest,
  encodeLeaderRequest,
  encodeProclaimRequest,
  encodeResignRequest,
} from "../wire/generated/v3electionpb.ts";
import { encodeLockRequest, encodeUnlockRequest } from "../wire/generated/v3lockpb.ts";
import { AuthenticatedMember } from "./testing/authenticated-member.ts";
import { SHORT_TXN_BYTES } from "./txn/txn-admission.ts";

/** Ada may use `own/`, may only write `drop/` and the keys `top…` in no directory, and has no right to `app/`. */
const PERMISSIONS = [
  { permType: PermissionType.READWRITE, ...spanOf("own/", "own0") },
  { permType: PermissionType.WRITE, ...spanOf("drop/", "drop0") },
  { permType: PermissionType.WRITE, ...spanOf("top", "toq") },
];
const NAMES = ["a", "b", "c", "d"];
/** The stored lengths of each prefix's keys. One of the keys is missing. */
const STORED = [undefined, 10, 3000, 9000];
const LENGTHS = [0, 10, 2000, 5000, 8000, 14_000];
const QUOTA_BYTES = 4 << 20;
const FILLER_LENGTHS = [20_000, 1000, 0];
/** The first lease has a forbidden key in both stores, because etcd's permission check reveals that much. */
const [SHARED_LEASE, EMPTY_LEASE, MISSING_LEASE] = [1n, 2n, 3n];

const STATES = {
  "below the quota": {},
  "at the quota": { quotaBytes: QUOTA_BYTES },
  "at a prefix quota": {
    prefixQuotas: ["app/", "drop/", "top"].map((prefix) => ({ prefix, quotaBytes: 200_000 })),
  },
};
type State = keyof typeof STATES;
type Call = readonly [method: string, message: Uint8Array];

function putOf(key: string, length: number, lease = 0n): pb.PutRequest {
  return { ...pb.createPutRequest(), key: latin1ToBytes(key), value: new Uint8Array(length), lease };
}

function compareOf(key: string, length: number): pb.Compare {
  const targetUnion = { case: "value", value: new Uint8Array(length) } as const;
  return { ...pb.createCompare(), key: latin1ToBytes(key), target: pb.CompareTarget.VALUE, targetUnion };
}

async function startWithRights(state: State): Promise<AuthenticatedMember> {
  const member = await AuthenticatedMember.start(STATES[state]);
  for (const perm of PERMISSIONS)
    await member.asRoot(
      "Auth/RoleGrantPermission",
      pb.encodeAuthRoleGrantPermissionRequest({ name: "r", perm }),
    );
  for (const id of [SHARED_LEASE, EMPTY_LEASE])
    await member.asRoot("Lease/LeaseGrant", pb.encodeLeaseGrantRequest({ id, ttl: 3600 }));
  return member;
}

/** Creates keys until even an empty one is refused. */
async function fill(member: AuthenticatedMember, prefix: string): Promise<void> {
  let at = 0;
  for (const length of FILLER_LENGTHS) {
    let error: EtcdError | undefined;
    while (error === undefined)
      ({ error } = await member.call(
        "KV/Put",
        pb.encodePutRequest(putOf(`${prefix}x${at++}`, length)),
        "root",
      ));
    assert.equal(error, errors.noSpace);
  }
}

/**
 * `shift` decides which key has which length. The prefixes that ada may write have the same size in both stores, since
 * a quota has to tell its writers when it is reached. `app/` is full in only one of them.
 */
async function startStore(state: State, shift: number, isAppFull: boolean): Promise<AuthenticatedMember> {
  const member = await startWithRights(state);
  for (const prefix of ["app/", "drop/", "top", "own/"])
    for (const [at, length] of STORED.entries()) {
      const key = prefix + NAMES[(at + (prefix === "own/" ? 0 : shift)) % NAMES.length];
      const lease = prefix === "app/" ? SHARED_LEASE : 0n;
      if (length !== undefined) await member.asRoot("KV/Put", pb.encodePutRequest(putOf(key, length, lease)));
    }
  if (state === "at the quota") await fill(member, isAppFull ? "app/" : "etc/");
  if (state === "at a prefix quota")
    for (const prefix of ["drop/", "top", ...(isAppFull ? ["app/"] : [])]) await fill(member, prefix);
  return member;
}

/** Generates requests that name at least one key that ada may not read. */
class Requests {
  readonly #random: SeededRandom;

  constructor(random: SeededRandom) {
    this.#random = random;
  }

  #key(...prefixes: string[]): string {
    return this.#random.pick(prefixes) + this.#random.pick(NAMES);
  }

  #span(...prefixes: string[]): ReturnType<typeof spanOf> {
    return spanOf(this.#key(...prefixes), this.#random.pick(["", "", "u", "\0"]));
  }

  #lease(): bigint {
    return this.#random.pick([SHARED_LEASE, EMPTY_LEASE, MISSING_LEASE]);
  }

  /** In etcd too, a writer learns from a delete, `ignoreValue` or `ignoreLease` whether its key exists. */
  #put(): pb.PutRequest {
    const random = this.#random;
    const key = this.#key("app/", "drop/", "top");
    const ignoreValue = key.startsWith("app/") && random.once(4);
    const lease = random.once(6) ? random.pick([SHARED_LEASE, MISSING_LEASE]) : 0n;
    return {
      ...putOf(key, ignoreValue ? 0 : random.pick(LENGTHS), lease),
      ignoreValue,
      prevKv: random.once(6),
    };
  }

  #range(): pb.RangeRequest {
    const random = this.#random;
    const options = {
      serializable: random.once(2),
      countOnly: random.once(3),
      revision: random.pick([0, 0, 3, 1e6]),
    };
    return { ...pb.createRangeRequest(), ...this.#span("app/", "drop/", "top"), ...options };
  }

  #delete(): pb.DeleteRangeRequest {
    const prevKv = this.#random.once(2);
    return { ...this.#span("app/", prevKv ? "drop/" : "app/"), prevKv };
  }

  /** The forbidden part is a compare, or is in either branch, which may be nested. Long txns take another path. */
  #txn(): pb.TxnRequest {
    const random = this.#random;
    const own = compareOf("own/b", random.pick([10, 10, 11, SHORT_TXN_BYTES]));
    const txn: pb.TxnRequest = { compare: [own], success: [], failure: [] };
    const add = (request: pb.RequestOp["request"]): void =>
      void random.pick([txn.success, txn.failure]).push({ request });
    if (random.once(2)) add({ case: "requestPut", value: putOf("own/c", 3000) });
    random.pick([
      () => txn.compare.push(compareOf(this.#key("app/", "drop/"), 10)),
      () => add({ case: "requestRange", value: this.#range() }),
      () => add({ case: "requestDeleteRange", value: this.#delete() }),
      ...Array.from({ length: 4 }, () => () => add({ case: "requestPut", value: this.#put() })),
    ])();
    if (!random.once(4)) return txn;
    return { compare: [], success: [{ request: { case: "requestTxn", value: txn } }], failure: [] };
  }

  /** One request of each kind, and more of those that a quota judges. */
  round(): Call[] {
    const [name, key, lease] = [latin1ToBytes("app"), latin1ToBytes(this.#key("app/")), this.#lease()];
    const value = new Uint8Array(this.#random.pick(LENGTHS));
    const leader = { name, key, rev: this.#random.below(8), lease };
    const watch = { ...pb.createWatchCreateRequest(), ...this.#span("app/", "drop/"), startRevision: 1 };
    return [
      ...NAMES.flatMap((): Call[] => [
        ["KV/Put", pb.encodePutRequest(this.#put())],
        ["KV/Txn", pb.encodeTxnRequest(this.#txn())],
      ]),
      ["KV/Range", pb.encodeRangeRequest(this.#range())],
      ["KV/RangeStream", pb.encodeRangeRequest(this.#range())],
      ["KV/DeleteRange", pb.encodeDeleteRangeRequest(this.#delete())],
      ["KV/Compact", pb.encodeCompactionRequest({ revision: 2, physical: false })],
      ["Watch/Watch", pb.encodeWatchRequest({ requestUnion: { case: "createRequest", value: watch } })],
      ["Lease/LeaseGrant", pb.encodeLeaseGrantRequest({ id: SHARED_LEASE, ttl: 60 })],
      ["Lease/LeaseRevoke", pb.encodeLeaseRevokeRequest({ id: SHARED_LEASE })],
      ["Lease/LeaseKeepAlive", pb.encodeLeaseKeepAliveRequest({ id: SHARED_LEASE })],
      ["Lease/LeaseTimeToLive", pb.encodeLeaseTimeToLiveRequest({ id: SHARED_LEASE, keys: true })],
      ["Lease/LeaseLeases", EMPTY],
      ["Maintenance/HashKV", EMPTY],
      ["/v3lockpb.Lock/Lock", encodeLockRequest({ name, lease })],
      ["/v3lockpb.Lock/Unlock", encodeUnlockRequest({ key })],
      ["/v3electionpb.Election/Campaign", encodeCampaignRequest({ name, lease, value })],
      ["/v3electionpb.Election/Proclaim", encodeProclaimRequest({ leader, value })],
      ["/v3electionpb.Election/Resign", encodeResignRequest({ leader })],
      ["/v3electionpb.Election/Leader", encodeLeaderRequest({ name })],
      ["/v3electionpb.Election/Observe", encodeLeaderRequest({ name })],
    ];
  }
}

const DECODERS: Readonly<Record<string, (bytes: Uint8Array) => unknown>> = {
  "KV/Put": pb.decodePutResponse,
  "KV/Txn": pb.decodeTxnResponse,
  "Watch/Watch": pb.decodeWatchResponse,
};

/** The error and the responses of a call, without their headers. */
async function outcomeOf(
  member: AuthenticatedMember,
  [method, message]: Call,
  user: string,
): Promise<string> {
  const isBidi = method === "Watch/Watch" || method === "Lease/LeaseKeepAlive";
  const stream = isBidi ? member.serving.open(method, member.optionsOf(user)) : undefined;
  const response = stream && (await member.send(stream, message));
  const call = stream?.call ?? (await member.call(method, message, user));
  const responses = (response ? [response] : call.messages).map(
    (bytes) => DECODERS[method]?.(bytes) ?? bytes,
  );
  const outcome = JSON.stringify([call.error?.message, responses], (name, value) =>
    name === "header" ? undefined : typeof value === "bigint" ? `${value}` : value,
  );
  if (!call.done) call.cancel();
  return outcome;
}

for (const state of Object.keys(STATES) as State[])
  test(`${state}, two stores that differ only in forbidden keys give the same responses`, async () => {
    await forEachSeed({ short: 1, long: 40 }, async (random) => {
      const one = await startStore(state, 0, true);
      const other = await startStore(state, 1 + random.below(NAMES.length - 1), false);
      const requests = new Requests(random);
      let refusals = 0;
      for (let round = 0; round < 6; round++)
        for (const call of requests.round())
          for (const user of ["nobody", "forged", "ada"]) {
            const outcome = await outcomeOf(one, call, user);
            assert.equal(await outcomeOf(other, call, user), outcome, `${call[0]} as ${user}`);
            if (outcome.includes(errors.noSpace.message)) refusals++;
          }
      assert.equal(
        refusals > 0,
        state !== "below the quota",
        "a quota refuses writes exactly if it is reached",
      );
    });
  });

test("as in etcd, a caller without permission is told that the database is full, but not that a prefix is", async () => {
  const update: Call = ["KV/Put", pb.encodePutRequest(putOf("app/b", 10))];
  const grant: Call = ["Lease/LeaseGrant", pb.encodeLeaseGrantRequest({ id: 0n, ttl: 60 })];
  for (const [state, error] of [
    ["at the quota", errors.noSpace],
    ["at a prefix quota", errors.userEmpty],
  ] as const) {
    const member = await startStore(state, 0, true);
    for (const call of [update, grant])
      assert.equal((await member.call(...call, "nobody")).error, error, state);
    assert.equal(
      (await member.call("KV/Put", pb.encodePutRequest(putOf("own/b", 10)), "ada")).error,
      undefined,
    );
  }
});

test("a write that reaches the quota only when it is applied does not reveal whether its key existed", async () => {
  const member = await AuthenticatedMember.start({ quotaBytes: 400_000 });
  await member.asRoot(
    "Auth/RoleGrantPermission",
    pb.encodeAuthRoleGrantPermissionRequest({ name: "r", perm: PERMISSIONS[2] }),
  );
  await member.asRoot("KV/Put", pb.encodePutRequest(putOf("topa", 10)));
  const begin = (key: string, length: number, user: string) =>
    member.serving.begin("KV/Put", pb.encodePutRequest(putOf(key, length)), member.optionsOf(user));
  const calls = [
    begin("app/a", 190_000, "root"),
    begin("app/b", 190_000, "root"),
    begin("topa", 10, "ada"),
    begin("topb", 10, "ada"),
  ];
  await member.serving.until(Promise.all(calls.map(({ ended }) => ended)));
  assert.deepEqual(
    calls.slice(2).map(({ error }) => error),
    [errors.noSpace, errors.noSpace],
  );
});

test("a forbidden value is not read for a compare, where its damage would change the error", async (t) => {
  const member = await startStore("below the quota", 0, true);
  const { mock } = t.mock.method(member.serving.machine.member.replica.applyContext.reader, "readValue");
  const success: pb.RequestOp[] = [{ request: { case: "requestPut", value: putOf("own/a", 10) } }];
  const request = pb.encodeTxnRequest({ compare: [compareOf("app/b", 10)], success, failure: [] });
  assert.equal((await member.call("KV/Txn", request, "ada")).error, errors.permissionDenied);
  assert.equal(mock.callCount(), 0);
  await member.asRoot("KV/Txn", request);
  assert.ok(mock.callCount() > 0);
});

test("LeaseTimeToLive does not list a forbidden key that is attached while the call waits", async () => {
  const member = await startWithRights("below the quota");
  const request = pb.encodeLeaseTimeToLiveRequest({ id: EMPTY_LEASE, keys: true });
  const { leases } = member.serving.machine.member;
  // A follower waits like this for the leader's response.
  const timeToLive = leases.timeToLive.bind(leases);
  const asked = new Promise<Parameters<typeof timeToLive>>((resolve) => {
    leases.timeToLive = (...parameters) => resolve(parameters);
  });
  const call = member.serving.begin("Lease/LeaseTimeToLive", request, member.optionsOf("ada"));
  const parameters = await member.serving.until(asked);
  await member.asRoot("KV/Put", pb.encodePutRequest(putOf("app/a", 10, EMPTY_LEASE)));
  timeToLive(...parameters);
  await member.serving.until(call.ended);
  assert.deepEqual([call.error, call.messages], [errors.permissionDenied, []]);
});
