// `cairn member stop` and `restart`, which change neither data nor membership.

import { sh } from "../../base/shell.ts";
import { sleep } from "../../client/clock.ts";
import { withConditions } from "../host/cluster/ask-health.ts";
import { mayBeAheadOfDisk } from "../host/cluster/health.ts";
import { isLeader } from "../host/cluster/rules.ts";
import { probe, probePeerPort } from "../host/cluster/survey.ts";
import { argv, input } from "../host/command.ts";
import { inspectDirectory, isReplica } from "../host/data-directory/inspect.ts";
import { doctorOn, listedOf } from "../host/procedure/caller.ts";
import { checkRestart, checkStop } from "../host/procedure/checks.ts";
import { apiServerSteps } from "../host/procedure/kubernetes.ts";
import { keepNewestData } from "../host/procedure/newest-data.ts";
import { enforce, Refusal, runPlan, type Step } from "../host/procedure/plan.ts";
import { acceptsOutage, type Procedure, TOGETHER } from "../host/procedure/procedure.ts";
import { signal } from "../host/procedure/programs.ts";
import { isRunning, processesOf, restartMillisOf, waitForExit } from "../host/procedure/service.ts";
import { cannotStart, START_SECONDS, startSteps, stopForAWhile } from "../host/procedure/stop-and-start.ts";
import { allPeers, hasQuorumWithoutLocal, type Surroundings } from "../host/procedure/surroundings.ts";
import { corruptMembers, handOverSteps, lookAround, servingCluster } from "./cluster.ts";
import { sameClusterSteps, start } from "./start.ts";

export async function stop(procedure: Procedure): Promise<void> {
  const { local, access, here, invocation } = procedure;
  const twice = local.settings.defects?.find(({ reason }) => reason === "manifest-twice");
  if (twice !== undefined && invocation.flags.string("stop-command") === "")
    throw new Refusal(
      `${twice.text}, so the kubelet would keep ${local.name} running. Check which of the two files names the right data directory, and keep only that one`,
      { on: local.name, command: twice.command! },
      procedure.again(),
    );
  const isTogether = invocation.flags.lookup(TOGETHER.name)?.value === true && acceptsOutage(invocation);
  const found = isTogether ? await lookAtOwn(procedure) : await checkedSurroundings(procedure);
  const staysStopped: Step = {
    text: "Check that nothing starts it again.",
    changesNothing: true,
    async run() {
      if (!(await local.service?.state?.())?.isAtRest) await sleep(restartMillisOf(local));
      if (await isRunning(local))
        throw new Refusal(
          `${local.name} was started again by a supervisor that this command does not know`,
          procedure.again(
            argv`--stop-command=${input("COMMAND")}`,
            argv`--start-command=${input("COMMAND")}`,
          ),
        );
      // Processes and locks show only who uses the directory in the settings, and only if this user may see them.
      const { status, peerPort } = await probe(listedOf(local), access);
      if (status !== undefined || peerPort?.members !== undefined)
        throw new Refusal(
          `a member still responds at the address of ${local.name}, although no process was seen to use ${local.dataDirectory}. Run this command as root, with the --data-dir of that member`,
          doctorOn(local.name),
        );
    },
  };
  const steps = [
    ...handOverSteps(procedure, found),
    { ...stopStep(procedure), changesNothing: found.own?.state === "stopped" && !(await isRunning(local)) },
    staysStopped,
  ];
  // A member that was found as a process cannot be found once it has stopped.
  const undo =
    local.service === undefined
      ? sh`start it with its usual flags`
      : sh`run "${[here(argv`member start --apply`).command]}"`;
  const command = sh`continue with the command for which you stopped it, or ${[undo]}`;
  await runPlan({ steps, next: () => [{ on: local.name, command }] }, procedure);
  if (isTogether && procedure.applies)
    procedure.record({ revision: (await inspectDirectory(local)).revision });
}

async function checkedSurroundings(procedure: Procedure): Promise<Surroundings> {
  const { local, access, print, invocation } = procedure;
  // The command that holds the lock may be waiting for this very member, which hangs.
  const isServing = (await probe(listedOf(local), access)).state === "serving";
  const found = await lookAround(isServing ? procedure : { ...procedure, turn: undefined });
  if (!isReplica(local) && !acceptsOutage(invocation)) enforce(checkStop(procedure, found));
  if (mayBeAheadOfDisk(found.own?.conditions ?? [])) await keepNewestData(procedure, []);
  const cluster = found.own?.state === "serving" ? servingCluster(procedure, [found.own]) : undefined;
  if (cluster !== undefined && !isReplica(local) && !hasQuorumWithoutLocal(found, cluster))
    print(`Without ${local.name}, cluster ${cluster.id} has no quorum, and stops serving.`);
  return found;
}

/** The peer port needs neither a login nor a quorum. */
async function lookAtOwn(procedure: Procedure): Promise<Surroundings> {
  const { local, access, applies, record } = procedure;
  const own = await withConditions(await (applies ? probePeerPort : probe)(listedOf(local), access), access);
  record({
    isRunning: await isRunning(local),
    isLeader: isLeader(own),
    loginProblem: own.failure?.kind === "login" ? own.failure.text : undefined,
  });
  if (mayBeAheadOfDisk(own.conditions ?? [])) await keepNewestData(procedure, []);
  return { own, others: [] };
}

function stopStep(procedure: Procedure): Step {
  const { local, turn } = procedure;
  const { service, name } = local;
  if (service !== undefined) return { ...stopForAWhile(procedure, service), undo: undefined };
  return {
    text: `Send SIGTERM to ${name}, and wait until it has exited.`,
    async run(report) {
      turn?.requireHeld();
      for (const pid of (await processesOf(local)).pids) signal(pid, "SIGTERM");
      await waitForExit(local, report);
    },
  };
}

/** `seconds` limits the wait for the member to serve again. */
export async function restart(procedure: Procedure, seconds = START_SECONDS): Promise<void> {
  const { local, access, print, here } = procedure;
  const found = await lookAround(procedure);
  const { own, others } = found;
  if (!(await isRunning(local))) {
    print(`${local.name} is not running, so it only has to be started.\n`);
    return await start(procedure);
  }
  if (!isReplica(local)) {
    const cluster = servingCluster(procedure, allPeers(found));
    enforce(checkRestart(procedure, found, cluster, cluster ? await corruptMembers(access, cluster) : []));
  }
  if (others.length < 2 && !isReplica(local))
    print(
      `With ${others.length === 0 ? "one member" : "two members"}, the cluster does not serve during the restart.`,
    );
  const handOver = handOverSteps(procedure, found);
  if (local.service === undefined) {
    if (!procedure.applies)
      print(
        "Neither the kubelet nor systemd runs this member. With --stop-command and --start-command, this command restarts it.",
      );
    const next = [
      { on: local.name, command: sh`restart the member with its usual flags` },
      here(argv`member list`),
    ];
    return await runPlan(
      { steps: handOver, next: () => next, shortfall: cannotStart(local, "restarted") },
      procedure,
    );
  }
  const steps = [
    ...handOver,
    stopForAWhile(procedure, local.service),
    ...startSteps(procedure, "it has caught up", undefined, seconds),
    ...(own?.state === "serving" ? await apiServerSteps(local, access, { restarts: false }) : []),
    ...(await sameClusterSteps(procedure, found)),
  ];
  await runPlan({ steps, next: () => [] }, procedure);
}
