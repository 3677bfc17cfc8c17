// How much memory this process may use: its cgroup's limit, or the host's memory.
import { totalmem } from "node:os";
import { getHeapStatistics } from "node:v8";
import type { ProcessMemory } from "../../core/apply/memory-quota.ts";
import { Cgroup } from "./cgroup.ts";

let memory: { limitBytes: number; readonly heapLimitBytes: number } | undefined;

/**
 * Reads the limit again, and keeps the last one if that fails. All calls return the same object, so everything that holds
 * it sees the new limit.
 */
export function readProcessMemory(): ProcessMemory {
  // Node's own figure misses the limit of a parent, and includes the soft limit of cgroup v1, which may be exceeded.
  const limit = new Cgroup("self").memoryLimit() ?? memory?.limitBytes ?? process.constrainedMemory();
  const limitBytes = Math.min(...[limit, totalmem()].filter((bytes) => bytes > 0), Number.MAX_SAFE_INTEGER);
  memory ??= { limitBytes, heapLimitBytes: getHeapStatistics().heap_size_limit };
  memory.limitBytes = limitBytes;
  return memory;
}
