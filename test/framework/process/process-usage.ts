// CPU time, memory and writes of a server's process tree, read from /proc. Linux only.
import { readdirSync, readFileSync } from "node:fs";

/** Linux reports CPU time to programs in hundredths of a second, whatever the kernel's tick is. */
const tickMs = 10;

/** CPU time of the process tree in milliseconds, user and system. */
export function cpuMs(pid: number): number {
  let ticks = 0;
  for (const one of processTree(pid)) {
    const fields = statFields(one);
    if (fields !== undefined) ticks += Number(fields[11]) + Number(fields[12]);
  }
  return ticks * tickMs;
}

type MemoryKind = "VmRSS" | "VmHWM" | "RssAnon";

/** Resident memory in MiB: current, peak, or the part that the kernel cannot reclaim without swap. */
export function memoryMb(pid: number, kind: MemoryKind): number {
  return memoryReader(pid, kind)();
}

/** As `memoryMb`, for frequent samples: the search for descendants, which reads all of /proc, is made only once. */
export function memoryReader(pid: number, kind: MemoryKind): () => number {
  const files = processTree(pid).map((one) => `/proc/${one}/status`);
  return () => sumOf(kind, files) / 1024;
}

/** `write_bytes` in MiB: the pages that the processes dirtied, which may exceed what is written to the device. */
export function writtenMb(pid: number): number {
  return (
    sumOf(
      "write_bytes",
      processTree(pid).map((one) => `/proc/${one}/io`),
    ) /
    1024 ** 2
  );
}

/** System calls that read or write a file, socket or pipe. Linux does not count the others, such as epoll and fsync. */
export function readsAndWrites(pid: number): number {
  const files = processTree(pid).map((one) => `/proc/${one}/io`);
  return sumOf("syscr", files) + sumOf("syscw", files);
}

/** Context switches of all live threads, voluntary or not. */
export function contextSwitches(pid: number): number {
  const files = threadStatusFiles(pid);
  return sumOf("voluntary_ctxt_switches", files) + sumOf("nonvoluntary_ctxt_switches", files);
}

/** How often the live threads went to sleep, and so had to be woken. */
export function wakeUps(pid: number): number {
  return sumOf("voluntary_ctxt_switches", threadStatusFiles(pid));
}

function threadStatusFiles(pid: number): string[] {
  return processTree(pid).flatMap((one) =>
    readdirSync(`/proc/${one}/task`).map((thread) => `/proc/${one}/task/${thread}/status`),
  );
}

function sumOf(field: string, files: readonly string[]): number {
  const line = new RegExp(`^${field}:\\s+(\\d+)`, "m");
  return files.reduce((all, file) => all + Number(line.exec(read(file))?.[1] ?? 0), 0);
}

/** The process, followed by its descendants. */
export function processTree(root: number): number[] {
  const children = new Map<number, number[]>();
  for (const name of readdirSync("/proc")) {
    if (!/^\d+$/.test(name)) continue;
    const parent = Number(statFields(Number(name))?.[1] ?? -1);
    children.set(parent, [...(children.get(parent) ?? []), Number(name)]);
  }
  const found = [root];
  for (let i = 0; i < found.length; i++) found.push(...(children.get(found[i]!) ?? []));
  return found;
}

/** Returns the fields of /proc/PID/stat that follow the command name. The name itself may contain spaces. */
function statFields(pid: number): string[] | undefined {
  const text = read(`/proc/${pid}/stat`);
  return text === "" ? undefined : text.slice(text.lastIndexOf(")") + 2).split(" ");
}

function read(path: string): string {
  try {
    return readFileSync(path, "utf8");
  } catch {
    return ""; // The process has exited.
  }
}
