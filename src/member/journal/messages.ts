// The messages between replicas, any of which may be lost. They travel in the fields of Raft's messages, so that the peer
// streams carry them unchanged. No other file may know which field holds what, and the bytes must not change, because
// replicas of two versions exchange them.
import type { MemberId } from "../../base/brand.ts";
import { EntryType, type Message, MessageType, newEntry, newMessage } from "../../core/raft/message.ts";
import type { Position } from "./local-log.ts";
import { decodeRow, type Proposal, type Row, shortHash, shortHashBytes } from "./row.ts";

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

export const WireType = {
  /** MsgApp is not used because its stream omits fields. */
  Row: MessageType.MsgHeartbeat,
  Proposals: MessageType.MsgProp,
  Registration: MessageType.MsgHeartbeatResp,
  Read: MessageType.MsgReadIndex,
  ReadResponse: MessageType.MsgReadIndexResp,
  Question: MessageType.MsgPreVote,
  Position: MessageType.MsgPreVoteResp,
  BlindPosition: MessageType.MsgVoteResp,
} as const;

/** The part of a mark that fits into an envelope's `receiverMark`. */
export function shortMark(mark: bigint): number {
  return Number(BigInt.asUintN(48, mark));
}

export function encodeEnvelope(envelope: Envelope): Message {
  const wire = encodeContent(envelope.message, envelope.to);
  wire.from = envelope.from;
  wire.term = envelope.epoch;
  wire.logTerm = envelope.generation;
  wire.vote = envelope.mark as MemberId;
  wire.rejectHint = envelope.receiverMark;
  return wire;
}

/** Returns undefined for a message that no replica sends. */
export function decodeEnvelope(wire: Message): Envelope | undefined {
  const { from, to, term: epoch, logTerm: generation, vote: mark, rejectHint: receiverMark } = wire;
  const message = decodeContent(wire);
  return message && { from, to, epoch, generation, mark, receiverMark, message };
}

function encodeContent(message: JournalMessage, to: MemberId): Message {
  switch (message.kind) {
    case "row": {
      const { epoch, seq, hash, body } = message.row;
      const wire = newMessage(WireType.Row, to);
      wire.context = hash;
      wire.entries = [newEntry(epoch, seq, EntryType.Normal, body)];
      return wire;
    }
    case "proposals": {
      const wire = newMessage(WireType.Proposals, to);
      wire.entries = message.proposals.map(({ type, data }) => newEntry(0, 0, type, data));
      return wire;
    }
    case "registration": {
      const wire = newMessage(WireType.Registration, to);
      wire.index = message.appliedIndex;
      wire.entries = [newEntry(0, 0, message.proposal.type, message.proposal.data)];
      return wire;
    }
    case "read": {
      const wire = newMessage(WireType.Read, to);
      wire.context = message.round;
      return wire;
    }
    case "read response": {
      const wire = newMessage(WireType.ReadResponse, to);
      wire.context = message.round;
      wire.index = message.readIndex;
      return wire;
    }
    case "question": {
      const wire = newMessage(WireType.Question, to);
      wire.index = message.askedAt;
      wire.commit = message.nextSeq;
      return wire;
    }
    case "position": {
      const wire = newMessage(message.isBlind ? WireType.BlindPosition : WireType.Position, to);
      wire.index = message.askedAt;
      wire.reject = message.hasNextRow;
      if (message.position === undefined) return wire;
      wire.commit = message.position.seq;
      wire.context = shortHashBytes(message.position.hash);
      return wire;
    }
  }
}

function decodeContent({
  type,
  index,
  commit,
  context,
  entries,
  reject,
}: Message): JournalMessage | undefined {
  const [entry] = entries;
  switch (type) {
    case WireType.Row: {
      const hash = Uint8Array.from(context);
      const row = entry && decodeRow({ seq: entry.index, epoch: entry.term, hash, body: entry.data });
      return row && { kind: "row", row };
    }
    case WireType.Proposals:
      return { kind: "proposals", proposals: entries };
    case WireType.Registration:
      return entry && { kind: "registration", proposal: entry, appliedIndex: index };
    case WireType.Read:
      return { kind: "read", round: Uint8Array.from(context) };
    case WireType.ReadResponse:
      return { kind: "read response", round: context, readIndex: index };
    case WireType.Question:
      return { kind: "question", askedAt: index, nextSeq: commit };
    case WireType.Position:
    case WireType.BlindPosition:
      return {
        kind: "position",
        position: context.length === 8 ? { seq: commit, hash: shortHash({ hash: context }) } : undefined,
        askedAt: index,
        hasNextRow: reject,
        isBlind: type === WireType.BlindPosition,
      };
    default:
      return undefined;
  }
}
