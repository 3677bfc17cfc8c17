// Measures several clusters at the same time. No cluster is started or filled while another one is filled or measured.
import { setTimeout as delay } from "node:timers/promises";
import type { Session } from "./session.ts";

/**
 * Starts each run when the one before it has called `ready` or has ended. After the last one, the calls of `ready` return
 * `spacingMs` apart.
 */
export async function together<T>(
  runs: readonly ((ready: Session["ready"]) => Promise<T>)[],
  spacingMs: number,
): Promise<T[]> {
  const results: Promise<T>[] = [];
  const waiting: (() => void)[] = [];
  for (const run of runs) {
    await new Promise<unknown>((next) => {
      const result = run(() => new Promise((release) => next(waiting.push(release))));
      results.push(result);
      result.then(next, next);
    });
  }
  for (const release of waiting) {
    release();
    await delay(spacingMs);
  }
  return Promise.all(results);
}
