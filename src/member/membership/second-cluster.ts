// Before --force-new-cluster starts a new history, queries the other members to check whether the old cluster is still
// running. A member that does not respond never prevents a start.
import type { ClusterMember, Membership } from "../../core/cluster/membership.ts";
import { quorumOf } from "../../core/cluster/quorum.ts";
import type { PeerClient } from "../network/transport.ts";
import { advice, CannotContinueError, joinStep, type Rejoining } from "./advice.ts";

const TIMEOUT_MILLIS = 2000;

type Requester = {
  readonly peers: PeerClient;
  readonly membership: Membership;
  readonly self: Rejoining;
};

/** A running member of this cluster, and how its membership lists the local member. */
type PeerView = { readonly peer: ClusterMember; readonly self: ClusterMember | undefined };

async function queryPeers(
  { peers, membership }: Requester,
  members: readonly ClusterMember[],
): Promise<PeerView[]> {
  const { localId, clusterId } = membership;
  const views = members
    .filter(({ id }) => id !== localId)
    .map(async (peer) => {
      const view = await peers.members(peer.peerUrls, TIMEOUT_MILLIS).catch(() => undefined);
      if (view?.clusterId !== clusterId) return [];
      return [{ peer, self: view.members.find(({ id }) => id === localId) }];
    });
  return (await Promise.all(views)).flat();
}

function urlsOf(views: readonly PeerView[]): string {
  return views.flatMap(({ peer }) => peer.peerUrls).join(", ");
}

/** Rejects --force-new-cluster while the other members can accept writes without this member. */
export async function refuseSecondCluster(
  requester: Requester,
  voters: readonly ClusterMember[],
): Promise<void> {
  const running = await queryPeers(requester, voters);
  const departed = running.filter(({ self }) => self === undefined);
  if (departed.length === 0 && running.length < quorumOf(voters.length)) return;
  const [why, step] =
    departed.length > 0
      ? [
          `the cluster continues without this member at ${urlsOf(departed)}`,
          `remove --force-new-cluster; then, ${joinStep(requester.self)}`,
        ]
      : [
          `a quorum of the cluster is running at ${urlsOf(running)}`,
          "start this member without --force-new-cluster",
        ];
  throw new CannotContinueError(
    "--force-new-cluster would split the cluster",
    advice(`${why}. Nothing was changed`, [
      `to return to that cluster: ${step}`,
      "to continue with only this member's data: stop all other members, then start this one again",
    ]),
  );
}
