// The options of a member: plain values that the configuration has already checked. Names end in their units.

import type { ProcessMemory } from "../core/apply/memory-quota.ts";
import type { InitialCluster } from "./membership/initial-cluster.ts";
import type { Rules } from "./rules.ts";

/** The most that the keys with this prefix may take, with their history. The prefix is in Latin-1. */
export type PrefixQuota = { readonly prefix: string; readonly quotaBytes: number };

export type AutoCompaction =
  | { readonly mode: "periodic"; readonly periodMillis: number }
  | { readonly mode: "revision"; readonly retention: number };

export type AuthenticationOptions = {
  /** With "none", logins fail and no token is valid. */
  readonly tokens: "simple" | "signed" | "none";
  /** Lifetime of simple tokens; 0 means etcd's default. */
  readonly tokenTtlMillis: number;
  readonly bcryptCost: number;
  /** If true, a call without a token is authenticated as the user named in its client certificate. */
  readonly byCertificate: boolean;
};

export type MemberOptions = {
  readonly name: string;
  readonly dataDirectory: string;
  /** Directory of the log, and of etcd's log when its directory is imported; "" means inside the data directory. */
  readonly walDirectory: string;
  /**
   * The cluster that a member without data starts in; by default, a new single-member cluster. Ignored when there is
   * data.
   */
  readonly initialCluster?: InitialCluster | undefined;
  /** If false, opening without data and without `initialCluster` fails (NoDataError) instead of creating a cluster. */
  readonly mayBeginAlone?: boolean | undefined;
  /** If false, a replica that finds no journal refuses to start instead of creating an empty cluster. */
  readonly mayCreateJournal?: boolean | undefined;
  /** Turns existing data into a single-member cluster. Ignored without data. */
  readonly forceNewCluster?: boolean | undefined;
  readonly clusterToken: string;
  readonly peerUrls: readonly string[];
  readonly clientUrls: readonly string[];
  readonly heartbeatMillis: number;
  readonly electionMillis: number;
  readonly preVote: boolean;
  readonly initialElectionTickAdvance: boolean;
  /** If false, the member neither offers early commits as a follower, nor announces entries as a leader. */
  readonly earlyCommit: boolean;
  /** Infinity means no quota. */
  readonly quotaBytes: number;
  readonly prefixQuotas?: readonly PrefixQuota[];
  /** Without these limits, the member has no memory quota. */
  readonly memory?: ProcessMemory;
  readonly requestBytesMax: number;
  readonly txnOpsMax: number;
  readonly learnersMax: number;
  /** Reject membership changes that would break the quorum. */
  readonly strictReconfigCheck: boolean;
  /** If true, long leases keep their remaining TTL when the leader changes. */
  readonly leaseCheckpoint: boolean;
  /** If true, a keepalive of a known lease does not wait until all committed entries are applied. */
  readonly fastLeaseKeepAlive: boolean;
  /** How often the leader checks whether a downgrade is complete; 0 means never. */
  readonly downgradeCheckMillis: number;
  /** How often the leader compares the members' key spaces; 0 means never. */
  readonly corruptCheckMillis: number;
  /** How often the leader compares the members' compaction hashes; 0 means never. */
  readonly compactHashCheckMillis: number;
  /**
   * Default intervals for the two checks above, used if the operator has set none and all members run Cairn. Undefined
   * disables the defaults.
   */
  readonly impliedCheckMillis?: { readonly corrupt: number; readonly compactHash: number } | undefined;
  /** How often the member reads all its files to find damage; 0 means never. */
  readonly scrubMillis: number;
  readonly autoCompaction: AutoCompaction | undefined;
  /** Rows that a compaction deletes between two pauses. */
  readonly compactionBatchLimit: number;
  /** The pause between two batches. With 0 there is none, and a compaction is limited only by its share of CPU time. */
  readonly compactionSleepMillis: number;
  readonly watchProgressMillis: number;
  /** A checkpoint is due after this many entries. */
  readonly checkpointEntries: number;
  /** Applied entries that the log keeps for members that are behind. */
  readonly catchUpEntries: number;
  readonly warningApplyMillis: number;
  readonly authentication: AuthenticationOptions;
  /** The version that this member reports to others, such as 3.7.4. */
  readonly serverVersion: string;
  /** The calls until the code counts as warm. Only the simulation sets it, whose calls stand for many real ones. */
  readonly coldCalls?: number;
  /** By default all rules are on. */
  readonly rules?: Rules;
};

type EntryLimits = Pick<MemberOptions, "checkpointEntries" | "catchUpEntries">;

/** The options that limit the log. */
export function entryLimits({ checkpointEntries, catchUpEntries }: EntryLimits): EntryLimits {
  return { checkpointEntries, catchUpEntries };
}

/** etcd's ReqTimeout: five seconds and two election timeouts. */
export function requestTimeoutMillis(options: Pick<MemberOptions, "electionMillis">): number {
  return 5000 + 2 * options.electionMillis;
}

type RaftTimings = Pick<MemberOptions, "electionMillis" | "heartbeatMillis">;

/** The election timeout in whole heartbeats. */
export function electionTicks({ electionMillis, heartbeatMillis }: RaftTimings): number {
  return Math.floor(electionMillis / heartbeatMillis);
}

/**
 * The shortest lease: one and a half election timeouts, rounded down to heartbeats and then up to seconds
 * (server/etcdserver/server.go of etcd 3.7.5).
 */
export function leaseSecondsMin(options: RaftTimings): number {
  return Math.ceil((Math.floor((3 * electionTicks(options)) / 2) * options.heartbeatMillis) / 1000);
}

/** Stretches the timeout of a request to another member, which was chosen for an election timeout of one second. */
export function peerTimeoutMillis(
  { electionMillis }: Pick<MemberOptions, "electionMillis">,
  millis: number,
): number {
  return millis * Math.max(1, electionMillis / 1000);
}
