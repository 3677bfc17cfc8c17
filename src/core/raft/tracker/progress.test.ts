// Goal: a follower's progress changes correctly between probe, replicate and snapshot, and stale responses
// have no effect.

import assert from "node:assert/strict";
import { test } from "node:test";
import type { MemberId } from "../../../base/brand.ts";
import { describeProgressMap } from "../testing/trace-format.ts";
import { Inflights } from "./inflights.ts";
import { Progress, ProgressState } from "./progress.ts";

function progress(match: number, next: number): Progress {
  const one = new Progress(7n as MemberId, next, new Inflights(2, 0), false);
  one.match = match;
  return one;
}

test("after a probe, sending pauses until the member responds", () => {
  const one = progress(3, 5);
  assert.equal(one.paused, false);
  one.sentEntries(2, 10);
  assert.equal(one.paused, true);
  assert.equal(one.next, 5);
  assert.equal(one.maybeUpdate(4), true);
  assert.equal(one.paused, false);
  assert.equal(one.maybeUpdate(4), false);
});

test("an empty MsgApp does not pause a probed member, so that commit indexes can still be sent", () => {
  const one = progress(3, 5);
  one.sentEntries(0, 0);
  assert.equal(one.paused, false);
});

test("replication continues without acknowledgements until the window is full", () => {
  const one = progress(3, 9);
  one.becomeReplicate();
  assert.equal(one.next, 4);
  one.sentEntries(2, 10);
  one.sentEntries(1, 10);
  assert.equal(one.next, 7);
  assert.equal(one.paused, true);
  assert.equal(one.describe(), "StateReplicate match=3 next=7 paused inactive inflight=2[full]");
});

test("a rejection lowers next, but never to match or below, and stale rejections are ignored", () => {
  const replicating = progress(3, 9);
  replicating.becomeReplicate();
  replicating.sentEntries(5, 1);
  assert.deepEqual(
    [3, 6].map((index) => replicating.awaitsResponseAt(index)),
    [false, true],
  );

  const probing = progress(4, 10);
  assert.deepEqual(
    [5, 9, 10].map((index) => probing.awaitsResponseAt(index)),
    [false, true, false],
  );
  probing.probeAt(6);
  assert.equal(probing.next, 7);
  probing.probeAt(2);
  assert.equal(probing.next, 5);
  probing.becomeSnapshot(20);
  assert.equal(probing.awaitsResponseAt(20), false);
});

test("probing begins after a delivered snapshot, or after the last match if the snapshot failed", () => {
  const arrived = progress(1, 5);
  arrived.becomeSnapshot(20);
  assert.equal(arrived.paused, true);
  assert.equal(arrived.next, 21);
  arrived.probeAt(arrived.pendingSnapshot);
  assert.equal(arrived.next, 21);
  assert.equal(arrived.state, ProgressState.Probe);

  const failed = progress(1, 5);
  failed.becomeSnapshot(20);
  failed.probeAt(failed.match);
  assert.equal(failed.next, 2);
  assert.throws(() => {
    failed.becomeSnapshot(30);
    failed.sentEntries(1, 1);
  }, /unhandled state StateSnapshot/);
});

test("a commit index is sent once, and only if it can advance the member's", () => {
  const one = progress(3, 4);
  one.becomeReplicate();
  one.sentEntries(2, 1);
  assert.equal(one.canBumpCommit(4), true);
  one.sentCommit(4);
  assert.equal(one.canBumpCommit(4), false);
  assert.equal(one.canBumpCommit(5), true);
  one.sentCommit(5);
  assert.equal(one.canBumpCommit(9), false);
});

test("a fork shares the window but not isLearner; a progress map is described in order of ids", () => {
  const one = progress(3, 5);
  const fork = one.fork();
  fork.isLearner = true;
  assert.equal(one.isLearner, false);
  assert.equal(fork.inflights, one.inflights);
  const other = new Progress(2n as MemberId, 1, new Inflights(1, 0), true);
  const map = new Map([
    [one.id, one],
    [other.id, other],
  ]);
  assert.equal(
    describeProgressMap(map),
    "2: StateProbe match=0 next=1 learner inactive\n7: StateProbe match=3 next=5 inactive\n",
  );
});
