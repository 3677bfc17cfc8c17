// The steps of a restore after its data has been written and verified. They need only the fence and the receipt, so a
// repeated command resumes here. It must never restore the same source again without being told to.

import { join } from "node:path";
import { must } from "../../base/assert.ts";
import { Exit, SilentExit } from "../../cli/exit.ts";
import { httpGet } from "../../client/transport/http-get.ts";
import { hexId } from "../../core/cluster/ids.ts";
import { timeText } from "../backup/format/records.ts";
import { listed, nameOf, nodeOf, type Peer, publicUrl } from "../host/cluster/peer.ts";
import { isUp } from "../host/cluster/rules.ts";
import { probe } from "../host/cluster/survey.ts";
import { argv } from "../host/command.ts";
import type { DirectoryFacts, MemberDirectories } from "../host/data-directory/facts.ts";
import { ownerOf } from "../host/data-directory/inspect.ts";
import { isLocal } from "../host/procedure/caller.ts";
import { countStep } from "../host/procedure/contents.ts";
import { endSteps } from "../host/procedure/end.ts";
import { apiServerSteps } from "../host/procedure/kubernetes.ts";
import { isUsable } from "../host/procedure/local-data.ts";
import { type Next, Refusal, runPlan, type Step } from "../host/procedure/plan.ts";
import { type Procedure, surveyCluster } from "../host/procedure/procedure.ts";
import { printError, printNext } from "../host/procedure/result.ts";
import { isRunning } from "../host/procedure/service.ts";
import {
  ExitRefusal,
  STOP_FOR_OUTAGE,
  startByHand,
  startSteps,
  stopSteps,
} from "../host/procedure/stop-and-start.ts";
import { replaceData } from "./data-directory.ts";
import { type Fence, readFence } from "./fence.ts";
import { type Receipt, readReceipt, writeReceipt } from "./receipt.ts";
import { isSourceOf, type Source } from "./source.ts";

/** Handles a command that follows an interrupted restore, or repeats the last one. Returns false for a new restore. */
export async function finishEarlierRestore(
  procedure: Procedure,
  source: Source,
  facts: DirectoryFacts,
): Promise<boolean> {
  const { local, print, invocation } = procedure;
  const fence = readFence(local);
  if (fence !== undefined) {
    await finishReplacement(procedure, source, fence);
    return true;
  }
  const receipt = readReceipt(local.dataDirectory);
  if (receipt === undefined || !(await isRepeated(procedure, source, facts, receipt))) return false;
  recordRestored(procedure, receipt);
  const joined = (facts.members ?? [])
    .filter(({ id, isLearner }) => !isLearner && id !== facts.memberId)
    .map(({ name }) => name);
  const next = (): Promise<Next[]> => nextAfterRestore(procedure, joined);
  const done = `${local.name} was already restored from ${source.name} at ${timeText(receipt.time)}`;
  const written = (facts.revision ?? receipt.revision) - receipt.revision;
  if (receipt.isFinished && written > 0) {
    // This is no Refusal, which would name this command as the next one.
    const error = `${done}, and has been written to since. Nothing was changed. To restore once more, add --again`;
    procedure.record({ writtenSince: true });
    printError(error, { err: invocation.err, record: procedure.record });
    printNext(await next(), procedure);
    throw new SilentExit(Exit.Error);
  }
  print(`${done}. Its data stays as it is; --again restores once more.`);
  const isServing = receipt.isFinished && (await isRunning(local));
  const beforeApply = isServing ? [] : await stopsOfRevived(procedure, receipt);
  await runPlan({ steps: isServing ? [] : await lastSteps(procedure), beforeApply, next }, procedure);
  return true;
}

/** The start of the restored member would split the cluster, or make the old members exit. Refuses with --apply. */
async function stopsOfRevived(procedure: Procedure, { clusterId, stopped }: Receipt): Promise<Next[]> {
  const { local, there, again, applies } = procedure;
  const revived = (await surveyCluster(procedure)).filter(
    (peer) =>
      !isLocal(peer, local) &&
      stopped.includes(nodeOf(peer)) &&
      peer.status &&
      peer.status.clusterId !== clusterId,
  );
  const stops = revived.map((peer) => there(nodeOf(peer), STOP_FOR_OUTAGE));
  if (!applies || revived.length === 0) return stops;
  throw new Refusal(
    `${revived.map(nameOf).join(", ")} run on the old data again, and may have new writes. To keep that cluster, run cairn member join here instead`,
    ...stops,
    again(),
  );
}

function recordRestored(
  { record }: Procedure,
  { stopped, gone, clusterId, oldRevision, hadAcceptLoss }: Receipt,
  restored = true,
): void {
  const others = [...stopped, ...gone].map((name) => ({ name }));
  record({ restored, others, restoredClusterId: clusterId, oldRevision, hadAcceptLoss });
}

async function finishReplacement(procedure: Procedure, source: Source, fence: Fence): Promise<void> {
  const { local, print, again } = procedure;
  const { receipt } = fence;
  const isSame = isSourceOf(source, receipt);
  recordRestored(procedure, receipt, isSame);
  print(
    `The restore of ${timeText(receipt.time)} was interrupted${isSame ? "" : ". It had another source, and is completed first"}.`,
  );
  const steps = [
    ...(await stopSteps(procedure, { isOutage: true })),
    replaceStep(local),
    ...(isSame ? await lastSteps(procedure) : []),
  ];
  await runPlan(
    {
      steps,
      beforeApply: isSame ? await stopsOfRevived(procedure, receipt) : [],
      next: async () => (isSame ? nextAfterRestore(procedure, []) : [again()]),
    },
    procedure,
  );
}

/**
 * A command with the same source is a repetition, unless the operator has done something that shows a new decision:
 * added --again or --accept-loss, or stopped the voters that have joined since. A learner is left by a join that failed.
 */
async function isRepeated(
  { invocation, acceptsLoss, access }: Procedure,
  source: Source,
  facts: DirectoryFacts,
  receipt: Receipt,
): Promise<boolean> {
  const { clusterId = 0n, memberId, members = [], revision = 0 } = facts;
  if (!isSourceOf(source, receipt) || !isUsable(facts) || hexId(clusterId) !== receipt.clusterId)
    return false;
  if (invocation.flags.bool("again")) return false;
  if (acceptsLoss && !receipt.hadAcceptLoss && receipt.isFinished && revision > receipt.revision)
    return false;
  const others = await Promise.all(
    members
      .filter(({ id, isLearner }) => id !== memberId && !isLearner)
      .map((member) => probe(listed(member), access)),
  );
  return others.length === 0 || others.some(isUp);
}

/** The step adds the new places of the old data to `setAside`. */
export function replaceStep(local: MemberDirectories, setAside: string[] = []): Step {
  return {
    text: "Put the new data in place. Old data, if there is any, is renamed.",
    pointOfNoReturn: "before",
    async run(report) {
      setAside.push(...(await replaceData(local)));
      for (const path of setAside) report(`The old data is now in ${path}.`);
      report(`Restored to ${local.dataDirectory}.`);
    },
  };
}

/** Starts the member, and checks Kubernetes and the data. There are no such steps for a member that the operator starts. */
export async function lastSteps(procedure: Procedure): Promise<Step[]> {
  const { local, access } = procedure;
  if (local.service === undefined) return [];
  const obstacle = async ({ state, status, failure, endpoint }: Peer): Promise<string | undefined> => {
    if (status !== undefined && status.clusterId !== readReceipt(local.dataDirectory)?.clusterId)
      throw new Refusal(`${endpoint} does not serve the restored data: check the member's --data-dir`);
    if (state === "serving") return undefined;
    // The restored users may differ from those that this command has credentials for.
    if (failure?.kind === "login") {
      const health = await httpGet(`${local.clientUrls[0]}/health`, access.timeoutMillis, access.options.tls);
      if (health.ok && health.code === 200) return undefined;
    }
    return `${local.name} does not serve: ${failure?.text}`;
  };
  const { service } = local;
  // The operator may now start the old members, which would exit as soon as this one came up by itself.
  const leavingStopped = ({ run, ...step }: Step): Step => ({
    ...step,
    run: (report) =>
      run(report).catch(async (error: unknown) => {
        if (error instanceof ExitRefusal && readReceipt(local.dataDirectory)?.stopped.length)
          await service.stop(report);
        throw error;
      }),
  });
  return [
    ...startSteps(procedure, "it serves", obstacle).map(leavingStopped),
    ...(await apiServerSteps(local, access, { restarts: true })),
    ...(await endSteps(procedure, () => {
      const receipt = readReceipt(local.dataDirectory);
      return { clusterId: receipt?.clusterId, revision: receipt?.revision, voters: [] };
    })),
    countStep(procedure),
  ];
}

const ON_KUBEADM =
  ' For a machine that never returns, run "kubectl delete node NAME". Its replacement uses "kubeadm join --control-plane" instead of the command below.';

/** Marks the restore as finished, and returns the commands for the members that have not `joined`. */
export async function nextAfterRestore(procedure: Procedure, joined: readonly string[]): Promise<Next[]> {
  const { local, print, there, applies } = procedure;
  const receipt = must(readReceipt(local.dataDirectory), "the restored data has its receipt");
  if (applies && !receipt.isFinished)
    writeReceipt(join(local.dataDirectory, "member"), { ...receipt, isFinished: true }, ownerOf(local));
  const command = argv`member join ${local.clientUrls.length === 0 ? [] : argv`--endpoints=${publicUrl(local)}`}`;
  const gone = receipt.gone.filter((name) => !joined.includes(name));
  if (gone.length > 0)
    print(
      `\nDeclared gone: ${gone.join(", ")}. If such a machine returns, keep clients away from it: it has the old cluster's data.${local.settings.distribution === "kubeadm" ? ON_KUBEADM : ""}`,
    );
  if (receipt.isBehindBackup)
    print(
      "\nThe backup has writes that this cluster lacks. If cairn backup run refuses to continue in the same store, it lists them, and says how to go on.",
    );
  const stopped = receipt.stopped.filter((name) => !joined.includes(name));
  // The loss that was accepted here says nothing about what another copy still has.
  const isDryRun = receipt.isSalvaged || receipt.givesUpNewerWrites;
  if (isDryRun && stopped.length > 0)
    print(
      "\nEach join below is a dry run. It compares that member's data with the restored data, and prints the next command.",
      "next",
    );
  const flags = isDryRun ? [] : ["--apply"];
  return [
    ...((await isRunning(local)) ? [] : startByHand(local)),
    ...stopped.map((name) => there(name, [...command, ...flags])),
    // After all addresses have changed, these machines exist, and only wait for this command.
    ...gone.map((name) => there(`${name} or its replacement`, command)),
  ];
}
