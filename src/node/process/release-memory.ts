// Returns unused memory to the system at regular intervals, as Go's runtime does for etcd (decision 360). V8 collects
// only when its heap grows, and glibc returns only the end of its own, so both would keep what a burst has left behind.
// Only Cairn's commands do this: a program that embeds Cairn manages its own process.
import { createRequire, isBuiltin } from "node:module";
import { getHeapStatistics, setFlagsFromString } from "node:v8";
import { runInNewContext } from "node:vm";

/**
 * The interval is random, so that the members of a cluster do not pause together. It ends before the 100 s after which
 * V8 may start a collection of its own.
 */
const INTERVAL_MILLIS = 60_000;
const JITTER_MILLIS = 25_000;
/** The time that a collection gets to finish. What a slower one frees is returned in the next round. */
const COLLECTION_MILLIS = 3_000;
/** A larger heap takes longer to mark, so its times are longer in proportion. */
const USUAL_HEAP_BYTES = 128 << 20;

/** With these flags, a minor collection starts the marking for a full one, which also unmaps the heap's free pages. */
export const COLLECTION_FLAGS: readonly string[] = ["--stress-incremental-marking", "--optimize-for-size"];

/** Node has node:sqlite since 22.13. */
export const CAN_TRIM: boolean =
  process.platform === "linux" && ["x64", "arm64"].includes(process.arch) && isBuiltin("node:sqlite");

const heapBytes = (): number => getHeapStatistics().used_heap_size;

/** Runs until the process exits, and does not keep it alive. */
export function releaseMemoryRegularly(memory = { heapBytes, startCollection, trimAllocator }): void {
  const scale = Math.max(1, memory.heapBytes() / USUAL_HEAP_BYTES);
  const after = (millis: number, action: () => void): void => void setTimeout(action, scale * millis).unref();
  after(INTERVAL_MILLIS + Math.random() * JITTER_MILLIS, () => {
    memory.startCollection();
    after(COLLECTION_MILLIS, () => {
      memory.trimAllocator();
      releaseMemoryRegularly(memory);
    });
  });
}

let gc: ((options: { type: "minor" }) => void) | undefined;

/**
 * Starts a full garbage collection, and returns at once. V8 marks the heap in the background, whereas a plain `gc()`
 * would block the thread for all of that time.
 */
export function startCollection(): void {
  gc ??= withFlags(["--expose-gc"], () => runInNewContext("globalThis.gc"));
  withFlags(COLLECTION_FLAGS, () => gc?.({ type: "minor" }));
}

function withFlags<T>(wanted: readonly string[], action: () => T): T {
  const flags = wanted.filter((flag) => !process.execArgv.includes(flag));
  for (const flag of flags) setFlagsFromString(flag);
  try {
    return action();
  } finally {
    for (const flag of flags) setFlagsFromString(flag.replace("--", "--no-"));
  }
}

/** The project has the types of Node 20, which do not declare node:sqlite. */
type Database = { loadExtension(library: string, entryPoint: string): void; close(): void };

/**
 * Calls malloc_trim(3), which returns the free pages inside glibc's heaps. Does nothing where that is not possible, as
 * with musl or under Node's permission model.
 *
 * Node has no binding for the function, but its SQLite can call a named function of a library as the entry point of an
 * extension. malloc_trim takes the first argument, a pointer, as the number of bytes to keep at the end of the heap, and
 * never dereferences it. The calling conventions of x64 and arm64 let it ignore the other two.
 */
export function trimAllocator(): void {
  if (!CAN_TRIM) return;
  let database: Database | undefined;
  try {
    const { DatabaseSync } = withoutWarnings(() => createRequire(import.meta.url)("node:sqlite"));
    database = new DatabaseSync(":memory:", { allowExtension: true }) as Database;
    // The dynamic linker finds this name among the libraries that are already loaded.
    database.loadExtension("libc.so.6", "malloc_trim");
  } catch {
    // Success also ends here: malloc_trim then returns 1, which is SQLite's code for an error.
  } finally {
    database?.close();
  }
}

/** Before 24.15, Node warns that node:sqlite is experimental, with a line that is not in the format of the log. */
function withoutWarnings<T>(action: () => T): T {
  const { emitWarning } = process;
  process.emitWarning = () => {};
  try {
    return action();
  } finally {
    process.emitWarning = emitWarning;
  }
}
