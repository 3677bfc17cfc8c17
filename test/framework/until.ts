// Polling for interop and the benchmarks. Every wait has a timeout.
import { setTimeout as delay } from "node:timers/promises";

/** A description of what is awaited. `logs` is called only after a timeout, for the error message. */
type Expectation = string | { readonly what: string; readonly logs: () => string };

/** Polls `condition` until its result is truthy, and returns that. An error thrown by `condition` aborts the wait. */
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
    if (typeof expected === "string")
      throw new Error(`timed out after ${limitMs} ms waiting for: ${expected}`);
    throw new Error(`timed out after ${limitMs} ms waiting for: ${expected.what}\n${expected.logs()}`);
  }
}
