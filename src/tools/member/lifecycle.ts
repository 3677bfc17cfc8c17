// `cairn member list`, `stop`, `start` and `restart`: the commands that change neither data nor membership.

import { setTimeout as pause } from "node:timers/promises";
import { errors } from "../../base/errors.ts";
import { RpcError } from "../../client/errors.ts";
import { quorumOf } from "../../core/cluster/quorum.ts";
import { findHealMarker } from "../../member/upkeep/heal-marker.ts";
import { nodeDisk } from "../../node/disk.ts";
import { AlarmType } from "../../wire/generated/etcdserverpb.ts";
import { orProblem, withClient } from "../host/cluster/ask.ts";
import { nameOf, numericId, type Peer } from "../host/cluster/peer.ts";
import { ELECTION_MILLIS, isUp, servingVoters, votersOf } from "../host/cluster/rules.ts";
import { probe } from "../host/cluster/survey.ts";
import { clusterCopy } from "../host/copies/cluster.ts";
import { directoryCopy } from "../host/copies/directory.ts";
import { readAndCompare } from "../host/copies/sources.ts";
import type { DirectoryFacts } from "../host/data-directory/facts.ts";
import { inspectDirectory, isReplica } from "../host/data-directory/inspect.ts";
import { endSteps, sameCluster } from "../host/procedure/end.ts";
import { apiServerSteps } from "../host/procedure/kubernetes.ts";
import { storedIn } from "../host/procedure/local-data.ts";
import { type Next, Refusal, runPlan, type Step, waitUntil } from "../host/procedure/plan.ts";
import {
  isLocal,
  listedOf,
  type Procedure,
  requireAccounted,
  startByHand,
  startSteps,
} from "../host/procedure/procedure.ts";
import { signal } from "../host/procedure/programs.ts";
import { safetyCopySteps } from "../host/procedure/safety-copy.ts";
import { isRunning, processesOf, RESTART_MILLIS, waitForExit } from "../host/procedure/service.ts";
import {
  allPeers,
  handOverSteps,
  hasQuorumWithoutLocal,
  IF_MOST_ARE_LOST,
  lookAround,
  needsOf,
  type Surroundings,
  servingCluster,
  waysToQuorum,
} from "./cluster.ts";

const NO_OTHER_IS_KNOWN = "no other member is known. If there is one, give its client URL in --endpoints";

/** Fails unless all members serve in one cluster, so that a script can use it as a check. */
export async function list(procedure: Procedure): Promise<void> {
  const { own, others } = await lookAround(procedure);
  const peers = own === undefined ? others : [own, ...others];
  const cluster = servingCluster({ ...procedure, endpoints: [] }, peers);
  const missing = peers.filter(({ state }) => state !== "serving").map(nameOf);
  const doctor = { on: procedure.local.name, command: "cairn doctor" };
  if (cluster === undefined && others.length === 0)
    throw new Refusal(`${procedure.local.name} does not serve, and ${NO_OTHER_IS_KNOWN}`, doctor);
  if (cluster === undefined) throw new Refusal("the cluster has no quorum", doctor);
  if (missing.length > 0)
    throw new Refusal(
      `the cluster has a quorum, but these members do not serve: ${missing.join(", ")}`,
      doctor,
    );
  const difference = await differenceAmong(procedure, peers);
  if (difference !== undefined) throw new Refusal(difference, doctor);
  procedure.print(peers.length === 1 ? "The only member serves." : `All ${peers.length} members serve.`);
}

/**
 * Members of etcd serve whatever history they have, so their hashes are compared at a revision that all have reached.
 * Returns a sentence that names two members whose data differs, if there are any.
 */
async function differenceAmong(
  { access, print }: Procedure,
  peers: readonly Peer[],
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

export async function stop(procedure: Procedure): Promise<void> {
  const { local, print, here } = procedure;
  const found = await lookAround(procedure);
  const cluster =
    found.own?.state === "serving" ? servingCluster({ ...procedure, endpoints: [] }, [found.own]) : undefined;
  if (cluster !== undefined && !isReplica(local) && !hasQuorumWithoutLocal(found, cluster))
    print(`Without ${local.name}, cluster ${cluster.id} has no quorum, and stops serving.`);
  const staysStopped: Step = {
    text: "Check that nothing starts it again.",
    async run() {
      await pause(local.service?.restartMillis ?? RESTART_MILLIS);
      if (await isRunning(local))
        throw new Refusal(
          `${local.name} was started again by a supervisor that this command does not know`,
          procedure.again("--stop-command=COMMAND", "--start-command=COMMAND"),
        );
    },
  };
  const steps = [...handOverSteps(procedure, found), stopStep(procedure), staysStopped];
  const command = `continue with the restore or join for which you stopped it, or run "${here("member start --apply").command}"`;
  await runPlan({ steps, next: () => [{ on: local.name, command }] }, procedure);
}

function stopStep({ local }: Procedure): Step {
  const { service, name } = local;
  if (service !== undefined) return { text: `Stop ${name}.`, run: (report) => service.stop(report) };
  return {
    text: `Send SIGTERM to ${name}, and wait until it has exited.`,
    async run(report) {
      for (const pid of (await processesOf(local)).pids) signal(pid, "SIGTERM");
      await waitForExit(local, report);
    },
  };
}

/** Starts the member, and waits until it serves, or until it is clear that it lacks a quorum. */
export function startWithOrWithoutQuorum(procedure: Procedure, others: readonly Peer[]): Step[] {
  const hasCompany = others.length === 0 || others.some(({ state }) => state === "serving");
  let waitingSince: number | undefined;
  return startSteps(procedure, hasCompany ? "it serves" : "it runs", async ({ name, state, failure }) => {
    if (state === "serving") return undefined;
    waitingSince = state === "waiting" ? (waitingSince ?? performance.now()) : undefined;
    const patience = others.some((peer) => peer.state === "waiting") ? ELECTION_MILLIS : 0;
    if (!hasCompany && performance.now() - (waitingSince ?? Infinity) >= patience) return undefined;
    if (performance.now() - (waitingSince ?? Infinity) > 6 * ELECTION_MILLIS)
      throw new Refusal(`${name} runs, but does not serve: ${failure?.text}`, {
        on: name,
        command: "cairn doctor",
      });
    return `${name} does not serve: ${failure?.text}`;
  });
}

export async function start(procedure: Procedure): Promise<void> {
  const { local, access, here } = procedure;
  const facts = await inspectDirectory(local);
  const found = await lookAround(procedure, facts);
  const isStarted = await isRunning(local);
  const isJoining = (await findHealMarker(nodeDisk(), local.dataDirectory)) !== undefined;
  const isChecked = !isStarted && !isJoining && !isReplica(local);
  if (isChecked) refuseSplit(procedure, facts, found);
  const copy = isChecked ? await beforeStartSteps(procedure, found) : [];
  const serves = async (): Promise<boolean> => (await probe(listedOf(local), access)).state === "serving";
  // The API server has crashed without etcd, and the kubelet would keep it waiting.
  const apiServer = (await apiServerSteps(local, access, { restarts: found.own?.state !== "serving" })).map(
    ({ text, run }): Step => ({
      text,
      run: async (report) =>
        (await serves()) ? run(report) : report("Skipped, because there is no quorum yet."),
    }),
  );
  const next = async (): Promise<Next[]> => {
    if (local.service === undefined && !isStarted) return startByHand(local);
    if (isJoining) return [here("member join --apply")];
    if (!(await serves())) return waysToQuorum(procedure, found.others);
    return needsOf(procedure, await probeWaiting(procedure, found.others));
  };
  const steps = [
    ...copy,
    ...startWithOrWithoutQuorum(procedure, found.others),
    ...(isJoining ? [] : comparisonSteps(procedure, found.others, { wasRunning: isStarted })),
    ...apiServer,
    ...(isJoining ? [] : await sameClusterSteps(procedure, found, { mayLackQuorum: true })),
  ];
  await runPlan({ steps, next }, procedure);
}

/** The check of a plan that restarts the member as it is. A learner's end is its promotion, and a replica has no voters. */
export async function sameClusterSteps(
  procedure: Procedure,
  found: Surroundings,
  { mayLackQuorum = false } = {},
): Promise<Step[]> {
  if (found.own?.isLearner) return [];
  const end = sameCluster(procedure, allPeers(found));
  const voters = isReplica(procedure.local) ? [] : end.voters;
  const isOptional = mayLackQuorum && end.clusterId === undefined;
  return await endSteps(procedure, () => ({ ...end, voters, mayLackQuorum: isOptional }));
}

/**
 * Refuses to start a stopped member if that could overwrite its data or form a second cluster. Returns the step that
 * keeps a copy, unless another member was seen to have the data.
 */
export async function beforeStartSteps(
  procedure: Procedure,
  { others }: Pick<Surroundings, "others">,
): Promise<Step[]> {
  const { local, invocation, again } = procedure;
  if (others.length === 0 || (await isRunning(local))) return [];
  const isElsewhere = await refuseFork(procedure, others);
  refuseBesideUnknown(procedure, others);
  return isElsewhere || invocation.flags.bool("no-copy") ? [] : safetyCopySteps(local, again("--no-copy"));
}

/** Looks again at the members that lacked a quorum, because they may have been waiting for the local one. */
function probeWaiting({ access }: Procedure, peers: readonly Peer[]): Promise<Peer[]> {
  return Promise.all(peers.map((peer) => (peer.state === "waiting" ? probe(peer, access) : peer)));
}

/**
 * An etcd that has started without a quorum responds only once it has one, so `refuseFork` could not read its data.
 * If that data differs, stopping the local member takes the quorum away again, before clients write to both histories.
 */
export function comparisonSteps(
  procedure: Procedure,
  others: readonly Peer[],
  { wasRunning = false } = {},
): Step[] {
  const { local, access } = procedure;
  const mayCompleteQuorum =
    others.some(({ state }) => state === "waiting") && !others.some(({ state }) => state === "serving");
  const undo = wasRunning ? undefined : local.service;
  // A member without a service is started by hand, after the plan.
  if (!mayCompleteQuorum || isReplica(local) || (!wasRunning && undo === undefined)) return [];
  const run: Step["run"] = async (report) => {
    const own = await probe(listedOf(local), access);
    if (own.state !== "serving") return report("Skipped, because there is no quorum yet.");
    let peers = others;
    const silence = async (waitedMillis: number): Promise<string | undefined> => {
      peers = await probeWaiting(procedure, peers);
      const late = peers.find(({ state }) => state === "waiting");
      return late && waitedMillis < ELECTION_MILLIS ? `${nameOf(late)} does not serve` : undefined;
    };
    await waitUntil(silence, Infinity, report);
    for (const late of peers.filter(({ state }) => state === "waiting"))
      report(`The data of ${nameOf(late)} was not compared, because it does not serve.`);
    const difference = await differenceAmong(procedure, [
      own,
      ...peers.filter(({ state }) => state === "serving"),
    ]);
    if (difference === undefined) return;
    const doctor = { on: local.name, command: "cairn doctor" };
    if (undo === undefined) throw new Refusal(difference, doctor);
    await undo.stop(report);
    throw new Refusal(
      `${difference}. ${local.name} was stopped again, so that the cluster does not serve two histories`,
      doctor,
    );
  };
  const ifDifferent = undo === undefined ? "" : `, and stop ${local.name} again if it differs`;
  return [{ text: `Compare the members' data${ifDifferent}.`, run }];
}

/** A member without data would bootstrap a cluster of its own, and members of a replaced cluster would revive it. */
function refuseSplit(procedure: Procedure, facts: DirectoryFacts, { others }: Surroundings): void {
  const { local, here } = procedure;
  const serving = others.find(({ state, members }) => state === "serving" && members !== undefined);
  const join =
    serving && here(`member join${procedure.endpoints.length > 0 ? "" : ` --endpoints=${serving.endpoint}`}`);
  const refuse = (reason: string): never => {
    throw new Refusal(`${reason}`, join ?? { on: local.name, command: "cairn doctor" });
  };
  if (facts.condition === "absent" || facts.condition === "empty") {
    const hasRun = others.some(({ members }) =>
      members?.some((member) => member.name !== "" && isLocal(member, local)),
    );
    const isAdded = serving?.members?.some((member) => isLocal(member, local));
    const reason = `${local.dataDirectory} has no data, so ${local.name} could start a second, empty cluster`;
    if (hasRun || isAdded === false)
      refuse(serving === undefined ? `${reason}. ${IF_MOST_ARE_LOST}` : reason);
    const hint = others.length === 0 ? `, and ${NO_OTHER_IS_KNOWN}` : "";
    if (isAdded === undefined && !procedure.invocation.flags.bool("bootstrap"))
      refuse(`${reason}${hint}. ${IF_MOST_ARE_LOST}. For the first start of a new cluster, add --bootstrap`);
  } else if (facts.condition === "damaged" && serving !== undefined) {
    refuse(`${local.dataDirectory} is damaged (${facts.problem}), so ${local.name} would exit`);
  } else if (serving !== undefined && facts.clusterId !== undefined) {
    const { clusterId, memberId } = storedIn(facts);
    const isListed =
      serving.status!.clusterId === clusterId && serving.members!.some(({ id }) => id === memberId);
    if (!isListed)
      refuse(
        `${local.name} is not a member of the cluster that ${nameOf(serving)} serves, and could form a second one`,
      );
  }
}

/**
 * etcd lets the leader overwrite a member whose history differs, or serves both histories. Cairn would exit.
 * Returns true if a running member has all of the local data.
 */
async function refuseFork(procedure: Procedure, others: readonly Peer[]): Promise<boolean> {
  const { local, access, here } = procedure;
  let isElsewhere = false;
  const cluster = servingCluster(procedure, others);
  // Without a quorum, this member would complete one. It may be ahead then: it wins the election.
  const waiting = others.filter(({ state, endpoint }) => state === "waiting" && endpoint !== undefined);
  for (const peer of cluster === undefined ? waiting : [cluster.via]) {
    const options = cluster === undefined ? { name: `member ${nameOf(peer)}`, serializable: true } : {};
    const { relation, text, isContained } = await withClient(access, peer.endpoint!, (client) =>
      readAndCompare(directoryCopy(local), clusterCopy(client, options)),
    );
    if (relation === "forked" || (relation === "ahead" && cluster !== undefined))
      throw new Refusal(
        `${local.name} has data that the running members lack, and a start could overwrite it. ${text} To keep this data, restore from it. To give it up, run "${here("member join").command}"`,
        cluster === undefined ? { on: local.name, command: "cairn doctor" } : here("restore --from-member"),
      );
    isElsewhere ||= isContained;
  }
  return isElsewhere;
}

/** A member that runs without responding may be a restored one that is only slow, and this one would revive its past. */
function refuseBesideUnknown(procedure: Procedure, others: readonly Peer[]): void {
  const { local, again } = procedure;
  if (others.some(({ state }) => state === "serving")) return;
  const voters = others.filter(({ isLearner }) => !isLearner);
  if (voters.filter(isUp).length + 1 >= quorumOf(voters.length + 1))
    requireAccounted(
      procedure,
      voters,
      `and if it was restored, starting ${local.name} would form a second cluster`,
    );
  for (const peer of others.filter(({ state, status }) => state === "waiting" && status === undefined)) {
    // etcd responds at its peer URL even without a quorum.
    const isSilent = peer.peerPort?.failure?.kind === "silent";
    const isUnrelated = peer.peerPort?.members?.every(
      (one) => one.name !== local.name && !isLocal(one, local),
    );
    if (isSilent || isUnrelated)
      throw new Refusal(
        `${nameOf(peer)} is running, but ${isSilent ? "does not respond" : `does not list ${local.name}`}. If it was restored, starting ${local.name} could form a second cluster. If it hangs, stop it first`,
        { on: nameOf(peer), command: "cairn doctor" },
        again(),
      );
  }
}

export async function restart(procedure: Procedure): Promise<void> {
  const { local, access, print, here } = procedure;
  const found = await lookAround(procedure);
  const { own, others } = found;
  if (await isRunning(local)) await requireHealthyOthers(procedure, found);
  else {
    print(`${local.name} is not running, so it only has to be started.\n`);
    return await start(procedure);
  }
  if (others.length < 2 && !isReplica(local))
    print(
      `With ${others.length === 0 ? "one member" : "two members"}, the cluster does not serve during the restart.`,
    );
  const handOver = handOverSteps(procedure, found);
  if (local.service === undefined) {
    print(
      "Neither the kubelet nor systemd runs this member. With --stop-command and --start-command, this command restarts it.",
    );
    const next = [
      { on: local.name, command: "restart the member with its usual flags" },
      here("member list"),
    ];
    return await runPlan({ steps: handOver, next: () => next }, procedure);
  }
  const steps = [
    ...handOver,
    stopStep(procedure),
    ...startSteps(procedure, "it has caught up"),
    ...(own?.state === "serving" ? await apiServerSteps(local, access, { restarts: false }) : []),
    ...(await sameClusterSteps(procedure, found)),
  ];
  await runPlan({ steps, next: () => [] }, procedure);
}

async function requireHealthyOthers(procedure: Procedure, { own, others }: Surroundings): Promise<void> {
  const { local, access, again } = procedure;
  if (isReplica(local)) return;
  const cluster = servingCluster(
    { ...procedure, endpoints: [] },
    own === undefined ? others : [own, ...others],
  );
  const healthy = cluster === undefined ? [] : servingVoters(others, cluster);
  const alarms =
    (await cluster?.call(({ maintenance }) => maintenance.alarmList({ timeoutMillis: access.timeoutMillis })))
      ?.alarms ?? [];
  const unhealthy = votersOf(cluster?.members ?? others).filter(
    (member) =>
      !isLocal(member, local) &&
      member.id !== own?.id &&
      (!healthy.some(({ id }) => id === member.id) ||
        alarms.some(
          ({ memberId, alarm }) => memberId === numericId(member.id) && alarm === AlarmType.CORRUPT,
        )),
  );
  if (unhealthy.length === 0) return;
  throw new Refusal(
    `a restart now could cost the quorum, because these voters are not healthy: ${unhealthy.map(nameOf).join(", ")}. To restart anyway, use "cairn member stop" and "cairn member start"`,
    ...waysToQuorum(procedure, others),
    again(),
  );
}
