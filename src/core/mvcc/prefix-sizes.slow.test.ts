// Goal: a flood of prefixes neither grows the table nor hides the largest. Method: a store with a million prefixes.
// store.fuzz.test.ts compares the figures with a scan.
import assert from "node:assert/strict";
import { test } from "node:test";
import { NO_LEASE } from "../../base/brand.ts";
import { latin1ToBytes } from "../../base/bytes.ts";
import { wrongPrefixSizes } from "../../sim/check/prefix-sizes.ts";
import type { FileNumber } from "./contract.ts";
import { PREFIXES_MAX } from "./prefix-sizes.ts";
import { newSlotList } from "./slot-list.ts";
import { Store } from "./store.ts";

test("a million prefixes do not push out the largest, and the figures are exact again when they are gone", () => {
  const store = new Store({ seed: 1 });
  const put = (key: string, length: number): void => {
    const txn = store.write();
    txn.put(latin1ToBytes(key), NO_LEASE, 1 as FileNumber, 0, length);
    txn.end();
  };
  store.prefixes.choose(["small/"]);
  put("small/a", 1);
  put("early/a", 5_000_000);
  for (let n = 0; n < 1_000_000; n++) {
    put(`flood-${n}/a`, 100);
    // It begins in the midst of the flood, and each of its rows is smaller than one of the flood.
    if (n >= 500_000 && n % 20 === 0) put(`late/${n}`, 0);
  }
  while (!store.prefixes.slice(1000)) assert.ok([...store.prefixes.all()].length <= PREFIXES_MAX);
  const [early, late] = store.prefixes.largest(2);
  assert.deepEqual([early!.prefix, early!.bytes, late!.prefix], ["early/", 5_000_051, "late/"]);
  assert.ok(late!.keys > 24_000 && late!.keys <= 25_000, `${late!.keys} keys`);
  assert.deepEqual([store.prefixes.of("small/"), store.prefixes.chosen[0]!.bytes], [undefined, 52]);

  const txn = store.write();
  txn.delete(latin1ToBytes("f"), latin1ToBytes("g"), newSlotList(1));
  txn.end();
  put("early/b", 1);
  store.compact(store.currentRevision);
  while (!store.compactSlice(10_000, undefined));
  assert.deepEqual(wrongPrefixSizes(store), []);
});
