// Computes SHA-256 of large streams on a separate thread, because hashing a backup costs as much as producing it. All
// streams of a server share one thread, which starts with the first stream and exits after the last. Chunks are in
// shared memory and not copied. If the thread fails, each of its streams gets one error, and the next stream starts a
// new thread.
import type { Digest, StreamDigest } from "../ports/digest.ts";
import { inlineStream } from "./digest.ts";
import type { FileToHash, HashCommand, HashResult } from "./hash-worker.ts";
import { startThread, type Thread, type ThreadProgram, threadProgram } from "./process/thread.ts";
import { type Checksums, checksumsOf } from "./snapshot-file.ts";

/** Hashing fewer bytes takes less CPU time than the start of a thread. */
const THREAD_BYTES_MIN = 64 << 20;

/**
 * Like checksumsOf, but leaves this thread free for other work. The file must stay open until the promise settles. If
 * the host refuses a thread, or a read fails there, this thread does the work.
 */
export async function checksumsInBackground(
  file: FileToHash,
  worker?: ThreadProgram,
): Promise<Checksums | undefined> {
  const computed =
    file.size < THREAD_BYTES_MIN
      ? undefined
      : await new Promise<Checksums | undefined>((resolve) =>
          startThread(worker ?? threadProgram("./hash-worker.ts", import.meta.url), {
            name: "hashing",
            data: file,
            onMessage: resolve,
            onEnd: () => resolve(undefined),
          }),
        );
  return computed ?? checksumsOf(file.fd, file.size);
}

/** Returns the sha256Stream function of the Digest port. Tests pass a `worker` script that fails. */
export function hashThread(
  worker: ThreadProgram = threadProgram("./hash-worker.ts", import.meta.url),
): Digest["sha256Stream"] {
  const thread = new HashThread(worker);
  return (onFailure, expectedBytes = Infinity) =>
    expectedBytes < THREAD_BYTES_MIN ? inlineStream() : thread.open(onFailure);
}

class HashThread {
  readonly #program: ThreadProgram;
  readonly #streams = new Map<number, ThreadStream>();
  #worker: Thread | undefined;
  #lastStream = 0;

  constructor(program: ThreadProgram) {
    this.#program = program;
  }

  open(onFailure: (error: Error) => void): ThreadStream {
    const id = ++this.#lastStream;
    const stream = new ThreadStream(this, id, onFailure);
    this.#worker ??= this.#start();
    this.#streams.set(id, stream);
    this.send({ kind: "open", stream: id, counter: stream.counter });
    return stream;
  }

  /**
   * Sends a command to the thread. Ignored when the thread has failed, because the stream already got the
   * error.
   */
  send(command: HashCommand): void {
    if (this.#streams.has(command.stream)) this.#worker?.postMessage(command);
  }

  close(id: number): void {
    if (!this.#streams.delete(id) || this.#streams.size > 0) return;
    this.#worker?.stop();
    this.#worker = undefined;
  }

  #start(): Thread {
    return startThread(this.#program, {
      name: "hashing",
      onMessage: ({ stream, digest }: HashResult) => this.#streams.get(stream)?.finished(digest),
      onEnd: (error) => this.#fail(error),
    });
  }

  #fail(error: Error): void {
    this.#worker = undefined;
    const streams = [...this.#streams.values()];
    this.#streams.clear();
    for (const stream of streams) stream.failed(error);
  }
}

class ThreadStream implements StreamDigest {
  readonly counter: Int32Array = new Int32Array(new SharedArrayBuffer(Int32Array.BYTES_PER_ELEMENT));
  readonly #thread: HashThread;
  readonly #id: number;
  readonly #onFailure: (error: Error) => void;
  /** The shared buffer that held the last chunk. A buffer is sent to the thread only when it differs from this one. */
  #memory: ArrayBufferLike | undefined;
  #then: ((digest: Uint8Array) => void) | undefined;

  constructor(thread: HashThread, id: number, onFailure: (error: Error) => void) {
    this.#thread = thread;
    this.#id = id;
    this.#onFailure = onFailure;
  }

  get updatesDone(): number {
    return Atomics.load(this.counter, 0);
  }

  update({ buffer, byteOffset, length }: Uint8Array): void {
    const memory = buffer === this.#memory ? undefined : buffer;
    this.#memory = buffer;
    this.#thread.send({ kind: "update", stream: this.#id, memory, at: byteOffset, length });
  }

  finish(then: (digest: Uint8Array) => void): void {
    this.#then = then;
    this.#thread.send({ kind: "finish", stream: this.#id });
  }

  cancel(): void {
    this.#thread.send({ kind: "cancel", stream: this.#id });
    this.#thread.close(this.#id);
  }

  finished(digest: Uint8Array): void {
    this.#thread.close(this.#id);
    this.#then?.(digest);
  }

  failed(error: Error): void {
    this.#onFailure(error);
  }
}
