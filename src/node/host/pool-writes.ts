// Ends the thread pool's writes to stdout or stderr before the process exits. Node cannot cancel such a write, and
// waits for it in process.exit(), forever if the reader has stopped. The event loop must not run at that point, so only
// Linux's /proc shows what the threads are doing.
import { close, openSync, read, readdirSync, readFileSync, readlinkSync } from "node:fs";
import { basename } from "node:path";
import { withoutBlocking } from "./standard-streams.ts";
import { unlessRefused } from "./unless-refused.ts";

const PAUSE_MILLIS = 5;
/** A signal can be merged with one that is still pending, or be taken by another thread. */
const INTERRUPTIONS_MAX = 20;

/** Blocks this thread for a moment. */
export function pause(): void {
  Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, PAUSE_MILLIS);
}

/**
 * Waits up to `millis` for the writes to `fd` that were given to the pool, and then interrupts them. Returns true if they
 * have certainly ended by themselves.
 */
export function endPoolWrites(fd: 1 | 2, millis: number): boolean {
  const deadline = performance.now() + millis;
  const hasBegun = unlessRefused(() => waitForQueue(deadline));
  if (hasBegun === undefined) return false;
  let threads = unlessRefused(otherThreads) ?? [];
  for (;;) {
    threads = threads.filter((thread) => mayBeWriting(thread, fd));
    if (threads.length === 0) return hasBegun;
    if (performance.now() > deadline) break;
    pause();
  }
  withoutBlocking(fd, () => interrupt(threads, fd));
  return false;
}

/** The pool starts its jobs in order, and a read shows its end in its buffer. Returns false at the deadline. */
function waitForQueue(deadline: number): boolean {
  const fd = openSync("/proc/self/stat", "r");
  const byte = Buffer.alloc(1);
  read(fd, byte, 0, 1, 0, () => close(fd, () => {}));
  while (byte[0] === 0 && performance.now() < deadline) pause();
  return byte[0] !== 0;
}

function otherThreads(): string[] {
  const own = basename(readlinkSync("/proc/thread-self"));
  return readdirSync("/proc/self/task").filter((thread) => thread !== own);
}

/** The file has the word "running", or the number and the arguments of the system call in which the thread sleeps. */
function mayBeWriting(thread: string, fd: number): boolean {
  try {
    const [call, firstArgument] = readFileSync(`/proc/self/task/${thread}/syscall`, "latin1").split(/\s/);
    return call === "running" || call === "-1" || Number(firstArgument) === fd;
  } catch {
    return unlessRefused(() => readdirSync("/proc/self/task").includes(thread)) === true;
  }
}

/**
 * Linux prefers the thread whose id a signal was sent to. Its write then starts again, and fails because the descriptor
 * is non-blocking by now. SIGURG has no other meaning for Node, and needs a listener to interrupt anything.
 */
function interrupt(threads: readonly string[], fd: number): void {
  const ignore = (): void => {};
  process.on("SIGURG", ignore);
  let left = threads;
  for (let round = 0; round < INTERRUPTIONS_MAX && left.length > 0; round++) {
    for (const thread of left) {
      unlessRefused(() => process.kill(Number(thread), "SIGURG"));
      pause();
    }
    left = left.filter((thread) => mayBeWriting(thread, fd));
  }
  process.off("SIGURG", ignore);
}
