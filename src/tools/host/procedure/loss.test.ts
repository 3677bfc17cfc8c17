// Goal: the plan of a restore or a join names every loss, and promises none only with proof. Method: a table of facts.
import assert from "node:assert/strict";
import { test } from "node:test";
import type { Loss } from "../../../member/damage/salvage/loss.ts";
import type { Comparison } from "../copies/compare.ts";
import { isAnnounced, type LossFacts, plannedLoss } from "./loss.ts";

const EQUAL: Comparison = {
  relation: "equal",
  isContained: true,
  isProven: true,
  isPlausible: false,
  text: "They are equal.",
};
const COMPACTED: Comparison = { ...EQUAL, relation: "behind", isProven: false };
const AHEAD: Comparison = {
  ...EQUAL,
  relation: "ahead",
  isContained: false,
  text: "It is ahead.",
  lostKeys: ["a"],
};
const UNKNOWN: Comparison = {
  ...EQUAL,
  relation: "unknown",
  isContained: false,
  isProven: false,
  text: "It cannot be read.",
};
const SALVAGE: Loss = {
  damage: [],
  revision: 5,
  highestRevision: 7,
  isEndUnknown: false,
  unreadableKeys: [],
  laterKeys: [],
  notes: [],
};
const ALONE = { stopped: [], gone: [] };
const REPLAYED = { isContained: true, laterKeys: [] };
const DAMAGED = { condition: "damaged" } as const;
const WITH_V2 = { condition: "whole", uncarried: "3 keys of the v2 API" } as const;

type Expected = { loss?: RegExp; unknownLoss?: RegExp; isLossless?: true; lostKeys?: string[] };

const ROWS: readonly [string, Partial<LossFacts>, Expected][] = [
  ["a join of contained data loses nothing", {}, { isLossless: true }],
  [
    "a join with newer writes names them",
    { comparison: AHEAD },
    { loss: /^It is ahead\.$/, lostKeys: ["a"] },
  ],
  ["a join of unreadable data is a loss", { comparison: UNKNOWN, directory: DAMAGED }, { loss: /be read/ }],
  ["a join of an empty directory loses nothing", { directory: { condition: "empty" } }, { isLossless: true }],
  [
    "a join cannot compare compacted keys",
    { comparison: COMPACTED },
    { unknownLoss: /the cluster has over/ },
  ],
  ["a join ignores ended leases", { comparison: { ...EQUAL, otherLeases: 2 } }, { isLossless: true }],
  ["a join does not compare v2 keys", { directory: WITH_V2 }, { unknownLoss: /v2 API, which were not/ }],
  ["a restore of equal data loses nothing", { restore: ALONE }, { isLossless: true }],
  [
    "a restore of the own data loses nothing",
    { restore: ALONE, comparison: undefined },
    { isLossless: true },
  ],
  ["a restore promises nothing for stopped members", { restore: { ...ALONE, stopped: ["b"] } }, {}],
  [
    "a restore gives up newer writes on the stopped members too",
    { restore: { ...ALONE, stopped: ["b", "c"] }, comparison: AHEAD },
    { loss: /^It is ahead\. These writes are also given up on b, c,/, lostKeys: ["a"] },
  ],
  [
    "a member that is gone does not hide the leases",
    { restore: { ...ALONE, gone: ["b"] }, comparison: { ...EQUAL, otherLeases: 2 } },
    { unknownLoss: /only b had received\. This node has 2 leases/ },
  ],
  [
    "a restore cannot compare compacted keys",
    { restore: ALONE, comparison: COMPACTED },
    { unknownLoss: /the restored data has over/ },
  ],
  [
    "a restore onto an empty directory knows no later writes",
    { restore: ALONE, directory: { condition: "empty" } },
    { unknownLoss: /has no data that would show them/ },
  ],
  [
    "a restore does not deny what a damaged directory has",
    { restore: ALONE, comparison: UNKNOWN, directory: DAMAGED },
    { loss: /^It cannot be read\.$/, unknownLoss: /is damaged, so not all/ },
  ],
  [
    "a replayed WAL makes up for the database",
    { restore: { ...ALONE, wal: REPLAYED }, comparison: UNKNOWN, directory: DAMAGED },
    { isLossless: true },
  ],
  [
    "a replayed WAL does not make up for a database that is ahead of it",
    { restore: { ...ALONE, wal: REPLAYED }, comparison: AHEAD, directory: DAMAGED },
    { loss: /^It is ahead\.$/, lostKeys: ["a"] },
  ],
  [
    "a replayed WAL says nothing about the other members",
    { restore: { stopped: ["b"], gone: ["c"], wal: REPLAYED }, comparison: UNKNOWN, directory: DAMAGED },
    { unknownLoss: /^Any writes that only c had received\.$/ },
  ],
  [
    "the keys of a WAL that is not replayed are named",
    {
      restore: { ...ALONE, stopped: ["b"], wal: { isContained: false, laterKeys: ["x"] } },
      comparison: UNKNOWN,
      directory: DAMAGED,
    },
    {
      loss: /last writes to 1 key: "x"\. These writes are also given up on b/,
      unknownLoss: /is damaged/,
      lostKeys: ["x"],
    },
  ],
  [
    "a salvage names its own loss",
    { restore: { ...ALONE, salvage: SALVAGE }, comparison: undefined, directory: DAMAGED },
    { loss: /^Revisions 6 to about 7/ },
  ],
  [
    "a restore adds up the backup, other copies and v2 keys",
    { restore: { ...ALONE, inBackup: "Backup.", inOtherCopies: "Copy." }, directory: WITH_V2 },
    { loss: /^Backup\. Copy\. This node has 3 keys of the v2 API, which a restore does not/ },
  ],
];

for (const [name, facts, expected] of ROWS)
  test(name, () => {
    const planned = plannedLoss({ directory: { condition: "whole" }, comparison: EQUAL, ...facts });
    for (const part of ["loss", "unknownLoss"] as const)
      if (expected[part] === undefined) assert.equal(planned[part], undefined);
      else assert.match(planned[part] ?? "", expected[part]);
    assert.equal(planned.isLossless, expected.isLossless ?? false);
    assert.deepEqual(planned.lostKeys, expected.lostKeys ?? []);
  });

test("a salvage may lose what its plan has named, and no revision or key more", () => {
  const planned = { revision: 9, unreadableKeys: ["a", "b"] };
  for (const [revision, keys, expected] of [
    [9, "ab", true],
    [10, "b", true],
    [8, "ab", false],
    [9, "ac", false],
  ] as const)
    assert.equal(
      isAnnounced({ revision, unreadableKeys: [...keys] }, planned),
      expected,
      `${revision} ${keys}`,
    );
  assert.equal(
    isAnnounced({ revision: 9, unreadableKeys: [] }, undefined),
    false,
    "the plan found no damage",
  );
});
