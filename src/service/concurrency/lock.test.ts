// Goal: the Lock and Election services behave like those of etcd 3.7.4: same keys, same order of owners, same errors.
// Method: a real member on the simulated clock; after each call, check which callers are still waiting.
import assert from "node:assert/strict";
import { test } from "node:test";
import { CANNOT_KEEP_UP, isEtcdError, NO_CONNECTION } from "../../base/errors.ts";
import { putRequest } from "../../sim/client.ts";
import type { ProcessClock } from "../../sim/clock.ts";
import { Serving } from "../../sim/testing/member.ts";
import {
  createRangeRequest,
  decodeLeaseGrantResponse,
  decodeLeaseLeasesResponse,
  decodeLeaseRevokeResponse,
  decodeRangeResponse,
  encodeCompactionRequest,
  encodeLeaseGrantRequest,
  encodeLeaseLeasesRequest,
  encodeLeaseRevokeRequest,
  encodePutRequest,
  encodeRangeRequest,
} from "../../wire/generated/etcdserverpb.ts";
import type { KeyValue } from "../../wire/generated/mvccpb.ts";
import {
  decodeCampaignResponse,
  decodeLeaderResponse,
  encodeCampaignRequest,
  encodeLeaderRequest,
  encodeProclaimRequest,
  encodeResignRequest,
  type LeaderKey,
} from "../../wire/generated/v3electionpb.ts";
import { decodeLockResponse, encodeLockRequest, encodeUnlockRequest } from "../../wire/generated/v3lockpb.ts";
import type { LocalCall } from "../local-call.ts";

const LOCK = "/v3lockpb.Lock/Lock";
const UNLOCK = "/v3lockpb.Lock/Unlock";
const ELECTION = "/v3electionpb.Election";
const NAME = Buffer.from("n");
const text = (bytes: Uint8Array): string => Buffer.from(bytes).toString();

async function grant(serving: Serving, id: bigint): Promise<bigint> {
  const message = encodeLeaseGrantRequest({ ttl: 1000, id });
  const lease = await serving.call("Lease/LeaseGrant", message, decodeLeaseGrantResponse);
  assert(!isEtcdError(lease));
  return lease.id;
}

async function keysOf(serving: Serving): Promise<KeyValue[]> {
  const request = { ...createRangeRequest(), key: Buffer.from("\0"), rangeEnd: Buffer.from("\0") };
  const range = await serving.call("KV/Range", encodeRangeRequest(request), decodeRangeResponse);
  assert(!isEtcdError(range));
  return range.kvs;
}

const namesOf = async (serving: Serving): Promise<string[]> =>
  (await keysOf(serving)).map(({ key }) => text(key));

function lock(serving: Serving, lease: bigint): LocalCall {
  return serving.begin(LOCK, encodeLockRequest({ name: NAME, lease }));
}

async function locked(serving: Serving, call: LocalCall): Promise<string> {
  await serving.until(call.ended);
  assert.equal(call.error, undefined);
  const { key, header } = decodeLockResponse(call.messages[0]!);
  assert(header !== undefined && header.revision > 0);
  return text(key);
}

async function unlock(serving: Serving, key: string): Promise<void> {
  const call = serving.begin(UNLOCK, encodeUnlockRequest({ key: Buffer.from(key) }));
  await serving.until(call.ended);
  assert.equal(call.error, undefined);
}

test("locks are granted in the order of the requests, each to one lease", async () => {
  const serving = await Serving.start();
  for (const id of [0x1an, 0x1bn, 0x1cn]) await grant(serving, id);
  const first = await locked(serving, lock(serving, 0x1an));
  assert.equal(first, "n/1a");
  assert.equal(await locked(serving, lock(serving, 0x1an)), first, "its owner has it already");
  const second = lock(serving, 0x1bn);
  await serving.pass(1000);
  const third = lock(serving, 0x1cn);
  await serving.pass(1000);
  assert.deepEqual(await namesOf(serving), ["n/1a", "n/1b", "n/1c"]);
  assert(!second.done && !third.done);
  await unlock(serving, first);
  assert.equal(await locked(serving, second), "n/1b");
  await serving.pass(1000);
  assert(!third.done);
  await unlock(serving, "n/1b");
  assert.equal(await locked(serving, third), "n/1c");
});

test("a client that disconnects loses its place, and the next one waits for the older key", async () => {
  const serving = await Serving.start();
  for (const id of [1n, 2n, 3n]) await grant(serving, id);
  await locked(serving, lock(serving, 1n));
  const leaving = lock(serving, 2n);
  await serving.pass(1000);
  const waiting = lock(serving, 3n);
  await serving.pass(1000);
  leaving.cancel();
  await serving.pass(1000);
  assert.deepEqual(await namesOf(serving), ["n/1", "n/3"]);
  assert(!waiting.done);
  await unlock(serving, "n/1");
  assert.equal(await locked(serving, waiting), "n/3");
  assert.equal(serving.machine.member.replica.hub.watcherCount, 0);
});

test("a lock without a lease gets one of 60 seconds that is not renewed", async () => {
  const serving = await Serving.start();
  const key = await locked(serving, lock(serving, 0n));
  const leases = await serving.call(
    "Lease/LeaseLeases",
    encodeLeaseLeasesRequest({}),
    decodeLeaseLeasesResponse,
  );
  assert(!isEtcdError(leases));
  assert.equal(key, `n/${leases.leases[0]!.id.toString(16)}`);
  await serving.pass(70_000);
  assert.deepEqual(await namesOf(serving), []);
});

test("errors of locks have etcd's messages, with the code Unknown", async () => {
  const serving = await Serving.start();
  const missing = encodeLockRequest({ name: NAME, lease: 77n });
  assert.equal(await serving.fails(LOCK, missing), "2 etcdserver: requested lease not found");
  const nothing = encodeUnlockRequest({ key: Buffer.alloc(0) });
  assert.equal(await serving.fails(UNLOCK, nothing), "2 etcdserver: key is not provided");
  await grant(serving, 1n);
  await grant(serving, 2n);
  await locked(serving, lock(serving, 1n));
  const expired = lock(serving, 2n);
  await serving.pass(1000);
  await serving.call("Lease/LeaseRevoke", encodeLeaseRevokeRequest({ id: 2n }), decodeLeaseRevokeResponse);
  await unlock(serving, "n/1");
  await serving.until(expired.ended);
  assert.equal(expired.error?.message, "mutex: session is expired");
});

function campaign(serving: Serving, lease: bigint, value: string): LocalCall {
  const message = encodeCampaignRequest({ name: NAME, lease, value: Buffer.from(value) });
  return serving.begin(`${ELECTION}/Campaign`, message);
}

async function elected(serving: Serving, call: LocalCall): Promise<LeaderKey> {
  await serving.until(call.ended);
  assert.equal(call.error, undefined);
  return decodeCampaignResponse(call.messages[0]!).leader!;
}

test("observers see the leader, its proclamations and its successors", async () => {
  const serving = await Serving.start();
  await grant(serving, 1n);
  await grant(serving, 2n);
  const observing = serving.begin(`${ELECTION}/Observe`, encodeLeaderRequest({ name: NAME }));
  await serving.pass(1000);
  const seen = (): string[] =>
    observing.messages.map((message) => text(decodeLeaderResponse(message).kv!.value));
  const first = await elected(serving, campaign(serving, 1n, "one"));
  const next = campaign(serving, 2n, "two");
  await serving.pass(1000);
  assert.deepEqual(seen(), ["one"]);
  const value = Buffer.from("still one");
  const proclaimed = serving.begin(`${ELECTION}/Proclaim`, encodeProclaimRequest({ leader: first, value }));
  await serving.until(proclaimed.ended);
  assert.equal(proclaimed.error, undefined);
  assert(!next.done);
  await serving.until(serving.begin(`${ELECTION}/Resign`, encodeResignRequest({ leader: first })).ended);
  const second = await elected(serving, next);
  assert.deepEqual([text(second.key), second.lease], ["n/2", 2n]);
  await serving.pass(1000);
  assert.deepEqual(seen(), ["one", "still one", "two"]);
  const lost = encodeProclaimRequest({ leader: first, value });
  assert.equal(await serving.fails(`${ELECTION}/Proclaim`, lost), "2 election: not leader");
  observing.cancel();
});

test("a candidate that campaigns again changes its value, and one that disconnects is withdrawn", async () => {
  const serving = await Serving.start();
  await grant(serving, 1n);
  await grant(serving, 2n);
  const first = await elected(serving, campaign(serving, 1n, "one"));
  const again = await elected(serving, campaign(serving, 1n, "changed"));
  assert.deepEqual([again.rev, text((await keysOf(serving))[0]!.value)], [first.rev, "changed"]);
  const leaving = campaign(serving, 2n, "two");
  await serving.pass(1000);
  assert.equal((await keysOf(serving)).length, 2);
  leaving.cancel();
  await serving.pass(1000);
  assert.deepEqual(await namesOf(serving), ["n/1"]);
});

test("the oldest candidate leads with its first revision and its lease, however often it has changed", async () => {
  const serving = await Serving.start();
  for (const id of [1n, 2n]) await grant(serving, id);
  const first = await elected(serving, campaign(serving, 2n, "one"));
  const rival = campaign(serving, 1n, "rival");
  await serving.pass(100);
  await serving.call(`${ELECTION}/Proclaim`, encodeProclaimRequest({ leader: first, value: NAME }), text);
  for (const value of ["proclaimed", "changed"]) {
    const request = encodeLeaderRequest({ name: NAME });
    const found = await serving.call(`${ELECTION}/Leader`, request, decodeLeaderResponse);
    assert(!isEtcdError(found));
    assert.deepEqual([text(found.kv!.key), found.kv!.lease], ["n/2", 2n]);
    assert.deepEqual(await elected(serving, campaign(serving, 2n, value)), { ...first, rev: 2 });
  }
  assert(!rival.done);
  await serving.call(`${ELECTION}/Resign`, encodeResignRequest({ leader: first }), text);
  assert.equal((await elected(serving, rival)).rev, 3);
});

test("the owner of a lock keeps it after a write to its key, and a similar name is another lock", async () => {
  const serving = await Serving.start();
  for (const id of [1n, 2n]) await grant(serving, id);
  await serving.put("n2/1", "");
  await locked(serving, lock(serving, 2n));
  const rival = lock(serving, 1n);
  await serving.pass(100);
  await serving.put("n/2", "changed");
  const again = lock(serving, 2n);
  await serving.pass(100);
  assert.deepEqual([again.done, again.error, rival.done], [true, undefined, false]);
  await unlock(serving, "n/2");
  assert.equal(await locked(serving, rival), "n/1");
});

test("a resignation from an earlier campaign leaves the same candidate's later one alone", async () => {
  const serving = await Serving.start();
  await grant(serving, 1n);
  const resign = (leader: LeaderKey) =>
    serving.call(`${ELECTION}/Resign`, encodeResignRequest({ leader }), () => undefined);
  const first = await elected(serving, campaign(serving, 1n, "one"));
  await resign(first);
  const second = await elected(serving, campaign(serving, 1n, "two"));
  await resign(first);
  assert.deepEqual(await namesOf(serving), ["n/1"]);
  await resign(second);
  assert.deepEqual(await namesOf(serving), []);
});

test("an election without a leader, or a request without one, gets etcd's error", async () => {
  const serving = await Serving.start();
  const leader = encodeLeaderRequest({ name: NAME });
  assert.equal(await serving.fails(`${ELECTION}/Leader`, leader), "2 election: no leader");
  const text = '2 "leader" field must be provided';
  const proclaim = encodeProclaimRequest({ leader: undefined, value: Buffer.from("x") });
  assert.equal(await serving.fails(`${ELECTION}/Proclaim`, proclaim), text);
  assert.equal(await serving.fails(`${ELECTION}/Resign`, encodeResignRequest({ leader: undefined })), text);
});

test("an observer that does not read holds no events in memory", async () => {
  const serving = await Serving.start();
  await grant(serving, 1n);
  let leader = await elected(serving, campaign(serving, 1n, "0"));
  const observing = serving.begin(`${ELECTION}/Observe`, encodeLeaderRequest({ name: NAME }), {
    reading: false,
  });
  const value = Buffer.alloc(100_000);
  for (let round = 0; round < 40; round++) {
    const call = serving.begin(`${ELECTION}/Proclaim`, encodeProclaimRequest({ leader, value }));
    await serving.until(call.ended);
    leader = { ...leader };
  }
  await serving.pass(1000);
  assert(observing.bufferedBytes < 300_000, `${observing.bufferedBytes} bytes wait`);
  observing.cancel();
});

test("a client that disconnects loses its place even while waiting requests are rejected", async () => {
  const serving = await Serving.start();
  for (const id of [1n, 2n]) await grant(serving, id);
  await locked(serving, lock(serving, 1n));
  const leaving = lock(serving, 2n);
  await serving.pass(1000);
  const message = encodeRangeRequest({ ...createRangeRequest(), key: NAME });
  const read = (): LocalCall => serving.begin("/etcdserverpb.KV/Range", message);
  const clock = serving.machine.member!.replica.clock as ProcessClock;
  // The fair queue has no space, so it rejects whatever finds the turn's time used up.
  const { clientMemory } = serving;
  const { limits } = clientMemory;
  clientMemory.limits = { ...limits, requestBytesMax: 0 };
  read();
  clock.spend(10);
  const waiting = read();
  leaving.cancel();
  await serving.pass(10_000);
  assert.equal(waiting.error?.message, "etcdserver: too many requests");
  clientMemory.limits = limits;
  assert.deepEqual(await namesOf(serving), ["n/1"]);
});

test("the transactions of many locks are spread over several turns, and none is rejected", async () => {
  const serving = await Serving.start();
  const lease = await grant(serving, 1n);
  const { clock, proposals } = serving.machine.member.replica;
  const now = clock.now.bind(clock);
  // Each proposal takes a millisecond.
  let proposed = 0;
  clock.now = () => {
    proposed = Math.max(proposed, proposals.size);
    return now() + proposed;
  };
  const calls = Array.from({ length: 40 }, (_, i) =>
    serving.begin(LOCK, encodeLockRequest({ name: Buffer.from(`n${i}`), lease })),
  );
  await new Promise((resolve) => setImmediate(resolve));
  assert.ok(proposals.size > 0 && proposals.size < 20, `${proposals.size} proposals in one turn`);
  for (const [i, call] of calls.entries()) assert.equal(await locked(serving, call), `n${i}/1`);
});

const WRITES = {
  put: ["KV/Put", encodePutRequest(putRequest("k", "v"))],
  unlock: [UNLOCK, encodeUnlockRequest({ key: NAME })],
} as const;

for (const [flood, other, backlogMax] of [
  ["unlock", "put", 1500],
  ["put", "unlock", 1000],
] as const) {
  test(`while a flood of ${flood}s waits for the backlog, one ${other} is proposed at once`, async () => {
    const serving = await Serving.start();
    const { proposals } = serving.machine.member.replica;
    const begin = (kind: keyof typeof WRITES): LocalCall => serving.begin(WRITES[kind][0], WRITES[kind][1]);
    // The simulated clock does not advance, so nothing is committed.
    for (let n = 0; n < 3100; n++) begin(flood);
    await new Promise(setImmediate);
    const before = proposals.size;
    begin(other);
    await new Promise(setImmediate);
    assert.deepEqual([proposals.size - before, before], [1, backlogMax]);
  });
}

for (const [name, begin] of [
  ["lock", lock],
  ["campaign", (serving: Serving, lease: bigint) => campaign(serving, lease, "")],
] as const) {
  test(`a ${name} that is canceled during its write and then retried has only one owner`, async () => {
    const serving = await Serving.start();
    for (const id of [1n, 2n]) await grant(serving, id);
    const abandoned = begin(serving, 1n);
    await new Promise(setImmediate);
    assert.equal(serving.machine.member.replica.proposals.size, 1);
    abandoned.cancel();
    const retry = begin(serving, 1n);
    await new Promise(setImmediate);
    await serving.pass(1000);
    assert.deepEqual([retry.done, retry.error], [true, undefined]);
    const rival = begin(serving, 2n);
    await serving.pass(1000);
    assert.deepEqual([await namesOf(serving), rival.done], [["n/1", "n/2"], false]);
  });
}

const CLIENT_V3 = { metadata: { "client-api-version": "3.7" } };

for (const [path, encode] of [
  [LOCK, encodeLockRequest],
  [`${ELECTION}/Campaign`, encodeCampaignRequest],
] as const)
  for (const moment of ["before its write", "during its write", "while it waits"] as const)
    test(`a caller of ${path} that is sent away ${moment} gets an error that it retries`, async () => {
      const serving = await Serving.start();
      for (const id of [1n, 2n, 3n]) await grant(serving, id);
      await locked(serving, lock(serving, 1n));
      const calls = [CLIENT_V3, {}].map((options, i) =>
        serving.begin(path, encode({ name: NAME, lease: BigInt(i + 2), value: NAME }), options),
      );
      if (moment === "during its write") await new Promise(setImmediate);
      if (moment === "while it waits") await serving.pass(1000);
      const { conditions } = serving.machine.member.replica;
      conditions.set("lagging", true);
      for (const call of calls) await serving.until(call.ended);
      assert.deepEqual([calls[0]!.error, calls[1]!.error], [NO_CONNECTION, CANNOT_KEEP_UP]);
      conditions.set("lagging", false);
      assert.deepEqual(await namesOf(serving), ["n/1"]);
    });

test("a member that sends its clients away refuses a proclamation unapplied, or finishes it", async () => {
  const serving = await Serving.start();
  const leader = await elected(serving, campaign(serving, await grant(serving, 1n), "first"));
  const proclaim = (value: string): LocalCall =>
    serving.begin(
      `${ELECTION}/Proclaim`,
      encodeProclaimRequest({ leader, value: Buffer.from(value) }),
      CLIENT_V3,
    );
  const proposed = proclaim("proposed");
  await new Promise(setImmediate);
  const refused = proclaim("refused");
  const { conditions } = serving.machine.member.replica;
  conditions.set("lagging", true);
  for (const call of [proposed, refused]) await serving.until(call.ended);
  assert.deepEqual([proposed.error, refused.error], [undefined, NO_CONNECTION]);
  conditions.set("lagging", false);
  assert.equal(text((await keysOf(serving))[0]!.value), "proposed");
});

test("a caller without a lease that disconnects during its write leaves no key", async () => {
  const serving = await Serving.start();
  const { lessor, proposals } = serving.machine.member.replica;
  for (const begin of [() => lock(serving, 0n), () => campaign(serving, 0n, "")]) {
    const [leases, call] = [lessor.size, begin()];
    while (lessor.size === leases || proposals.size === 0) {
      serving.clock.step();
      await new Promise(setImmediate);
    }
    call.cancel();
    await serving.pass(100);
    assert.deepEqual(await namesOf(serving), []);
  }
});

test("a slow observer continues with the current leader after a compaction, and a proclamation keeps the lease", async () => {
  const serving = await Serving.start();
  const leader = await elected(serving, campaign(serving, await grant(serving, 1n), "first"));
  const observing = serving.begin(`${ELECTION}/Observe`, encodeLeaderRequest({ name: NAME }), {
    reading: false,
  });
  for (let round = 0; round < 5; round++)
    await serving.call(
      `${ELECTION}/Proclaim`,
      encodeProclaimRequest({ leader, value: Buffer.alloc(round < 3 ? 600_000 : 0) }),
      () => 0,
    );
  await serving.call("KV/Compact", encodeCompactionRequest({ revision: 7, physical: true }), () => 0);
  observing.reading = true;
  observing.read();
  await serving.pass(100);
  const { modRevision, lease } = decodeLeaderResponse(observing.messages.at(-1)!).kv!;
  assert.deepEqual([modRevision, lease, observing.done], [7, 1n, false]);
});
