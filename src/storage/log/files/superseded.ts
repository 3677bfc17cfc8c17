// Deletes the files that a checkpoint has replaced, after a delay. Some disks report a flush before they have done it.
// A power cut could then keep the deletion and lose the new files, and with them data of any age.
import { errorText } from "../../../base/error-text.ts";
import type { Clock, Timer } from "../../../ports/clock.ts";
import type { Disk } from "../../../ports/disk.ts";
import type { Logger } from "../../../ports/logger.ts";
import { TEMPORARY_SUFFIX } from "./paths.ts";
import { removeIfPresent } from "./replace-file.ts";

/** With more files than this waiting, all are deleted at once. */
const WAITING_MAX = 4096;

export type SupersededOptions = {
  readonly directory: string;
  readonly disk: Disk;
  readonly clock: Clock;
  readonly logger: Logger;
  readonly delayMillis: number;
  /** Files wait only while this much is free, in addition to their own size. */
  readonly wantedBytes: () => number;
};

type Batch = { readonly paths: readonly string[]; readonly bytes: number; readonly timer: Timer };

export class SupersededFiles {
  readonly #options: SupersededOptions;
  readonly #batches = new Set<Batch>();
  #deletions: Promise<void> = Promise.resolve();
  #isClosed = false;

  constructor(options: SupersededOptions) {
    this.#options = options;
  }

  /** Schedules the deletion of files of about `bytes` in all. If space is short, they are gone when this resolves. */
  async add(paths: readonly string[], bytes: number): Promise<void> {
    const { disk, directory, clock, delayMillis, wantedBytes } = this.#options;
    if (paths.length === 0 || this.#isClosed) return;
    const timer = clock.after(delayMillis, () => {
      this.#deletions = this.#deletions.then(() => this.#flushDevice());
      this.#delete(batch);
    });
    const batch: Batch = { paths, bytes, timer };
    const batches = [...this.#batches.add(batch)];
    const mayWait =
      delayMillis > 0 &&
      batches.reduce((sum, each) => sum + each.paths.length, 0) <= WAITING_MAX &&
      batches.reduce((sum, each) => sum + each.bytes, wantedBytes()) <=
        (await disk.freeBytes(directory).catch(() => 0));
    if (!mayWait) await this.release();
  }

  /** Deletes all waiting files now. Returns false if there were none. */
  async release(): Promise<boolean> {
    const hasAny = this.#batches.size > 0;
    for (const batch of this.#batches) this.#delete(batch);
    await this.#deletions;
    return hasAny;
  }

  /** Leaves the waiting files to the next start, because the power is often switched off right after a stop. */
  close(): Promise<void> {
    this.#isClosed = true;
    for (const { timer } of this.#batches) timer.cancel();
    this.#batches.clear();
    return this.#deletions;
  }

  /** If a file cannot be deleted, the next start deletes it. */
  #delete(batch: Batch): void {
    const { disk, logger } = this.#options;
    batch.timer.cancel();
    this.#batches.delete(batch);
    this.#deletions = this.#deletions.then(async () => {
      for (const path of batch.paths)
        await removeIfPresent(disk, path).catch((error) =>
          logger.warn("could not delete a file", { path, error: errorText(error) }),
        );
    });
  }

  /** An idle disk may hold the new files in its cache until the next flush, and only an fsync of new data sends one. */
  async #flushDevice(): Promise<void> {
    const { disk, directory, logger } = this.#options;
    const path = `${directory}/BARRIER${TEMPORARY_SUFFIX}`;
    try {
      const file = await disk.open(path, "write");
      try {
        await file.write([Uint8Array.of(1)], 0);
        await file.sync();
      } finally {
        await file.close();
        await disk.remove(path);
      }
    } catch (error) {
      logger.warn("could not flush the disk before deleting files", { path, error: errorText(error) });
    }
  }
}
