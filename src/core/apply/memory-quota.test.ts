// Goal: the quotas count what revisions and leases really take, at any revision. Method: compare them with the memory of
// this process after a garbage collection.
import assert from "node:assert/strict";
import { test } from "node:test";
import { setFlagsFromString } from "node:v8";
import { runInNewContext } from "node:vm";
import { type LeaseId, NO_LEASE } from "../../base/brand.ts";
import { keyFromBytes } from "../../base/key.ts";
import { Lessor } from "../lease/lessor.ts";
import type { FileNumber } from "../mvcc/contract.ts";
import { Importer } from "../mvcc/importer.ts";
import { newSlotList } from "../mvcc/slot-list.ts";
import { Store } from "../mvcc/store.ts";
import { memoryQuotaBytes, memoryQuotaUsed } from "./memory-quota.ts";
import { databaseBytes, RESERVE_SHARES } from "./quota.ts";

setFlagsFromString("--expose-gc");
const collectGarbage = runInNewContext("gc") as () => void;
const FILE = 1 as FileNumber;
const keyOf = (n: number): Buffer => Buffer.from(`/svc/node-${10_000 + n}`);

function heapGrowth(work: () => void): number {
  collectGarbage();
  const before = process.memoryUsage().heapUsed;
  work();
  collectGarbage();
  return process.memoryUsage().heapUsed - before;
}

function put(store: Store, key: Buffer, lease: LeaseId): void {
  const txn = store.write();
  txn.put(key, lease, FILE, 0, 10);
  txn.end();
}

for (const revision of [2, 2 ** 32 - 1000, 9e13, 1.8e15])
  test(`at revision ${revision}, a small update takes less than 60 B, and more of the quota`, () => {
    const [key, updates] = [keyOf(0), 200_000];
    const importer = new Importer({ seed: 1 });
    const value = { lease: NO_LEASE, file: FILE, offset: 0, length: 10 };
    importer.add({ main: 2, sub: 0, tombstone: false, key, create: 2, version: 1, ...value });
    const store = importer.finish({ finished: revision, scheduled: revision });
    const heap = heapGrowth(() => {
      for (let n = 0; n < updates; n++) put(store, key, NO_LEASE);
    });
    assert.ok(heap + store.memoryBytes < 60 * updates, `${heap} + ${store.memoryBytes} bytes`);
    assert.ok(databaseBytes({ store, lessor: { size: 0 } }) > 60 * updates);
    const slot = store.find(key, store.currentRevision);
    assert.deepEqual([store.createRevisionOf(slot), store.versionOf(slot)], [2, updates + 1]);
  });

/** V8 can hold a finished test's objects for a while. If it freed them during the next one, that would measure too little. */
const measured: unknown[] = [];

for (const [leases, keys] of [
  [33_000, 0],
  [33_000, 1],
  [17_000, 2],
  [1, 70_000],
] as const)
  test(`the heap of ${leases} leases with ${keys} keys each is estimated within a factor of 1.5`, () => {
    const [store, lessor] = [new Store({ seed: 1 }), new Lessor(1)];
    measured.push(store, lessor);
    lessor.promote(0, 0);
    const heap = heapGrowth(() => {
      for (let n = 0; n < leases; n++) {
        const id = (2n ** 62n + BigInt(n)) as LeaseId;
        lessor.grant(id, 60, 0.5);
        for (let k = 0; k < keys; k++) {
          lessor.attach(id, keyFromBytes(keyOf(n * keys + k)));
          put(store, keyOf(n * keys + k), id);
        }
      }
    });
    const ratio = heap / (store.heapBytes + lessor.heapBytes);
    assert.ok(ratio > 1 / 1.5 && ratio < 1.5, `${ratio}`);
  });

test("a compaction at the revision of a deletion frees enough of both quotas for the next write", () => {
  const memory = { limitBytes: 2 ** 28, heapLimitBytes: 2 ** 28 };
  const store = new Store({ seed: 1 });
  const data = { store, lessor: new Lessor(1), options: { memory } };
  for (let n = 0; n < 50_000; n++) put(store, keyOf(n), NO_LEASE);
  const [bytes, used] = [databaseBytes(data), memoryQuotaUsed(data)];
  const txn = store.write();
  txn.delete(Buffer.from("/"), Buffer.from("0"), newSlotList());
  store.compact(txn.end());
  while (!store.compactSlice(10_000, undefined));
  assert.ok(databaseBytes(data) < 0.5 * bytes);
  assert.ok(memoryQuotaUsed(data) < 0.9 * used);
});

test("the memory limit holds the process and two full indexes, as when a snapshot arrives", () => {
  for (const limitMib of [160, 256, 768, 4096, 65_536]) {
    const indexMib = ((1 + RESERVE_SHARES.memoryBytes) * memoryQuotaBytes(limitMib * 2 ** 20)) / 2 ** 20;
    assert.ok(96 + 2 * indexMib <= limitMib, `an index of ${indexMib} MiB in ${limitMib} MiB`);
  }
});
