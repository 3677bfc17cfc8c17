// Runs jobs concurrently. Many cases mostly wait, for an election or a lease, so more of them than there are CPUs can run
// at once. But a starved member misses its heartbeats, so an additional job starts only while the CPUs have time to spare.
import { availableParallelism, cpus } from "node:os";
import { setTimeout as sleep } from "node:timers/promises";

const SAMPLE_MILLIS = 1500;
const IDLE_SHARE_MIN = 0.3;

/** Starts the jobs in order, at most `jobsMax` at a time. */
export async function runPooled<Job>(
  jobs: readonly Job[],
  jobsMax: number,
  run: (job: Job) => Promise<void>,
): Promise<void> {
  const running = new Set<Promise<void>>();
  for (const job of jobs) {
    while (running.size >= Math.min(jobsMax, availableParallelism())) {
      const sample = running.size < jobsMax ? [hasIdleTime()] : [];
      if ((await Promise.race([...running, ...sample])) === true) break;
    }
    const started: Promise<void> = run(job).finally(() => running.delete(started));
    running.add(started);
  }
  await Promise.all(running);
}

async function hasIdleTime(): Promise<boolean> {
  const idleMillis = (): number => cpus().reduce((sum, { times }) => sum + times.idle, 0) / cpus().length;
  const [idle, started] = [idleMillis(), performance.now()];
  await sleep(SAMPLE_MILLIS);
  return idleMillis() - idle >= IDLE_SHARE_MIN * (performance.now() - started);
}
