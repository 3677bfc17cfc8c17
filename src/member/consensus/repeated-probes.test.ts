// Goal: heartbeat responses wait for the disk exactly while an etcd leader probes.
import assert from "node:assert/strict";
import { test } from "node:test";
import { type Message, MessageType as T } from "../../core/raft/message.ts";
import { RepeatedProbes } from "./repeated-probes.ts";
import { entry, message } from "./testing/fixtures.ts";

const append = (index: number, fields: Partial<Message> = {}): Message =>
  message(T.MsgApp, { index, entries: [entry(2, index + 1)], ...fields });
const response = (fields: Partial<Message> = {}): Message => message(T.MsgAppResp, { index: 6, ...fields });
const logSummary = Uint8Array.of(1);
const REPLICATING = [append(5), response()];

/** Each MsgAppResp is one that leaves, and every other message arrives. */
function after(messages: readonly Message[]): RepeatedProbes {
  const probes = new RepeatedProbes();
  for (const each of messages) {
    if (each.type === T.MsgAppResp) probes.releasedBy(each);
    else probes.received(each);
  }
  return probes;
}

for (const [when, messages, isHeld] of [
  ["before any leader", [], false],
  ["after the first MsgApp of a term", [append(5)], true],
  ["after the first heartbeat of a term", [...REPLICATING, message(T.MsgHeartbeat, { term: 3 })], true],
  ["after a candidate's message", [...REPLICATING, message(T.MsgVote, { term: 3 })], false],
  ["after an acknowledgement", REPLICATING, false],
  ["after a rejection", [...REPLICATING, response({ reject: true })], true],
  ["after an acknowledgement of an earlier term", [append(5), response({ term: 1 })], true],
  ["after the response to a stale leader", [append(5), response({ index: 0 })], true],
  ["while new entries arrive", [...REPLICATING, append(6), append(7)], false],
  ["when entries are repeated", [...REPLICATING, append(6), append(6)], true],
  ["when an empty MsgApp is repeated", [...REPLICATING, append(5, { entries: [] })], false],
  ["when a stale leader repeats entries", [...REPLICATING, append(5, { term: 1 })], false],
  ["after a snapshot", [...REPLICATING, message(T.MsgSnap)], true],
  ["under a Cairn leader", [append(5, { logSummary }), append(5)], false],
  ["when etcd succeeds a Cairn leader", [append(5, { logSummary }), append(6, { term: 3 })], true],
] as const)
  test(`a heartbeat response ${isHeld ? "waits" : "does not wait"} for the disk ${when}`, () => {
    assert.equal(after(messages).holds(message(T.MsgHeartbeatResp)), isHeld);
  });

test("only the newest heartbeat response is held, and it follows the next MsgAppResp once", () => {
  const probes = after([append(5)]);
  const newest = message(T.MsgHeartbeatResp, { context: Uint8Array.of(2) });
  probes.holds(message(T.MsgHeartbeatResp));
  probes.holds(newest);
  assert.equal(probes.holds(message(T.MsgProp)), false);
  assert.equal(probes.releasedBy(response({ type: T.MsgStorageAppendResp })), undefined);
  assert.equal(probes.releasedBy(response()), newest);
  assert.equal(probes.releasedBy(response()), undefined);
});
