// Proposals that wait for the next journal row, or for a leader to be forwarded to. A proposal leaves the queue once
// and is never retried, so nothing is applied twice.
import type { Withdrawal } from "../consensus/engine.ts";
import type { Proposal } from "./row.ts";

/** The maximum size of a row or message, unless a single entry is larger. A row is applied in one turn. */
const BATCH_BYTES_MAX = 1 << 20;
export const BATCH_ENTRIES_MAX = 2048;
/** Twice the limit for proposals from a member's own clients. */
const QUEUED_BYTES_MAX = 512 << 20;
const QUEUED_MAX = 200_000;

type Queued = {
  readonly entry: Proposal;
  readonly deadline: number;
  readonly isLeaderOnly: boolean;
  readonly withdrawal: Withdrawal | undefined;
};

export class ProposalQueue {
  #queued: Queued[] = [];
  #bytes = 0;

  get isEmpty(): boolean {
    return this.#queued.length === 0;
  }

  /** Deadlines must not decrease. Returns false if the queue is full. */
  add({ type, data }: Proposal, deadline: number, isLeaderOnly: boolean, withdrawal?: Withdrawal): boolean {
    if (this.#queued.length >= QUEUED_MAX || this.#bytes + data.length > QUEUED_BYTES_MAX) return false;
    this.#queued.push({ entry: { type, data }, deadline, isLeaderOnly, withdrawal });
    this.#bytes += data.length;
    return true;
  }

  takeBatch(): Proposal[] {
    const batch: Proposal[] = [];
    let bytes = 0;
    let taken = 0;
    for (const { entry, withdrawal } of this.#queued) {
      if (batch.length === BATCH_ENTRIES_MAX || (bytes > 0 && bytes + entry.data.length > BATCH_BYTES_MAX))
        break;
      bytes += entry.data.length;
      taken++;
      if (withdrawal?.cancellation.isCanceled === true) withdrawal.withdrawn();
      else batch.push(entry);
    }
    this.#queued.splice(0, taken);
    this.#bytes -= bytes;
    return batch;
  }

  /** Drops proposals whose callers have already timed out. */
  expire(now: number): void {
    if (!this.isEmpty && this.#queued[0]!.deadline <= now) this.#keep(({ deadline }) => deadline > now);
  }

  dropLeaderOnly(): void {
    this.#keep(({ isLeaderOnly }) => !isLeaderOnly);
  }

  #keep(isKept: (queued: Queued) => boolean): void {
    this.#queued = this.#queued.filter(isKept);
    this.#bytes = this.#queued.reduce((sum, { entry }) => sum + entry.data.length, 0);
  }
}
