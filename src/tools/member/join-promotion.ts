// The second half of a join: starts the new member, and promotes it once it has caught up and can write.

import { existsSync } from "node:fs";
import { errors } from "../../base/errors.ts";
import { RpcError } from "../../client/errors.ts";
import { removeJoinMarker } from "../../member/membership/join-marker.ts";
import { guardedDisk } from "../../node/guarded/disk.ts";
import { AlarmType } from "../../wire/generated/etcdserverpb.ts";
import { orProblem } from "../host/cluster/ask.ts";
import { testLearner } from "../host/cluster/ask-health.ts";
import { listed, nameOf, numericId, type Peer } from "../host/cluster/peer.ts";
import { probe } from "../host/cluster/survey.ts";
import { argv } from "../host/command.ts";
import { type Caller, doctorOn, listedOf } from "../host/procedure/caller.ts";
import { apiServerSteps } from "../host/procedure/kubernetes.ts";
import { type Plan, Refusal, type Step, waitAtSafePoint } from "../host/procedure/plan.ts";
import type { Procedure, Reach } from "../host/procedure/procedure.ts";
import { isRunning } from "../host/procedure/service.ts";
import { START_SECONDS, startByHand, startSteps } from "../host/procedure/stop-and-start.ts";
import { corruptMembers, type Serving } from "./cluster.ts";

export async function startAndPromote(
  procedure: Procedure,
  cluster: Serving,
  idOf: () => string,
  { isStarted, isVoter }: { isStarted: boolean; isVoter: boolean },
): Promise<Plan> {
  const { local, access, here } = procedure;
  if (!isStarted && local.service === undefined) {
    const endpoints = procedure.endpoints.length > 0 ? [] : argv`--endpoints=${cluster.via.endpoint}`;
    return { steps: [], next: () => [...startByHand(local), here(argv`member join ${endpoints} --apply`)] };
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
    run: (report) => waitAtSafePoint(() => promote(procedure, cluster, idOf()), START_SECONDS, report),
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
export function rejectsLogin(failure: Peer["failure"]): boolean {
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
