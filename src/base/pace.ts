// Support for long computations that pause so as not to block the event loop. Each computation is a generator that
// decrements `pace.left` by about one per row read or compared, and yields when `left` reaches zero. The caller refills
// `left` and resumes the generator in a later turn.

import { assert } from "./assert.ts";
import { asCold, type ColdDataError } from "./cold-data.ts";

export type Pace = {
  left: number;
  /** Set by a computation that yields to wait for cold values. The caller must not resume it until they are read. */
  cold?: ColdDataError | undefined;
  /** Set by a computation that yields to wait for something else. The caller passes it the function that resumes it. */
  wait?: ((resume: () => void) => void) | undefined;
};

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

/** Takes a caught error in a calculation, and pauses until its values are read. Rethrows other errors. */
export function* awaitCold(error: unknown, pace: Pace): Steps<void> {
  // A calculation that cannot pause is repeated as a whole.
  if (pace === UNPACED) throw error;
  pace.cold = asCold(error);
  yield;
}
