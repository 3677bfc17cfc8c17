// Goal: a follower acknowledges and commits only what it shares with its leader, whatever else its log contains. Random
// faults seldom bring a late message to a follower whose last entries conflict. Method: every pair of short logs, with
// every commit index and every append or snapshot that the leader could send.
import assert from "node:assert/strict";
import { test } from "node:test";
import { EMPTY } from "../../base/bytes.ts";
import { type Message, MessageType, newSnapshot } from "./message.ts";
import { confState, LoneNode, logOf } from "./testing/lone-node.ts";

const VOTERS = [1, 2, 3];
const LAST_TERM = 3;
const ENTRIES_MAX = 3;

/** A log, as the terms of its entries. */
type Terms = readonly number[];
type Sent = Partial<Message> & Pick<Message, "type">;

function* logsFrom(terms: Terms): Generator<Terms> {
  yield terms;
  if (terms.length === ENTRIES_MAX) return;
  for (let term = terms.at(-1) ?? 1; term <= LAST_TERM; term++) yield* logsFrom([...terms, term]);
}

function sharedLength(one: Terms, other: Terms): number {
  const at = one.findIndex((term, i) => term !== other[i]);
  return at < 0 ? one.length : at;
}

/** Each message comes with the index at which it ends. */
function* messagesOf(leader: Terms): Generator<[Sent, number]> {
  const entries = logOf(...leader);
  for (let index = 0; index <= leader.length; index++) {
    const logTerm = leader[index - 1] ?? 0;
    const append = { type: MessageType.MsgApp, index, logTerm, commit: leader.length };
    for (let end = index; end <= leader.length; end++)
      yield [{ ...append, entries: entries.slice(index, end) }, end];
    const snapshot = newSnapshot(index, logTerm, confState(VOTERS), EMPTY);
    if (index > 0) yield [{ type: MessageType.MsgSnap, snapshot }, index];
  }
}

function checkResponse(own: Terms, commit: number, leader: Terms, sent: Sent, end: number): void {
  const node = new LoneNode(1, { voters: VOTERS, log: logOf(...own), commit });
  const [response] = node.step(sent.type, 2, { ...sent, term: LAST_TERM + 1 });
  const compacted = node.storage.firstIndex() - 1;
  const stored = [...leader.slice(0, compacted), ...node.describeTerms()];
  const shared = sharedLength(own, leader);
  const what = `log [${own}] with commit ${commit}, leader [${leader}], message ${sent.type} from ${sent.index} to ${end}`;
  assert.equal(response!.reject, (sent.index ?? 0) > shared, what);
  const acknowledged = response!.reject ? commit : response!.index;
  assert.ok(sharedLength(stored, leader) >= Math.max(acknowledged, shared), `entries are missing: ${what}`);
  const { committed } = node.raw.log;
  assert.ok(commit <= committed && committed <= acknowledged, `commit index ${committed}: ${what}`);
}

test("a follower acknowledges and commits only its leader's entries, and drops none of them", () => {
  const logs = [...logsFrom([])];
  for (const leader of logs)
    for (const own of logs) {
      const shared = sharedLength(own, leader);
      // Two logs that have diverged never agree on a later entry.
      if (own.some((term, i) => i >= shared && term === leader[i])) continue;
      for (let commit = 0; commit <= shared; commit++)
        for (const [sent, end] of messagesOf(leader)) checkResponse(own, commit, leader, sent, end);
    }
});
