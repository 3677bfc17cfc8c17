// How much memory this process may use: its container's limit, or the host's memory.
import { totalmem } from "node:os";
import { cgroupDirectory, cgroupMemoryLimit } from "./load.ts";

/**
 * In bytes. Node's own figure is only a fallback: it misses the limit of a parent cgroup, such as a systemd slice, and
 * includes the soft limit of cgroup v1, which a process may exceed.
 */
export function memoryLimit(): number {
  const directory = cgroupDirectory("self", "memory");
  const limit = (directory && cgroupMemoryLimit(directory)) || process.constrainedMemory();
  return limit > 0 ? Math.min(limit, totalmem()) : totalmem();
}
