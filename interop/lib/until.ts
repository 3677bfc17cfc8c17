// The one way in which interop and the benchmarks wait for a condition. It never waits without a limit.
import { setTimeout as delay } from "node:timers/promises";

/** What is awaited. `logs` is read only after a timeout, for the error message. */
type Expectation = string | { readonly what: string; readonly logs: () => string };

/** Polls `condition` until its result is truthy, and returns that. An error in `condition` ends the wait. */
export async function until<T>(
  condition: () => T | false | undefined | Promise<T | false | undefined>,
  expected: Expectation,
  limitMs = 30_000,
  everyMs = 20,
): Promise<T> {
  for (const end = performance.now() + limitMs; ; await delay(everyMs)) {
    const result = await condition();
    if (result) return result;
    if (performance.now() <= end) continue;
    if (typeof expected === "string") throw new Error(`${expected}: not within ${limitMs} ms`);
    throw new Error(`${expected.what}: not within ${limitMs} ms\n${expected.logs()}`);
  }
}
