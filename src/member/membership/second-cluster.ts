// Asks the other members, before a forced member begins a new history, whether the old one is
// still running (decision 160). A member that does not answer never prevents a start.
import type { ClusterMember, Membership } from "../../core/cluster/membership.ts";
import { quorumOf } from "../../core/cluster/quorum.ts";
import type { PeerClient } from "../network/transport.ts";
import { advice, CannotGoOnError, healStep, type Rejoining } from "./advice.ts";

const TIMEOUT_MILLIS = 2000;

type Asker = {
  readonly peers: PeerClient;
  readonly membership: Membership;
  readonly self: Rejoining;
};

/** A running member of this cluster, and its record of the asking member. */
type Answer = { readonly peer: ClusterMember; readonly self: ClusterMember | undefined };

async function ask({ peers, membership }: Asker, members: readonly ClusterMember[]): Promise<Answer[]> {
  const { localId, clusterId } = membership;
  const answers = members
    .filter(({ id }) => id !== localId)
    .map(async (peer) => {
      const view = await peers.members(peer.peerUrls, TIMEOUT_MILLIS).catch(() => undefined);
      if (view?.clusterId !== clusterId) return [];
      return [{ peer, self: view.members.find(({ id }) => id === localId) }];
    });
  return (await Promise.all(answers)).flat();
}

function urlsOf(answers: readonly Answer[]): string {
  return answers.flatMap(({ peer }) => peer.peerUrls).join(", ");
}

/** Refuses --force-new-cluster while the other members can take writes without this one. */
export async function refuseSecondCluster(asker: Asker, voters: readonly ClusterMember[]): Promise<void> {
  const running = await ask(asker, voters);
  const departed = running.filter(({ self }) => self === undefined);
  if (departed.length === 0 && running.length < quorumOf(voters.length)) return;
  const [why, step] =
    departed.length > 0
      ? [
          `the cluster continues without this member at ${urlsOf(departed)}`,
          `${healStep(asker.self)}; then start`,
        ]
      : [`a quorum of the cluster is running at ${urlsOf(running)}`, "start"];
  throw new CannotGoOnError(
    "--force-new-cluster would split the cluster",
    advice(`${why}. Nothing was changed`, [
      `to return to that cluster: ${step} this member without --force-new-cluster`,
      "to continue with only this member's data: stop all other members, then start this one again",
    ]),
  );
}
