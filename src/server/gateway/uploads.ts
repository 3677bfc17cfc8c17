// Applies the admission of uploads to the gateway: when memory for input gets scarce, only the admitted requests are
// read. This file rejects nothing: a client that stalls only loses its turn, so it cannot block the others.
import type { HeldMemory } from "../../base/held-memory.ts";
import { UploadAdmission } from "../../base/upload-admission.ts";
import type { Clock, Timer } from "../../ports/clock.ts";

/** A smaller request never waits. A larger one keeps its turn while it advances by this much between two checks. */
const STEP_BYTES = 16 << 10;
const CHECK_MILLIS = 500;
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
  readonly #admission: UploadAdmission<Upload>;
  /** Waiting uploads that have stalled and send again. They hold the most memory, so they come first. */
  readonly #resumed = new Set<Upload>();
  #timer: Timer | undefined;
  #stalls = 0;

  constructor(clock: Pick<Clock, "after">, memory: HeldMemory, messageBytesMax: number) {
    this.#clock = clock;
    this.#memory = memory;
    // A JSON message does not announce its length, so each counts as one of the largest size. All share one queue,
    // because an HTTP/1.1 connection has only one request at a time.
    const sizeMax = (): number =>
      Math.max(2, Math.floor((SHARE * memory.limits.unfinishedBytesMax) / messageBytesMax));
    this.#admission = new UploadAdmission({
      get sizeMax() {
        return sizeMax();
      },
      get ownerSizeMax() {
        return sizeMax();
      },
      sizeOf: () => 1,
      ownerOf: () => undefined,
      onAdmitted: (upload) => {
        if (upload.isWaiting) this.#setWaiting(upload, false);
      },
    });
  }

  /** Call for all input of the upload. */
  received(upload: Upload, bytes: number): void {
    upload.bytes += bytes;
    if (upload.bytes < STEP_BYTES || upload.isWaiting || this.#admission.admitted.has(upload)) return;
    const { unfinished, limits } = this.#memory;
    if (this.#admission.tryAdmit(upload)) return;
    if (this.#waitingCount > 0 || unfinished.bytes > SHARE * limits.unfinishedBytesMax) {
      this.#admission.wait(upload);
      if (upload.hadTurn) this.#resumed.add(upload);
      this.#setWaiting(upload, true);
      this.#timer ??= this.#clock.after(CHECK_MILLIS, () => this.#check());
    }
  }

  /** Call while the member decodes the upload, which is no stall. */
  decoding(upload: Upload): void {
    if (!this.#admission.admitted.has(upload)) return;
    upload.bytes += STEP_BYTES;
    this.#stalls = 0;
  }

  /** Call when the message no longer holds memory. The upload can then be used for the next message of its stream. */
  end(upload: Upload): void {
    upload.bytes = 0;
    upload.hadTurn = false;
    if (this.#admission.release(upload)) this.#admission.admitWaiting(this.#resumed);
    else if (upload.isWaiting) this.#setWaiting(upload, false);
  }

  get #waitingCount(): number {
    return this.#admission.waiting.size;
  }

  #setWaiting(upload: Upload, isWaiting: boolean): void {
    upload.isWaiting = isWaiting;
    if (!isWaiting) this.#resumed.delete(upload);
    const { unfinished, limits } = this.#memory;
    unfinished.extraBytes = Math.min(limits.unfinishedBytesMax, PAUSED_BYTES * this.#waitingCount);
    upload.changed();
  }

  /** The turn of a stalled upload goes to the newest one, because thousands of stalled uploads may be ahead of it. */
  #check(): void {
    for (const upload of this.#admission.admitted)
      if (upload.bytes < STEP_BYTES && this.#admission.release(upload)) this.#stalls++;
    const preferred = [...this.#resumed, ...[...this.#admission.waiting.itemsOf(undefined)].reverse()];
    if (this.#stalls < STALLS_MAX) this.#admission.admitWaiting(preferred);
    else for (const upload of preferred) if (upload.isWaiting) this.#admission.admit(upload);
    if (this.#waitingCount === 0) this.#stalls = 0;
    for (const upload of this.#admission.admitted) {
      upload.bytes = 0;
      upload.hadTurn = true;
    }
    this.#timer = this.#waitingCount > 0 ? this.#clock.after(CHECK_MILLIS, () => this.#check()) : undefined;
  }
}
