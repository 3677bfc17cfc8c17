// The event loop of a simulated process, on which counted work takes virtual time. Like Node's, it runs in turns: timers,
// a bounded amount of input from each source, and then the callbacks for the end of the turn. Slices that are ended by the
// clock therefore end here too, after the same number of steps on every machine.
import type { Timer } from "../../../src/ports/clock.ts";
import type { ProcessClock } from "../../../src/sim/clock.ts";
import { meter } from "./meter.ts";

/** A slow core, so that a few thousand waiters fill many slices. */
export const STEP_MILLIS = 0.0001;
/** Up to a heartbeat interval, a turn delays nothing. Turns may grow until their slices and batches are full. */
export const FULL_TURN_MILLIS = 100;
/**
 * About the small requests in one read of 64 KiB. With far fewer, a backlog would wait in the socket instead of the fair
 * queue, and each request would run before its cancellation is read.
 */
const INPUTS_PER_TURN = 512;

export type Source = "peers" | "crowd" | "bystander";
type Callback = () => void;

/** What the processes of a cluster have done. */
export class Work {
  steps = 0;
  longestTurnSteps = 0;
  /** What all processes did during that turn, if it was too long. */
  longestTurnPlaces: ReadonlyMap<string, number> = new Map();
  /** The process that runs the current event of the simulation. */
  running: EventLoop | undefined;

  /** Called after each event, when its microtasks have finished. */
  settle(): void {
    this.running?.charge();
    this.running = undefined;
    meter.take();
  }
}

export class EventLoop implements ProcessClock {
  readonly #clock: ProcessClock;
  readonly #work: Work;
  readonly #isServing: () => boolean;
  readonly #inputs: Record<Source, Callback[]> = { peers: [], crowd: [], bystander: [] };
  readonly #timers: Callback[] = [];
  readonly #ends: Callback[] = [];
  readonly #lasts: Callback[] = [];
  #turn: Iterator<Callback> | undefined;
  #turnSteps = 0;
  #turnMark = meter.mark();

  constructor(clock: ProcessClock, work: Work, isServing: () => boolean) {
    this.#isServing = isServing;
    this.#clock = clock;
    this.#work = work;
  }

  // Arrow functions, because the member passes some of them on without their object.
  readonly now = (): number => {
    // The completion of a disk operation is an event of no process, until its continuation reads a clock.
    this.#work.running ??= this;
    if (this.#work.running === this) this.charge();
    return this.#clock.now();
  };
  readonly wall = (): number => this.#clock.wall();
  readonly endOfTurn = (callback: Callback): void => this.#add(this.#ends, callback);
  readonly lastOfTurn = (callback: Callback): void => this.#add(this.#lasts, callback);
  readonly yield = (): Promise<void> => new Promise((resolve) => this.endOfTurn(resolve));
  readonly after = (delay: number, callback: Callback): Timer => {
    let isCanceled = false;
    const timer = this.#clock.after(delay, () => this.#add(this.#timers, () => isCanceled || callback()));
    return {
      cancel: () => {
        isCanceled = true;
        timer.cancel();
      },
    };
  };

  /** Queues bytes that have arrived. Those of one source are read in order. */
  input(source: Source, read: Callback): void {
    this.#add(this.#inputs[source], read);
  }

  charge(): void {
    const steps = meter.take();
    this.#clock.spend(steps * STEP_MILLIS);
    // A start replays its log in large steps, but nothing can wait for its thread yet.
    if (this.#isServing()) this.#turnSteps += steps;
    this.#work.steps += steps;
  }

  spend(millis: number): void {
    this.#clock.spend(millis);
  }

  kill(): void {
    this.#clock.kill();
  }

  pause(): void {
    this.#clock.pause();
  }

  resume(): void {
    this.#clock.resume();
  }

  #add(queue: Callback[], callback: Callback): void {
    queue.push(callback);
    this.#wake();
  }

  #wake(): void {
    if (this.#turn !== undefined) return;
    this.#turn = this.#callbacksOfTurn();
    this.#clock.endOfTurn(this.#runNext);
  }

  /** The continuations of disk operations between two turns count as a turn of their own. */
  #endTurn(): void {
    const work = this.#work;
    if (this.#turnSteps === 0) return;
    if (this.#turnSteps > work.longestTurnSteps) {
      work.longestTurnSteps = this.#turnSteps;
      if (this.#turnSteps * STEP_MILLIS > FULL_TURN_MILLIS)
        work.longestTurnPlaces = meter.since(this.#turnMark);
    }
    this.#turnSteps = 0;
    this.#turnMark = meter.mark(this.#turnMark);
  }

  *#callbacksOfTurn(): Generator<Callback> {
    this.#endTurn();
    yield* this.#timers.splice(0);
    for (const queue of Object.values(this.#inputs)) yield* queue.splice(0, INPUTS_PER_TURN);
    yield* this.#ends.splice(0);
    yield* this.#lasts.splice(0);
  }

  /** Each callback is an event of its own, so that its microtasks are charged to this process. */
  readonly #runNext = (): void => {
    const next = this.#turn!.next();
    if (next.done) {
      this.#turn = undefined;
      this.#endTurn();
      const queues = [this.#timers, this.#ends, this.#lasts, ...Object.values(this.#inputs)];
      if (queues.some((queue) => queue.length > 0)) this.#wake();
      return;
    }
    this.#clock.endOfTurn(this.#runNext);
    meter.take();
    this.#work.running = this;
    next.value();
  };
}
