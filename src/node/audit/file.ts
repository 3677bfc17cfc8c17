// Writes the audit log. All file operations are asynchronous and run one at a time, so a slow or full disk never
// delays a request. Lines that cannot be written are counted, and a gap line later takes their place.
import { constants, createReadStream, createWriteStream, fstatSync, write } from "node:fs";
import {
  copyFile,
  type FileHandle,
  mkdir,
  open,
  readdir,
  realpath,
  rename,
  rm,
  stat,
  truncate,
} from "node:fs/promises";
import { dirname, join } from "node:path";
import { pipeline } from "node:stream/promises";
import { setTimeout as pause } from "node:timers/promises";
import { promisify } from "node:util";
import { createGzip } from "node:zlib";
import { errorText } from "../../base/error-text.ts";
import type { Logger } from "../../ports/logger.ts";
import type { AuditSink } from "../../service/audit/auditor.ts";
import { LINE_BYTES_MAX, type LineBuilder, textJson } from "../../service/audit/line.ts";
import { endPoolWrites } from "../host/pool-writes.ts";
import { backupsAmong, isObsolete, nextBackupName, type RotationConfig } from "../logger/rotation.ts";

export const STANDARD_OUTPUT = "-";
/** About half a second of lines under full load, and minutes of an ordinary cluster's. */
const WAITING_BYTES_MAX = 8 << 20;
const BUFFER_BYTES = 2 * LINE_BYTES_MAX;
const CLOSING_BRACE = 0x7d;
/** How often a failed write is tried again, and how often the path is checked for another program's rotation. */
const CHECK_MILLIS = 1000;
const PIPE_RETRY_MILLIS = 10;
const CLOSE_MILLIS_MAX = 2000;
const WARNING_MILLIS = 60_000;
const NEWLINE = 0x0a;
/** Without O_NONBLOCK, a pipe that nobody reads would block a thread, and with it the exit of the process. */
const APPEND = constants.O_WRONLY | constants.O_APPEND | constants.O_CREAT | (constants.O_NONBLOCK ?? 0);

const writeBytes = promisify(write);

/** Stdout may be blocking, and a reader that has stopped must not keep the process from exiting. */
function writeToStdout(bytes: Buffer): Promise<{ bytesWritten: number }> {
  const end = (): void => void endPoolWrites(1, CLOSE_MILLIS_MAX);
  process.on("exit", end);
  return writeBytes(1, bytes).finally(() => process.off("exit", end));
}

export type AuditFileOptions = {
  readonly path: string;
  readonly member: string;
  readonly rotation: RotationConfig;
  readonly logger: Pick<Logger, "warn">;
};

/** Whole lines. `count` is the number of requests that they stand for, and `since` the time of the first. */
type Chunk = { readonly bytes: Buffer; readonly count: number; readonly since: string };
type Gap = { count: number; since: string };

export class AuditFile implements AuditSink {
  /** Lines since the start of the process. */
  readonly counts = { written: 0, dropped: 0 };
  /** Called when the file is about to be closed, and still takes lines. */
  readonly onClosing: (() => void)[] = [];
  /** Called when this or another program has rotated the file. */
  onRotated: (() => void) | undefined;
  readonly #options: AuditFileOptions;
  readonly #member: string;
  /** Undefined for standard output, and after a failure. */
  #handle: FileHandle | undefined;
  /** The size of the open file; undefined if it is a pipe or a device, which is not rotated. */
  #size: number | undefined;
  #checkedAt = 0;
  /** True if the file ends with a part of a line. */
  #isTorn = false;
  /** The lines that are in no chunk yet are in this buffer, from `#start` to `#end`. */
  #buffer = Buffer.allocUnsafe(BUFFER_BYTES);
  #start = 0;
  #end = 0;
  #openCount = 0;
  #openSince = "";
  readonly #chunks: Chunk[] = [];
  #waitingBytes = 0;
  /** The lines that did not fit after the waiting ones, and those that failed before them. */
  readonly #refused: Gap = { count: 0, since: "" };
  readonly #failed: Gap = { count: 0, since: "" };
  #timeMillis = 0;
  #time = "";
  #head = Buffer.alloc(0);
  #writing: Promise<void> | undefined;
  #cleaning: Promise<void> = Promise.resolve();
  #warnedAt = Number.NEGATIVE_INFINITY;
  #state: "open" | "closing" | "closed" = "open";

  private constructor(options: AuditFileOptions) {
    this.#options = options;
    this.#member = textJson(options.member);
  }

  /** Rejects if the file cannot be opened, unless the disk is merely full. */
  static async open(options: AuditFileOptions): Promise<AuditFile> {
    const file = new AuditFile(options);
    await file.#open().catch((error: NodeJS.ErrnoException) => {
      if (error.code !== "ENOSPC" && error.code !== "EDQUOT") throw error;
    });
    return file;
  }

  write({ bytes, length }: Pick<LineBuilder, "bytes" | "length">): void {
    if (this.#state === "closed") return;
    const head = this.#headNow();
    const size = head.length + length + 2;
    if (this.#refused.count > 0 || this.#waitingBytes + size > WAITING_BYTES_MAX) {
      this.#drop(this.#refused, 1, this.#time, "the output is too slow");
    } else {
      // A buffer that fills slowly would reach V8's old generation, where only a full collection frees it.
      if (this.#waitingBytes === 0) [this.#start, this.#end] = [0, 0];
      if (this.#end + size > BUFFER_BYTES) {
        this.#seal();
        [this.#buffer, this.#start, this.#end] = [Buffer.allocUnsafe(BUFFER_BYTES), 0, 0];
      }
      if (this.#openCount++ === 0) this.#openSince = this.#time;
      this.#buffer.set(head, this.#end);
      this.#buffer.set(bytes.subarray(0, length), this.#end + head.length);
      this.#end += size;
      this.#buffer[this.#end - 2] = CLOSING_BRACE;
      this.#buffer[this.#end - 1] = NEWLINE;
      this.#waitingBytes += size;
    }
    this.#writing ??= this.#writeAll();
  }

  /** Waits a bounded time for the remaining lines. */
  async close(): Promise<void> {
    for (const listener of this.onClosing.splice(0)) listener();
    this.#state = "closing";
    const late = new AbortController();
    const timeout = pause(CLOSE_MILLIS_MAX, undefined, { signal: late.signal }).catch(() => undefined);
    const finish = async (): Promise<void> => {
      await this.#writing;
      await this.#release();
      await this.#cleaning;
    };
    await Promise.race([finish(), timeout]);
    late.abort();
    this.#state = "closed";
    const waiting = this.#chunks.reduce((sum, { count }) => sum + count, this.#openCount);
    const lines = waiting + this.#refused.count + this.#failed.count;
    if (lines > 0) this.#options.logger.warn("closed the audit log without its last lines", { lines });
  }

  #headNow(): Buffer {
    const now = Date.now();
    if (now !== this.#timeMillis) {
      this.#timeMillis = now;
      this.#time = new Date(now).toISOString();
      this.#head = Buffer.from(`{"time":"${this.#time}","member":${this.#member}`);
    }
    return this.#head;
  }

  #seal(): void {
    if (this.#openCount === 0) return;
    this.#chunks.push({
      bytes: this.#buffer.subarray(this.#start, this.#end),
      count: this.#openCount,
      since: this.#openSince,
    });
    this.#start = this.#end;
    this.#openCount = 0;
  }

  #drop(gap: Gap, count: number, since: string, error: string): void {
    if (gap.count === 0) gap.since = since;
    gap.count += count;
    this.counts.dropped += count;
    const now = performance.now();
    if (now - this.#warnedAt < WARNING_MILLIS) return;
    this.#warnedAt = now;
    this.#options.logger.warn("dropping lines of the audit log", { path: this.#options.path, error });
  }

  async #writeAll(): Promise<void> {
    await new Promise((resolve) => setImmediate(resolve));
    while (this.#state !== "closed") {
      this.#seal();
      // Take all waiting lines, because under load each write costs a whole turn of the event loop.
      const chunks = [...this.#chunks];
      const refused = { ...this.#refused };
      if (chunks.length === 0 && refused.count + this.#failed.count === 0) break;
      this.#refused.count = 0;
      const isWritten = await this.#writeBatch(chunks, refused);
      this.#chunks.splice(0, chunks.length);
      for (const { bytes } of chunks) this.#waitingBytes -= bytes.length;
      if (isWritten) continue;
      if (this.#state !== "open") break;
      await pause(CHECK_MILLIS, undefined, { ref: false });
    }
    this.#writing = undefined;
  }

  /** Writes the gap of earlier failures, the chunks, and the gap that follows them. Returns false after an error. */
  async #writeBatch(chunks: readonly Chunk[], refused: Gap): Promise<boolean> {
    const failed = this.#failed;
    try {
      if (failed.count > 0) await this.#append(this.#gapLine(failed), { at: 0 });
      failed.count = 0;
    } catch (error) {
      return this.#fail(error, chunks, 0, refused);
    }
    const progress = { at: 0 };
    try {
      const parts = chunks.map(({ bytes }) => bytes);
      if (refused.count > 0) parts.push(this.#gapLine(refused));
      if (parts.length > 0)
        await this.#append(parts.length === 1 ? parts[0]! : Buffer.concat(parts), progress);
    } catch (error) {
      return this.#fail(error, chunks, progress.at, refused);
    }
    for (const { count } of chunks) this.counts.written += count;
    return true;
  }

  /** Counts the lines that were not written completely. `written` is the number of bytes that were. */
  async #fail(error: unknown, chunks: readonly Chunk[], written: number, refused: Gap): Promise<false> {
    let left = written;
    for (const { bytes, count, since } of chunks) {
      let whole = 0;
      for (let at = bytes.indexOf(NEWLINE); at >= 0 && at < left; at = bytes.indexOf(NEWLINE, at + 1))
        whole++;
      left -= bytes.length;
      this.counts.written += whole;
      if (whole < count) this.#drop(this.#failed, count - whole, since, errorText(error));
    }
    if (this.#failed.count === 0) this.#failed.since = refused.since;
    this.#failed.count += refused.count;
    await this.#release();
    return false;
  }

  #gapLine({ count, since }: Gap): Buffer {
    return Buffer.from(`${this.#headNow()},"dropped":${count},"since":"${since}"}\n`);
  }

  /** `progress.at` counts the bytes that were written, also if this rejects. */
  async #append(bytes: Buffer, progress: { at: number }): Promise<void> {
    await this.#prepare(bytes.length);
    if (this.#isTorn) await this.#writeFully(Buffer.of(NEWLINE), { at: 0 });
    await this.#writeFully(bytes, progress);
  }

  async #writeFully(bytes: Buffer, progress: { at: number }): Promise<void> {
    while (progress.at < bytes.length) {
      try {
        const rest = bytes.subarray(progress.at);
        const { bytesWritten } = await (this.#handle
          ? writeBytes(this.#handle.fd, rest)
          : writeToStdout(rest));
        progress.at += bytesWritten;
        this.#isTorn = bytes[progress.at - 1] !== NEWLINE;
        if (this.#size !== undefined) this.#size += bytesWritten;
      } catch (error) {
        if ((error as NodeJS.ErrnoException).code !== "EAGAIN" || this.#state === "closed") throw error;
        await pause(PIPE_RETRY_MILLIS, undefined, { ref: false });
      }
    }
  }

  /** Makes sure that the file at the path is open, and has room for `bytes`. */
  async #prepare(bytes: number): Promise<void> {
    const { path, rotation } = this.#options;
    if (
      this.#handle !== undefined &&
      this.#size !== undefined &&
      performance.now() - this.#checkedAt > CHECK_MILLIS
    ) {
      this.#checkedAt = performance.now();
      const [named, opened] = [await stat(path).catch(() => undefined), await this.#handle.stat()];
      if (named?.ino !== opened.ino || opened.size < this.#size) this.onRotated?.();
      this.#size = opened.size;
      if (named?.ino !== opened.ino) await this.#release();
    }
    if (this.#handle === undefined) await this.#open();
    if (!this.#size || this.#size + bytes <= rotation.sizeBytesMax) return;
    const { mode } = await this.#handle!.stat();
    await this.#release();
    const file = await realpath(path);
    const backup = nextBackupName(file, await readdir(dirname(file)).catch(() => []), false);
    // A file that is mounted into a container cannot be renamed.
    await rename(file, backup).catch(() => copyFile(file, backup).then(() => truncate(file)));
    await this.#open(mode & 0o777);
    this.onRotated?.();
  }

  async #open(mode = 0o600): Promise<void> {
    const { path } = this.#options;
    if (path === STANDARD_OUTPUT) {
      // Opening a pipe again gives it flags of its own, on Linux.
      if (process.platform === "linux" && fstatSync(1).isFIFO())
        this.#handle = await open("/dev/stdout", APPEND).catch(() => undefined);
      return;
    }
    await mkdir(dirname(path), { recursive: true, mode: 0o755 });
    this.#handle = await open(path, APPEND, mode);
    this.#checkedAt = performance.now();
    const status = await this.#handle.stat();
    this.#size = status.isFile() ? status.size : undefined;
    if (this.#size === undefined) return;
    this.#isTorn = this.#size > 0 && (await lastByte(path, this.#size)) !== NEWLINE;
    this.#cleaning = this.#cleaning.then(() => this.#cleanUp());
  }

  async #release(): Promise<void> {
    const handle = this.#handle;
    this.#handle = undefined;
    await handle?.close().catch(() => undefined);
  }

  /** Deletes or compresses rotated files. After a failure, the next rotation tries again. */
  async #cleanUp(): Promise<void> {
    const { rotation } = this.#options;
    const path = await realpath(this.#options.path).catch(() => this.#options.path);
    const names = await readdir(dirname(path)).catch((): string[] => []);
    // A compressed file is incomplete as long as its original exists.
    const whole = names.filter((name) => !(name.endsWith(".gz") && names.includes(name.slice(0, -3))));
    for (const [newer, backup] of backupsAmong(path, whole).entries()) {
      const file = join(dirname(path), backup.name);
      const remove = (name: string): Promise<void> => rm(name, { force: true }).catch(() => undefined);
      if (isObsolete(backup, newer, rotation)) await Promise.all([remove(file), remove(`${file}.gz`)]);
      else if (rotation.compress && !file.endsWith(".gz"))
        await pipeline(
          createReadStream(file),
          createGzip(),
          createWriteStream(`${file}.gz`, { mode: 0o600 }),
        ).then(
          () => remove(file),
          () => remove(`${file}.gz`),
        );
    }
  }
}

async function lastByte(path: string, size: number): Promise<number> {
  const file = await open(path, "r").catch(() => undefined);
  if (file === undefined) return NEWLINE;
  const { buffer } = await file.read(Buffer.alloc(1), 0, 1, size - 1).finally(() => file.close());
  return buffer[0]!;
}
