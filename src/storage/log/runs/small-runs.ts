// Chooses the small runs that a reclaim merges into the run that it writes anyway. Otherwise the few values that outlive
// each reclaim would keep a file open for good. A merge never causes a checkpoint of its own.
import type { ReclaimStore } from "../contract.ts";
import type { LogFile } from "../files/log-file.ts";
import { SMALL_RUN_SHARE, sharesOf } from "./reclaim.ts";

/** Merges copy at most this share of the bytes that reclaim has freed, and so of the bytes that were written. */
const CREDIT_SHARE = 1 / 32;
/** A run is copied only into one that is this many times as large, so each value is copied only a few times. */
const GROWTH_MIN = 4;
/** Runs that together have at most this share of the reclaimed files' size are merged without that growth. */
const NEGLIGIBLE_SHARE = 1 / 64;

export class SmallRuns {
  readonly #runBytesMax: number;
  #creditBytes = 0;

  constructor(runBytesMax: number) {
    this.#runBytesMax = runBytesMax;
  }

  /** Selects the runs among `files` that are copied together with `victims`. */
  choose(files: readonly LogFile[], victims: readonly LogFile[], store: ReclaimStore): LogFile[] {
    const sizeOf = (file: LogFile): number => store.liveBytesOf(file.number);
    const small = files
      .filter((file) => file.kind === "run" && !victims.includes(file))
      .filter((file) => sizeOf(file) > 0 && sizeOf(file) < SMALL_RUN_SHARE * this.#runBytesMax)
      .sort((a, b) => sizeOf(a) - sizeOf(b));
    const { liveBytes, diskBytes } = sharesOf(victims, store);
    let bytes = 0;
    let count = 0;
    for (const [at, file] of small.entries()) {
      bytes += sizeOf(file);
      if (bytes > this.#creditBytes) break;
      if (liveBytes + bytes >= GROWTH_MIN * sizeOf(file) || bytes <= NEGLIGIBLE_SHARE * diskBytes)
        count = at + 1;
    }
    return count === 1 && liveBytes === 0 ? [] : small.slice(0, count);
  }

  /**
   * Call it before a round of reclaim, and the returned function once the round has succeeded. A round that fails loses
   * all credit, so its retry needs only the space for its own victims.
   */
  charge(merged: readonly LogFile[], victims: readonly LogFile[], store: ReclaimStore): () => void {
    const { liveBytes, diskBytes } = sharesOf(victims, store);
    const left = this.#creditBytes - sharesOf(merged, store).liveBytes;
    this.#creditBytes = 0;
    return () => {
      this.#creditBytes = Math.min(this.#runBytesMax, left + CREDIT_SHARE * (diskBytes - liveBytes));
    };
  }
}
