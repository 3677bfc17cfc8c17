// Goal: a response counts from when its heartbeat was sent, and a follower is distant only while it responds, and never
// quickly. Method: heartbeats on a manual clock.
import assert from "node:assert/strict";
import { test } from "node:test";
import { type Message, MessageType, newMessage } from "../../core/raft/message.ts";
import { confState, id, ids } from "../../core/raft/testing/lone-node.ts";
import { Responses } from "./responses.ts";
import { manualClock, message } from "./testing/fixtures.ts";

test("one quick response makes a follower near for a while, and a silent one is not distant", () => {
  let now = 1000.9;
  const responses = new Responses(id(1), { now: () => now });
  const isDistantAfter = (heartbeats: number, roundTripMillis?: number): boolean => {
    for (let i = 0; i < heartbeats; i++) {
      now += 100;
      responses.tick();
      const heartbeat = newMessage(MessageType.MsgHeartbeat, id(2));
      responses.stamp(heartbeat);
      if (roundTripMillis === undefined) continue;
      now += roundTripMillis;
      responses.received(
        { ...heartbeat, type: MessageType.MsgHeartbeatResp, from: id(2) },
        confState([1, 2, 3]),
      );
    }
    return responses.isDistant(id(2));
  };
  assert.equal(isDistantAfter(1, 2), true);
  assert.equal(isDistantAfter(1, 0.3), false);
  assert.equal(isDistantAfter(29, 2), false);
  assert.equal(isDistantAfter(1, 2), true);
  assert.equal(isDistantAfter(3), false);
});

/** A leader, member 1, whose clock shows 1000. */
function leader(configuration = confState([1, 2, 3])) {
  const clock = manualClock(1000);
  const responses = new Responses(id(1), clock);
  /** Sends a heartbeat, and returns its response. */
  const beat = (to: number, context: Uint8Array = new Uint8Array()): Message => {
    const heartbeat = message(MessageType.MsgHeartbeat, { to: id(to), context });
    responses.stamp(heartbeat);
    return message(MessageType.MsgHeartbeatResp, { from: id(to), context: heartbeat.context });
  };
  const receive = (response: Message): Message => responses.received(response, configuration);
  const tick = (): void => {
    clock.time += 100;
    responses.tick();
  };
  return { clock, responses, beat, receive, tick };
}

const NEVER = Number.NEGATIVE_INFINITY;

test("one heartbeat per tick and follower carries the time, in six bytes that raft never sees", () => {
  const { clock, beat, receive, tick } = leader();
  const sequence = Uint8Array.of(9, 0, 0, 0, 0, 0, 0, 0);
  clock.time = 0x01_0203_0405 + 0.5;
  const first = beat(2, sequence);
  assert.deepEqual([...first.context], [...sequence, 5, 4, 3, 2, 1, 0]);
  const second = beat(2, sequence);
  assert.deepEqual([second.context, receive(second).context], [sequence, sequence]);
  assert.deepEqual(receive(first).context, sequence);
  assert.equal(beat(3).context.length, 6);
  tick();
  const third = beat(2);
  assert.deepEqual([third.context.length, receive(third).context.length], [6, 0]);
  assert.equal(receive({ ...third, type: MessageType.MsgVote }).context.length, 6);
});

for (const [name, configuration, times] of [
  ["two voters", confState([1, 2]), [1000, 1000, 1000, 1000]],
  ["three voters and learners", confState([1, 2, 3], [4, 5]), [1000, 1100, 1100, 1100]],
  ["four voters", confState([1, 2, 3, 4]), [NEVER, 1000, 1100, 1100]],
  ["five voters", confState([3, 1, 5, 2, 4]), [NEVER, 1000, 1100, 1200]],
  ["three voters without the leader", confState([2, 3, 4]), [NEVER, 1000, 1100, 1100]],
  [
    "a joint configuration",
    { ...confState([1, 2, 3]), votersOutgoing: ids(1, 4, 5) },
    [NEVER, NEVER, 1100, 1100],
  ],
] as const)
  test(`with ${name}, the leadership is confirmed as of the sending of the newest heartbeat that a quorum has answered`, () => {
    const { responses, beat, receive, tick } = leader(configuration);
    const confirmed = [2, 3, 4, 5].map((follower) => {
      const response = beat(follower);
      tick();
      receive(response);
      return responses.confirmedAt;
    });
    assert.deepEqual(confirmed, times);
  });

test("an overtaken response, a time in the future, and a response from before a reset confirm nothing", () => {
  const { clock, responses, beat, receive, tick } = leader();
  const old = beat(2);
  tick();
  const newer = beat(2);
  clock.time--;
  receive(newer);
  assert.equal(responses.confirmedAt, NEVER);
  clock.time++;
  receive(newer);
  receive(old);
  assert.deepEqual([responses.confirmedAt, responses.countRecent(ids(2), 0)], [1100, 1]);
  responses.reset();
  receive(newer);
  assert.equal(responses.confirmedAt, NEVER);
});

test("a follower is recent if it has answered a heartbeat that was sent within the given time", () => {
  const { responses, beat, receive, tick } = leader();
  const response = beat(2);
  beat(3);
  tick();
  receive(response);
  assert.deepEqual(
    [100, 99].map((millis) => responses.countRecent(ids(1, 2, 3), millis)),
    [1, 0],
  );
});

test("a round trip of a millisecond is distant for three ticks, and a late or repeated response changes nothing", () => {
  const { clock, responses, beat, receive, tick } = leader();
  assert.equal(responses.isDistant(id(2)), false);
  const response = beat(2);
  assert.equal(responses.isDistant(id(2)), false);
  clock.time++;
  const distant = Array.from({ length: 4 }, () => {
    receive(response);
    const isDistant = responses.isDistant(id(2));
    tick();
    return isDistant;
  });
  assert.deepEqual(distant, [true, true, true, false]);
  const late = beat(2);
  tick();
  beat(2);
  receive(late);
  assert.equal(responses.isDistant(id(2)), true);
});

test("voters are ordered by the arrival of their newest acknowledgements, without repetitions and rejections", () => {
  const { responses, receive } = leader(confState([1, 2, 3], [4]));
  const arrivalsAfter = (from: number, index: number, fields?: Partial<Message>): unknown[] => {
    receive(message(MessageType.MsgAppResp, { from: id(from), index, ...fields }));
    return ids(2, 3, 4).map((each) => responses.arrivalOf(each));
  };
  assert.deepEqual(arrivalsAfter(3, 5), [undefined, 1, undefined]);
  assert.deepEqual(arrivalsAfter(2, 5), [2, 1, undefined]);
  assert.deepEqual(arrivalsAfter(3, 5), [2, 1, undefined]);
  assert.deepEqual(arrivalsAfter(3, 6, { reject: true }), [2, 1, undefined]);
  assert.deepEqual(arrivalsAfter(3, 6, { type: MessageType.MsgVote }), [2, 1, undefined]);
  assert.deepEqual(arrivalsAfter(4, 6), [2, 1, undefined]);
  assert.deepEqual(arrivalsAfter(3, 6), [2, 3, undefined]);
});
