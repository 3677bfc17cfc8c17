// Goal: the storage quota is judged to the byte, when a write is proposed and when it is applied. Method: sizes on each side
// of each limit.
import assert from "node:assert/strict";
import { test } from "node:test";
import { memberId } from "../../base/brand.ts";
import { errors } from "../../base/errors.ts";
import { RequestField } from "../../member/requests/request.ts";
import { encodePutRequest } from "../../wire/generated/etcdserverpb.ts";
import { effectOf } from "./put-effect.ts";
import { costOfPut, databaseBytes, exceedsQuota, mayOvershoot } from "./quota.ts";
import { ApplyEnv } from "./testing/apply-env.ts";
import { putTaking, storeWith } from "./testing/sized-store.ts";

const QUOTA = 1_000_000;
const EMPTY = { store: storeWith({}), lessor: { size: 0 } };
const withFree = (bytes: number) => ({ k: QUOTA - databaseBytes(EMPTY) - bytes });

test("a request must stay below the quota, unless it costs nothing", () => {
  const exceeds = (free: number, cost: number): boolean =>
    exceedsQuota({ ...EMPTY, store: storeWith(withFree(free)) }, cost, QUOTA);
  assert.deepEqual([exceeds(300, 299), exceeds(300, 300), exceeds(-1, 0)], [false, true, false]);
});

test("a write waits if those under way on all voters could take a third of the free space", () => {
  for (const [free, bytes, backlog, expected] of [
    [9000, 1000, 1, false],
    [9000, 1001, 1, true],
    [9000, 1001, 0, false],
    [0, 200, 1, false],
    [0, 201, 1, true],
  ] as const) {
    const member = {
      proposals: { bytes, backlog },
      options: { quotaBytes: QUOTA },
      membership: { voters: [1, 2, 3] },
    };
    assert.equal(
      mayOvershoot({ ...EMPTY, ...member, store: storeWith(withFree(free)) }),
      expected,
      `${free} ${bytes}`,
    );
  }
});

test("an applied write fails if it is beyond the reserve without an alarm, or creates a key in no directory", () => {
  const cost = costOfPut(3, 0);
  for (const [key, free, hasAlarm, expected] of [
    ["new", cost + 1, false, undefined],
    ["new", cost, false, errors.noSpace],
    ["a/b", cost + 1 - 150_000, false, undefined],
    ["a/b", cost - 150_000, false, errors.noSpace],
    ["a/b", cost - 150_000, true, undefined],
  ] as const) {
    const env = new ApplyEnv(QUOTA);
    storeWith(withFree(free), env.context.store);
    if (hasAlarm) env.context.alarms.stopGrowth(memberId(1n));
    const { error } = env.commit(RequestField.Put, encodePutRequest(putTaking(key, 47)));
    assert.equal(error, expected, `${key} ${free}`);
  }
});

test("a value that shrinks cleans up, and one that grows by more than 4 KiB counts as a new key", () => {
  const store = storeWith({ k: 100 });
  assert.deepEqual(
    [99, 100, 4196, 4197].map((bytes) => effectOf(store, putTaking("k", bytes))),
    ["cleanUp", "update", "update", "create"],
  );
});
