// Goal: a lease expires exactly at the end of its TTL, counted from the last renewal, and only the primary
// lessor reports it.
import assert from "node:assert/strict";
import { test } from "node:test";
import { type LeaseId, leaseId } from "../../base/brand.ts";
import { errors, isEtcdError } from "../../base/errors.ts";
import type { Key } from "../../base/key.ts";
import { Lessor } from "./lessor.ts";

const id = (n: number): LeaseId => leaseId(BigInt(n));

function primary(): Lessor {
  const lessor = new Lessor(2);
  lessor.promote(0, 0);
  return lessor;
}

test("a TTL below the minimum is raised, and one above the maximum is refused", () => {
  const lessor = primary();
  const lease = lessor.grant(id(1), 0, 0);
  assert.ok(!isEtcdError(lease));
  assert.equal(lease.ttl, 2);
  assert.equal(lessor.grant(id(2), 9_000_000_001, 0), errors.leaseTtlTooLarge);
  assert.equal(lessor.grant(id(1), 5, 0), errors.leaseExist);
  assert.equal(lessor.grant(id(0), 5, 0), errors.leaseNotFound);
});

test("a lease expires at its TTL and not a millisecond earlier", () => {
  const lessor = primary();
  lessor.grant(id(1), 10, 0);
  assert.deepEqual(lessor.expired(9_999, 10), []);
  assert.deepEqual(lessor.expired(10_000, 10), [id(1)]);
});

test("an expired lease is reported again only after the retry interval", () => {
  const lessor = primary();
  lessor.grant(id(1), 10, 0);
  assert.deepEqual(lessor.expired(10_000, 10), [id(1)]);
  assert.deepEqual(lessor.expired(12_999, 10), []);
  assert.deepEqual(lessor.expired(13_000, 10), [id(1)]);
});

test("a renewal restarts the whole TTL", () => {
  const lessor = primary();
  lessor.grant(id(1), 10, 0);
  lessor.renew(lessor.lookup(id(1))!, 9_000);
  assert.deepEqual(lessor.expired(18_999, 10), []);
  assert.deepEqual(lessor.expired(19_000, 10), [id(1)]);
});

test("revoke removes the lease and returns its keys", () => {
  const lessor = primary();
  lessor.grant(id(7), 10, 0);
  for (const key of ["b", "a", "c"]) lessor.attach(id(7), key as Key);
  lessor.detach(id(7), "c" as Key);
  const keys = lessor.revoke(id(7));
  assert(!isEtcdError(keys));
  assert.deepEqual([...keys].sort(), ["a", "b"]);
  assert.equal(lessor.revoke(id(7)), errors.leaseNotFound);
  assert.deepEqual(lessor.expired(60_000, 10), []);
});

test("a lessor that is not primary reports no expired leases", () => {
  const lessor = new Lessor(2);
  lessor.grant(id(1), 5, 0);
  assert.deepEqual(lessor.expired(100_000, 10), []);
  lessor.promote(100_000, 1_000);
  assert.deepEqual(lessor.expired(105_999, 10), []);
  assert.deepEqual(lessor.expired(106_000, 10), [id(1)]);
  lessor.demote();
  assert.deepEqual(lessor.expired(200_000, 10), []);
});

test("a checkpointed lease continues with its remaining TTL", () => {
  const lessor = new Lessor(2);
  lessor.restore(id(1), 100, 30, 0);
  lessor.promote(0, 0);
  assert.equal(lessor.remainingSeconds(lessor.lookup(id(1))!, 0), 30);
});

test("after a promotion at most three quarters of the revoke rate expire per second", () => {
  const lessor = new Lessor(2);
  for (let n = 1; n <= 5_000; n++) lessor.grant(id(n), 10, 0);
  lessor.promote(0, 0);
  const perSecond = new Map<number, number>();
  for (const lease of lessor.leases()) {
    const second = Math.floor(lease.expiry / 1000);
    perSecond.set(second, (perSecond.get(second) ?? 0) + 1);
  }
  assert.ok(Math.max(...perSecond.values()) <= 750);
  assert.ok(Math.min(...lessor.leases().map((lease) => lease.expiry)) >= 10_000);
});

test("the remaining TTL of a long lease is checkpointed once per interval, unless it is the whole TTL", () => {
  const lessor = new Lessor(2, true);
  lessor.promote(0, 0);
  lessor.grant(id(1), 300, 0);
  lessor.grant(id(2), 301, 0);
  lessor.grant(id(3), 1000, 0);
  assert.ok(!lessor.hasDue(299_999));
  lessor.renew(lessor.lookup(id(3))!, 300_000);
  assert.deepEqual(lessor.dueCheckpoints(300_000, 10), [{ id: id(2), remainingTtl: 1 }]);
  assert.deepEqual(lessor.dueCheckpoints(300_000, 10), [], "each is returned once");
  lessor.checkpoint(id(3), 700, 300_001);
  assert.deepEqual(
    lessor.dueCheckpoints(600_001, 10),
    [{ id: id(3), remainingTtl: 700 }],
    "counted from the renewal",
  );
});

test("a checkpoint does not extend the lease on the primary that wrote it", () => {
  const lessor = primary();
  lessor.grant(id(1), 100, 0);
  lessor.checkpoint(id(1), 60, 40_000);
  lessor.checkpoint(id(1), 60, 50_000);
  assert.equal(lessor.remainingSeconds(lessor.lookup(id(1))!, 50_000), 50);
});

test("no checkpoint is due when checkpointing is off", () => {
  const lessor = primary();
  lessor.grant(id(1), 100_000, 0);
  assert.deepEqual(lessor.dueCheckpoints(99_000_000, 10), []);
});

test("the estimate of the heap follows leases and keys, and returns to zero", () => {
  const lessor = new Lessor(1);
  for (const n of [1, 2, 3]) lessor.grant(id(n), 60, 0);
  const bare = lessor.heapBytes;
  for (const n of [1, 2, 3]) for (const key of ["a", "b", "a"]) lessor.attach(id(n), key.repeat(1000) as Key);
  assert.ok(lessor.heapBytes > bare + 6000 && lessor.heapBytes < bare + 9000);
  for (const key of ["a", "b", "c"]) lessor.detach(id(1), key.repeat(1000) as Key);
  assert.ok(lessor.detachAll(id(2), 2));
  const replaced = new Lessor(1);
  replaced.replaceBy(lessor);
  replaced.revoke(id(3));
  assert.equal(replaced.heapBytes, (2 * bare) / 3);
  for (const n of [1, 2]) replaced.revoke(id(n));
  assert.equal(replaced.heapBytes, 0);
});
