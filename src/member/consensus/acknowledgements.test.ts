// Goal: a repeated acknowledgement is delayed, replaced by a newer one, and never lost if the leader needs it. Method:
// the class alone, on a simulated clock.
import assert from "node:assert/strict";
import { test } from "node:test";
import { memberId } from "../../base/brand.ts";
import { type Message, MessageType, newMessage } from "../../core/raft/message.ts";
import { SimClock } from "../../sim/clock.ts";
import { Acknowledgements } from "./acknowledgements.ts";

function response(index: number, change: Partial<Message> = {}): Message {
  return { ...newMessage(MessageType.MsgAppResp, memberId(1n)), term: 2, index, ...change };
}

function acknowledgements(): {
  clock: SimClock;
  late: number[];
  shouldSendNow: (message: Message) => boolean;
} {
  const clock = new SimClock();
  const late: number[] = [];
  const all = new Acknowledgements(clock, (message) => late.push(message.index));
  return { clock, late, shouldSendNow: (message) => all.shouldSendNow(message) };
}

test("a repeated acknowledgement is delayed, and sent when no newer one follows", () => {
  const { clock, late, shouldSendNow } = acknowledgements();
  assert.equal(shouldSendNow(response(5)), true);
  assert.equal(shouldSendNow(response(5)), false);
  assert.equal(shouldSendNow(response(5)), false);
  assert.deepEqual(late, []);
  clock.step();
  assert.deepEqual(late, [5]);
  assert.equal(shouldSendNow(response(5)), false);
  clock.step();
  assert.deepEqual(late, [5, 5]);
});

test("a newer acknowledgement replaces the delayed one", () => {
  const { clock, late, shouldSendNow } = acknowledgements();
  shouldSendNow(response(5));
  assert.equal(shouldSendNow(response(5)), false);
  assert.equal(shouldSendNow(response(6)), true);
  clock.step();
  assert.deepEqual(late, []);
});

test("an acknowledgement for another leader, another term or after a rejection is sent immediately", () => {
  const { shouldSendNow } = acknowledgements();
  shouldSendNow(response(5));
  assert.equal(shouldSendNow(response(5, { to: memberId(3n) })), true);
  assert.equal(shouldSendNow(response(5, { to: memberId(3n), term: 3 })), true);
  assert.equal(shouldSendNow(response(5, { to: memberId(3n), term: 3, reject: true })), true);
  assert.equal(shouldSendNow(response(5, { to: memberId(3n), term: 3 })), true);
  assert.equal(shouldSendNow(newMessage(MessageType.MsgHeartbeatResp, memberId(3n))), true);
});

test("while entries keep arriving, only the last repeated acknowledgement is sent", () => {
  const { clock, late, shouldSendNow } = acknowledgements();
  for (let index = 5; index <= 9; index++) {
    shouldSendNow(response(index));
    shouldSendNow(response(index));
    if (index > 5) clock.step();
  }
  assert.deepEqual(late, []);
  clock.step();
  assert.deepEqual(late, [9]);
});

test("only the repeated response to the announcement of its commit is dropped", () => {
  const isAnswered = (append: Partial<Message>, committedIndex: number, acknowledged = 5): boolean => {
    const clock = new SimClock();
    const all = new Acknowledgements(clock, () => {});
    const announcement = response(5, { type: MessageType.MsgApp, commit: 5 });
    all.shouldSendNow(response(acknowledged));
    all.received(announcement, 4);
    all.received({ ...announcement, ...append }, committedIndex);
    return all.shouldSendNow(response(5)) || clock.step();
  };
  assert.equal(isAnswered({}, 4), false);
  assert.equal(isAnswered({}, 4, 4), true, "it is the first acknowledgement");
  assert.equal(isAnswered({}, 5), true, "the leader asks again");
  assert.equal(isAnswered({ commit: 4 }, 3), true, "a write may be waiting");
  assert.equal(isAnswered({ commit: 6 }, 4), true, "the follower is behind");
});
