// Collects dead buffers where their memory is needed. V8 lets about 64 MiB of them pile up, because the heap itself hardly
// grows. Only Cairn's commands use this: it changes a flag of the whole process.
import { getHeapStatistics, setFlagsFromString } from "node:v8";
import { runInNewContext } from "node:vm";
import { BASE_BYTES } from "../../base/held-memory.ts";

const COLLECT_BYTES = 1 << 20;
/** With this much memory, a member has room for all that V8 and the C library let pile up. */
export const AMPLE_MEMORY_BYTES: number = 1024 << 20;
/** A member's buffers, which include its index, may take this share of what BASE_BYTES leaves before they are collected. */
const BUFFERS_SHARE = 0.75;
/** If more than that is alive, they may still grow by this much between two collections. */
const STEP_BYTES = 8 << 20;
const CHECK_MILLIS = 1;

/** What the collectors need of the process. */
export type Heap = {
  now(): number;
  /** The bytes of all buffers, dead or alive. */
  bufferBytes(): number;
  collect(type: "minor" | "major"): void;
};

function v8Heap(): Heap {
  let gc: NodeJS.GCFunction | undefined;
  return {
    now: () => performance.now(),
    bufferBytes: () => getHeapStatistics().external_memory,
    collect: (type) => {
      if (gc === undefined) setFlagsFromString("--expose-gc");
      gc ??= runInNewContext("gc") as NodeJS.GCFunction;
      gc({ type });
    },
  };
}

/** For a command that streams a large file. Returns a function to call with the size of each part that is no longer needed. */
export function deadBufferCollector(): (bytes: number) => void {
  const heap = v8Heap();
  let dead = 0;
  return (bytes) => {
    dead += bytes;
    if (dead < COLLECT_BYTES) return;
    dead = 0;
    heap.collect("minor");
  };
}

/** For a member. Returns a function to call after each turn, which collects only near the memory limit. */
export function memberBufferCollector(
  memory: { readonly limitBytes: number },
  heap: Heap = v8Heap(),
): () => void {
  let checkedAt = 0;
  /** The least bytes since the last major collection. */
  let lowBytes = 0;
  return () => {
    if (memory.limitBytes >= AMPLE_MEMORY_BYTES || heap.now() - checkedAt < CHECK_MILLIS) return;
    const bytes = heap.bufferBytes();
    lowBytes = Math.min(lowBytes, bytes);
    const bytesMax = Math.max(BUFFERS_SHARE * (memory.limitBytes - BASE_BYTES), lowBytes + STEP_BYTES);
    if (bytes > bytesMax) {
      // A minor collection takes a twentieth of the time, but frees only the buffers that have lived briefly.
      heap.collect("minor");
      if (heap.bufferBytes() > bytesMax - STEP_BYTES / 2) {
        heap.collect("major");
        lowBytes = heap.bufferBytes();
      }
    }
    checkedAt = heap.now();
  };
}
