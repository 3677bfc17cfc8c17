// Goal: each cell of the table of conditions has its effect, also when conditions overlap. Method: a second copy of the
// table, written as what a client, a probe and another member see.
import assert from "node:assert/strict";
import { test } from "node:test";
import { CANNOT_KEEP_UP, Code, errors, OUT_OF_MEMORY } from "../../base/errors.ts";
import {
  CONDITION_NAMES,
  type ConditionName,
  Conditions,
  countsForQuorumWith,
  EFFECTS,
  leadershipWith,
} from "./conditions.ts";

function active(...names: ConditionName[]): Conditions {
  const conditions = new Conditions();
  conditions.set("starting", false);
  for (const name of names) conditions.set(name, true);
  return conditions;
}

const TABLE = [
  // Name, refusal, can flush, counts for the quorum, check, leadership.
  ["outOfMemory", OUT_OF_MEMORY, true, false, "memory", "unfit"],
  ["rebuilding", errors.noLeader, true, false, "rebuild", "unfit"],
  ["filesLost", undefined, false, false, "data_files", "unfit"],
  ["diskFull", undefined, false, false, "disk_space", "unfit"],
  ["diskStalled", undefined, false, false, "disk_write", "unfit"],
  ["lagging", CANNOT_KEEP_UP, true, false, "lag", "unfit"],
  ["applyBlocked", undefined, true, false, "apply", "unfit"],
  ["commitStalled", undefined, true, true, "commit", "fit"],
  ["degraded", undefined, true, true, undefined, "lastResort"],
  ["starting", undefined, true, false, undefined, "fit"],
] as const;

for (const [name, ...effects] of TABLE)
  test(`the effects of ${name}`, () => {
    const { canFlush, check } = EFFECTS[name];
    assert.deepEqual(
      [active(name).refusal, canFlush, countsForQuorumWith([name]), check, leadershipWith([name])],
      effects,
    );
  });

test("the conditions have this order of precedence, and these messages", () => {
  const all = active(...CONDITION_NAMES.toReversed()).active;
  assert.deepEqual(
    all.map(({ name, message }) => `${name}: ${message}`),
    [
      "outOfMemory: this member is out of memory",
      "rebuilding: this member is replacing its data with a copy from the leader",
      "filesLost: files of this member were deleted, moved or replaced",
      "diskFull: no space left on the device of this member's log",
      "diskStalled: a disk write of this member is stalled",
      "lagging: this member cannot keep up, and serves no clients",
      "applyBlocked: this member cannot apply the next entry until damaged data is repaired",
      "commitStalled: writes are not being committed, because no quorum stores them",
      "degraded: this member is much slower than a quorum of the others",
      "restored: this member has started without some acknowledged writes",
      "starting: this member has not caught up with the cluster since it started",
    ],
  );
});

test("only the conditions of the disk explain a timeout, with a code that clients do not retry", () => {
  const explained = CONDITION_NAMES.flatMap((name) => active(name).timeoutError ?? []);
  assert.deepEqual(
    explained.map(({ code, message }) => [code, message]),
    [
      [Code.Unknown, "etcdserver: request timed out, files of this member were deleted, moved or replaced"],
      [Code.Unknown, "etcdserver: request timed out, no space left on the device of this member"],
      [Code.Unknown, "etcdserver: request timed out, a disk write of this member is stalled"],
    ],
  );
});

test("a full disk is an alarm, and health checks pass on a degraded, restored or starting member", () => {
  assert.deepEqual(
    CONDITION_NAMES.filter((name) => EFFECTS[name].isAlarm),
    ["diskFull"],
  );
  assert.deepEqual(
    CONDITION_NAMES.filter((name) => active(name).failure === undefined),
    ["diskFull", "degraded", "restored", "starting"],
  );
});

const COMBINATIONS = [
  ["a member without conditions counts, and is fit", [], true, "fit"],
  ["one condition that does not count is enough", ["commitStalled", "starting"], false, "fit"],
  ["a last resort stays one beside a harmless condition", ["commitStalled", "degraded"], true, "lastResort"],
  ["a degraded member that also lags is unfit", ["degraded", "lagging"], false, "unfit"],
  ["a condition of a newer release allows nothing", ["overheated"], false, "unfit"],
] as const;

for (const [rule, names, counts, leadership] of COMBINATIONS)
  test(rule, () =>
    assert.deepEqual([countsForQuorumWith(names), leadershipWith(names)], [counts, leadership]),
  );

test("of overlapping conditions, the first that has an effect provides it", () => {
  const conditions = active("lagging", "diskStalled", "diskFull");
  assert.equal(conditions.refusal, CANNOT_KEEP_UP);
  assert.match(conditions.timeoutError!.message, /no space left/);
  assert.equal(conditions.failure, "a disk write of this member is stalled");
  conditions.set("outOfMemory", true);
  assert.equal(conditions.refusal, OUT_OF_MEMORY);
  assert.match(conditions.timeoutError!.message, /no space left/);
});

test("a member begins as starting", () => {
  assert.deepEqual(
    new Conditions().active.map(({ name }) => name),
    ["starting"],
  );
});

test("listeners learn when a condition begins or ends, but not when only its message changes", () => {
  const conditions = active();
  const seen: (string | undefined)[] = [];
  conditions.changed.add(() => seen.push(conditions.failure));
  conditions.set("diskStalled", false);
  conditions.set("diskStalled", "for 3s");
  conditions.set("diskStalled", "for 4s");
  assert.deepEqual([conditions.has("diskStalled"), conditions.failure], [true, "for 4s"]);
  conditions.set("diskStalled", false);
  assert.deepEqual([conditions.has("diskStalled"), conditions.active], [false, []]);
  assert.deepEqual(seen, ["for 3s", undefined]);
});
