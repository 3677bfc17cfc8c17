// Tracks callers that wait until an entry is applied locally, so that their response includes everything committed
// before their request. Each wait has a deadline.
import type { Cancellation } from "../../base/cancellation.ts";
import { type EtcdError, errors } from "../../base/errors.ts";
import { Heap } from "../../base/heap.ts";

/** Exactly one of these methods is called, once, unless the wait is canceled. */
export interface ReadWaiter {
  ready(): void;
  failed(error: EtcdError): void;
}

/** etcd's applyTimeout. */
export const APPLY_TIMEOUT_MILLIS = 1000;

type Wait = {
  readonly index: number;
  /** Waits for the same entry end in the order of their arrival. */
  readonly sequence: number;
  readonly deadline: number;
  readonly waiter: ReadWaiter;
};

export class AppliedWaits {
  /** The announced entry for which a wait has last timed out; see announced.ts. */
  overdue = { term: 0, index: 0 };
  readonly #waits = new Set<Wait>();
  /** It may also have waits that have ended. `expire` keeps them from becoming the majority. */
  readonly #byIndex = new Heap<Wait>((a, b) => (a.index - b.index || a.sequence - b.sequence) < 0);
  #sequence = 0;
  #index = 0;
  /** No wait is for a lower index. */
  #nextIndex = Number.POSITIVE_INFINITY;

  /** The entry that was applied last. Unlike the engine's applied index, it advances within a batch. */
  get index(): number {
    return this.#index;
  }

  /** The listener stays until the call ends, so a stream may pass its `cancellation` only once. */
  add(index: number, deadline: number, waiter: ReadWaiter, cancellation?: Cancellation): void {
    const wait = { index, sequence: this.#sequence++, deadline, waiter };
    this.#waits.add(wait);
    this.#byIndex.push(wait);
    this.#nextIndex = Math.min(this.#nextIndex, index);
    cancellation?.listen(() => this.#waits.delete(wait));
  }

  /** Records an applied entry. If it returns true, call `release` before the next entry is applied. */
  reached(index: number): boolean {
    this.#index = index;
    return index >= this.#nextIndex;
  }

  release(): void {
    const byIndex = this.#byIndex;
    const over: Wait[] = [];
    while (byIndex.size > 0 && byIndex.peek()!.index <= this.#index) over.push(byIndex.pop()!);
    this.#nextIndex = byIndex.peek()?.index ?? Number.POSITIVE_INFINITY;
    for (const wait of over) if (this.#waits.delete(wait)) wait.waiter.ready();
  }

  expire(now: number): void {
    if (this.#byIndex.size > 0) this.#failUntil(now, errors.timeoutWaitAppliedIndex);
  }

  failAll(error: EtcdError): void {
    this.#failUntil(Number.POSITIVE_INFINITY, error);
  }

  #failUntil(now: number, error: EtcdError): void {
    const late = [...this.#waits].filter(({ deadline }) => deadline <= now);
    for (const wait of late) if (this.#waits.delete(wait)) wait.waiter.failed(error);
    if (this.#byIndex.size <= 2 * this.#waits.size) return;
    this.#byIndex.clear();
    for (const wait of this.#waits) this.#byIndex.push(wait);
  }
}
