// Goal: a compaction frees the memory of deleted keys in whatever order they were written, and no reader notices that the
// other keys have moved. Method: compare the store with one that only ever had the remaining keys.
import assert from "node:assert/strict";
import { test } from "node:test";
import { NO_LEASE } from "../../base/brand.ts";
import { latin1FromBytes, latin1ToBytes } from "../../base/bytes.ts";
import { SeededRandom } from "../../sim/random.ts";
import type { FileNumber, Slot } from "./contract.ts";
import { MOVED_ROWS_MAX } from "./key-packer.ts";
import { newSlotList } from "./slot-list.ts";
import { Store } from "./store.ts";

const KEYS = 60_000;
const SLAB_BYTES = 2 ** 19;
const NONE = new Uint8Array(0);
const keyOf = (n: number, length = 100): string => `/${Math.imul(n, 2654435761) >>> 0}/`.padEnd(length, "k");
const numbers = (count: number): number[] => Array.from({ length: count }, (_, n) => n);

function put(store: Store, keys: readonly string[]): Store {
  const txn = store.write();
  for (const key of keys) txn.put(latin1ToBytes(key), NO_LEASE, 1 as FileNumber, 0, 1);
  txn.end();
  return store;
}

/** Starts a compaction that removes the keys with their tombstones. */
function remove(store: Store, keys: readonly string[]): void {
  const txn = store.write();
  for (const key of keys) txn.delete(latin1ToBytes(key), NONE, newSlotList());
  txn.end();
  put(store, ["counter"]).compact(store.currentRevision);
}

function finish(store: Store): void {
  while (!store.compactSlice(1000, undefined));
}

/** Reads the keys through the tree, the hash table and the rows. */
function assertKeys(store: Store, keys: readonly string[]): void {
  const slots = newSlotList();
  const [from, end] = [latin1ToBytes("/"), latin1ToBytes("0")];
  store.range(from, end, store.currentRevision, Number.MAX_SAFE_INTEGER, slots);
  assert.equal(slots.length, keys.length);
  assert.equal(store.count(from, end, store.currentRevision), keys.length);
  for (const [at, key] of keys.toSorted().entries()) {
    const slot = slots.slots[at] as Slot;
    assert.equal(latin1FromBytes(store.keyOf(slot)), key);
    assert.equal(store.find(latin1ToBytes(key), store.currentRevision), slot);
    assert.equal(store.slotAt(store.mainOf(slot), store.subOf(slot)), slot);
  }
}

for (const [name, lengthOf, isKept] of [
  ["every other key", () => 100, (n) => n % 2 === 0],
  ["a fifth of the keys", () => 100, (n) => n % 5 !== 0],
  ["most short keys", () => 12, (n) => n % 8 === 0],
  ["most keys of many lengths", (n) => 12 + (n % 499), (n) => n % 20 === 0],
] satisfies [string, (n: number) => number, (n: number) => boolean][])
  test(`deleting ${name} frees their memory`, () => {
    const keys = numbers(KEYS).map((n) => keyOf(n, lengthOf(n)));
    const kept = keys.filter((_, n) => isKept(n));
    const store = put(new Store({ seed: 1 }), keys);
    const before = store.memoryBytes;
    remove(
      store,
      keys.filter((_, n) => !isKept(n)),
    );
    finish(store);
    assertKeys(store, kept);
    const possible = before - put(new Store({ seed: 1 }), kept).memoryBytes;
    const freed = before - store.memoryBytes;
    assert.ok(freed > 0.8 * possible - SLAB_BYTES, `${freed} of ${possible} bytes were freed`);
  });

test("a pinned reader finds its keys after they have moved twice, and does not keep their memory", () => {
  const keys = numbers(KEYS).map((n) => keyOf(n));
  const store = put(new Store({ seed: 1 }), keys);
  const before = store.memoryBytes;
  const kept = keys.filter((_, n) => n % 8 === 0);
  const read = kept.map((key) => store.find(latin1ToBytes(key), store.currentRevision));
  const [names, views] = [read.map((slot) => store.nameOf(slot)), read.map((slot) => store.keyOf(slot))];
  let pin = store.pin(store.currentRevision);
  for (const step of [2, 8]) {
    remove(
      store,
      keys.filter((_, n) => n % step !== 0),
    );
    const next = store.pin(store.currentRevision);
    pin.release();
    pin = next;
    finish(store);
  }
  assert.ok(store.memoryBytes < 0.3 * before, `${store.memoryBytes} of ${before} bytes are left`);
  // New keys must not take the old ids.
  put(
    store,
    numbers(KEYS).map((n) => keyOf(KEYS + n)),
  );
  const found = names.map((name) => store.keyOf(store.slotOf(name, store.currentRevision)));
  assert.deepEqual(found.map(latin1FromBytes), kept);
  assert.deepEqual(views.map(latin1FromBytes), kept);
  const pinned = store.memoryBytes;
  pin.release();
  assert.ok(store.compactionPending);
  finish(store);
  assert.ok(store.memoryBytes < pinned);
});

test("a key with a long history is moved only after that history is compacted", () => {
  const keys = numbers(4000).map((n) => keyOf(n));
  const store = put(new Store({ seed: 1 }), keys);
  const hot = latin1ToBytes(keys[0]!);
  const nameNow = (): number => store.nameOf(store.find(hot, store.currentRevision));
  const name = nameNow();
  remove(store, keys.slice(1));
  for (let n = 0; n < MOVED_ROWS_MAX; n++) put(store, keys.slice(0, 1));
  finish(store);
  assert.equal(nameNow(), name);
  remove(store, []);
  finish(store);
  assert.notEqual(nameNow(), name);
  assertKeys(store, keys.slice(0, 1));
});

test("writes and further compactions between the slices lose no key and no revision", () => {
  const random = new SeededRandom(1);
  const draw = (): string => {
    const n = random.below(KEYS);
    return keyOf(n, 12 + 40 * (n % 3));
  };
  const alive = new Set(numbers(KEYS).map(draw));
  const store = put(new Store({ seed: 1 }), [...alive]);
  for (let round = 0; round < 5; round++) {
    const gone = [...alive].filter(() => random.below(2) === 0);
    for (const key of gone) alive.delete(key);
    remove(store, gone);
    const [at, old] = [store.currentRevision, [...alive]];
    // Every other compaction is overtaken by the next.
    for (let slices = 0; (round % 2 === 0 || slices < 60) && !store.compactSlice(1000, undefined); slices++) {
      const added = numbers(20).map(draw);
      for (const key of added) alive.add(key);
      put(store, added);
    }
    assertKeys(store, [...alive]);
    for (const key of old)
      assert.equal(latin1FromBytes(store.keyOf(store.find(latin1ToBytes(key), at))), key);
  }
});
