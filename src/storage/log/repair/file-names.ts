// Notices that open files of the log were deleted, moved or replaced, and writes them again from their descriptors. It
// must never change a directory that has become somebody else's.
import { type Disk, DiskError, type DiskFile, withFile } from "../../../ports/disk.ts";
import { copyRange } from "../files/copy-range.ts";
import type { FileSet } from "../files/file-set.ts";
import type { LogFile } from "../files/log-file.ts";
import { LOCK_NAME, TEMPORARY_SUFFIX } from "../files/paths.ts";
import { removeIfPresent, unlessMissing } from "../files/replace-file.ts";
import { setFileAside } from "../files/set-aside.ts";
import type { Appender } from "../write/appender.ts";
import type { FlushMark } from "../write/flush-mark.ts";
import type { SpareSegments } from "../write/spare-segments.ts";

type FileNamesParts = {
  readonly directory: string;
  readonly disk: Disk;
  readonly files: FileSet;
  readonly appender: Appender;
  readonly mark: FlushMark;
  readonly spares: SpareSegments;
  readonly lockAgain: () => Promise<void>;
};

/** A disk that refuses to create, rename or delete files unless `isOwn` returns true. */
export function fencedDisk(disk: Disk, isOwn: () => Promise<boolean>): Disk {
  const fenced = async <T>(path: string, change: () => Promise<T>): Promise<T> => {
    if (await isOwn()) return await change();
    throw new DiskError("ESTALE", path, "the directory was deleted, moved or replaced");
  };
  return {
    open: (path, mode) =>
      mode === "read" ? disk.open(path, mode) : fenced(path, () => disk.open(path, mode)),
    rename: (from, to) => fenced(from, () => disk.rename(from, to)),
    remove: (path) => fenced(path, () => disk.remove(path)),
    makeDirectory: (path) => fenced(path, () => disk.makeDirectory(path)),
    lock: (path) => fenced(path, () => disk.lock(path)),
    exists: (path) => disk.exists(path),
    list: (path) => disk.list(path),
    syncDirectory: (path) => disk.syncDirectory(path),
    freeBytes: (path) => disk.freeBytes(path),
  };
}

const isNamed = async ({ disk }: { readonly disk: DiskFile }): Promise<boolean> =>
  (await disk.name()) === "kept";

export class FileNames {
  /** Set while a deletion may be in progress, which would miss a new file. */
  isFrozen = false;
  readonly #parts: FileNamesParts;
  #cursor = 0;

  constructor(parts: FileNamesParts) {
    this.#parts = parts;
  }

  /** Whether the path still leads to the directory of this log. */
  async isOwnDirectory(): Promise<boolean> {
    if (await isNamed(this.#parts.mark)) return true;
    for (const file of [...this.#parts.files.files]) if (await isNamed(file)) return true;
    return false;
  }

  /** Whether the log may create, rename and delete files. */
  async mayChange(): Promise<boolean> {
    return !this.isFrozen && (await this.isOwnDirectory());
  }

  /**
   * The number of files in the directory, or 0 if it was emptied. That depends on the flush mark and the lock, because a
   * background job may have created any other file during the deletion.
   */
  async countLeft(): Promise<number> {
    const { disk, directory, mark } = this.#parts;
    const names = (await unlessMissing(disk.list(directory))) ?? [];
    const isKept = (await isNamed(mark)) || (names.includes(LOCK_NAME) && (await this.isOwnDirectory()));
    return isKept ? names.length : 0;
  }

  /** Whether the segments that were flushed since the last call had their names after the fsync. */
  wereFlushedNamed(): boolean {
    const { appender } = this.#parts;
    const { hasLostName } = appender;
    appender.hasLostName = false;
    return !hasLostName;
  }

  /** Whether the segment that is being written has its name. */
  isSegmentNamed(): Promise<boolean> {
    return isNamed(this.#parts.appender.file);
  }

  /** Checks the flush mark and `count` files. Each call continues where the last one ended. */
  async areNamed(count: number = Number.POSITIVE_INFINITY): Promise<boolean> {
    const files = [...this.#parts.files.files];
    for (let left = Math.min(count, files.length); left > 0; left--) {
      this.#cursor = (this.#cursor + 1) % files.length;
      if (await this.#isLost(files[this.#cursor]!)) return false;
    }
    return await isNamed(this.#parts.mark);
  }

  /** A checkpoint may retire the file during the check. */
  async #isLost(file: LogFile): Promise<boolean> {
    return !(await isNamed(file)) && this.#parts.files.files.includes(file);
  }

  /** Why the files must not be written again, if there is a reason. */
  async obstacle(): Promise<"moved" | "replaced" | undefined> {
    const { disk, directory, appender } = this.#parts;
    if (await this.isOwnDirectory()) return undefined;
    if ((await appender.file.disk.name()) === "moved") return "moved";
    const names = (await unlessMissing(disk.list(directory))) ?? [];
    return names.some((name) => name !== LOCK_NAME) ? "replaced" : undefined;
  }

  /** Copies each file without a name to its path. A file that is written meanwhile is left for the next call. */
  async restore(): Promise<void> {
    const { disk, directory, files, mark, spares, lockAgain } = this.#parts;
    this.isFrozen = false;
    if (!(await this.isOwnDirectory()) || !(await disk.exists(`${directory}/${LOCK_NAME}`)))
      await lockAgain();
    // The mark comes first: it claims the directory, and keeps a start from taking a part of the log for the whole.
    if (!(await isNamed(mark))) await mark.recreate();
    for (const file of [...files.files]) if (await this.#isLost(file)) await this.#copy(file);
    await spares.replaceIfDamaged(async (spare) => ((await isNamed(spare)) ? undefined : true));
    await disk.syncDirectory(directory);
  }

  async #copy(file: LogFile): Promise<void> {
    const { directory, appender } = this.#parts;
    const disk = fencedDisk(this.#parts.disk, () => this.isOwnDirectory());
    const old = file.disk;
    const { safe } = appender;
    const temporary = old.path + TEMPORARY_SUFFIX;
    if ((await disk.freeBytes(directory)) < (await old.size()))
      throw new DiskError("ENOSPC", old.path, "no space left for a copy of");
    await removeIfPresent(disk, temporary);
    await withFile(disk, temporary, "create", async (copy) => {
      await copyRange(old, copy, 0, await old.size());
      await copy.sync();
    });
    await setFileAside(disk, old.path);
    await disk.rename(temporary, old.path);
    const named = await disk.open(old.path, "write");
    const mayGrow = file.kind === "segment" && file.number >= safe.file.number;
    if (mayGrow && (appender.flushing || appender.safe !== safe)) return await named.close();
    file.disk = named;
    await old.close();
  }
}
