// Goal: a repeated acknowledgement is delayed, replaced by a newer one, and never lost if the leader needs it. Method:
// the class alone, on a simulated clock.
import assert from "node:assert/strict";
import { test } from "node:test";
import { memberId } from "../../base/brand.ts";
import { EMPTY_SNAPSHOT, type Message, MessageType, newMessage } from "../../core/raft/message.ts";
import { SimClock } from "../../sim/clock.ts";
import { Acknowledgements, covers } from "./acknowledgements.ts";
import { entry } from "./testing/fixtures.ts";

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

test("repetitions share one timer of 40 ms", () => {
  const { clock, late, shouldSendNow } = acknowledgements();
  for (let count = 0; count < 4; count++) shouldSendNow(response(5));
  clock.step();
  assert.deepEqual([clock.now(), late, clock.step()], [40, [5], false]);
});

test("another kind of response passes, and leaves the delayed acknowledgement waiting", () => {
  const { clock, late, shouldSendNow } = acknowledgements();
  shouldSendNow(response(5));
  shouldSendNow(response(5));
  assert.equal(shouldSendNow(response(5, { type: MessageType.MsgPreVoteResp })), true);
  clock.step();
  assert.deepEqual(late, [5]);
});

const FLUSH = { commit: 4, leaderFlushed: 5 };
const COMMIT = { commit: 5 };

// The follower has acknowledged entry 5, and committed it early.
for (const [name, appends, isAnswered] of [
  ["the announcement of the leader's flush", [FLUSH], false],
  ["the commit notice after that announcement", [FLUSH, COMMIT], false],
  ["that notice after an unrelated MsgApp", [FLUSH, { commit: 4 }, COMMIT], false],
  ["the repetition of that notice", [FLUSH, COMMIT, COMMIT], true],
  ["an announcement with entries", [{ ...FLUSH, entries: [entry(2, 6)] }], true],
  ["an announcement before a heartbeat", [FLUSH, { type: MessageType.MsgHeartbeat }], false],
] as const)
  test(`${name} ${isAnswered ? "gets a delayed" : "needs no"} response`, () => {
    const clock = new SimClock();
    const all = new Acknowledgements(clock, () => {});
    all.shouldSendNow(response(5));
    for (const append of appends) all.received(response(5, { type: MessageType.MsgApp, ...append }), 5);
    assert.deepEqual([all.shouldSendNow(response(5)), clock.step()], [false, isAnswered]);
  });

test("a response covers only an acknowledgement of the same kind, receiver and term, up to its own index", () => {
  const stored = { type: MessageType.MsgStorageAppendResp };
  const vote = { type: MessageType.MsgVoteResp };
  for (const [next, last, expected] of [
    [{}, {}, true],
    [{ index: 6 }, {}, true],
    [stored, stored, true],
    [{ index: 4 }, {}, false],
    [stored, {}, false],
    [vote, vote, false],
    [{ to: memberId(3n) }, {}, false],
    [{ term: 3 }, {}, false],
    [{ reject: true }, {}, false],
    [{}, { reject: true }, false],
    [stored, { ...stored, snapshot: EMPTY_SNAPSHOT }, false],
  ] as const)
    assert.equal(covers(response(5, next), response(5, last)), expected);
});
