// Goal: a follower with a slow disk does not make an etcd leader repeat its probe, and otherwise responds to heartbeats
// during an fsync. Method: a simulated member, whose leader the test plays, and the class alone for the other states.
import assert from "node:assert/strict";
import { test } from "node:test";
import { memberId } from "../../base/brand.ts";
import { type Entry, EntryType, type Message, MessageType, newMessage } from "../../core/raft/message.ts";
import { RepeatedProbes } from "../../member/consensus/repeated-probes.ts";
import { raftOf } from "../raft-of.ts";
import { others, started } from "../testing/cluster.ts";

const { MsgApp, MsgAppResp, MsgHeartbeat, MsgHeartbeatResp, MsgSnap } = MessageType;

test("heartbeat responses wait for an fsync only while an etcd leader probes", async () => {
  const cluster = await started();
  const leader = await cluster.leader();
  const follower = others(cluster, leader)[0]!;
  await cluster.put(follower, "k", "v");
  await cluster.pass(500);
  for (const { id } of others(cluster, follower)) cluster.network.cut(id, follower.id);
  await cluster.pass(10);
  const engine = raftOf(follower.member.replica.engine);
  const { term: oldTerm, committedIndex } = engine;
  const term = oldTerm + 1;
  const responses: (number | "ack")[] = [];
  raftOf(leader.member.replica.engine).inbox.receive = (message) => {
    if (message.term === term) responses.push(message.type === MsgAppResp ? "ack" : message.context[0]!);
  };
  const send = (type: MessageType, fields: Partial<Message>): void =>
    engine.inbox.receive({ ...newMessage(type, follower.id), from: leader.id, term, ...fields });
  follower.diskMillis.flush = 100;
  /** Sends an entry and a numbered heartbeat for each offset, all during one fsync. */
  const responsesTo = async (...offsets: number[]) => {
    for (const [round, offset] of offsets.entries()) {
      const index = committedIndex + offset;
      const data: Uint8Array = new Uint8Array(20_000);
      const entries = [{ type: EntryType.Normal, term, index: index + 1, data } as Entry];
      send(MsgApp, { index, logTerm: offset === 0 ? oldTerm : term, entries });
      send(MsgHeartbeat, { context: Uint8Array.of(round + 1) });
      await cluster.pass(5);
    }
    await cluster.until("the disk", () => engine.flushingSince === undefined);
    await cluster.pass(5);
    return responses.splice(0);
  };
  assert.deepEqual(await responsesTo(0, 0, 0, 0), ["ack", 4], "a new term");
  assert.deepEqual(await responsesTo(1, 2, 3, 4), [1, 2, 3, 4, "ack", "ack"], "replication");
  assert.deepEqual(await responsesTo(5, 5, 5, 5), [1, "ack", 4], "a probe within the term");
});

test("a snapshot and a rejection start a probe, and a Cairn leader's responses never wait", () => {
  const probes = new RepeatedProbes();
  const message = (type: MessageType, term: number): Message => ({
    ...newMessage(type, memberId(1n)),
    term,
    index: 7,
  });
  const holds = (term: number): boolean => probes.holds(message(MsgHeartbeatResp, term));
  probes.received(message(MsgHeartbeat, 2));
  probes.releasedBy(message(MsgAppResp, 1));
  probes.releasedBy({ ...message(MsgAppResp, 2), index: 0 });
  assert.equal(holds(2), true);
  probes.releasedBy(message(MsgAppResp, 2));
  assert.equal(holds(2), false);
  probes.received(message(MsgSnap, 2));
  assert.equal(holds(2), true);
  probes.releasedBy(message(MsgAppResp, 2));
  probes.releasedBy({ ...message(MsgAppResp, 2), reject: true });
  assert.equal(holds(2), true);
  probes.received({ ...message(MsgHeartbeat, 3), logSummary: Uint8Array.of(1) });
  probes.received(message(MsgHeartbeat, 3));
  assert.equal(holds(3), false);
});
