// Chooses the cluster id and the revision of a restored cluster (decision 220). The id records the revision at which the
// restored data ended, because the bump and later compactions erase it everywhere else. Clusters keep their ids for
// years, so the encoding must never change.

import { createHash } from "node:crypto";
import { type ClusterId, clusterId } from "../../../base/brand.ts";
import {
  ROUNDED_REVISION,
  revisionAbove,
  revisionByClock,
} from "../../../member/membership/restored-revision.ts";
import { BUMPED_REVISION_MAX } from "../../../storage/etcdfile/key-row.ts";

/** The restored data before the bump. A snapshot file has no cluster id. */
export type Origin = { readonly clusterId: bigint | undefined; readonly revision: number };

export type RestoredIdentity = {
  readonly clusterId: ClusterId;
  /** The new cluster starts at this revision, which must be marked as compacted. */
  readonly revision: number;
  /** Whole sentences for the operator, if the revision may be too low, or is too high for some clients. */
  readonly warnings: readonly string[];
};

/** From its highest bits down, a cluster id holds a checksum, a nonce, and the low bits of the origin's revision. */
const CHECKSUM_BITS = 20n;
const NONCE_BITS = 16n;
const REVISION_BITS = 28n;
/** This many revisions last for three years at 10,000 writes per second. */
const ROUNDED_MARGIN = 1e12;

/**
 * The new revision follows the clock. With a `bump`, it is the origin's revision plus that number instead. `highest` is the
 * highest revision known from other copies, or 0. Throws a RangeError if the result is not above it, or is above 2^52.
 */
export function restoredIdentity(
  origin: Origin,
  highest: number,
  nowMillis: number,
  bump?: number,
): RestoredIdentity {
  const known = Math.max(origin.revision, highest);
  const millis = Math.floor(nowMillis);
  const chosen = bump === undefined ? revisionByClock(known, millis) : origin.revision + bump;
  const revision = chosen ?? revisionAbove(known, millis);
  if (revision > BUMPED_REVISION_MAX)
    throw new RangeError(
      `revision ${known} cannot be bumped that far: the maximum revision after a restore is 2^52`,
    );
  if (revision <= known)
    throw new RangeError(
      `clients may have seen revision ${known}, so --bump-revision must be above ${known - origin.revision}`,
    );
  const warnings: string[] = [];
  if (chosen === undefined)
    warnings.push(
      `this machine's clock is wrong, or is behind the revision of an earlier restore. The new revision is above ${known}, but may be below that of a restore which has left no trace here. Check the clock.`,
    );
  if (revision >= ROUNDED_REVISION)
    warnings.push(
      "the new revision has more than 14 digits. Clients in Lua, such as APISIX, round it, and their watches miss changes. Only a new cluster, filled by etcdctl make-mirror, has a lower one.",
    );
  else if (revision >= ROUNDED_REVISION - ROUNDED_MARGIN)
    warnings.push(
      `after ${ROUNDED_REVISION - revision} writes, the revision will have more than 14 digits. Clients in Lua, such as APISIX, then round it, and their watches miss changes. Pass a smaller --bump-revision, or fill a new cluster with etcdctl make-mirror.`,
    );
  const nonce = BigInt.asUintN(Number(NONCE_BITS), BigInt(millis));
  return { clusterId: clusterId(encode(origin, nonce)), revision, warnings };
}

/**
 * If the cluster `id` was restored from the cluster of `other` or from a snapshot file, returns the revision at which the
 * restored data ended. Finds it only within 2^27 revisions of `other`.
 */
export function originRevision(id: bigint, other: Origin): number | undefined {
  const nonce = BigInt.asUintN(Number(NONCE_BITS), id >> REVISION_BITS);
  const revision = other.revision + Number(BigInt.asIntN(Number(REVISION_BITS), id - BigInt(other.revision)));
  const isOrigin = (from: bigint | undefined) => encode({ clusterId: from, revision }, nonce) === id;
  return isOrigin(other.clusterId) || isOrigin(undefined) ? revision : undefined;
}

function encode({ clusterId: from, revision }: Origin, nonce: bigint): bigint {
  const digest = createHash("sha256")
    .update(`restored from ${from ?? "a file"} ${revision} ${nonce}`)
    .digest();
  const checksum = BigInt.asUintN(Number(CHECKSUM_BITS), digest.readBigUInt64BE());
  const low = BigInt.asUintN(Number(REVISION_BITS), BigInt(revision));
  return (((checksum << NONCE_BITS) | nonce) << REVISION_BITS) | low;
}
