// The one way to start a thread. The host may refuse one at any moment, and an upgrade may have replaced the installation's
// files by then. Neither may cost more than the work that was meant for that thread.
import { realpathSync } from "node:fs";
import { createRequire } from "node:module";
import type * as Threads from "node:worker_threads";
import { unlessRefused } from "../host/unless-refused.ts";
import { moduleUrl } from "./module-url.ts";
import { readOwnFile } from "./own-files.ts";

/** The text of a script, or a module in code that is not bundled. */
export type ThreadProgram = string | URL;
export type Thread = Pick<Threads.Worker, "postMessage" | "ref" | "unref"> & {
  /** Ends the thread. No callback is called afterwards. */
  stop(): void;
};

type ThreadOptions<Message> = {
  readonly name: string;
  readonly data?: unknown;
  readonly onMessage?: (message: Message) => void;
  /** Called once if the thread cannot start, throws or exits, and never before startThread has returned. */
  readonly onEnd: (error: Error) => void;
};

let mayLeaveDirectory = false;

/**
 * Node cannot start a thread in a working directory that was deleted, as an upgrade may do. From now on the process moves
 * to /proc in that case, where a relative path cannot create a file either. A program that embeds Cairn stays where it is.
 */
export function allowLeavingDeletedDirectory(): void {
  mayLeaveDirectory = true;
}

/** Reads the bundled script of a thread. Call it while the member starts. The arguments are those of moduleUrl. */
export function threadProgram(path: `${string}.ts`, base: string): ThreadProgram {
  try {
    return readOwnFile(new URL(path.replace(/ts$/, "cjs"), base)).toString("latin1");
  } catch {
    return moduleUrl(path, base);
  }
}

/** Never throws. A thread that the host has refused ignores its messages, and ends like any other. */
export function startThread<Message>(program: ThreadProgram, options: ThreadOptions<Message>): Thread {
  const { name, data, onMessage, onEnd } = options;
  let worker: Threads.Worker | undefined;
  let hasEnded = false;
  const end = (error: Error): void => {
    if (hasEnded) return;
    hasEnded = true;
    onEnd(error);
  };
  try {
    if (mayLeaveDirectory && isDirectoryDeleted()) unlessRefused(() => process.chdir("/proc"));
    const { Worker } = createRequire(import.meta.url)("node:worker_threads") as typeof Threads;
    worker = new Worker(program, {
      eval: typeof program === "string",
      name,
      workerData: data,
      // A thread must not load the agents that the process was started with.
      env: {},
      execArgv: [],
      // Otherwise Node would open the process's standard streams, to pass on the thread's output.
      stdout: true,
      stderr: true,
    });
    worker
      .on("error", end)
      .on("exit", (code) => end(new Error(`the ${name} thread exited with code ${code}`)));
    if (onMessage !== undefined) worker.on("message", (message: Message) => hasEnded || onMessage(message));
  } catch (error) {
    queueMicrotask(() => end(new Error(`the ${name} thread cannot be started: ${(error as Error).message}`)));
  }
  return {
    postMessage: (message) => worker?.postMessage(message),
    ref: () => worker?.ref(),
    unref: () => worker?.unref(),
    stop: () => {
      hasEnded = true;
      void worker?.terminate();
    },
  };
}

/** process.cwd() would return its cached result. */
function isDirectoryDeleted(): boolean {
  try {
    realpathSync.native(".");
    return false;
  } catch (error) {
    return (error as NodeJS.ErrnoException).code === "ENOENT";
  }
}
