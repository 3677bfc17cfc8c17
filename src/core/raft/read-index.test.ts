// Goal: a linearizable read is served only after the leader has confirmed its leadership, with an index that covers
// every commit before the read.
import assert from "node:assert/strict";
import { test } from "node:test";
import { EMPTY, utf8FromBytes, utf8ToBytes } from "../../base/bytes.ts";
import { ConfChangeType } from "./conf-change.ts";
import { ReadOnlyOption } from "./config.ts";
import { EntryType, type Message, newEntry, MessageType as T } from "./message.ts";
import { StateType } from "./raft.ts";
import { id, LoneNode, type LoneOptions } from "./testing/lone-node.ts";

const three: LoneOptions = { voters: [1, 2, 3] };

/** A leader in term 1. Its first entry is committed if `committed`. */
function leader(committed: boolean, options: LoneOptions = three): LoneNode {
  const node = new LoneNode(1, options);
  node.raw.campaign();
  node.pump();
  node.step(T.MsgVoteResp, 2, { term: 1 });
  if (committed) node.step(T.MsgAppResp, 2, { term: 1, index: 1 });
  return node;
}

function read(node: LoneNode, context: string): Message[] {
  node.raw.readIndex(utf8ToBytes(context));
  return node.pump();
}

function readStates(node: LoneNode): string[] {
  return node.readies.flatMap((ready) =>
    ready.readStates.map((state) => `${utf8FromBytes(state.requestContext)}@${state.index}`),
  );
}

function heartbeats(sent: readonly Message[]): Message[] {
  return sent.filter((message) => message.type === T.MsgHeartbeat);
}

function confirm(node: LoneNode, from: number, heartbeat: Message): Message[] {
  return node.step(T.MsgHeartbeatResp, from, { term: node.raw.term, context: heartbeat.context });
}

test("a single voter responds immediately", () => {
  const node = new LoneNode(1, { voters: [1] });
  node.raw.campaign();
  node.pump();
  read(node, "a");
  assert.deepEqual(readStates(node), ["a@1"]);
});

test("a leader responds once a quorum has confirmed it, with the commit index at the time of the request", () => {
  const node = leader(true);
  const [heartbeat] = heartbeats(read(node, "a"));
  assert.equal(heartbeat?.context.length, 8);
  assert.deepEqual(readStates(node), []);
  node.propose("x");
  node.step(T.MsgAppResp, 3, { term: 1, index: 2 });
  assert.equal(node.raw.log.committed, 2);
  confirm(node, 2, heartbeat!);
  assert.deepEqual(readStates(node), ["a@1"]);
});

test("one confirmed heartbeat releases all reads before it, and none after it", () => {
  const node = leader(true);
  read(node, "a");
  const [second] = heartbeats(read(node, "b"));
  read(node, "c");
  confirm(node, 3, second!);
  assert.deepEqual(readStates(node), ["a@1", "b@1"]);
});

test("a periodic heartbeat also confirms waiting reads, in case the first one was lost", () => {
  const node = leader(true);
  read(node, "a");
  const [again] = heartbeats(node.ticks(1));
  confirm(node, 2, again!);
  assert.deepEqual(readStates(node), ["a@1"]);
});

test("responses of a minority, duplicates and responses with another context confirm no read", () => {
  const node = leader(true, { voters: [1, 2, 3, 4, 5] });
  node.step(T.MsgVoteResp, 3, { term: 1 });
  assert.equal(node.state, StateType.Leader);
  node.step(T.MsgAppResp, 2, { term: 1, index: 1 });
  node.step(T.MsgAppResp, 3, { term: 1, index: 1 });
  const [heartbeat] = heartbeats(read(node, "a"));
  confirm(node, 2, heartbeat!);
  confirm(node, 2, heartbeat!);
  node.step(T.MsgHeartbeatResp, 3, { term: 1, context: Uint8Array.of(1) });
  node.step(T.MsgHeartbeatResp, 4, { term: 1, context: EMPTY });
  assert.deepEqual(readStates(node), []);
  confirm(node, 3, heartbeat!);
  assert.deepEqual(readStates(node), ["a@1"]);
});

test("a context that the leader never sent confirms no read, now or later", () => {
  const node = leader(true);
  const [heartbeat] = heartbeats(read(node, "a"));
  for (const from of [2, 3])
    node.step(T.MsgHeartbeatResp, from, { term: 1, context: new Uint8Array(8).fill(0xff) });
  assert.deepEqual(readStates(node), []);
  read(node, "b");
  confirm(node, 2, heartbeat!);
  assert.deepEqual(readStates(node), ["a@1"]);
});

test("reads wait until a new leader has committed an entry in its term", () => {
  const node = leader(false);
  assert.deepEqual(heartbeats(read(node, "early")), []);
  const sent = node.step(T.MsgAppResp, 2, { term: 1, index: 1 });
  const [heartbeat] = heartbeats(sent);
  confirm(node, 2, heartbeat!);
  assert.deepEqual(readStates(node), ["early@1"]);
});

test("a read that is waiting when the leader loses its leadership is never served", () => {
  const node = leader(true);
  const [heartbeat] = heartbeats(read(node, "a"));
  node.step(T.MsgHeartbeat, 3, { term: 2 });
  confirm(node, 2, heartbeat!);
  assert.deepEqual(readStates(node), []);
});

test("a follower forwards reads to its leader and accepts the response; without a leader it drops them", () => {
  const node = new LoneNode(1, three);
  assert.deepEqual(read(node, "lost"), []);
  node.step(T.MsgHeartbeat, 2, { term: 1 });
  const [forwarded] = read(node, "a");
  assert.equal(forwarded?.to, id(2));
  assert.equal(forwarded?.type, T.MsgReadIndex);
  node.step(T.MsgReadIndexResp, 2, { term: 1, index: 4, entries: forwarded!.entries });
  assert.deepEqual(readStates(node), ["a@4"]);
  node.step(T.MsgReadIndexResp, 2, { term: 1, index: 4, entries: [] });
  assert.deepEqual(readStates(node), ["a@4"]);
});

test("a read from another member gets a MsgReadIndexResp", () => {
  const node = leader(true);
  const entries = [newEntry(0, 0, EntryType.Normal, utf8ToBytes("theirs"))];
  const [heartbeat] = heartbeats(node.step(T.MsgReadIndex, 3, { entries }));
  const [response] = confirm(node, 2, heartbeat!).filter((message) => message.type === T.MsgReadIndexResp);
  assert.equal(response?.to, id(3));
  assert.equal(response?.index, 1);
  assert.equal(utf8FromBytes(response!.entries[0]!.data), "theirs");
  assert.deepEqual(node.step(T.MsgReadIndex, 3, { entries: [] }), []);
});

test("with lease-based reads a leader responds immediately", () => {
  const node = leader(true, { ...three, checkQuorum: true, readOnlyOption: ReadOnlyOption.LeaseBased });
  assert.deepEqual(read(node, "a"), []);
  assert.deepEqual(readStates(node), ["a@1"]);
});

test("a demoted leader that has not stepped down must contact the only remaining voter", () => {
  const node = leader(true);
  const demote = (target: number): void => {
    const type = ConfChangeType.AddLearnerNode;
    node.raw.applyConfChange({ version: 1, id: 0n, type, nodeId: id(target), context: EMPTY });
    node.pump();
  };
  demote(3);
  demote(1);
  assert.equal(node.state, StateType.Leader);
  const [heartbeat] = heartbeats(read(node, "a"));
  assert.deepEqual(readStates(node), []);
  confirm(node, 2, heartbeat!);
  assert.deepEqual(readStates(node), ["a@1"]);
});

const remoteRead = { entries: [newEntry(0, 0, EntryType.Normal, utf8ToBytes("theirs"))] };

test("readIndexCountsAsAck: a leader of three responds immediately to another voter, but not to itself", () => {
  const node = leader(true, { ...three, readIndexCountsAsAck: true });
  const [heartbeat] = heartbeats(read(node, "ours"));
  const [response, ...more] = node.step(T.MsgReadIndex, 3, remoteRead);
  assert.equal(response?.type, T.MsgReadIndexResp);
  assert.equal(response?.to, id(3));
  assert.equal(response?.index, 1);
  assert.deepEqual(more, []);
  // The follower may have sent its request before our read began, so it does not confirm our read.
  assert.deepEqual(readStates(node), []);
  confirm(node, 2, heartbeat!);
  assert.deepEqual(readStates(node), ["ours@1"]);
});

test("readIndexCountsAsAck: learners, and voters that form no quorum with the leader, need heartbeats", () => {
  const five = leader(true, { voters: [1, 2, 3, 4, 5], readIndexCountsAsAck: true });
  five.step(T.MsgVoteResp, 3, { term: 1 });
  five.step(T.MsgAppResp, 2, { term: 1, index: 1 });
  five.step(T.MsgAppResp, 3, { term: 1, index: 1 });
  assert.equal(heartbeats(five.step(T.MsgReadIndex, 3, remoteRead)).length, 4);
  const learner = leader(true, { voters: [1, 2], learners: [3], readIndexCountsAsAck: true });
  assert.equal(heartbeats(learner.step(T.MsgReadIndex, 3, remoteRead)).length, 2);
});

test("readIndexCountsAsAck: a read before the first commit of the term waits for it and for heartbeats", () => {
  const node = leader(false, { ...three, readIndexCountsAsAck: true });
  assert.deepEqual(node.step(T.MsgReadIndex, 3, remoteRead), []);
  const sent = node.step(T.MsgAppResp, 2, { term: 1, index: 1 });
  assert.equal(heartbeats(sent).length, 2);
});

test("a read request or response without exactly its context is ignored", () => {
  const node = leader(true, { ...three, readIndexCountsAsAck: true });
  assert.deepEqual(node.step(T.MsgReadIndex, 2, {}), []);
  const follower = new LoneNode(1, three);
  const context = newEntry(0, 0, EntryType.Normal, EMPTY);
  for (const entries of [[], [context, context]]) follower.step(T.MsgReadIndexResp, 2, { term: 1, entries });
  assert.deepEqual(readStates(follower), []);
});

test("65,536 reads may wait for a quorum, and further ones are dropped", () => {
  const node = leader(false);
  node.lines.length = 0;
  for (let count = 0; count < 65_537; count++) node.raw.readIndex(EMPTY);
  assert.deepEqual(node.lines, ["1 too many reads are waiting for a quorum; dropping index reading msg"]);
});

test("heartbeats confirm no read before the first commit, and only that commit sends heartbeats for waiting reads", () => {
  const node = leader(false);
  read(node, "a");
  confirm(node, 2, heartbeats(node.ticks(1))[0]!);
  assert.deepEqual(readStates(node), []);
  const heartbeatsAfter = (each: LoneNode, index: number): number =>
    heartbeats(each.step(T.MsgAppResp, 2, { term: 1, index })).length;
  node.propose("x");
  assert.deepEqual([heartbeatsAfter(node, 1), heartbeatsAfter(node, 2)], [2, 0]);
  assert.equal(heartbeatsAfter(leader(false), 1), 0);
});

test("with lease-based reads, the first commit releases the waiting reads", () => {
  const node = leader(false, { ...three, checkQuorum: true, readOnlyOption: ReadOnlyOption.LeaseBased });
  read(node, "a");
  node.step(T.MsgAppResp, 2, { term: 1, index: 1 });
  assert.deepEqual(readStates(node), ["a@1"]);
});

test("a leader's own read that a follower has sent back needs heartbeats, and is served locally", () => {
  const node = leader(true, { ...three, readIndexCountsAsAck: true });
  const entries = [newEntry(0, 0, EntryType.Normal, utf8ToBytes("a"))];
  confirm(node, 2, heartbeats(node.step(T.MsgReadIndex, 1, { entries }))[0]!);
  assert.deepEqual(readStates(node), ["a@1"]);
});
