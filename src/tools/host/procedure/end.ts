// The last step of a plan, which confirms its end with a new survey. A command must never print "Done" without it.
import { sleep } from "../../../client/clock.ts";
import { withHealth } from "../cluster/ask-health.ts";
import { impairmentOf } from "../cluster/health.ts";
import { nameOf, type Peer } from "../cluster/peer.ts";
import { belongsTo, clusterOf, differenceFrom, type End, votersOf } from "../cluster/rules.ts";
import { probe, survey } from "../cluster/survey.ts";
import { useOf } from "../data-directory/use.ts";
import { doctorOn, type Identity, isLocal, listedOf } from "./caller.ts";
import { Refusal, type Step, waitUntil } from "./plan.ts";
import type { Reach } from "./procedure.ts";
import { isRunning, processesOf, restartMillisOf } from "./service.ts";

/** A member that has just started may still be catching up, or lose an election. */
const CONFIRM_SECONDS = 30;

export type Ending = End & {
  /** The nodes of which none may serve another cluster. */
  readonly others?: readonly Peer[];
  /** The plan may leave the member waiting for others, which its `Next` lines then name. */
  readonly mayLackQuorum?: boolean;
};

/** The end of a plan that changes neither the cluster nor its other voters. `peers` are from before the plan. */
export function sameCluster(local: Identity, peers: readonly Peer[]): Ending {
  const cluster = clusterOf(peers);
  const others = peers.filter((peer) => !isLocal(peer, local) && !cluster?.strangers.includes(peer));
  return {
    clusterId: cluster?.id,
    voters: votersOf(cluster?.members ?? []).filter((member) => !isLocal(member, local)),
    revision: cluster?.via.status?.revision,
    // An unreachable node would only cost another timeout.
    others: others.filter(({ state }) => state !== "unreachable"),
  };
}

/** `end` is called when the step runs. There is no step for a member that the operator has yet to start. */
export async function endSteps({ local, access }: Reach, end: () => Ending): Promise<Step[]> {
  const { name, dataDirectory, service } = local;
  if (service === undefined && !(await isRunning(local))) return [];
  const difference = async (ending: Ending): Promise<string | undefined> => {
    const own = await probe(listedOf(local), access);
    const wrong = differenceFrom(ending, own);
    if (wrong !== undefined) return wrong;
    if ((await useOf(local)).state !== "in-use") return `no process has ${dataDirectory} open`;
    const cluster = clusterOf([own]);
    if (cluster === undefined) return undefined;
    // The next member may be stopped as soon as this command has ended.
    const impairment = impairmentOf(await withHealth(own, access));
    if (impairment !== undefined) return impairment;
    const peers = await survey(ending.others ?? [], access);
    const stranger = peers.find(
      (peer) => peer.state === "serving" && !peer.isLearner && !belongsTo(peer, cluster),
    );
    return stranger && `${nameOf(stranger)} serves another cluster than ${name}`;
  };
  const run: Step["run"] = async (report) => {
    const ending = end();
    const doctor = doctorOn(name);
    const before = await processesOf(local);
    const requireSameProcess = async (): Promise<void> => {
      const after = await processesOf(local);
      if (
        !after.isRunning ||
        (before.pids.length > 0 && !after.pids.some((pid) => before.pids.includes(pid)))
      )
        throw new Refusal(`${name} has exited since its start`, doctor);
    };
    if (!(await service?.state?.())?.isSteady) await sleep(restartMillisOf(local));
    await requireSameProcess();
    if (ending.mayLackQuorum && (await probe(listedOf(local), access)).state !== "serving")
      return report(`${name} runs, but there is no quorum yet.`);
    await waitUntil(() => difference(ending), CONFIRM_SECONDS, report).catch((error: unknown) => {
      throw error instanceof Refusal
        ? new Refusal(`the result is not as planned: ${error.message}`, doctor)
        : error;
    });
    await requireSameProcess();
  };
  const text = `Check that ${name} stays up on ${dataDirectory}, in one cluster that has lost no other voter and no revision.`;
  return [{ text, run, changesNothing: true }];
}
