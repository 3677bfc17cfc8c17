// Goal: messages are the same after conversion to the wire form and back, and malformed ones are rejected. Method:
// encode and decode with the raftpb codec.
import assert from "node:assert/strict";
import { test } from "node:test";
import { utf8ToBytes } from "../../base/bytes.ts";
import * as raftpb from "../../wire/generated/raftpb.ts";
import {
  EntryType,
  isEmptySnapshot,
  type Message,
  MessageType,
  newEntry,
  newMessage,
  newSnapshot,
} from "./message.ts";
import { confState, id } from "./testing/lone-node.ts";
import { messageFromWire, messageToWire } from "./wire-message.ts";

function full(): Message {
  return {
    type: MessageType.MsgApp,
    to: id(2),
    from: id(1),
    term: 7,
    logTerm: 6,
    index: 2 ** 40,
    entries: [
      newEntry(6, 11, EntryType.Normal, utf8ToBytes("x")),
      newEntry(7, 12, EntryType.ConfChangeV2, utf8ToBytes("")),
    ],
    commit: 10,
    vote: id(3),
    snapshot: newSnapshot(
      9,
      5,
      { ...confState([1, 2], [3]), votersOutgoing: [id(1)], autoLeave: true },
      utf8ToBytes("s"),
    ),
    reject: true,
    rejectHint: 4,
    context: utf8ToBytes("c"),
    responses: [],
    journal: undefined,
    logSummary: utf8ToBytes("l"),
    leaderFlushed: 12,
    earlyCommitVersion: 1,
    receivedIndex: 13,
  };
}

/** Serializes bytes as lists of numbers, so that views and copies compare as equal. */
function plain(value: unknown): string {
  return JSON.stringify(value, (_, one) =>
    typeof one === "bigint" ? `${one}n` : one instanceof Uint8Array ? [...one] : one,
  );
}

test("a message is the same after encoding and decoding", () => {
  for (const message of [full(), newMessage(MessageType.MsgHeartbeat, id(9))]) {
    const bytes = raftpb.encodeMessage(messageToWire(message));
    assert.equal(plain(messageFromWire(raftpb.decodeMessage(bytes))), plain(message));
  }
});

test("Cairn's own fields keep their numbers, and use none of etcd's", () => {
  const fields = { leaderFlushed: 5, earlyCommitVersion: 1, receivedIndex: 7 };
  const bytes = raftpb.encodeMessage(messageToWire({ ...newMessage(MessageType.MsgHup, id(0)), ...fields }));
  assert.deepEqual([...bytes], [0xc8, 0x3e, 5, 0xd0, 0x3e, 1, 0xd8, 0x3e, 7]);
});

test("an empty snapshot, as older members send it, is accepted", () => {
  const wire = raftpb.createMessage();
  wire.snapshot = raftpb.createSnapshot();
  const message = messageFromWire(wire);
  assert.ok(typeof message !== "string");
  assert.equal(isEmptySnapshot(message.snapshot), true);
  assert.deepEqual(message.snapshot?.metadata.confState.voters, []);
});

test("malformed messages are rejected with a reason", () => {
  const cases: readonly (readonly [Partial<raftpb.Message>, RegExp])[] = [
    [{ type: 24 }, /unknown message type 24/],
    [{ type: -1 }, /unknown message type -1/],
    [{ term: 2 ** 60 }, /out of range/],
    [{ commit: 2 ** 53 }, /out of range/],
    [{ leaderFlushed: 2 ** 53 }, /out of range/],
    [{ receivedIndex: 2 ** 53 }, /out of range/],
    [{ entries: [{ term: 1, index: 1, type: 3, data: new Uint8Array(0) }] }, /type 3/],
    [{ entries: [{ term: 1, index: 2 ** 53, type: 0, data: new Uint8Array(0) }] }, /out of range/],
    [
      { snapshot: { data: new Uint8Array(0), metadata: { confState: undefined, index: 2 ** 53, term: 0 } } },
      /snapshot/,
    ],
  ];
  for (const [fields, reason] of cases) {
    const refused = messageFromWire({ ...raftpb.createMessage(), ...fields });
    assert.ok(typeof refused === "string");
    assert.match(refused, reason);
  }
});
