// Goal: hashes read each value once, notice a wrong copy of it, and can continue after a failed read. Method: a reader
// that counts and fails, and a second store with the same history. etcd-hashes.test.ts compares the hashes with etcd's.
import assert from "node:assert/strict";
import { test } from "node:test";
import { NO_LEASE, type Revision } from "../../base/brand.ts";
import { latin1ToBytes } from "../../base/bytes.ts";
import type { FileNumber, ValueReader } from "./contract.ts";
import type { HashJob } from "./hash-job.ts";
import { CHUNK_ROWS } from "./row-table.ts";
import { Store } from "./store.ts";
import { VALUE_PERIOD, valueBytes } from "./testing/model.ts";

const FILE = 1 as FileNumber;
const UNREADABLE = new Error("the value is unreadable");

class Values implements ValueReader {
  reads = 0;
  failsEveryOther = false;

  readValue(_file: FileNumber, offset: number, length: number): Uint8Array {
    if (this.reads++ % 2 === 0 && this.failsEveryOther) throw UNREADABLE;
    return Uint8Array.from(valueBytes(offset, length));
  }

  copyValue(): void {
    assert.fail("a hash copies no value");
  }
}

/** Every fifth revision creates a key, and the others overwrite one key. A value's offset is its revision. */
function fill(count: number, store = new Store({ seed: 1 }), length = 20): Store {
  for (let i = 0; i < count; i++) {
    const main = store.currentRevision + 1;
    const txn = store.write();
    txn.put(latin1ToBytes(main % 5 === 0 ? `key ${main}` : "hot"), NO_LEASE, FILE, main, length);
    txn.end();
  }
  return store;
}

function finish(step: () => boolean): void {
  for (;;) {
    try {
      if (step()) return;
    } catch (error) {
      if (error !== UNREADABLE) throw error;
    }
  }
}

function hashOf(store: Store, values = new Values()): number {
  const job = store.hashKv(0 as Revision) as HashJob;
  finish(() => job.step(50, values));
  return job.result!.hash;
}

function compact(store: Store, values?: Values): Store {
  store.compact((store.currentRevision - 1) as Revision);
  finish(() => store.compactSlice(50, values));
  return store;
}

test("hashes and compactions read only the values that are new", () => {
  const [store, values] = [fill(100), new Values()];
  assert.equal(hashOf(store, values), hashOf(store, values));
  assert.equal(values.reads, 100);
  assert.equal(hashOf(fill(10, store), values), hashOf(fill(110)));
  assert.deepEqual(
    compact(store, values).compactionHashes,
    compact(fill(110), new Values()).compactionHashes,
  );
  assert.equal(values.reads, 110);
});

test("checksums follow their rows when chunks are merged and reused", () => {
  const rows = 4 * CHUNK_ROWS;
  const expected = hashOf(fill(rows, compact(fill(rows))));
  for (const hashed of [CHUNK_ROWS, 1.5 * CHUNK_ROWS, rows]) {
    const [store, values] = [fill(hashed), new Values()];
    hashOf(store);
    fill(rows, compact(fill(rows - hashed, store)));
    assert.equal(hashOf(store, values), expected);
    if (hashed === rows) assert.equal(values.reads, rows);
  }
});

test("a relocated value keeps its checksum", () => {
  const [store, values] = [fill(10), new Values()];
  const before = hashOf(store);
  const to = { toFile: 2 as FileNumber, toOffset: 5 + VALUE_PERIOD };
  assert.ok(store.relocate({ main: 5, sub: 0, fromFile: FILE, fromOffset: 5, ...to }));
  assert.deepEqual([hashOf(store, values), values.reads], [before, 0]);
});

test("a hash and a compaction continue after a failed read of any value", () => {
  const failing = new Values();
  failing.failsEveryOther = true;
  const history = () => fill(30, compact(fill(30)));
  assert.equal(hashOf(fill(30), failing), hashOf(fill(30)));
  assert.equal(failing.reads, 60);
  assert.equal(hashOf(history(), failing), hashOf(history()));
  const { compactionHashes } = compact(history(), failing);
  assert.equal(compactionHashes.length, 1);
  assert.deepEqual(compactionHashes, compact(history(), new Values()).compactionHashes);
});

test("a step is charged only for the values that it reads", () => {
  const [store, values] = [fill(10, undefined, 100_000), new Values()];
  const firstStep = () => (store.hashKv(0 as Revision) as HashJob).step(50, values);
  assert.equal(firstStep(), false);
  assert.equal(values.reads, 1);
  hashOf(store);
  assert.equal(firstStep(), true);
});
