// Goal: a disk or a commit counts as stalled exactly from its limit on, and a health check waits only while it can still
// pass. Method: tables of facts, with an election timeout of one second.
import assert from "node:assert/strict";
import { test } from "node:test";
import { outline } from "../testing/reports.ts";
import {
  type CheckFacts,
  type CommitFacts,
  type CommitState,
  type DiskFacts,
  decideCommits,
  diskStall,
  judgeCheck,
} from "./stall-policy.ts";

const DISK: readonly (readonly [string, Partial<DiskFacts>, number | undefined])[] = [
  // Rule, facts, and the seconds in the message.
  ["a flush is not stalled before 2.5 seconds", { stalledMillis: 2499 }, undefined],
  ["from then on it is", { stalledMillis: 2500 }, 2],
  [
    "a longer election timeout is the limit instead",
    { stalledMillis: 4999, electionMillis: 5000 },
    undefined,
  ],
  ["a stall lasts from one slow flush into the next", { wasStalled: true, previousMillis: 3000 }, 3],
  ["it ends after a quicker one", { wasStalled: true, previousMillis: 2499 }, undefined],
  ["a slow flush that has ended begins none", { previousMillis: 3000 }, undefined],
];

for (const [rule, facts, seconds] of DISK)
  test(rule, () => {
    const stall = diskStall({
      stalledMillis: 0,
      previousMillis: 0,
      wasStalled: false,
      electionMillis: 1000,
      ...facts,
    });
    assert.equal(
      stall,
      seconds !== undefined && `a disk write of this member has been stalled for ${seconds}s`,
    );
  });

/** A follower whose last entry has waited for 4.9 seconds. */
function decide(state: Partial<CommitState>, facts: Partial<CommitFacts>) {
  return decideCommits(
    { committed: 10, uncommittedMillis: 4900, testAt: 0, ...state },
    {
      now: 9000,
      electionMillis: 1000,
      heartbeatMillis: 100,
      stalledMillis: 0,
      lastIndex: 11,
      committed: 10,
      isLeader: false,
      hasLeader: true,
      isFlushing: false,
      refusesRequests: false,
      hasLostFiles: false,
      ...facts,
    },
  );
}

const COMMITS: readonly (readonly [string, Partial<CommitFacts>, number, boolean])[] = [
  // Rule, facts, the time waited so far, and whether commits are stalled.
  ["commits are stalled after five seconds", {}, 5000, true],
  ["they are not before", { heartbeatMillis: 99 }, 4999, false],
  ["nor before two election timeouts", { electionMillis: 2501 }, 5000, false],
  ["any commit resets the time", { committed: 11, lastIndex: 12 }, 0, false],
  ["an idle cluster is not stalled", { lastIndex: 10 }, 0, false],
  ["a member without a leader cannot know", { hasLeader: false }, 0, false],
  ["nor can a follower that is flushing", { isFlushing: true }, 0, false],
  ["nor one that refuses requests", { refusesRequests: true }, 0, false],
  ["a leader always knows", { isLeader: true, isFlushing: true, refusesRequests: true }, 5000, true],
];

for (const [rule, facts, uncommittedMillis, isStalled] of COMMITS)
  test(rule, () => {
    const { state, actions } = decide({}, facts);
    assert.deepEqual(state, { committed: facts.committed ?? 10, uncommittedMillis, testAt: 0 });
    assert.deepEqual(actions, [{ kind: "set", condition: "commitStalled", to: isStalled }]);
  });

const LOST = { hasLostFiles: true };

const TEST_ENTRIES: readonly (readonly [string, number, Partial<CommitFacts>, boolean])[] = [
  // Rule, the earliest time of a test entry, facts at 9000 ms, and whether one is proposed.
  ["a member whose disk has hung for five seconds tests the quorum", 0, { stalledMillis: 5000 }, true],
  ["it does not sooner", 0, { stalledMillis: 4999 }, false],
  ["a member with lost files does at once", 9000, LOST, true],
  ["it pauses between two tests", 9001, LOST, false],
  ["it needs a leader", 0, { ...LOST, hasLeader: false }, false],
  ["an idle leader tests too", 0, { ...LOST, isLeader: true, lastIndex: 10 }, true],
  ["a leader with an uncommitted entry needs no other", 0, { ...LOST, isLeader: true }, false],
];

for (const [rule, testAt, facts, isProposed] of TEST_ENTRIES)
  test(rule, () => {
    const { state, actions } = decide({ testAt }, facts);
    const expected = isProposed ? [11_500, ["propose test entry"]] : [testAt, []];
    assert.deepEqual([state.testAt, outline(actions).slice(1)], expected);
  });

const CHECKS: readonly (readonly [string, Partial<CheckFacts>, string])[] = [
  ["a check waits for its entry", {}, "waiting"],
  ["it fails at its deadline", { isOverdue: true }, "failed"],
  ["it passes with its entry, however late", { reached: 10, isOverdue: true }, "passed"],
  ["it fails during a known stall", { hasFailed: true, hasOtherProblem: true, reached: 10 }, "failed"],
  ["it leaves another problem to that problem's check", { hasOtherProblem: true }, "passed"],
  ["it does not wait on a journal", { reached: undefined }, "passed"],
];

for (const [rule, facts, verdict] of CHECKS)
  test(rule, () => {
    const waiting = { hasFailed: false, hasOtherProblem: false, reached: 9, awaited: 10, isOverdue: false };
    assert.equal(judgeCheck({ ...waiting, ...facts }), verdict);
  });
