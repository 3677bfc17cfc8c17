// Goal: a follower whose disk is busy applies committed requests within its bound, and its leader goes on sending without
// counting what is not stored. Method: one node, whose peers the test plays.
import assert from "node:assert/strict";
import { test } from "node:test";
import { EMPTY } from "../../base/bytes.ts";
import { EntryType, type Message, newMessage, newSnapshot, MessageType as T } from "./message.ts";
import { confState, id, LoneNode, type LoneOptions, logOf, newLeader } from "./testing/lone-node.ts";
import { ProgressState } from "./tracker/progress.ts";

/** Each entry counts with its three bytes of data, and 256 more. */
const THREE_ENTRIES = 3 * 259;
const LOG = logOf(1, 1, 1, 1);

/** A follower that has stored entry 1, and whose writes never end. */
function follower(options: Partial<LoneOptions> = {}) {
  const { raw } = new LoneNode(2, {
    voters: [1, 2, 3],
    log: LOG.slice(0, 1),
    asyncStorageWrites: true,
    aheadBytesMax: () => THREE_ENTRIES + 1,
    ...options,
  });
  const step = (type: T, fields: Partial<Message> = {}) => {
    raw.step({ ...newMessage(type, id(2)), from: id(1), term: 1, ...fields });
    return raw.ready();
  };
  /** Returns the indexes that the follower may apply. */
  const append = (commit: number, entries = LOG.slice(1)): number[] =>
    step(T.MsgApp, { index: 1, logTerm: 1, entries, commit }).committedEntries.map(({ index }) => index);
  const receivedIndex = (term = 1) => step(T.MsgHeartbeat, { term }).messages[0]?.receivedIndex;
  return { raw, step, append, receivedIndex };
}

for (const [name, options, applied, received] of [
  ["within its bound applies committed entries, and reports all that it has", {}, [1, 2, 3], 4],
  ["at its bound waits for its disk", { aheadBytesMax: () => THREE_ENTRIES }, [1], 0],
  ["that rebuilds waits for its disk", { lostLog: () => ({ term: 1, index: 9 }) }, [1], 0],
] as const)
  test(`a follower ${name}`, () => {
    const { append, receivedIndex } = follower(options);
    assert.deepEqual([append(3), receivedIndex()], [applied, received]);
  });

test("a membership change, and everything after it, waits for the disk", () => {
  const entries = [LOG[1]!, { ...LOG[2]!, type: EntryType.ConfChangeV2, data: EMPTY }, LOG[3]!];
  assert.deepEqual(follower().append(4, entries), [1, 2]);
});

test("a follower reports only what is known to match its present leader's log, and only while its disk is busy", () => {
  const { append, receivedIndex } = follower();
  assert.equal(receivedIndex(), 0);
  append(1);
  append(2, LOG.slice(1, 2));
  assert.deepEqual([receivedIndex(), receivedIndex(2)], [4, 2]);
});

test("a follower is not ahead while a snapshot waits for the disk", () => {
  const { raw, step } = follower();
  step(T.MsgSnap, { snapshot: newSnapshot(3, 1, confState([1, 2, 3]), EMPTY) });
  step(T.MsgApp, { index: 3, logTerm: 1, entries: LOG.slice(3), commit: 4 });
  assert.equal(raw.log.ahead, "no");
});

/** A leader with the entries 1 to 7, which sends one per message and two at a time. Member 2 has stored the first. */
function leader() {
  const node = newLeader({ maxInflightMsgs: 2, maxSizePerMsg: 0 });
  for (const text of "abcdef") node.propose(text);
  /** Returns the entries that the leader sends in response. */
  const step = (type: T, fields: Partial<Message> = {}, from = 2): number[] =>
    node.step(type, from, { term: 1, ...fields }).flatMap(({ entries }) => entries.map(({ index }) => index));
  const report = (receivedIndex: number, from = 2): number[] =>
    step(T.MsgHeartbeatResp, { receivedIndex }, from);
  return { node, step, report };
}

test("a report frees the window up to its index, and commits nothing", () => {
  const { node, report } = leader();
  assert.deepEqual(
    [0, 1, 8, 2, 4, 7].map((index) => report(index)),
    [[], [], [], [4], [5, 6], []],
  );
  assert.deepEqual([node.raw.log.committed, node.raw.status().progress.get(id(2))?.match], [1, 1]);
});

test("a report ends a probe, and may skip entries that an earlier message has delivered", () => {
  assert.deepEqual(leader().report(1, 3), [2, 3]);
  assert.deepEqual(leader().report(4), [5, 6]);
});

test("after a lost connection, the probe continues after the highest report", () => {
  const { node, report } = leader();
  report(3);
  report(2);
  node.raw.reportUnreachable(id(2));
  assert.deepEqual(report(0), [4]);
});

test("a rejection is probed at match, or at its hint if the member had reported more", () => {
  for (const [reported, probed] of [
    [0, [2]],
    [3, [3]],
  ] as const) {
    const { step, report } = leader();
    report(reported);
    assert.deepEqual(step(T.MsgAppResp, { index: 3, reject: true, rejectHint: 2, logTerm: 1 }), probed);
  }
});

test("a report that the member has since acknowledged does not make the leader follow a hint, but a probe does", () => {
  const rejection = { index: 4, reject: true, rejectHint: 3, logTerm: 1 };
  const acknowledged = leader();
  acknowledged.report(2);
  acknowledged.step(T.MsgAppResp, { index: 2 });
  assert.deepEqual(acknowledged.step(T.MsgAppResp, rejection), [3]);
  const probed = leader();
  probed.report(4);
  probed.node.raw.reportUnreachable(id(2));
  assert.deepEqual(probed.step(T.MsgAppResp, rejection), [4]);
});

test("a report does not end a snapshot, after which replication continues at the index that was sent", () => {
  for (const [sentIndex, next] of [
    [undefined, 5],
    [6, 7],
  ] as const) {
    const { node, step, report } = leader();
    step(T.MsgAppResp, { index: 7 });
    const { storage } = node;
    storage.compact(4);
    storage.snapshot = () => newSnapshot(4, 1, confState([1, 2, 3]), EMPTY);
    assert.deepEqual([report(0, 3), report(5, 3)], [[], []]);
    node.raw.reportSnapshot(id(3), false, sentIndex);
    assert.deepEqual(report(0, 3), [next]);
  }
});

test("a report above match ends a probe even below the probed index, and any other report leaves the probe alone", () => {
  for (const [receivedIndex, state, next] of [
    [1, ProgressState.Probe, 4],
    [2, ProgressState.Replicate, 5],
    [7, ProgressState.Replicate, 8],
  ] as const) {
    const { node, report } = leader();
    report(3);
    // The second report of a lost connection finds the probe under way, and must not move it.
    for (let count = 0; count < 2; count++) node.raw.reportUnreachable(id(2));
    report(receivedIndex);
    const progress = node.raw.status().progress.get(id(2));
    assert.deepEqual([progress?.state, progress?.next], [state, next]);
  }
});

test("a follower is not ahead without unstored entries, and at its bound with too many", () => {
  const { raw, append } = follower({ aheadBytesMax: () => 1 });
  assert.equal(raw.log.ahead, "no");
  append(1);
  assert.equal(raw.log.ahead, "at bound");
});
