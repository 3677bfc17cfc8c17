// `cairn member join`: makes this node a new member of the cluster that the other members serve. It is added as a
// learner, which does not count towards the quorum, and is promoted once it has caught up. What an interrupted run has
// done is read from the member list and the directory, so the command can always be repeated.

import { existsSync } from "node:fs";
import { clusterId, memberId } from "../../base/brand.ts";
import { errors } from "../../base/errors.ts";
import { ZERO_BYTE } from "../../base/key-range.ts";
import { sh } from "../../base/shell.ts";
import { fileCall } from "../../cli/exit.ts";
import { RpcError } from "../../client/errors.ts";
import { hexId } from "../../core/cluster/ids.ts";
import { lastLogDirectory, namesIn } from "../../member/directory/layout.ts";
import { readJoinMarker, removeJoinMarker } from "../../member/membership/join-marker.ts";
import { guardedDisk } from "../../node/guarded/disk.ts";
import { asOwner, createDirectories, giveDirectory } from "../../node/guarded/files.ts";
import { AlarmType } from "../../wire/generated/etcdserverpb.ts";
import { orProblem } from "../host/cluster/ask.ts";
import { testLearner } from "../host/cluster/ask-health.ts";
import {
  type Listed,
  listed,
  nameOf,
  nodeOf,
  numericId,
  type Peer,
  publicUrl,
  removalName,
} from "../host/cluster/peer.ts";
import { belongsTo, countingVoters, servingVoters, votersOf } from "../host/cluster/rules.ts";
import { membersBehind, probe, survey } from "../host/cluster/survey.ts";
import { clusterCopy } from "../host/copies/cluster.ts";
import type { Comparison } from "../host/copies/compare.ts";
import { readAndCompare } from "../host/copies/sources.ts";
import type { DirectoryFacts, Owner } from "../host/data-directory/facts.ts";
import { requireKnownFormat, requireOwner, requireRightDirectory } from "../host/data-directory/guards.ts";
import { learnersMaxOf } from "../host/data-directory/inspect.ts";
import { memberOwner } from "../host/data-directory/owner.ts";
import { type Caller, doctorOn, isLocal, listedOf, otherNode } from "../host/procedure/caller.ts";
import { checkNoOtherCluster, checkReplacement } from "../host/procedure/checks.ts";
import { ACCEPT_EMPTY, countStep, refuseEmptied } from "../host/procedure/contents.ts";
import { endSteps, sameCluster } from "../host/procedure/end.ts";
import { requireEtcdQuota } from "../host/procedure/etcd-quota.ts";
import { lossOfPlan, printWayBack } from "../host/procedure/given-up.ts";
import { apiServerSteps } from "../host/procedure/kubernetes.ts";
import {
  inspectLocal,
  isUsable,
  type Stored,
  storedIn,
  withLocalCopy,
} from "../host/procedure/local-data.ts";
import type { LocalMember } from "../host/procedure/local-member.ts";
import {
  asDryRun,
  enforce,
  FinalRefusal,
  type Next,
  type Plan,
  Refusal,
  runPlan,
  type Step,
  waitUntil,
} from "../host/procedure/plan.ts";
import { initialMembers, type Procedure, type Reach } from "../host/procedure/procedure.ts";
import { requireRoom, roomForMember } from "../host/procedure/room.ts";
import { isRunning } from "../host/procedure/service.ts";
import { START_SECONDS, startByHand, startSteps, stopSteps } from "../host/procedure/stop-and-start.ts";
import {
  allPeers,
  IF_MOST_ARE_LOST,
  needsOf,
  type Surroundings,
  waysToQuorum,
} from "../host/procedure/surroundings.ts";
import {
  change,
  corruptMembers,
  handOverSteps,
  lookAround,
  refuseJournal,
  removeStep,
  requireRemovable,
  type Serving,
  servingCluster,
} from "./cluster.ts";
import { prepareDirectory } from "./join-directory.ts";
import { dataOf } from "./served-data.ts";
import { joiningVersion } from "./versions.ts";

/** Everything that is known before the plan is made. */
export type Joining = Surroundings & {
  readonly procedure: Procedure;
  readonly facts: DirectoryFacts;
  readonly stored: Stored;
  readonly cluster: Serving;
};

export async function join(procedure: Procedure): Promise<void> {
  await runPlan(await joinPlan(procedure), procedure);
}

export async function joinPlan(given: Procedure): Promise<Plan> {
  await refuseJournal(given);
  const facts = await readDirectory(given);
  const found = await lookAround(given, facts);
  await refuseJournal(given, found.others);
  const cluster = servingCluster(given, found.others, given.endpoints);
  if (cluster === undefined) throw noCluster(given, found);
  const procedure = withIdentity(given, cluster);
  const peers = allPeers(found);
  const own = peers.find((peer) => isLocal(peer, procedure.local));
  const others = peers.filter((peer) => peer !== own);
  if (facts.clusterId === undefined && !cluster.members.some((member) => isLocal(member, procedure.local))) {
    const urls = initialMembers(procedure.local).flatMap(({ peerUrls }) => peerUrls);
    enforce(
      checkNoOtherCluster(
        procedure,
        cluster,
        await survey(await membersBehind(urls, given.access), given.access),
      ),
    );
  }
  const joining = { procedure, facts, stored: storedIn(facts), cluster, own, others };
  const id = await admittedId(joining);
  if (id !== undefined) return await completion(joining, id);
  // `cairn member switch` also completes a join, and does not have this flag.
  const { flags } = procedure.invocation;
  if (flags.lookup(ACCEPT_EMPTY.name) === undefined || !flags.bool(ACCEPT_EMPTY.name))
    await refuseEmptied(procedure, cluster.via, facts);
  return await replacement(joining);
}

export async function readDirectory({ local, access }: Reach): Promise<DirectoryFacts> {
  const facts = await inspectLocal({ local, access });
  requireKnownFormat(facts);
  requireOwner(facts);
  requireRightDirectory(facts);
  // A log that is merely in another directory would be used again at the next start. A lost log is a reason to join.
  const last = facts.isLogMissing ? await lastLogDirectory(guardedDisk(), local.dataDirectory) : undefined;
  if (last !== undefined && ((await namesIn(guardedDisk(), last)) ?? []).length > 0)
    throw new Refusal(
      `this member's log is in ${last}: specify the same --wal-dir as the member uses, if any`,
    );
  if (facts.isRestoring)
    throw new Refusal(`${facts.problem}`, {
      on: local.name,
      command: sh`repeat the interrupted cairn restore`,
    });
  return facts;
}

function noCluster(caller: Caller, { others }: Surroundings): Refusal {
  if (others.length > 0)
    return new Refusal(
      `there is no cluster to join, because no other member serves with a quorum. ${IF_MOST_ARE_LOST}`,
      ...waysToQuorum(caller, others),
    );
  return new Refusal(
    "no other member is known here: name one that serves in --endpoints",
    caller.again(sh`--endpoints=URL`),
  );
}

/** A bare member that has lost its data is found in the member list by its --name, unless several have that name. */
function withIdentity(procedure: Procedure, { members }: Serving): Procedure {
  const { local } = procedure;
  if (local.peerUrls.length > 0) return procedure;
  const [entry, namesake] = members.filter(({ name }) => name === local.settings.flags["name"]);
  if (entry === undefined || namesake !== undefined)
    throw new Refusal(
      `${local.dataDirectory} does not say which member this is: specify its --name and --initial-advertise-peer-urls`,
      procedure.again(
        ...(local.settings.flags["name"] ? [] : [sh`--name=NAME`]),
        sh`--initial-advertise-peer-urls=URL`,
      ),
    );
  return { ...procedure, local: { ...local, peerUrls: entry.peerUrls, clientUrls: entry.clientUrls } };
}

/** Returns the member's id if it needs no new one: it is a healthy member, or an earlier run has added it. */
async function admittedId({ procedure, facts, stored, cluster, own }: Joining): Promise<string | undefined> {
  const { local, print } = procedure;
  const entry = cluster.members.find((member) => isLocal(member, local));
  if (entry === undefined) return undefined;
  const marker = await readJoinMarker(guardedDisk(), local.dataDirectory).catch(() => undefined);
  const isPrepared =
    marker?.step === "ready" && hexId(marker.clusterId) === cluster.id && hexId(marker.newId) === entry.id;
  if (isPrepared && entry.name === "") return entry.id;
  const isHere = await isRunning(local);
  const isStored = stored.clusterId === cluster.id && stored.memberId === entry.id && isUsable(facts);
  // The member may have promoted itself between its own response and that of the cluster.
  const wasLearner = entry.isLearner || rejectsLogin(own?.failure);
  if (wasLearner && (isStored || (isPrepared && isHere))) return entry.id;
  if (own?.state !== "serving" || !belongsTo(own, cluster) || !isHere || !isStored) return undefined;
  if (
    (await corruptMembers(procedure.access, cluster)).includes(entry.id) ||
    !(await compare(procedure, cluster, facts)).isContained
  )
    return undefined;
  print(`${local.name} is a voter of this cluster, and has its data.`);
  return entry.id;
}

/** The rest of a join, once the cluster has added the member. */
async function completion(joining: Joining, id: string): Promise<Plan> {
  const { procedure, cluster, own } = joining;
  const isVoter = own?.state === "serving" && !own.isLearner;
  const isStarted = await isRunning(procedure.local);
  const { steps, next } = await startAndPromote(procedure, cluster, () => id, { isStarted, isVoter });
  const end = steps.length === 0 ? [] : await joinedSteps(joining, []);
  return { steps: [...steps, ...end], next: async () => afterJoin(joining, await next()) };
}

/** `entries` are this node's old entries in the member list. Nodes that serve another cluster are left to `afterJoin`. */
async function joinedSteps(
  { procedure, cluster, others }: Joining,
  entries: readonly Listed[],
): Promise<Step[]> {
  const end = sameCluster(procedure.local, [
    cluster.via,
    ...servingVoters(others, cluster).filter((peer) => peer !== cluster.via),
  ]);
  const voters = end.voters.filter(({ id }) => !entries.some((entry) => entry.id === id));
  return [...(await endSteps(procedure, () => ({ ...end, voters }))), countStep(procedure)];
}

/** A new id is a hash of the peer URLs and the current second, so it can be the one that was just removed. */
const REMOVED_ID = errors.memberNotFound;

const MOVED: Comparison = {
  relation: "behind",
  isContained: true,
  isProven: true,
  isPlausible: false,
  text: "An interrupted join has begun to rename the old data.",
};

/** The run that was interrupted had compared the data, and what it has not renamed yet is only a part of it. */
async function isHalfMoved({ procedure, facts, cluster }: Joining): Promise<boolean> {
  const marker = await readJoinMarker(guardedDisk(), procedure.local.dataDirectory).catch(() => undefined);
  return marker?.step === "begun" && hexId(marker.clusterId) === cluster.id && facts.condition !== "whole";
}

/**
 * The plan that replaces the local member with a new one. `whileStopped` runs after the last check, and before the
 * member is removed. `server` is the one that will start.
 */
export async function replacement(
  joining: Joining,
  whileStopped: readonly Step[] = [],
  server = joining.facts.format,
): Promise<Plan> {
  const { procedure, facts, stored, cluster } = joining;
  const { local, access, print } = procedure;
  // A member whose address has changed is listed at its old one.
  const entries = cluster.members.filter(
    (member) => isLocal(member, local) || (member.id === stored.memberId && stored.clusterId === cluster.id),
  );
  const wasRunning = await isRunning(local);
  const corrupt = await corruptMembers(access, cluster);
  const learnersMax = learnersMaxOf(local.settings);
  // A switch installs another program, and has checked its version.
  const version = server === facts.format ? await joiningVersion(procedure, cluster, joining.own) : "";
  const plan = { entries, isRunning: wasRunning, corrupt, learnersMax, version };
  enforce(checkReplacement(procedure, joining, cluster, plan));
  // This directory may be a copy of a member that still runs at the listed address.
  for (const entry of wasRunning ? [] : entries.filter((one) => !isLocal(one, local)))
    await requireRemovable(procedure, entry, joining.others, cluster);
  requireRoom(local, roomForMember(cluster.via.status!.dbSize, server));
  await requireEtcdQuota(
    procedure,
    { format: facts.format, server: server === facts.format ? undefined : server },
    dataOf(procedure, countingVoters(joining.others, cluster)),
  );
  const stop = await stopSteps(procedure);
  const comparison = (await isHalfMoved(joining)) ? MOVED : await compare(procedure, cluster, facts);
  if (comparison.isContained) print(comparison.text);
  else if (isUsable(facts) && comparison.relation !== "unknown" && !procedure.acceptsLoss)
    print(await alternative(joining));
  const compareAgain: Step = {
    text: "Compare its data with the cluster's again, now that it has stopped.",
    async run() {
      const { isContained, relation, text } = await compare(procedure, cluster, facts);
      if (isContained) return;
      const next = asDryRun(procedure.again());
      throw relation === "unknown"
        ? new Refusal(`the data could not be compared. ${text}`, next)
        : new FinalRefusal(`the data has changed meanwhile. ${text}`, next);
    },
  };
  let newId = "";
  const add: Step = {
    text: `Add ${local.name} as a learner at ${local.peerUrls.join(",")}.`,
    pointOfNoReturn: "after",
    async run(report) {
      const options = { isLearner: true, timeoutMillis: access.timeoutMillis };
      const added = await change(
        cluster,
        (client) => client.cluster.memberAdd(local.peerUrls, options),
        report,
        REMOVED_ID,
      ).catch((error: unknown) => {
        throw error instanceof Refusal
          ? new Refusal(error.message, ...removalOfAbsent(joining, entries), procedure.again())
          : error;
      });
      newId = hexId(added.member!.id);
      report(`Its new id is ${newId}.`);
    },
  };
  let setAside: string[] = [];
  const prepare: Step = {
    text:
      facts.format === undefined
        ? `Prepare ${local.dataDirectory}.`
        : `Rename the old data in ${local.dataDirectory}. Nothing is deleted.`,
    async run(report) {
      const others = cluster.members
        .filter((member) => !entries.includes(member))
        .flatMap(({ peerUrls }) => peerUrls);
      const oldId = memberId(numericId(entries[0]?.id ?? stored.memberId ?? "0"));
      const ids = { clusterId: clusterId(numericId(cluster.id)), oldId, newId: memberId(numericId(newId)) };
      const marker = {
        ...ids,
        peerUrls: local.peerUrls,
        others,
        walDirectory: local.walDirectory,
      };
      setAside = await prepareDirectory(
        guardedDisk(prepareDirectories(local, facts)),
        local.dataDirectory,
        marker,
        report,
      );
    },
  };
  const rest = await startAndPromote(procedure, cluster, () => newId, { isStarted: false, isVoter: false });
  return {
    steps: [
      ...handOverSteps(procedure, joining),
      ...stop,
      ...(wasRunning && comparison.isContained ? [compareAgain] : []),
      ...whileStopped,
      ...entries.map((entry) => removeStep(access, cluster, entry)),
      add,
      prepare,
      ...rest.steps,
      ...(rest.steps.length === 0 ? [] : await joinedSteps(joining, entries)),
    ],
    ...lossOfPlan(procedure, { directory: facts, comparison }),
    async next() {
      if (comparison.lostKeys?.length && isUsable(facts))
        printWayBack(procedure, setAside, cluster.via.endpoint);
      return afterJoin(joining, await rest.next());
    },
  };
}

/** Either copy may be the right one. The numbers of keys reveal a cluster that was bootstrapped on a wiped disk. */
async function alternative({ procedure, cluster, facts }: Joining): Promise<string> {
  const options = { fromKey: true, countOnly: true, timeoutMillis: procedure.access.timeoutMillis };
  const all = await orProblem(cluster.call(({ kv }) => kv.get(ZERO_BYTE, options)));
  const sizes =
    all instanceof RpcError ? "" : `Keys on this node: ${facts.keys}. In the cluster: ${all.count}. `;
  return `${sizes}Only if this node has the right data, and the cluster's must be given up, run "${procedure.here(sh`restore --from-member`).command}" here instead.`;
}

function compare(reach: Reach, cluster: Serving, facts: DirectoryFacts): Promise<Comparison> {
  return withLocalCopy(reach, facts, (own) =>
    cluster.call((client) => readAndCompare(own, clusterCopy(client))),
  );
}

/** etcd adds no member while a voter is down. */
function removalOfAbsent({ procedure, cluster, others }: Joining, entries: readonly Listed[]): Next[] {
  const serving = servingVoters(others, cluster);
  return votersOf(cluster.members)
    .filter((member) => !entries.includes(member) && !serving.some(({ id }) => id === member.id))
    .map((member) => procedure.there(nameOf(cluster.via), sh`member remove ${removalName(member)}`));
}

/** Creates the missing directories of a new member, and returns their owner. */
function prepareDirectories(local: LocalMember, facts: DirectoryFacts): Owner | undefined {
  const owner = memberOwner(local.settings, facts);
  for (const path of [local.dataDirectory, local.walDirectory].filter((path) => path !== "")) {
    fileCall("mkdir", path, () => {
      asOwner(owner, () => createDirectories(path));
      giveDirectory(path, owner);
    });
  }
  return owner;
}

async function startAndPromote(
  procedure: Procedure,
  cluster: Serving,
  idOf: () => string,
  { isStarted, isVoter }: { isStarted: boolean; isVoter: boolean },
): Promise<Plan> {
  const { local, access, here } = procedure;
  if (!isStarted && local.service === undefined) {
    const endpoints = procedure.endpoints.length > 0 ? sh`` : sh` --endpoints=${cluster.via.endpoint}`;
    return { steps: [], next: () => [...startByHand(local), here(sh`member join${[endpoints]} --apply`)] };
  }
  const hasData = async ({ name, status, failure }: Peer): Promise<string | undefined> => {
    if (rejectsLogin(failure)) return undefined;
    if (status === undefined) return `${name} has not received the cluster's data yet (${failure?.text})`;
    if (status.memberId === idOf()) return undefined;
    throw new Refusal(
      `${name} has started as member ${status.memberId} instead of ${idOf()}, so it does not use ${local.dataDirectory}`,
      doctorOn(name),
    );
  };
  const promotion: Step = {
    text: "Promote it to a voter once it has caught up.",
    run: (report) => waitUntil(() => promote(procedure, cluster, idOf()), START_SECONDS, report),
  };
  // A run that was interrupted after the promotion has left the marker file, or an alarm.
  const isTidy =
    isVoter &&
    (await corruptMembers(procedure.access, cluster)).length === 0 &&
    !existsSync(`${local.dataDirectory}/member/cairn-heal.json`);
  return {
    steps: [
      ...(isVoter ? [] : startSteps(procedure, "it has the cluster's data", hasData)),
      ...(isTidy ? [] : [promotion]),
      ...(await apiServerSteps(local, access, { restarts: !isVoter })),
    ],
    next: async () =>
      (await corruptMembers(procedure.access, cluster)).length > 0 ? [doctorOn(local.name)] : [],
  };
}

/** A learner rejects logins, so with --user this error is the only sign that it runs and knows its membership. */
function rejectsLogin(failure: Peer["failure"]): boolean {
  return failure?.kind === "learner";
}

/** The learner is behind, or has just promoted itself. */
const NOT_PROMOTABLE = [errors.learnerNotReady, errors.memberNotLearner, errors.memberNotEnoughStarted];

/** Returns what is still missing. A Cairn member promotes itself, so either side may be first. */
async function promote(
  procedure: Reach & Pick<Caller, "again">,
  cluster: Serving,
  id: string,
): Promise<string | undefined> {
  const { local, access } = procedure;
  const options = { timeoutMillis: access.timeoutMillis };
  const list = await orProblem(cluster.call((client) => client.cluster.memberList(options)));
  if (list instanceof RpcError) return `${nameOf(cluster.via)} does not serve: ${list.message}`;
  const members = list.members.map(listed);
  const entry = members.find((member) => member.id === id);
  if (entry === undefined) throw new Refusal(`member ${id} was removed from the cluster meanwhile`);
  const own = await probe(
    { ...listedOf(local), clientUrls: [...local.clientUrls, ...entry.clientUrls] },
    access,
  );
  if (own.state === "stopped" && !(await isRunning(local)))
    throw new Refusal(`${local.name} has exited`, doctorOn(local.name), procedure.again());
  if (entry.isLearner) {
    // On etcd, a learner that has stopped may still count as caught up, and would be a voter that is down.
    if (own.state !== "serving" && !rejectsLogin(own.failure))
      return `${local.name} does not serve: ${own.failure?.text}`;
    const problem = await testLearner(own, cluster.via, access);
    if (problem !== undefined) return problem;
    const promoted = await orProblem(
      cluster.call((client) => client.cluster.memberPromote(numericId(id), options)),
    );
    if (!(promoted instanceof RpcError)) return `${local.name} has not applied its promotion`;
    if (promoted.temporary || NOT_PROMOTABLE.some((known) => promoted.is(known)))
      return `${local.name} is catching up (${promoted.message})`;
    throw promoted;
  }
  if (own.state !== "serving" || own.isLearner)
    return `${local.name} does not serve as a voter: ${own.failure?.text ?? "it is catching up"}`;
  // The alarm of a member that has left would reject all writes forever.
  for (const old of await corruptMembers(procedure.access, cluster))
    if (old !== "0" && !members.some((member) => member.id === old))
      await cluster.call((client) =>
        client.maintenance.alarmDisarm(numericId(old), AlarmType.CORRUPT, options),
      );
  await removeJoinMarker(guardedDisk(), local.dataDirectory);
  return undefined;
}

/** `own` is what this node still needs. After a restore, the nodes that have not joined may be unknown here. */
function afterJoin(joining: Joining, own: readonly Next[]): readonly Next[] {
  const { procedure, cluster, others, stored } = joining;
  if (own.length > 0) return own;
  const known = [...needsOf(procedure, others), ...remaining(joining)];
  const voters = votersOf(cluster.members).filter(
    (member) => !isLocal(member, procedure.local) && member.id !== stored.memberId,
  );
  const stranger = others.find((peer) => peer.state === "serving" && !belongsTo(peer, cluster));
  if (known.length === 0 && stranger !== undefined) {
    procedure.print(`\n${nameOf(stranger)} still serves another cluster.`);
    return [doctorOn(otherNode(nameOf(stranger)))];
  }
  if (known.length > 0 || voters.length !== 1) return known;
  procedure.print("\nWith two voters the cluster tolerates no failure.");
  // Without these flags, the command could select a member that was started by hand on the same machine.
  const selecting = procedure.local.service === undefined ? sh` --name=NAME --data-dir=DIR` : sh``;
  const command = sh`member join --endpoints=${publicUrl(cluster.via)}${[selecting]} --apply`;
  return [procedure.there("a third node", command)];
}

/** The nodes that this member's old data lists and the cluster does not, as after a restore. */
function remaining({ procedure, cluster, stored, others }: Joining): Next[] {
  if (stored.clusterId === cluster.id) return [];
  const command = sh`member join --endpoints=${publicUrl(cluster.via)}`;
  // If this node has lost writes, the others probably will too. Their dry run shows which, and names the flag.
  const confirmation = procedure.acceptsLoss ? sh`` : sh` --apply`;
  const missing = others.filter(
    ({ id, name }) =>
      id !== stored.memberId &&
      stored.members.some((member) => member.name === name) &&
      !cluster.members.some((member) => member.name === name),
  );
  for (const peer of missing.filter(({ state }) => state === "unreachable"))
    procedure.print(
      `\n${nameOf(peer)} has not joined, and does not respond. There, or on its replacement, run: cairn ${command}`,
    );
  return missing
    .filter(({ state }) => state !== "unreachable")
    .map((peer) => procedure.there(nodeOf(peer), sh`${[command]}${[confirmation]}`));
}
