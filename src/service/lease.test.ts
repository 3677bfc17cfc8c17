// Goal: keepalives get their responses in order. A keepalive for a missing lease returns TTL 0, and a keepalive for an
// expired lease waits until the revocation is committed. Method: a member on a simulated clock.

import assert from "node:assert/strict";
import { test } from "node:test";
import { leaseId } from "../base/brand.ts";
import { EMPTY, utf8ToBytes } from "../base/bytes.ts";
import { errors, isEtcdError } from "../base/errors.ts";
import type { TimeToLiveWaiter } from "../member/upkeep/lease-keeper.ts";
import { deleteRequest, op, putRequest } from "../sim/client.ts";
import { Serving } from "../sim/testing/member.ts";
import { PermissionType } from "../wire/generated/authpb.ts";
import {
  decodeLeaseGrantResponse,
  decodeLeaseKeepAliveResponse,
  decodeLeaseLeasesResponse,
  decodeLeaseTimeToLiveResponse,
  decodePutResponse,
  decodeTxnResponse,
  encodeAuthRoleGrantPermissionRequest,
  encodeLeaseGrantRequest,
  encodeLeaseKeepAliveRequest,
  encodeLeaseRevokeRequest,
  encodeLeaseTimeToLiveRequest,
  encodePutRequest,
  encodeTxnRequest,
  type RequestOp,
} from "../wire/generated/etcdserverpb.ts";
import type { LocalCall } from "./local-call.ts";
import { AuthenticatedMember } from "./testing/authenticated-member.ts";

async function grant(serving: Serving, id: bigint, ttl: number): Promise<bigint> {
  const granted = await serving.call(
    "Lease/LeaseGrant",
    encodeLeaseGrantRequest({ id, ttl }),
    decodeLeaseGrantResponse,
  );
  assert.ok(!isEtcdError(granted));
  return granted.id;
}

async function timeToLive(serving: Serving, id: bigint): Promise<string> {
  const message = encodeLeaseTimeToLiveRequest({ id, keys: true });
  const found = await serving.call("Lease/LeaseTimeToLive", message, decodeLeaseTimeToLiveResponse);
  assert.ok(!isEtcdError(found));
  return `${found.ttl}/${found.grantedTtl} ${found.keys.map((key) => Buffer.from(key).toString()).join(" ")}`.trim();
}

const answers = (call: LocalCall): string[] =>
  call.messages.map((message) => decodeLeaseKeepAliveResponse(message)).map(({ id, ttl }) => `${id}:${ttl}`);

test("a lease is granted, returned with its keys, listed, and revoked", async () => {
  const serving = await Serving.start();
  const chosen = await grant(serving, 0n, 30);
  assert.ok(chosen > 0n, "the server chooses a positive id");
  await grant(serving, 7n, 1);
  await serving.call("KV/Put", encodePutRequest(putRequest("b", "1", { lease: 7n })), decodePutResponse);
  await serving.call("KV/Put", encodePutRequest(putRequest("a", "1", { lease: 7n })), decodePutResponse);
  await serving.pass(500);
  assert.equal(
    await timeToLive(serving, 7n),
    "1/2 b a",
    "the minimum TTL is two seconds, and keys are in the order in which they were attached",
  );
  assert.equal(await timeToLive(serving, 8n), "-1/0");
  const leases = await serving.call("Lease/LeaseLeases", new Uint8Array(0), decodeLeaseLeasesResponse);
  assert.deepEqual(isEtcdError(leases) || leases.leases.map(({ id }) => id), [7n, chosen]);
  assert.equal(
    await serving.fails("Lease/LeaseGrant", encodeLeaseGrantRequest({ id: 7n, ttl: 9 })),
    "9 etcdserver: lease already exists",
  );
  assert.equal(
    await serving.fails("Lease/LeaseGrant", encodeLeaseGrantRequest({ id: 9n, ttl: 9_000_000_001 })),
    "11 etcdserver: too large lease TTL",
  );
  assert.equal(
    await serving.fails("Lease/LeaseRevoke", encodeLeaseRevokeRequest({ id: 8n })),
    "5 etcdserver: requested lease not found",
  );
});

test("very many leases can be listed", async () => {
  const serving = await Serving.start();
  const { lessor } = serving.machine.member!.replica;
  const count = 150_000;
  for (let id = 1n; id <= count; id++) lessor.restore(leaseId(id), 600, 0, serving.clock.now());
  const leases = await serving.call("Lease/LeaseLeases", new Uint8Array(0), decodeLeaseLeasesResponse);
  assert.equal(isEtcdError(leases) || leases.leases.length, count);
});

test("keepalives renew leases, wait behind one for an expiring lease, and end with the requests", async () => {
  const serving = await Serving.start();
  await grant(serving, 1n, 2);
  await grant(serving, 2n, 60);
  const { call, requests } = serving.open("Lease/LeaseKeepAlive");
  const keepAlive = (id: bigint): void => requests.message(encodeLeaseKeepAliveRequest({ id }));
  await serving.pass(1500);
  keepAlive(1n);
  await serving.pass(1500);
  assert.equal(await timeToLive(serving, 1n), "0/2");
  keepAlive(3n);
  assert.deepEqual(answers(call), ["1:2", "3:0"]);
  // Expired, but not revoked yet: the lease keeper checks twice per second.
  const { lessor, clock } = serving.machine.member.replica;
  const lease = lessor.lookup(leaseId(1n))!;
  while (!lessor.isExpired(lease, clock.now())) await serving.pass(10);
  keepAlive(1n);
  keepAlive(2n);
  requests.requestsEnded();
  assert.deepEqual(answers(call).slice(2), [], "the later one waits for the earlier");
  assert.equal(call.done, false);
  await serving.until(call.ended);
  assert.deepEqual(answers(call).slice(2), ["1:0", "2:60"]);
  assert.equal(call.error, undefined);
  assert.equal(await timeToLive(serving, 1n), "-1/0");
});

test("an invalid keepalive ends the stream with grpc's error", async () => {
  const serving = await Serving.start();
  const { call, requests } = serving.open("Lease/LeaseKeepAlive");
  requests.message(Uint8Array.of(0x08));
  assert.match(call.error?.message ?? "", /^grpc: failed to unmarshal the received message/);
});

test("a deletion of many keys detaches them, also from leases that keep others", async () => {
  const serving = await Serving.start({ txnOpsMax: 1000 });
  for (const id of [1n, 2n, 3n]) await grant(serving, id, 60);
  const put = (key: string, lease: bigint): RequestOp => op.put(putRequest(key, "", { lease }));
  const txn = (success: RequestOp[]): Promise<unknown> =>
    serving.call("KV/Txn", encodeTxnRequest({ compare: [], success, failure: [] }), decodeTxnResponse);
  await txn(Array.from({ length: 300 }, (_, n) => put(`k${n}`, BigInt(1 + (n % 3)))));
  await txn([put("other", 2n), put("k0", 3n)]);
  await txn([op.delete(deleteRequest("k", "l"))]);
  const left = await Promise.all([1n, 2n, 3n].map((id) => timeToLive(serving, id)));
  assert.deepEqual(left, ["60/60", "60/60 other", "60/60"]);
  await txn([put("k1", 1n)]);
  assert.equal(await timeToLive(serving, 1n), "60/60 k1");
});

test("every key that the leader lists for a lease needs the permission to read it", async (t) => {
  const member = await AuthenticatedMember.start();
  for (const [key, permType] of [
    ["read", PermissionType.READ],
    ["write", PermissionType.WRITE],
  ] as const) {
    const perm = { permType, key: utf8ToBytes(key), rangeEnd: EMPTY };
    await member.asRoot(
      "Auth/RoleGrantPermission",
      encodeAuthRoleGrantPermissionRequest({ name: "r", perm }),
    );
  }
  const request = encodeLeaseTimeToLiveRequest({ id: 1n, keys: true });
  // As on a follower that lags, the lease is unknown here.
  const { mock } = t.mock.method(member.serving.machine.member.leases, "timeToLive");
  for (const [user, names, expected] of [
    ["ada", ["read"], undefined],
    ["ada", ["read", "write"], errors.permissionDenied],
    ["ada", ["other", "read"], errors.permissionDenied],
    ["root", ["other"], undefined],
  ] as const) {
    mock.mockImplementation((_id: bigint, _withKeys: boolean, waiter: TimeToLiveWaiter) =>
      waiter.found({ ttl: 1, grantedTtl: 2, keys: names.map(utf8ToBytes) }),
    );
    const { error, messages } = await member.call("Lease/LeaseTimeToLive", request, user);
    assert.deepEqual(
      [error, messages.length],
      [expected, expected === undefined ? 1 : 0],
      `${user}: ${names}`,
    );
  }
});
