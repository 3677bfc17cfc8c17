// Raft's data types: entries, snapshots, messages and the hard state, with every field always present. The
// algorithm, the log, the peer transport and the raftpb codec share them. Nothing here encodes bytes.

import type { Index, MemberId, Term } from "../../base/brand.ts";
import { EMPTY } from "../../base/bytes.ts";
import type { JournalEnvelope } from "../../wire/generated/raftpb.ts";

/** No member: no leader is known, or no vote was cast. */
export const NONE: MemberId = 0n as MemberId;
/** Target of MsgStorageAppend: the thread that writes the log. */
export const LOCAL_APPEND_THREAD: MemberId = 0xffff_ffff_ffff_ffffn as MemberId;
/** Target of MsgStorageApply: the thread that applies committed entries. */
export const LOCAL_APPLY_THREAD: MemberId = 0xffff_ffff_ffff_fffen as MemberId;

/** raftpb.EntryType. */
export const EntryType = { Normal: 0, ConfChange: 1, ConfChangeV2: 2 } as const;
export type EntryType = (typeof EntryType)[keyof typeof EntryType];

/** raftpb.MessageType; the numbers are part of the wire format. */
export const MessageType = {
  MsgHup: 0,
  MsgBeat: 1,
  MsgProp: 2,
  MsgApp: 3,
  MsgAppResp: 4,
  MsgVote: 5,
  MsgVoteResp: 6,
  MsgSnap: 7,
  MsgHeartbeat: 8,
  MsgHeartbeatResp: 9,
  MsgUnreachable: 10,
  MsgSnapStatus: 11,
  MsgCheckQuorum: 12,
  MsgTransferLeader: 13,
  MsgTimeoutNow: 14,
  MsgReadIndex: 15,
  MsgReadIndexResp: 16,
  MsgPreVote: 17,
  MsgPreVoteResp: 18,
  MsgStorageAppend: 19,
  MsgStorageAppendResp: 20,
  MsgStorageApply: 21,
  MsgStorageApplyResp: 22,
  MsgForgetLeader: 23,
  /** Between replicas on a journal, which share the peer transport. Raft has no rule for it. */
  MsgJournal: 1000,
} as const;
export type MessageType = (typeof MessageType)[keyof typeof MessageType];

/** Has the same shape as the log's Entry. Immutable; `data` is shared, never copied and never changed. */
export type Entry = {
  readonly term: Term;
  readonly index: Index;
  readonly type: EntryType;
  readonly data: Uint8Array;
};

/** The state that must survive a restart, besides the entries. */
export type HardState = { readonly term: Term; readonly vote: MemberId; readonly commit: Index };

/** A cluster configuration, as stored in snapshots and in the log's manifest. */
export type ConfState = {
  readonly voters: readonly MemberId[];
  readonly learners: readonly MemberId[];
  /** The old voters while a joint change is in progress, otherwise empty. */
  readonly votersOutgoing: readonly MemberId[];
  /** Old voters that become learners when the joint change ends. */
  readonly learnersNext: readonly MemberId[];
  readonly autoLeave: boolean;
};

export type SnapshotMetadata = {
  readonly confState: ConfState;
  readonly index: Index;
  readonly term: Term;
};

export type Snapshot = { readonly data: Uint8Array; readonly metadata: SnapshotMetadata };

/**
 * A message between members, or between a member and its own storage. It must not be modified after it is passed to
 * step() or returned in a Ready.
 */
export type Message = {
  type: MessageType;
  to: MemberId;
  from: MemberId;
  /** 0 marks a local message. */
  term: number;
  /**
   * In a MsgApp, the term of the entry that precedes `entries`. In a rejecting MsgAppResp, the term at rejectHint. In a
   * vote request, the term of the candidate's last entry.
   */
  logTerm: number;
  /**
   * In a MsgApp, the index of the entry that precedes `entries`. In a response, the index that is acknowledged or
   * rejected.
   */
  index: number;
  entries: readonly Entry[];
  commit: number;
  vote: MemberId;
  snapshot: Snapshot | undefined;
  reject: boolean;
  /** In a rejecting MsgAppResp, the highest index at which the follower's log may match the leader's. */
  rejectHint: number;
  context: Uint8Array;
  /** Messages to deliver once the storage work in this message is done. */
  responses: readonly Message[];
  /** A summary of the sender's log, which the member attaches and checks. Raft does not read it. */
  logSummary: Uint8Array;
  /** In a MsgApp, the last index on the leader's disk. The follower may commit up to it, once it has flushed it too. */
  leaderFlushed: number;
  /** In a MsgHeartbeatResp, the version of early commit that the follower offers; 0 if it offers none. */
  earlyCommitVersion: number;
  /** In a MsgHeartbeatResp, the last index that the follower has, perhaps only in memory. It acknowledges nothing. */
  receivedIndex: number;
  /** In a MsgJournal or MsgProp between replicas on a journal, which validate it. Raft does not read it. */
  journal: JournalEnvelope | undefined;
};

export const NO_ENTRIES: readonly Entry[] = [];
export const NO_MESSAGES: readonly Message[] = [];
const NO_MEMBERS: readonly MemberId[] = [];

/** Returns a message with only type and target set. All messages share one V8 hidden class. */
export function newMessage(type: MessageType, to: MemberId): Message {
  return {
    type,
    to,
    from: NONE,
    term: 0,
    logTerm: 0,
    index: 0,
    entries: NO_ENTRIES,
    commit: 0,
    vote: NONE,
    snapshot: undefined,
    reject: false,
    rejectHint: 0,
    context: EMPTY,
    responses: NO_MESSAGES,
    logSummary: EMPTY,
    leaderFlushed: 0,
    earlyCommitVersion: 0,
    receivedIndex: 0,
    journal: undefined,
  };
}

export function newEntry(term: number, index: number, type: EntryType, data: Uint8Array): Entry {
  return { term: term as Term, index: index as Index, type, data };
}

export function newHardState(term: number, vote: MemberId, commit: number): HardState {
  return { term: term as Term, vote, commit: commit as Index };
}

export const EMPTY_HARD_STATE: HardState = newHardState(0, NONE, 0);

export const EMPTY_CONF_STATE: ConfState = {
  voters: NO_MEMBERS,
  learners: NO_MEMBERS,
  votersOutgoing: NO_MEMBERS,
  learnersNext: NO_MEMBERS,
  autoLeave: false,
};

export function newSnapshot(index: number, term: number, confState: ConfState, data: Uint8Array): Snapshot {
  return { data, metadata: { confState, index: index as Index, term: term as Term } };
}

export const EMPTY_SNAPSHOT: Snapshot = newSnapshot(0, 0, EMPTY_CONF_STATE, EMPTY);

export function isHardStateEqual(a: HardState, b: HardState): boolean {
  return a.term === b.term && a.vote === b.vote && a.commit === b.commit;
}

export function isEmptyHardState(state: HardState | undefined): boolean {
  return state === undefined || isHardStateEqual(state, EMPTY_HARD_STATE);
}

/** Whether a snapshot is absent or empty. Older peers send an empty snapshot instead of omitting it. */
export function isEmptySnapshot(snapshot: Snapshot | undefined): boolean {
  return snapshot === undefined || snapshot.metadata.index === 0;
}

export function isLocalTarget(id: MemberId): boolean {
  return id === LOCAL_APPEND_THREAD || id === LOCAL_APPLY_THREAD;
}

/** True for message types that a member only sends to itself; from the network they are rejected. */
export function isLocalMessage(type: MessageType): boolean {
  switch (type) {
    case MessageType.MsgHup:
    case MessageType.MsgBeat:
    case MessageType.MsgUnreachable:
    case MessageType.MsgSnapStatus:
    case MessageType.MsgCheckQuorum:
    case MessageType.MsgStorageAppend:
    case MessageType.MsgStorageAppendResp:
    case MessageType.MsgStorageApply:
    case MessageType.MsgStorageApplyResp:
      return true;
    default:
      return false;
  }
}

/**
 * True for votes and acknowledgements: what they confirm must be on disk before they are sent. Without
 * asynchronous storage, all other messages of a Ready may be sent while the write is in progress (thesis
 * 10.2.1).
 */
export function waitsForStorage(type: MessageType): boolean {
  switch (type) {
    case MessageType.MsgAppResp:
    case MessageType.MsgVoteResp:
    case MessageType.MsgPreVoteResp:
      return true;
    default:
      return false;
  }
}

/** True for responses, which are accepted only from members of the current configuration. */
export function isResponseMessage(type: MessageType): boolean {
  switch (type) {
    case MessageType.MsgAppResp:
    case MessageType.MsgVoteResp:
    case MessageType.MsgHeartbeatResp:
    case MessageType.MsgUnreachable:
    case MessageType.MsgReadIndexResp:
    case MessageType.MsgPreVoteResp:
    case MessageType.MsgStorageAppendResp:
    case MessageType.MsgStorageApplyResp:
      return true;
    default:
      return false;
  }
}
