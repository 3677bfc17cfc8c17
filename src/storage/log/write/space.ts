// Handles a full disk. The reserve file is deleted so that writes in progress can finish, and the member raises NOSPACE
// and rejects new writes. Free space is then polled until the reserve file can be created again.

import { errorText } from "../../../base/error-text.ts";
import type { Clock, Timer } from "../../../ports/clock.ts";
import { type Disk, DiskError } from "../../../ports/disk.ts";
import type { Logger } from "../../../ports/logger.ts";
import { isDiskErrorCode } from "../errors.ts";
import { RESERVE_NAME } from "../files/paths.ts";
import { removeIfPresent } from "../files/replace-file.ts";

const CHECK_MILLIS = 2_000;
/** The reserve grows only if this many times its new size is free. */
const GROWTH_FREE_FACTOR = 4;

export type SpaceOptions = {
  readonly directory: string;
  readonly disk: Disk;
  readonly clock: Clock;
  readonly logger: Logger;
  readonly reserveBytes: number;
  /** Bytes that must be free besides the reserve before the disk counts as usable again. */
  readonly wantedBytes: () => number;
  /** Returns true if that has freed some space. */
  readonly deleteSuperseded: () => Promise<boolean>;
  readonly onSpace: (full: boolean) => void;
};

export class Space {
  readonly #options: SpaceOptions;
  readonly #path: string;
  #reserveBytes: number;
  #full = false;
  #held = false;
  #growing = false;
  /** Before start(), the reserve of the previous process may exist. */
  #phase: "opening" | "reserving" | "running" = "opening";
  #timer: Timer | undefined;
  #closed = false;
  #waiting: (() => void)[] = [];
  #working: Promise<void> = Promise.resolve();

  constructor(options: SpaceOptions) {
    this.#options = options;
    this.#reserveBytes = options.reserveBytes;
    this.#path = `${options.directory}/${RESERVE_NAME}`;
  }

  get full(): boolean {
    return this.#full;
  }

  /**
   * Creates the reserve file if it is missing. Runs in the background, so that a start does not wait for
   * it.
   */
  start(): void {
    // A reserve that the start has just given up would take the space that it has freed.
    this.#phase = this.#full ? "running" : "reserving";
    if (this.#full) return;
    this.#working = this.#makeReserve().then((made) => {
      this.#phase = "running";
      if (!made) this.#becomeFull();
    });
  }

  /** Whether less space is free than the reserve holds, or the amount is unknown. */
  async isLow(): Promise<boolean> {
    const { disk, directory } = this.#options;
    return (await disk.freeBytes(directory).catch(() => 0)) < this.#reserveBytes;
  }

  /** Runs a step of the start, and repeats it while it fails with ENOSPC and something can be deleted. */
  async retrying<T>(step: () => Promise<T>): Promise<T> {
    for (;;) {
      try {
        return await step();
      } catch (error) {
        if (!isDiskErrorCode(error, "ENOSPC") || !(await this.release())) throw error;
      }
    }
  }

  /**
   * Grows the reserve file in the background as the log grows, if there is plenty of free space. The file never
   * shrinks.
   */
  reserve(bytes: number): void {
    if (bytes <= this.#reserveBytes || this.#full || !this.#held || this.#growing) return;
    this.#growing = true;
    this.#working = this.#growReserve(bytes).finally(() => {
      this.#growing = false;
    });
  }

  /**
   * Call it when a write fails with ENOSPC. Returns true when files or the reserve were deleted, so that a retry may
   * succeed.
   */
  async release(): Promise<boolean> {
    if (await this.#options.deleteSuperseded()) return true;
    this.#becomeFull();
    const phase = this.#phase;
    await this.#working;
    // A failed attempt to create the reserve has taken the last free space for a moment.
    if (!this.#held && phase !== "opening") return phase === "reserving";
    this.#held = false;
    try {
      return await removeIfPresent(this.#options.disk, this.#path);
    } catch (error) {
      this.#options.logger.error("could not delete the reserve file", { error: errorText(error) });
      return false;
    }
  }

  /**
   * Resolves when a failed write can be retried. If the reserve is already gone, it calls `stuck` and waits for the
   * next check of the free space.
   */
  async makeRoom(stuck: (error: DiskError) => void): Promise<void> {
    if (await this.release()) return;
    stuck(new DiskError("ENOSPC", this.#options.directory, "no space left on device"));
    await this.nextCheck();
  }

  /** Resolves after the next check of free space. After close() it never resolves. */
  nextCheck(): Promise<void> {
    if (!this.#full) return Promise.resolve();
    return new Promise((resolve) => this.#waiting.push(resolve));
  }

  async close(): Promise<void> {
    this.#closed = true;
    this.#timer?.cancel();
    await this.#working;
  }

  #becomeFull(): void {
    if (this.#full) return;
    this.#full = true;
    this.#options.logger.warn("no space left on the device; writes are rejected until space is freed", {
      directory: this.#options.directory,
    });
    this.#options.onSpace(true);
    this.#scheduleCheck();
  }

  #scheduleCheck(): void {
    if (this.#closed) return;
    this.#timer = this.#options.clock.after(CHECK_MILLIS, () => {
      this.#working = this.#check();
    });
  }

  async #check(): Promise<void> {
    const { disk, directory, wantedBytes } = this.#options;
    let back = false;
    try {
      const missing = this.#held ? 0 : this.#reserveBytes;
      back = (await disk.freeBytes(directory)) >= missing + wantedBytes() && (await this.#makeReserve());
    } catch (error) {
      this.#options.logger.warn("could not check the free space", { error: errorText(error) });
    }
    if (this.#closed) return;
    const waiting = this.#waiting;
    this.#waiting = [];
    for (const resolve of waiting) resolve();
    if (!back) return this.#scheduleCheck();
    this.#full = false;
    this.#options.logger.info("the device has free space again", { directory });
    this.#options.onSpace(false);
  }

  async #growReserve(bytes: number): Promise<void> {
    const { disk, directory } = this.#options;
    try {
      if ((await disk.freeBytes(directory)) < GROWTH_FREE_FACTOR * bytes) return;
      const file = await disk.open(this.#path, "write");
      try {
        await file.allocate(bytes, "incompressible");
        this.#reserveBytes = bytes;
      } catch (error) {
        await file.truncate(this.#reserveBytes);
        throw error;
      } finally {
        await file.close();
      }
    } catch (error) {
      this.#options.logger.warn("could not grow the reserve file", { error: errorText(error) });
    }
  }

  /** Returns true when the reserve file exists with its full size. */
  async #makeReserve(): Promise<boolean> {
    const { disk } = this.#options;
    const reserveBytes = this.#reserveBytes;
    if (this.#held) return true;
    try {
      const file = await disk.open(this.#path, "write");
      try {
        if ((await file.size()) < reserveBytes) await file.allocate(reserveBytes, "incompressible");
      } finally {
        await file.close();
      }
      this.#held = true;
      return true;
    } catch (error) {
      if (!isDiskErrorCode(error, "ENOSPC")) {
        this.#options.logger.warn("could not create the reserve file", { error: errorText(error) });
      }
      // A partial reserve only wastes space.
      await disk.remove(this.#path).catch(() => undefined);
      return !isDiskErrorCode(error, "ENOSPC");
    }
  }
}
