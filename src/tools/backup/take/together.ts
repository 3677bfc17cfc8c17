// Runs the concurrent tasks of a backup, none of which may outlive the others.
import { whenAborted } from "../../../client/background.ts";

/**
 * Runs the tasks until the first one settles, then stops the others and waits for them. Settles like that first task.
 */
export async function together(
  signal: AbortSignal,
  tasks: readonly ((signal: AbortSignal) => Promise<void>)[],
): Promise<void> {
  const stop = new AbortController();
  const unsubscribe = whenAborted(signal, (reason) => stop.abort(reason));
  const running = tasks.map((task) => task(stop.signal));
  try {
    await Promise.race(running);
  } finally {
    unsubscribe();
    stop.abort();
    await Promise.allSettled(running);
  }
}
