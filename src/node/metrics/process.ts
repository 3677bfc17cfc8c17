// Metrics of the process, the runtime and the operating system, read at each scrape. Metrics with Go's names
// have the value of the closest equivalent in Node, or 0 if there is none.

import { subscribe, unsubscribe } from "node:diagnostics_channel";
import { readdirSync } from "node:fs";
import { availableParallelism } from "node:os";
import { PerformanceObserver } from "node:perf_hooks";
import { getHeapStatistics } from "node:v8";
import type { Worker } from "node:worker_threads";
import { Metronome } from "../../ports/metronome.ts";
import { nodeClock } from "../clock.ts";
import { unlessRefused } from "../host/unless-refused.ts";
import { readText } from "../read-text.ts";
import { GO_GC_SECONDS, GO_METRICS, PROCESS_METRICS, PROXY_METRICS } from "./catalog.ts";
import { registerEventLoop } from "./event-loop.ts";
import { formatFloat } from "./format.ts";
import type { MetricsRegistry } from "./registry.ts";

/** Number of recent garbage collection pauses kept for the quantiles. */
const GC_PAUSES_MAX = 512;

export type ProcessMetrics = {
  /** Call these before and after each response to a scrape. */
  scrapeStarted(): void;
  scrapeEnded(): void;
  /** Called when the server starts to serve clients. Discards earlier event loop stalls, which delayed no client. */
  serving(): void;
  /** Pass it to the clock that serves requests, so that blocks of the event loop are measured turn by turn. */
  readonly turnEnded: () => void;
  stop(): void;
};

export function registerProcessMetrics(
  metrics: MetricsRegistry,
  metronome: Metronome = new Metronome(nodeClock()),
): ProcessMetrics {
  metrics.declare(PROCESS_METRICS.filter((one) => (one.labels ?? []).length === 0));
  metrics.declare(GO_METRICS);
  metrics.declare(PROXY_METRICS);
  const observe = observer(metrics);
  registerOs(observe);
  registerGo(observe);
  metrics.gauge("go_info", "", { version: `node${process.versions.node}` }).set(1);
  const stopCollections = registerCollections(metrics);
  const stopWorkers = registerWorkers(metrics);
  const loop = registerEventLoop(metrics, metronome);
  const inFlight = metrics.gauge("promhttp_metric_handler_requests_in_flight", "");
  const scrapes = ["200", "500", "503"].map((code) =>
    metrics.counter("promhttp_metric_handler_requests_total", scrapeHelp(), { code }),
  );
  return {
    scrapeStarted: () => inFlight.set(1),
    scrapeEnded: () => {
      inFlight.set(0);
      scrapes[0]!.add(1);
    },
    turnEnded: loop.turnEnded,
    serving: () => loop.reset(),
    stop: () => {
      stopCollections();
      stopWorkers();
      loop.stop();
    },
  };
}

function scrapeHelp(): string {
  return PROCESS_METRICS.find((one) => one.name === "promhttp_metric_handler_requests_total")?.help ?? "";
}

type Observe = (name: string, read: () => number) => void;

/** Returns a function that replaces a declared metric with one whose value is read at each scrape. */
function observer(metrics: MetricsRegistry): Observe {
  const kinds = new Map([...PROCESS_METRICS, ...GO_METRICS].map((one) => [one.name, one.type]));
  return (name, read) => {
    metrics.observed(kinds.get(name) === "counter" ? "counter" : "gauge", name, "", read);
  };
}

function registerOs(observe: Observe): void {
  const limits = readLimits();
  const started = Date.now() / 1000 - process.uptime();
  observe("process_cpu_seconds_total", () => {
    const used = unlessRefused(process.cpuUsage) ?? { user: 0, system: 0 };
    return (used.user + used.system) / 1e6;
  });
  observe("process_resident_memory_bytes", () => unlessRefused(process.memoryUsage.rss) ?? 0);
  observe("process_virtual_memory_bytes", () => statusBytes("VmSize"));
  observe("process_virtual_memory_max_bytes", () => limits.addressBytes);
  observe("process_start_time_seconds", () => started);
  observe("process_open_fds", openFiles);
  observe("process_max_fds", () => limits.openFiles);
  observe("os_fd_used", openFiles);
  observe("os_fd_limit", () => limits.openFiles);
  observe("process_network_receive_bytes_total", () => networkBytes(0));
  observe("process_network_transmit_bytes_total", () => networkBytes(8));
}

/** All JavaScript runs on one thread, which counts as one goroutine. V8's heap is reported as Go's heap. */
function registerGo(observe: Observe): void {
  const external = (): number => memoryUsage().external;
  observe("go_goroutines", () => 1);
  observe("go_threads", threads);
  observe("go_sched_gomaxprocs_threads", () => availableParallelism());
  observe("go_gc_gogc_percent", () => 100);
  observe("go_gc_gomemlimit_bytes", () => getHeapStatistics().heap_size_limit);
  observe("go_memstats_alloc_bytes", () => getHeapStatistics().used_heap_size);
  observe("go_memstats_heap_alloc_bytes", () => getHeapStatistics().used_heap_size);
  observe("go_memstats_heap_inuse_bytes", () => getHeapStatistics().total_physical_size);
  observe("go_memstats_heap_idle_bytes", () => {
    const heap = getHeapStatistics();
    return Math.max(0, heap.total_heap_size - heap.total_physical_size);
  });
  observe("go_memstats_heap_sys_bytes", () => getHeapStatistics().total_heap_size);
  observe("go_memstats_other_sys_bytes", external);
  observe("go_memstats_sys_bytes", () => getHeapStatistics().total_heap_size + external());
  observe("go_memstats_next_gc_bytes", () => getHeapStatistics().heap_size_limit);
}

/** In bytes. All are 0 if /proc cannot be read, because Node then reports none of them. */
export function memoryUsage(): Pick<NodeJS.MemoryUsage, "rss" | "external" | "arrayBuffers"> {
  return unlessRefused(process.memoryUsage) ?? { rss: 0, external: 0, arrayBuffers: 0 };
}

function openFiles(): number {
  return unlessRefused(() => readdirSync("/proc/self/fd").length) ?? 0;
}

/** The process's limit of open files. */
export function fileDescriptorLimit(): number {
  return readLimits().openFiles;
}

function readLimits(): { openFiles: number; addressBytes: number } {
  const text = readText("/proc/self/limits");
  const soft = (name: string): number => {
    const value = new RegExp(`^${name}\\s+(\\S+)`, "m").exec(text)?.[1];
    // Go prints an unlimited value, 2^64-1, as the nearest double.
    return value === undefined ? 0 : value === "unlimited" ? 2 ** 64 : Number(value);
  };
  return { openFiles: soft("Max open files"), addressBytes: soft("Max address space") };
}

/** A size from /proc/self/status, or 0 if the system has no such file. */
export function statusBytes(name: string): number {
  const value = new RegExp(`^${name}:\\s+(\\d+) kB`, "m").exec(readText("/proc/self/status"))?.[1];
  return value === undefined ? 0 : Number(value) * 1024;
}

function threads(): number {
  return Number(/^Threads:\s+(\d+)/m.exec(readText("/proc/self/status"))?.[1] ?? 1);
}

/**
 * Sums a byte counter over all visible network interfaces, like Go's client. Column 0 is bytes received, column 8 bytes
 * sent.
 */
function networkBytes(column: number): number {
  let bytes = 0;
  for (const line of readText("/proc/self/net/dev").split("\n").slice(2)) {
    const numbers = line
      .slice(line.indexOf(":") + 1)
      .trim()
      .split(/\s+/);
    if (line.includes(":")) bytes += Number(numbers[column] ?? 0);
  }
  return bytes;
}

/** Counts the worker threads that start from now on. Returns a function that stops counting. */
function registerWorkers(metrics: MetricsRegistry): () => void {
  const running = metrics.gauge(
    "cairn_worker_threads",
    "Threads that check passwords, hash a snapshot or flush the log.",
  );
  const started = (message: unknown): void => {
    running.add(1);
    (message as { worker: Worker }).worker.once("exit", () => running.add(-1));
  };
  subscribe("worker_threads", started);
  return () => unsubscribe("worker_threads", started);
}

/** Exports garbage collection pauses as Go's summary metric. Returns a function that stops the measurement. */
function registerCollections(metrics: MetricsRegistry): () => void {
  const pauses: number[] = [];
  let at = 0;
  let sum = 0;
  let count = 0;
  const watcher = new PerformanceObserver((list) => {
    for (const entry of list.getEntries()) {
      const seconds = entry.duration / 1000;
      pauses[at] = seconds;
      at = (at + 1) % GC_PAUSES_MAX;
      sum += seconds;
      count++;
    }
  });
  watcher.observe({ entryTypes: ["gc"] });
  metrics.rendered(GO_GC_SECONDS, () => {
    const sorted = pauses.toSorted((a, b) => a - b);
    let lines = "";
    for (const quantile of [0, 0.25, 0.5, 0.75, 1]) {
      const value = sorted[Math.round(quantile * (sorted.length - 1))] ?? 0;
      lines += `go_gc_duration_seconds{quantile="${quantile}"} ${formatFloat(value)}\n`;
    }
    return `${lines}go_gc_duration_seconds_sum ${formatFloat(sum)}\ngo_gc_duration_seconds_count ${count}\n`;
  });
  return () => watcher.disconnect();
}
