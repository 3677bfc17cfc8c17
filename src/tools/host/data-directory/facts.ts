// The facts about a data directory that `inspectDirectory(place)` in inspect.ts returns. A fact that could not be read
// is undefined, never zero or empty.
import type { ClusterId, MemberId } from "../../../base/brand.ts";
import type { ClusterMember } from "../../../core/cluster/membership.ts";

/** A member's --data-dir and --wal-dir; `walDirectory` is "" if it has none. */
export type MemberDirectories = {
  readonly dataDirectory: string;
  readonly walDirectory: string;
  /** For tests: replaces the reading of the member's files, and the search for its processes. */
  readonly modelFacts?: () => DirectoryFacts;
};

/**
 * - absent: there is no such directory.
 * - empty: it has no data of a member.
 * - whole: everything that a start needs was read.
 * - incomplete: a part is missing, or lies elsewhere.
 * - damaged: a part has invalid content, or the member has not finished replacing such a part.
 * - unreadable: this user, this version or the device cannot read it. It may hold the best copy.
 * - busy: its running member changed the files while they were read. Nothing is known about their condition.
 */
export type Condition = "absent" | "empty" | "whole" | "incomplete" | "damaged" | "unreadable" | "busy";

export type Owner = { readonly uid: number; readonly gid: number };

/** The state is "unknown" if the locks could not be tested. `pids` lists the processes that this user can see. */
export type Use = {
  readonly state: "free" | "in-use" | "unknown";
  readonly pids: readonly number[];
  /** Set if the state is unknown, and the files suggest that etcd runs. It names the way on. */
  readonly doubt?: string;
};

/** Unless the directory is intact, these values come from its readable parts and may be too low. */
export type Contents = {
  readonly clusterId?: ClusterId | undefined;
  readonly memberId?: MemberId | undefined;
  readonly members?: readonly ClusterMember[] | undefined;
  readonly removed?: readonly MemberId[] | undefined;
  readonly clusterVersion?: string | undefined;
  /** The newest term that the member has seen. */
  readonly term?: number | undefined;
  /** The last entry of the log. Raft compares logs by the term of this entry, then by its index. */
  readonly lastTerm?: number | undefined;
  readonly lastIndex?: number | undefined;
  /** The stored commit index. It can lag behind, so later entries may also have been acknowledged. */
  readonly commitIndex?: number | undefined;
  /** The revision after the last log entry. `keys`, `members` and `users` are also as of that entry. */
  readonly revision?: number | undefined;
  readonly keys?: number | undefined;
  /** The size of the keys and values of all revisions that are kept. A database with them needs at least that. */
  readonly liveBytes?: number | undefined;
  /** What the keys, revisions and leases take of a member's memory quota. */
  readonly indexBytes?: number | undefined;
  /** The number of values in etcd's database that its WAL does not have, so that nothing can show whether they are right. */
  readonly unverified?: number | undefined;
  readonly users?: readonly string[] | undefined;
  readonly hasAuthentication?: boolean;
  /** Data that neither an import nor a snapshot carries over, as a noun phrase such as "3 keys of the v2 API". */
  readonly uncarried?: string | undefined;
  /** True if a single member starts here without writes that its files prove were acknowledged. */
  readonly isEarlierCopy?: boolean;
};

export type DirectoryFacts = MemberDirectories &
  Contents & {
    readonly condition: Condition;
    /** The reason why the directory is incomplete, damaged, unreadable or busy. */
    readonly problem?: string | undefined;
    readonly format?: "cairn" | "etcd" | undefined;
    /** Where the log is, or was expected. */
    readonly logDirectory?: string | undefined;
    /** True if the directory was used but its log is not here, usually because --wal-dir was omitted. */
    readonly isLogMissing: boolean;
    /** True if --data-dir or --wal-dir is the wrong directory. The contents may then be another member's. */
    readonly isMisplaced?: boolean;
    /** True if a newer version of Cairn wrote the directory. It then counts as unreadable, never as damaged. */
    readonly hasOtherFormat?: boolean;
    /** True if the directory is damaged, and its member replaces the data by itself when it runs and has a leader. */
    readonly canRebuild?: boolean;
    /** True if the damage is in values or entries, which a running member fetches from the others. */
    readonly hasDamagedValues?: boolean;
    /** True if files are damaged, missing or give I/O errors, so that `withSalvaged` may recover the rest. */
    readonly isSalvageable?: boolean;
    /** True if etcd has written to it since Cairn did. The operator must choose one of the two histories. */
    readonly hasTwoHistories?: boolean;
    /** True if a `cairn restore` has not finished: the contents may be the old ones, the new ones, or neither. */
    readonly isRestoring?: boolean;
    /** True if the files or settings show that this is a replica's local copy of a journal in PostgreSQL. */
    readonly isReplica?: boolean;
    /** The user that the member runs as, inferred from the owner of its files. */
    readonly owner: Owner | undefined;
    readonly use: Use;
  };

/** What the start of a Raft member does with a damaged directory. */
export function startOnDamage({
  hasDamagedValues,
  canRebuild,
}: Pick<DirectoryFacts, "hasDamagedValues" | "canRebuild">): "repairs" | "rebuilds" | "refuses" {
  if (hasDamagedValues) return "repairs";
  return canRebuild ? "rebuilds" : "refuses";
}
