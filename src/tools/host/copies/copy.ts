// Describes one copy of the data: a data directory, a running cluster, a snapshot file or a point of a backup. A fact
// that could not be read is undefined, never zero.
import type { DirectoryFacts } from "../data-directory/facts.ts";

export type KeyVersion = {
  readonly createRevision: number;
  readonly modRevision: number;
  readonly version: number;
  /** The CRC-32C of the value, if the value was read. */
  readonly checksum: number | undefined;
  readonly hasLease: boolean;
};

/** All keys that exist at one revision, as latin1 strings. */
export type KeyState = { readonly revision: number; readonly keys: ReadonlyMap<string, KeyVersion> };

export type Copy = {
  /** A noun phrase for messages, such as a path or "the cluster". */
  readonly name: string;
  /**
   * - empty: it has no data at all.
   * - whole: `revision` is the end of its history.
   * - partial: it is damaged, and may hold more than was read.
   * - unreadable: nothing is known about its data.
   */
  readonly condition: "empty" | "whole" | "partial" | "unreadable";
  readonly problem?: string | undefined;
  /** A snapshot file has no cluster id. */
  readonly clusterId?: bigint | undefined;
  /** The revision after the last log entry. */
  readonly revision?: number | undefined;
  /** The revision after the last entry that is known to be committed. */
  readonly committedRevision?: number | undefined;
  readonly keys?: number | undefined;
  /** The term of the last log entry. For a cluster with a quorum, this is its current term. */
  readonly term?: number | undefined;
  /** The index of the last log entry. */
  readonly index?: number | undefined;
  readonly commitIndex?: number | undefined;
  /** Increases with each change to users, roles and permissions. */
  readonly authRevision?: number | undefined;
  /** Enabling authentication, and granting a lease, raise no revision of any kind. */
  readonly hasAuth?: boolean | undefined;
  readonly leases?: readonly bigint[] | undefined;
  /** Results of HashKV. */
  readonly hashes?:
    | readonly { readonly revision: number; readonly compactRevision: number; readonly hash: number }[]
    | undefined;
  /** In ascending order of revision. */
  readonly states?: readonly KeyState[] | undefined;
};

/** Describes a data directory without its keys. */
export function describeDirectory(facts: DirectoryFacts, name: string = facts.dataDirectory): Copy {
  const { problem, clusterId, revision, keys, lastTerm: term, lastIndex: index } = facts;
  // Every entry in the log of a sole voter is committed, whatever commit index it has stored.
  const isSoleVoter = facts.members?.every(({ id, isLearner }) => isLearner !== (id === facts.memberId));
  const commitIndex = isSoleVoter === true ? (index ?? facts.commitIndex) : facts.commitIndex;
  return {
    name,
    condition: conditionOf(facts),
    problem,
    clusterId,
    revision,
    keys,
    term,
    index,
    commitIndex,
  };
}

function conditionOf({ condition, isMisplaced }: DirectoryFacts): Copy["condition"] {
  if (isMisplaced === true || condition === "unreadable" || condition === "busy") return "unreadable";
  if (condition === "absent" || condition === "empty") return "empty";
  return condition === "whole" ? "whole" : "partial";
}
