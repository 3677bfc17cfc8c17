// Support for long computations that pause so as not to block the event loop. Each computation is a generator that
// decrements `pace.left` by about one per row read or compared, and yields when `left` reaches zero. The caller refills
// `left` and resumes the generator in a later turn.
import { assert } from "./assert.ts";

export type Pace = { left: number };

/** A computation that yields whenever its pace (its budget of steps) is used up. */
export type Steps<T> = Generator<undefined, T, undefined>;

/** An unlimited pace, for computations that must finish in one call. */
export const UNPACED: Pace = { left: Number.POSITIVE_INFINITY };

/** Runs a computation that uses UNPACED to completion. */
export function finish<T>(steps: Steps<T>): T {
  const result = steps.next();
  assert(result.done === true, "an unpaced calculation does not pause");
  return result.value;
}
