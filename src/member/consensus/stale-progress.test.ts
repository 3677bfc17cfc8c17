// Goal: a rebuilding member requests a new term only if its leader keeps committing entries that it does not resend.
// Method: a follower with two entries, whose leader the test plays.
import assert from "node:assert/strict";
import { test } from "node:test";
import { type Message, MessageType as T } from "../../core/raft/message.ts";
import { ids, LoneNode, logOf } from "../../core/raft/testing/lone-node.ts";
import { StaleProgress } from "./stale-progress.ts";
import { message, RecordingLogger } from "./testing/fixtures.ts";

const STALE = message(T.MsgHeartbeat, { commit: 3 });

/** Receives one message, or none, before each tick. Returns what the member has requested, and in which tick. */
function requestsAfter(
  messages: readonly (Message | undefined)[],
  logger = new RecordingLogger(),
): readonly string[] {
  const node = new LoneNode(1, { voters: [1, 2, 3, 4], log: logOf(1, 2) });
  node.step(T.MsgHeartbeat, 2, { term: 2 });
  const progress = new StaleProgress(node.raw, ids(1, 2, 3, 4), { electionTicks: 3, logger });
  return messages.flatMap((each, at) => {
    if (each !== undefined) progress.received(each);
    const { term } = node.raw;
    progress.tick();
    if (node.raw.term > term) return `${at + 1}: term ${node.raw.term}`;
    return node.pump().map(({ from }) => `${at + 1}: transfer to ${from}`);
  });
}

const times = (length: number, each?: Message): (Message | undefined)[] => Array.from({ length }, () => each);

test("every two election timeouts it requests a transfer to the next other voter, and finally a new term", () => {
  const logger = new RecordingLogger();
  assert.deepEqual(requestsAfter(times(30, STALE), logger), [
    "6: transfer to 3",
    "12: transfer to 4",
    "18: term 3",
  ]);
  assert.deepEqual(
    logger.fields,
    ["leadership transfer to 3", "leadership transfer to 4", "election"].map((by) => ({
      "current-leader-member-id": "2",
      by,
    })),
  );
});

test("only ticks count in which the current leader's heartbeat has committed a missing entry", () => {
  for (const other of [undefined, { ...STALE, term: 1 }, { ...STALE, type: T.MsgApp }])
    assert.deepEqual(requestsAfter([other, STALE, ...times(10, other), ...times(5, STALE)]), [
      "17: transfer to 3",
    ]);
});

test("a heartbeat that commits no missing entry restarts the wait", () => {
  const messages = [...times(5, STALE), { ...STALE, commit: 2 }, ...times(6, STALE)];
  assert.deepEqual(requestsAfter(messages), ["12: transfer to 3"]);
});
