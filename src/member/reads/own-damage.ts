// What a member knows about the repair of its own data. Work that has met damage is repeated when the repair has made
// progress, or fails if the repair has given up. The block cache has already reported the damage by then.
import { type EtcdError, errors } from "../../base/errors.ts";
import { Signal } from "../../base/signal.ts";
import type { FileNumber } from "../../core/mvcc/contract.ts";
import { type QueueClock, WaitQueue } from "../../ports/wait-queue.ts";
import { CorruptionError, MissingFileError } from "../../storage/log/errors.ts";
import type { LogFile } from "../../storage/log/files/log-file.ts";

/**
 * Why bytes are still missing:
 * - pending: another member may still supply them
 * - unreachable: the same, but it is taking too long for clients to wait
 * - compacted: the other members no longer keep them
 * - lost: no member has a sound copy
 */
export type RepairStatus = "pending" | "unreachable" | "compacted" | "lost";

const REFUSALS: Readonly<Record<RepairStatus, EtcdError | undefined>> = {
  pending: undefined,
  unreachable: errors.corrupt,
  // A repeated request reads a newer revision, so it gets an error that clients retry.
  compacted: errors.timeout,
  lost: errors.corrupt,
};

export class OwnDamage {
  /** Emitted when a damaged file has been replaced. */
  readonly repaired: Signal = new Signal();
  readonly #clock: QueueClock;
  readonly #files: () => readonly LogFile[];
  readonly #liveBytesOf: (file: FileNumber) => number;
  readonly #statuses = new WeakMap<LogFile, RepairStatus>();
  /** Bounded by the limit on concurrent calls, because a retry whose call has ended does not wait again. */
  readonly #waiting: WaitQueue<() => void>;
  #stopped = false;

  constructor(clock: QueueClock, files: () => readonly LogFile[], liveBytesOf: (file: FileNumber) => number) {
    this.#clock = clock;
    this.#waiting = new WaitQueue("damagedReads", clock, {
      ready: (retry) => retry(),
      failed: (retry) => retry(),
    });
    this.#files = files;
    this.#liveBytesOf = liveBytesOf;
  }

  /**
   * Takes a caught error. Returns undefined if `retry` will be called, in a later turn; otherwise the error for the
   * client. Rethrows an error that is not about damage.
   */
  retryLater(error: unknown, retry: () => void): EtcdError | undefined {
    if (!(error instanceof CorruptionError)) throw error;
    const refusal = this.#stopped ? errors.stopped : REFUSALS[this.statusOf(error)];
    if (refusal === undefined) this.#waiting.add(retry);
    return refusal;
  }

  /** Whether the log lacks a file that the current state needs. Only a whole copy of the data repairs that. */
  isMissingFile(error: CorruptionError): boolean {
    return error instanceof MissingFileError && this.#liveBytesOf(error.file) > 0;
  }

  statusOf(error: CorruptionError): RepairStatus {
    if (this.isMissingFile(error)) return "pending";
    const file = this.#files().find(({ disk }) => disk.path === error.path);
    // A long read may still use a file that a snapshot has replaced.
    if (file === undefined) return "compacted";
    // The index refers to bytes that the file never had, so there is nothing to fetch.
    if (file.damage === undefined) return "lost";
    return file.damage.isSurveyed ? (this.#statuses.get(file) ?? "pending") : "pending";
  }

  setStatus(file: LogFile, status: RepairStatus): void {
    this.#statuses.set(file, status);
  }

  /** Repeats all work that is waiting. */
  wake(): void {
    if (this.#waiting.size > 0) this.#clock.endOfTurn(() => this.#waiting.release());
  }

  /** Repeats the waiting work for the last time, while the files are still open. */
  stop(): void {
    this.#stopped = true;
    this.#waiting.stop();
  }
}
