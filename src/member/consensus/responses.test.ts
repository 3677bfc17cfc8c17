// Goal: a follower counts as distant only while it responds, and never quickly. Method: heartbeats on a manual clock.
import assert from "node:assert/strict";
import { test } from "node:test";
import { MessageType, newMessage } from "../../core/raft/message.ts";
import { confState, id } from "../../core/raft/testing/lone-node.ts";
import { Responses } from "./responses.ts";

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
