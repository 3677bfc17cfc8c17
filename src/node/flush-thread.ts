// Runs the system calls of a log flush on a thread of their own: the writes, the fdatasync, the write of the flush
// mark and the stat. In the thread pool each of them would wake two threads, and could wait behind reads. The thread
// starts when a member has flushed a few times, and exits after a minute without a flush. Whenever it is not available,
// the caller uses the pool.
import type * as Fs from "node:fs";
import { startThread, type Thread } from "./process/thread.ts";

export const FLUSH_THREAD_NAME = "flush";
/** A larger flush takes so long that the pool's cost does not matter. */
export const FLUSH_BYTES_MAX: number = 256 << 10;
/** A member that only starts and stops, as in most tests, never needs the thread. */
export const FLUSHES_BEFORE_START = 16;
const IDLE_MILLIS = 60_000;
const PATH_BYTES_MAX = 4096;

/** The values of `state[0]`. */
const Phase = { starting: 0, idle: 1, busy: 2, ended: 3 } as const;
/** The positions in `job`. The caller sets those up to `headBytes`, and the thread the others. */
const At = {
  ...{ fd: 0, bytes: 1, position: 2, syncs: 3, markFd: 4, markBytes: 5, markPosition: 6, pathBytes: 7 },
  ...{ headBytes: 8, writeMillis: 9, inode: 10, device: 11, failureBytes: 12 },
} as const;

/** `data` holds the bytes to write, followed by those of the mark and of the head. The thread replaces them with its failure, as JSON. */
type Memory = {
  readonly state: Int32Array;
  readonly job: Float64Array;
  readonly data: Uint8Array;
  readonly path: Uint8Array;
};
type Settings = { readonly phase: typeof Phase; readonly at: typeof At; readonly idleMillis: number };

export type FlushJob = {
  readonly fd: number;
  readonly path: string;
  readonly chunks: readonly Uint8Array[];
  readonly position: number;
  readonly head?: Uint8Array | undefined;
  readonly syncs: boolean;
  readonly mark: { readonly fd: number; readonly bytes: Uint8Array; readonly position: number } | undefined;
};

export type FlushResult = {
  readonly writeMillis: number;
  /** Of the file that the path leads to; NaN if there is none. */
  readonly inode: number;
  readonly device: number;
  /** The call that has failed. The later ones were not made. */
  readonly failure?: {
    readonly step: "write" | "sync" | "mark";
    readonly code: string;
    readonly message: string;
  };
};

/**
 * The thread's program. It is started from its source text, so it must not refer to anything outside itself. A file
 * would not do, because an upgrade may replace it while the member runs.
 */
function serve(fs: typeof Fs, { state, job, data, path }: Memory, { phase, at, idleMillis }: Settings): void {
  const write = (fd: number, from: number, bytes: number, position: number): void => {
    for (let done = 0; done < bytes;)
      done += fs.writeSync(fd, data, from + done, bytes - done, position + done);
  };
  for (Atomics.store(state, 0, phase.idle); ; Atomics.notify(state, 0)) {
    while (Atomics.load(state, 0) === phase.idle) {
      const isUnused = Atomics.wait(state, 0, phase.idle, idleMillis) === "timed-out";
      if (isUnused && Atomics.compareExchange(state, 0, phase.idle, phase.ended) === phase.idle) return;
    }
    let step = "write";
    try {
      const began = performance.now();
      write(job[at.fd]!, 0, job[at.bytes]!, job[at.position]!);
      write(job[at.fd]!, job[at.bytes]! + job[at.markBytes]!, job[at.headBytes]!, 0);
      job[at.writeMillis] = performance.now() - began;
      step = "sync";
      if (job[at.syncs] === 1) fs.fdatasyncSync(job[at.fd]!);
      step = "mark";
      write(job[at.markFd]!, job[at.bytes]!, job[at.markBytes]!, job[at.markPosition]!);
      step = "stat";
      const { ino, dev } = fs.statSync(path.subarray(0, job[at.pathBytes]) as Buffer);
      job[at.inode] = ino;
      job[at.device] = dev;
    } catch (error) {
      const { code = "EIO", message } = error as NodeJS.ErrnoException;
      const failure = step === "stat" ? "" : JSON.stringify({ step, code, message });
      job[at.failureBytes] = Buffer.from(data.buffer).write(failure);
    }
    Atomics.store(state, 0, phase.idle);
  }
}

type WaitAsync = (
  array: Int32Array,
  index: number,
  value: number,
) => { readonly async: boolean; readonly value: Promise<string> | string };

export class FlushThread {
  readonly #idleMillis: number;
  #running: { readonly worker: Thread; readonly memory: Memory } | undefined;
  /** Flushes without the thread, since the last attempt to start it. */
  #flushes = 0;
  #startsAfter = FLUSHES_BEFORE_START;
  #path = "";
  /** Ends the running job. */
  #resolve: ((result: FlushResult) => void) | undefined;

  constructor(idleMillis: number = IDLE_MILLIS) {
    this.#idleMillis = idleMillis;
  }

  /** Returns undefined if the thread cannot take the job now. The descriptors must stay open until the result. */
  run({ fd, path, chunks, position, head, syncs, mark }: FlushJob): Promise<FlushResult> | undefined {
    if (this.#running === undefined && ++this.#flushes >= this.#startsAfter) this.#start();
    if (this.#running === undefined || this.#resolve !== undefined) return undefined;
    const { worker, memory } = this.#running;
    const { state, job, data } = memory;
    if (Atomics.load(state, 0) !== Phase.idle || !this.#setPath(memory, path)) return undefined;
    let bytes = 0;
    for (const chunk of chunks) bytes += chunk.length;
    const headAt = bytes + (mark?.bytes.length ?? 0);
    if (headAt + (head?.length ?? 0) > data.length) return undefined;
    bytes = 0;
    for (const chunk of chunks) {
      data.set(chunk, bytes);
      bytes += chunk.length;
    }
    if (mark !== undefined) data.set(mark.bytes, bytes);
    if (head !== undefined) data.set(head, headAt);
    job[At.headBytes] = head?.length ?? 0;
    job[At.fd] = fd;
    job[At.bytes] = bytes;
    job[At.position] = position;
    job[At.syncs] = Number(syncs);
    job[At.markFd] = mark?.fd ?? -1;
    job[At.markBytes] = mark?.bytes.length ?? 0;
    job[At.markPosition] = mark?.position ?? 0;
    job[At.inode] = Number.NaN;
    job[At.failureBytes] = 0;
    if (Atomics.compareExchange(state, 0, Phase.idle, Phase.busy) !== Phase.idle) return undefined;
    Atomics.notify(state, 0);
    // A wait in shared memory does not keep the process alive.
    worker.ref();
    return new Promise((resolve) => {
      this.#resolve = resolve;
      this.#collect();
    });
  }

  /** The thread may notify late about the job before, so each notification is checked. */
  readonly #collect = (): void => {
    if (this.#running === undefined || this.#resolve === undefined) return;
    const { worker, memory } = this.#running;
    const { state, job, data } = memory;
    const wait = (Atomics as unknown as { waitAsync: WaitAsync }).waitAsync(state, 0, Phase.busy);
    if (wait.async) return void (wait.value as Promise<string>).then(this.#collect);
    worker.unref();
    const result = { writeMillis: job[At.writeMillis]!, inode: job[At.inode]!, device: job[At.device]! };
    if (job[At.failureBytes] === 0) this.#end(result);
    else
      this.#end({
        ...result,
        failure: JSON.parse(Buffer.from(data.buffer, 0, job[At.failureBytes]).toString()),
      });
  };

  #end(result: FlushResult): void {
    const resolve = this.#resolve;
    this.#resolve = undefined;
    resolve?.(result);
  }

  #setPath(memory: Memory, path: string): boolean {
    if (path === this.#path) return true;
    const bytes = Buffer.from(path);
    if (bytes.length > PATH_BYTES_MAX) return false;
    memory.path.set(bytes);
    memory.job[At.pathBytes] = bytes.length;
    this.#path = path;
    return true;
  }

  #start(): void {
    this.#flushes = 0;
    this.#path = "";
    // A host that refuses threads is asked less and less often.
    this.#startsAfter *= 2;
    if (!("waitAsync" in Atomics)) return;
    try {
      const memory: Memory = {
        state: new Int32Array(new SharedArrayBuffer(4)),
        job: new Float64Array(new SharedArrayBuffer(8 * Object.keys(At).length)),
        data: new Uint8Array(new SharedArrayBuffer(FLUSH_BYTES_MAX)),
        path: new Uint8Array(new SharedArrayBuffer(PATH_BYTES_MAX)),
      };
      const settings: Settings = { phase: Phase, at: At, idleMillis: this.#idleMillis };
      const worker = startThread(
        `(${serve})(require("node:fs"), ...require("node:worker_threads").workerData)`,
        {
          name: FLUSH_THREAD_NAME,
          data: [memory, settings],
          onEnd: () => this.#exited(memory),
        },
      );
      worker.unref();
      this.#running = { worker, memory };
    } catch {
      // There is no shared memory, and the pool does the same work.
    }
  }

  #exited({ state }: Memory): void {
    if (Atomics.load(state, 0) === Phase.ended) this.#startsAfter = FLUSHES_BEFORE_START;
    // The thread may have finished its job before it ended.
    if (Atomics.load(state, 0) !== Phase.busy) this.#collect();
    this.#running = undefined;
    const failure = {
      step: "sync",
      code: "EIO",
      message: "the thread that flushes the log has ended",
    } as const;
    this.#end({ writeMillis: 0, inode: Number.NaN, device: 0, failure });
  }
}
