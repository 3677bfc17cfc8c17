// Goal: replicas of two versions understand each other. Method: each kind of message is compared with its bytes on the
// wire, in both directions.
import assert from "node:assert/strict";
import { test } from "node:test";
import { memberId } from "../../base/brand.ts";
import { EntryType, MessageType, newEntry, newMessage } from "../../core/raft/message.ts";
import { messageFromWire, messageToWire } from "../../core/raft/wire-message.ts";
import { decodeMessage, encodeMessage } from "../../wire/generated/raftpb.ts";
import { decodeEnvelope, type Envelope, encodeEnvelope, type JournalMessage } from "./messages.ts";
import { decodeRow } from "./row.ts";

const [from, to] = [memberId(1n), memberId(2n)];
const bytes = Uint8Array.of(9);
const entry = newEntry(0, 0, EntryType.ConfChange, bytes);
const row = decodeRow({ seq: 7, epoch: 8, hash: new Uint8Array(32).fill(1), body: new Uint8Array(48) })!;

const proposal = { type: EntryType.ConfChange, data: bytes };
const report = {
  kind: "position",
  position: undefined,
  askedAt: 7,
  hasNextRow: false,
  isBlind: false,
} as const;

/** Each message, and the bytes of its content. */
const CONTENTS: readonly [JournalMessage, string][] = [
  [{ kind: "proposals", proposals: [entry] }, ""],
  [{ kind: "row", row }, `2a58080710081a20${"01".repeat(32)}2230${"00".repeat(48)}`],
  [{ kind: "registration", proposal, appliedIndex: 7 }, "32050a01091007"],
  [{ kind: "read", round: bytes }, "3a030a0109"],
  [{ kind: "read response", round: bytes, readIndex: 7 }, "42050a01091007"],
  [{ kind: "question", askedAt: 7, nextSeq: 8 }, "4a0408071008"],
  [{ ...report, position: { seq: 8, hash: 9n }, hasNextRow: true }, "520a0a040808100910071801"],
  [{ ...report, isBlind: true }, "520410072001"],
];

function envelopeOf(message: JournalMessage): Envelope {
  return { from, to, epoch: 3, generation: 4, mark: 5n, receiverMark: 6, message };
}

function send(envelope: Envelope): string {
  return Buffer.from(encodeMessage(messageToWire(encodeEnvelope(envelope)))).toString("hex");
}

function receive(hex: string): Envelope | undefined {
  const message = messageFromWire(decodeMessage(Uint8Array.from(Buffer.from(hex, "hex"))));
  assert.ok(typeof message !== "string");
  return decodeEnvelope(message);
}

/** `head` has Raft's own fields. Field 1010 follows it. */
function wireOf(content: string, head = "08e80710021801"): string {
  return `${head}923f${(8 + content.length / 2).toString(16).padStart(2, "0")}0803100418052006${content}`;
}

test("each kind of message keeps its bytes on the wire", () => {
  for (const [message, content] of CONTENTS) {
    const wire = wireOf(content, message.kind === "proposals" ? "0802100218013a050801220109" : undefined);
    assert.equal(send(envelopeOf(message)), wire);
    assert.deepEqual(receive(wire), envelopeOf(message));
  }
});

test("Raft's own messages, unknown content and numbers out of range are ignored", () => {
  assert.equal(decodeEnvelope({ ...newMessage(MessageType.MsgProp, to), entries: [entry] }), undefined);
  assert.equal(receive(wireOf("7a00")), undefined);
  const huge = 2 ** 53;
  assert.equal(receive(send({ ...envelopeOf(report), epoch: huge })), undefined);
  for (const message of [
    { kind: "row", row: { ...row, seq: huge } },
    { kind: "registration", proposal, appliedIndex: huge },
    { kind: "read response", round: bytes, readIndex: huge },
    { kind: "question", askedAt: 7, nextSeq: huge },
    { ...report, position: { seq: huge, hash: 9n } },
  ] as const)
    assert.equal(receive(send(envelopeOf(message))), undefined, message.kind);
});
