// `cairn member list`: shows the survey, and compares the data of the members that serve.
import { errors } from "../../base/errors.ts";
import { RpcError } from "../../client/errors.ts";
import { type Access, orProblem, withClient } from "../host/cluster/ask.ts";
import { describeTolerance, faultTolerance, impairmentOf } from "../host/cluster/health.ts";
import { nameOf, type Peer } from "../host/cluster/peer.ts";
import { countingVoters, isLeader, votersOf } from "../host/cluster/rules.ts";
import { isReplica } from "../host/data-directory/inspect.ts";
import { oldCopiesNotice } from "../host/data-directory/old-copies.ts";
import { doctorOn } from "../host/procedure/caller.ts";
import { type Print, Refusal } from "../host/procedure/plan.ts";
import type { Procedure } from "../host/procedure/procedure.ts";
import { allPeers, NO_OTHER_IS_KNOWN } from "../host/procedure/surroundings.ts";
import { areReplicas, lookAround, servingCluster } from "./cluster.ts";

export async function list(procedure: Procedure): Promise<void> {
  await checkMembers(procedure);
  const { local, print } = procedure;
  // With only --endpoints, there may be no local member.
  const notice = local.peerUrls.length === 0 ? undefined : oldCopiesNotice(local);
  if (notice !== undefined) print(notice);
}

/** A value that is unknown is null. */
function memberJson(peer: Peer, counts: boolean, runs = ""): object {
  const [server, release] = runs.split(" ");
  const { id, name, peerUrls, clientUrls, isLearner, state, status, conditions, failure, flush } = peer;
  return {
    ...{ id, name, peerUrls, clientUrls, state, isLearner },
    server: server?.toLowerCase() || null,
    release: release || null,
    isLeader: isLeader(peer),
    revision: status?.revision ?? null,
    conditions: conditions ?? null,
    countsForQuorum: counts,
    problem: impairmentOf(peer) ?? (failure ?? flush?.failure)?.text ?? null,
  };
}

/** Fails unless all members serve in one cluster and can write, so that a script can use it as a check. */
export async function checkMembers(procedure: Procedure): Promise<void> {
  const found = await lookAround(procedure, undefined, { showsReleases: true });
  const peers = allPeers(found);
  const cluster = servingCluster(procedure, peers);
  const counting = cluster === undefined ? [] : countingVoters(peers, cluster);
  const voters = votersOf(cluster?.members ?? peers).length;
  // Replicas on PostgreSQL need no quorum.
  const hasTolerance =
    cluster !== undefined &&
    !isReplica(procedure.local) &&
    !(await areReplicas(procedure.access, [cluster.via]));
  if (hasTolerance) procedure.print(describeTolerance(counting.length, voters));
  procedure.record({
    clusterId: cluster?.id ?? null,
    databaseBytes: cluster?.via.status?.dbSize ?? null,
    faultTolerance: hasTolerance ? faultTolerance(counting.length, voters) : null,
    members: peers.map((peer) => memberJson(peer, counting.includes(peer), found.releases.get(peer))),
  });
  const missing = peers.filter(({ state }) => state !== "serving").map(nameOf);
  const doctor = doctorOn(procedure.local.name);
  if (cluster === undefined && found.others.length === 0)
    throw new Refusal(`${procedure.local.name} does not serve, and ${NO_OTHER_IS_KNOWN}`, doctor);
  if (cluster === undefined) throw new Refusal("the cluster has no quorum", doctor);
  if (missing.length > 0)
    throw new Refusal(
      `the cluster has a quorum, but ${missing.join(", ")} ${missing.length === 1 ? "does" : "do"} not serve`,
      doctor,
    );
  const impaired = peers.filter((peer) => impairmentOf(peer) !== undefined).map(nameOf);
  if (impaired.length > 0)
    throw new Refusal(`${impaired.join(", ")} can serve reads, but cannot store writes`, doctor);
  const difference = await differenceAmong(procedure.access, peers, procedure.print);
  if (difference !== undefined) throw new Refusal(difference, doctor);
  for (const learner of peers.filter(({ isLearner }) => isLearner))
    procedure.print(
      `${nameOf(learner)} is a learner, and has no vote. If its join is unfinished, repeat "cairn member join" there.`,
    );
  procedure.print(peers.length === 1 ? "The only member serves." : `All ${peers.length} members serve.`);
}

/**
 * Members of etcd serve whatever history they have, so their hashes are compared at a revision that all have reached.
 * Returns a sentence that names two members whose data differs, if there are any.
 */
export async function differenceAmong(
  access: Access,
  peers: readonly Peer[],
  print: Print,
): Promise<string | undefined> {
  const voters = peers.filter(({ isLearner }) => !isLearner);
  if (voters.length < 2) return undefined;
  const revision = Math.min(...voters.map(({ status }) => status!.revision));
  const options = { timeoutMillis: access.timeoutMillis };
  const answers = await Promise.all(
    voters.map(({ endpoint }) =>
      orProblem(withClient(access, endpoint!, ({ maintenance }) => maintenance.hashKv(revision, options))),
    ),
  );
  const hashes = answers.flatMap((answer, at) =>
    answer instanceof RpcError ? [] : { ...answer, name: nameOf(voters[at]!) },
  );
  for (const { name, hash, compactRevision } of hashes) {
    const other = hashes.find((one) => one.compactRevision === compactRevision && one.hash !== hash);
    if (other !== undefined) return `${name} and ${other.name} have different data at revision ${revision}`;
  }
  const failed = answers.find((answer) => answer instanceof RpcError);
  // A revision that a restore has marked as compacted cannot be hashed, and nothing was written since.
  if (failed !== undefined && !failed.is(errors.compacted))
    print(`Not all members' data was compared: ${failed.message}.`);
  return undefined;
}
