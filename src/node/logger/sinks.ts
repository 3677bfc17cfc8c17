// Outputs of the log: a file descriptor, a file, a rotated file, or the journal. Lines are buffered for one turn and
// written together. The buffer is limited; lines dropped because of a slow pipe are counted and reported. Nothing here
// may throw into a caller. While it serves, a thread writes only to a non-blocking descriptor whose flags no other
// process can change, and leaves all others to the thread pool.
import { close, closeSync, existsSync, fstatSync, mkdirSync, openSync, write, writeSync } from "node:fs";
import { dirname } from "node:path";
import { endPoolWrites, pause } from "../host/pool-writes.ts";
import { isBlocking, reopenPipeOrTerminal, withoutBlocking } from "../host/standard-streams.ts";
import { type RotationConfig, rotateFile } from "./rotation.ts";

/** Maximum size of the buffered lines. Further lines are dropped and counted. */
const PENDING_BYTES_MAX = 8 * 1024 * 1024;
/** Timeout of the final flush, for a pipe that is not read or a disk that does not respond. */
const FINAL_FLUSH_MILLIS_MAX = 2000;
const JOURNAL_SOCKET = "/run/systemd/journal/socket";
/** Pause before a retry after EAGAIN. */
const RETRY_MILLIS = 5;

export interface LogSink {
  write(line: string): void;
  /** Resolves when all lines are written, or after a timeout. */
  flush(): Promise<void>;
  /**
   * Writes all buffered lines synchronously, before the process exits. The newest line must be the last, because
   * it says why. Lines that the thread pool is still writing may appear twice: in a file that something else writes
   * too, in a socket that is full or non-blocking, and on other systems than Linux.
   */
  flushSync(): void;
  close(): void;
}

/**
 * Writes to an open descriptor. If `rotation` and a path are given, a new file is started when the next lines would
 * exceed the size limit.
 */
class DescriptorSink implements LogSink {
  #fd: number;
  readonly #path: string | undefined;
  readonly #rotation: RotationConfig | undefined;
  readonly #isFile: boolean;
  /** A write to a non-blocking descriptor of this process alone returns at once, and so needs no other thread. */
  readonly #needsPool: boolean;
  /** Set for a socket, pipe or terminal whose flags are shared with other processes. */
  readonly #shared: 1 | 2 | undefined;
  #isInPool = false;
  #waiting: string[] = [];
  #waitingBytes = 0;
  /**
   * The bytes that the thread pool is writing, or that wait for room in a pipe. Meanwhile the descriptor must not be
   * closed, because its number could be reused.
   */
  #inFlight: Buffer | undefined = undefined;
  /** True if flushSync has also written the in-flight bytes, so that a short write must not be retried. */
  #inFlightCopied = false;
  #dropped = 0;
  #scheduled = false;
  /** The size of the file once all lines that have left the buffer are written. */
  #fileBytes: number;
  #onIdle: (() => void)[] = [];

  constructor(fd: number, path?: string, rotation?: RotationConfig) {
    const stats = fstatSync(fd);
    const own = reopenPipeOrTerminal(fd);
    if (own !== undefined && path !== undefined) closeSync(fd);
    this.#fd = own ?? fd;
    this.#path = path;
    // A FIFO or a terminal must not be replaced by a file.
    this.#rotation = stats.isFile() ? rotation : undefined;
    this.#isFile = stats.isFile();
    this.#needsPool = own === undefined;
    this.#shared = this.#needsPool && !this.#isFile && (fd === 1 || fd === 2) ? fd : undefined;
    this.#fileBytes = stats.size;
  }

  write(line: string): void {
    if (this.#waitingBytes + line.length > PENDING_BYTES_MAX) {
      this.#dropped++;
      return;
    }
    this.#waiting.push(line);
    this.#waitingBytes += line.length;
    if (this.#scheduled || this.#inFlight !== undefined) return;
    this.#scheduled = true;
    setImmediate(this.#flush);
  }

  flush(): Promise<void> {
    if (this.#inFlight === undefined && this.#waiting.length === 0) return Promise.resolve();
    return new Promise((resolve) => {
      const timeout = setTimeout(resolve, FINAL_FLUSH_MILLIS_MAX);
      this.#onIdle.push(() => {
        clearTimeout(timeout);
        resolve();
      });
    });
  }

  flushSync(): void {
    const parts: Buffer[] = [];
    if (this.#inFlight !== undefined && !this.#inFlightCopied) {
      if (!this.#waitForPool()) parts.push(this.#inFlight);
      this.#inFlightCopied = true;
    }
    const bytes = this.#take();
    if (bytes !== undefined) {
      this.#fileBytes += bytes.length;
      parts.push(bytes);
    }
    this.#writeSync(Buffer.concat(parts));
  }

  close(): void {
    this.flushSync();
    if (this.#path !== undefined && this.#inFlight === undefined) closeSync(this.#fd);
  }

  readonly #flush = (): void => {
    this.#scheduled = false;
    if (this.#inFlight !== undefined) return;
    const bytes = this.#take();
    if (bytes !== undefined) {
      if (this.#isFullWith(bytes.length)) void this.#rotate(bytes);
      else this.#writeAsync(bytes);
      return;
    }
    const waiters = this.#onIdle;
    this.#onIdle = [];
    for (const resolve of waiters) resolve();
  };

  /**
   * A write in the thread pool even runs while the process exits, and its callback needs the event loop. Returns true
   * if it has certainly written all its bytes, which a write to a non-blocking descriptor need not do.
   */
  #waitForPool(): boolean {
    if (!this.#isInPool) return false;
    if (this.#shared !== undefined)
      return endPoolWrites(this.#shared, FINAL_FLUSH_MILLIS_MAX) && isBlocking(this.#shared) === true;
    if (!this.#isFile) return false;
    const deadline = performance.now() + FINAL_FLUSH_MILLIS_MAX;
    try {
      while (fstatSync(this.#fd).size < this.#fileBytes && performance.now() < deadline) pause();
      return fstatSync(this.#fd).size === this.#fileBytes;
    } catch {
      return false;
    }
  }

  /** Takes all buffered lines, and appends a notice if lines were dropped. */
  #take(): Buffer | undefined {
    if (this.#waiting.length === 0) return undefined;
    if (this.#dropped > 0)
      this.#waiting.push(`${this.#dropped} log lines were dropped: the output was too slow\n`);
    this.#dropped = 0;
    const bytes = Buffer.from(this.#waiting.join(""));
    this.#waiting = [];
    this.#waitingBytes = 0;
    return bytes;
  }

  #writeAsync(bytes: Buffer): void {
    this.#inFlight = bytes;
    this.#isInPool = this.#needsPool;
    (this.#needsPool ? write : writeAtOnce)(this.#fd, bytes, (error, written) => {
      this.#isInPool = false;
      const again = error !== null && error.code === "EAGAIN";
      // After any other error these lines are lost; there is nowhere to report it.
      const rest = error === null ? bytes.subarray(written) : undefined;
      if (again) setTimeout(() => this.#writeRest(bytes), RETRY_MILLIS);
      else this.#writeRest(rest);
    });
  }

  #writeRest(rest: Buffer | undefined): void {
    if (rest !== undefined && rest.length > 0 && !this.#inFlightCopied) {
      this.#writeAsync(rest);
      return;
    }
    this.#inFlight = undefined;
    this.#inFlightCopied = false;
    this.#flush();
  }

  #writeSync(bytes: Buffer): void {
    const deadline = performance.now() + FINAL_FLUSH_MILLIS_MAX;
    let at = 0;
    const writeSome = (): number => writeSync(this.#fd, bytes, at);
    while (at < bytes.length) {
      try {
        at += this.#shared === undefined ? writeSome() : withoutBlocking(this.#shared, writeSome);
      } catch (error) {
        // After other errors, for example a closed pipe, the lines are dropped.
        if (
          !(error instanceof Error && "code" in error && error.code === "EAGAIN") ||
          performance.now() > deadline
        )
          return;
        pause();
      }
    }
  }

  #isFullWith(bytes: number): boolean {
    const before = this.#fileBytes;
    this.#fileBytes += bytes;
    return this.#rotation !== undefined && before > 0 && this.#fileBytes > this.#rotation.sizeBytesMax;
  }

  /** If no new file can be opened, the lines go into the old one. */
  async #rotate(bytes: Buffer): Promise<void> {
    this.#inFlight = bytes;
    const fd = await rotateFile(this.#path!, this.#rotation!).catch(() => undefined);
    if (fd !== undefined) {
      close(this.#fd, () => {});
      this.#fd = fd;
    }
    this.#fileBytes = bytes.length;
    this.#writeRest(bytes);
  }
}

/** Like `write` of node:fs, but calls `done` before it returns. */
function writeAtOnce(
  fd: number,
  bytes: Buffer,
  done: (error: NodeJS.ErrnoException | null, written: number) => void,
): void {
  let written = 0;
  let failure: NodeJS.ErrnoException | null = null;
  try {
    written = writeSync(fd, bytes);
  } catch (error) {
    failure = error as NodeJS.ErrnoException;
  }
  done(failure, written);
}

/**
 * Writes to stderr and prefixes each line with its priority for systemd's journal: `<6>` info, `<4>` warning, etc. The
 * journal's own socket needs datagrams, which Node cannot send. etcd also falls back to stderr.
 */
export class JournalSink implements LogSink {
  readonly #output: LogSink;
  constructor(output: LogSink) {
    this.#output = output;
  }
  write(line: string): void {
    this.#output.write(`<${journalPriority(line)}>${line}`);
  }
  flush(): Promise<void> {
    return this.#output.flush();
  }
  flushSync(): void {
    this.#output.flushSync();
  }
  close(): void {
    this.#output.close();
  }
}

function journalPriority(line: string): number {
  const level = /^\{"level":"([a-z]+)"|^[^\t]*\t([a-z]+)\t/.exec(line);
  switch (level?.[1] ?? level?.[2]) {
    case "debug":
      return 7;
    case "warn":
      return 4;
    case "error":
      return 3;
    case "dpanic":
    case "panic":
    case "fatal":
      return 2;
    default:
      return 6;
  }
}

/** All loggers of a process share these, so that a reader that has stopped blocks only one thread of the pool. */
const standardSinks = new Map<1 | 2, LogSink>();

function standardSink(fd: 1 | 2): LogSink {
  const known = standardSinks.get(fd);
  if (known !== undefined) return known;
  const sink = new DescriptorSink(fd);
  standardSinks.set(fd, sink);
  process.on("exit", () => sink.flushSync());
  return sink;
}

/** Opens one target of --log-outputs. Throws the file system's error. */
export function openSink(target: string, rotation: RotationConfig | undefined): LogSink {
  switch (target) {
    case "default":
    case "stderr":
      return standardSink(2);
    case "stdout":
      return standardSink(1);
    case "systemd/journal":
      if (!existsSync(JOURNAL_SOCKET)) {
        const reason = `dial unixgram ${JOURNAL_SOCKET}: connect: no such file or directory`;
        throw new Error(`can't find journal (${reason})`);
      }
      return new JournalSink(standardSink(2));
    case "/dev/null":
      return { write() {}, flush: () => Promise.resolve(), flushSync() {}, close() {} };
    default:
      if (rotation === undefined) return new DescriptorSink(openSync(target, "a", 0o666), target);
      mkdirSync(dirname(target), { recursive: true, mode: 0o755 });
      return new DescriptorSink(openSync(target, "a", 0o600), target, rotation);
  }
}
