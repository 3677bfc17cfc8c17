// The conclusions that may be drawn from a survey, as pure functions. What was not seen must never count as safe.
import { quorumOf } from "../../../core/cluster/quorum.ts";
import { countsForQuorum, impairmentOf } from "./health.ts";
import { type Listed, nameOf, type Peer, sharesUrl } from "./peer.ts";

/** Longer than an election takes. A member that has found no leader by then needs other members. */
export const ELECTION_MILLIS = 10_000;

/** A cluster that has a quorum, as one of its voters reports it. */
export type Cluster = { readonly id: string; readonly members: readonly Listed[]; readonly via: Peer };

/** The state in which a plan must leave the cluster, as the local member sees it. */
export type End = {
  readonly clusterId?: string | undefined;
  /** The other voters. They are recognized by their peer URLs, because a replacement gets a new id. */
  readonly voters: readonly Listed[];
  readonly revision?: number | undefined;
};

export function votersOf(members: readonly Listed[]): Listed[] {
  return members.filter(({ isLearner }) => !isLearner);
}

export function isLeader({ status }: Peer): boolean {
  return status !== undefined && status.leader === status.memberId;
}

export function isUp({ state }: Peer): boolean {
  return state === "serving" || state === "waiting";
}

/** Whether some voters have no leader although a majority responds, and too few serve without them. */
export function mayBeElecting(peers: readonly Peer[]): boolean {
  return peers.some(({ status: own, members }) => {
    if (own?.leader !== "0" || members === undefined) return false;
    const voters = votersOf(members).map(({ id }) => id);
    const responding = peers.filter(
      ({ status }) => status?.clusterId === own.clusterId && voters.includes(status.memberId),
    );
    const quorum = quorumOf(voters.length);
    return (
      responding.length >= quorum && responding.filter(({ state }) => state === "serving").length < quorum
    );
  });
}

/** Equal ids are not enough: members that were bootstrapped again from the same flags get the same ids. */
export function belongsTo({ status, members }: Peer, cluster: Cluster): boolean {
  return (
    status?.clusterId === cluster.id &&
    cluster.members.some(({ id }) => id === status.memberId) &&
    (members?.some(({ id }) => id === cluster.via.id) ?? true)
  );
}

/** The cluster that these peers serve, through a healthy leader if possible, and the peers that serve another one. */
export function clusterOf(peers: readonly Peer[]): (Cluster & { strangers: Peer[] }) | undefined {
  const voters = peers.filter(({ state, members }) => state === "serving" && members !== undefined);
  const [via] = voters.toSorted(
    (a, b) =>
      Number(countsForQuorum(b)) - Number(countsForQuorum(a)) || Number(isLeader(b)) - Number(isLeader(a)),
  );
  if (via === undefined) return undefined;
  const cluster = { id: via.status!.clusterId, members: via.members!, via };
  const strangers = voters.filter(
    (peer) => !belongsTo(peer, cluster) || (peer !== via && peer.id === via.id),
  );
  return { ...cluster, strangers };
}

/** The voters among `peers` that serve in this cluster. */
export function servingVoters(peers: readonly Peer[], cluster: Cluster): Peer[] {
  return peers.filter((peer) => peer.state === "serving" && !peer.isLearner && belongsTo(peer, cluster));
}

/** Those of them on which the quorum can rely. A member with a stalled disk serves, but stores nothing. */
export function countingVoters(peers: readonly Peer[], cluster: Cluster): Peer[] {
  return servingVoters(peers, cluster).filter(countsForQuorum);
}

/** The voters that run, and were seen not to count for the quorum. */
export function impairedVoters(peers: readonly Peer[]): Peer[] {
  return peers.filter((peer) => !peer.isLearner && impairmentOf(peer) !== undefined);
}

/** The voters of which nothing is known, apart from those that the operator has named as `gone`. */
export function unaccounted(peers: readonly Peer[], gone: readonly string[]): Peer[] {
  return peers.filter(
    (peer) =>
      peer.state === "unreachable" && !peer.isLearner && peer.id !== "" && !gone.includes(nameOf(peer)),
  );
}

/** Returns a sentence that says how the local member's view differs from the planned end, if it does. */
export function differenceFrom({ clusterId, voters, revision = 0 }: End, own: Peer): string | undefined {
  const { state, status, failure } = own;
  const name = nameOf(own);
  // After a restore, the users may differ from those that the command has credentials for.
  const members =
    failure?.kind === "login" ? own.peerPort?.members : state === "serving" ? own.members : undefined;
  if (members === undefined)
    return `${name} does not serve as a voter: ${failure?.text ?? "it is a learner"}`;
  if (status !== undefined && status.clusterId !== (clusterId ?? status.clusterId))
    return `${name} serves cluster ${status.clusterId} instead of ${clusterId}`;
  const lost = voters.filter(
    ({ id, peerUrls }) =>
      !votersOf(members).some((one) => one.id === id || sharesUrl(one.peerUrls, peerUrls)),
  );
  if (lost.length > 0) return `${name} no longer lists the voters ${lost.map(nameOf).join(", ")}`;
  if (status !== undefined && status.revision < revision)
    return `${name} is at revision ${status.revision}, which is lower than ${revision}`;
  return undefined;
}
