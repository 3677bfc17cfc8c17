// What the readers of both formats report about the state that a data directory's log leads to.
import { clusterId, memberId } from "../../../base/brand.ts";
import { EMPTY, utf8FromBytes } from "../../../base/bytes.ts";
import { memoryUseOf } from "../../../core/apply/memory-quota.ts";
import type { Membership } from "../../../core/cluster/membership.ts";
import type { ValueReader } from "../../../core/mvcc/contract.ts";
import type { Store } from "../../../core/mvcc/store.ts";
import type { Tables } from "../../../member/checkpoint/tables.ts";
import type { SmallTablesOptions } from "../../../member/snapshot/small-tables.ts";
import { nodeClock } from "../../../node/clock.ts";
import type { Contents, MemberDirectories } from "./facts.ts";

/** One read of a data directory. Facts are recorded as they are found, so that they survive a later error. */
export type Reading = MemberDirectories & {
  /** The name of the directory `member`, if it was renamed. */
  readonly memberFolder?: string;
  readonly learnersMax: number;
  note(contents: Contents): void;
  /** Called with the keys that could be read, while their values are still readable. */
  readonly onKeys?: ((keys: ReadKeys) => void) | undefined;
};

export type Revisions = {
  readonly revision: number;
  readonly authRevision: number;
  readonly hasAuth: boolean;
};

export type ReadKeys = {
  readonly store: Store;
  /** Undefined if only the index of the keys could be read. */
  readonly values: ValueReader | undefined;
  /** True if every entry of the log was applied. */
  readonly isComplete: boolean;
  readonly leases?: readonly { readonly id: bigint }[];
  readonly last: Revisions;
  /** As of the stored commit index. */
  readonly committed: Revisions;
};

export function revisionsOf({ access }: Tables, store: Store): Revisions {
  return {
    revision: store.currentRevision,
    authRevision: access.store.revision,
    hasAuth: access.enabled,
  };
}

export function tableOptions(
  { learnersMax }: Pick<Reading, "learnersMax">,
  ids: Contents,
): SmallTablesOptions {
  return {
    clusterId: ids.clusterId ?? clusterId(0n),
    localId: ids.memberId ?? memberId(0n),
    learnersMax,
    leaseSecondsMin: 0,
    clock: nodeClock(),
  };
}

export function membershipContents(membership: Membership): Contents {
  if (!membership.isKnown) return {};
  return { members: membership.members(), removed: membership.removed, clusterVersion: membership.version };
}

export function stateContents({ membership, access, lessor }: Tables, store: Store): Contents {
  // `--bump-revision` leaves a row with an empty key, which no client sees.
  const markers = store.count(EMPTY, EMPTY, store.currentRevision);
  return {
    ...membershipContents(membership),
    revision: store.currentRevision,
    keys: store.keysAlive - markers,
    liveBytes: store.liveBytes,
    indexBytes: Math.ceil(memoryUseOf({ store, lessor }).indexBytes),
    users: access.store.state.users.map(({ name }) => utf8FromBytes(name)),
    ...(access.enabled && { hasAuthentication: true }),
  };
}
