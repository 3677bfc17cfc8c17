// Follows the unreclaimable memory of members over time. It rises and falls with each garbage collection, so a level is
// always the mean over a window, never one reading.
import { memoryReader } from "../test/framework/process/process-usage.ts";
import { sum } from "../test/framework/statistics.ts";
import { type Session, usedCpu } from "./session.ts";

/** More frequent samples would affect tail latency. */
const SAMPLE_MS = 2_000;
const SAMPLES_PER_PROGRESS_LINE = 60_000 / SAMPLE_MS;

/** Appends to `session.memory` until it is stopped, and logs progress each minute. All results are in MiB. */
export class MemorySampler {
  readonly #session: Session;
  readonly #readers: readonly (() => number)[];
  readonly #began = performance.now();
  readonly #timer: NodeJS.Timeout;

  constructor(session: Session, servers = session.cluster.members.map(({ server }) => server)) {
    this.#session = session;
    this.#readers = servers.map(({ pid }) => memoryReader(pid, "RssAnon"));
    const cpuBefore = usedCpu(session);
    let count = 0;
    this.sample();
    this.#timer = setInterval(() => {
      this.sample();
      if (++count % SAMPLES_PER_PROGRESS_LINE !== 0) return;
      const cpu = ((usedCpu(session) - cpuBefore) / 1000).toFixed(1);
      session.log(
        `minute ${count / SAMPLES_PER_PROGRESS_LINE}: ${this.mean(60).toFixed(1)} MiB, ${cpu} s of CPU time so far`,
      );
    }, SAMPLE_MS);
  }

  sample(): void {
    this.#session.memory.push({
      seconds: Math.round((performance.now() - this.#began) / 100) / 10,
      mib: this.#readers.map((read) => Math.round(read() * 100) / 100),
    });
  }

  /** The time of the last sample. */
  get seconds(): number {
    return this.#session.memory.at(-1)!.seconds;
  }

  /** The highest of the members' means over the last `windowSeconds`. */
  mean(windowSeconds: number): number {
    const window = this.#session.memory.filter(({ seconds }) => seconds >= this.seconds - windowSeconds);
    return Math.max(...this.#readers.map((_, i) => sum(window.map(({ mib }) => mib[i]!)) / window.length));
  }

  peak(fromSeconds = 0): number {
    return this.#session.memory
      .filter(({ seconds }) => seconds >= fromSeconds)
      .reduce((most, { mib }) => Math.max(most, ...mib), 0);
  }

  summary(): Record<"unreclaimable" | "steady", number> {
    return { unreclaimable: this.peak(), steady: this.mean(this.seconds / 3) };
  }

  stop(): void {
    clearInterval(this.#timer);
  }
}
