// The doctor's time limits. A Deadline is the time that servers have to respond, not counting the doctor's own stalls.
// The Cutoff ends the whole diagnosis in real time, and must never make a server look silent.
import type { Gap } from "../../model/observation.ts";
import { ownClock } from "./own-delay.ts";

/** The default of --timeout, for which the collectors choose the limits of their steps. */
const USUAL_MILLIS = 15_000;

/** The longer timeout for a slow cluster. It runs in real time, so that it ends before the cutoff. */
export type Extension = {
  readonly millis: number;
  /** Called once, when the extension is granted. */
  readonly onGrant?: (why: string) => void;
};

export class Deadline {
  readonly #start = ownClock.now();
  readonly #realStart = performance.now();
  readonly #millis: number;
  readonly #extension: Extension | undefined;
  #extendedFor: string | undefined;

  constructor(millis: number, extension?: Extension) {
    this.#millis = millis;
    this.#extension = extension;
  }

  /**
   * Whole milliseconds left, from 1 to `most`; Node rejects fractional timeouts for child processes. A longer
   * --timeout raises `most` as well: otherwise it would not help on a slow network or a busy machine.
   */
  left(most = Number.POSITIVE_INFINITY): number {
    const longer = this.#extendedFor === undefined ? 0 : this.#extension!.millis;
    const stretch = Math.max(USUAL_MILLIS, this.#millis, longer) / USUAL_MILLIS;
    const usual = this.#start + this.#millis - ownClock.now();
    const left = Math.max(usual, this.#realStart + longer - performance.now());
    return Math.max(1, Math.ceil(Math.min(most * stretch, left)));
  }

  /** Grants the longer timeout because a server is alive but late. Returns false if no extension is left. */
  extend(why: string): boolean {
    if (this.#extension === undefined) return false;
    if (this.#extendedFor === undefined) {
      this.#extendedFor = why;
      this.#extension.onGrant?.(why);
    }
    return true;
  }

  /** A new deadline of the same length, for a second attempt. */
  renewed(): Deadline {
    return new Deadline(this.#millis);
  }

  get extendedFor(): string | undefined {
    return this.#extendedFor;
  }
}

/** The milliseconds that each phase leaves to the later ones, so that a server that hangs cannot use up all time. */
const RESERVES = { servers: 12_000, details: 3000 };

export class Cutoff {
  /** The steps that were abandoned. */
  readonly gaps: Gap[] = [];
  readonly #end: number;

  constructor(millis: number) {
    this.#end = performance.now() + millis;
  }

  /** If the phase's time runs out before `work` ends, resolves to the last partial result that `work` passed to `keep`. */
  async run<T>(
    phase: keyof typeof RESERVES,
    what: string,
    work: (keep: (part: T) => void) => T | Promise<T>,
  ): Promise<T | undefined> {
    const left = Math.min(this.#end - RESERVES[phase] - performance.now(), 2 ** 31 - 1);
    const advice = "run it again with --timeout 5m";
    const giveUp = () => void this.gaps.push({ what, why: "the doctor ran out of time", advice });
    if (left <= 0) return giveUp();
    const kept: T[] = [];
    let timer: NodeJS.Timeout | undefined;
    const expired = new Promise((resolve) => {
      timer = setTimeout(resolve, left);
    });
    const ends = [work((part) => kept.push(part)), expired.then(giveUp).then(() => kept.at(-1))];
    return await Promise.race(ends).finally(() => clearTimeout(timer));
  }
}
