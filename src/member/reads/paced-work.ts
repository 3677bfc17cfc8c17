// Runs long calculations for requests in slices. Together they take about a millisecond per turn of the event loop,
// regardless of the number of clients. A short calculation must never wait for a long one to end (decision 045).

import type { Cancellation } from "../../base/cancellation.ts";
import type { ColdCall } from "../../base/cold-data.ts";
import { type EtcdError, errors } from "../../base/errors.ts";
import { Lanes, type Work } from "../../base/lanes.ts";
import type { Pace, Steps } from "../../base/pace.ts";
import { type Sender, SenderTurns } from "../../base/sender-turns.ts";
import type { TimeBudget } from "../../ports/time-budget.ts";
import { type QueueClock, type QueueNode, WaitQueue } from "../../ports/wait-queue.ts";
import type { OwnDamage } from "./own-damage.ts";
import { retryLater } from "./retry-later.ts";

/**
 * Step budgets: the first is for a new calculation to use immediately, the second is shared in each turn by all young
 * calculations, and again by all old ones. A step takes about 60 ns.
 */
const FIRST_STEPS = 2048;
const STEPS_PER_TURN = 8192;
/** A calculation is young for this many slices. */
const YOUNG_SLICES = 16;
/** Below this size, a calculation holds little more memory than its call, and needs no place in a lane. */
const LANE_SIZE_MIN = 4096;
/** Limits the memory of the running calculations. Those that wait are bounded by the limit on concurrent calls. */
const LANE_BUDGET = 1 << 19;
/** A calculation can wait for one of this many times its size from each other connection of its owner. */
const LANE_FACTOR = 4;
const THE_MEMBER: Sender = { owner: "the member" };

export type PacedOptions = {
  /** The owners of the calls take turns. The member's own calculations count as one owner. */
  readonly call?: ColdCall;
  /** By default that of `call`. */
  readonly cancellation?: Cancellation | undefined;
  /** An estimate of the steps. Give it if the calculation's memory grows with them. */
  readonly size?: number;
};

/** Exactly one of `done` and `failed` is called, once. A canceled calculation fails before its next slice. */
export interface PacedWaiter<T> {
  /** Asked before each slice. An error fails the calculation. */
  refusal?(): EtcdError | undefined;
  /** `busyMillis` is the CPU time, without the waits between turns. */
  done(result: T, busyMillis: number): void;
  failed(error: EtcdError): void;
}

type Job = Work & {
  readonly start: () => Steps<unknown>;
  readonly options: PacedOptions;
  steps: Steps<unknown>;
  readonly waiter: PacedWaiter<unknown>;
  readonly cancellation: Cancellation | undefined;
  node: QueueNode<Job> | undefined;
  cold: Pace["cold"];
  wait: Pace["wait"];
  slices: number;
  busyMillis: number;
};

export class PacedWork {
  /** The step budget for the calculations that are passed to `run`. */
  readonly pace: Pace = { left: 0 };
  readonly #clock: QueueClock;
  readonly #timeBudget: TimeBudget;
  readonly #ownDamage: Pick<OwnDamage, "retryLater">;
  readonly #young = new SenderTurns<Job>();
  readonly #old = new SenderTurns<Job>();
  readonly #lanes = new Lanes<Job>({ budget: LANE_BUDGET, factor: LANE_FACTOR });
  /** The calculations that wait in a lane. Each holds its request and pins a revision, which must not outlast its call. */
  readonly #waiting: WaitQueue<Job>;
  #scheduled = false;
  #isStopped = false;

  constructor(clock: QueueClock, timeBudget: TimeBudget, ownDamage: Pick<OwnDamage, "retryLater">) {
    this.#clock = clock;
    this.#timeBudget = timeBudget;
    this.#ownDamage = ownDamage;
    this.#waiting = new WaitQueue("calculation", clock, {
      failed: (job, error) => {
        this.#lanes.withdraw(job);
        fail(job, error);
      },
    });
  }

  /** Whether calculations wait for their next slice. */
  get hasQueue(): boolean {
    return this.#scheduled;
  }

  /** `start` is called again if the calculation must wait for its lane, or throws because of damaged or cold data. */
  run<T>(start: () => Steps<T>, waiter: PacedWaiter<T>, options: PacedOptions = {}): void {
    const { call, cancellation = call?.cancellation, size = 0 } = options;
    const job: Job = {
      start,
      options,
      steps: start(),
      waiter,
      size,
      sender: call?.peer ?? THE_MEMBER,
      cancellation,
      node: undefined,
      cold: undefined,
      wait: undefined,
      slices: 0,
      busyMillis: 0,
    };
    this.pace.left = FIRST_STEPS;
    if (this.#advance(job)) return;
    if (size < LANE_SIZE_MIN || this.#lanes.enter(job)) this.#enqueue(job);
    else {
      // It begins again when it has a place, and holds no memory until then.
      job.steps.return(undefined);
      job.steps = start();
      job.cold = undefined;
      job.wait = undefined;
      job.node = this.#waiting.add(job, undefined, cancellation);
    }
    this.#schedule();
  }

  /** A calculation that waits for cold values or for memory keeps its place in its lane. */
  #enqueue(job: Job): void {
    const { cold, wait } = job;
    job.cold = undefined;
    job.wait = undefined;
    const resume = (): void => {
      this.#enqueue(job);
      this.#schedule();
    };
    if (wait !== undefined) wait(() => (this.#isStopped ? fail(job, errors.stopped) : resume()));
    else if (cold === undefined) (job.slices++ < YOUNG_SLICES ? this.#young : this.#old).add(job);
    else if (!cold.whenRead(resume, job.options.call)) fail(job, errors.stopped);
  }

  #release(job: Job): void {
    if (job.size < LANE_SIZE_MIN) return;
    for (const next of this.#lanes.leave(job)) if (this.#waiting.remove(next.node!)) this.#enqueue(next);
  }

  /** Fails all calculations, because the files that they read are about to be closed. */
  stop(): void {
    this.#isStopped = true;
    this.#waiting.stop();
    for (const queue of [this.#young, this.#old]) while (!queue.isEmpty) fail(queue.shift()!, errors.stopped);
  }

  #schedule(): void {
    if (this.#scheduled) return;
    this.#scheduled = true;
    this.#timeBudget.schedule("calculation", () => {
      this.#scheduled = false;
      this.#serve(this.#old);
      this.#serve(this.#young);
      if (!this.#young.isEmpty || !this.#old.isEmpty) this.#schedule();
    });
  }

  #serve(queue: SenderTurns<Job>): void {
    this.pace.left = STEPS_PER_TURN;
    while (!queue.isEmpty && this.pace.left > 0) {
      const left = this.pace.left;
      const job = queue.shift()!;
      if (this.#advance(job)) this.#release(job);
      else this.#enqueue(job);
      // A reply may have started another calculation, which resets the shared pace.
      this.pace.left = Math.min(this.pace.left, left - 1);
    }
  }

  /** Runs until the pace is used up. Returns true when the job has completed. */
  #advance(job: Job): boolean {
    const { steps, waiter } = job;
    const refused = job.cancellation?.reason ?? waiter.refusal?.();
    if (refused !== undefined) {
      fail(job, refused);
      return true;
    }
    const started = this.#clock.now();
    let result: IteratorResult<undefined, unknown>;
    try {
      result = steps.next();
    } catch (error) {
      const refusal = retryLater(
        this.#ownDamage,
        error,
        () => this.run(job.start, waiter, job.options),
        job.options.call,
      );
      if (refusal !== undefined) waiter.failed(refusal);
      return true;
    }
    job.cold = this.pace.cold;
    this.pace.cold = undefined;
    job.wait = this.pace.wait;
    this.pace.wait = undefined;
    job.busyMillis += this.#clock.now() - started;
    if (result.done === true) waiter.done(result.value, job.busyMillis);
    return result.done === true;
  }
}

function fail({ steps, waiter }: Job, error: EtcdError): void {
  steps.return(undefined);
  waiter.failed(error);
}
