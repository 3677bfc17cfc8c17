// Goal: above a full quota, each kind of write gets exactly its share of the reserve. Method: a real store whose database
// size the test sets, and for each claim the largest size that is admitted, and one byte more.
import assert from "node:assert/strict";
import { test } from "node:test";
import { Lessor } from "../lease/lessor.ts";
import type { Effect } from "./put-effect.ts";
import { GRANTS, SharedReserve } from "./shared-reserve.ts";
import { storeWith } from "./testing/sized-store.ts";

/** The reserve is 15,000 bytes, of which 5,000 are only for leases. A prefix is large from 30,000 bytes on. */
const QUOTA = 100_000;
const LEASES = "/registry/leases/";

function reserveAt(used: number): SharedReserve {
  const store = storeWith({
    "large/k": 30_000,
    "small/k": 29_999,
    [`${LEASES}k`]: 100,
    k: 100,
    "newest/k": 5000,
  });
  const reserve = new SharedReserve({ store, lessor: new Lessor(1) }, "bytes", () => ({
    used,
    quota: QUOTA,
  }));
  assert.ok(reserve.open(100));
  return reserve;
}

test("each claim is admitted up to its share of the free reserve, and not one byte beyond", () => {
  const rows: [used: number, prefix: string, effect: Effect, bytesMax: number][] = [
    [QUOTA, "small/", "create", 5000],
    [QUOTA, "small/", "update", 5000],
    [QUOTA, "small/", "cleanUp", 6666],
    [QUOTA, "large/", "create", 0],
    [QUOTA, "large/", "update", 2000],
    [QUOTA, "large/", "cleanUp", 6666],
    [QUOTA, "", "create", 0],
    [QUOTA, LEASES, "create", 7500],
    [QUOTA, LEASES, "update", 10_000],
    [QUOTA, GRANTS, "update", 10_000],
    // The excess is charged to the newest rows.
    [QUOTA + 2000, "newest/", "create", 3000],
    [QUOTA + 2000, "small/", "create", 4000],
    [QUOTA + 10_000, "small/", "cleanUp", 0],
    [QUOTA + 15_000, LEASES, "update", 0],
    // An update needs no reserve while it stays below the quota.
    [QUOTA - 20_000, "large/", "update", 19_999],
  ];
  for (const [used, prefix, effect, bytesMax] of rows) {
    const admits = (bytes: number): boolean => reserveAt(used).admits([{ prefix, effect }], bytes);
    assert.ok(bytesMax === 0 || admits(bytesMax), `${used} ${prefix} ${effect}: too little`);
    assert.ok(!admits(bytesMax + 1), `${used} ${prefix} ${effect}: too much`);
  }
});

test("all claims of a request must fit, and all new prefixes together get one share", () => {
  const create = (...prefixes: string[]) => prefixes.map((prefix) => ({ prefix, effect: "create" }) as const);
  const reserve = reserveAt(QUOTA);
  assert.ok(!reserve.admits(create("small/", "large/"), 1));
  assert.ok(reserve.admits(create("first/"), 4000));
  assert.ok(!reserve.admits(create("second/"), 3001));
  assert.ok(reserve.admits(create("second/"), 3000));
});
