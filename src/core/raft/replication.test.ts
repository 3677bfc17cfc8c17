// Goal: a large probe is not repeated while it may be on its way, and replication survives impossible messages and
// unreadable entries. Method: a single node, whose peers the test plays.
import assert from "node:assert/strict";
import { test } from "node:test";
import { EMPTY } from "../../base/bytes.ts";
import { MessageType, newMessage, newSnapshot } from "./message.ts";
import { confState, id, LoneNode, logOf, newLeader } from "./testing/lone-node.ts";

const LIMITED = { maxSizePerMsg: 1 << 20, maxInflightBytes: 32 << 20 };

test("a large probe is repeated without its entries, until a response shows that they were lost", () => {
  const leader = newLeader(LIMITED);
  const match = leader.storage.lastIndex();
  leader.propose("x".repeat(100_000));
  leader.raw.reportUnreachable(id(2));
  const entriesAfter = (type: MessageType): number[] =>
    leader.step(type, 2, { term: leader.raw.term, index: match }).map(({ entries }) => entries.length);
  assert.deepEqual(entriesAfter(MessageType.MsgHeartbeatResp), [1]);
  assert.deepEqual(entriesAfter(MessageType.MsgHeartbeatResp), [0]);
  assert.deepEqual(entriesAfter(MessageType.MsgHeartbeatResp), [0]);
  assert.deepEqual(entriesAfter(MessageType.MsgAppResp), [1]);
});

test("without a limit on the bytes in flight, every probe has its entries, as in etcd", () => {
  const leader = newLeader();
  leader.propose("x".repeat(100_000));
  leader.raw.reportUnreachable(id(2));
  for (let n = 0; n < 3; n++)
    assert.equal(leader.step(MessageType.MsgHeartbeatResp, 2, { term: 1 })[0]?.entries.length, 1);
});

test("probes are repeated with their entries until they have carried 16 KiB in all", () => {
  for (const [bytes, expected] of [
    [8191, [1, 1, 1, 0]],
    [8192, [1, 1, 0, 0]],
  ] as const) {
    const leader = newLeader(LIMITED);
    leader.propose("x".repeat(bytes));
    leader.raw.reportUnreachable(id(2));
    const probes = expected.map(() => leader.step(MessageType.MsgHeartbeatResp, 2, { term: 1 })[0]);
    assert.deepEqual(
      probes.map((probe) => probe?.entries.length),
      expected,
    );
    assert.deepEqual(leader.propose("y"), [], "even an empty probe waits for its response");
  }
});

test("a follower ignores a MsgApp with a gap, with falling terms, or with a term beyond its leader's", () => {
  for (const [entries, logTerm, responses] of [
    [logOf(2, 2, 3).slice(1), 2, 1],
    [logOf(2, 2, 3).slice(2), 2, 0],
    [logOf(2, 3, 2).slice(1), 2, 0],
    [logOf(2, 1).slice(1), 2, 0],
    [logOf(2, 4).slice(1), 2, 0],
    [[], 4, 0],
  ] as const) {
    const node = new LoneNode(1, { voters: [1, 2, 3], log: logOf(2) });
    assert.equal(node.step(MessageType.MsgApp, 2, { term: 3, index: 1, logTerm, entries }).length, responses);
  }
});

test("a leader commits nothing beyond its last entry, whatever its followers acknowledge", () => {
  const leader = newLeader();
  leader.storage.snapshot = () => "temporarilyUnavailable";
  for (const from of [2, 3]) leader.step(MessageType.MsgAppResp, from, { term: 1, index: 2 });
  assert.equal(leader.raw.log.committed, 1);
});

test("unreadable entries are read again at the next tick, and keep a member from campaigning until then", () => {
  const node = new LoneNode(1, { voters: [1, 2, 3], log: logOf(1, 1), commit: 2 });
  const { storage, raw } = node;
  const entries = storage.entries.bind(storage);
  Object.assign(storage, { entries: () => "unreadable" });
  raw.campaign();
  assert.deepEqual(node.pump(), []);
  storage.entries = entries;
  assert.equal(raw.hasReady(), false);
  node.ticks(1);
  assert.equal(node.applied.length, 2);
});

test("stored entries are applied from memory, unless their cache was dropped", () => {
  for (const [isDropped, expected] of [
    [false, 0],
    [true, 1],
  ] as const) {
    const leader = newLeader();
    const { storage } = leader;
    const entries = storage.entries.bind(storage);
    let reads = 0;
    storage.entries = (...range) => {
      reads++;
      return entries(...range);
    };
    leader.propose("a");
    if (isDropped) leader.raw.log.dropRecent();
    leader.step(MessageType.MsgAppResp, 2, { term: 1, index: 2 });
    assert.deepEqual([leader.applied.length, reads], [2, expected]);
  }
});

test("a leader sends nothing in place of unreadable entries, and sends them after a later heartbeat", () => {
  const leader = newLeader();
  const { storage } = leader;
  const entries = storage.entries.bind(storage);
  Object.assign(storage, { entries: () => "unreadable" });
  assert.deepEqual(leader.step(MessageType.MsgHeartbeatResp, 3, { term: 1 }), []);
  assert.deepEqual(leader.step(MessageType.MsgAppResp, 3, { term: 1, index: 0 }), []);
  storage.entries = entries;
  leader.raw.beat();
  assert.equal(leader.pump().length, 2);
  assert.equal(leader.step(MessageType.MsgHeartbeatResp, 3, { term: 1 })[0]?.entries.length, 1);
});

test("a member that acknowledges an entry after its commit is told of that commit, once", () => {
  const leader = newLeader();
  const commitsAfterAcknowledgement = (): number[] =>
    leader.step(MessageType.MsgAppResp, 3, { term: 1, index: 1 }).map(({ commit }) => commit);
  assert.deepEqual([commitsAfterAcknowledgement(), commitsAfterAcknowledgement()], [[1], []]);
  leader.propose("a");
  leader.step(MessageType.MsgAppResp, 2, { term: 1, index: 2 });
  assert.deepEqual(leader.step(MessageType.MsgAppResp, 3, { term: 1, index: 2 }), [], "it has been told");
});

test("entries that a new leader has replaced are never applied from the cache", () => {
  const node = new LoneNode(1, { voters: [1, 2, 3] });
  node.step(MessageType.MsgApp, 2, { term: 1, entries: logOf(1, 1, 1) });
  const entries = logOf(1, 2).slice(1);
  node.step(MessageType.MsgApp, 3, { term: 2, index: 1, logTerm: 1, entries, commit: 2 });
  assert.deepEqual(node.applied, logOf(1, 2));
});

test("a snapshot that was stored in an earlier term counts as stored", () => {
  const node = new LoneNode(1, { voters: [1, 2, 3] });
  const snapshot = newSnapshot(5, 1, confState([1, 2, 3]), EMPTY);
  node.raw.step({ ...newMessage(MessageType.MsgSnap, id(1)), from: id(2), term: 1, snapshot });
  node.raw.ready();
  node.storage.applySnapshot(snapshot);
  node.raw.campaign();
  assert.equal(node.raw.term, 1, "it does not campaign until then");
  node.raw.stepDown({ toNextTerm: true });
  node.raw.advance();
  assert.deepEqual([node.raw.log.unstable.snapshot, node.raw.log.applied], [undefined, 5]);
});
