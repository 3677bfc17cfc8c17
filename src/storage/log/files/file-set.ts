// The set of files that values are read from. A file removed from the manifest stays open and on disk until all pins
// taken before the removal are released.

import { assert } from "../../../base/assert.ts";
import { errorText } from "../../../base/error-text.ts";
import type { Disk } from "../../../ports/disk.ts";
import type { Logger } from "../../../ports/logger.ts";
import type { BlockCache } from "./block-cache.ts";
import type { LogFile } from "./log-file.ts";
import { setFileAside } from "./set-aside.ts";
import type { SupersededFiles } from "./superseded.ts";

export class FileSet {
  readonly #disk: Disk;
  readonly #cache: BlockCache;
  readonly #logger: Logger;
  readonly #superseded: SupersededFiles;
  readonly #files: LogFile[] = [];
  /** The number of unreleased pins for each epoch. */
  readonly #pins = new Map<number, number>();
  #epoch = 0;
  #retired: { file: LogFile; epoch: number }[] = [];
  #deletions: Promise<void> = Promise.resolve();

  constructor(disk: Disk, cache: BlockCache, logger: Logger, superseded: SupersededFiles) {
    this.#superseded = superseded;
    this.#disk = disk;
    this.#cache = cache;
    this.#logger = logger;
  }

  /** The files in the order in which they were added. The numbers of the segments ascend. */
  get files(): readonly LogFile[] {
    return this.#files;
  }

  add(file: LogFile): LogFile {
    this.#files.push(file);
    this.#cache.addFile(file);
    return file;
  }

  /** Keeps all current files until the returned function is called (once). */
  pin(): () => void {
    const epoch = this.#epoch;
    this.#pins.set(epoch, (this.#pins.get(epoch) ?? 0) + 1);
    let held = true;
    return () => {
      assert(held, "a pin is released once");
      held = false;
      const left = this.#pins.get(epoch)! - 1;
      if (left > 0) this.#pins.set(epoch, left);
      else this.#pins.delete(epoch);
      this.#deleteUnpinned();
    };
  }

  /** Deletes files that are no longer in the manifest, as soon as no older pin is left. */
  retire(files: readonly LogFile[]): void {
    for (const file of files) {
      const at = this.#files.indexOf(file);
      assert(at >= 0, "a retired file is in the file set");
      this.#files.splice(at, 1);
      this.#retired.push({ file, epoch: this.#epoch });
    }
    this.#epoch++;
    this.#deleteUnpinned();
  }

  /** Truncates a sealed segment to its used size. If that fails, the next start does it. */
  trim(file: LogFile, size: number): void {
    file.disk.truncate(size).then(
      () => {
        file.diskBytes = size;
      },
      (error) => {
        this.#logger.warn("could not truncate a segment", { path: file.disk.path, error: errorText(error) });
      },
    );
  }

  /** Resolves when all files that could be deleted are deleted, or wait as superseded files. */
  settled(): Promise<void> {
    return this.#deletions;
  }

  async close(): Promise<void> {
    await this.#deletions;
    for (const { file } of this.#retired) await file.disk.close();
    for (const file of this.#files) await file.disk.close();
  }

  #deleteUnpinned(): void {
    if (this.#retired.length === 0) return;
    const oldest = Math.min(...this.#pins.keys());
    const free = this.#retired.filter(({ epoch }) => epoch < oldest);
    if (free.length === 0) return;
    this.#retired = this.#retired.filter(({ epoch }) => epoch >= oldest);
    const files = free.map(({ file }) => file);
    for (const file of files) this.#cache.removeFile(file);
    this.#deletions = this.#deletions.then(async () => {
      for (const file of files) await this.#close(file);
      await this.#superseded.add(
        files.flatMap(({ disk: { path }, kind }) => [path, `${path.slice(0, -kind.length)}footer`]),
        files.reduce((sum, file) => sum + file.diskBytes, 0),
      );
    });
  }

  async #close(file: LogFile): Promise<void> {
    try {
      await file.disk.close();
      if (file.damage !== undefined) await setFileAside(this.#disk, file.disk.path);
    } catch (error) {
      this.#logger.warn("could not delete a file", { path: file.disk.path, error: errorText(error) });
    }
  }
}
