// Runs a program without a shell or a terminal. A time limit also ends its child processes. The time that they spend
// running or in the run queue must never count as waiting for a server.
import type { SpawnOptions } from "node:child_process";
import { readdirSync } from "node:fs";
import { unlessRefused } from "../../../../node/host/unless-refused.ts";
import { spawn } from "../../../../node/programs.ts";
import { readText } from "../../../../node/read-text.ts";

export type ChildOptions = Pick<SpawnOptions, "env" | "uid" | "gid"> & {
  /** The limit for `waitedMillis`. */
  readonly waitMillis: number;
  /** The limit for its whole duration. */
  readonly totalMillis: number;
  readonly keepsStdout?: boolean;
};

export type Ended = {
  /** Null if it was killed. */
  readonly code: number | null;
  /** The limit that it has exceeded. */
  readonly exceeded?: "wait" | "total" | "stdout" | undefined;
  readonly out: string;
  readonly err: string;
  /** How long the program was seen asleep. Without /proc, this is its whole duration. */
  readonly waitedMillis: number;
};

const OUTPUT_CHARACTERS_MAX = 1 << 20;
const SAMPLE_MILLIS = 100;

/** Rejects if the program cannot be started. */
export function runChild([command, ...args]: readonly string[], options: ChildOptions): Promise<Ended> {
  const { waitMillis, totalMillis, keepsStdout, ...user } = options;
  return new Promise((resolve, reject) => {
    const stdout = keepsStdout ? "pipe" : "ignore";
    const child = spawn(command!, args, { ...user, stdio: ["ignore", stdout, "pipe"], detached: true });
    child.once("error", reject);
    if (child.pid === undefined) return;
    const seen = { out: "", err: "", waitedMillis: 0 };
    const end = (exceeded?: Ended["exceeded"]): void => {
      clearInterval(timer);
      resolve({ ...seen, code: child.exitCode, exceeded });
      child.stdout?.destroy();
      child.stderr?.destroy();
      try {
        if (exceeded !== undefined) process.kill(-child.pid!, "SIGKILL");
      } catch {
        // The process group has already ended.
      }
    };
    const began = performance.now();
    let last = { at: began, busyMillis: 0 };
    const timer = setInterval(() => {
      // A daemon that it has started may keep the pipes open.
      if (child.exitCode !== null) return void setImmediate(end);
      const at = performance.now();
      const threads = threadsOf(String(child.pid));
      const busyMillis = threads.reduce((sum, thread) => sum + thread.busyMillis, 0);
      // The kernel records run-queue time only after the wait has ended, and drops the times of a process that has exited.
      if (threads.every(({ isAsleep }) => isAsleep) && busyMillis >= last.busyMillis)
        seen.waitedMillis += Math.max(0, Math.round(at - last.at - (busyMillis - last.busyMillis)));
      last = { at, busyMillis };
      if (seen.waitedMillis >= waitMillis) end("wait");
      else if (at - began >= totalMillis) end("total");
    }, SAMPLE_MILLIS);
    for (const name of ["out", "err"] as const)
      child[`std${name}`]?.setEncoding("utf8").on("data", (chunk: string) => {
        if (seen[name].length < OUTPUT_CHARACTERS_MAX) seen[name] += chunk;
        else if (name === "out") end("stdout");
      });
    child.once("close", () => end());
  });
}

/** The threads of a process and of its descendants. */
function threadsOf(pid: string): { isAsleep: boolean; busyMillis: number }[] {
  // There are none if the process has exited, or this is not Linux.
  const ids = unlessRefused(() => readdirSync(`/proc/${pid}/task`)) ?? [];
  return ids.flatMap((id) => {
    const read = (name: string): string => readText(`/proc/${pid}/task/${id}/${name}`);
    const [running = 0, queued = 0] = read("schedstat").split(" ").map(Number);
    const thread = { isAsleep: read("stat").includes(") S "), busyMillis: (running + queued) / 1e6 };
    return [thread, ...(read("children").match(/\d+/g) ?? []).flatMap(threadsOf)];
  });
}
