// Stops and starts the local member by the node's own means: the kubelet, systemd, or the operator's commands. Whether
// the member has stopped is never taken from the supervisor's word, but from its processes and file locks.

import { existsSync } from "node:fs";
import { isSamePath } from "../../../node/host/same-path.ts";
import type { MemberDirectories } from "../data-directory/facts.ts";
import { useOf } from "../data-directory/use.ts";
import { runningMembers } from "../settings/discovery.ts";
import { MachineFiles } from "../settings/machine-files.ts";
import type { MemberSettings } from "../settings/member-settings.ts";
import { askProperties } from "../settings/systemd/ask.ts";
import { restartDelayOf } from "../settings/units.ts";
import { type Print, Refusal, waitUntil } from "./plan.ts";
import { runProgram, tryProgram } from "./programs.ts";
import { type Pod, startPod, stopPod } from "./static-pod.ts";

/** Both methods can be repeated, and throw a Refusal if they fail. */
export interface Service {
  /** For messages: "the static pod /etc/kubernetes/manifests/etcd.yaml". */
  readonly description: string;
  /** Resolves when the member has exited, and will not be started again. */
  stop(report: Print): Promise<void>;
  /** Resolves when the start was requested. It does not wait for a quorum, which may need a command on another node. */
  start(report: Print): Promise<void>;
  /** Undefined if the supervisor cannot be asked. A command must then watch the member for a while. */
  state?(): Promise<SupervisedState | undefined>;
}

export type SupervisedState = {
  /** The supervisor has nothing to do, and no other unit could start the member by being started itself. */
  readonly isAtRest: boolean;
  /** The member runs, and has not exited since it was started by a command. */
  readonly isSteady: boolean;
};

/** systemd waits 100 ms by default, and Docker and runit at most a second. */
const RESTART_MILLIS = 2000;
/** The kubelet looks at its containers every second, and restarts one at once after its first exit. */
const POD_RESTART_MILLIS = 5000;

/** Waiting longer for a slow supervisor would mostly prolong an outage. */
const RESTART_MILLIS_MAX = 60_000;

/** The time within which the node's supervisor would start the member again if it exited. */
export function restartMillisOf({
  settings: { pod, unit, log },
}: {
  readonly settings: MemberSettings;
}): number {
  if (pod !== undefined) return POD_RESTART_MILLIS;
  // A unit that starts the member through a script is known only as the one that the process runs in.
  const name = unit ?? (log?.kind === "unit" ? log.name : undefined);
  const delay = name === undefined ? 0 : restartDelayOf(name, new MachineFiles(""));
  return Math.min(delay + RESTART_MILLIS, RESTART_MILLIS_MAX);
}

/** systemd gives a unit 90 s to exit. */
const STOP_SECONDS = 120;

/** Returns undefined for a bare configuration, whose member the operator starts. */
export function serviceOf(settings: MemberSettings, directories: MemberDirectories): Service | undefined {
  const { pod, unit } = settings;
  if (pod !== undefined) return staticPod(pod, settings, directories);
  if (unit !== undefined && existsSync("/run/systemd/system")) return systemdUnit(unit, directories);
  return undefined;
}

/** A member that two shell commands stop and start, such as `docker stop etcd` and `docker start etcd`. */
export function commandService(stop: string, start: string, directories: MemberDirectories): Service {
  return {
    description: `the commands "${stop}" and "${start}"`,
    async stop(report) {
      const outcome = await tryProgram(["/bin/sh", "-c", stop], STOP_SECONDS);
      // Many commands fail if the member is stopped already.
      if (!outcome.ok && (await isRunning(directories))) throw new Refusal(outcome.problem);
      await waitForExit(directories, report);
    },
    async start() {
      if (!(await isRunning(directories))) await runProgram(["/bin/sh", "-c", start], STOP_SECONDS);
    },
  };
}

function systemdUnit(unit: string, directories: MemberDirectories): Service {
  return {
    description: `the unit ${unit}`,
    async stop(report) {
      await runProgram(["systemctl", "stop", unit], STOP_SECONDS);
      await waitForExit(directories, report);
    },
    async start() {
      await runProgram(["systemctl", "daemon-reload"]);
      // A member that has crashed repeatedly may have reached the unit's start limit.
      await tryProgram(["systemctl", "reset-failed", unit]);
      // A unit of Type=notify does not finish starting until there is a quorum.
      await runProgram(["systemctl", "start", "--no-block", unit]);
    },
    async state() {
      const starters = ["TriggeredBy", "UpheldBy", "RequiredBy", "WantedBy", "BoundBy"];
      const said = await askProperties(unit, ["ActiveState", "Job", "NRestarts", ...starters]);
      if (said?.has("NRestarts") !== true) return undefined;
      const value = (name: string): string => said.get(name)?.[0] ?? "";
      const units = starters.flatMap((name) => value(name).split(" ").filter(Boolean));
      return {
        isAtRest:
          /^(inactive|failed)$/.test(value("ActiveState")) &&
          !Number(value("Job")) &&
          units.every((one) => one.endsWith(".target")),
        isSteady: value("ActiveState") === "active" && value("NRestarts") === "0",
      };
    },
  };
}

function staticPod(pod: Pod, { flags }: MemberSettings, directories: MemberDirectories): Service {
  return {
    description: `the static pod ${pod.manifest}`,
    async stop(report) {
      await stopPod(pod, () => isRunning(directories), report);
      await waitForExit(directories, report);
    },
    start: (report) => startPod(pod, flags, () => isRunning(directories), report),
  };
}

/** The processes of the member. A starting member holds no lock yet, and one in another container may be invisible. */
export async function processesOf(
  directories: MemberDirectories,
): Promise<{ isRunning: boolean; pids: number[] }> {
  const { state, pids, doubt } = await useOf(directories);
  const starting = (directories.modelFacts === undefined ? await runningMembers(directories) : [])
    .filter(({ dataDirectory }) => isSamePath(dataDirectory, directories.dataDirectory))
    .map(({ pid }) => pid!);
  const all = [...new Set([...pids, ...starting])];
  if (all.length === 0 && doubt !== undefined) throw new Refusal(doubt);
  return { isRunning: state === "in-use" || all.length > 0, pids: all };
}

export async function isRunning(directories: MemberDirectories): Promise<boolean> {
  return (await processesOf(directories)).isRunning;
}

/** A graceful stop waits for a transfer and for the last checkpoint. */
const USUAL_STOP_MILLIS = 15_000;

export function waitForExit(directories: MemberDirectories, report: Print): Promise<void> {
  const began = performance.now();
  return waitUntil(
    async () => {
      const { isRunning: isInUse, pids } = await processesOf(directories);
      const who = pids.length === 0 ? "another process" : `process ${pids.join(", ")}`;
      const isOverdue = pids.length > 0 && performance.now() - began > USUAL_STOP_MILLIS;
      const advice = isOverdue
        ? `. If its disk hangs, end it with "kill -9 ${pids.join(" ")}", or else reboot its machine`
        : "";
      return isInUse ? `${who} still uses ${directories.dataDirectory}${advice}` : undefined;
    },
    STOP_SECONDS,
    report,
  );
}
