// Reads all files of the log slowly, so that damage is found while the other members still have a sound copy, and before
// a client needs the data. It only finds damage; the repairer acts on it.
import { goDuration } from "../../../base/go/duration.ts";
import { sleep, type Timer } from "../../../ports/clock.ts";
import { DiskError } from "../../../ports/disk.ts";
import type { CorruptionError } from "../../../storage/log/errors.ts";
import type { Job } from "../../job.ts";
import type { Replica } from "../../replica.ts";

/** The first pass starts early, or a member that restarts every day would never finish one. */
const FIRST_DELAY_MILLIS = 60_000;
/** Damage tends to come in groups, so a pass follows soon after any is found. */
const AFTER_DAMAGE_MILLIS = 5000;
/** About 4 MB per second, so 8 GB take 35 minutes. A pass reads faster if it would take longer than the interval. */
const BYTES_PER_MILLISECOND = 4096;

type Scrubbed = Pick<Replica, "log" | "clock" | "logger" | "fatal" | "conditions">;

export class Scrubber implements Job {
  /** The wall clock time at which the last pass ended; 0 before the first. */
  finishedAt = 0;
  readonly #replica: Scrubbed;
  readonly #intervalMillis: number;
  readonly #checkpointDamaged: (error: CorruptionError) => void;
  /** Undefined during a pass, and if the scrubber is off. */
  #next: { readonly timer: Timer; readonly at: number } | undefined;
  #stopped = false;

  constructor(
    replica: Scrubbed,
    intervalMillis: number,
    checkpointDamaged: (error: CorruptionError) => void,
  ) {
    this.#replica = replica;
    this.#intervalMillis = intervalMillis;
    this.#checkpointDamaged = checkpointDamaged;
  }

  start(): void {
    if (this.#intervalMillis > 0) this.#schedule(Math.min(this.#intervalMillis, FIRST_DELAY_MILLIS));
  }

  stop(): void {
    this.#stopped = true;
    this.#next?.timer.cancel();
  }

  damageFound(): void {
    if (this.#next === undefined || this.#next.at <= this.#replica.clock.now() + AFTER_DAMAGE_MILLIS) return;
    this.#next.timer.cancel();
    this.#schedule(AFTER_DAMAGE_MILLIS);
  }

  #schedule(millis: number): void {
    if (this.#stopped) return;
    const { clock } = this.#replica;
    this.#next = { timer: clock.after(millis, () => void this.#run()), at: clock.now() + millis };
  }

  async #run(): Promise<void> {
    const { clock, logger } = this.#replica;
    const began = clock.now();
    this.#next = undefined;
    try {
      const bytes = await this.#pass();
      if (this.#stopped) return;
      this.finishedAt = clock.wall();
      logger.info("finished scrubbing the data", { bytes, took: goDuration(clock.now() - began) });
      this.#schedule(Math.max(1, began + this.#intervalMillis - clock.now()));
    } catch (error) {
      // The files are closed when the member stops.
      if (this.#stopped) return;
      if (!(error instanceof DiskError)) return this.#replica.fatal(error);
      logger.warn("failed to scrub the data; retrying later", { error: error.message });
      this.start();
    }
  }

  /** Returns the number of bytes read. */
  async #pass(): Promise<number> {
    const { log, clock, conditions } = this.#replica;
    const files = [...log.repair.files];
    const size = files.reduce((sum, { dataEnd }) => sum + dataEnd, 0);
    const rate = Math.max(BYTES_PER_MILLISECOND, size / this.#intervalMillis);
    let read = 0;
    const pause = async (bytes: number): Promise<boolean> => {
      read += bytes;
      if (!this.#stopped) await sleep(clock, Math.ceil(bytes / rate));
      return !this.#stopped;
    };
    const error = (await log.repair.verifyCheckpoint(pause)) ?? (await log.repair.verifySpare());
    // A lost directory is no damage of the disk, and is left to the directory guard.
    if (
      error !== undefined &&
      (await log.repair.names.isOwnDirectory()) &&
      !this.#stopped &&
      !conditions.has("filesLost")
    )
      this.#checkpointDamaged(error);
    for (const file of files) if (!this.#stopped) await log.repair.verify(file, pause);
    return read;
  }
}
