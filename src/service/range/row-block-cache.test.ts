// Goal: a list from cached row blocks is identical to a newly encoded one, after any writes, deletes,
// compactions and lists, and the cache is bounded and drops unused blocks. Method: seeded random histories
// over a single store (FUZZ_SEED, FUZZ_RUNS), with each list compared to the plain encoding.
import assert from "node:assert/strict";
import { test } from "node:test";
import { leaseId, type Revision } from "../../base/brand.ts";
import { concatBytes, latin1ToBytes } from "../../base/bytes.ts";
import type { FileNumber, Slot, SlotList, ValueReader } from "../../core/mvcc/contract.ts";
import { KeyValueForm, keyValueSize, writeKeyValue } from "../../core/mvcc/key-value.ts";
import { newSlotList } from "../../core/mvcc/slot-list.ts";
import { Store } from "../../core/mvcc/store.ts";
import { fuzzRuns } from "../../node/testing/fuzz-runs.ts";
import { SimClock } from "../../sim/clock.ts";
import { SeededRandom } from "../../sim/random.ts";
import { sizeDelimited, writeVarint32 } from "../../wire/writer.ts";
import { BlockPlan, RowBlockCache } from "./row-block-cache.ts";

const SEED = Number(process.env["FUZZ_SEED"] ?? 1);
const RUNS = fuzzRuns({ short: 1, long: 4 });
const FILE = 1 as FileNumber;

/** Each value is filled with its offset, so that values at different offsets differ. */
const values: ValueReader = {
  readValue: (_file, offset, length) => new Uint8Array(length).fill(offset % 251),
  copyValue: (_file, offset, length, into, at) => {
    into.fill(offset % 251, at, at + length);
  },
};

function encodedDirectly(store: Store, list: SlotList): Uint8Array {
  const parts: Uint8Array[] = [];
  for (let i = 0; i < list.length; i++) {
    const slot = list.slots[i]! as Slot;
    const size = keyValueSize(store, slot, KeyValueForm.Full);
    const out = new Uint8Array(1 + sizeDelimited(size));
    out[0] = 0x12;
    writeKeyValue(store, slot, KeyValueForm.Full, values, out, writeVarint32(size, out, 1));
    parts.push(out);
  }
  return concatBytes(parts);
}

const CACHE_BYTES_MAX = 16 << 20;

class Listed {
  readonly store = new Store({ seed: 5 });
  readonly clock = new SimClock();
  readonly rowBlocks = new RowBlockCache(this.store, values, this.clock, () => CACHE_BYTES_MAX);
  readonly plan = new BlockPlan();
  offset = 0;

  put(name: number, length: number): void {
    const txn = this.store.write();
    txn.put(keyOf(name), leaseId(BigInt(name % 3)), FILE, this.offset++, length);
    txn.end();
  }

  delete(from: number, to: number): void {
    const txn = this.store.write();
    txn.delete(keyOf(from), keyOf(to), newSlotList());
    txn.end();
  }

  /** Lists [from, to) and checks the bytes. Returns how many bytes came from the cache. */
  list(from: number, to: number, at: Revision = this.store.currentRevision, limit = 1e9): number {
    const list = newSlotList();
    this.store.range(keyOf(from), keyOf(to), at, limit, list);
    const { plan } = this;
    this.rowBlocks.plan(list, plan);
    const parts: Uint8Array[] = [];
    this.rowBlocks.gather(list, plan, parts);
    assert.ok(!plan.kept.some(Boolean), "the plan keeps no block in memory");
    const bytes = concatBytes(parts);
    assert.equal(bytes.length, plan.bytes);
    assert.ok(
      Buffer.compare(bytes, encodedDirectly(this.store, list)) === 0,
      "the bytes of the rows as they are",
    );
    return plan.bytes - plan.freshBytes;
  }
}

function keyOf(name: number): Uint8Array {
  return latin1ToBytes(`/k/${String(name).padStart(6, "0")}`);
}

function history(seed: number): { reused: number; renumbered: number } {
  const random = new SeededRandom(seed);
  const keys = 600;
  const listed = new Listed();
  let reused = 0;
  for (let step = 0; step < 400; step++) {
    const writes = random.below(120);
    for (let i = 0; i < writes; i++)
      listed.put(random.below(keys), random.below(8) === 0 ? 0 : random.below(300));
    if (random.below(6) === 0) {
      const from = random.below(keys);
      listed.delete(from, from + random.below(40));
    }
    const { store } = listed;
    if (random.below(5) === 0) store.compact((store.currentRevision - random.below(200)) as Revision);
    if (random.below(2) === 0) store.compactSlice(random.below(5000), undefined);
    const from = random.below(4) === 0 ? random.below(keys) : 0;
    const oldest = Math.max(1, store.compactedRevision, store.currentRevision - 300);
    const at = random.below(3) === 0 ? oldest + random.below(store.currentRevision - oldest + 1) : undefined;
    const limit = random.below(4) === 0 ? random.below(keys) : undefined;
    reused += listed.list(from, keys, at as Revision | undefined, limit);
  }
  return { reused, renumbered: listed.store.slotEpoch };
}

test("a list from cached blocks equals a newly encoded one, after any history", () => {
  for (let seed = SEED; seed < SEED + RUNS; seed++) {
    const { reused, renumbered } = history(seed);
    assert.ok(reused > 100_000, `cached blocks were used (FUZZ_SEED=${seed})`);
    assert.ok(renumbered > 1, `slots were reused for other rows (FUZZ_SEED=${seed})`);
  }
});

test("a write invalidates only one block of a list", () => {
  const listed = new Listed();
  for (let name = 0; name < 5000; name++) listed.put(name, 100);
  assert.equal(listed.list(0, 5000), 0);
  assert.equal(listed.list(0, 5000), 0);
  const whole = listed.list(0, 5000);
  const all = listed.plan.bytes;
  assert.ok(whole > all * 0.95, "all blocks but those at the ends were cached");
  listed.put(2500, 100);
  assert.ok(listed.list(0, 5000) > all * 0.9);
  assert.ok(listed.list(1000, 4000) > all * 0.5, "a list with another start uses the same blocks");
});

test("the cache stays below its limit and drops unused blocks", () => {
  const listed = new Listed();
  const length = 100_000;
  const count = (2 * CACHE_BYTES_MAX) / length;
  for (let name = 0; name < count; name++) listed.put(name, length);
  for (let name = 0; name < count; name += 50) {
    listed.list(name, name + 50);
    listed.list(name, name + 50);
    assert.ok(listed.rowBlocks.bytes <= CACHE_BYTES_MAX);
  }
  assert.ok(listed.rowBlocks.bytes > CACHE_BYTES_MAX / 4);
  const end = listed.clock.now() + 60_000;
  while (listed.clock.now() < end && listed.clock.step());
  assert.equal(listed.rowBlocks.bytes, 0);
});

test("a single list is not cached, nor are repeated pages of a list that is longer than the cache", () => {
  const listed = new Listed();
  const length = 5000;
  const count = (1.5 * CACHE_BYTES_MAX) / length;
  for (let name = 0; name < count; name++) listed.put(name, length);
  for (let round = 0; round < 3; round++)
    for (let name = 0; name < count; name += 500) listed.list(name, name + 500);
  assert.equal(listed.rowBlocks.bytes, 0);
});

test("blocks stay while they are used, and all their bytes are freed after each idle period", () => {
  const listed = new Listed();
  const check = (): boolean => listed.clock.step();
  for (let name = 0; name < 200; name++) listed.put(name, 10);
  for (let period = 0; period < 2; period++) {
    for (let round = 0; round < 2; round++) assert.equal(listed.list(0, 200), 0);
    listed.put(100, 20);
    listed.list(0, 200);
    const cached = listed.list(0, 200);
    for (let round = 0; round < 3; round++) assert.deepEqual([check(), listed.list(0, 200)], [true, cached]);
    assert.deepEqual(
      [cached > 0, check(), check(), check(), listed.rowBlocks.bytes],
      [true, true, true, false, 0],
    );
  }
});
