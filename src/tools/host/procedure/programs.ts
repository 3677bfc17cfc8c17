// Runs the node's own programs, such as systemctl, crictl and kubectl.

import { execFile } from "node:child_process";
import { shellWords } from "../../../base/shell.ts";
import { NOBODY } from "../../../node/guarded/user.ts";
import { otherWriters, privilegedUsers } from "../../../node/host/file-trust.ts";
import { userEnvironment } from "../../../node/process/node-variables.ts";
import { Refusal } from "./plan.ts";

export type Outcome =
  | { readonly ok: true; readonly output: string }
  | { readonly ok: false; readonly problem: string; readonly isMissing: boolean };

const OUTPUT_BYTES_MAX = 256 << 20;

/** A program that another user can replace, such as a member's executable, gets neither root's rights nor its variables. */
function rightsFor(program: string): { uid?: number; gid?: number; env?: NodeJS.ProcessEnv } {
  if (process.geteuid?.() !== 0 || !program.includes("/")) return { env: userEnvironment() };
  const writers = otherWriters(program, privilegedUsers());
  const [uid, ...more] = new Set(writers.map(({ by, status }) => (by === "owner" ? status.uid : NOBODY)));
  if (uid === undefined) return { env: userEnvironment() };
  return { uid: more.length === 0 ? uid : NOBODY, gid: NOBODY, env: { PATH: process.env["PATH"] } };
}

/** Never rejects. `problem` has the command line and the last line of its error output. */
export function tryProgram(command: readonly string[], seconds = 30): Promise<Outcome> {
  const [program, ...args] = command;
  const options = { timeout: Math.ceil(seconds * 1000), maxBuffer: OUTPUT_BYTES_MAX, ...rightsFor(program!) };
  return new Promise((resolve) => {
    const child = execFile(program!, args, options, (error, output, errors) => {
      // At the timeout, Node discards the unread output even of a program that has succeeded.
      if (error === null && child.stdout!.readableEnded) return resolve({ ok: true, output });
      const isMissing = error?.code === "ENOENT";
      const reason = isMissing
        ? `${program} is not installed`
        : error === null || error.killed
          ? `no result within ${seconds} s`
          : errors.trim().split("\n").at(-1) || `exit code ${error.code}`;
      resolve({ ok: false, problem: `${shellWords(command)} failed: ${reason}`, isMissing });
    });
  });
}

/** Returns the program's output. Throws a Refusal if it fails. */
export async function runProgram(command: readonly string[], seconds?: number): Promise<string> {
  const outcome = await tryProgram(command, seconds);
  if (!outcome.ok) throw new Refusal(outcome.problem);
  return outcome.output;
}

/** Sends a signal to a process that may have exited already. */
export function signal(pid: number, name: "SIGTERM" | "SIGKILL"): void {
  try {
    process.kill(pid, name);
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code !== "ESRCH")
      throw new Refusal(`process ${pid} belongs to another user: run this command with sudo`);
  }
}
