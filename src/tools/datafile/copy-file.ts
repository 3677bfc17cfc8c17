// Copies a large file in one pass. The thread pool writes and fsyncs one chunk while this thread reads and examines the next.
import * as fs from "node:fs";
import { promisify } from "node:util";
import { malformed } from "../../base/format-error.ts";
import { Exit, fail } from "../../cli/exit.ts";
import { goFileError } from "../../node/go-file-error.ts";

/**
 * A chunk stays in the CPU cache until it is examined. Linux also caches a write of 2 MiB in a huge page, which takes ten
 * times as long on a virtual machine that returns its free memory to the host.
 */
const CHUNK_BYTES = 512 << 10;
/** A single fsync at the end would leave the disk idle until then. */
const FLUSH_BYTES = 16 << 20;

/**
 * Copies the first `bytes` of the open file `from`, and passes them to `examine` in order. The caller makes the last fsync.
 * No call on `to` is pending when the promise settles.
 */
export async function copyFile(
  from: number,
  to: { readonly path: string; readonly fd: number },
  bytes: number,
  examine: (chunk: Uint8Array) => void,
): Promise<void> {
  const buffers = [0, 1].map(() => new Uint8Array(Math.min(CHUNK_BYTES, bytes)));
  const [writing, flushing] = [new Background(to.path), new Background(to.path)];
  try {
    for (let at = 0, flushed = 0; at < bytes; at += CHUNK_BYTES) {
      const chunk = buffers.reverse()[0]!.subarray(0, bytes - at);
      if (fs.readSync(from, chunk, 0, chunk.length, at) < chunk.length)
        malformed(at, "the file was truncated while being read");
      examine(chunk);
      await writing.finish();
      writing.start(writeAt(to.fd, chunk, at));
      if (flushing.isRunning || at - flushed < FLUSH_BYTES) continue;
      await flushing.finish();
      flushing.start(promisify(fs.fdatasync)(to.fd));
      flushed = at;
    }
    await writing.finish();
    await flushing.finish();
  } finally {
    await Promise.allSettled([writing.finish(), flushing.finish()]);
  }
}

async function writeAt(fd: number, bytes: Uint8Array, position: number): Promise<void> {
  for (let at = 0; at < bytes.length; )
    at += (await promisify(fs.write)(fd, bytes, at, bytes.length - at, position + at)).bytesWritten;
}

/** One operation at a time, whose failure is kept until the caller asks. */
class Background {
  isRunning = false;
  #operation: Promise<void> = Promise.resolve();
  readonly #path: string;

  constructor(path: string) {
    this.#path = path;
  }

  start(operation: Promise<void>): void {
    const ended = (): void => {
      this.isRunning = false;
    };
    this.isRunning = true;
    this.#operation = operation;
    operation.then(ended, ended);
  }

  finish(): Promise<void> {
    return this.#operation.catch((error: unknown) =>
      fail(Exit.Error, `write ${this.#path}: ${goFileError(error)}`),
    );
  }
}
