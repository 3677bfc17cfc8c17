// Goal: the renewals of a stream overlap within their bounds, and responses keep their order. Method: a member on a
// simulated clock, whose renewals stay under way until the test gives them a result.
import assert from "node:assert/strict";
import { test } from "node:test";
import { errors } from "../base/errors.ts";
import { HeldMemory } from "../base/held-memory.ts";
import type { RenewWaiter } from "../member/upkeep/lease-keeper.ts";
import { Serving } from "../sim/testing/member.ts";
import { decodeLeaseKeepAliveResponse, encodeLeaseKeepAliveRequest } from "../wire/generated/etcdserverpb.ts";
import { OVERLAP_MAX } from "./keep-alive.ts";
import type { LocalCallOptions } from "./local-call.ts";

async function follower() {
  const serving = await Serving.start();
  const { leases } = serving.machine.member;
  const forwarded: { id: number; waiter: RenewWaiter }[] = [];
  leases.renew = (_, waiter) => waiter.notPrimary();
  leases.forward = (id, waiter) => void forwarded.push({ id: Number(id), waiter });
  return {
    serving,
    forwarded,
    open(ids: readonly number[], options?: LocalCallOptions) {
      const { call, requests } = serving.open("Lease/LeaseKeepAlive", options);
      for (const id of ids) requests.message(encodeLeaseKeepAliveRequest({ id: BigInt(id) }));
      const ttls = () => call.messages.map((bytes) => decodeLeaseKeepAliveResponse(bytes).ttl);
      return { call, requests, ttls };
    },
    /** Completes the renewals under way in reverse order. Each TTL is the lease's id. */
    roundTrip() {
      for (const { id, waiter } of forwarded.splice(0).reverse()) waiter.renewed(id);
    },
  };
}

const upTo = (length: number): number[] => Array.from({ length }, (_, index) => index + 1);

test("1,000 leases are renewed in 20 round trips, however often the client repeats its keepalives", async () => {
  const { open, roundTrip, forwarded } = await follower();
  const ids = [...upTo(1000), ...upTo(1000), ...upTo(1000)];
  const { call, requests, ttls } = open(ids);
  requests.requestsEnded();
  for (let trip = 0; trip < 20; trip++) {
    assert.ok(forwarded.length <= 1 + OVERLAP_MAX);
    roundTrip();
  }
  assert.deepEqual(ttls(), ids);
  assert.deepEqual([call.done, call.error], [true, undefined]);
});

test("a repeated keepalive neither overlaps nor shares a renewal that has begun", async () => {
  const { open, forwarded } = await follower();
  const { ttls } = open([1, 1, 1]);
  for (const ttl of [10, 0]) {
    assert.equal(forwarded.length, 1);
    forwarded.pop()!.waiter.renewed(ttl);
  }
  assert.deepEqual(ttls(), [10, 0, 0]);
});

test("a failed renewal ends the stream after the earlier responses", async () => {
  const { open, forwarded, roundTrip } = await follower();
  const { call, ttls } = open([1, 2, 3]);
  forwarded.splice(1, 1)[0]!.waiter.failed(errors.timeout);
  roundTrip();
  assert.deepEqual([ttls(), call.error], [[1], errors.timeout]);
});

test("streams share the overlap, a flood is held back, and a canceled stream frees its share", async () => {
  const { open, forwarded, roundTrip } = await follower();
  const flood = open(upTo(10_000));
  assert.equal(flood.requests.busy, true);
  for (let trip = 0; trip < 20; trip++) roundTrip();
  let proceeded = 0;
  const other = open(
    upTo(9000).map((id) => 10_000 + id),
    { onProceed: () => proceeded++ },
  );
  assert.equal(forwarded.length, 2 + OVERLAP_MAX);
  for (let trip = 0; trip < 20; trip++) roundTrip();
  assert.equal(forwarded.filter(({ id }) => id > 10_000).length, 1 + OVERLAP_MAX / 2);
  flood.call.cancel();
  for (let trip = 0; trip < 2; trip++) roundTrip();
  assert.equal(forwarded.filter(({ id }) => id > 10_000).length, 1 + OVERLAP_MAX);
  while (forwarded.length > 0) roundTrip();
  assert.deepEqual([other.ttls().length, other.requests.busy, proceeded], [9000, false, 1]);
});

test("keepalives count as request memory only while they wait, and too many end their stream", async () => {
  const { open, roundTrip } = await follower();
  const memory = new HeldMemory({ requestBytesMax: 1000 });
  const { call } = open([1, 2, 3], { memory });
  assert.ok(memory.requests > 0);
  roundTrip();
  assert.deepEqual([memory.requests, call.done], [0, false]);
  assert.equal(open(upTo(100), { memory }).call.error, errors.tooManyRequests);
});

test("a waiting keepalive keeps its lease, and its response has the revision of its arrival", async (t) => {
  const { serving, open, roundTrip } = await follower();
  const { mock } = t.mock.method(serving.machine.member.leases, "keepUntilRenewed", () => {});
  const { call } = open([1, 2]);
  await serving.put("a", "");
  roundTrip();
  assert.deepEqual(
    mock.calls.map((each) => each.arguments),
    [[2n]],
  );
  assert.deepEqual(
    call.messages.map((bytes) => decodeLeaseKeepAliveResponse(bytes).header?.revision),
    [1, 1],
  );
});
