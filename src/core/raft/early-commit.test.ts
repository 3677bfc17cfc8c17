// Goal: a follower commits exactly what it and its leader have flushed in this term, and the leader's reads cover that.
// Method: one node, whose peers the test plays.
import assert from "node:assert/strict";
import { test } from "node:test";
import { EMPTY } from "../../base/bytes.ts";
import { ConfChangeType } from "./conf-change.ts";
import { LOCAL_APPEND_THREAD, type Message, newMessage, newSnapshot, MessageType as T } from "./message.ts";
import { confState, id, LoneNode, type LoneOptions, logOf } from "./testing/lone-node.ts";
import { proposedChange } from "./testing/proposed-change.ts";

const earlyCommit = { isOffered: () => true, isDistant: () => true };

/** A leader whose first entry all members have acknowledged. */
function leader(offering: readonly number[], options: Partial<LoneOptions> = {}): LoneNode {
  const { voters = [1, 2, 3], learners = [] } = options;
  const node = new LoneNode(1, { voters, earlyCommit, readIndexCountsAsAck: true, ...options });
  node.raw.campaign();
  node.pump();
  for (const from of voters.slice(1)) node.step(T.MsgVoteResp, from, { term: 1 });
  for (const from of [...voters.slice(1), ...learners]) node.step(T.MsgAppResp, from, { term: 1, index: 1 });
  for (const from of offering) node.step(T.MsgHeartbeatResp, from, { term: 1, earlyCommitVersion: 1 });
  return node;
}

const announcements = (sent: readonly Message[]): string[] =>
  sent
    .filter(({ leaderFlushed }) => leaderFlushed > 0)
    .map(({ to, leaderFlushed }) => `${leaderFlushed} to ${to}`);

test("a leader announces an entry after its own flush, and only while all voters offer the rule", () => {
  const node = leader([2, 3]);
  node.raw.propose(EMPTY);
  assert.deepEqual(announcements(node.pumpOnce().messages), []);
  assert.deepEqual(announcements(node.pump()), ["2 to 2", "2 to 3"]);
  node.step(T.MsgHeartbeatResp, 2, { term: 1 });
  assert.deepEqual(announcements(node.propose("after the offer was withdrawn")), []);
});

test("nothing is announced to a learner, among five voters, nearby, or during a membership change", () => {
  assert.deepEqual(announcements(leader([2, 3, 4], { learners: [4] }).propose("a")), ["2 to 2", "2 to 3"]);
  assert.deepEqual(announcements(leader([2, 3, 4, 5], { voters: [1, 2, 3, 4, 5] }).propose("a")), []);
  assert.deepEqual(
    announcements(leader([2, 3], { earlyCommit: { ...earlyCommit, isDistant: () => false } }).propose("a")),
    [],
  );
  const node = leader([2, 3]);
  node.raw.proposeAll(
    proposedChange({
      version: 2,
      transition: 0,
      changes: [{ type: ConfChangeType.AddNode, nodeId: id(4) }],
      context: EMPTY,
    }),
  );
  assert.deepEqual(announcements(node.propose("a")), []);
});

test("an entry that needs the leader holds back the announcements until it is committed", () => {
  const node = leader([2, 3], { earlyCommit: { ...earlyCommit, needsLeader: (data) => data.length > 1 } });
  assert.deepEqual(announcements([...node.propose("revoke"), ...node.propose("a")]), []);
  assert.deepEqual(announcements(node.step(T.MsgAppResp, 2, { term: 1, index: 2 })), ["3 to 2", "3 to 3"]);
});

test("only a follower that has not acknowledged the entry gets the commit notice", () => {
  const node = leader([2, 3]);
  node.propose("a");
  const sent = node.step(T.MsgAppResp, 2, { term: 1, index: 2 });
  assert.deepEqual(
    sent.map(({ to, commit }) => [to, commit]),
    [[3n, 2]],
  );
});

test("the read index covers what was announced", () => {
  const node = leader([2, 3]);
  node.propose("a");
  const [response] = node.step(T.MsgReadIndex, 3, { entries: logOf(0) });
  assert.deepEqual([node.raw.log.committed, response?.type, response?.index], [1, T.MsgReadIndexResp, 2]);
});

test("a follower commits nothing on the strength of rejectHint", () => {
  const node = new LoneNode(2, { voters: [1, 2, 3], earlyCommit });
  node.step(T.MsgApp, 1, { term: 1, entries: logOf(1), rejectHint: 1 });
  assert.equal(node.raw.log.committed, 0);
});

test("a follower commits an announced entry once it has flushed it", () => {
  const node = new LoneNode(2, { voters: [1, 2, 3], earlyCommit });
  node.raw.step({
    ...newMessage(T.MsgApp, id(2)),
    from: id(1),
    term: 1,
    entries: logOf(1, 1),
    leaderFlushed: 1,
  });
  assert.equal(node.raw.log.committed, 0);
  node.pump();
  assert.equal(node.raw.log.committed, 1);
  node.step(T.MsgApp, 1, { term: 1, index: 2, logTerm: 1, leaderFlushed: 5 });
  assert.equal(node.raw.log.committed, 2);
  // That announcement says nothing about the next leader's disk.
  node.step(T.MsgApp, 3, { term: 2, index: 2, logTerm: 1, entries: logOf(1, 1, 2).slice(2) });
  assert.equal(node.raw.log.committed, 2);
});

test("a follower counts no entry of an earlier term, and none while it rebuilds", () => {
  const node = new LoneNode(2, { voters: [1, 2, 3], earlyCommit });
  node.step(T.MsgApp, 1, { term: 3, entries: logOf(1), leaderFlushed: 2 });
  const rebuilding = new LoneNode(2, {
    voters: [1, 2, 3],
    earlyCommit,
    lostLog: () => ({ term: 1, index: 9 }),
  });
  rebuilding.step(T.MsgApp, 1, { term: 1, entries: logOf(1), leaderFlushed: 1 });
  assert.deepEqual([node.raw.log.committed, rebuilding.raw.log.committed], [0, 0]);
  assert.deepEqual(
    [node, rebuilding].map((each) => each.step(T.MsgHeartbeat, 1, { term: 3 })[0]?.earlyCommitVersion),
    [1, 0],
  );
});

test("a follower commits an announced entry that it has flushed together with a snapshot", () => {
  const node = new LoneNode(2, { voters: [1, 2, 3], earlyCommit });
  const snapshot = newSnapshot(2, 1, confState([1, 2, 3]), EMPTY);
  node.raw.step({ ...newMessage(T.MsgSnap, id(2)), from: id(1), term: 1, snapshot });
  node.step(T.MsgApp, 1, {
    term: 1,
    index: 2,
    logTerm: 1,
    entries: logOf(1, 1, 1).slice(2),
    leaderFlushed: 3,
  });
  assert.equal(node.raw.log.committed, 3);
});

test("each flush is announced once, and not if its entries are committed or the member is being probed", () => {
  const node = leader([2, 3]);
  node.raw.reportUnreachable(id(3));
  assert.deepEqual(announcements(node.propose("a")), ["2 to 2"]);
  const offer = { term: 1, earlyCommitVersion: 1 };
  for (const from of [2, 3]) assert.deepEqual(announcements(node.step(T.MsgHeartbeatResp, from, offer)), []);
  node.step(T.MsgAppResp, 2, { term: 1, index: 2 });
  node.step(T.MsgAppResp, 3, { term: 1, index: 1 });
  assert.deepEqual(announcements(node.step(T.MsgHeartbeatResp, 3, offer)), []);
  assert.equal(node.raw.earlyCommit.announced, 2);
});

test("a learner need not offer the rule, and an offer of another version is none", () => {
  const node = leader([2, 3], { learners: [4] });
  assert.deepEqual(announcements(node.propose("a")), ["2 to 2", "2 to 3"]);
  node.step(T.MsgHeartbeatResp, 2, { term: 1, earlyCommitVersion: 2 });
  assert.deepEqual(announcements(node.propose("b")), []);
});

test("a new term forgets the offers and announcements, and announces nothing before its first commit", () => {
  const node = leader([2, 3]);
  node.propose("a");
  node.raw.stepDown();
  node.raw.campaign();
  node.pump();
  node.step(T.MsgVoteResp, 2, { term: 2 });
  const { earlyCommit: state } = node.raw;
  assert.equal(state.announced, 0);
  for (const from of [2, 3]) node.step(T.MsgAppResp, from, { term: 2, index: 3 });
  assert.deepEqual(announcements(node.propose("b")), []);

  const fresh = new LoneNode(1, { voters: [1, 2], earlyCommit });
  fresh.raw.campaign();
  fresh.pump();
  fresh.step(T.MsgVoteResp, 2, { term: 1 });
  const report = { term: 1, earlyCommitVersion: 1, receivedIndex: 1 };
  assert.deepEqual(announcements([...fresh.step(T.MsgHeartbeatResp, 2, report), ...fresh.propose("a")]), []);
});

test("a follower keeps the highest announcement, and its flush of an earlier term commits nothing", () => {
  const node = new LoneNode(2, { voters: [1, 2, 3], earlyCommit });
  node.step(T.MsgApp, 1, { term: 1, leaderFlushed: 2 });
  node.step(T.MsgApp, 1, { term: 1, entries: logOf(1, 1, 1), leaderFlushed: 1 });
  assert.equal(node.raw.log.committed, 2);
  node.step(T.MsgApp, 3, { term: 2, index: 2, logTerm: 1, leaderFlushed: 3 });
  assert.equal(node.raw.log.committed, 2);
});

test("without a policy, or if it declines, a node neither offers nor announces", () => {
  for (const policy of [undefined, { isOffered: () => false, isDistant: () => false }]) {
    const node = new LoneNode(2, { voters: [1, 2, 3], earlyCommit: policy });
    assert.equal(node.step(T.MsgHeartbeat, 1, { term: 1 })[0]?.earlyCommitVersion, 0);
    assert.deepEqual(announcements(leader([2, 3], { earlyCommit: policy }).propose("a")), []);
  }
});

test("a follower that has committed an entry early gets no notice after its late acknowledgement", () => {
  const node = leader([2, 3]);
  node.propose("a");
  node.raw.reportUnreachable(id(3));
  node.step(T.MsgAppResp, 2, { term: 1, index: 2 });
  assert.deepEqual(node.step(T.MsgAppResp, 3, { term: 1, index: 2 }), []);
});

test("announcements resume as soon as a membership change is applied", () => {
  const node = leader([2, 3], { learners: [4] });
  const removal = {
    version: 1,
    id: 0n,
    type: ConfChangeType.RemoveNode,
    nodeId: id(4),
    context: EMPTY,
  } as const;
  node.raw.proposeAll(proposedChange(removal));
  node.pump();
  node.step(T.MsgAppResp, 2, { term: 1, index: 2 });
  assert.deepEqual(announcements(node.propose("a")), ["3 to 2", "3 to 3"]);
});

test("a follower counts no write that began in an earlier term", () => {
  const { raw, storage } = new LoneNode(2, { voters: [1, 2, 3], earlyCommit, asyncStorageWrites: true });
  const receive = (type: T, fields: Partial<Message>): void =>
    void raw.step({ ...newMessage(type, id(2)), from: id(1), ...fields });
  receive(T.MsgApp, { term: 2, entries: logOf(2), leaderFlushed: 1 });
  storage.append(raw.ready().entries);
  const stored = (term: number): number[] => {
    receive(T.MsgStorageAppendResp, { from: LOCAL_APPEND_THREAD, term, index: 1, logTerm: 2 });
    return [raw.log.unstable.offset, raw.log.committed];
  };
  assert.deepEqual(stored(1), [1, 0]);
  assert.deepEqual(stored(2), [2, 1]);
});
