// `cairn member join`: makes this node a new member of the cluster that the other members serve. It is added as a
// learner, which does not count towards the quorum, and is promoted once it has caught up. What an interrupted run has
// done is read from the member list and the directory, so the command can always be repeated.

import { sh } from "../../base/shell.ts";
import { hexId } from "../../core/cluster/ids.ts";
import { lastLogDirectory, namesIn } from "../../member/directory/layout.ts";
import { readJoinMarker } from "../../member/membership/join-marker.ts";
import { guardedDisk } from "../../node/guarded/disk.ts";
import { sharesUrl } from "../host/cluster/peer.ts";
import { belongsTo } from "../host/cluster/rules.ts";
import { membersBehind, survey } from "../host/cluster/survey.ts";
import { argv, input } from "../host/command.ts";
import type { DirectoryFacts } from "../host/data-directory/facts.ts";
import { requireKnownFormat, requireOwner, requireRightDirectory } from "../host/data-directory/guards.ts";
import { type Caller, isLocal } from "../host/procedure/caller.ts";
import { checkNoOtherCluster } from "../host/procedure/checks.ts";
import { ACCEPT_EMPTY, refuseEmptied } from "../host/procedure/contents.ts";
import { inspectLocal, isUsable, storedIn } from "../host/procedure/local-data.ts";
import { enforce, type Plan, Refusal, runPlan } from "../host/procedure/plan.ts";
import { initialMembers, type Procedure, type Reach } from "../host/procedure/procedure.ts";
import { isRunning } from "../host/procedure/service.ts";
import {
  allPeers,
  IF_MOST_ARE_LOST,
  type Surroundings,
  waysToQuorum,
} from "../host/procedure/surroundings.ts";
import { corruptMembers, lookAround, refuseJournal, type Serving, servingCluster } from "./cluster.ts";
import { afterJoin, type Joining, joinedSteps } from "./join-end.ts";
import { rejectsLogin, startAndPromote } from "./join-promotion.ts";
import { compare, replacement } from "./join-replacement.ts";

export async function join(procedure: Procedure): Promise<void> {
  await runPlan(await joinPlan(procedure), procedure);
}

export async function joinPlan(given: Procedure): Promise<Plan> {
  await refuseJournal(given);
  const facts = await readDirectory(given);
  const found = await lookAround(given, facts);
  await refuseJournal(given, found.others);
  const cluster = servingCluster(given, found.others, given.endpoints);
  if (cluster === undefined && isNamedVoter(given, found)) {
    given.print(`${given.local.name} is the member at --endpoints, which the others join.`);
    return { steps: [], next: () => [] };
  }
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

/** A playbook that grows a cluster of one runs the same join on every node, also on the first. */
function isNamedVoter({ endpoints }: Caller, { own }: Surroundings): boolean {
  if (own?.state !== "serving" || own.isLearner || endpoints.length === 0) return false;
  return endpoints.every((url) => sharesUrl([url], own.endpoints ?? []));
}

function noCluster(caller: Caller, { others }: Surroundings): Refusal {
  if (others.length > 0)
    return new Refusal(
      `there is no cluster to join, because no other member serves with a quorum. ${IF_MOST_ARE_LOST}`,
      ...waysToQuorum(caller, others),
    );
  return new Refusal(
    "no other member is known here: name one that serves in --endpoints",
    caller.again(argv`--endpoints=${input("URL")}`),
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
        local.settings.flags["name"] ? [] : argv`--name=${input("NAME")}`,
        argv`--initial-advertise-peer-urls=${input("URL")}`,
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
