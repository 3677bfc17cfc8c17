// The result of a survey as the local member sees it, and the advice that follows from it. These are pure functions.

import { quorumOf } from "../../../core/cluster/quorum.ts";
import { nameOf, nodeOf, type Peer, publicUrl } from "../cluster/peer.ts";
import { type Cluster, countingVoters, impairedVoters, votersOf } from "../cluster/rules.ts";
import { argv, type Words } from "../command.ts";
import { type Caller, doctorOn, isLocal, otherNode } from "./caller.ts";
import type { Next } from "./plan.ts";

export type Surroundings = {
  readonly own: Peer | undefined;
  readonly others: readonly Peer[];
};

export const NO_OTHER_IS_KNOWN =
  "no other member is known. If there is one, give its client URL in --endpoints";

export function allPeers({ own, others }: Surroundings): Peer[] {
  return own === undefined ? [...others] : [own, ...others];
}

export function hasQuorumWithoutLocal({ others }: Surroundings, cluster: Cluster): boolean {
  return countingVoters(others, cluster).length >= quorumOf(votersOf(cluster.members).length);
}

export const IF_MOST_ARE_LOST =
  'If most members have lost their data, run "cairn restore --from-member" on the node that still has it';

const START = argv`member start --apply`;

/** The ways to a quorum: starting the stopped members loses nothing, so that comes first. */
export function waysToQuorum(
  { here, there, local }: Caller,
  others: readonly Peer[],
  start: Words = START,
): Next[] {
  const stopped = others.filter(({ state }) => state === "stopped");
  if (stopped.length > 0)
    return stopped.map((peer) => (isLocal(peer, local) ? here(start) : there(nodeOf(peer), start)));
  return [doctorOn(local.name)];
}

/** A join that has failed leaves a member without a name, on a machine that may not exist. */
export function isAbandoned({ id, name, state }: Peer): boolean {
  return id !== "" && name === "" && state === "unreachable";
}

/**
 * Like `waysToQuorum`, for a cluster that still has a quorum and can therefore remove a voter that has never started.
 */
export function waysToHealth(caller: Caller, others: readonly Peer[]): Next[] {
  const abandoned = others.filter((peer) => isAbandoned(peer) && !peer.isLearner);
  if (abandoned.length > 0) return abandoned.map(({ id }) => caller.here(argv`member remove ${id}`));
  const impaired = impairedVoters(others);
  // If only a learner is missing, a join was interrupted. Starting the learner would not make it a voter.
  const missing = others.filter(({ state }) => state !== "serving");
  if (impaired.length === 0 && missing.length > 0 && missing.every(({ isLearner }) => isLearner))
    return needsOf(caller, missing);
  if (impaired.length === 0 || others.some(({ state }) => state === "stopped"))
    return waysToQuorum(caller, others);
  return impaired.map((peer) => doctorOn(otherNode(nameOf(peer))));
}

/**
 * What the other members of a serving cluster still need. A command that was run on the wrong node has little to do, and
 * must not report that nothing is left.
 */
export function needsOf(
  { here, there, local }: Caller,
  others: readonly Peer[],
  start: Words = START,
): Next[] {
  const serving = others.find(({ state, members }) => state === "serving" && members !== undefined);
  const current = others.filter(({ id }) => serving?.members?.some((member) => member.id === id) ?? true);
  const endpoint = local.clientUrls.length === 0 ? [] : argv`--endpoints=${publicUrl(local)}`;
  const known = current.flatMap((peer) => {
    if (isAbandoned(peer)) return here(argv`member remove ${peer.id}`);
    if (peer.isLearner) return there(nodeOf(peer), argv`member join ${endpoint} --apply`);
    return peer.state === "stopped" ? there(nodeOf(peer), start) : [];
  });
  const isUnexplained =
    current.some(({ state }) => state === "waiting" || state === "unreachable") ||
    impairedVoters(current).length > 0;
  return known.length === 0 && isUnexplained ? [doctorOn(local.name)] : known;
}
