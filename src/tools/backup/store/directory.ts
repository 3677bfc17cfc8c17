// A backup store in a directory. An object is written under a temporary name, fsynced, and then hard-linked to its
// final name. The link fails if that name exists.
import { randomBytes } from "node:crypto";
import { stat } from "node:fs/promises";
import { dirname, join, resolve } from "node:path";
import { errorText } from "../../../base/error-text.ts";
import { errnoText } from "../../../base/go/errno.ts";
import { guardedDisk, link, lstat, rmdir } from "../../../node/guarded/disk.ts";
import { withFile } from "../../../ports/disk.ts";
import { type Body, type Store, type StoredObject, StoreError, UNFINISHED_MILLIS_MAX } from "./store.ts";

const CHUNK_BYTES = 1 << 20;
const READ_BYTES = 1 << 18;
const UNFINISHED = ".unfinished";
const FULL = "free up space, or run cairn backup prune with a shorter --window";
const ADVICE: Readonly<Record<string, string>> = {
  ENOSPC: FULL,
  EDQUOT: FULL,
  EROFS: "mount it writable, or choose another --store",
  EACCES: "give this user access, or choose another --store",
  EPERM: "the store must be writable, on a file system with hard links",
  EFOREIGNLINK: "the backup itself creates no symbolic links",
  ENOTOWNER: "or choose another --store",
  ENOTREGULAR: "remove it",
  ENOTDIR: "--store must be a directory",
};

type Owner = { readonly uid: number; readonly gid: number };

const codeOf = (error: unknown): string => (error as NodeJS.ErrnoException).code ?? "";

/** Ignores the error for a file that another process has deleted. */
function unlessMissing(error: unknown): undefined {
  if (codeOf(error) !== "ENOENT") throw error;
}

export class DirectoryStore implements Store {
  readonly url: string;
  readonly #disk = guardedDisk();

  constructor(path: string) {
    this.url = resolve(path);
  }

  async create(name: string, body: Body, signal?: AbortSignal): Promise<void> {
    // Under sudo, a pin release or a restore must still write records that the backup's user can read.
    const stats = process.geteuid?.() === 0 ? await stat(this.url).catch(() => undefined) : undefined;
    const owner = stats?.uid === 0 ? undefined : stats;
    const temporary = join(this.url, UNFINISHED, randomBytes(8).toString("hex"));
    return createFile(join(this.url, name), temporary, body, signal, owner);
  }

  async *read(name: string): AsyncGenerator<Uint8Array> {
    const path = join(this.url, name);
    try {
      const file = await this.#disk.open(path, "read");
      try {
        const size = await file.size();
        for (let at = 0; at < size; at += READ_BYTES) {
          const chunk = Buffer.alloc(Math.min(READ_BYTES, size - at));
          yield chunk.subarray(0, await file.read(chunk, at));
        }
      } finally {
        await file.close();
      }
    } catch (error) {
      throw codeOf(error) === "ENOENT"
        ? new StoreError("missing", `${path} is missing`)
        : failure("read", path, error);
    }
  }

  async list(): Promise<StoredObject[]> {
    const found: StoredObject[] = [];
    await this.#walk("", found).catch((error: unknown) => {
      throw failure("list", this.url, error);
    });
    return found;
  }

  async delete(name: string): Promise<void> {
    const path = join(this.url, name);
    await this.#disk
      .remove(path)
      .catch(unlessMissing)
      .catch((error: unknown) => {
        throw failure("delete", path, error);
      });
    // Removes the parent directory if it is now empty.
    if (name.includes("/")) await rmdir(dirname(path)).catch(() => {});
  }

  async sweep(): Promise<void> {
    const directory = join(this.url, UNFINISHED);
    try {
      for (const name of (await this.#disk.list(directory).catch(unlessMissing)) ?? []) {
        const stats = await lstat(join(directory, name)).catch(unlessMissing);
        if (stats !== undefined && Date.now() - stats.mtimeMs > UNFINISHED_MILLIS_MAX)
          await this.#disk.remove(join(directory, name)).catch(unlessMissing);
      }
    } catch (error) {
      throw failure("clean", directory, error);
    }
  }

  close(): void {
    // No file stays open between calls.
  }

  async #walk(prefix: string, found: StoredObject[]): Promise<void> {
    for (const entry of (await this.#disk.list(join(this.url, prefix)).catch(unlessMissing)) ?? []) {
      if (entry.startsWith(".") || entry === "lost+found") continue;
      const name = prefix + entry;
      const stats = await lstat(join(this.url, name)).catch(unlessMissing);
      if (stats?.isDirectory() === true) await this.#walk(`${name}/`, found);
      else if (stats !== undefined) found.push({ name, size: stats.size });
    }
  }
}

/** `temporary` must be on the same file system. Rejects like Store.create. */
export async function createFile(
  path: string,
  temporary: string,
  body: Body,
  signal?: AbortSignal,
  owner?: Owner,
): Promise<void> {
  const disk = guardedDisk(owner);
  try {
    await disk.makeDirectory(dirname(temporary));
    await disk.makeDirectory(dirname(path));
    await withFile(disk, temporary, "create", async (file) => {
      for (let at = 0; at < body.size; at += CHUNK_BYTES) {
        signal?.throwIfAborted();
        await file.write([body.read(at, Math.min(CHUNK_BYTES, body.size - at))], at);
      }
      signal?.throwIfAborted();
      await file.sync();
    });
    // Fsync the directory even if the name exists: the attempt that created it may have failed before its fsync.
    await link(temporary, path).finally(() => disk.syncDirectory(dirname(path)));
  } catch (error) {
    const isTaken = codeOf(error) === "EEXIST" && (error as NodeJS.ErrnoException).syscall === "link";
    throw isTaken ? new StoreError("exists", `${path} exists`) : failure("write", path, error);
  } finally {
    await disk.remove(temporary).catch(() => {});
  }
}

function failure(action: string, path: string, error: unknown): StoreError {
  const advice = ADVICE[codeOf(error)] ?? "check the disk and its mount";
  return new StoreError(
    "failed",
    `cannot ${action} ${path}: ${errnoText(error) ?? errorText(error)}; ${advice}`,
  );
}
