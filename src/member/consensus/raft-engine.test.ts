// Goal: the engine sends, stores and applies in the right order, holds proposals and reads exactly while it must, and
// connects raft to each of Cairn's rules. Method: one engine on a manual clock, whose peers and disk the test plays.
import assert from "node:assert/strict";
import { test } from "node:test";
import type { Index } from "../../base/brand.ts";
import { EMPTY } from "../../base/bytes.ts";
import { Cancellation } from "../../base/cancellation.ts";
import { errors, OUT_OF_MEMORY } from "../../base/errors.ts";
import { decodeSummary } from "../../core/cluster/term-history.ts";
import { ConfChangeType } from "../../core/raft/conf-change.ts";
import { type Message, NONE, newHardState, newSnapshot, MessageType as T } from "../../core/raft/message.ts";
import { confState, id, ids } from "../../core/raft/testing/lone-node.ts";
import { confStateToBytes } from "../checkpoint/conf-state.ts";
import { ColdRead, change, entry, message } from "./testing/fixtures.ts";
import { describe, LoneEngine, newFollower, newLeader, request } from "./testing/lone-engine.ts";

const { AddLearnerNode, RemoveNode } = ConfChangeType;
const ALONE = { confState: confState([1]) };
const THIRD = { from: id(3) };
const DROPPED = "raft proposal dropped";
const PUT = '"put';

const all = (sent: readonly Message[]): string[] => sent.map(describe);
const only = (type: T, sent: readonly Message[]): Message[] => sent.filter((each) => each.type === type);
/** The messages that carry proposals. */
const withData = (sent: readonly Message[]): string[] => all(sent).filter((text) => text.includes(":"));
/** The fields of a MsgApp of term 2 with entries from index 3 on. */
const appending = (texts: readonly (string | Uint8Array)[], commit = 2): Partial<Message> => ({
  index: 2,
  logTerm: 2,
  entries: texts.map((text, at) => entry(2, 3 + at, text)),
  commit,
});

function propose(member: LoneEngine, ...texts: string[]): Message[] {
  for (const text of texts) assert.equal(member.engine.propose(request(text)), undefined);
  return member.settle();
}

test("the only voter leads as soon as it has started, and then serves reads and writes without messages", () => {
  const member = new LoneEngine(ALONE);
  const early = member.read();
  member.settle();
  assert.deepEqual([early, member.engine.canReadNow], [[], false]);
  member.start();
  assert.deepEqual([early, member.read(), member.engine.leader], [["ready"], ["ready"], 1n]);
  assert.deepEqual(member.events, [
    "role changed",
    "blocking fsync",
    "role changed",
    "appended 2",
    "blocking fsync",
    "leadership proved: true",
  ]);
  assert.deepEqual([propose(member, "a", "b"), member.applied], [[], ["a", "b"]]);
  assert.deepEqual(member.events.slice(6), ["appended 3", "appended 4", "blocking fsync"]);
});

test("the only voter blocks for an fsync beside a learner only until it serves", () => {
  const member = new LoneEngine({ confState: confState([1], [2]) }).start();
  propose(member, "a");
  assert.deepEqual(
    member.events.filter((event) => event.includes("fsync")),
    ["blocking fsync", "blocking fsync", "fsync"],
  );
});

test("a member with other voters, old or new, does not campaign at its start", () => {
  for (const each of [
    confState([1, 2]),
    confState([2], [1]),
    { ...confState([1]), votersOutgoing: ids(1, 2) },
  ]) {
    const member = new LoneEngine({ confState: each }).start();
    assert.deepEqual([member.settle(), member.engine.term], [[], 1]);
  }
});

test("a new cluster begins with its members as voters, and an existing one cannot be bootstrapped", () => {
  const peers = [{ id: id(1), context: EMPTY }];
  const member = new LoneEngine({ applied: 0 as Index, hardState: undefined, confState: confState([]) });
  assert.deepEqual([member.engine.bootstrap(peers), member.engine.confState], [undefined, confState([1])]);
  assert.equal(member.start().engine.canReadNow, true);
  const { engine } = new LoneEngine();
  assert.equal(typeof engine.bootstrap(peers), "string");
  assert.deepEqual(engine.checkpointState(), confStateToBytes(confState([1, 2, 3])));
});

const backlog = (length: number, bytes: number) =>
  Array.from({ length }, (_, at) => entry(1, 2 + at, "x".repeat(bytes)));

test("a start applies one whole batch of 64 KiB however long it takes, and the only voter applies everything", () => {
  const options = { log: backlog(10, 20_000), applyMillis: 10 };
  const member = new LoneEngine(options).start();
  assert.equal(member.applied.length, 3);
  member.settle();
  assert.deepEqual([member.engine.appliedIndex, member.engine.appliedTerm], [11, 1]);
  assert.equal(new LoneEngine({ ...options, ...ALONE }).start().engine.canReadNow, true);
});

test("a turn ends after 4 ms, and the next one continues", () => {
  const member = newFollower();
  member.receive(T.MsgApp, appending([..."abcdefg"]));
  member.applyMillis = 2;
  member.engine.inbox.receive(message(T.MsgHeartbeat, { commit: 9 }));
  const turns = Array.from({ length: 3 }, () => member.clock.turn() && member.applied.splice(0).join(""));
  assert.deepEqual(turns, ["abc", "def", "g"]);
});

test("entries that are behind get half as long as the rest of the turn took, and at most 25 ms", () => {
  const member = newFollower();
  member.receive(T.MsgApp, appending([..."abcdefghijklmnopqrstuvwxyz0123"]));
  member.applyMillis = 2;
  member.engine.inbox.receive(message(T.MsgHeartbeat, { commit: 32 }));
  const turns = [40, 20, 90, 0].map((millis) => {
    member.clock.time += millis;
    member.clock.turn();
    return member.applied.splice(0).length;
  });
  assert.deepEqual(turns, [3, 6, 13, 3]);
});

test("an fsync that ends while an entry is applied does not begin a second turn within the first", () => {
  const member = newFollower();
  member.receive(T.MsgApp, appending(["a"]));
  member.isDiskHung = true;
  member.receive(T.MsgApp, appending(["a", "b"]));
  member.obstacle = () => {
    member.obstacle = undefined;
    member.events.length = 0;
    member.endFsync();
    member.events.push("applied");
  };
  member.receive(T.MsgHeartbeat, { commit: 3 });
  assert.deepEqual([member.events[0], member.applied], ["applied", ["a"]]);
});

test("the proposals of a turn share one message per follower, which leaves before their one fsync", () => {
  const member = newLeader();
  assert.deepEqual(all(propose(member, "a", "b")), ["MsgApp to 2: a, b", "MsgApp to 3: a, b"]);
  assert.deepEqual(member.events, ["sent 2", "appended 3", "appended 4", "fsync"]);
  assert.deepEqual([member.engine.committedIndex, member.applied], [2, []]);
  member.receive(T.MsgAppResp, { ...THIRD, index: 4 });
  assert.deepEqual([member.engine.committedIndex, member.applied], [4, ["a", "b"]]);
  assert.deepEqual(member.events.slice(4), ["sent 2"]);
  assert.deepEqual(member.engine.progress().get(id(3)), { match: 4, recentActive: true, arrival: 3 });
  assert.match(member.engine.statusJson(), /"commit":4,"lead":"1"/);
});

test("at most 512 messages or 32 MiB are in flight to a follower", () => {
  for (const [bytes, count] of [
    [1, 512],
    [1 << 20, 32],
  ] as const) {
    const member = newLeader();
    const data = request("x".repeat(bytes));
    for (let at = 0; at <= count; at++) member.engine.proposeAsLeader(data);
    assert.equal(member.settle().filter(({ to }) => to === 2n).length, count);
  }
});

test("a follower that is behind gets its entries in messages of at most 1 MiB", () => {
  const member = newLeader({}, [2]);
  propose(member, ...Array.from({ length: 12 }, () => "x".repeat(100_000)));
  const sent = only(T.MsgApp, member.receive(T.MsgAppResp, { ...THIRD, index: 2 }));
  assert.deepEqual(
    sent.map(({ entries }) => entries.length),
    [10, 2],
  );
});

test("a leader drops proposals beyond 512 MiB of uncommitted entries", () => {
  const { engine } = newLeader();
  const data = request("x".repeat(1 << 20));
  const results = Array.from({ length: 513 }, () => engine.proposeAsLeader(data)?.message);
  assert.equal(results.indexOf(DROPPED), 512);
});

test("a follower acknowledges only after its fsync, but applies ahead of it within the bound", () => {
  const member = newFollower();
  const { engine } = member;
  member.isDiskHung = true;
  member.clock.time = 30;
  assert.deepEqual([member.receive(T.MsgApp, appending(["a"], 3)), member.applied], [[], ["a"]]);
  member.pass(250);
  assert.equal(engine.flushingSince, 30);
  assert.deepEqual(engine.raft.replication, {
    flushedIndex: 2,
    isAtBound: false,
    lagMillis: 0,
    followers: 0,
  });
  member.receive(T.MsgApp, { index: 3, logTerm: 2, entries: [entry(2, 4, "b".repeat(1000))], commit: 4 });
  assert.deepEqual([member.applied.length, engine.raft.replication.isAtBound], [1, true]);
  member.isDiskHung = false;
  assert.deepEqual(
    member.settle().map(({ index }) => index),
    [3, 4],
  );
  assert.deepEqual([member.applied.length, engine.flushingSince], [2, undefined]);
});

test("a commit notice gets no response, and another repetition a delayed one unless the member has stopped", () => {
  const member = newFollower();
  member.receive(T.MsgApp, appending(["a"]));
  const notice = { index: 3, logTerm: 2, commit: 3 };
  assert.deepEqual([member.receive(T.MsgApp, notice), member.pass(40)], [[], []]);
  assert.deepEqual([member.receive(T.MsgApp, notice), all(member.pass(40))], [[], ["MsgAppResp to 2"]]);
  member.receive(T.MsgApp, notice);
  member.engine.stop();
  assert.deepEqual(member.pass(40), []);
});

test("the limit of received entries is free again after each fsync, and whenever nothing waits for one", () => {
  const member = newFollower();
  const limits: string[] = [];
  member.counters.onLimit = (limit) => limits.push(limit);
  const mebibyte = entry(0, 0, new Uint8Array(1 << 20));
  const flood = (): unknown => member.receive(T.MsgProp, { term: 0, entries: new Array(40).fill(mebibyte) });
  flood();
  flood();
  member.isDiskHung = true;
  member.receive(T.MsgApp, appending(["a"]));
  member.receive(T.MsgApp, appending(["a", "b"]));
  flood();
  member.endFsync();
  flood();
  assert.equal(limits.length, 0);
  flood();
  assert.deepEqual(limits, ["peer-entries"]);
});

test("without a leader, own and forwarded proposals are held until there is one, or until they time out", () => {
  const member = new LoneEngine().start();
  propose(member, "expired");
  member.pass(700);
  const cancellation = new Cancellation();
  member.engine.propose(request("withdrawn"), { cancellation, withdrawn: () => {} });
  cancellation.cancel(errors.canceled);
  propose(member, "own");
  member.receive(T.MsgProp, { term: 0, entries: [entry(0, 0, "forwarded")] });
  assert.deepEqual(withData(member.receive(T.MsgHeartbeat)), [
    "MsgProp to 2: own",
    "MsgProp to 2: forwarded",
  ]);
});

test("a backlog of several slices reaches the new leader without waiting for a tick", () => {
  const member = new LoneEngine().start();
  for (let count = 0; count < 1000; count++) propose(member, "a");
  assert.equal(withData(member.receive(T.MsgHeartbeat)).length, 1000);
  assert.equal(member.engine.holdsProposals, false);
});

test("a leader's own decision is never held or forwarded", () => {
  const [follower, leader] = [newFollower(), newLeader()];
  assert.equal(follower.engine.proposeAsLeader(request("a"))?.message, DROPPED);
  assert.deepEqual(follower.settle(), []);
  assert.equal(leader.engine.proposeAsLeader(request("a")), undefined);
  assert.deepEqual(all(leader.settle()), ["MsgApp to 2: a", "MsgApp to 3: a"]);
  leader.engine.transferLeader(id(2));
  assert.equal(leader.engine.proposeAsLeader(request("b"))?.message, DROPPED);
});

test("during a transfer, proposals are held for the next leader", () => {
  const member = newLeader();
  assert.equal(member.engine.raft.isHandingOver, false);
  member.engine.transferLeader(id(3));
  assert.deepEqual([all(member.settle()), member.engine.raft.isHandingOver], [["MsgTimeoutNow to 3"], true]);
  assert.deepEqual([propose(member, "a"), member.engine.holdsProposals], [[], true]);
  assert.deepEqual(member.receive(T.MsgProp, { term: 0, entries: [entry(0, 0, "b")] }), []);
  assert.deepEqual(withData(member.receive(T.MsgHeartbeat, { ...THIRD, term: 3 })), [
    "MsgProp to 3: a",
    "MsgProp to 3: b",
  ]);
  assert.equal(member.logger.lines.at(-1), "info: raft.node: 1 changed leader from 1 to 3 at term 3");
});

/** Returns the number of ticks until the leader replicates a proposal, while its followers respond. */
function ticksUntilReplicated(member: LoneEngine): number {
  for (let ticks = 1; ticks < 100; ticks++) {
    const sent = member.pass(100);
    if (withData(sent).length > 0) return ticks;
    member.respond(sent);
  }
  return Number.POSITIVE_INFINITY;
}

test("a transfer ends after an election timeout plus the time to catch up, which a repetition does not renew", () => {
  const member = newLeader({ requestTimeoutMillis: 7000 });
  member.engine.transferLeader(id(3), 550);
  propose(member, "a");
  member.respond(member.pass(100));
  member.engine.transferLeader(id(3), 550);
  assert.equal(ticksUntilReplicated(member), 14);
});

test("a follower forwards a request for a transfer, and keeps its election timeout", () => {
  const member = newFollower();
  member.engine.transferLeader(id(3), 5000);
  assert.deepEqual(all(member.settle()), ["MsgTransferLeader to 2"]);
  assert.deepEqual(all(member.pass(1000)), ["MsgVote to 2", "MsgVote to 3"]);
});

test("a new leader takes requests at once, and holds a membership change until it has applied an entry of its term", () => {
  const member = newLeader({}, []);
  assert.equal(member.engine.proposeMemberChange(change(AddLearnerNode, 4).data), undefined);
  member.settle();
  propose(member, "a");
  assert.equal(member.storage.lastIndex(), 3);
  assert.deepEqual(withData(member.receive(T.MsgAppResp, { index: 2 })), [
    "MsgApp to 2: a",
    "MsgApp to 2: change",
  ]);
  member.receive(T.MsgAppResp, { index: 4 });
  assert.deepEqual(member.engine.confState, confState([1, 2, 3], [4]));
});

test("a new leader holds a forwarded membership change together with the requests of its message", () => {
  const member = newLeader({}, []);
  member.receive(T.MsgProp, { term: 0, entries: [entry(0, 0, "a"), change(AddLearnerNode, 4)] });
  assert.equal(member.storage.lastIndex(), 2);
  assert.deepEqual(withData(member.receive(T.MsgAppResp, { index: 2 })), ["MsgApp to 2: a, change"]);
});

test("an own or forwarded membership change is dropped if another one was applied after its check", () => {
  const member = newLeader();
  member.engine.proposeMemberChange(change(AddLearnerNode, 4).data, 2);
  member.settle();
  member.receive(T.MsgAppResp, { index: 3 });
  member.engine.proposeMemberChange(change(RemoveNode, 3).data, 2);
  assert.deepEqual(member.settle(), []);
  const entries = [change(RemoveNode, 3, 2), entry(0, 0, "a")];
  assert.equal(all(member.receive(T.MsgProp, { term: 0, entries }))[0], "MsgApp to 2: a");
  member.pass(100);
  assert.equal(member.logger.lines.filter((line) => line.includes("dropping a membership change")).length, 2);
});

test("a leader hands over before its own removal, and proposes it to its successor", () => {
  const member = newLeader();
  member.engine.proposeMemberChange(change(RemoveNode, 1).data);
  assert.deepEqual(all(member.settle()), ["MsgTimeoutNow to 2"]);
  assert.deepEqual(withData(member.receive(T.MsgHeartbeat, { term: 3 })), []);
  const first = { term: 3, index: 2, logTerm: 2, entries: [entry(3, 3)], commit: 3 };
  assert.deepEqual(withData(member.receive(T.MsgApp, first)), ["MsgProp to 2: change"]);
});

test("a leader is removed all the same if that transfer fails, or if it has no successor", () => {
  const [failing, last] = [
    newLeader({ requestTimeoutMillis: 7000 }),
    newLeader({ successor: () => undefined }),
  ];
  for (const { engine } of [failing, last]) engine.proposeMemberChange(change(RemoveNode, 1).data);
  failing.settle();
  assert.equal(ticksUntilReplicated(failing), 10);
  assert.deepEqual(all(last.settle()), ["MsgApp to 2: change", "MsgApp to 3: change"]);
});

test("a transfer that finds no successor does not postpone the quorum check", () => {
  const member = newLeader({ successor: () => undefined });
  member.pass(1900);
  member.engine.proposeMemberChange(change(RemoveNode, 1).data);
  member.settle();
  member.pass(100);
  assert.equal(member.engine.isLeader, false);
});

test("a leader is active, and counts its followers, by their responses in this term, role and configuration", () => {
  const confirmed = (fields?: Partial<Message>): LoneEngine => {
    const member = newLeader();
    member.respond(member.pass(100), fields);
    return member;
  };
  const stateOf = ({ engine }: LoneEngine) => [engine.isActive, engine.raft.replication.followers];
  const [silent, deposed, changed] = [confirmed(), confirmed(), confirmed()];
  assert.deepEqual(stateOf(silent), [true, 2]);
  silent.pass(1000);
  assert.deepEqual(stateOf(silent), [false, 2]);
  silent.pass(1);
  deposed.receive(T.MsgHeartbeat, { term: 3 });
  changed.engine.applyConfChange({ version: 1, id: 0n, type: AddLearnerNode, nodeId: id(4), context: EMPTY });
  for (const member of [silent, deposed, changed, confirmed({ term: 1 })])
    assert.deepEqual(stateOf(member), [false, 0]);
});

test("after a pause, a leader holds proposals until a quorum has answered a later heartbeat", () => {
  const member = newLeader();
  const before = member.pass(100);
  member.clock.time += 5000;
  const after = member.pass(0);
  assert.deepEqual([member.events.includes("paused"), member.counters.heartbeatsLate], [true, 2]);
  assert.equal(member.engine.proposeAsLeader(request("a"))?.message, DROPPED);
  assert.deepEqual([propose(member, "b"), member.respond(before)], [[], []]);
  assert.deepEqual(member.receive(T.MsgProp, { term: 0, entries: [entry(0, 0, "c")] }), []);
  assert.deepEqual(withData(member.respond(after.slice(0, 1))), [
    "MsgApp to 2: b",
    "MsgApp to 3: b",
    "MsgApp to 2: c",
    "MsgApp to 3: c",
  ]);
});

test("the only voter takes proposals right after a pause", () => {
  const member = new LoneEngine(ALONE).start();
  member.clock.time += 5000;
  propose(member, "a");
  assert.deepEqual(member.applied, ["a"]);
});

test("an isolated leader steps down after five pauses, and is not in doubt when it is elected again", () => {
  const member = newLeader();
  const leads = Array.from({ length: 5 }, () => {
    member.clock.time += 5000;
    member.pass(0);
    return member.engine.isLeader;
  });
  assert.deepEqual(leads, [true, true, true, true, false]);
  member.pass(1000);
  member.receive(T.MsgVoteResp, { term: 3 });
  assert.equal(member.engine.proposeAsLeader(request("a")), undefined);
});

test("a leader of several voters confirms each read of its own with heartbeats, and a follower's without", () => {
  const member = newLeader();
  const result = member.read();
  const sent = member.settle();
  assert.deepEqual([result, all(sent)], [[], ["MsgHeartbeat to 2", "MsgHeartbeat to 3"]]);
  member.respond(sent.slice(1));
  assert.deepEqual([result, member.engine.canReadNow], [["ready"], false]);
  assert.deepEqual(all(member.receive(T.MsgReadIndex, { term: 0, entries: [entry(0, 0, "id")] })), [
    "MsgReadIndexResp to 2",
  ]);
});

test("a new leader of several voters is proved only by an entry of its term, and must still confirm waiting reads", () => {
  const member = newLeader({ log: backlog(1, 1), hardState: newHardState(1, NONE, 1), applyMillis: 10 }, []);
  const result = member.read();
  member.settle();
  member.engine.inbox.receive(message(T.MsgAppResp, { index: 3 }));
  const proofsAfterTurn = (): number[] => {
    member.clock.turn();
    return [member.engine.appliedIndex, member.events.filter((event) => event.includes("proved")).length];
  };
  assert.deepEqual(proofsAfterTurn(), [2, 0]);
  assert.deepEqual(proofsAfterTurn(), [3, 1]);
  const sent = member.settle();
  assert.deepEqual(result, []);
  member.respond(sent);
  assert.deepEqual(result, ["ready"]);
});

test("a follower is never proved as a leader, and a learner of the only voter asks it for each read index", () => {
  const member = new LoneEngine({ confState: confState([2], [1]) }).start();
  member.receive(T.MsgApp, { index: 1, logTerm: 1, entries: [entry(2, 2)], commit: 2 });
  assert.deepEqual([member.engine.appliedIndex, member.events.join().includes("proved")], [2, false]);
  assert.deepEqual([member.read(), all(member.settle())], [[], ["MsgReadIndex to 2"]]);
});

test("waiting reads are released when the leader becomes the only voter", () => {
  const member = newLeader({ confState: confState([1, 2]) }, [2]);
  member.engine.proposeMemberChange(change(RemoveNode, 2).data);
  const result = member.read();
  member.settle();
  member.receive(T.MsgAppResp, { index: 3 });
  member.pass(100);
  assert.deepEqual(result, ["ready"]);
});

test("the only voter serves no read after it has lost its term, until it has applied an entry of its next one", () => {
  const member = new LoneEngine({ confState: confState([1], [2]) }).start();
  member.receive(T.MsgAppResp, { term: 3 });
  member.isDiskHung = true;
  member.pass(1000);
  member.endFsync();
  const result = member.read();
  member.settle();
  assert.deepEqual([member.engine.isLeader, result], [true, []]);
  member.endFsync();
  assert.deepEqual(result, ["ready"]);
});

/** Begins a read on a follower, and gives it the read index 3. */
function readAtNextEntry(member: LoneEngine): string[] {
  const result = member.read();
  const [{ entries }] = only(T.MsgReadIndex, member.settle()) as [Message];
  member.receive(T.MsgReadIndexResp, { index: 3, entries });
  return result;
}

test("a follower's read waits until its read index is applied, and shows the lag", () => {
  const member = newFollower();
  const result = readAtNextEntry(member);
  member.pass(50);
  assert.deepEqual([result, member.engine.raft.replication.lagMillis], [[], 50]);
  member.receive(T.MsgApp, appending(["a"], 3));
  assert.deepEqual(result, ["ready"]);
});

test("a read goes to each new leader, also if the last one gave it an index that is not committed", () => {
  const member = new LoneEngine().start();
  member.read();
  assert.deepEqual([member.settle(), member.logger.lines.filter((line) => /no leader/.test(line))], [[], []]);
  const requests = (to: LoneEngine, fields?: Partial<Message>): string[] =>
    all(only(T.MsgReadIndex, to.receive(T.MsgHeartbeat, fields)));
  assert.deepEqual(requests(member), ["MsgReadIndex to 2"]);
  assert.deepEqual(requests(member, { ...THIRD, term: 3 }), ["MsgReadIndex to 3"]);
  assert.equal(member.counters.readIndexesFailed, 1);
  const confirmed = newFollower();
  readAtNextEntry(confirmed);
  assert.deepEqual(requests(confirmed, { term: 3 }), ["MsgReadIndex to 2"]);
});

test("a read fails when it times out or the member refuses requests, and not for other conditions", () => {
  const member = newFollower();
  const late = member.read();
  member.conditions.set("degraded", true);
  member.settle();
  member.pass(700);
  const refused = member.read();
  member.conditions.set("outOfMemory", true);
  assert.deepEqual([late, refused], [[errors.timeout.message], [OUT_OF_MEMORY.message]]);
  assert.equal(member.counters.slowReadIndexes, 1);
});

test("a stopped engine fails reads and proposals, and neither sends nor stores nor applies anything", () => {
  for (const member of [newLeader(), new LoneEngine(ALONE).start()]) {
    const { engine } = member;
    engine.proposeAsLeader(request("a"));
    member.events.length = 0;
    engine.stop();
    assert.deepEqual(member.read(), [errors.stopped.message]);
    for (const error of [
      engine.propose(request("b")),
      engine.proposeAsLeader(request("b")),
      engine.proposeMemberChange(EMPTY),
    ])
      assert.equal(error, errors.stopped);
    member.receive(T.MsgHeartbeat, { term: 9 });
    assert.deepEqual([engine.term, engine.raft.applyState, member.clock.pendingTimers], [2, "halted", 0]);
    assert.deepEqual([member.events, member.applied], [[], []]);
  }
});

test("any number of proposals schedule one turn, and a stopped engine passes neither them nor a transfer to raft", () => {
  const { engine, clock } = newLeader();
  const turns: (() => void)[] = [];
  clock.endOfTurn = (turn) => turns.push(turn);
  for (const text of "abc") engine.propose(request(text));
  engine.stop();
  const status = engine.statusJson();
  engine.transferLeader(id(2));
  assert.equal(turns.length, 1);
  turns[0]!();
  assert.equal(engine.statusJson(), status);
});

test("stopping fails the waiting reads, and an fsync that ends afterwards commits nothing", () => {
  const member = newLeader();
  member.isDiskHung = true;
  const result = member.read();
  propose(member, "a");
  member.receive(T.MsgAppResp, { index: 3 });
  member.engine.stop();
  member.endFsync();
  assert.deepEqual([result, member.engine.committedIndex], [[errors.stopped.message], 2]);
});

const snapshot = newSnapshot(9, 2, confState([1, 2, 4]), EMPTY);

test("a snapshot is acknowledged after its installation, which replaces the state and releases reads", () => {
  const member = newFollower();
  const { engine } = member;
  const result = readAtNextEntry(member);
  assert.deepEqual([member.receive(T.MsgSnap, { snapshot }), engine.pendingSnapshotIndex], [[], 9]);
  assert.deepEqual([engine.appliedIndex, result], [2, []]);
  member.installs[0]!();
  assert.deepEqual(all(member.settle()), ["MsgAppResp to 2"]);
  assert.deepEqual([engine.appliedIndex, engine.pendingSnapshotIndex, result], [9, 0, ["ready"]]);
  assert.deepEqual([engine.confState, member.events.includes("restored")], [confState([1, 2, 4]), true]);
});

test("a member that has not started sends nothing, can be stopped, and stores no snapshot", () => {
  const member = new LoneEngine();
  assert.deepEqual(member.receive(T.MsgVote, { index: 1, logTerm: 1 }), []);
  member.engine.stop();
  assert.deepEqual(member.read(), [errors.stopped.message]);
  assert.throws(() => new LoneEngine().receive(T.MsgSnap, { snapshot }), /only a started member/);
});

test("a stopping member takes the index and the history of an installed snapshot, for its last checkpoint", () => {
  const history = { state: { terms: [] }, crc32: () => 0, onFork: () => {} };
  const member = new LoneEngine({ history }).start();
  member.receive(T.MsgSnap, { snapshot });
  member.engine.stop();
  member.installs[0]!();
  assert.deepEqual([member.engine.appliedIndex, member.events.includes("restored")], [9, false]);
  assert.deepEqual(history.state.terms, [{ term: 2, first: 9, mark: 0, checksum: 0 }]);
});

test("a member that needs compacted entries gets a snapshot, with the leader's summary", () => {
  const member = newLeader({}, [2]);
  member.storage.compact(2);
  assert.deepEqual(member.receive(T.MsgHeartbeatResp, THIRD), []);
  assert.deepEqual(member.events, ["snapshot to 3, summary: true"]);
});

test("a candidate sends the history of its applied entries, also if its request has waited for the disk", () => {
  const member = newFollower();
  member.storage.compact(2);
  member.isDiskHung = true;
  member.receive(T.MsgApp, appending(["a"]));
  member.engine.inbox.receive(message(T.MsgTimeoutNow));
  assert.deepEqual(member.settle(), []);
  member.isDiskHung = false;
  assert.deepEqual(decodeSummary(only(T.MsgVote, member.settle())[0]!.logSummary)?.terms, [
    { term: 1, first: 1, mark: 0, checksum: 0 },
    { term: 2, first: 2, mark: 3, checksum: 0 },
  ]);
});

test("a leader that lacks a committed entry is reported, and gets no response", () => {
  const member = newFollower();
  assert.deepEqual(member.receive(T.MsgApp, { term: 3, index: 1, logTerm: 1, entries: [entry(3, 2)] }), []);
  assert.deepEqual([member.events, member.engine.term], [["fork"], 2]);
  assert.notEqual(decodeSummary(member.pass(1000)[0]!.logSummary), undefined);
});

test("while etcd probes, a heartbeat response waits only for a busy disk, and follows the acknowledgement", () => {
  const member = new LoneEngine().start();
  assert.deepEqual(member.receive(T.MsgHeartbeat), [], "the new term is being stored");
  assert.deepEqual(all(member.receive(T.MsgHeartbeat)), ["MsgHeartbeatResp to 2"]);
  member.isDiskHung = true;
  member.receive(T.MsgApp, { index: 1, logTerm: 1, entries: [entry(2, 2)] });
  assert.deepEqual(member.receive(T.MsgHeartbeat), []);
  member.isDiskHung = false;
  assert.deepEqual(all(member.settle()), ["MsgAppResp to 2", "MsgHeartbeatResp to 2"]);
});

test("a member without memory campaigns two timeouts later, and answers no heartbeat once it is cut off", () => {
  const member = newFollower();
  member.memory.isOutOfMemory = true;
  assert.deepEqual(all(member.receive(T.MsgHeartbeat)), ["MsgHeartbeatResp to 2"]);
  member.memory.isCutOff = true;
  assert.deepEqual([member.receive(T.MsgHeartbeat), member.pass(2900)], [[], []]);
  assert.deepEqual(all(member.pass(100)), ["MsgVote to 2", "MsgVote to 3"]);
});

test("a candidate does not campaign again while its vote waits for the disk", () => {
  const member = new LoneEngine({ votes: { stage: () => true, flush: () => {} } }).start();
  member.pass(5000);
  assert.equal(member.engine.term, 2);
});

test("a follower offers early commit unless the feature is off or an fsync takes 20 ms", () => {
  const offerOf = (member: LoneEngine) => member.receive(T.MsgHeartbeat)[0]?.earlyCommitVersion;
  const slow = newFollower();
  slow.isDiskHung = true;
  slow.receive(T.MsgApp, appending(["a"]));
  slow.pass(20);
  assert.deepEqual([newFollower(), newFollower({ earlyCommit: false }), slow].map(offerOf), [1, 0, 0]);
});

for (const [name, earlyCommit, roundTripMillis, text, announced] of [
  ["a put to distant followers", true, 2, PUT, 3],
  ["nothing to near followers", true, 0, PUT, 0],
  ["no request but those that write keys", true, 2, "revoke", 0],
  ["nothing if the feature is off", false, 2, PUT, 0],
] as const)
  test(`a leader announces ${name}`, () => {
    const member = newLeader({ earlyCommit });
    const heartbeats = member.pass(100);
    member.pass(roundTripMillis);
    member.respond(heartbeats, { earlyCommitVersion: 1 });
    propose(member, text);
    assert.equal(member.engine.raft.earlyCommit.announced, announced);
  });

test("a follower that has applied an entry for a second waits three seconds longer for its leader", () => {
  const member = newFollower();
  member.clock.time = 50;
  member.applyMillis = 1000;
  member.receive(T.MsgApp, appending(["a"], 3));
  assert.deepEqual(member.pass(3949), []);
  assert.deepEqual(all(member.pass(1)), ["MsgVote to 2", "MsgVote to 3"]);
});

test("a leader that cannot apply tries a transfer and then steps down, unless it is the only voter", () => {
  const [member, alone] = [newLeader(), new LoneEngine(ALONE).start()];
  for (const each of [member, alone]) {
    each.obstacle = (control) => control.awaitRepair();
    propose(each, "a");
  }
  member.receive(T.MsgAppResp, { index: 3 });
  const events = Array.from({ length: 21 }, (_, tick) => {
    const sent = member.pass(100);
    member.respond(sent);
    if (!member.engine.isLeader) return `${tick + 1}: stepped down`;
    return all(only(T.MsgTimeoutNow, sent)).map((text) => `${tick + 1}: ${text}`);
  });
  assert.deepEqual(events.flat(), ["10: MsgTimeoutNow to 2", "21: stepped down"]);
  alone.pass(2500);
  assert.deepEqual([alone.engine.isLeader, alone.engine.raft.applyState], [true, "awaitingRepair"]);
});

test("a follower that cannot apply asks for no transfer, and continues as soon as a cold value is read", () => {
  const member = newFollower();
  member.obstacle = (control) => control.awaitRepair();
  member.receive(T.MsgApp, appending(["a"], 3));
  member.pass(500);
  member.receive(T.MsgHeartbeat);
  assert.deepEqual(member.pass(900), []);
  const cold = new ColdRead();
  member.obstacle = (control) => control.awaitRead(cold);
  member.pass(50);
  member.receive(T.MsgHeartbeat);
  member.pass(50);
  member.obstacle = undefined;
  cold.finish();
  member.settle();
  assert.deepEqual(member.applied, ["a"]);
});

test("a leader sends heartbeats as soon as it has read the cold entries that a follower lacks", () => {
  const member = newLeader({}, [2]);
  const cold = new ColdRead();
  member.storage.entries = () => {
    throw cold;
  };
  assert.deepEqual(member.receive(T.MsgHeartbeatResp, THIRD), []);
  cold.finish();
  assert.deepEqual(all(member.settle()), ["MsgHeartbeat to 2", "MsgHeartbeat to 3"]);
});

test("a rebuilding member is not reported as at its bound, and requests a transfer if it gets no entries", () => {
  const member = newFollower({ lost: { end: () => ({ term: 2, index: 9 }), voters: ids(1, 2, 3) } });
  member.isDiskHung = true;
  member.receive(T.MsgApp, appending(["a"], 3));
  assert.deepEqual([member.applied, member.engine.raft.replication.isAtBound], [[], false]);
  const sent = Array.from({ length: 20 }, () => {
    member.receive(T.MsgHeartbeat, { commit: 9 });
    return member.pass(100);
  });
  assert.deepEqual(all(sent.flat()), ["MsgTransferLeader to 2"]);
});
