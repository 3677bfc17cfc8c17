// Applies the admission of uploads to gRPC. A small message fits in a stream's initial flow-control window, and a large
// one gets the rest of its window when it is admitted. Until then, HTTP/2 flow control blocks its client. Spare memory
// is reserved for connections that send large messages, so that their next ones need not wait for a window.
import type { HeldMemory } from "../../base/held-memory.ts";
import { UploadAdmission } from "../../base/upload-admission.ts";
import type { Connection } from "../http2/connection.ts";
import { CONNECTION_WINDOW_BYTES, SWEEP_MS, UNFINISHED_TIMEOUT_MS } from "../http2/limits.ts";

/** Wide windows are granted up to this share of the limit. The rest stays usable even if no client gives one back. */
const RESERVED_SHARE = 2 / 3;
/** A wide window that was not used for this long is taken back when another connection needs it. */
const UNUSED_MILLIS = 10_000;

export interface Upload {
  readonly connection: Connection;
  /** Bytes that exceed the stream's window. */
  readonly uploadBytes: number;
  /** Extends the stream's window by `uploadBytes`. */
  admit(): void;
}

export class UploadQueue {
  readonly #memory: HeldMemory;
  readonly #wantsWork: () => void;
  readonly #admission: UploadAdmission<Upload, Connection>;
  /** The connections for which one connection window is reserved, because they have or had wide windows. */
  readonly #reserved = new Set<Connection>();
  /**
   * Consecutive sweeps that found messages waiting and none admitted. Sweeps are counted instead of time, because after
   * a pause of the whole process, the clients' data may simply not have been read yet.
   */
  #stalledSweeps = 0;
  #released = false;

  /** `wantsWork` must call `work` at the end of this turn. */
  constructor(memory: HeldMemory, wantsWork: () => void) {
    this.#memory = memory;
    this.#wantsWork = wantsWork;
    this.#admission = new UploadAdmission({
      get sizeMax() {
        return memory.limits.uploadBytesMax;
      },
      get ownerSizeMax() {
        return memory.limits.connectionUploadBytesMax;
      },
      sizeOf: (upload) => upload.uploadBytes,
      ownerOf: (upload) => upload.connection,
      onAdmitted: (upload) => {
        this.#stalledSweeps = 0;
        upload.admit();
      },
    });
  }

  /** Ends the reservations that are no longer needed, and rejects the stalled messages for which others wait. */
  sweep(now: number, connections: Iterable<Connection>): void {
    for (const connection of this.#reserved)
      if (connection.wideWindow.sweep()) this.endReservation(connection);
    const admission = this.#admission;
    this.#stalledSweeps = admission.waiting.isEmpty ? 0 : this.#stalledSweeps + 1;
    if (this.#stalledSweeps * SWEEP_MS < UNFINISHED_TIMEOUT_MS) return;
    // Messages that share a thin link are all slow. That is harmless unless it shuts another connection out.
    const isAnyShutOut = [...admission.waiting.owners()].some((each) => admission.heldBy(each) === 0);
    const since = now - UNFINISHED_TIMEOUT_MS;
    for (const connection of connections)
      if (admission.heldBy(connection) > 0 && (isAnyShutOut || connection.uploadedAt < since))
        connection.refuseUnfinished(since);
  }

  add(upload: Upload): void {
    const { connection } = upload;
    const admission = this.#admission;
    if (admission.tryAdmit(upload)) {
      if (!this.#reserved.has(connection)) this.#reserve(connection);
      return;
    }
    admission.wait(upload);
    if (admission.waiting.itemsOf(connection).size === 1 && !admission.fitsInTotal(upload))
      for (const each of this.#reserved) each.wideWindow.narrow();
  }

  /** Admits a waiting message that has arrived completely through a wide window, and so in reserved memory. */
  arrivedEarly(upload: Upload): void {
    this.#admission.admit(upload);
  }

  #reserve(connection: Connection): void {
    if (
      this.#admission.committed + CONNECTION_WINDOW_BYTES <=
      RESERVED_SHARE * this.#memory.limits.uploadBytesMax
    ) {
      this.#reserved.add(connection);
      this.#admission.reserved += CONNECTION_WINDOW_BYTES;
      connection.wideWindow.widen();
      return;
    }
    for (const other of this.#reserved)
      if (connection.uploadedAt - other.uploadedAt >= UNUSED_MILLIS) other.wideWindow.narrow();
  }

  /** Must also be called when a connection closes. */
  endReservation(connection: Connection): void {
    if (!this.#reserved.delete(connection)) return;
    this.#admission.reserved -= CONNECTION_WINDOW_BYTES;
    this.#admitLater();
  }

  /** Frees the memory of an admitted message, or the place of a waiting one. */
  release(upload: Upload): void {
    this.#admission.release(upload);
    this.#admitLater();
  }

  #admitLater(): void {
    if (this.#admission.waiting.isEmpty) return;
    this.#released = true;
    this.#wantsWork();
  }

  /** Admits waiting messages after memory was released. Called at the end of each turn. */
  work(): void {
    if (!this.#released) return;
    this.#released = false;
    this.#admission.admitWaiting();
  }
}
