// The program of the password thread (see password-thread.ts): bcrypt in Go's form. It runs with a low priority,
// so that logins never slow down other requests.
import { readlinkSync } from "node:fs";
import { setPriority } from "node:os";
import { parentPort } from "node:worker_threads";
import { compareSync, genSaltSync, hashSync } from "bcryptjs";

export type PasswordJob = { readonly id: number; readonly password: string } & (
  | { readonly hash: string }
  | { readonly cost: number }
);
/** The new hash, or whether the password matches. */
export type PasswordResult = { readonly id: number; readonly result: string | boolean };

// A third of another thread's share. With 10, a ninth, first logins on a busy machine outlasted their clients' timeouts.
const NICENESS = 5;

/** Linux gives each thread its own priority. Elsewhere the thread keeps the process's. */
function lowerPriority(): void {
  try {
    const thread = Number(readlinkSync("/proc/thread-self").split("/").at(-1));
    if (thread > 0 && thread !== process.pid) setPriority(thread, NICENESS);
  } catch {
    // Not Linux, or not permitted.
  }
}

function execute(job: PasswordJob): string | boolean {
  if ("cost" in job) {
    // The versions 2a and 2b differ only in their names; Go writes 2a.
    const salt = genSaltSync(job.cost).replace(/^\$2.\$/, "$2a$");
    return hashSync(job.password, salt);
  }
  try {
    return compareSync(job.password, job.hash);
  } catch {
    return false;
  }
}

lowerPriority();
parentPort!.on("message", (job: PasswordJob) => {
  parentPort!.postMessage({ id: job.id, result: execute(job) } satisfies PasswordResult);
});
