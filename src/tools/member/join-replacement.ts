// The plan that replaces the local member with a new one. It must compare the member's data with the cluster's before it
// gives that data up, and only renames it.

import { clusterId, memberId } from "../../base/brand.ts";
import { errors } from "../../base/errors.ts";
import { ZERO_BYTE } from "../../base/key-range.ts";
import { fileCall } from "../../cli/exit.ts";
import { RpcError } from "../../client/errors.ts";
import { hexId } from "../../core/cluster/ids.ts";
import { readJoinMarker } from "../../member/membership/join-marker.ts";
import { guardedDisk } from "../../node/guarded/disk.ts";
import { asOwner, createDirectories, giveDirectory } from "../../node/guarded/files.ts";
import { orProblem } from "../host/cluster/ask.ts";
import { type Listed, nameOf, numericId, removalName } from "../host/cluster/peer.ts";
import { countingVoters, servingVoters, votersOf } from "../host/cluster/rules.ts";
import { argv } from "../host/command.ts";
import { clusterCopy } from "../host/copies/cluster.ts";
import type { Comparison } from "../host/copies/compare.ts";
import { readAndCompare } from "../host/copies/sources.ts";
import type { DirectoryFacts, Owner } from "../host/data-directory/facts.ts";
import { learnersMaxOf } from "../host/data-directory/inspect.ts";
import { memberOwner } from "../host/data-directory/owner.ts";
import { isLocal } from "../host/procedure/caller.ts";
import { checkReplacement } from "../host/procedure/checks.ts";
import { requireEtcdQuota } from "../host/procedure/etcd-quota.ts";
import { lossOfPlan, printWayBack, requireAccepted } from "../host/procedure/given-up.ts";
import { isUsable, withLocalCopy } from "../host/procedure/local-data.ts";
import type { LocalMember } from "../host/procedure/local-member.ts";
import {
  asDryRun,
  enforce,
  FinalRefusal,
  type Next,
  type Plan,
  Refusal,
  type Step,
} from "../host/procedure/plan.ts";
import type { Reach } from "../host/procedure/procedure.ts";
import { requireRoom, roomForMember } from "../host/procedure/room.ts";
import { isRunning } from "../host/procedure/service.ts";
import { stopSteps } from "../host/procedure/stop-and-start.ts";
import {
  change,
  corruptMembers,
  handOverSteps,
  removeStep,
  requireRemovable,
  type Serving,
} from "./cluster.ts";
import { prepareDirectory } from "./join-directory.ts";
import { afterJoin, type Joining, joinedSteps } from "./join-end.ts";
import { startAndPromote } from "./join-promotion.ts";
import { dataOf } from "./served-data.ts";
import { joiningVersion } from "./versions.ts";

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
  if (!comparison.isContained) requireAccepted(procedure, facts.revision);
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
  return `${sizes}Only if this node has the right data, and the cluster's must be given up, run "${procedure.here(argv`restore --from-member`).command}" here instead.`;
}

export function compare(reach: Reach, cluster: Serving, facts: DirectoryFacts): Promise<Comparison> {
  return withLocalCopy(reach, facts, (own) =>
    cluster.call((client) => readAndCompare(own, clusterCopy(client))),
  );
}

/** etcd adds no member while a voter is down. */
function removalOfAbsent({ procedure, cluster, others }: Joining, entries: readonly Listed[]): Next[] {
  const serving = servingVoters(others, cluster);
  return votersOf(cluster.members)
    .filter((member) => !entries.includes(member) && !serving.some(({ id }) => id === member.id))
    .map((member) => procedure.there(nameOf(cluster.via), argv`member remove ${removalName(member)}`));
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
