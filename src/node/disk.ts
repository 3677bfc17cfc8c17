// The Disk port on real files. It converts Node's fs errors into DiskErrors and never retries a failed fsync.

import { randomBytes } from "node:crypto";
import * as fs from "node:fs";
import { dirname, resolve as resolvePath, toNamespacedPath } from "node:path";
import { errorText } from "../base/error-text.ts";
import {
  type Disk,
  DiskError,
  type DiskFile,
  type Flush,
  type Flushed,
  type NameState,
} from "../ports/disk.ts";
import { readDirectly } from "./direct-read.ts";
import { lockFile } from "./disk-lock.ts";
import { FlushThread } from "./flush-thread.ts";
import { isLockSocket } from "./socket-lock.ts";
import { fsyncDirectory } from "./sync-directory.ts";

const FILE_MODE = 0o600;
const DIRECTORY_MODE = 0o700;
/** IOV_MAX on Linux and macOS. */
const CHUNKS_MAX = 1024;
/** allocate() calls fsync after this many bytes, so that it never delays an fsync of the log for long. */
const ALLOCATE_CHUNK_BYTES = 1 << 20;
/**
 * Zeros are written in small blocks, because Linux caches a write in pages as large as the write, and each later append
 * dirties a whole page. Large dirty pages cost CPU time, and monitoring tools count them as written.
 */
const zeros: Uint8Array = new Uint8Array(8 << 10);
/** Windows refuses to rename a file that a virus scanner or an indexer has open. These retries take five seconds. */
const RENAME_RETRIES_MAX = 100;
const RENAME_RETRY_MILLIS = 50;

type Identity = Pick<fs.Stats, "ino" | "dev">;
/** What the files of one disk share. */
type Shared = { readonly flushes: boolean; readonly thread: FlushThread; readonly open: Open | undefined };
type Open = (path: string, flags: number) => Promise<number>;
type Errno = NodeJS.ErrnoException;
type Callback<T> = (error: Errno | null, value: T) => void;

/** Converts an fs error. An exhausted disk quota (EDQUOT) is reported as a full disk. */
export function diskError(error: unknown, path: string): DiskError {
  const code = error instanceof Error && "code" in error ? String(error.code) : "EIO";
  return new DiskError(code === "EDQUOT" ? "ENOSPC" : code, path, errorText(error));
}

/** Runs an fs function with a callback. An error becomes a DiskError with `path`. */
function call<T>(path: string, start: (done: Callback<T>) => void): Promise<T> {
  return new Promise((resolve, reject) => {
    start((error, value) => {
      if (error === null || error === undefined) resolve(value);
      else reject(diskError(error, path));
    });
  });
}

function callVoid(path: string, start: (done: (error: Errno | null) => void) => void): Promise<void> {
  return call<void>(path, (done) => start((error) => done(error, undefined)));
}

/** The bytes that remain after a short write of `written` bytes. */
function remaining(chunks: readonly Uint8Array[], written: number): Uint8Array[] {
  const rest: Uint8Array[] = [];
  let skip = written;
  for (const chunk of chunks) {
    if (skip >= chunk.length) skip -= chunk.length;
    else {
      rest.push(skip === 0 ? chunk : chunk.subarray(skip));
      skip = 0;
    }
  }
  return rest;
}

function totalBytes(chunks: readonly Uint8Array[]): number {
  let size = 0;
  for (const chunk of chunks) size += chunk.length;
  return size;
}

/** On Windows, some versions of Node report different devices for a path and for its descriptor. */
function isSameFile(one: Identity | undefined, other: Identity | undefined): boolean {
  if (one === undefined || other === undefined) return false;
  return one.ino === other.ino && (one.dev === other.dev || process.platform === "win32");
}

class NodeFile implements DiskFile {
  readonly path: string;
  readonly #absolutePath: string;
  readonly #fd: number;
  readonly #flushes: boolean;
  readonly #thread: FlushThread;
  #closed = false;
  #identity: fs.Stats | undefined;
  /**
   * Number of running asynchronous calls. The descriptor must not be closed during them, because its number
   * could be reused.
   */
  #running = 0;
  #onIdle: (() => void) | undefined;

  constructor(path: string, fd: number, { flushes, thread }: Shared) {
    this.path = path;
    this.#absolutePath = resolvePath(path);
    this.#fd = fd;
    this.#flushes = flushes;
    this.#thread = thread;
  }

  async write(chunks: readonly Uint8Array[], position: number): Promise<void> {
    let at = position;
    let rest = chunks;
    while (rest.length > 0) {
      const part = rest.length > CHUNKS_MAX ? rest.slice(0, CHUNKS_MAX) : rest;
      const written = await this.#call<number>((done) => fs.writev(this.#fd, part, at, done));
      if (written === totalBytes(rest)) return;
      at += written;
      rest = remaining(rest, written);
    }
  }

  writeSync(chunks: readonly Uint8Array[], position: number): void {
    this.#check();
    try {
      if (chunks.length === 1) {
        const chunk = chunks[0]!;
        const written = fs.writeSync(this.#fd, chunk, 0, chunk.length, position);
        if (written < chunk.length) this.writeSync([chunk.subarray(written)], position + written);
        return;
      }
      let at = position;
      let rest = chunks;
      while (rest.length > 0) {
        const part = rest.length > CHUNKS_MAX ? rest.slice(0, CHUNKS_MAX) : rest;
        const written = fs.writevSync(this.#fd, part, at);
        if (written === totalBytes(rest)) return;
        at += written;
        rest = remaining(rest, written);
      }
    } catch (error) {
      throw error instanceof DiskError ? error : diskError(error, this.path);
    }
  }

  async sync(): Promise<void> {
    if (!this.#flushes) return;
    await this.#callVoid((done) => fs.fdatasync(this.#fd, done));
  }

  fsyncBlocking(): void {
    this.#check();
    if (!this.#flushes) return;
    try {
      fs.fdatasyncSync(this.#fd);
    } catch (error) {
      throw diskError(error, this.path);
    }
  }

  flushAtOnce({ chunks, position, head, mark }: Flush): Promise<Flushed> | undefined {
    const other = mark?.file ?? this;
    if (!(other instanceof NodeFile) || this.#closed || other.#closed) return undefined;
    const result = this.#thread.run({
      fd: this.#fd,
      path: this.#absolutePath,
      chunks,
      position,
      head,
      syncs: this.#flushes,
      mark: mark && { fd: other.#fd, bytes: mark.bytes, position: mark.position },
    });
    if (result === undefined) return undefined;
    this.#running++;
    other.#running++;
    return result.then(({ writeMillis, inode, device, failure }) => {
      this.#ended();
      other.#ended();
      if (isSameFile({ ino: inode, dev: device }, this.#identity)) return { writeMillis, isNamed: true };
      const failed = failure && {
        step: failure.step,
        error: diskError(
          Object.assign(new Error(failure.message), failure),
          (failure.step === "mark" ? other : this).path,
        ),
      };
      return this.name().then((name) => ({ writeMillis, isNamed: name === "kept", failure: failed }));
    });
  }

  async read(into: Uint8Array, position: number): Promise<number> {
    let filled = 0;
    while (filled < into.length) {
      const from = filled;
      const count = await this.#call<number>((done) =>
        fs.read(this.#fd, into, from, into.length - from, position + from, (error, bytes) => {
          const direct =
            error === null ? undefined : readDirectly(error, this.#fd, into.subarray(from), position + from);
          done(direct === undefined ? error : null, direct ?? bytes);
        }),
      );
      if (count === 0) break;
      filled += count;
    }
    return filled;
  }

  readSync(into: Uint8Array, position: number): number {
    let filled = 0;
    this.#check();
    try {
      while (filled < into.length) {
        const count = fs.readSync(this.#fd, into, filled, into.length - filled, position + filled);
        if (count === 0) break;
        filled += count;
      }
    } catch (error) {
      const direct = readDirectly(error, this.#fd, into, position);
      if (direct === undefined) throw diskError(error, this.path);
      return direct;
    }
    return filled;
  }

  async size(): Promise<number> {
    return (await this.#call<fs.Stats>((done) => fs.fstat(this.#fd, done))).size;
  }

  sizeSync(): number {
    this.#check();
    try {
      return fs.fstatSync(this.#fd).size;
    } catch (error) {
      throw diskError(error, this.path);
    }
  }

  async name(): Promise<NameState> {
    try {
      const named = await this.#call<fs.Stats | undefined>((done) =>
        fs.stat(this.#absolutePath, (error, stats) => done(error?.code === "ENOENT" ? null : error, stats)),
      );
      if (isSameFile(named, this.#identity)) return "kept";
      return this.#nameState(named, await this.#call<fs.Stats>((done) => fs.fstat(this.#fd, done)));
    } catch {
      return "moved";
    }
  }

  nameSync(): NameState {
    if (this.#closed) return "moved";
    try {
      const named = fs.statSync(this.#absolutePath, { throwIfNoEntry: false });
      return isSameFile(named, this.#identity) ? "kept" : this.#nameState(named, fs.fstatSync(this.#fd));
    } catch {
      return "moved";
    }
  }

  /** Some file systems renumber an open file, as overlayfs does when it copies one up. So `own` must be recent. */
  #nameState(named: fs.Stats | undefined, own: fs.Stats): NameState {
    this.#identity = own;
    if (isSameFile(named, own)) return "kept";
    return own.nlink === 0 ? "deleted" : "moved";
  }

  truncate(size: number): Promise<void> {
    return this.#callVoid((done) => fs.ftruncate(this.#fd, size, done));
  }

  /** Node has no fallocate, so this appends zeros and fsyncs them. Later fsyncs then write no metadata. */
  async allocate(size: number, content?: "incompressible"): Promise<void> {
    for (let at = await this.size(); at < size;) {
      const start = at;
      const end = Math.min(at + ALLOCATE_CHUNK_BYTES, size);
      // The writes run concurrently, because on a busy member each await takes a whole turn of the event loop.
      const writes: Promise<void>[] = [];
      const filler = content === undefined ? zeros : randomBytes(end - at);
      for (; at < end; at += filler.length) writes.push(this.write([filler.subarray(0, end - at)], at));
      for (const result of await Promise.allSettled(writes)) {
        if (result.status === "fulfilled") continue;
        // Undo the partial allocation, because a sparse region would be mistaken for allocated space.
        await this.truncate(start);
        throw result.reason;
      }
      await this.sync();
    }
    await this.sync();
  }

  async close(): Promise<void> {
    if (this.#closed) return;
    this.#closed = true;
    if (this.#running > 0) {
      await new Promise<void>((resolve) => {
        this.#onIdle = resolve;
      });
    }
    await callVoid(this.path, (done) => fs.close(this.#fd, (error) => done(error ?? null)));
  }

  async #call<T>(start: (done: Callback<T>) => void): Promise<T> {
    this.#check();
    this.#running++;
    try {
      return await call<T>(this.path, start);
    } finally {
      this.#ended();
    }
  }

  #ended(): void {
    if (--this.#running === 0) this.#onIdle?.();
  }

  #callVoid(start: (done: (error: Errno | null) => void) => void): Promise<void> {
    return this.#call<void>((done) => start((error) => done(error, undefined)));
  }

  #check(): void {
    if (this.#closed) throw new DiskError("EBADF", this.path, `${this.path} is closed`);
  }
}

const openFlags = {
  read: fs.constants.O_RDONLY,
  write: fs.constants.O_RDWR | fs.constants.O_CREAT,
  create: fs.constants.O_RDWR | fs.constants.O_CREAT | fs.constants.O_EXCL,
} as const;

async function open(path: string, mode: "read" | "write" | "create", shared: Shared): Promise<DiskFile> {
  const fd = await (shared
    .open?.(path, openFlags[mode])
    .catch((error) => Promise.reject(diskError(error, path))) ??
    call<number>(path, (done) => fs.open(path, openFlags[mode], FILE_MODE, done)));
  return new NodeFile(path, fd, shared);
}

async function exists(path: string): Promise<boolean> {
  return await new Promise((resolve, reject) => {
    fs.stat(path, (error) => {
      if (error === null) resolve(true);
      else if (error.code === "ENOENT" || error.code === "ENOTDIR") resolve(false);
      else reject(diskError(error, path));
    });
  });
}

function syncDirectory(directory: string): Promise<void> {
  return fsyncDirectory(directory).catch((error: unknown) => Promise.reject(diskError(error, directory)));
}

async function rename(from: string, to: string): Promise<void> {
  for (let retries = 0; ; retries++) {
    try {
      return await callVoid(from, (done) => fs.rename(from, to, done));
    } catch (error) {
      const isInUse = process.platform === "win32" && ["EPERM", "EBUSY"].includes((error as DiskError).code);
      if (!isInUse || retries === RENAME_RETRIES_MAX) throw error;
    }
    await new Promise((resolve) => setTimeout(resolve, RENAME_RETRY_MILLIS));
  }
}

/** Creates a directory with its parents and makes them durable. */
async function makeDirectory(directory: string): Promise<void> {
  const made = await call<string | undefined>(directory, (done) =>
    fs.mkdir(directory, { recursive: true, mode: DIRECTORY_MODE }, done),
  );
  if (made === undefined) return;
  for (let path = directory; ; path = dirname(path)) {
    await syncDirectory(dirname(path));
    // On Windows, mkdir returns an absolute path with the prefix of long paths.
    if (toNamespacedPath(path) === toNamespacedPath(made) || path === dirname(path)) return;
  }
}

/** bin/etcd and bin/cairn enlarge the pool. A program that embeds Cairn usually has Node's four threads. */
function parallelReads(): number {
  const threads = Number(process.env["UV_THREADPOOL_SIZE"]) || 4;
  return Math.max(1, Math.floor(threads / 2), threads - 4);
}

/**
 * With `flushes: false` (--unsafe-no-fsync) a power loss can lose data, but a killed process loses nothing.
 */
export function nodeDisk(
  options: { readonly flushes: boolean; readonly open?: Open } = { flushes: true },
): Disk {
  const shared = { flushes: options.flushes, thread: new FlushThread(), open: options.open };
  return {
    parallelReads: parallelReads(),
    open: (path, mode) => open(path, mode, shared),
    exists,
    list: async (directory) => {
      const names = await call<string[]>(directory, (done) => fs.readdir(directory, done));
      return names.filter((name) => !isLockSocket(name)).sort();
    },
    rename,
    remove: (path) => callVoid(path, (done) => fs.unlink(path, done)),
    makeDirectory,
    syncDirectory,
    lock: lockFile,
    freeBytes: async (path) => {
      const volume = await call<fs.StatsFs>(path, (done) => fs.statfs(path, done));
      return volume.bavail * volume.bsize;
    },
  };
}
