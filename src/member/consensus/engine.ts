// The interface of the replicated log: it takes proposals, delivers committed entries in order, and confirms that a
// read is linearizable. RaftEngine and JournalEngine implement it. Services depend only on this file.
import type { EncodedRequest, MemberId } from "../../base/brand.ts";
import type { Cancellation } from "../../base/cancellation.ts";
import type { ColdDataError } from "../../base/cold-data.ts";
import type { EtcdError } from "../../base/errors.ts";
import type { Announcements } from "../../core/raft/early-commit.ts";
import type { Entry } from "../../storage/log/contract.ts";

/** Why a Raft member does not apply its next committed entry. "halted" is final. */
export type ApplyState = "running" | "awaitingRead" | "awaitingRepair" | "awaitingMemory" | "halted";

/** Takes the reason why the next entry was not applied. */
export interface ApplyControl {
  awaitRead(cold: ColdDataError): void;
  awaitRepair(): void;
  halt(): void;
}

/** What a member that is short of memory withholds. */
export interface MemoryPressure {
  /** It leads only if no other member can. */
  readonly isOutOfMemory: boolean;
  /** Committed entries stay on disk, and are not applied. */
  readonly isHolding: boolean;
  /** Tested before each batch, because a flood can fill the quota between two heartbeats. */
  readonly holdsEntries: boolean;
  /** It takes no more entries. It does not respond to heartbeats either, or the leader would send snapshots. */
  readonly isCutOff: boolean;
  /** The member to which `leader` should transfer its leadership instead. */
  alternativeSuccessor(leader: MemberId): MemberId | undefined;
}

/** For a member whose memory limit is unknown. */
export const NO_MEMORY_PRESSURE: MemoryPressure = {
  isOutOfMemory: false,
  isHolding: false,
  holdsEntries: false,
  isCutOff: false,
  alternativeSuccessor: () => undefined,
};

export interface EngineEvents {
  /**
   * Delivers committed entries in order. Applies at least one, and stops at the time `until`. Returns how many are
   * applied, with their events and replies queued; the others must be delivered again. With `control`, it may stop
   * before any entry. A journal passes none, because its rows cannot be applied in part.
   */
  committed(entries: readonly Entry[], until?: number, control?: ApplyControl): number;
  /** Announces entries whose flush begins. */
  appended?(entries: readonly Entry[]): void;
  /** Called when this member gains or loses leadership, or the cluster's leader changes. */
  roleChanged(): void;
  /**
   * `isProved` is true if this member is the leader and has applied every entry of earlier terms. The member may then
   * act as the leader (expire leases). If false, it must confirm its leadership first.
   */
  leadershipProved(isProved: boolean): void;
  /** Called after a snapshot has replaced the state. */
  restored(): void;
}

export type MemberProgress = {
  /** The last entry that the member has acknowledged. */
  readonly match: number;
  readonly recentActive: boolean;
  /** Of two members with the same `match`, the one with the lower number has acknowledged it first. */
  readonly arrival?: number | undefined;
};

export type EngineProblem = { readonly text: string; readonly isCorrupt: boolean };

/** How far a Raft member is behind the cluster, and ahead of its own disk. */
export type ReplicationLag = {
  /** The last entry on this member's disk. */
  readonly flushedIndex: number;
  /** True if so many entries wait for the disk that applying waits too. */
  readonly isAtBound: boolean;
  /** For how long a read has been waiting for entries that the cluster has committed. */
  readonly lagMillis: number;
  /** On a leader, the number of other voters that respond to it; otherwise 0. */
  readonly followers: number;
};

/** What only a Raft engine has. */
export interface RaftState {
  /** True while there may be no leader only because a leadership transfer is under way. */
  readonly isHandingOver: boolean;
  /** False after an election timeout without a message of the leader. A learner never campaigns, so it still names that leader. */
  readonly hasActiveLeader: boolean;
  readonly replication: ReplicationLag;
  readonly applyState: ApplyState;
  /** What a follower may have committed before this member, by early commit. */
  readonly earlyCommit: Announcements;
}

/** Lets a caller take back a proposal that has not left this member. */
export type Withdrawal = { readonly cancellation: Cancellation; withdrawn(): void };

export interface Engine {
  /**
   * Queues an entry for the end of this turn. An error means that the entry was not proposed. Success does not
   * guarantee that it will be committed. An entry that waits for a leader is dropped when it is withdrawn.
   */
  propose(data: EncodedRequest, withdrawal?: Withdrawal): EtcdError | undefined;
  /**
   * Like `propose`, for decisions that only this leader may make: the entry is never held for another leader
   * or forwarded to one.
   */
  proposeAsLeader(data: EncodedRequest): EtcdError | undefined;
  /** True if a linearizable read can be served from the local state immediately. */
  readonly canReadNow: boolean;
  /**
   * Calls `ready` once every write acknowledged before this call is applied locally, so that a read is linearizable.
   * Calls `failed` if that cannot be confirmed.
   */
  barrier(ready: () => void, failed: (error: EtcdError) => void): void;
  /** Whether reads have passed their barrier, and wait for the thread. */
  readonly hasReadyReads: boolean;
  readonly leader: MemberId;
  readonly isLeader: boolean;
  /** Whether a proposal would first have to wait for a leader that takes it. */
  readonly holdsProposals: boolean;
  /** Undefined on a journal. */
  readonly raft?: RaftState;
  /** True if this member's leadership was confirmed recently, so it may renew leases without another quorum round. */
  readonly isActive: boolean;
  readonly term: number;
  readonly committedIndex: number;
  readonly appliedIndex: number;
  readonly appliedTerm: number;
  /** How many members must be available for the cluster to work; undefined means a majority. */
  readonly quorum?: number;
  /** Empty unless this member is the leader. */
  progress(): ReadonlyMap<MemberId, MemberProgress>;
  /** The state that the engine needs to restart from a checkpoint of the applied state. */
  checkpointState(): Uint8Array;
  /** The engine's current problem, if any, apart from a missing leader and local disk errors. */
  readonly problem?: EngineProblem | undefined;
  /** When the log write in progress started; undefined if there is none. */
  readonly flushingSince: number | undefined;
  /** The engine's status as JSON, for /debug/vars. */
  statusJson(): string;
  proposeMemberChange(encoded: Uint8Array, checkedIndex?: number): EtcdError | undefined;
  /** The target gets an election timeout plus `catchUpMillis` to store the leader's entries. */
  transferLeader(to: MemberId, catchUpMillis?: number): void;
  stop(): void;
}
