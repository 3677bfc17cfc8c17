// Decides how many blocks the block cache may hold. The kernel caches the same files, so a miss costs only
// microseconds: the cache grows when that would avoid thousands of misses per second, and shrinks when reads become
// rare. Scans must never make it grow, and writes only as far as RECENT_BYTES_MAX.
import type { Clock, Timer } from "../../../ports/clock.ts";
import { BLOCK_BYTES, type LogFile } from "./log-file.ts";

const BLOCKS_MIN = 4;
/** The cache holds the writes of this period, which are about to be applied and sent to followers and watchers. */
const RECENT_MILLIS = 250;
const RECENT_BYTES_MAX = 4 << 20;
/** The size doubles after this many misses within SAMPLE_MILLIS_MAX, if half of them were avoidable. */
const SAMPLE_MISSES = 256;
const SAMPLE_MILLIS_MAX = 125;
const CHECK_INTERVAL_MILLIS = 10_000;
/** With fewer reads per interval, even a 100% miss rate would cost only about 1% of a CPU core. */
const BUSY_READS_MIN = 20_000;

export class CacheSize {
  /** The current capacity in blocks. */
  blocks: number = BLOCKS_MIN;
  /** Reads since the last check. The cache counts them. */
  reads = 0;
  readonly #bytesMax: () => number;
  readonly #clock: Clock;
  readonly #trim: () => void;
  /** Recently evicted blocks, by a hash of their id. A collision only makes the estimate less exact. */
  readonly #evicted: Int32Array;
  #misses = 0;
  #avoidable = 0;
  #sampleBegan = 0;
  /** The blocks that were written in the current period of RECENT_MILLIS, and the end of that period. */
  #written = 0;
  #periodEnd = 0;
  /** The capacity that writes have needed since the last check. */
  #blocksForWrites = BLOCKS_MIN;
  #timer: Timer | undefined;

  /** `trim` frees the blocks beyond `blocks`. */
  constructor(bytesMax: () => number, clock: Clock, trim: () => void) {
    this.#bytesMax = bytesMax;
    this.#evicted = new Int32Array(this.#blocksMax).fill(-1);
    this.#clock = clock;
    this.#trim = trim;
  }

  get bytesMax(): number {
    return this.#bytesMax();
  }

  get #blocksMax(): number {
    return Math.max(BLOCKS_MIN, Math.floor(this.#bytesMax() / BLOCK_BYTES));
  }

  /** Records that the appender starts another block. */
  noteWrite(): void {
    const now = this.#clock.now();
    if (now >= this.#periodEnd) {
      this.#periodEnd = now + RECENT_MILLIS;
      this.#written = 0;
    }
    const needed = Math.min(++this.#written, RECENT_BYTES_MAX / BLOCK_BYTES, this.#blocksMax);
    this.#blocksForWrites = Math.max(this.#blocksForWrites, needed);
    this.blocks = Math.max(this.blocks, needed);
  }

  noteEviction(file: LogFile, block: number): void {
    const id = idOf(file, block);
    this.#evicted[id % this.#evicted.length] = id;
  }

  noteMiss(file: LogFile, block: number): void {
    const id = idOf(file, block);
    if (this.#evicted[id % this.#evicted.length] === id) this.#avoidable++;
    if (this.#misses++ === 0) this.#sampleBegan = this.#clock.now();
    if (this.#misses < SAMPLE_MISSES) return;
    if (2 * this.#avoidable >= SAMPLE_MISSES && this.#clock.now() - this.#sampleBegan <= SAMPLE_MILLIS_MAX)
      this.blocks = Math.min(this.#blocksMax, 2 * this.blocks);
    this.#misses = 0;
    this.#avoidable = 0;
  }

  /**
   * Records that the cache has allocated this many blocks. Above the minimum size, a later check may shrink the cache
   * again.
   */
  noteAllocated(blocks: number): void {
    if (blocks <= BLOCKS_MIN || this.#timer !== undefined) return;
    this.reads = 0;
    this.#timer = this.#clock.after(CHECK_INTERVAL_MILLIS, () => {
      this.#timer = undefined;
      this.blocks = Math.min(
        this.#blocksMax,
        this.reads < BUSY_READS_MIN ? this.#blocksForWrites : this.blocks,
      );
      this.#blocksForWrites = BLOCKS_MIN;
      this.#trim();
    });
  }

  stop(): void {
    this.#timer?.cancel();
  }
}

/** Consecutive blocks get consecutive ids, so they do not collide. */
function idOf(file: LogFile, block: number): number {
  return (Math.imul(file.number, 0x9e3779b1) + block) & 0x3fffffff;
}
