// The ids of a cluster that `cairn restore` creates, and how a member of the old cluster recognises one at a peer's
// address. A peer that does not respond, or any other cluster at its address, never stops a member.
import { type ClusterId, memberId } from "../../base/brand.ts";
import { utf8ToBytes } from "../../base/bytes.ts";
import { hexId } from "../../core/cluster/ids.ts";
import type { ClusterMember, Membership } from "../../core/cluster/membership.ts";
import type { Digest } from "../../ports/digest.ts";
import type { PeerClient, PeerMembers } from "../network/transport.ts";
import { advice, CannotContinueError, joinStep } from "./advice.ts";
import { type InitialCluster, newCluster } from "./initial-cluster.ts";

/** The lowest bits of a restored member's id identify a member of the cluster that the data came from. */
const ANCESTOR_MASK = 0xfff_ffffn;

/**
 * The member's id is derived from the cluster's id. In every other cluster it is the other way round. `ancestors` are the
 * members that the restored data lists.
 */
export function restoredCluster(
  { name, peerUrls }: Pick<ClusterMember, "name" | "peerUrls">,
  clusterId: ClusterId,
  digest: Digest,
  ancestors: readonly ClusterMember[] = [],
): InitialCluster {
  const cluster = newCluster(new Map([[name, peerUrls]]), name, `restore-${hexId(clusterId)}`, digest.sha1);
  const ancestor =
    ancestors.find((old) => old.peerUrls.some((url) => peerUrls.includes(url))) ?? ancestors[0];
  const id = memberId((cluster.localId & ~ANCESTOR_MASK) | (ancestor ? ancestorBits(ancestor, digest) : 0n));
  return {
    ...cluster,
    clusterId,
    localId: id,
    members: cluster.members.map((member) => ({ ...member, id })),
  };
}

/** The name is included, because unrelated clusters with the default token give an address the same member id. */
function ancestorBits({ id, name }: ClusterMember, { sha1 }: Digest): bigint {
  const hash = sha1([utf8ToBytes(`${id} ${name}`)]);
  return new DataView(hash.buffer, hash.byteOffset).getBigUint64(0) & ANCESTOR_MASK;
}

/** Asks the other voters. Returns the reason to stop, if one of them now belongs to a restored cluster. */
export async function findRestore(
  membership: Membership,
  { peers, digest }: { readonly peers: PeerClient; readonly digest: Digest },
  timeoutMillis: number,
): Promise<CannotContinueError | undefined> {
  // A remembered member may lack the name that it has published since.
  const own = membership
    .contacts()
    .map((each) => ({ ...each, name: each.name || (membership.member(each.id)?.name ?? "") }));
  const others = own.filter(({ id, isLearner }) => !isLearner && id !== membership.localId);
  const views = await Promise.all(
    others.map(({ peerUrls }) => peers.members(peerUrls, timeoutMillis).catch(() => undefined)),
  );
  const lists = views.flatMap((view) => (view?.clusterId === membership.clusterId ? [view.members] : []));
  for (const [at, peer] of others.entries()) {
    const view = views[at];
    if (
      view === undefined ||
      view.clusterId === membership.clusterId ||
      !isRestoreOf(peer, own, view, digest)
    )
      continue;
    // This member may not have applied the peer's removal yet, after which the address is free for any use.
    if ([membership.contacts(), ...lists].some((list) => list.every(({ id }) => id !== peer.id))) continue;
    const endpoints = view.members.flatMap(({ clientUrls }) => clientUrls);
    return new CannotContinueError(
      "this member's cluster was replaced by a restore",
      advice(
        `${peer.name} at ${peer.peerUrls.join(",")} now belongs to the restored cluster ${hexId(view.clusterId)}. With the data from before the restore, this member would be part of a second cluster`,
        [
          `to compare this member's data with the restored cluster, and join it: ${joinStep({ endpoints })}`,
          'to keep the old cluster instead: run "cairn member stop --accept-outage --apply" on each node of the restored cluster, start the old members, and run "cairn member join" on the stopped nodes',
        ],
      ),
    );
  }
  return undefined;
}

/** The peer's name, or an ancestor among the `own` members, tells a restore from another cluster at the peer's address. */
function isRestoreOf(
  peer: ClusterMember,
  own: readonly ClusterMember[],
  { clusterId, members }: PeerMembers,
  digest: Digest,
): boolean {
  const first = members.find(
    (member) => restoredCluster(member, clusterId, digest).localId === (member.id & ~ANCESTOR_MASK),
  );
  if (first === undefined) return false;
  if (peer.name !== "" && members.some(({ name }) => name === peer.name)) return true;
  return own.some((member) => ancestorBits(member, digest) === (first.id & ANCESTOR_MASK));
}
