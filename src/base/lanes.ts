// Limits how much work is in progress at a time. Work of about the same size shares a lane, and each lane has a budget of
// its own, so small work must never wait for large work. Within a lane, the owners take turns.
import { type Sender, SenderTurns } from "./sender-turns.ts";

/** All work of at least this size shares the last lane, so an estimate may stop counting here. */
export const LANE_SIZE_MAX: number = 1 << 21;

export type Work = {
  /** In steps of a pace, and at least 1. */
  readonly size: number;
  readonly sender: Sender;
};

type Lane<T extends Work> = { used: number; readonly waiting: SenderTurns<T> };

export class Lanes<T extends Work> {
  readonly #budget: number;
  readonly #factor: number;
  readonly #lanes = new Map<number, Lane<T>>();

  /** Work that exceeds the `budget` has its lane to itself. The sizes in one lane differ by less than `factor`. */
  constructor({ budget, factor }: { budget: number; factor: number }) {
    this.#budget = budget;
    this.#factor = factor;
  }

  get hasQueue(): boolean {
    return [...this.#lanes.values()].some(({ waiting }) => !waiting.isEmpty);
  }

  /** Returns true if the work may begin. Otherwise it waits until `leave` returns it. */
  enter(work: T): boolean {
    const lane = this.#laneOf(work);
    if (lane.waiting.isEmpty && this.#take(lane, work)) return true;
    lane.waiting.add(work);
    return false;
  }

  /** Ends work that has begun. Returns the work that may begin now. */
  leave(work: T): T[] {
    const lane = this.#laneOf(work);
    lane.used -= Math.ceil(work.size);
    const admitted: T[] = [];
    while (!lane.waiting.isEmpty && this.#take(lane, lane.waiting.first!))
      admitted.push(lane.waiting.shift()!);
    return admitted;
  }

  /** Removes work that is still waiting. */
  withdraw(work: T): void {
    this.#laneOf(work).waiting.delete(work);
  }

  #take(lane: Lane<T>, { size }: T): boolean {
    if (lane.used > 0 && lane.used + size > this.#budget) return false;
    lane.used += Math.ceil(size);
    return true;
  }

  #laneOf({ size }: T): Lane<T> {
    const number = Math.floor(Math.log2(Math.min(size, LANE_SIZE_MAX)) / Math.log2(this.#factor));
    if (!this.#lanes.has(number)) this.#lanes.set(number, { used: 0, waiting: new SenderTurns() });
    return this.#lanes.get(number)!;
  }
}
