// The reasons for which the `cairn member` commands refuse. Each check is a pure function of the survey and the facts of
// the directory, and returns a Refusal or nothing. What was not seen must never count as safe.

import { sh } from "../../../base/shell.ts";
import { quorumOf } from "../../../core/cluster/quorum.ts";
import { countsForQuorum, impairmentOf } from "../cluster/health.ts";
import { type Listed, nameOf, nodeOf, type Peer, publicUrl, sharesUrl } from "../cluster/peer.ts";
import { belongsTo, type Cluster, clusterOf, countingVoters, isUp, votersOf } from "../cluster/rules.ts";
import { minorOf } from "../cluster/versions.ts";
import { argv, input } from "../command.ts";
import { type Contents, type DirectoryFacts, startOnDamage } from "../data-directory/facts.ts";
import { type Caller, checkAccounted, doctorOn, isLocal, otherNode } from "./caller.ts";
import { storedIn } from "./local-data.ts";
import { Refusal } from "./plan.ts";
import {
  hasQuorumWithoutLocal,
  IF_MOST_ARE_LOST,
  isAbandoned,
  NO_OTHER_IS_KNOWN,
  type Surroundings,
  waysToHealth,
  waysToQuorum,
} from "./surroundings.ts";

/**
 * Refuses a start that would form a second cluster: a member without data would bootstrap a new one, and members of a
 * replaced cluster would revive the old one.
 */
export function checkNoSplit(
  { local, here, endpoints }: Caller,
  others: readonly Peer[],
  facts: Contents & Pick<DirectoryFacts, "condition" | "problem" | "canRebuild" | "hasDamagedValues">,
  { isBootstrap = false } = {},
): Refusal | undefined {
  const serving = others.find(({ state, members }) => state === "serving" && members !== undefined);
  const join =
    serving && here(argv`member join ${endpoints.length > 0 ? [] : argv`--endpoints=${serving.endpoint}`}`);
  // The others may have started empty, and a join would then give up the only copy.
  const isAhead = (facts.revision ?? 0) > (serving?.status?.revision ?? Infinity);
  const refusal = (reason: string): Refusal =>
    isAhead
      ? new Refusal(
          `${reason}. Its revision is higher than that of the running members`,
          doctorOn(local.name),
        )
      : new Refusal(reason, join ?? doctorOn(local.name));
  if (facts.condition === "absent" || facts.condition === "empty") {
    const hasRun = others.some(({ members }) =>
      members?.some((member) => member.name !== "" && isLocal(member, local)),
    );
    const isAdded = serving?.members?.some((member) => isLocal(member, local));
    const reason = `${local.dataDirectory} has no data, so ${local.name} could start a second, empty cluster`;
    if (hasRun || isAdded === false)
      return refusal(serving === undefined ? `${reason}. ${IF_MOST_ARE_LOST}` : reason);
    if (isAdded || isBootstrap) return undefined;
    const hint = others.length === 0 ? `, and ${NO_OTHER_IS_KNOWN}` : "";
    return refusal(
      `${reason}${hint}. ${IF_MOST_ARE_LOST}. For the first start of a new cluster, add --bootstrap`,
    );
  }
  // etcd would take a missing log for a first start, and then skip as many writes as its database has applied.
  if (facts.condition === "incomplete")
    return refusal(`${local.dataDirectory} is incomplete: ${facts.problem}`);
  if (serving === undefined) return undefined;
  if (facts.condition === "damaged" && startOnDamage(facts) === "refuses")
    return refusal(`${local.dataDirectory} is damaged (${facts.problem}), so ${local.name} would exit`);
  const { clusterId, memberId } = storedIn(facts);
  if (clusterId === undefined) return undefined;
  if (serving.status!.clusterId === clusterId && serving.members!.some(({ id }) => id === memberId))
    return undefined;
  return refusal(
    `${local.name} is not a member of the cluster that ${nameOf(serving)} serves, and could form a second one`,
  );
}

/** A member that runs without responding may be a restored one that is only slow, and a start here would revive its past. */
export function checkOthersAreKnown(caller: Caller, others: readonly Peer[]): Refusal | undefined {
  const { local, again } = caller;
  if (others.some(({ state }) => state === "serving")) return undefined;
  const voters = others.filter(({ isLearner }) => !isLearner);
  const completesQuorum = voters.filter(isUp).length + 1 >= quorumOf(voters.length + 1);
  const risk = `and if it was restored, starting ${local.name} would form a second cluster`;
  const unknown = completesQuorum ? checkAccounted(caller, voters, risk) : undefined;
  if (unknown !== undefined) return unknown;
  for (const peer of others.filter(({ state, status }) => state === "waiting" && status === undefined)) {
    // etcd responds at its peer URL even without a quorum.
    const isSilent = peer.peerPort?.failure?.kind === "silent";
    const isUnrelated = peer.peerPort?.members?.every(
      (one) => one.name !== local.name && !isLocal(one, local),
    );
    if (isSilent || isUnrelated)
      return new Refusal(
        `${nameOf(peer)} is running, but ${isSilent ? "does not respond" : `does not list ${local.name}`}. If it was restored, starting ${local.name} could form a second cluster. If it hangs, stop it first`,
        doctorOn(otherNode(nameOf(peer))),
        again(),
      );
  }
  return undefined;
}

/** `corrupt` has the ids of the members with a CORRUPT alarm. */
export function checkRestart(
  caller: Caller,
  found: Surroundings,
  cluster: Cluster | undefined,
  corrupt: readonly string[],
): Refusal | undefined {
  const { own, others } = found;
  const healthy = cluster === undefined ? [] : countingVoters(others, cluster);
  const unhealthy = votersOf(cluster?.members ?? others).filter(
    (member) =>
      !isLocal(member, caller.local) &&
      member.id !== own?.id &&
      (!healthy.some(({ id }) => id === member.id) || corrupt.includes(member.id)),
  );
  if (unhealthy.length === 0) return undefined;
  const way =
    checkStop(caller, found) === undefined
      ? 'To restart anyway, use "cairn member stop" and "cairn member start"'
      : 'Repair or replace them first, or use "cairn member stop --accept-outage" and "cairn member start"';
  return new Refusal(
    `a restart now could cost the quorum, because these voters are not healthy: ${unhealthy.map(nameOf).join(", ")}. ${way}`,
    ...(cluster === undefined ? waysToQuorum(caller, others) : waysToHealth(caller, others)),
    caller.again(),
  );
}

/** The cluster that the local member serves. If it runs without responding to this command, the others may still rely on it. */
function clusterAround({ own, others }: Surroundings): Cluster | undefined {
  return clusterOf(own?.state === "waiting" && own.status === undefined ? others : own ? [own] : []);
}

/** A member that this command cannot ask must not be taken for one without a cluster. */
function checkIsSeen({ local }: Caller, { own, others }: Surroundings, way = ""): Refusal | undefined {
  const failure = own?.status === undefined ? own?.failure : undefined;
  if (others.length === 0 || failure === undefined || !["tls", "reset", "login"].includes(failure.kind))
    return undefined;
  const flags = failure.kind === "login" ? "--user" : "--cacert, --cert and --key";
  return new Refusal(
    `${local.name} cannot be asked whether the quorum needs it (${failure.text}). Correct ${flags}${way}`,
  );
}

/**
 * Refuses to stop the member if a serving cluster would lose its quorum. Clusters of one or two members are exempt,
 * because they cannot avoid that.
 */
export function checkNoOutage(caller: Caller, found: Surroundings): Refusal | undefined {
  const blind = checkIsSeen(caller, found);
  if (blind !== undefined) return blind;
  const cluster = found.own && found.others.length >= 2 ? clusterAround(found) : undefined;
  if (cluster === undefined || hasQuorumWithoutLocal(found, cluster)) return undefined;
  return new Refusal(
    `without ${caller.local.name} there would be no quorum`,
    ...waysToHealth(caller, found.others),
    caller.again(),
  );
}

/** Refuses to end a quorum, which needs --accept-outage. A voter that does not count for it can always be stopped. */
export function checkStop(caller: Caller, found: Surroundings): Refusal | undefined {
  const { local, again } = caller;
  const blind = checkIsSeen(caller, found, ". To stop it anyway, add --accept-outage");
  if (blind !== undefined) return blind;
  const mayCount = found.own && (found.own.status === undefined || countsForQuorum(found.own));
  const cluster = mayCount ? clusterAround(found) : undefined;
  if (cluster === undefined || hasQuorumWithoutLocal(found, cluster)) return undefined;
  const reason = `without ${local.name} there would be no quorum`;
  if (votersOf(cluster.members).length < 3)
    return new Refusal(`${reason}. To stop it anyway, add --accept-outage`, again(argv`--accept-outage`));
  const counting = countingVoters(found.others, cluster);
  const missing = votersOf(cluster.members)
    .filter(
      (member) =>
        member.id !== found.own!.id &&
        !isLocal(member, local) &&
        !counting.some(({ id }) => id === member.id),
    )
    .map((member) => {
      const peer = found.others.find(({ id }) => id === member.id);
      return (peer && impairmentOf(peer)) ?? `${nameOf(member)} does not serve`;
    });
  // A script that follows the next lines must not end the quorum, so they do not offer the flag.
  return new Refusal(
    `${reason}: ${missing.join("; ")}. To keep the cluster serving, repair that first. To shut the cluster down, add --accept-outage`,
    ...waysToHealth(caller, found.others),
    again(),
  );
}

/** What a replacement of the local member is about to do, and what was read for it beyond the survey. */
export type Replacement = {
  /** This node's entries in the member list, which will be removed. */
  readonly entries: readonly Listed[];
  /** True if a process has the local directory open. */
  readonly isRunning: boolean;
  readonly corrupt: readonly string[];
  readonly learnersMax: number;
  /** The version of the program that will start, or "" if it is unknown or a downgrade holds the cluster's version. */
  readonly version: string;
};

export function checkReplacement(
  caller: Caller,
  { own, others }: Surroundings,
  cluster: Cluster,
  { entries, isRunning, corrupt, learnersMax, version }: Replacement,
): Refusal | undefined {
  const { local, there, again } = caller;
  const isReplaced = ({ id }: Listed): boolean => entries.some((entry) => entry.id === id);
  const staying = cluster.members.filter((member) => !isReplaced(member));
  // The directory may be a copy, or the flags may be those of another node.
  const elsewhere = [...others, ...(own ? [own] : [])].find((peer) => peer.status && isReplaced(peer));
  if (elsewhere !== undefined && !isRunning)
    return new Refusal(
      `member ${elsewhere.id} (${elsewhere.name}) is running at ${elsewhere.endpoint}, but not on ${local.dataDirectory}: check this node's --data-dir and --initial-advertise-peer-urls. If both are right, stop that member first`,
    );
  const namesake = staying.find(({ name }) => name === local.name && name !== "default");
  if (namesake !== undefined)
    return new Refusal(
      `the cluster has another member named ${local.name}, at ${namesake.peerUrls.join(",")}. If that was this node's old address, remove it; otherwise give this member another --name`,
      there(nameOf(cluster.via), argv`member remove ${namesake.id}`),
      again(),
    );
  const healthy = countingVoters(others, cluster).filter(
    (peer) => !corrupt.includes(peer.id) && !isReplaced(peer),
  );
  const needed = quorumOf(votersOf(cluster.members).length);
  if (healthy.length < needed)
    return new Refusal(
      `without ${local.name} there would be no quorum. ${needed} other voters must serve, be able to write, and have no CORRUPT alarm; currently healthy: ${healthy.map(nameOf).join(", ") || "none"}`,
      ...waysToHealth(caller, others),
    );
  // A cluster raises its version to that of its oldest member, and an etcd that is older than its cluster exits.
  const oldest = Math.min(...healthy.map(({ status }) => minorOf(status!.version) ?? 0));
  if ((minorOf(version) ?? Infinity) < oldest)
    return new Refusal(
      `${local.name} has etcd ${version}, which cannot join members that all run 3.${oldest} or later. Upgrade the program or image of ${local.name} first`,
    );
  const voters = others.filter(({ id }) => staying.some((member) => member.id === id));
  const unknown = checkAccounted(caller, voters, "and the cluster adds no member while a voter is missing");
  const learners = staying.filter(({ isLearner }) => isLearner);
  if (unknown !== undefined || learners.length < learnersMax) return unknown;
  const { id, peerUrls } = learners[0]!;
  const learner = others.find((peer) => peer.id === id);
  if (learner !== undefined && isAbandoned(learner))
    return new Refusal(
      `the learner at ${peerUrls.join(",")} has never started, and members join one at a time. Remove it, unless its node is joining right now`,
      there(nameOf(cluster.via), argv`member remove ${id}`),
      again(),
    );
  return new Refusal(
    `the learner at ${peerUrls.join(",")} has not been promoted yet, and members join one at a time. If its machine is gone, run "${sh`cairn member remove ${id}`}" instead`,
    there(nodeOf(learner ?? learners[0]!), argv`member join --endpoints=${publicUrl(cluster.via)} --apply`),
    again(),
  );
}

/**
 * Only a member that was seen not to serve may be removed, and this node may be the only one that cannot reach it.
 * `contacts` names the serving members that have a connection to it, and is undefined if none of them could be asked.
 */
export function checkRemoval(
  { gone, there, again }: Caller,
  member: Listed,
  peer: Peer | undefined,
  cluster: Cluster,
  contacts: readonly string[] | undefined,
): Refusal | undefined {
  const name = nameOf(member);
  const refusal = (sign: string): Refusal =>
    new Refusal(
      `${name} ${sign}: check the name, or stop that member first`,
      there(name, argv`member stop --apply`),
      again(),
    );
  if (peer?.status !== undefined)
    return peer.state === "serving" && belongsTo(peer, cluster) ? refusal("is serving") : undefined;
  // A firewall that rejects this node's connections makes a member look stopped.
  if (contacts?.length) return refusal(`is connected to ${contacts.join(", ")}, and may be serving`);
  if (peer?.state === "stopped") return undefined;
  if (peer?.peerPort?.members?.some(({ id, clientUrls }) => id === member.id && clientUrls.length > 0))
    return refusal("runs, and may be serving at a port that this node cannot reach");
  if (contacts !== undefined || gone.includes(name) || gone.includes(member.id)) return undefined;
  return new Refusal(
    `${name} cannot be reached from this node, and the other members serve no metrics that would show whether they reach it. Use --gone if its machine is switched off or destroyed`,
    again(argv`--gone=${name}`),
  );
}

/**
 * Members dial the URLs of the member list. If none of those works, no quorum can form that would change the list.
 * `entry` is the local member in its stored list.
 */
export function checkScheme(
  { local }: { readonly local: Pick<Listed, "peerUrls"> },
  entry: Listed | undefined,
  others: readonly Peer[],
): Refusal | undefined {
  const [wanted, known] = [local.peerUrls[0], entry?.peerUrls[0]].map((url) => url?.split(":")[0]);
  if (known === undefined || known === wanted || others.length === 0) return undefined;
  if (others.some(({ state }) => state === "serving")) return undefined;
  return new Refusal(
    `the member list has ${entry!.peerUrls[0]}, but the settings use ${wanted}, so the members cannot reach each other`,
    {
      on: "each node",
      command: sh`put ${known} back into the peer URLs, and restart the member. Then change one member at a time: "etcdctl member update" first, then its settings`,
    },
  );
}

/** A node without data cannot show which cluster it belongs to, and --endpoints may name the wrong one. */
export function checkNoOtherCluster(
  { local, here }: Caller,
  cluster: Cluster,
  neighbours: readonly Peer[],
): Refusal | undefined {
  const other = neighbours.find(
    (peer) =>
      peer.state === "serving" &&
      !belongsTo(peer, cluster) &&
      peer.members?.some((member) => isLocal(member, local)),
  );
  if (other === undefined) return undefined;
  return new Refusal(
    `${nameOf(other)} of --initial-cluster serves another cluster than ${nameOf(cluster.via)}, and lists this node. To move the node to the cluster of ${nameOf(cluster.via)}, correct its --initial-cluster first`,
    here(argv`member join --endpoints=${other.endpoint}`),
  );
}

/** `local` has the new URLs. The cluster would reject them only after the member's settings have been changed. */
export function checkAddressIsFree({ local, here }: Caller, others: readonly Peer[]): Refusal | undefined {
  const taken = others.find((peer) => peer.status !== undefined && sharesUrl(peer.peerUrls, local.peerUrls));
  return (
    taken &&
    new Refusal(
      `${nameOf(taken)} is running at ${taken.peerUrls.join(",")}`,
      here(argv`member set-address ${input("ANOTHER-ADDRESS")}`),
    )
  );
}
