// Counts connected members, for etcd's check that a membership change does not break the quorum.
import type { MemberId } from "../../base/brand.ts";
import type { ClusterMember } from "../../core/cluster/membership.ts";
import type { Transport } from "./transport.ts";

type Activity = Pick<Transport, "activeSince">;

export function isConnectedSince(transport: Activity, since: number, id: MemberId): boolean {
  const active = transport.activeSince(id);
  return active !== undefined && active < since;
}

/** The local member counts as connected. */
export function countConnected(
  transport: Activity,
  since: number,
  self: MemberId,
  members: readonly ClusterMember[],
): number {
  return members.filter(({ id }) => id === self || isConnectedSince(transport, since, id)).length;
}
