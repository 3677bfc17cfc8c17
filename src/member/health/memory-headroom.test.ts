// Goal: another voter has headroom only if it would still have it with the data that fills this member, and a snapshot is
// welcome only if it fits beside the index. Method: tables of reports, seen by a member with a memory quota of 16 MiB.
import assert from "node:assert/strict";
import { test } from "node:test";
import { memoryLimitFor } from "../../core/apply/memory-quota.ts";
import type { Report } from "../network/peer-reports.ts";
import { cairn, data, etcd, LARGE, large, MIB, SMALL, small } from "../testing/reports.ts";
import { hasHeadroom, largestUse, snapshotFits, successorsAmong } from "./memory-headroom.ts";

const FULL = { use: data(1), limits: SMALL };

function withQuota(quotaMib: number, usedMib = 0): Report {
  const limitBytes = memoryLimitFor(quotaMib * MIB);
  return cairn(2, { memory: { ...LARGE, limitBytes, indexBytes: usedMib * MIB, heapBytes: 0 } });
}

const HEADROOM: readonly (readonly [string, Report, boolean])[] = [
  ["etcd has headroom", etcd(2), true],
  ["a Cairn member that does not know its limit has none", cairn(2), false],
  ["a member with the same limit has none, even if it is still empty", small(2, 0), false],
  ["a quota that is a quarter larger is not enough", withQuota(20), false],
  ["anything above that is", withQuota(20.1), true],
  ["a larger member may use 80 % of its quota", withQuota(100, 80), true],
  ["above that it has no headroom", withQuota(100, 80.1), false],
  ["a member that is out of memory has none", large(2, 1, { conditions: ["outOfMemory"] }), false],
  ["a member with a full disk has none", large(2, 1, { conditions: ["degraded", "diskFull"] }), false],
  ["other conditions do not matter", large(2, 1, { conditions: ["diskStalled"] }), true],
];

for (const [rule, report, expected] of HEADROOM)
  test(rule, () => assert.equal(hasHeadroom(report, FULL), expected));

test("a member without data compares the limits by the other's data", () => {
  const empty = { use: data(0), limits: SMALL };
  assert.deepEqual([hasHeadroom(large(2), empty), hasHeadroom(small(2, 0.5), empty)], [true, false]);
});

const STALLED = { conditions: ["diskStalled"] };

const SUCCESSORS = [
  ["only members with headroom are successors, if there are any", [small(2), large(3)], [3n]],
  ["otherwise all that can lead are", [small(2), large(3, 1, STALLED), small(4, 1, STALLED)], [2n]],
] as const;

for (const [rule, reports, ids] of SUCCESSORS)
  test(rule, () => {
    assert.deepEqual(
      successorsAmong(reports, FULL).map(({ id }) => id),
      ids,
    );
  });

test("the cluster's data is the largest that a member reports which is not out of memory", () => {
  const out = small(5, 9, { conditions: ["outOfMemory"] });
  const reports = [etcd(6), large(2, 1), large(3, 3), large(4, 2), cairn(7), out];
  assert.equal(largestUse(reports, SMALL)?.indexBytes, 48 * MIB);
  assert.equal(largestUse([etcd(2), out], SMALL), undefined);
});

const SNAPSHOTS = [
  // Rule, the used share of the quota, the sender, and whether its snapshot fits.
  ["a snapshot below one and a half quotas fits", 0, large(2, 1.49), true],
  ["one of that size could not be applied to", 0, large(2, 1.5), false],
  ["the index and the snapshot may take two quotas together", 0.75, large(2, 1.25), true],
  ["they may not take more", 0.76, large(2, 1.25), false],
  ["a snapshot of unknown size fits below the quota", 0.99, etcd(2), true],
  ["at the quota it does not", 1, etcd(2), false],
] as const;

for (const [rule, used, sender, fits] of SNAPSHOTS)
  test(rule, () => assert.equal(snapshotFits([sender], { use: data(used), limits: SMALL }), fits));
