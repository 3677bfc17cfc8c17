// Proposals that wait for the next journal row, or for a leader to be forwarded to. A proposal leaves the queue once
// and is never retried, so nothing is applied twice.
import { ALLOWANCES } from "../../ports/time-budget.ts";
import { type QueueClock, WaitQueue } from "../../ports/wait-queue.ts";
import type { Withdrawal } from "../consensus/engine.ts";
import { reportIfWithdrawn } from "../consensus/proposal-batch.ts";
import type { Proposal } from "./row.ts";

/** Twice the limit for proposals from a member's own clients. */
const QUEUED_BYTES_MAX = 512 << 20;
const QUEUED_MAX = 200_000;

type Queued = {
  readonly entry: Proposal;
  readonly isLeaderOnly: boolean;
  readonly withdrawal: Withdrawal | undefined;
};

export class ProposalQueue {
  readonly #queued: WaitQueue<Queued>;

  constructor(clock: QueueClock) {
    this.#queued = new WaitQueue<Queued>("journalProposals", clock, {
      itemsMax: QUEUED_MAX,
      failed: reportIfWithdrawn,
    });
  }

  get isEmpty(): boolean {
    return this.#queued.first === undefined;
  }

  /** Deadlines must not decrease. Returns false if the queue is full. */
  add({ type, data }: Proposal, deadline: number, isLeaderOnly: boolean, withdrawal?: Withdrawal): boolean {
    if (this.#queued.bytes + data.length > QUEUED_BYTES_MAX) return false;
    const queued = { entry: { type, data }, isLeaderOnly, withdrawal };
    return this.#queued.add(queued, deadline, withdrawal?.cancellation, data.length) !== undefined;
  }

  takeBatch(): Proposal[] {
    const { sliceItems, sliceBytes } = ALLOWANCES.journalProposals;
    const batch: Proposal[] = [];
    let bytes = 0;
    for (const node of this.#queued) {
      if (batch.length === sliceItems || (bytes > 0 && bytes + node.bytes > sliceBytes)) break;
      bytes += node.bytes;
      this.#queued.remove(node);
      batch.push(node.item.entry);
    }
    return batch;
  }

  /** Drops proposals whose callers have already timed out. */
  expire(now: number): void {
    this.#queued.expire(now);
  }

  dropLeaderOnly(): void {
    for (const node of this.#queued) if (node.item.isLeaderOnly) this.#queued.remove(node);
  }
}
