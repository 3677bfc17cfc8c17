// When memory for input gets scarce, only a few large requests are read at a time, and flow control holds back the others
// (decision 048). This file rejects nothing: a client that stalls only loses its turn, so it cannot block those that send.
import { millis } from "../../base/brand.ts";
import type { HeldMemory } from "../../base/held-memory.ts";
import type { Clock, Timer } from "../../ports/clock.ts";

/** A smaller request never waits. A larger one keeps its turn while it advances by this much between two checks. */
const STEP_BYTES = 16 << 10;
const CHECK_MILLIS = millis(500);
/** What a connection has read, or may still read, by the time that it is paused. */
const PAUSED_BYTES = 256 << 10;
/** Requests begin to wait at this fraction of the limit, and those that have a turn may be that large together. */
const SHARE = 1 / 8;
/**
 * After this many uploads in a row have stalled, waiting would only starve the honest ones. All are read then, and the
 * account of unfinished input drops the old ones.
 */
const STALLS_MAX = 40;

/** One request, or the current message of a stream. Only Uploads may modify these fields. */
export type Upload = {
  /** Called when the upload begins or ceases to wait. */
  readonly changed: () => void;
  isWaiting: boolean;
  hadTurn: boolean;
  /** The progress since the start, or since the last check. */
  bytes: number;
};

export function newUpload(changed: () => void): Upload {
  return { changed, isWaiting: false, hadTurn: false, bytes: 0 };
}

export class Uploads {
  readonly #clock: Pick<Clock, "after">;
  readonly #memory: HeldMemory;
  readonly #readingMax: number;
  readonly #reading = new Set<Upload>();
  /** Uploads that have stalled and send again. They hold the most memory, so they come first. */
  readonly #resumed = new Set<Upload>();
  readonly #waiting = new Set<Upload>();
  #timer: Timer | undefined;
  #isAdmitting = false;
  #stalls = 0;

  constructor(clock: Pick<Clock, "after">, memory: HeldMemory, messageBytesMax: number) {
    this.#clock = clock;
    this.#memory = memory;
    this.#readingMax = Math.max(2, Math.floor((SHARE * memory.limits.unfinishedBytesMax) / messageBytesMax));
  }

  /** Call for all input of the upload. */
  received(upload: Upload, bytes: number): void {
    upload.bytes += bytes;
    if (upload.bytes < STEP_BYTES || upload.isWaiting || this.#reading.has(upload)) return;
    const { unfinished, limits } = this.#memory;
    if (this.#reading.size < this.#readingMax) this.#reading.add(upload);
    else if (this.#waitingCount > 0 || unfinished.bytes > SHARE * limits.unfinishedBytesMax) {
      (upload.hadTurn ? this.#resumed : this.#waiting).add(upload);
      this.#setWaiting(upload, true);
      this.#timer ??= this.#clock.after(CHECK_MILLIS, () => this.#check());
    }
  }

  /** Call while the member decodes the upload, which is no stall. */
  decoding(upload: Upload): void {
    if (!this.#reading.has(upload)) return;
    upload.bytes += STEP_BYTES;
    this.#stalls = 0;
  }

  /** Call when the message no longer holds memory. The upload can then be used for the next message of its stream. */
  end(upload: Upload): void {
    upload.bytes = 0;
    upload.hadTurn = false;
    if (upload.isWaiting) this.#setWaiting(upload, false);
    // An admitted upload may end during its callback, and thousands may be waiting.
    if (!this.#reading.delete(upload) || this.#isAdmitting) return;
    this.#isAdmitting = true;
    this.#admit(this.#resumed);
    this.#admit(this.#waiting);
    this.#isAdmitting = false;
  }

  get #waitingCount(): number {
    return this.#resumed.size + this.#waiting.size;
  }

  #admit(uploads: Iterable<Upload>, readingMax = this.#readingMax): void {
    for (const upload of uploads) {
      if (this.#reading.size >= readingMax) return;
      if (!upload.isWaiting) continue;
      this.#reading.add(upload);
      this.#setWaiting(upload, false);
    }
  }

  #setWaiting(upload: Upload, isWaiting: boolean): void {
    upload.isWaiting = isWaiting;
    if (!isWaiting && !this.#resumed.delete(upload)) this.#waiting.delete(upload);
    const { unfinished, limits } = this.#memory;
    unfinished.extraBytes = Math.min(limits.unfinishedBytesMax, PAUSED_BYTES * this.#waitingCount);
    upload.changed();
  }

  /** The turn of a stalled upload goes to the newest one, because thousands of stalled uploads may be ahead of it. */
  #check(): void {
    for (const upload of this.#reading)
      if (upload.bytes < STEP_BYTES && this.#reading.delete(upload)) this.#stalls++;
    const readingMax = this.#stalls < STALLS_MAX ? this.#readingMax : Number.POSITIVE_INFINITY;
    this.#admit([...this.#resumed, ...[...this.#waiting].reverse()], readingMax);
    if (this.#waitingCount === 0) this.#stalls = 0;
    for (const upload of this.#reading) {
      upload.bytes = 0;
      upload.hadTurn = true;
    }
    this.#timer = this.#waitingCount > 0 ? this.#clock.after(CHECK_MILLIS, () => this.#check()) : undefined;
  }
}
