// Goal: a member that has lost its log helps to elect no leader that lacks it, and gets the entries again. Method: one node,
// whose peers the test plays.
import assert from "node:assert/strict";
import { test } from "node:test";
import { EMPTY, utf8FromBytes, utf8ToBytes } from "../../base/bytes.ts";
import { type LogEnd, UNKNOWN_INDEX } from "./lost-log.ts";
import { type Message, newSnapshot, MessageType as T } from "./message.ts";
import { confState, id, LoneNode, logOf, newLeader } from "./testing/lone-node.ts";
import { ProgressState } from "./tracker/progress.ts";

/** A member of term 3 that has regained two entries. */
function rebuilding(end: LogEnd | undefined): LoneNode {
  return new LoneNode(1, { voters: [1, 2, 3], term: 3, log: logOf(1, 2), lostLog: () => end });
}

const LOST = { term: 3, index: 9 };

for (const [candidate, lost, logTerm, index, grants] of [
  ["has exactly the lost log", LOST, 3, 9, true],
  ["has more", LOST, 3, 10, true],
  ["has a shorter log of a later term", LOST, 4, 3, true],
  ["lacks the last entry", LOST, 3, 8, false],
  ["has a longer log of an earlier term", LOST, 2, 20, false],
  ["has the last term of a log of unknown length", { term: 3, index: UNKNOWN_INDEX }, 3, 1e9, false],
  ["has the lost log, but not the new one", { term: 1, index: 1 }, 1, 1, false],
] as const)
  test(`a candidate that ${candidate} gets ${grants ? "the" : "no"} vote and pre-vote`, () => {
    for (const type of [T.MsgVote, T.MsgPreVote])
      assert.equal(rebuilding(lost).step(type, 2, { term: 5, logTerm, index })[0]?.reject, !grants);
  });

test("it campaigns neither after a timeout nor for a transfer", () => {
  const node = rebuilding(LOST);
  assert.deepEqual([node.ticks(50), node.step(T.MsgTimeoutNow, 2, { term: 3 })], [[], []]);
});

const rejections = (sent: readonly Message[]): string[] =>
  sent
    .filter(({ reject }) => reject)
    .map((m) => `${m.index}, hint ${m.rejectHint}/${m.logTerm} ${utf8FromBytes(m.context)}`.trim());

test("it rejects a heartbeat that commits a lost entry, and marks its rejections", () => {
  const node = rebuilding(LOST);
  const sent = node.step(T.MsgHeartbeat, 2, { term: 3, commit: 3 });
  assert.deepEqual([rejections(sent), sent.length, node.raw.log.committed], [["3, hint 2/2 LostLog"], 2, 0]);
  assert.deepEqual(rejections(node.step(T.MsgHeartbeat, 2, { term: 3, commit: 2 })), []);
  assert.equal(node.raw.log.committed, 2);
  const probe = { term: 3, index: 9, logTerm: 3 };
  assert.deepEqual(rejections(node.step(T.MsgApp, 2, probe)), ["9, hint 2/2 LostLog"]);
  assert.deepEqual(rejections(rebuilding(undefined).step(T.MsgApp, 2, probe)), ["9, hint 2/2"]);
});

test("a member that knows of no loss fails on such a heartbeat", () => {
  assert.throws(() => rebuilding(undefined).step(T.MsgHeartbeat, 2, { term: 3, commit: 3 }), /tocommit\(3\)/);
});

const REPORT = { term: 2, index: 4, reject: true, rejectHint: 1, context: utf8ToBytes("LostLog") };

test("a leader lowers match only for a marked rejection below it, and then probes at the hint", () => {
  for (const [fields, match, probes] of [
    [REPORT, 0, [1]],
    [{ ...REPORT, rejectHint: 4 }, 4, []],
    [{ ...REPORT, context: EMPTY }, 4, []],
  ] as const) {
    const leader = newLeader({ log: logOf(1, 1, 1) });
    const sent = leader.step(T.MsgAppResp, 2, fields).map(({ index }) => index);
    assert.deepEqual([leader.raw.status().progress.get(id(2))?.match, sent], [match, probes]);
  }
});

test("such a rejection does not interrupt a snapshot", () => {
  const leader = newLeader({ log: logOf(1, 1, 1) });
  leader.propose("a");
  leader.step(T.MsgAppResp, 3, { term: 2, index: 5 });
  leader.storage.applySnapshot(newSnapshot(5, 2, confState([1, 2, 3]), EMPTY));
  leader.raw.reportUnreachable(id(2));
  assert.equal(leader.step(T.MsgHeartbeatResp, 2, { term: 2 })[0]?.type, T.MsgSnap);
  assert.deepEqual(leader.step(T.MsgAppResp, 2, REPORT), []);
  const progress = leader.raw.status().progress.get(id(2));
  assert.deepEqual([progress?.match, progress?.state], [0, ProgressState.Snapshot]);
});

test("a member can move to the next term in any role, and otherwise only a leader steps down", () => {
  const [follower, leader] = [rebuilding(LOST), newLeader()];
  follower.step(T.MsgHeartbeat, 2, { term: 3 });
  const after = ({ raw }: LoneNode, toNextTerm?: true): unknown[] => {
    raw.stepDown(toNextTerm && { toNextTerm });
    return [raw.term, raw.lead];
  };
  assert.deepEqual(after(follower), [3, 2n]);
  assert.deepEqual(after(follower, true), [4, 0n]);
  assert.deepEqual(after(leader), [1, 0n]);
});
