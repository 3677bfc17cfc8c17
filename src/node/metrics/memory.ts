// Divides the memory of the process into parts that add up to its private resident size. Node reports the allocated
// size of buffers, not the resident size, so the remainder is too low by the pages of buffers that were never written.
// Node's figure for external memory is not a part: it includes Node's own source text, which is in the executable's pages.
import { getHeapSpaceStatistics } from "node:v8";
import { byteOrder, formatFloat } from "./format.ts";
import { memoryUsage, statusBytes } from "./process.ts";
import type { MetricDefinition, MetricsRegistry } from "./registry.ts";

const MEMORY: MetricDefinition = {
  name: "cairn_memory_bytes",
  type: "gauge",
  help: "Private resident memory of the process, by the part that holds it.",
  labels: ["part"],
};

/** Bytes by the name of the part. */
type Parts = Readonly<Record<string, number>>;

/** What the operating system and Node report, in bytes. */
export type MemoryReading = {
  readonly resident: number;
  readonly arrayBuffers: number;
  readonly spaces: readonly { readonly space_name: string; readonly physical_space_size: number }[];
};

/** `buffers` returns the sizes of the typed arrays whose owners are known. */
export function registerMemoryParts(metrics: MetricsRegistry, buffers: () => Parts): void {
  metrics.rendered(MEMORY, () =>
    Object.entries(memoryParts(readMemory(), buffers()))
      .sort(([a], [b]) => byteOrder(a, b))
      .map(([part, bytes]) => `${MEMORY.name}{part="${part}"} ${formatFloat(bytes)}\n`)
      .join(""),
  );
}

/** Only Linux tells private memory from mapped files, such as the executable. Elsewhere both are counted. */
function readMemory(): MemoryReading {
  const { rss, arrayBuffers } = memoryUsage();
  return {
    resident: statusBytes("RssAnon") || rss,
    arrayBuffers,
    spaces: getHeapSpaceStatistics(),
  };
}

/** No part is negative, so the sum exceeds `resident` if much of the memory is swapped out or was never written. */
export function memoryParts({ resident, arrayBuffers, spaces }: MemoryReading, buffers: Parts): Parts {
  const parts = {
    ...buffers,
    other_buffers: Math.max(0, arrayBuffers - sum(buffers)),
    heap_young: 0,
    heap_old: 0,
    heap_code: 0,
    heap_large: 0,
  };
  for (const space of spaces) parts[partOfSpace(space.space_name)] += space.physical_space_size;
  return { ...parts, native: Math.max(0, resident - sum(parts)) };
}

function partOfSpace(name: string): `heap_${"young" | "old" | "code" | "large"}` {
  if (name.startsWith("new_")) return "heap_young";
  // Recent versions of V8 keep bytecode in the trusted spaces.
  if (name.startsWith("code_") || name.startsWith("trusted_")) return "heap_code";
  return name === "large_object_space" ? "heap_large" : "heap_old";
}

function sum(parts: Parts): number {
  return Object.values(parts).reduce((total, bytes) => total + bytes, 0);
}
