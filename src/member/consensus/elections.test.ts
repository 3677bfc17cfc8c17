// Goal: with pre-vote, a new leader is elected within one and a half election timeouts, for any timeout. Without
// pre-vote, election timing is the same as in etcd until campaigns fail repeatedly.
import assert from "node:assert/strict";
import { test } from "node:test";
import { configProblem } from "../../core/raft/config.ts";
import { MessageType, newMessage } from "../../core/raft/message.ts";
import { id, LoneNode } from "../../core/raft/testing/lone-node.ts";
import { SimClock } from "../../sim/clock.ts";
import { ElectionTimer, elections } from "./elections.ts";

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

test("without pre-vote, each answered campaign adds a timeout, until there is a leader or a member connects", () => {
  const node = new LoneNode(1, { voters: [1, 2, 3, 4, 5], random: () => 0 });
  const timing = { clock: new SimClock(), electionTicks: 10, heartbeatMillis: 100, preVote: false };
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
  timer.endBackoff();
  assert.deepEqual(campaigns(3), [1, 1, 2]);
  for (const type of [MessageType.MsgApp, MessageType.MsgHeartbeat]) receive(type, 2);
  assert.deepEqual(campaigns(3), [1, 1, 2]);
});
