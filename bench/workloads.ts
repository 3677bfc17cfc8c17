// The workloads of the benchmark, their metrics, and whether higher or lower values are better. Every workload gets a
// new server. Names with "own" or "day" use our generators, the others etcd's `benchmark` tool.

import { keyOf, keyPrefix, keyPrefixEnd, paths, put, range } from "../test/framework/load/requests.ts";
import type { ServerCommand } from "../test/framework/server.ts";
import { catchUp, failover } from "./cluster.ts";
import { curve, day } from "./day.ts";
import { distantFollower } from "./distant-follower.ts";
import { keepAliveStreams } from "./keepalive.ts";
import { kubernetesWrites } from "./kubernetes-writes.ts";
import { million } from "./million.ts";
import { idle, idleBurst, smallDayBurst } from "./quiet.ts";
import { etcdBenchmark, fill, type Measures, ownLoad, type Session } from "./session.ts";
import { smallDayWithTenth } from "./tenth.ts";
import { fanOut, watchLatency } from "./watch.ts";

export interface Metric {
  readonly unit: string;
  readonly lessIsBetter: boolean;
}

export const metrics: Readonly<Record<string, Metric>> = {
  rate: { unit: "op/s", lessIsBetter: false },
  p50: { unit: "ms", lessIsBetter: true },
  p99: { unit: "ms", lessIsBetter: true },
  cpu: { unit: "µs of server CPU/op", lessIsBetter: true },
  rss: { unit: "MiB", lessIsBetter: true },
  writeP50: { unit: "ms", lessIsBetter: true },
  writeP99: { unit: "ms", lessIsBetter: true },
  writeP999: { unit: "ms", lessIsBetter: true },
  writeMax: { unit: "ms", lessIsBetter: true },
  readP50: { unit: "ms", lessIsBetter: true },
  readP99: { unit: "ms", lessIsBetter: true },
  unreclaimable: { unit: "MiB", lessIsBetter: true },
  steady: { unit: "MiB", lessIsBetter: true },
  before: { unit: "MiB", lessIsBetter: true },
  peak: { unit: "MiB", lessIsBetter: true },
  after: { unit: "MiB", lessIsBetter: true },
  afterOverBefore: { unit: "× of memory before", lessIsBetter: true },
  cpuShare: { unit: "% of a core/member", lessIsBetter: true },
  wakeUps: { unit: "per second/member", lessIsBetter: true },
  writeBytes: { unit: "MiB", lessIsBetter: true },
  readsAndWrites: { unit: "system calls/op", lessIsBetter: true },
  switches: { unit: "context switches/op", lessIsBetter: true },
  lists: { unit: "op/s", lessIsBetter: false },
  listP99: { unit: "ms", lessIsBetter: true },
  load: { unit: "keys/s", lessIsBetter: false },
  restart: { unit: "s", lessIsBetter: true },
  restartKilled: { unit: "s", lessIsBetter: true },
  restartUnreclaimable: { unit: "MiB", lessIsBetter: true },
  restartRss: { unit: "MiB", lessIsBetter: true },
  snapshot: { unit: "s", lessIsBetter: true },
  compactionP99: { unit: "× of p99 outside", lessIsBetter: true },
  compaction: { unit: "s", lessIsBetter: true },
  catchUp: { unit: "s", lessIsBetter: true },
  serving: { unit: "s", lessIsBetter: true },
  failover: { unit: "ms without writes", lessIsBetter: true },
  loopBlock: { unit: "ms", lessIsBetter: true },
  creates: { unit: "op/s", lessIsBetter: false },
  updates: { unit: "op/s", lessIsBetter: false },
  reads: { unit: "op/s", lessIsBetter: false },
  createAlone: { unit: "ms", lessIsBetter: true },
  updateAlone: { unit: "ms", lessIsBetter: true },
  readAlone: { unit: "ms", lessIsBetter: true },
  list: { unit: "ms", lessIsBetter: true },
  watchDelay: { unit: "ms", lessIsBetter: true },
  watchDelayP99: { unit: "ms", lessIsBetter: true },
  progressDelay: { unit: "ms", lessIsBetter: true },
  progressDelayP99: { unit: "ms", lessIsBetter: true },
  consistentGetP50: { unit: "ms", lessIsBetter: true },
  consistentGetP99: { unit: "ms", lessIsBetter: true },
  emptyNode: { unit: "ms", lessIsBetter: true },
  get: { unit: "ms", lessIsBetter: true },
  getTls: { unit: "ms", lessIsBetter: true },
  etcdutl: { unit: "ms", lessIsBetter: true },
  help: { unit: "ms", lessIsBetter: true },
  firstAnswer: { unit: "ms", lessIsBetter: true },
  firstAnswerCpu: { unit: "ms", lessIsBetter: true },
  firstAnswerTenth: { unit: "ms", lessIsBetter: true },
  tables: { unit: "MiB at most", lessIsBetter: true },
  written: { unit: "MiB", lessIsBetter: false },
  tenantRss: { unit: "MiB/cluster", lessIsBetter: true },
  tenantCpu: { unit: "ms/s/cluster", lessIsBetter: true },
  tenantCommits: { unit: "commits/s/cluster", lessIsBetter: true },
  tenantConnections: { unit: "per cluster", lessIsBetter: true },
};

export interface Workload {
  readonly name: string;
  /** Mutual TLS, for clients and between members. */
  readonly tls?: boolean;
  /** 1 by default. */
  readonly members?: number;
  /** The round trip that is added between the members. Clients reach every member without it. */
  readonly roundTripMs?: number;
  /** The metric that is printed under the workload's name; `rate` by default. */
  readonly main?: string;
  /** The number of Cairn/etcd pairs of runs if `--pairs` is not given; 3 by default. */
  readonly pairs?: number;
  /** Marks a long workload that runs only if `--only` contains its full name. */
  readonly onlyByName?: true;
  /** Allows `--together`, and is the time between the starts of two measurements. `run` must call `session.ready`. */
  readonly spacingMs?: number;
  run(session: Session): Promise<Measures>;
}

/** A workload that starts its own servers and does not compare Cairn with etcd. */
export interface StandaloneWorkload extends Pick<Workload, "name" | "main" | "pairs" | "onlyByName"> {
  /** What all its measures are, if their names are not in `metrics`. */
  readonly metric?: Metric;
  compare(options: ComparisonOptions): Promise<Comparison>;
}

export interface ComparisonOptions extends Pick<Session, "quick" | "seconds" | "log"> {
  readonly command: ServerCommand;
  /** The server of `--against`. */
  readonly other: ServerCommand;
  readonly pairs: number;
}

/** The results of Cairn and of the server it is compared with, one per run. `peer` is empty if only Cairn runs. */
export type Comparison = Record<"ours" | "peer", Measures[]>;

const value256 = Buffer.alloc(256, "v");
const many = ["--clients=1000", "--conns=100"];
const hundred = ["--clients=100", "--conns=10"];
const one = ["--clients=1", "--conns=1"];
const keySpace = 100_000;
const tenThousand = 10_000;

const putArgs = ["put", "--key-size=40", "--val-size=256", `--key-space-size=${keySpace}`];
const txnArgs = ["txn-put", "--key-size=40", "--val-size=256", `--key-space-size=${keySpace}`];
const mixedArgs = ["txn-mixed", "--key-size=40", "--val-size=256", "--key-space-size=1000", "--limit=10"];
// With the default of one key, a transaction would write nothing.
const stmArgs = ["stm", `--keys=${keySpace}`, "--keys-per-txn=4", "--val-size=256"];

/** The spacing keeps the equal requests, probes and compactions of different clusters from coinciding. */
const dayCluster = { tls: true, members: 3, spacingMs: 1_500 };
/** The spacing lets one burst end before the next begins. */
const burstCluster = { ...dayCluster, spacingMs: 11_500, onlyByName: true } as const;

function dayWorkload(kind: "ordinary" | "busy", members: number): Workload {
  return { name: `day-${kind}-${members}`, ...dayCluster, members, run: (session) => day(session, kind) };
}

/** `benchmark range` of one existing key. */
function rangeWorkload(
  name: string,
  clients: string[],
  consistency: "l" | "s",
  total: number,
  more: Pick<Workload, "tls" | "members"> = {},
): Workload {
  return {
    name,
    ...more,
    run: async (session) => {
      await fill(session, 100, 256);
      return etcdBenchmark(
        session,
        ["range", keyOf(7).toString(), `--consistency=${consistency}`, ...clients],
        total,
      );
    },
  };
}

function listWorkload(name: string, valueBytes: number, driver: "etcd" | "own"): Workload {
  return {
    name,
    run: async (session) => {
      await fill(session, tenThousand, valueBytes);
      if (driver === "own") {
        const request = range(keyPrefix, { end: keyPrefixEnd });
        return ownLoad(
          session,
          { connections: 4, clients: 4, path: paths.range, request: () => request },
          tenThousand,
        );
      }
      const args = ["range", keyPrefix.toString(), keyPrefixEnd.toString(), "--clients=4", "--conns=4"];
      const measured = await etcdBenchmark(session, args, 160);
      return { ...measured, cpu: measured["cpu"]! / tenThousand };
    },
  };
}

function ownPut(session: Session, clients = 1000): Promise<Measures> {
  return ownLoad(session, {
    connections: Math.min(clients, 100),
    clients,
    path: paths.put,
    request: (n) => put(keyOf(n % keySpace), value256),
  });
}

async function ownRange(session: Session, serializable: boolean): Promise<Measures> {
  await fill(session, 100, 256);
  const request = range(keyOf(7), { serializable });
  return ownLoad(session, { connections: 100, clients: 1000, path: paths.range, request: () => request });
}

/** Runs writers concurrently with one client that reads 10,000 keys at a time. */
async function mixed(session: Session): Promise<Measures> {
  await fill(session, tenThousand, 256);
  const list = range(keyPrefix, { end: keyPrefixEnd });
  const [puts, lists] = await Promise.all([
    ownLoad(session, {
      connections: 10,
      clients: 100,
      path: paths.put,
      request: (n) => put(keyOf(n % tenThousand), value256),
    }),
    ownLoad(session, { connections: 1, clients: 1, path: paths.range, request: () => list }),
  ]);
  return {
    rate: puts["rate"]!,
    p50: puts["p50"]!,
    p99: puts["p99"]!,
    lists: lists["rate"]!,
    listP99: lists["p99"]!,
    rss: puts["rss"]!,
  };
}

export const workloads: readonly Workload[] = [
  { name: "idle", ...dayCluster, run: idle },
  { name: "idle-burst", ...burstCluster, run: idleBurst },
  { name: "day-small", ...dayCluster, run: (session) => day(session, "small") },
  { name: "day-small-burst", ...burstCluster, run: smallDayBurst },
  { name: "day-tenth", ...dayCluster, onlyByName: true, run: smallDayWithTenth },
  { name: "day-light", ...dayCluster, pairs: 4, onlyByName: true, run: (session) => day(session, "light") },
  dayWorkload("ordinary", 1),
  dayWorkload("ordinary", 3),
  { ...dayWorkload("ordinary", 3), name: "day-zones", roundTripMs: 2 },
  dayWorkload("busy", 1),
  dayWorkload("busy", 3),
  { name: "day-curve", tls: true, members: 3, pairs: 1, run: curve },
  { name: "put-1", run: (session) => etcdBenchmark(session, [...putArgs, ...one], 8_000) },
  { name: "put-100", run: (session) => etcdBenchmark(session, [...putArgs, ...hundred], 40_000) },
  { name: "put-1000", run: (session) => etcdBenchmark(session, [...putArgs, ...many], 80_000) },
  { name: "put-1000-own", run: ownPut },
  { name: "txn-put-100", run: (session) => etcdBenchmark(session, [...txnArgs, ...hundred], 40_000) },
  { name: "txn-put-1000", run: (session) => etcdBenchmark(session, [...txnArgs, ...many], 80_000) },
  { name: "kubernetes-writes-own", run: kubernetesWrites },
  {
    name: "txn-mixed-100",
    run: (session) => etcdBenchmark(session, [...mixedArgs, ...hundred], 20_000, { secondP99: "writeP99" }),
  },
  { name: "stm-100", run: (session) => etcdBenchmark(session, [...stmArgs, ...hundred], 10_000) },
  rangeWorkload("range-1", one, "l", 12_000),
  rangeWorkload("range-1000-linearizable", many, "l", 120_000),
  rangeWorkload("range-1000-serializable", many, "s", 120_000),
  { name: "range-1000-linearizable-own", run: (session) => ownRange(session, false) },
  { name: "range-1000-serializable-own", run: (session) => ownRange(session, true) },
  listWorkload("list-10000-256B", 256, "etcd"),
  listWorkload("list-10000-1KiB", 1024, "etcd"),
  listWorkload("list-10000-256B-own", 256, "own"),
  listWorkload("list-10000-1KiB-own", 1024, "own"),
  { name: "mixed-put-list-own", run: mixed },
  {
    name: "put-watched",
    run: (session) =>
      etcdBenchmark(session, ["watch-latency", "--put-rate=100000"], 2_000, {
        totalFlag: "put-total",
        secondP99: "watchDelayP99",
      }),
  },
  { name: "watch-fanout-1000-own", run: fanOut },
  { name: "watch-latency-own", main: "p50", run: watchLatency },
  {
    name: "lease-keepalive-1000",
    run: (session) => etcdBenchmark(session, ["lease-keepalive", ...many], 80_000),
  },
  { name: "lease-keepalive-own", run: keepAliveStreams },
  {
    name: "put-1000-tls",
    tls: true,
    run: (session) => etcdBenchmark(session, [...putArgs, ...many], 60_000),
  },
  rangeWorkload("range-1000-tls", many, "l", 60_000, { tls: true }),
  { name: "put-1000-tls-own", tls: true, run: ownPut },
  { name: "range-1000-tls-own", tls: true, run: (session) => ownRange(session, false) },
  { name: "million", main: "unreclaimable", run: million },
  {
    name: "cluster-put-1",
    members: 3,
    run: (session) => etcdBenchmark(session, [...putArgs, ...one], 12_000),
  },
  {
    name: "cluster-put-1000",
    members: 3,
    run: (session) => etcdBenchmark(session, [...putArgs, ...many], 160_000),
  },
  { name: "cluster-put-1-own", members: 3, run: (session) => ownPut(session, 1) },
  { name: "cluster-put-1000-own", members: 3, run: ownPut },
  rangeWorkload("cluster-range-1", one, "l", 12_000, { members: 3 }),
  rangeWorkload("cluster-range-1000-linearizable", many, "l", 240_000, { members: 3 }),
  {
    name: "cluster-range-1000-linearizable-own",
    members: 3,
    run: (session) => ownRange(session, false),
  },
  { name: "cluster-follower-2ms-own", members: 3, roundTripMs: 2, run: distantFollower },
  { name: "cluster-follower-20ms-own", members: 3, roundTripMs: 20, run: distantFollower },
  { name: "cluster-catch-up", members: 3, main: "catchUp", run: catchUp },
  { name: "cluster-failover", members: 3, main: "failover", run: failover },
];
