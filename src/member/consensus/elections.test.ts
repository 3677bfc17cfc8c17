// Goal: with pre-vote, a new leader is elected within one and a half election timeouts, for any timeout. Without
// pre-vote, election timing is the same as in etcd until campaigns fail repeatedly.
import assert from "node:assert/strict";
import { test } from "node:test";
import { utf8ToBytes } from "../../base/bytes.ts";
import { configProblem } from "../../core/raft/config.ts";
import { MessageType, newMessage } from "../../core/raft/message.ts";
import type { RawNode } from "../../core/raft/raw-node.ts";
import { id, LoneNode } from "../../core/raft/testing/lone-node.ts";
import { SimClock } from "../../sim/clock.ts";
import { ElectionTimer, elections } from "./elections.ts";
import { manualClock, message } from "./testing/fixtures.ts";

test("elections start one tick after the election timeout, and are spread over half a timeout", () => {
  assert.deepEqual(elections(10, true).electionDelay, { from: 1, below: 6 });
  for (let ticks = 2; ticks < 100; ticks++) {
    const { electionDelay } = elections(ticks, true);
    assert.ok(electionDelay!.below > electionDelay!.from);
    assert.ok(electionDelay!.below - 1 <= Math.ceil(ticks / 2));
  }
});

test("without pre-vote, where a candidate disturbs a leader, a member waits as long as in etcd", () => {
  assert.deepEqual(elections(10, false), {
    electionTick: 10,
    heartbeatTick: 1,
    checkQuorum: true,
    preVote: false,
  });
});

test("raft accepts the election settings", () => {
  const rest = { id: 1n, maxInflightMsgs: 1, maxSizePerMsg: 1 } as never;
  assert.equal(configProblem({ ...(rest as object), ...elections(10, true) } as never), undefined);
});

test("without pre-vote, each answered campaign adds a timeout, until there is a leader, a member connects or etcd campaigns", () => {
  const node = new LoneNode(1, { voters: [1, 2, 3, 4, 5], random: () => 0 });
  const timing = {
    clock: new SimClock(),
    electionTicks: 10,
    heartbeatMillis: 100,
    random: () => 0,
    preVote: false,
  };
  const timer = new ElectionTimer(node.raw, { isStoringVote: false }, timing);
  const receive = (type: MessageType, from: number): void => {
    const message = { ...newMessage(type, id(1)), from: id(from), term: node.raw.term, reject: true };
    if (timer.admits(message)) node.raw.step(message);
  };
  /** Returns the timeouts before each of the next campaigns, which `voters` reject. */
  const campaigns = (length: number, voters = [2, 3]): number[] =>
    Array.from({ length }, () => {
      let ticks = 0;
      for (const { term } = node.raw; node.raw.term === term; ticks++) timer.tick();
      for (const voter of voters) receive(MessageType.MsgVoteResp, voter);
      return ticks / 10;
    });
  assert.deepEqual(campaigns(3, []), [1, 1, 1]);
  assert.deepEqual(campaigns(10), [1, 1, 2, 3, 4, 5, 6, 7, 8, 8]);
  timer.connected(id(2));
  assert.deepEqual(campaigns(3), [1, 1, 2]);
  for (const type of [MessageType.MsgApp, MessageType.MsgHeartbeat]) receive(type, 2);
  assert.deepEqual(campaigns(3), [1, 1, 2]);
  timer.admits(message(MessageType.MsgVote, { logSummary: Uint8Array.of(1) }));
  assert.deepEqual(campaigns(1), [3]);
  timer.admits(message(MessageType.MsgVote));
  assert.deepEqual(campaigns(3), [1, 1, 2], "etcd's request has no log summary");
});

/** The timer of a member in term 2 that has no leader. */
function fixture(preVote = true) {
  const calls: string[] = [];
  const log = { retryUnreadable: (): void => void calls.push("retry") } as RawNode["log"];
  const node = { term: 2, lead: id(0), log, tick: (): void => void calls.push("tick") };
  const [clock, disk] = [manualClock(5000), { isStoringVote: false }];
  const timing = { clock, electionTicks: 10, heartbeatMillis: 100, random: () => 0, preVote };
  return { timer: new ElectionTimer(node as RawNode, disk, timing), node, disk, clock, calls };
}

test("a transfer is under way for one election timeout after its MsgTimeoutNow or its request for votes", () => {
  const context = utf8ToBytes("CampaignTransfer");
  for (const [received, isTransfer] of [
    [message(MessageType.MsgTimeoutNow), true],
    [message(MessageType.MsgVote, { term: 3, context }), true],
    [message(MessageType.MsgTimeoutNow, { term: 1 }), false],
    [message(MessageType.MsgVote, { term: 3 }), false],
    [message(MessageType.MsgHeartbeat, { context }), false],
  ] as const) {
    const { timer, clock } = fixture();
    timer.admits(received);
    clock.time += 999;
    assert.equal(timer.isTransferUnderWay, isTransfer);
    clock.time += 1;
    assert.equal(timer.isTransferUnderWay, false);
  }
});

test("while its vote waits for the disk, a member ignores pre-votes, and stops its timer unless it has a leader", () => {
  const { timer, node, disk, calls } = fixture();
  const admitted = (): boolean[] =>
    [MessageType.MsgPreVote, MessageType.MsgVote].map((type) => timer.admits(message(type)));
  assert.deepEqual(admitted(), [true, true]);
  disk.isStoringVote = true;
  assert.deepEqual(admitted(), [false, true]);
  timer.tick();
  node.lead = id(2);
  timer.tick();
  assert.deepEqual(calls, ["retry", "tick"]);
});

test("only responses to votes slow the timer down, once for each term, and only without pre-vote", () => {
  for (const [preVote, type, terms, expected] of [
    [false, MessageType.MsgVoteResp, [2, 2, 3, 3], ["retry", "tick"]],
    [false, MessageType.MsgVote, [2, 3], ["tick", "tick"]],
    [true, MessageType.MsgVoteResp, [2, 3], ["tick", "tick"]],
  ] as const) {
    const { timer, calls } = fixture(preVote);
    for (const term of terms) timer.admits(message(type, { term }));
    timer.tick();
    timer.tick();
    assert.deepEqual(calls, expected);
  }
});

test("a follower votes for its own leader's next term, even if an old append follows the pre-vote", () => {
  const node = new LoneNode(1, { voters: [1, 2, 3], ...elections(10, true) });
  const timing = {
    clock: new SimClock(),
    electionTicks: 10,
    heartbeatMillis: 100,
    random: () => 0,
    preVote: true,
  };
  const timer = new ElectionTimer(node.raw, { isStoringVote: false }, timing);
  const receive = (type: MessageType, from: number, term: number): void => {
    const message = {
      ...newMessage(type, id(1)),
      from: id(from),
      term,
      logTerm: type === MessageType.MsgApp ? 0 : 2,
    };
    if (timer.admits(message)) node.raw.step(message);
  };
  receive(MessageType.MsgApp, 2, 2);
  receive(MessageType.MsgVote, 3, 3);
  assert.deepEqual([node.raw.lead, node.raw.term], [id(2), 2], "another member cannot depose the leader");
  receive(MessageType.MsgPreVote, 2, 3);
  assert.equal(node.raw.lead, id(0));
  receive(MessageType.MsgApp, 2, 2);
  receive(MessageType.MsgVote, 2, 3);
  assert.equal(node.raw.term, 3);
});
