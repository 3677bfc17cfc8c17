// The configuration of a raft node, its defaults and its validation. The error messages are etcd's.
import type { MemberId } from "../../base/brand.ts";
import type { EarlyCommitPolicy } from "./early-commit.ts";
import type { RaftLogger } from "./errors.ts";
import type { LogEnd } from "./lost-log.ts";
import { isLocalTarget, NONE } from "./message.ts";
import { NO_LIMIT } from "./sizes.ts";
import type { Storage } from "./storage.ts";

/**
 * How the leader confirms a linearizable read. Safe contacts a quorum. LeaseBased assumes that clocks do not drift, and
 * needs checkQuorum.
 */
export const ReadOnlyOption = { Safe: 0, LeaseBased: 1 } as const;
export type ReadOnlyOption = (typeof ReadOnlyOption)[keyof typeof ReadOnlyOption];

export type Config = {
  readonly id: MemberId;
  /** Ticks without contact from a leader before an election. Must exceed heartbeatTick (etcd: 10 to 1). */
  readonly electionTick: number;
  readonly heartbeatTick: number;
  /**
   * The random delay between the election timeout and the election, as a number of ticks in [from, below). The default
   * is [0, electionTick), as in etcd. If this option is set, a candidate in an undecided election also retries after
   * this delay when a voter rejects it, instead of waiting for another election timeout.
   */
  readonly electionDelay?: { readonly from: number; readonly below: number } | undefined;
  readonly storage: Storage;
  readonly logger: RaftLogger;
  /** Returns an integer in [0, bound). Randomizes the election timeouts. */
  readonly random: (bound: number) => number;
  /** The last applied index, when restarting. */
  readonly applied?: number;
  /** Returns the end of the log that this member has lost, until it has regained it; see lost-log.ts. */
  readonly lostLog?: (() => LogEnd | undefined) | undefined;
  /** Returns true while this member should lead only if no other member can; see tick.ts. */
  readonly avoidsLeadership?: (() => boolean) | undefined;
  /** Storage work is sent as MsgStorageAppend and MsgStorageApply in Ready.messages, without advance(). */
  readonly asyncStorageWrites?: boolean;
  /**
   * With asynchronous storage, committed entries are applied before they are stored, as long as the unstored ones take
   * less than this many bytes. If 0 or absent, applying waits for the storage.
   */
  readonly aheadBytesMax?: () => number;
  /** Maximum encoded bytes of entries per MsgApp. 0 sends one entry per message, Infinity means no limit. */
  readonly maxSizePerMsg: number;
  /** Maximum encoded bytes of committed entries being applied. If 0 or absent, maxSizePerMsg is used. */
  readonly maxCommittedSizePerReady?: number;
  /** Maximum payload bytes of uncommitted entries. Further proposals are dropped. 0 or absent means no limit. */
  readonly maxUncommittedEntriesSize?: number;
  /** Maximum payload bytes of stored entries that stay in memory until they are applied. Absent means no limit. */
  readonly maxRecentBytes?: number;
  /** Maximum number of MsgApp in flight per follower. */
  readonly maxInflightMsgs: number;
  /** Maximum bytes in flight per follower. 0 or absent means no limit. */
  readonly maxInflightBytes?: number;
  /** The leader steps down when a quorum has not responded for an election timeout. */
  readonly checkQuorum?: boolean;
  /**
   * Before an election, check whether it could be won (thesis 9.6), so that a member returning from a partition does
   * not disturb the leader.
   */
  readonly preVote?: boolean;
  readonly readOnlyOption?: ReadOnlyOption;
  /**
   * If true, a voter's MsgReadIndex counts as that voter's confirmation of the leadership. If false, the leader always
   * confirms a read with heartbeats, as in etcd.
   */
  readonly readIndexCountsAsAck?: boolean;
  /** If absent, a follower learns of commits only from its leader, as in etcd. */
  readonly earlyCommit?: EarlyCommitPolicy | undefined;
  /** Skips the validation of membership changes. The application must then allow only one at a time. */
  readonly disableConfChangeValidation?: boolean;
  /** A leader steps down when it is removed or demoted to learner. */
  readonly stepDownOnRemoval?: boolean;
};

/** Returns an error message if the configuration is invalid, otherwise undefined. */
export function configProblem(config: Config): string | undefined {
  if (config.id === NONE) return "cannot use none as id";
  if (isLocalTarget(config.id)) return "cannot use local target as id";
  if (config.heartbeatTick <= 0) return "heartbeat tick must be greater than 0";
  if (config.electionTick <= config.heartbeatTick) {
    return "election tick must be greater than heartbeat tick";
  }
  if (config.maxInflightMsgs <= 0) return "max inflight messages must be greater than 0";
  if (orNoLimit(config.maxInflightBytes) < config.maxSizePerMsg) {
    return "max inflight bytes must be >= max message size";
  }
  if (config.readOnlyOption === ReadOnlyOption.LeaseBased && config.checkQuorum !== true) {
    return "CheckQuorum must be enabled when ReadOnlyOption is ReadOnlyLeaseBased";
  }
  return undefined;
}

/** Zero means "no limit" in etcd's configuration. */
export function orNoLimit(limit: number | undefined): number {
  return limit === undefined || limit === 0 ? NO_LIMIT : limit;
}
