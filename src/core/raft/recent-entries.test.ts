// Goal: the cache returns what the storage would, or nothing, and holds only a bounded run of unapplied entries.
import assert from "node:assert/strict";
import { test } from "node:test";
import { EMPTY } from "../../base/bytes.ts";
import { type Entry, EntryType, newEntry } from "./message.ts";
import { RecentEntries } from "./recent-entries.ts";
import { entriesSize } from "./sizes.ts";

const range = (first: number, last: number): Entry[] =>
  Array.from({ length: last + 1 - first }, (_, at) => newEntry(1, first + at, EntryType.Normal, EMPTY));

function keeping(...batches: readonly Entry[][]): RecentEntries {
  const cache = new RecentEntries();
  for (const batch of batches) cache.keep(batch);
  return cache;
}

/** The cached indexes among the first ten. */
const cached = (cache: RecentEntries): number[] =>
  range(1, 10).flatMap(({ index }) => cache.slice(index, index + 1, 0)?.map((each) => each.index) ?? []);

test("a batch extends the cache if it follows directly, and otherwise replaces it", () => {
  assert.deepEqual(cached(keeping(range(3, 4), [], range(5, 6))), [3, 4, 5, 6]);
  assert.deepEqual(cached(keeping(range(3, 4), range(6, 7))), [6, 7]);
  assert.deepEqual(cached(keeping(range(3, 6), range(5, 5))), [5]);
});

test("a range is returned only if all of it is cached, and only up to the byte limit", () => {
  const cache = keeping(range(3, 6));
  assert.deepEqual(cache.slice(3, 7, 1000), range(3, 6));
  assert.deepEqual(cache.slice(4, 6, 1000), range(4, 5));
  assert.deepEqual(cache.slice(4, 7, entriesSize(range(4, 5))), range(4, 5));
  assert.deepEqual([cache.slice(2, 5, 1000), cache.slice(4, 8, 1000)], [undefined, undefined]);
});

test("applied entries are dropped", () => {
  const cache = keeping(range(3, 6));
  const after = (applied: number): number[] => {
    cache.dropApplied(applied);
    return cached(cache);
  };
  assert.deepEqual([1, 2, 3, 5, 6].map(after), [[3, 4, 5, 6], [3, 4, 5, 6], [4, 5, 6], [6], []]);
});

test("the cache grows to 16,384 entries, and then begins again", () => {
  const cache = keeping(range(1, 16_383), range(16_384, 16_384));
  assert.equal(cached(cache).length, 10);
  cache.keep(range(16_385, 16_385));
  assert.deepEqual([cached(cache), cache.slice(16_385, 16_386, 0)?.length], [[], 1]);
});

test("the cache starts again at its limit in bytes, to which applied entries do not count", () => {
  const cache = new RecentEntries(30);
  const keep = (index: number): void =>
    cache.keep([newEntry(1, index, EntryType.Normal, new Uint8Array(10))]);
  for (const index of [1, 2, 3]) keep(index);
  cache.dropApplied(1);
  keep(4);
  assert.deepEqual(cached(cache), [2, 3, 4]);
  keep(5);
  assert.deepEqual(cached(cache), [5]);
});
