// Goal: the hash table finds exactly the keys that were added and not removed, while segments split and double. Method:
// random changes, compared with a Map. A low depth limit simulates hostile keys with equal hashes.
import assert from "node:assert/strict";
import { test } from "node:test";
import { latin1ToBytes } from "../../base/bytes.ts";
import { SeededRandom } from "../../sim/random.ts";
import { KeyArena } from "./key-arena.ts";
import { type KeyId, NO_KEY } from "./key-entry.ts";
import { KeyHash } from "./key-hash.ts";

for (const depthMax of [0, 1, 20]) {
  test(`keys are found among 20,000 when segments split up to depth ${depthMax}`, () => {
    const arena = new KeyArena(5);
    const hash = new KeyHash(arena, 0, depthMax);
    const random = new SeededRandom(depthMax);
    const there = new Map<string, KeyId>();
    const compare = (key: string): void => {
      assert.equal(hash.find(arena.probe(latin1ToBytes(key))), there.get(key) ?? NO_KEY);
    };
    for (let step = 0; step < 60_000; step++) {
      const key = `key${random.below(20_000)}`;
      const code = arena.probe(latin1ToBytes(key));
      const id = there.get(key);
      if (id === undefined) {
        const added = arena.addProbe();
        hash.add(code, added);
        there.set(key, added);
      } else if (random.below(2) === 0) {
        hash.remove(code, id);
        arena.remove(id);
        there.delete(key);
      }
      if (step % 7 === 0) compare(`key${random.below(20_000)}`);
    }
    for (let i = 0; i < 20_000; i++) compare(`key${i}`);
    for (const [key, id] of there) {
      compare(key);
      hash.remove(arena.probe(latin1ToBytes(key)), id);
    }
    there.clear();
    for (let i = 0; i < 20_000; i += 9) compare(`key${i}`);
  });
}

for (const [expected, depthMax] of [
  [0, 20],
  [20_000, 20],
  [20_000, 3],
] as const) {
  test(`keys added in bulk are found, with capacity ${expected} and depth up to ${depthMax}`, () => {
    const arena = new KeyArena(6);
    const hash = new KeyHash(arena, expected, depthMax);
    const ids: KeyId[] = [];
    const load = hash.load();
    for (const together of [1, 5000, 0, 15_000]) {
      const from = ids.length;
      const hashes = new Int32Array(together);
      for (let i = 0; i < together; i++) {
        hashes[i] = arena.probe(latin1ToBytes(`key${from + i}`));
        ids.push(arena.addProbe());
      }
      load.add(hashes, Int32Array.from(ids.slice(from)), together);
    }
    load.finish();
    for (let i = 0; i < 21_000; i++)
      assert.equal(hash.find(arena.probe(latin1ToBytes(`key${i}`))), ids[i] ?? NO_KEY);
  });
}

test("the search for a missing key ends although every bucket has been skipped", () => {
  const arena = new KeyArena(5);
  const hash = new KeyHash(arena);
  for (let bucket = 0; bucket < 256; bucket++) {
    const ids = Array.from({ length: 13 }, (_, n) => {
      arena.probe(latin1ToBytes(`${bucket}/${n}`));
      return arena.addProbe();
    });
    for (const id of ids) hash.add(bucket, id);
    for (const id of ids.slice(0, -1)) hash.remove(bucket, id);
    assert.equal(hash.find(bucket), ids.at(-1));
  }
  assert.equal(hash.find(arena.probe(latin1ToBytes("missing"))), NO_KEY);
});
