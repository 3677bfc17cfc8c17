// Pauses the clients of a lab that nobody uses, so that it neither keeps the CPUs busy nor grows. The next command
// resumes them, and runs only when their load is back. Members are never paused, because that would be another fault.
// The state is kept in files of the nodes, so that a shell script there needs no other program to use it.
import { existsSync, rmSync, statSync, writeFileSync } from "node:fs";
import { setTimeout as pause } from "node:timers/promises";
import { sh } from "../../../base/shell.ts";
import { MEMBER_NAMES, memberPaths, type NodePaths, paths } from "../../lab-state/layout.ts";

export const IDLE_MILLIS = 120_000;
const IDLE_POLL_MILLIS = 250;
/** The clients run for this long before a waiting command does. Leases of a lesson expire after two seconds. */
const WARM_UP_MILLIS = 3000;
/** A command goes on after this many polls, even if the supervisor has crashed. */
const POLLS_MAX = 40;

export type Activity = "running" | "paused" | "warming up";

/** All times are in milliseconds of one clock. */
export function nextActivity(
  { activity, since }: { readonly activity: Activity; readonly since: number },
  usedAt: number,
  now: number,
): Activity {
  if (now - usedAt >= IDLE_MILLIS) return "paused";
  if (activity === "running") return "running";
  return activity === "warming up" && now - since >= WARM_UP_MILLIS ? "running" : "warming up";
}

/** Runs in the supervisor, for as long as the lab exists. */
export function pauseWhenIdle(directory: string): void {
  const nodes = MEMBER_NAMES.map((name) => memberPaths(directory, name));
  let state = { activity: "running" as Activity, since: 0 };
  markUsed(directory);
  setInterval(() => {
    const usedAt = Math.max(
      ...nodes.map(({ used }) => statSync(used, { throwIfNoEntry: false })?.mtimeMs ?? 0),
    );
    const activity = nextActivity(state, usedAt, Date.now());
    if (activity === state.activity) return;
    state = { activity, since: Date.now() };
    setFlag(paths(directory).paused, activity === "paused");
    for (const { waking } of nodes) setFlag(waking, activity !== "running");
  }, IDLE_POLL_MILLIS);
}

export function markUsed(directory: string): void {
  setFlag(memberPaths(directory, "m1").used, true);
}

/** Counts as a use of the lab, and resolves when its clients are running. */
export async function wake(directory: string): Promise<void> {
  markUsed(directory);
  for (let polls = 0; polls < POLLS_MAX && existsSync(memberPaths(directory, "m1").waking); polls++)
    await pause(IDLE_POLL_MILLIS);
}

/** The same as `wake`, for a shell on a node. It prints nothing, and also works on a full disk. */
export function wakeScript({ used, waking }: NodePaths): string {
  const wait = sh`while [ -e ${waking} ] && [ $((polls += 1)) -le ${POLLS_MAX} ]; do sleep ${IDLE_POLL_MILLIS / 1000}; done`;
  return sh`(true > ${used}; polls=0; ${[wait]}) 2> /dev/null`;
}

/** A client calls this before each request. */
export async function whilePaused(directory: string): Promise<void> {
  while (existsSync(paths(directory).paused)) await pause(IDLE_POLL_MILLIS);
}

function setFlag(path: string, isSet: boolean): void {
  try {
    if (isSet) writeFileSync(path, "");
    else rmSync(path, { force: true });
  } catch {
    // A mistyped command on a node may have deleted the directory, which must not end the lab.
  }
}
