// Goal: removed members reach nothing, an exception in raft stops the process, and a member whose log is incomplete or
// forked exits with the next steps. Method: a fake replica, with an inbox that records its calls or throws.
import assert from "node:assert/strict";
import { test } from "node:test";
import { AssertionError, LostEntriesError } from "../../base/assert.ts";
import type { ClusterMember } from "../../core/cluster/membership.ts";
import { MessageType as T } from "../../core/raft/message.ts";
import { id } from "../../core/raft/testing/lone-node.ts";
import type { CannotContinueError } from "../membership/advice.ts";
import type { Replica } from "../replica.ts";
import type { PeerSnapshots } from "../snapshot/peer-snapshots.ts";
import { fakeReplica } from "../testing/fake-replica.ts";
import type { Inbox } from "./inbox.ts";
import { forkReporter, newReceiver } from "./receiver.ts";
import { message, RecordingLogger } from "./testing/fixtures.ts";

/** Member 4 was removed, and the start has cleared a torn write of term 5. Every call of raft throws `error`. */
function fixture(error?: Error) {
  const [calls, exits, flushes] = [[] as string[], [] as CannotContinueError[], [] as (() => void)[]];
  const call = (text: string): void => {
    if (error !== undefined) throw error;
    calls.push(text);
  };
  const members = [1, 2, 3].map((n): Partial<ClusterMember> => ({ id: id(n), clientUrls: [`http://m${n}`] }));
  const logger = new RecordingLogger();
  const replica = fakeReplica({
    logger,
    options: { dataDirectory: "/data", serverVersion: "3.7.0" },
    membership: {
      localId: id(1),
      isRemoved: (member) => member === 4n,
      members: () => members as ClusterMember[],
      member: (wanted) => (members as ClusterMember[]).find((each) => each.id === wanted),
    },
    log: {
      damageAtOpen: { tornInTerm: 5 } as Replica["log"]["damageAtOpen"],
      writer: { flush: (done: () => void): void => void flushes.push(done) } as Replica["log"]["writer"],
    },
    fatal: (exit: unknown) => exits.push(exit as CannotContinueError),
  });
  const inbox: Partial<Inbox> = {
    receive: ({ from }) => call(`message from ${from}`),
    reportConnected: (member) => call(`connected ${member}`),
    reportUnreachable: (member) => call(`unreachable ${member}`),
  };
  const snapshots: Partial<PeerSnapshots> = {
    receive: async ({ from }) => call(`snapshot from ${from}`),
    reported: (member, failed) => call(`snapshot to ${member} failed: ${failed}`),
  };
  const receiver = newReceiver(replica, inbox as Inbox, snapshots as PeerSnapshots, {
    lineage: undefined,
    tailLost: () => calls.push("tail lost"),
  });
  return { receiver, reportFork: forkReporter(replica), calls, exits, flushes, logger };
}

test("a removed member's message is refused, and a snapshot message without its body is ignored", () => {
  const { receiver, calls } = fixture();
  assert.deepEqual([receiver.isRemoved(id(4)), receiver.isRemoved(id(2))], [true, false]);
  assert.equal(receiver.receive(message(T.MsgApp, { from: id(4) })), "removed");
  assert.equal(receiver.receive(message(T.MsgSnap, { from: id(3) })), undefined);
  assert.equal(receiver.receive(message(T.MsgApp)), undefined);
  assert.deepEqual(calls, ["message from 2"]);
});

test("snapshots and delivery reports are passed on", async () => {
  const { receiver, calls } = fixture();
  await receiver.receiveSnapshot(message(T.MsgSnap), (async function* () {})());
  receiver.reportConnected(id(2));
  receiver.reportUnreachable(id(3));
  receiver.reportSnapshot(id(2), true);
  assert.deepEqual(calls, ["snapshot from 2", "connected 2", "unreachable 3", "snapshot to 2 failed: true"]);
});

test("any other exception in raft becomes a failed assertion, which no connection swallows", () => {
  const { receiver } = fixture(new TypeError());
  assert.throws(() => receiver.receive(message(T.MsgApp)), AssertionError);
  assert.throws(() => receiver.reportConnected(id(2)), AssertionError);
  assert.throws(() => receiver.reportUnreachable(id(2)), AssertionError);
  assert.throws(() => receiver.reportSnapshot(id(2), false), AssertionError);
});

test("a member that lacks acknowledged entries exits with raft's message and the command to join again", () => {
  const { receiver, calls, exits } = fixture(new LostEntriesError("tocommit(9) is out of range"));
  receiver.receive(message(T.MsgHeartbeat, { term: 6 }));
  assert.deepEqual([calls, exits.map((exit) => exit.message)], [[], ["tocommit(9) is out of range"]]);
  assert.match(String(exits[0]!.fields["why"]), /missing from \/data: .* lost writes/);
  assert.match(
    String(exits[0]!.fields["next-steps"]),
    /cairn member join --endpoints http:\/\/m2,http:\/\/m3/,
  );
});

test("it takes a copy instead if its start has cleared a torn write of the leader's term", () => {
  const { receiver, calls, exits } = fixture(new LostEntriesError());
  receiver.receive(message(T.MsgHeartbeat, { term: 5 }));
  assert.deepEqual([calls, exits], [["tail lost"], []]);
});

test("a fork that is not fatal is logged once for each member, and never for a stranger", () => {
  const { reportFork, logger, flushes } = fixture();
  for (const peer of [2, 2, 7, 3]) reportFork({ peer: id(peer), index: 5, committed: 8, isFatal: false });
  assert.deepEqual(
    logger.fields.map((fields) => fields?.["remote-peer-id"]),
    ["2", "3"],
  );
  assert.deepEqual([logger.lines[0], flushes], ["error: rejected a member with a different history", []]);
});

test("a fatal fork stops the member, but only after its commit index is on disk", () => {
  const { reportFork, exits, flushes } = fixture();
  for (const isFatal of [false, true]) reportFork({ peer: id(2), index: 5, committed: 8, isFatal });
  assert.equal(exits.length, 0);
  flushes[0]!();
  const [{ message: text, fields }] = exits as [CannotContinueError];
  assert.equal(text, "this member's history differs from that of the leader");
  assert.equal(fields["local-member-commit-index"], 8);
  assert.match(String(fields["why"]), /differ at entry 5: .* do not delete this member's data$/);
});
