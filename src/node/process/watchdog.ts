// Ends a command whose main thread hangs in a system call, as it does on a dead network mount. No timer of that thread can
// fire then. A thread that computes, waits for a CPU or is suspended must never count as hanging.
import { startThread } from "./thread.ts";

const TICKS = 30;
const PROGRAM = `
const { parentPort, workerData } = require("node:worker_threads");
const { readFileSync, writeSync } = require("node:fs");
let ticks = 0;
parentPort.on("message", () => (ticks = 0));
setInterval(() => {
  if (!/\\) [DS] /.test(readFileSync("/proc/self/stat", "latin1"))) ticks = 0;
  else if (++ticks === ${TICKS}) {
    writeSync(2, workerData.message);
    process.kill(process.pid, "SIGKILL");
  }
}, workerData.tickMillis);`;

/** Prints `message` and kills the process if one system call of `work` takes `millis`. It needs Linux and a free thread. */
export async function withWatchdog<T>(millis: number, message: string, work: () => Promise<T>): Promise<T> {
  const tickMillis = millis / TICKS;
  const thread = startThread(PROGRAM, { name: "watchdog", data: { message, tickMillis }, onEnd: () => {} });
  thread.unref();
  const timer = setInterval(() => thread.postMessage(0), tickMillis).unref();
  try {
    return await work();
  } finally {
    clearInterval(timer);
    thread.stop();
  }
}
