// Metrics of the event loop. Node's monitorEventLoopDelay needs a frequent timer to see short blocks, whereas these
// measurements must not wake an idle member.
import { createHistogram, performance } from "node:perf_hooks";
import type { Metronome } from "../../ports/metronome.ts";
import type { MetricsRegistry } from "./registry.ts";

/** The default heartbeat interval, so that a sample shares the wake-up of Raft's tick. */
const SAMPLE_MILLIS = 100;
const DELAY_MICROS_MAX = 3_600_000_000;

/** Monotonic milliseconds: all of them, and those that the event loop has spent waiting for events. */
export type LoopTime = { now(): number; idle(): number };

const REAL_TIME: LoopTime = { now: () => performance.now(), idle: () => performance.nodeTiming.idleTime };

/**
 * Exports the delay of the event loop, which is the lateness of a periodic timer, and its longest block. A block is the
 * busy time between two calls of `turnEnded`, so turns that do not call it count as one, up to the next sample. A delay
 * is a block too, because a process that is paused or starved while it waits for events is not busy.
 */
export function registerEventLoop(
  metrics: MetricsRegistry,
  metronome: Metronome,
  time: LoopTime = REAL_TIME,
): { turnEnded(): void; reset(): void; stop(): void } {
  const delayMicros = createHistogram({ highest: DELAY_MICROS_MAX, figures: 2 });
  let blockMillis = 0;
  let longestMillis = 0;
  let busyMillis = time.now() - time.idle();

  const turnEnded = (): void => {
    const before = busyMillis;
    busyMillis = time.now() - time.idle();
    blockMillis = Math.max(blockMillis, busyMillis - before);
  };
  const samples = metronome.every(SAMPLE_MILLIS, () => {
    turnEnded();
    const late = time.now() - samples.due;
    blockMillis = Math.max(blockMillis, late);
    delayMicros.record(Math.min(Math.max(1, Math.round(late * 1000)), DELAY_MICROS_MAX));
  });
  const forget = (): void => {
    delayMicros.reset();
    blockMillis = 0;
  };

  const gauge = (name: string, help: string, read: () => number): void => {
    metrics.observed("gauge", name, help, read);
  };
  gauge("cairn_event_loop_delay_mean_seconds", "Mean delay of the event loop since the last scrape.", () =>
    delayMicros.count === 0 ? 0 : delayMicros.mean / 1e6,
  );
  gauge(
    "cairn_event_loop_delay_p99_seconds",
    "99th percentile of the event loop's delay since the last scrape.",
    () => delayMicros.percentile(99) / 1e6,
  );
  gauge("cairn_event_loop_longest_block_seconds", "Longest block of the event loop since the start.", () => {
    longestMillis = Math.max(longestMillis, blockMillis);
    return longestMillis / 1000;
  });
  gauge(
    "cairn_event_loop_block_seconds_max",
    "Longest block of the event loop since the last scrape.",
    () => blockMillis / 1000,
  );
  metrics.afterScrape(forget);
  return {
    turnEnded,
    reset: () => {
      forget();
      busyMillis = time.now() - time.idle();
    },
    stop: () => samples.cancel(),
  };
}
