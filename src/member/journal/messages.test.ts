// Goal: replicas of two versions understand each other. Method: each kind of message is compared with the fields of
// Raft's message that have always carried it, in both directions.
import assert from "node:assert/strict";
import { test } from "node:test";
import { memberId } from "../../base/brand.ts";
import { EntryType, type Message, MessageType, newEntry, newMessage } from "../../core/raft/message.ts";
import { decodeEnvelope, encodeEnvelope, type JournalMessage } from "./messages.ts";
import { decodeRow } from "./row.ts";

const [from, to] = [memberId(1n), memberId(2n)];
const bytes = Uint8Array.of(9, 0, 0, 0, 0, 0, 0, 0);
const entry = newEntry(0, 0, EntryType.ConfChange, bytes);
const row = decodeRow({ seq: 7, epoch: 8, hash: new Uint8Array(32).fill(1), body: new Uint8Array(48) })!;

const FIELDS: readonly [JournalMessage, MessageType, Partial<Message>][] = [
  [
    { kind: "row", row },
    MessageType.MsgHeartbeat,
    { context: row.hash, entries: [newEntry(8, 7, EntryType.Normal, row.body)] },
  ],
  [{ kind: "proposals", proposals: [entry] }, MessageType.MsgProp, { entries: [entry] }],
  [
    { kind: "registration", proposal: entry, appliedIndex: 7 },
    MessageType.MsgHeartbeatResp,
    { index: 7, entries: [entry] },
  ],
  [{ kind: "read", round: bytes }, MessageType.MsgReadIndex, { context: bytes }],
  [
    { kind: "read response", round: bytes, readIndex: 7 },
    MessageType.MsgReadIndexResp,
    { context: bytes, index: 7 },
  ],
  [{ kind: "question", askedAt: 7, nextSeq: 8 }, MessageType.MsgPreVote, { index: 7, commit: 8 }],
  [
    { kind: "position", position: { seq: 8, hash: 9n }, askedAt: 7, hasNextRow: true, isBlind: false },
    MessageType.MsgPreVoteResp,
    { index: 7, commit: 8, context: bytes, reject: true },
  ],
  [
    { kind: "position", position: undefined, askedAt: 7, hasNextRow: false, isBlind: true },
    MessageType.MsgVoteResp,
    { index: 7 },
  ],
];

test("each kind of message keeps its fields on the wire", () => {
  for (const [message, type, fields] of FIELDS) {
    const envelope = { from, to, epoch: 3, generation: 4, mark: 5n, receiverMark: 6, message };
    const wire = {
      ...newMessage(type, to),
      from,
      term: 3,
      logTerm: 4,
      vote: memberId(5n),
      rejectHint: 6,
      ...fields,
    };
    assert.deepEqual(encodeEnvelope(envelope), wire);
    assert.deepEqual(decodeEnvelope(wire), envelope);
  }
});
