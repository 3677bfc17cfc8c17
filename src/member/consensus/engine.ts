// The contract of the replicated log: proposals in, committed entries out in order, and proof that a read is
// linearizable. RaftEngine implements it. Services depend on this file alone.
import type { MemberId } from "../../base/brand.ts";
import type { EtcdError } from "../../base/errors.ts";
import type { ConfChange, ConfChangeV2 } from "../../core/raft/conf-change.ts";
import type { ConfState } from "../../core/raft/message.ts";
import type { Status } from "../../core/raft/status.ts";
import type { Entry } from "../../storage/log/contract.ts";
import type { Transport } from "../network/transport.ts";
import type { SnapshotHandler } from "../snapshot/handler.ts";

export interface EngineEvents {
  /**
   * Committed entries, in order, each once. When it returns they are applied, and their events and replies
   * are queued.
   */
  committed(entries: readonly Entry[]): void;
  /** This member won or lost the leadership, or the cluster's leader changed. */
  roleChanged(): void;
  /**
   * This member leads and has applied every entry of earlier terms, so it may act as the leader (expire
   * leases).
   */
  leadershipProved(): void;
  /** A snapshot has replaced the state. */
  restored(): void;
  /** The best target of a leadership transfer; undefined = no voter is connected. */
  successor(): MemberId | undefined;
}

export interface Engine {
  /**
   * Queues an entry for the end of this turn. An error means that it was not proposed; otherwise it may or
   * may not be committed.
   */
  propose(data: Uint8Array): EtcdError | undefined;
  /**
   * Like `propose`, for decisions that only this leader may make: the entry is never held for another leader
   * or forwarded to one.
   */
  proposeAsLeader(data: Uint8Array): EtcdError | undefined;
  /** True when a linearizable read may be answered from the local state at once. */
  readonly canReadNow: boolean;
  /**
   * Calls `ready` when everything acknowledged before this call is applied here, so that a read is
   * linearizable; else `failed`, once.
   */
  barrier(ready: () => void, failed: (error: EtcdError) => void): void;
  readonly leader: MemberId;
  readonly isLeader: boolean;
  /** A leader that recently heard from a quorum: it may prolong leases without another round. */
  readonly isActive: boolean;
  readonly term: number;
  readonly committedIndex: number;
  readonly appliedIndex: number;
  readonly appliedTerm: number;
  readonly confState: ConfState;
  readonly status: Status;
  /** Index of the snapshot that raft has accepted and that is not installed yet; 0 = none. */
  readonly pendingSnapshotIndex: number;
  /** When the log write under way started; undefined = none. */
  readonly flushingSince: number | undefined;
  /** raft's state, in the form of etcd's /debug/vars. */
  statusJson(): string;
  proposeConfChange(encoded: Uint8Array): EtcdError | undefined;
  /** Makes a committed membership change effective in raft. */
  applyConfChange(change: ConfChange | ConfChangeV2): void;
  transferLeader(to: MemberId): void;
  /** Starts ticking and processing. Committed entries and role changes are reported through EngineEvents. */
  start(transport: Transport, snapshots: SnapshotHandler): void;
  stop(): void;
  describe(): string;
}
