// Runs the node's own programs, such as systemctl, crictl and kubectl.

import { existsSync } from "node:fs";
import { setImmediate as nextTurn } from "node:timers/promises";
import { shellWords } from "../../../base/shell.ts";
import { NOBODY } from "../../../node/guarded/user.ts";
import { privilegedUsers } from "../../../node/host/file-trust.ts";
import { userEnvironment } from "../../../node/process/node-variables.ts";
import { execFile, locateProgram, programsNamed, strangersTo } from "../../../node/programs.ts";
import { watchHangUps } from "./hang-up.ts";
import { Refusal } from "./plan.ts";

export type Outcome =
  | { readonly ok: true; readonly output: string }
  | { readonly ok: false; readonly problem: string; readonly isMissing: boolean };

const OUTPUT_BYTES_MAX = 256 << 20;

/** A program that another user can replace, such as a member's executable, gets neither root's rights nor its variables. */
function rightsFor(program: string): { uid?: number; gid?: number; env?: NodeJS.ProcessEnv } {
  if (process.geteuid?.() !== 0 || !program.includes("/")) return { env: userEnvironment() };
  const writers = strangersTo(program, privilegedUsers());
  const [uid, ...more] = new Set(writers.map(({ by, status }) => (by === "owner" ? status.uid : NOBODY)));
  if (uid === undefined) return { env: userEnvironment() };
  return { uid: more.length === 0 ? uid : NOBODY, gid: NOBODY, env: { PATH: process.env["PATH"] } };
}

const SHELL = "/bin/sh";
const NOT_FOUND = "ENOENT";
/**
 * A terminal that goes away sends SIGHUP to our children too, and Node cannot start one with a signal ignored. A session
 * of its own would protect a child as well, but Ctrl-C would not reach it, and sudo could not ask for a password.
 */
const IGNORING_HANG_UP = `trap '' HUP; command -v "$0" >/dev/null || { printf ${NOT_FOUND} >&2; exit 127; }; exec "$0" "$@"`;
/** One dropped connection causes up to two signals: one from the login shell, and one from the kernel. */
const HANG_UPS_MAX = 2;

export function ignoringHangUp(command: readonly string[]): readonly string[] {
  return existsSync(SHELL) ? [SHELL, "-c", IGNORING_HANG_UP, ...command] : command;
}

/**
 * Never rejects. `problem` has the command line and the last line of its error output. The command must be safe to
 * repeat, like the step that runs it: SIGHUP still ends a program that has only just started, or that resets the signal.
 * It is repeated only if this process has received the signal too, because any program may exit with 129.
 */
export async function tryProgram(command: readonly string[], seconds = 30): Promise<Outcome> {
  const [name, ...args] = command as [string, ...string[]];
  // A path is started with the rights of those who can change it.
  const located = name.includes("/") ? undefined : locateProgram(name);
  if (located?.state === "distrusted")
    return { ok: false, problem: `${name} is not run, because ${located.reason}`, isMissing: true };
  // The shell would start the first program of that name, even if that was passed over.
  const isFirst = located?.state !== "found" || located.path === programsNamed(name, process.env)[0];
  const started = [isFirst ? name : located.path, ...args];
  for (let hangUps = 0; ; hangUps++) {
    const hasHungUp = watchHangUps();
    const { outcome, mayBeHungUp } = await runOnce(command, started, seconds);
    if (!mayBeHungUp || hangUps === HANG_UPS_MAX) return outcome;
    // The signal may arrive just after the child's exit. Only the second turn is sure to follow a poll for signals.
    await nextTurn();
    await nextTurn();
    if (!hasHungUp()) return outcome;
  }
}

function runOnce(
  command: readonly string[],
  started: readonly string[],
  seconds: number,
): Promise<{ outcome: Outcome; mayBeHungUp?: boolean }> {
  const [program] = command;
  const options = { timeout: Math.ceil(seconds * 1000), maxBuffer: OUTPUT_BYTES_MAX, ...rightsFor(program!) };
  return new Promise((resolve) => {
    const [file, ...words] = ignoringHangUp(started);
    const child = execFile(file!, words, options, (error, output, errors) => {
      // At the timeout, Node discards the unread output even of a program that has succeeded.
      if (error === null && child.stdout!.readableEnded) return resolve({ outcome: { ok: true, output } });
      const isMissing = error?.code === NOT_FOUND || (error?.code === 127 && errors.endsWith(NOT_FOUND));
      const reason = isMissing
        ? `${program} is not installed`
        : error === null || error.killed
          ? `no result within ${seconds} s`
          : errors.trim().split("\n").at(-1) || `exit code ${error.code}`;
      const problem = `${shellWords(command)} failed: ${reason}`;
      // A shell reports the signal that ended its command as 128 plus its number.
      const mayBeHungUp = error?.signal === "SIGHUP" || error?.code === 129;
      resolve({ outcome: { ok: false, problem, isMissing }, mayBeHungUp });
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
