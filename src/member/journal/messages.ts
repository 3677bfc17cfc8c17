// The messages between replicas, any of which may be lost. Each is a JournalEnvelope (raftpb.proto) in one extension field
// of Raft's message, so that the peer transport carries it. Replicas of two releases exchange them, so a field never
// changes its meaning, and unknown content is ignored.
import type { MemberId } from "../../base/brand.ts";
import { EntryType, type Message, MessageType, newEntry, newMessage } from "../../core/raft/message.ts";
import type { JournalEnvelopeContent } from "../../wire/generated/raftpb.ts";
import type { Position } from "./local-log.ts";
import { decodeRow, type Proposal, type Row } from "./row.ts";

/** Asks for the receiver's position (survey.ts). */
export type Question = {
  readonly kind: "question";
  readonly askedAt: number;
  /** The number of the row that would come next in the sender's database, or 0 if the sender cannot read it. */
  readonly nextSeq: number;
};

export type PositionReport = {
  readonly kind: "position";
  /** The sender's newest row with entries, if it has one. */
  readonly position: Position | undefined;
  /** Repeats the time of the question, or is 0 if there was no question. */
  readonly askedAt: number;
  /** True if the sender has the row that the question named. */
  readonly hasNextRow: boolean;
  /** True if the sender cannot read its database. */
  readonly isBlind: boolean;
};

/** A row is sent only once it is acknowledged. A `round` identifies a round of linearizable reads. */
export type JournalMessage =
  | { readonly kind: "row"; readonly row: Row }
  | { readonly kind: "proposals"; readonly proposals: readonly Proposal[] }
  | { readonly kind: "registration"; readonly proposal: Proposal; readonly appliedIndex: number }
  | { readonly kind: "read"; readonly round: Uint8Array }
  | { readonly kind: "read response"; readonly round: Uint8Array; readonly readIndex: number }
  | Question
  | PositionReport;

export type Envelope = {
  readonly from: MemberId;
  readonly to: MemberId;
  readonly epoch: number;
  readonly generation: number;
  /** The mark of the sending process. */
  readonly mark: bigint;
  /** The `shortMark` of the process that the sender knows as `to`, or 0 if it knows none. */
  readonly receiverMark: number;
  readonly message: JournalMessage;
};

/** The part of a mark that fits into an envelope's `receiverMark`. */
export function shortMark(mark: bigint): number {
  return Number(BigInt.asUintN(48, mark));
}

export function encodeEnvelope({
  from,
  to,
  epoch,
  generation,
  mark,
  receiverMark,
  message,
}: Envelope): Message {
  // The transport delivers a MsgProp at most once, and resumes it on a new stream.
  const wire = newMessage(message.kind === "proposals" ? MessageType.MsgProp : MessageType.MsgJournal, to);
  if (message.kind === "proposals")
    wire.entries = message.proposals.map(({ type, data }) => newEntry(0, 0, type, data));
  wire.from = from;
  wire.journal = { epoch, generation, mark, receiverMark, content: encodeContent(message) };
  return wire;
}

/** Returns undefined for a message that no replica of this release sends. */
export function decodeEnvelope({ type, from, to, entries, journal }: Message): Envelope | undefined {
  if (journal === undefined || !areExact(journal.epoch, journal.generation)) return undefined;
  const { epoch, generation, mark, receiverMark, content } = journal;
  let message: JournalMessage | undefined;
  if (type === MessageType.MsgProp) message = { kind: "proposals", proposals: entries };
  else if (type === MessageType.MsgJournal && content !== undefined) message = decodeContent(content);
  return message && { from, to, epoch, generation, mark, receiverMark, message };
}

function encodeContent(message: JournalMessage): JournalEnvelopeContent | undefined {
  switch (message.kind) {
    case "proposals":
      return undefined;
    case "row":
      return { case: "row", value: message.row };
    case "registration":
      return {
        case: "registration",
        value: { change: message.proposal.data, appliedIndex: message.appliedIndex },
      };
    case "read":
      return { case: "read", value: message };
    case "read response":
      return { case: "readResponse", value: message };
    case "question":
      return { case: "question", value: message };
    case "position":
      return { case: "positionReport", value: message };
  }
}

function decodeContent(content: JournalEnvelopeContent): JournalMessage | undefined {
  switch (content.case) {
    case "row": {
      const { seq, epoch, hash, body } = content.value;
      const row = decodeRow({ seq, epoch, hash: Uint8Array.from(hash), body });
      return row && areExact(seq, epoch) ? { kind: "row", row } : undefined;
    }
    case "registration": {
      const { change, appliedIndex } = content.value;
      const proposal = { type: EntryType.ConfChange, data: change };
      return areExact(appliedIndex) ? { kind: "registration", proposal, appliedIndex } : undefined;
    }
    case "read":
      return { kind: "read", round: Uint8Array.from(content.value.round) };
    case "readResponse": {
      const { round, readIndex } = content.value;
      return areExact(readIndex) ? { kind: "read response", round, readIndex } : undefined;
    }
    case "question": {
      const { askedAt, nextSeq } = content.value;
      return areExact(askedAt, nextSeq) ? { kind: "question", askedAt, nextSeq } : undefined;
    }
    case "positionReport": {
      const { position, askedAt, hasNextRow, isBlind } = content.value;
      return areExact(askedAt, position?.seq)
        ? { kind: "position", position, askedAt, hasNextRow, isBlind }
        : undefined;
    }
  }
}

/** The decoder rounds numbers above 2^53. */
function areExact(first: number, second = 0): boolean {
  return Number.isSafeInteger(first) && Number.isSafeInteger(second);
}
