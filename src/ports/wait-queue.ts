// A queue for work that waits, which keeps the rules of docs/design/waiting-work.md for its owner. An item
// leaves exactly once: its owner takes it, or the queue calls `ready` or `failed`. No operation but `fail` visits an
// item that goes on waiting. The queue sets no timers, so an item is never rejected unless its owner calls `expire`.
import type { Cancellation } from "../base/cancellation.ts";
import { type EtcdError, errors } from "../base/errors.ts";
import { type Linked, LinkedList } from "../base/linked-list.ts";
import { TurnTime } from "../base/turn-time.ts";
import type { Clock } from "./clock.ts";
import { ALLOWANCES, type QueueKind } from "./time-budget.ts";

export type QueueClock = Pick<Clock, "now" | "endOfTurn" | "lastOfTurn">;

export type WaitQueueOptions<T> = {
  /** Omit it only if the limit on running calls bounds the queue. */
  readonly itemsMax?: number;
  readonly ready?: (item: T) => void;
  /** A canceled item fails at once, with the reason of its cancellation. */
  readonly failed?: (item: T, error: EtcdError) => void;
  /** For an owner that takes the items itself: called in a later turn after `wake`, or after a slice was used up. */
  readonly serve?: () => void;
};

/** An item's place in its queue. */
export interface QueueNode<T> extends Linked<QueueNode<T>> {
  readonly item: T;
  readonly deadline: number;
  readonly bytes: number;
  readonly cancellation: Cancellation | undefined;
  listener: ((reason: EtcdError) => void) | undefined;
  isDue: boolean;
  error: EtcdError | undefined;
}

export class WaitQueue<T> {
  readonly #clock: QueueClock;
  readonly #options: WaitQueueOptions<T>;
  readonly #slice: TurnTime;
  readonly #nodes = new LinkedList<QueueNode<T>>();
  /** The first item that still waits. The items before it are due: they only wait for their slice. */
  #next: QueueNode<T> | undefined = undefined;
  #size = 0;
  #bytes = 0;
  /** The items that have left within slices. It is the clock of a slice that is a number of items. */
  #served = 0;
  #isEnding = false;
  #isAwake = false;

  constructor(kind: QueueKind, clock: QueueClock, options: WaitQueueOptions<T>) {
    const row = ALLOWANCES[kind];
    const counter = { now: () => this.#served, lastOfTurn: (then: () => void) => clock.lastOfTurn(then) };
    this.#slice =
      "sliceItems" in row ? new TurnTime(counter, row.sliceItems) : new TurnTime(clock, row.sliceMillis);
    this.#clock = clock;
    this.#options = options;
  }

  /** Includes the items that are due, and so does `bytes`. */
  get size(): number {
    return this.#size;
  }

  get bytes(): number {
    return this.#bytes;
  }

  /** Whether items wait for nothing but their slice. */
  get hasDue(): boolean {
    return this.#nodes.first !== this.#next;
  }

  /** The oldest item that still waits. */
  get first(): T | undefined {
    return this.#next?.item;
  }

  /** Returns undefined if the queue is full. An item does not expire before those that were added earlier. */
  add(
    item: T,
    deadline = Number.POSITIVE_INFINITY,
    cancellation?: Cancellation,
    bytes = 0,
  ): QueueNode<T> | undefined {
    if (this.#size === this.#options.itemsMax) return undefined;
    const node: QueueNode<T> = {
      item,
      deadline,
      bytes,
      cancellation,
      listener: undefined,
      isDue: false,
      error: undefined,
      older: undefined,
      newer: undefined,
      isRemoved: false,
    };
    this.#nodes.push(node);
    this.#next ??= node;
    this.#size++;
    this.#bytes += bytes;
    if (cancellation !== undefined) this.#listen(node, cancellation);
    return node;
  }

  #listen(node: QueueNode<T>, cancellation: Cancellation): void {
    node.listener = (reason) => this.#end(node, reason);
    cancellation.listen(node.listener);
  }

  /** The nodes of the items that still wait. The queue may change during the iteration. */
  *[Symbol.iterator](): Generator<QueueNode<T>, void, undefined> {
    for (let node = this.#next; node !== undefined; node = this.#nodes.after(node))
      if (!node.isDue) yield node;
  }

  /** Takes an item out without a callback. Returns false if it has already left. */
  remove(node: QueueNode<T>): boolean {
    if (node.isRemoved) return false;
    if (node === this.#next) this.#next = node.newer;
    this.#nodes.remove(node);
    this.#size--;
    this.#bytes -= node.bytes;
    node.cancellation?.unlisten(node.listener!);
    return true;
  }

  /** Takes the first item, however old it is. Returns undefined if there is none, or this turn's slice is used up. */
  take(): T | undefined {
    const node = this.#next;
    if (node === undefined) return undefined;
    if (!this.#slice.hasLeft()) return void this.wake();
    this.#served++;
    this.remove(node);
    return node.item;
  }

  /** Releases the items from the first one on, while `isReady` holds. They can no longer expire. */
  release(isReady?: (item: T) => boolean): void {
    while (this.#next !== undefined && isReady?.(this.#next.item) !== false) this.#makeDue(this.#next);
    this.#endDue();
  }

  /** Fails the items whose deadline has come. Returns true if there are any. */
  expire(now: number, error: EtcdError = errors.timeout): boolean {
    if (this.#next === undefined || this.#next.deadline > now) return false;
    while (this.#next !== undefined && this.#next.deadline <= now) this.#makeDue(this.#next, error);
    this.#endDue();
    return true;
  }

  /** Fails all items, also those that were released and wait for their slice. */
  fail(error: EtcdError): void {
    for (let node = this.#nodes.first; node !== undefined; node = node.newer) node.error ??= error;
    this.release();
  }

  /** Fails all items before it returns, because a member that stops may get no further turn. */
  stop(): void {
    this.fail(errors.stopped);
    while (this.hasDue) this.#end(this.#nodes.first!);
  }

  /** Continues at the end of this turn, once for any number of calls. */
  wake(): void {
    if (!this.#isAwake) this.#clock.endOfTurn(this.#turn);
    this.#isAwake = true;
  }

  readonly #turn = (): void => {
    this.#isAwake = false;
    this.#endDue();
    this.#options.serve?.();
  };

  #makeDue(node: QueueNode<T>, error?: EtcdError): void {
    node.isDue = true;
    node.error ??= error;
    this.#next = node.newer;
  }

  #endDue(): void {
    if (this.#isEnding) return;
    this.#isEnding = true;
    try {
      for (let node = this.#nodes.first; node !== this.#next; node = this.#nodes.first) {
        // Most releases have only one item, which is not worth reading the clock for.
        if (node!.newer !== this.#next && !this.#slice.hasLeft()) break;
        this.#served++;
        this.#end(node!);
      }
    } finally {
      this.#isEnding = false;
      if (this.hasDue) this.wake();
    }
  }

  #end(node: QueueNode<T>, error = node.error): void {
    this.remove(node);
    if (error === undefined) this.#options.ready?.(node.item);
    else this.#options.failed?.(node.item, error);
  }
}
