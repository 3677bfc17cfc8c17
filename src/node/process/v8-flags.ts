// V8 flags for compilation and garbage collection. Only Cairn's commands set them, at startup; a program that embeds
// Cairn keeps its own flags.
//
// V8 rejects a code cache that was made with other flags, also that of Node's own modules. So code is loaded first, with
// the default flags, and ours are set afterwards.
import { createRequire } from "node:module";
import { setFlagsFromString } from "node:v8";
import { AMPLE_MEMORY_BYTES } from "./dead-buffers.ts";
import { mapLargeBuffers } from "./large-buffers.ts";

/**
 * Flags that only work on Node's command line. The shell preambles of bin/etcd and bin/cairn repeat them, and the
 * executable has them built in. Without them the young generation keeps doubling, and each helper thread keeps the
 * memory of its largest compilation.
 */
export const START_FLAGS: readonly string[] = [
  "--max-semi-space-size=8",
  // Each of V8's helper threads gets a heap of its own from glibc, which keeps the size of its largest compilation.
  "--v8-pool-size=1",
];

export const ENGINE_FLAGS: readonly string[] = [
  // Waking the helper thread that frees dead buffers after each collection often preempts the main thread.
  "--no-concurrent-array-buffer-sweeping",
  // The heap itself is small and long-lived, because the key index is in typed arrays. Yet V8 marks the whole heap
  // again after every few megabytes of network buffers. This flag delays marking until the heap has tripled.
  "--heap-growing-percent=200",
];

/** Below this memory limit, the garbage of a heap that may triple does not fit beside a full memory quota. */
const SMALL_MEMORY_BYTES = 512 << 20;
const SMALL_MEMORY_FLAG = "--heap-growing-percent=30";
/** Below this one, the young generation keeps the size that it has at the start, instead of growing to 16 MiB. */
const TINY_MEMORY_BYTES = 256 << 20;
const TINY_MEMORY_FLAG = "--semi-space-growth-factor=1";

/** Must be called at startup, when the code is loaded and before the data is. */
export function tuneEngine(memoryLimitBytes: number = Number.POSITIVE_INFINITY): void {
  // Node would load these two at the first listen(), and then have to compile them.
  createRequire(import.meta.url)("node:cluster");
  createRequire(import.meta.url)("node:dns");
  for (const flag of ENGINE_FLAGS) setFlagsFromString(flag);
  if (memoryLimitBytes < AMPLE_MEMORY_BYTES) mapLargeBuffers();
  if (memoryLimitBytes < SMALL_MEMORY_BYTES) setFlagsFromString(SMALL_MEMORY_FLAG);
  if (memoryLimitBytes < TINY_MEMORY_BYTES) setFlagsFromString(TINY_MEMORY_FLAG);
}
