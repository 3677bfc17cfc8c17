// Identifies processes by id and start time, so that another process which has reused the id is never killed.
// Each process leads its own process group, so that its children can be killed with it.

import { existsSync } from "node:fs";
import { execFileSync } from "../programs.ts";
import { readText } from "../read-text.ts";

export type ProcessMark = {
  readonly pid: number;
  /** The start time as reported by the system; only compared as text. */
  readonly started: string;
};

export function markOf(pid: number): ProcessMark {
  return { pid, started: startOf(pid) };
}

export function isRunning({ pid, started }: ProcessMark): boolean {
  return started !== "" && startOf(pid) === started;
}

/** Sends a signal to the process and its group. Returns false if the process has exited. */
export function signalGroup(mark: ProcessMark, signal: NodeJS.Signals): boolean {
  if (!isRunning(mark)) return false;
  try {
    process.kill(-mark.pid, signal);
    return true;
  } catch {
    return false; // The process exited between the two calls.
  }
}

/**
 * The start time in clock ticks since boot, from /proc on Linux, otherwise as printed by `ps`. "" if the process has
 * exited, even if it is still a zombie.
 */
function startOf(pid: number): string {
  if (existsSync("/proc/self/stat")) return startInStat(readText(`/proc/${pid}/stat`));
  try {
    return execFileSync("ps", ["-o", "lstart=", "-p", String(pid)], { encoding: "utf8" }).trim();
  } catch {
    return "";
  }
}

/** Field 22 of /proc/PID/stat. Field 2, the name, may contain spaces and parentheses. */
export function startInStat(stat: string): string {
  const fields = stat.slice(stat.lastIndexOf(")") + 2).split(" ");
  return fields[0] === "Z" ? "" : (fields[19] ?? "");
}

/**
 * The path of a file as the process sees it, including mounts that only exist in its namespace. Linux only.
 */
export function seenBy(pid: number, path: string): string {
  return `/proc/${pid}/root${path}`;
}
