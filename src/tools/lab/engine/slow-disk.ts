// Delays every fsync, or every nth, to simulate a slow or hanging disk. This module is preloaded into an unmodified
// Cairn member (node --import). For etcd the lab uses strace instead, see disk-faults.ts.
import fs from "node:fs";
import { syncBuiltinESMExports } from "node:module";
import threads from "node:worker_threads";
import { FLUSH_THREAD_NAME } from "../../../node/flush-thread.ts";
import { DISK_DELAY_VARIABLE, type DiskDelay } from "./disk-delay.ts";

type Callback = (error: Error | null) => void;

/** Makes a member flush through the thread pool, because its flush thread would not see a change to `fs`. */
export function refuseFlushThread(): void {
  threads.Worker = class extends threads.Worker {
    constructor(program: string | URL, options?: threads.WorkerOptions) {
      if (options?.name === FLUSH_THREAD_NAME) throw new Error("this member's disk is simulated");
      super(program, options);
    }
  };
}

function install({ millis, every }: DiskDelay): void {
  const patched = fs as unknown as {
    fdatasync: (fd: number, done: Callback) => void;
    fdatasyncSync: (fd: number) => void;
  };
  const { fdatasync, fdatasyncSync } = patched;
  const cell = new Int32Array(new SharedArrayBuffer(4));
  let count = 0;
  const delay = (): number => (++count % every === 0 ? millis : 0);
  patched.fdatasync = (fd, done) => void setTimeout(() => fdatasync(fd, done), delay());
  patched.fdatasyncSync = (fd) => {
    Atomics.wait(cell, 0, 0, delay());
    fdatasyncSync(fd);
  };
  refuseFlushThread();
  syncBuiltinESMExports();
}

const asked = process.env[DISK_DELAY_VARIABLE];
if (asked !== undefined) install(JSON.parse(asked) as DiskDelay);
