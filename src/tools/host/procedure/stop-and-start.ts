// The steps that stop and start the local member. A plan that gives up must start what it has stopped.

import { sh } from "../../../base/shell.ts";
import type { Peer } from "../cluster/peer.ts";
import { probe } from "../cluster/survey.ts";
import { argv, type Words } from "../command.ts";
import { inspectDirectory } from "../data-directory/inspect.ts";
import { doctorOn, listedOf } from "./caller.ts";
import type { LocalMember } from "./local-member.ts";
import { keepNewestData } from "./newest-data.ts";
import { type Next, type Print, Refusal, type Run, type Step, waitAtSafePoint, waitUntil } from "./plan.ts";
import type { Procedure, Reach } from "./procedure.ts";
import { isRunning, type Service } from "./service.ts";

/** The stop that precedes a restore, or another step during which the cluster need not serve. */
export const STOP_FOR_OUTAGE: Words = argv`member stop --accept-outage --apply`;

/**
 * Returns no step for a bare member that is stopped, and throws a Refusal for one that runs. `isDataKept` means that the
 * caller has called `keepNewestData` itself, and `isOutage` that the plan stops the whole cluster.
 */
export async function stopSteps(
  procedure: Procedure,
  { isDataKept = false, isOutage = false } = {},
): Promise<Step[]> {
  const { local, here, again } = procedure;
  if (!isDataKept) await keepNewestData(procedure, [again()]);
  const { service, name, dataDirectory } = local;
  if (service !== undefined) return [stopForAWhile(procedure, service)];
  if (!(await isRunning(local))) return [];
  throw new Refusal(
    `${dataDirectory} is in use, and neither the kubelet nor systemd runs ${name}: stop this member first, or specify --stop-command and --start-command`,
    here(isOutage ? STOP_FOR_OUTAGE : argv`member stop --apply`),
    again(),
  );
}

/** The stop of a plan that starts the member again. */
export function stopForAWhile(
  { local, access, turn }: Reach & Pick<Procedure, "turn">,
  service: Service,
): Step {
  let wasRunning = false;
  return {
    text: `Stop ${local.name}.`,
    async run(report) {
      turn?.requireHeld();
      wasRunning = await isRunning(local);
      await service.stop(report);
    },
    undo: async (report) => (wasRunning ? startAgain({ local, access }, service, report) : undefined),
  };
}

async function startAgain({ local, access }: Reach, service: Service, report: Print): Promise<void> {
  const { name, dataDirectory } = local;
  if (!(await isRunning(local))) {
    // A member whose files were deleted while it ran would start an empty cluster.
    const { condition, isRestoring } = await inspectDirectory(local);
    if (condition !== "whole" || isRestoring)
      return report(
        `${name} stays stopped, because ${dataDirectory} is ${isRestoring ? "being restored" : condition}.`,
      );
  }
  report(`This has failed, so ${name} is started again.`);
  await service.start(report);
  const absence = async (): Promise<string | undefined> =>
    (await probe(listedOf(local), access)).state === "stopped" ? `${name} does not listen` : undefined;
  await waitUntil(absence, EXITED_MILLIS / 1000, report);
}

/** The member does not stay up, and its supervisor may still be trying. */
export class ExitRefusal extends Refusal {}

/** An import of 8 GB, or a snapshot from the leader, takes minutes. */
export const START_SECONDS = 1800;
/** A member that is not running this long after its start has exited. */
const EXITED_MILLIS = 20_000;

/**
 * Returns the step that starts the member and waits until `obstacle` returns undefined; by default, until the member
 * serves. Returns no step for a bare member: its plan ends with `startByHand`.
 */
export function startSteps(
  { local, access, again }: Reach & Pick<Run, "again">,
  until = "it serves",
  obstacle = async (peer: Peer): Promise<string | undefined> =>
    peer.state === "serving" ? undefined : `${peer.name} does not serve: ${peer.failure?.text}`,
  seconds: number = START_SECONDS,
): Step[] {
  const { service, name } = local;
  if (service === undefined) return [];
  const run: Step["run"] = async (report) => {
    await service.start(report);
    let [stoppedMillis, last] = [0, 0];
    await waitAtSafePoint(
      async (waited) => {
        const peer = await probe(listedOf(local), access);
        // A member that its supervisor keeps restarting runs only now and then, so the times are added up.
        if (peer.status === undefined && !(await isRunning(local))) stoppedMillis += waited - last;
        last = waited;
        if (stoppedMillis > EXITED_MILLIS)
          throw new ExitRefusal(
            `${name} exits after its start. Once the cause is resolved, the same command continues`,
            doctorOn(name),
            again(),
          );
        return await obstacle(peer);
      },
      seconds,
      report,
    );
  };
  return [{ text: `Start ${name}, and wait until ${until}.`, run, pointOfNoReturn: "before" }];
}

/** What the operator of a bare member does after its data was changed. */
export function startByHand({ name, service }: LocalMember): Next[] {
  return service === undefined ? [{ on: name, command: sh`start the member with its usual flags` }] : [];
}

/** The `shortfall` of a command whose whole job is to start the member. Undefined if it is able to. */
export function cannotStart({ name, service }: LocalMember, outcome: string): string | undefined {
  if (service !== undefined) return undefined;
  return `${name} was not ${outcome}, because neither the kubelet nor systemd runs it. Do it yourself, or specify --stop-command and --start-command`;
}
