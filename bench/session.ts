// Starts a new server or cluster for one workload, and generates load with etcd's `benchmark` tool or our closed-loop
// clients. Cairn and etcd must get exactly the same calls.
import { cpSync, writeFileSync } from "node:fs";
import type { Certificates } from "../test/framework/certificates.ts";
import { Cluster } from "../test/framework/cluster.ts";
import { closedLoop, fixedCount, type LoopOptions } from "../test/framework/load/closed-loop.ts";
import type { Target } from "../test/framework/load/connection.ts";
import { keyOf, paths, txnPut } from "../test/framework/load/requests.ts";
import { makeRunDir, removeRunDir } from "../test/framework/paths.ts";
import { peer } from "../test/framework/peers/go-programs.ts";
import { mustRun, tail } from "../test/framework/process/command.ts";
import { cpuMs, memoryMb } from "../test/framework/process/process-usage.ts";
import { readTls, type Server, type ServerCommand } from "../test/framework/server.ts";
import { measureRoundTrip, startRelay } from "./relay.ts";

/** The results of one run, by metric. */
export type Measures = Record<string, number>;

/** Calls per second, latencies in ms, CPU time per call in µs, and memory in MiB. */
export type LoadMeasures = Record<"rate" | "p50" | "p99" | "cpu" | "rss" | "unreclaimable", number>;

/** `RssAnon` of each sampled member, `seconds` after the start of the measurement. */
export type MemorySample = { readonly seconds: number; readonly mib: readonly number[] };

/** The samples of one run, as `--json` lists them. */
export interface MemorySeries {
  readonly workload: string;
  readonly side: "ours" | "peer";
  readonly pair: number;
  readonly samples: readonly MemorySample[];
}

export interface Session {
  /** The only member, or the first of the cluster. */
  readonly server: Server;
  readonly cluster: Cluster;
  /** The address of `server` for our own generator. */
  readonly target: Target;
  /** The addresses of all members. */
  readonly targets: readonly Target[];
  readonly quick: boolean;
  /** How long a day is measured, if not for its default time. */
  readonly seconds?: number | undefined;
  readonly log: (text: string) => void;
  /** Filled by workloads that follow memory over time. */
  readonly memory: MemorySample[];
  /** False if the members share the CPUs with other clusters, or have a CPU limit. */
  readonly hasSpareCpu: boolean;
  /** Called between the fill and the warm-up. With `--together`, it waits for the other clusters. */
  readonly ready: () => Promise<void>;
}

/** Starts one member for each command. */
export async function withSession<T>(
  commands: readonly ServerCommand[],
  options: {
    readonly tls?: Certificates;
    /** The round trip that is added between the members. */
    readonly roundTripMs?: number | undefined;
    /** The path prefix of the files to which the members' output and last metrics are copied. */
    readonly logPrefix?: string | undefined;
    readonly quick: boolean;
    readonly seconds?: number | undefined;
    readonly log: (text: string) => void;
    readonly ready?: Session["ready"] | undefined;
  },
  body: (session: Session) => Promise<T>,
): Promise<T> {
  const dir = makeRunDir(`bench-${commands[0]!.label}`);
  // If HTTP and gRPC share a TLS port, etcd serves gRPC through Go's slower HTTP server, and warns against that in
  // production (server/embed/serve.go of etcd 3.7.4).
  const tls =
    options.tls === undefined ? {} : { tls: options.tls, peerTls: () => options.tls!, hasHttpPort: true };
  // The quota is enough for a million keys. The log level suppresses lines that only one of the two servers would
  // write.
  const extra = ["--quota-backend-bytes", `${8 * 1024 ** 3}`];
  const relay = options.roundTripMs === undefined ? undefined : await startRelay(options.roundTripMs);
  if (relay !== undefined) options.log(`a round trip takes ${(await measureRoundTrip(relay)).toFixed(2)} ms`);
  const distance = relay === undefined ? {} : { peerProxy: relay.forward };
  const cluster = await Cluster.start(dir, commands, { extra, logLevel: "error", ...tls, ...distance });
  const { server } = cluster.members[0]!;
  const secure = options.tls === undefined ? {} : { tls: readTls(options.tls) };
  const targets = cluster.members.map((member) => ({
    host: "127.0.0.1",
    port: member.server.clientPort,
    ...secure,
  }));
  try {
    const result = await body({
      server,
      cluster,
      target: targets[0]!,
      targets,
      quick: options.quick,
      seconds: options.seconds,
      log: options.log,
      memory: [],
      hasSpareCpu: options.ready === undefined,
      ready: options.ready ?? (async () => undefined),
    });
    // A member that has exited would be measured as using nothing.
    for (const { name, server } of cluster.members)
      if (server.pid !== 0 && !server.running) throw new Error(`${name} has exited:\n${tail(server.log())}`);
    return result;
  } finally {
    if (options.logPrefix !== undefined) {
      for (const { name, server } of cluster.members)
        writeFileSync(`${options.logPrefix}-${name}.metrics`, await server.httpText("/metrics"));
      for (const { name, server } of cluster.members) {
        // Node writes its profiles only at a clean exit.
        await server.stop();
        cpSync(server.logFile, `${options.logPrefix}-${name}.log`);
      }
    }
    await cluster.stop();
    relay?.stop();
    removeRunDir(dir);
  }
}

/**
 * Runs etcd's load tool: first a short warm-up, then the measured run. The results come from the tool's first summary;
 * `secondP99` names the metric for the p99 of its second summary.
 */
export async function etcdBenchmark(
  session: Session,
  args: readonly string[],
  total: number,
  { totalFlag = "total", secondP99 }: { readonly totalFlag?: string; readonly secondP99?: string } = {},
): Promise<Measures> {
  // The tool does not print a p99 for fewer than 160 requests.
  const count = Math.max(Math.min(total, 160), session.quick ? Math.ceil(total / 5) : total);
  const run = async (requests: number): Promise<string> =>
    mustRun(
      [
        await peer("benchmark"),
        ...args,
        ...session.cluster.clientFlags,
        "--precise",
        `--${totalFlag}=${requests}`,
      ],
      { timeoutMs: 300_000 },
    );
  await run(Math.ceil(count / 4));
  const before = usedCpu(session);
  const report = await run(count);
  const cpu = usedCpu(session) - before;
  // The tool exits with 0 when requests fail, and leaves them out of its percentiles.
  if (report.includes("Error distribution"))
    throw new Error(`benchmark ${args.join(" ")} had errors:\n${report}`);
  const measurement = (pattern: RegExp): number => {
    const found = pattern.exec(report);
    if (found === null) throw new Error(`benchmark ${args.join(" ")} printed no ${pattern}:\n${report}`);
    return Number(found[1]);
  };
  return {
    rate: measurement(/Requests\/sec:\s+([\d.e+-]+)/),
    p50: measurement(/50% in ([\d.e+-]+) secs/) * 1000,
    p99: measurement(/99% in ([\d.e+-]+) secs/) * 1000,
    ...(secondP99 === undefined
      ? {}
      : { [secondP99]: measurement(/99% in .*99% in ([\d.e+-]+) secs/s) * 1000 }),
    cpu: (cpu * 1000) / count,
    ...memoryOf(session.server),
  };
}

/**
 * The peak resident memory, and the current memory that the kernel cannot reclaim. Only the second is the same measure
 * for both servers: the first includes the data that etcd maps, but not the data that Cairn reads from the page cache.
 */
export function memoryOf({ pid }: Server): Record<"rss" | "unreclaimable", number> {
  return { rss: memoryMb(pid, "VmHWM"), unreclaimable: memoryMb(pid, "RssAnon") };
}

/** CPU milliseconds of all members together. */
export function usedCpu({ cluster }: Session): number {
  return cluster.members.reduce((all, { server }) => all + cpuMs(server.pid), 0);
}

/**
 * Runs our closed-loop load generator. The CPU time per call is divided by `share`, such as the number of keys listed.
 */
export async function ownLoad(
  session: Session,
  options: Omit<LoopOptions, "targets" | "warmMs" | "runMs"> & { readonly runMs?: number },
  share = 1,
): Promise<LoadMeasures> {
  let before = 0;
  let cpu = 0;
  const result = await closedLoop({
    runMs: session.quick ? 1_000 : 4_000,
    ...options,
    targets: session.targets,
    warmMs: session.quick ? 500 : 2_000,
    onStart: () => {
      before = usedCpu(session);
    },
    onStop: () => {
      cpu = usedCpu(session) - before;
    },
  });
  return {
    rate: result.operations / result.seconds,
    p50: result.latency.quantile(0.5),
    p99: result.latency.quantile(0.99),
    cpu: (cpu * 1000) / result.operations / share,
    ...memoryOf(session.server),
  };
}

/**
 * Creates `count` keys as kube-apiserver does, one per transaction. Larger transactions would inflate etcd's memory,
 * because it keeps its last 5,000 entries there.
 */
export async function fill(session: Session, count: number, valueBytes: number, firstKey = 0): Promise<void> {
  const value = Buffer.alloc(valueBytes, "v");
  await fixedCount({
    targets: [session.target],
    connections: 20,
    clients: 500,
    path: paths.txn,
    request: (n) => txnPut(keyOf(firstKey + n), value, 0),
    count,
    onProgress: (done) => {
      if (done % 100_000 === 0) session.log(`${done / 1000}k keys of ${count / 1000}k`);
    },
  });
}
