// Converts raft messages from and to their wire form (raftpb in src/wire). Every message from another member
// is validated here, once, so that raft can trust its shape. It copies no bytes and does not check the rules
// of the protocol.
import type { Index, MemberId, Term } from "../../base/brand.ts";
import type * as raftpb from "../../wire/generated/raftpb.ts";
import {
  type ConfState,
  EMPTY_CONF_STATE,
  type Entry,
  EntryType,
  type Message,
  MessageType,
  NO_MESSAGES,
  type Snapshot,
} from "./message.ts";

const MESSAGE_TYPE_MAX = MessageType.MsgForgetLeader;
const ENTRY_TYPE_MAX = EntryType.ConfChangeV2;

/**
 * Converts a message from its wire form, or returns an error message. The result shares the bytes of entries, context
 * and snapshot with `wire`, and raft keeps those bytes, so the caller must own the decoded buffer. `responses` is
 * always empty, because it is only used between a member and its own storage.
 */
export function messageFromWire(wire: raftpb.Message): Message | string {
  if (wire.type < 0 || (wire.type > MESSAGE_TYPE_MAX && wire.type !== MessageType.MsgJournal))
    return `unknown message type ${wire.type}`;
  const numbers = [
    wire.term,
    wire.logTerm,
    wire.index,
    wire.commit,
    wire.rejectHint,
    wire.leaderFlushed,
    wire.receivedIndex,
  ];
  if (!numbers.every(Number.isSafeInteger)) return "a term or index is out of range";
  for (const entry of wire.entries) {
    if (!isEntry(entry)) return `entry ${entry.term}/${entry.index} of type ${entry.type} is out of range`;
  }
  const snapshot = wire.snapshot === undefined ? undefined : snapshotFromWire(wire.snapshot);
  if (typeof snapshot === "string") return snapshot;
  return {
    type: wire.type as MessageType,
    to: wire.to as MemberId,
    from: wire.from as MemberId,
    term: wire.term,
    logTerm: wire.logTerm,
    index: wire.index,
    entries: wire.entries as unknown as readonly Entry[],
    commit: wire.commit,
    vote: wire.vote as MemberId,
    snapshot,
    reject: wire.reject,
    rejectHint: wire.rejectHint,
    context: wire.context,
    responses: NO_MESSAGES,
    logSummary: wire.logSummary,
    leaderFlushed: wire.leaderFlushed,
    earlyCommitVersion: wire.earlyCommitVersion,
    receivedIndex: wire.receivedIndex,
    journal: wire.journal,
  };
}

function isEntry(entry: raftpb.Entry): boolean {
  return (
    Number.isSafeInteger(entry.term) &&
    Number.isSafeInteger(entry.index) &&
    entry.type >= 0 &&
    entry.type <= ENTRY_TYPE_MAX
  );
}

/** Returns the snapshot, or an error message. Missing parts are treated as empty. */
export function snapshotFromWire(wire: raftpb.Snapshot): Snapshot | string {
  const index = wire.metadata?.index ?? 0;
  const term = wire.metadata?.term ?? 0;
  if (!Number.isSafeInteger(index) || !Number.isSafeInteger(term)) {
    return "a snapshot's term or index is out of range";
  }
  const confState = wire.metadata?.confState;
  return {
    data: wire.data,
    metadata: {
      confState: confState === undefined ? EMPTY_CONF_STATE : confStateFromWire(confState),
      index: index as Index,
      term: term as Term,
    },
  };
}

export function confStateFromWire(wire: raftpb.ConfState): ConfState {
  return {
    voters: wire.voters as MemberId[],
    learners: wire.learners as MemberId[],
    votersOutgoing: wire.votersOutgoing as MemberId[],
    learnersNext: wire.learnersNext as MemberId[],
    autoLeave: wire.autoLeave,
  };
}

/**
 * Returns the message itself as its wire form, without copying, because the encoder only reads it. The message must
 * have no `responses`; such messages never leave the member.
 */
export function messageToWire(message: Message): raftpb.Message {
  return message as unknown as raftpb.Message;
}
