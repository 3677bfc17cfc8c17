// A Go program that crashes prints its stacks and leaves no core dump. Node leaves one, with values, passwords and TLS
// keys, wherever the host collects them.
import { writeFileSync } from "node:fs";

/** Linux then dumps only the registers. To debug a crash, write 0x33 to the same file of the running process. */
export function keepMemoryOutOfCores(): void {
  try {
    writeFileSync("/proc/self/coredump_filter", "0", { flag: "r+" });
  } catch {
    // /proc is not mounted or is read-only.
  }
}
