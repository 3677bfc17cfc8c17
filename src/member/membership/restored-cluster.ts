// The ids of a cluster that `cairn restore` creates, and how a member of the old cluster recognises one at a peer's
// address (decision 155). A peer that does not respond, or any other cluster at its address, never stops a member.
import type { ClusterId } from "../../base/brand.ts";
import { hexId } from "../../core/cluster/ids.ts";
import type { ClusterMember, Membership } from "../../core/cluster/membership.ts";
import type { Digest } from "../../ports/digest.ts";
import type { PeerClient, PeerMembers } from "../network/transport.ts";
import { advice, CannotContinueError, joinStep } from "./advice.ts";
import { type InitialCluster, newCluster } from "./initial-cluster.ts";

/** The member's id is derived from the cluster's id. In every other cluster it is the other way round. */
export function restoredCluster(
  { name, peerUrls }: Pick<ClusterMember, "name" | "peerUrls">,
  clusterId: ClusterId,
  { sha1 }: Digest,
): InitialCluster {
  return { ...newCluster(new Map([[name, peerUrls]]), name, `restore-${hexId(clusterId)}`, sha1), clusterId };
}

/** Asks the other voters. Returns the reason to stop, if one of them now belongs to a restored cluster. */
export async function findRestore(
  membership: Membership,
  { peers, digest }: { readonly peers: PeerClient; readonly digest: Digest },
  timeoutMillis: number,
): Promise<CannotContinueError | undefined> {
  const others = membership.contacts().filter(({ id, isLearner }) => !isLearner && id !== membership.localId);
  const views = await Promise.all(
    others.map(({ peerUrls }) => peers.members(peerUrls, timeoutMillis).catch(() => undefined)),
  );
  const lists = views.flatMap((view) => (view?.clusterId === membership.clusterId ? [view.members] : []));
  for (const [at, contact] of others.entries()) {
    // A remembered member may lack the name that it has published since.
    const peer = { ...contact, name: contact.name || (membership.member(contact.id)?.name ?? "") };
    const view = views[at];
    if (view === undefined || view.clusterId === membership.clusterId || !isRestoreOf(peer, view, digest))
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
          'to keep the old cluster instead: run "cairn member stop --apply" on each node of the restored cluster, start the old members, and run "cairn member join" on the stopped nodes',
        ],
      ),
    );
  }
  return undefined;
}

/** The name tells a restore of the peer from another cluster that was given its address. */
function isRestoreOf(peer: ClusterMember, { clusterId, members }: PeerMembers, digest: Digest): boolean {
  return (
    peer.name !== "" &&
    members.some(({ name }) => name === peer.name) &&
    members.some((member) => restoredCluster(member, clusterId, digest).localId === member.id)
  );
}
