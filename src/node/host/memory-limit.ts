// How much memory this process may use: its container's limit, or the host's memory.
import { totalmem } from "node:os";
import { cgroupDirectory, cgroupMemoryLimit } from "./load.ts";

/**
 * In bytes. Node's own figure is only a fallback: it misses the limit of a parent cgroup, such as a systemd slice, and
 * includes the soft limit of cgroup v1, which a process may exceed.
 */
export function memoryLimit(): number {
  const limit = memoryLimitOf("self") || process.constrainedMemory();
  return limit > 0 ? Math.min(limit, totalmem()) : totalmem();
}

/** The limit of a process's cgroup, in bytes. Without one, it is undefined or impossibly large. */
export function memoryLimitOf(pid: number | "self"): number | undefined {
  const directory = cgroupDirectory(pid, "memory");
  return directory === undefined ? undefined : cgroupMemoryLimit(directory);
}
