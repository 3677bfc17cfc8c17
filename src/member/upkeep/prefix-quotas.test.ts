// Goal: a prefix grows up to its quota and no further, while its keys can still be updated and cleaned up within their
// margins. Method: a real store with exact sizes, and a write on each side of each limit.
import assert from "node:assert/strict";
import { test } from "node:test";
import type { Write } from "../../core/apply/put-effect.ts";
import { databaseBytes } from "../../core/apply/quota.ts";
import { putTaking, storeWith } from "../../core/apply/testing/sized-store.ts";
import type { ClusterMember } from "../../core/cluster/membership.ts";
import { Lessor } from "../../core/lease/lessor.ts";
import type { PutRequest } from "../../wire/generated/etcdserverpb.ts";
import { fakeReplica } from "../testing/fake-replica.ts";
import { PrefixQuotas } from "./prefix-quotas.ts";

const QUOTA = 100_000;
/** Above the size of any write here, so that the size of its rows counts. */
const COST = 10 * QUOTA;
const [PREFIX, KEY, LEASE, NEW] = [
  "/registry/",
  "/registry/pods/a",
  "/registry/leases/a",
  "/registry/pods/b",
];

/** The prefix has `used` bytes, of which KEY and LEASE have 100 each. */
function setup(used: number, quotaBytes = Infinity) {
  const store = storeWith({ [KEY]: 100, [LEASE]: 100, "/registry/events/a": used - 200 });
  const proposals = { bytes: 0, size: 0 };
  const options = { quotaBytes, prefixQuotas: [{ prefix: PREFIX, quotaBytes: QUOTA }] };
  const membership = { voters: new Array<ClusterMember>(3) };
  const quotas = new PrefixQuotas(
    fakeReplica({ store, lessor: new Lessor(1), proposals, options, membership }),
  );
  return { store, proposals, quotas, admits: (write: Write) => quotas.admits(write, COST, store) };
}

function orElse(...puts: PutRequest[]): Write {
  return {
    compare: [],
    success: [],
    failure: puts.map((value) => ({ request: { case: "requestPut", value } })),
  };
}

test("each kind of write is admitted up to its limit, and not one byte beyond", () => {
  const shrunk = putTaking(KEY, 99);
  for (const [what, write, usedMax] of [
    ["a new key", putTaking(NEW, 100), QUOTA - 100],
    [
      "a new key beside one of another prefix",
      orElse(putTaking(NEW, 100), putTaking("/other/a", 500)),
      QUOTA - 100,
    ],
    ["a new key beside an update", orElse(putTaking(NEW, 100), putTaking(KEY, 100)), QUOTA - 200],
    ["an update", putTaking(KEY, 100), QUOTA + 899],
    ["an update that repeats the value", { ...putTaking(KEY, 60), ignoreValue: true }, QUOTA + 899],
    ["a clean-up", shrunk, QUOTA + 4999],
    ["two of them", orElse(shrunk, shrunk), QUOTA + 4801],
    ["the renewal of a lease", putTaking(LEASE, 100), QUOTA + 9999],
  ] as const)
    assert.deepEqual([setup(usedMax).admits(write), setup(usedMax + 1).admits(write)], [true, false], what);
  assert.ok(setup(2 * QUOTA).admits(putTaking("/other/a", 100)));
});

test("an admitted write counts once until it is stored, and no longer if it has failed", () => {
  const { store, proposals, admits } = setup(QUOTA - 1000);
  assert.ok(admits(putTaking(NEW, 600)));
  proposals.bytes = 5000;
  assert.ok(!admits(putTaking(NEW, 401)));
  storeWith({ [NEW]: 600 }, store);
  assert.ok(admits(putTaking(`${NEW}2`, 400)));
  assert.ok(!admits(putTaking(`${NEW}3`, 100)));
  proposals.bytes = 0;
  assert.ok(admits(putTaking(`${NEW}3`, 400)));
});

test("a member admits its part of the reserve, and no new key while it is far below its own quota", () => {
  const tables = databaseBytes({ store: storeWith({}), lessor: { size: 0 } });
  for (const [used, key, cost, expected] of [
    // The share of a small prefix is 5,000 bytes, for three voters.
    [QUOTA, NEW, 1666, true],
    [QUOTA, NEW, 1667, false],
    [80_000, NEW, 100, true],
    [79_999, NEW, 100, false],
    [79_999, KEY, 100, true],
  ] as const) {
    const { store, quotas } = setup(used - tables, QUOTA);
    assert.equal(
      quotas.admitsToReserve(putTaking(key, 100), cost, store),
      expected,
      `${used} ${key} ${cost}`,
    );
  }
});
