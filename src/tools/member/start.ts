// `cairn member start`, and the steps before and after a start that other commands share. A start can overwrite the
// local data or form a second cluster, so it is never harmless.

import { systemClock } from "../../client/clock.ts";
import { findJoinMarker } from "../../member/membership/join-marker.ts";
import { guardedDisk } from "../../node/guarded/disk.ts";
import { type Access, withClient } from "../host/cluster/ask.ts";
import { nameOf, type Peer } from "../host/cluster/peer.ts";
import { ELECTION_MILLIS } from "../host/cluster/rules.ts";
import { probe } from "../host/cluster/survey.ts";
import { argv } from "../host/command.ts";
import { clusterCopy, memberCopy } from "../host/copies/cluster.ts";
import { copyTable } from "../host/copies/copy-table.ts";
import { directoryCopy } from "../host/copies/directory.ts";
import { inventoryOf } from "../host/copies/inventory.ts";
import { readAndCompare } from "../host/copies/sources.ts";
import type { DirectoryFacts } from "../host/data-directory/facts.ts";
import { inspectDirectory, isReplica } from "../host/data-directory/inspect.ts";
import { type Caller, doctorOn, listedOf } from "../host/procedure/caller.ts";
import { checkNoSplit, checkOthersAreKnown } from "../host/procedure/checks.ts";
import { endSteps, sameCluster } from "../host/procedure/end.ts";
import { apiServerSteps } from "../host/procedure/kubernetes.ts";
import { enforce, type Next, Refusal, runPlan, type Step, waitUntil } from "../host/procedure/plan.ts";
import type { Procedure, Reach } from "../host/procedure/procedure.ts";
import { etcdDatabaseBytes } from "../host/procedure/room.ts";
import { safetyCopySteps } from "../host/procedure/safety-copy.ts";
import { isRunning } from "../host/procedure/service.ts";
import { cannotStart, startByHand, startSteps } from "../host/procedure/stop-and-start.ts";
import { allPeers, needsOf, type Surroundings, waysToQuorum } from "../host/procedure/surroundings.ts";
import { lookAround, servingCluster } from "./cluster.ts";
import { differenceAmong } from "./list.ts";

/**
 * The rate at which etcd loads its database, or Cairn imports it, on a slow disk. The member does not respond during
 * that time.
 */
const LOADED_BYTES_PER_MILLISECOND = 4000;

/** Starts the member, and waits until it serves, or until it is clear that it lacks a quorum. */
export function startWithOrWithoutQuorum(
  procedure: Reach & Pick<Caller, "again">,
  others: readonly Peer[],
): Step[] {
  const loadMillis = etcdDatabaseBytes(procedure.local) / LOADED_BYTES_PER_MILLISECOND;
  const hasCompany = others.length === 0 || others.some(({ state }) => state === "serving");
  let waitingSince: number | undefined;
  return startSteps(procedure, hasCompany ? "it serves" : "it runs", async ({ name, state, failure }) => {
    if (state === "serving") return undefined;
    waitingSince = state === "waiting" ? (waitingSince ?? systemClock.now()) : undefined;
    const patience = others.some((peer) => peer.state === "waiting") ? ELECTION_MILLIS : 0;
    if (!hasCompany && systemClock.now() - (waitingSince ?? Infinity) >= patience) return undefined;
    if (systemClock.now() - (waitingSince ?? Infinity) > 6 * ELECTION_MILLIS + loadMillis)
      throw new Refusal(`${name} runs, but does not serve: ${failure?.text}`, doctorOn(name));
    return `${name} does not serve: ${failure?.text}`;
  });
}

export async function start(procedure: Procedure): Promise<void> {
  const { local, access, here, invocation } = procedure;
  const facts = await inspectDirectory(local);
  const found = await lookAround(procedure, facts);
  const isStarted = await isRunning(local);
  const isJoining = (await findJoinMarker(guardedDisk(), local.dataDirectory)) !== undefined;
  const isChecked = !isStarted && !isJoining && !isReplica(local);
  const isBootstrap =
    invocation.flags.lookup("bootstrap") !== undefined && invocation.flags.bool("bootstrap");
  if (isChecked && (facts.condition === "absent" || facts.condition === "empty")) {
    const { copies, skipped } = await inventoryOf(local);
    for (const line of copyTable(copies, undefined, skipped)) procedure.print(`Found     ${line}`, "copies");
  }
  if (isChecked) enforce(checkNoSplit(procedure, found.others, facts, { isBootstrap }));
  const copy = isChecked ? await beforeStartSteps(procedure, found.others, facts) : [];
  const serves = async (): Promise<boolean> => (await probe(listedOf(local), access)).state === "serving";
  // The API server has crashed without etcd, and the kubelet would keep it waiting.
  const apiServer = (await apiServerSteps(local, access, { restarts: found.own?.state !== "serving" })).map(
    ({ run, ...step }): Step => ({
      ...step,
      run: async (report) =>
        (await serves()) ? run(report) : report("Skipped, because there is no quorum yet."),
    }),
  );
  const next = async (): Promise<Next[]> => {
    if (local.service === undefined && !isStarted) return startByHand(local);
    if (isJoining) return [here(argv`member join --apply`)];
    if (!(await serves())) return waysToQuorum(procedure, found.others);
    return needsOf(procedure, await probeWaiting(access, found.others));
  };
  const steps = [
    ...copy,
    ...startWithOrWithoutQuorum(procedure, found.others).map((step) => ({
      ...step,
      changesNothing: isStarted,
    })),
    ...(isJoining ? [] : comparisonSteps(procedure, found.others, { wasRunning: isStarted })),
    ...apiServer,
    ...(isJoining ? [] : await sameClusterSteps(procedure, found, { mayLackQuorum: true })),
  ];
  await runPlan({ steps, next, shortfall: isStarted ? undefined : cannotStart(local, "started") }, procedure);
}

/**
 * Returns the steps that check that a restarted member is back in the same cluster. A learner needs none, because its
 * plan ends with its promotion.
 */
export async function sameClusterSteps(
  reach: Reach,
  found: Surroundings,
  { mayLackQuorum = false } = {},
): Promise<Step[]> {
  if (found.own?.isLearner) return [];
  const end = sameCluster(reach.local, allPeers(found));
  const voters = isReplica(reach.local) ? [] : end.voters;
  const isOptional = mayLackQuorum && end.clusterId === undefined;
  return await endSteps(reach, () => ({ ...end, voters, mayLackQuorum: isOptional }));
}

/**
 * Refuses to start a stopped member if that could overwrite its data or form a second cluster. Returns the step that
 * keeps a copy, unless another member was seen to have the data.
 */
export async function beforeStartSteps(
  procedure: Procedure,
  others: readonly Peer[],
  { condition }: DirectoryFacts,
): Promise<Step[]> {
  const { local, invocation, again } = procedure;
  // The member counts as alone only if its directory is intact, because an unreadable one may list further members.
  const isAlone = others.length === 0 && condition === "whole";
  if (isAlone || (await isRunning(local))) return [];
  const isElsewhere = await refuseFork(procedure, others);
  enforce(checkOthersAreKnown(procedure, others));
  return isElsewhere || invocation.flags.bool("no-copy")
    ? []
    : safetyCopySteps(local, again(argv`--no-copy`));
}

/** Looks again at the members that lacked a quorum, because they may have been waiting for the local one. */
function probeWaiting(access: Access, peers: readonly Peer[]): Promise<Peer[]> {
  return Promise.all(peers.map((peer) => (peer.state === "waiting" ? probe(peer, access) : peer)));
}

/**
 * A member that has started without a quorum serves reads only once it has one, so `refuseFork` could not read its data.
 * If that data differs, stopping the local member takes the quorum away again, before clients write to both histories.
 */
export function comparisonSteps(
  { local, access }: Reach,
  others: readonly Peer[],
  { wasRunning = false } = {},
): Step[] {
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
      peers = await probeWaiting(access, peers);
      const late = peers.find(({ state }) => state === "waiting");
      return late && waitedMillis < ELECTION_MILLIS ? `${nameOf(late)} does not serve` : undefined;
    };
    await waitUntil(silence, Infinity, report);
    for (const late of peers.filter(({ state }) => state === "waiting"))
      report(`The data of ${nameOf(late)} was not compared, because it does not serve.`);
    const difference = await differenceAmong(
      access,
      [own, ...peers.filter(({ state }) => state === "serving")],
      report,
    );
    if (difference === undefined) return;
    const doctor = doctorOn(local.name);
    if (undo === undefined) throw new Refusal(difference, doctor);
    await undo.stop(report);
    throw new Refusal(
      `${difference}. ${local.name} was stopped again, so that the cluster does not serve two histories`,
      doctor,
    );
  };
  const ifDifferent = undo === undefined ? "" : `, and stop ${local.name} again if it differs`;
  return [{ text: `Compare the members' data${ifDifferent}.`, run, changesNothing: true }];
}

/**
 * etcd lets the leader overwrite a member whose history differs, or serves both histories. Cairn would exit.
 * Returns true if a running member has all of the local data.
 */
async function refuseFork(
  { local, access, here, endpoints }: Reach & Pick<Caller, "here" | "endpoints">,
  others: readonly Peer[],
): Promise<boolean> {
  let isElsewhere = false;
  const cluster = servingCluster({ local, access }, others, endpoints);
  // If no cluster is serving, this member may complete a quorum. It is then allowed to be ahead, because it would win
  // the election.
  const waiting = others.filter(({ state, endpoint }) => state === "waiting" && endpoint !== undefined);
  for (const peer of cluster === undefined ? waiting : [cluster.via]) {
    const { relation, text, isContained } = await withClient(access, peer.endpoint!, (client) =>
      readAndCompare(
        directoryCopy(local),
        cluster === undefined ? memberCopy(client, peer, access) : clusterCopy(client),
      ),
    );
    if (relation === "forked" || (relation === "ahead" && cluster !== undefined))
      throw new Refusal(
        `${local.name} has data that the running members lack, and a start could overwrite it. ${text} To keep this data, restore from it. To give it up, run "${here(argv`member join`).command}"`,
        cluster === undefined ? doctorOn(local.name) : here(argv`restore --from-member`),
      );
    isElsewhere ||= isContained;
  }
  return isElsewhere;
}
