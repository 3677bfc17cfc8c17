// Measures the capacity of one server for one kind of call, and then what it answers in time at multiples of that load. The
// cells share a cluster, but none may begin before the work of the last one is done.
import { setTimeout as delay } from "node:timers/promises";
import type { Certificates } from "../../test/framework/certificates.ts";
import { Cgroup } from "../../test/framework/cgroup.ts";
import type { Cluster } from "../../test/framework/cluster.ts";
import { times, withCluster } from "../../test/framework/cluster-case.ts";
import { delayFsyncs, serverPid, withDegradedDisk } from "../../test/framework/degraded-disk.ts";
import { type Calls, type Offered, type Phase, withOffer } from "../../test/framework/load/offer.ts";
import type { ServerCommand } from "../../test/framework/server.ts";
import { until } from "../../test/framework/until.ts";
import { highestTerm } from "../grid/terms.ts";

export interface Workload {
  readonly name: string;
  readonly title: string;
  readonly calls: Calls;
  /** Enough of them to keep either server busy. */
  readonly workers: number;
  readonly fsyncMillis?: number;
  /** A share of the usual CPU quota, where the generator could not send five times the capacity otherwise. */
  readonly quotaShare?: number;
}

export const WORKLOADS: readonly Workload[] = [
  { name: "lists", title: "Lists of 500 keys", calls: "lists", workers: 200 },
  { name: "transactions", title: "Transactions of 100 puts", calls: "transactions", workers: 150 },
  {
    name: "disk",
    title: "Puts of 10 KB on a slow disk",
    calls: "large-puts",
    workers: 800,
    fsyncMillis: 100,
  },
  { name: "puts", title: "Puts of 100 bytes", calls: "puts", workers: 1000, quotaShare: 0.7 },
];

/** `load` is a multiple of the capacity, and `deadline` is in seconds. A failed call is repeated `retries` times. */
export type Cell = { readonly load: number; readonly deadline: number; readonly retries: number };

export type Measurement = Cell & Offered & { readonly elections: number };
export interface Series {
  /** Calls per second. */
  readonly capacity: number;
  /** The calls of the workers that were rejected. */
  readonly rejectedWorkers: number;
  readonly cells: readonly Measurement[];
}

export interface Task {
  readonly command: ServerCommand;
  readonly workload: Workload;
  readonly cells: readonly Cell[];
  readonly millicores: number;
  readonly tls: Certificates;
  report(line: string): void;
}

/** A pod's period of 100 ms would by itself stop a member for longer than many calls take. */
const PERIOD_MICROS = 20_000;
export const CALM_SECONDS = 6;
const CALM_LOAD = 0.5;
/** V8 would take minutes to optimize the code within the quota. Without any quota, the code of the queues would stay cold. */
const WARM_UP_QUOTAS = 4;
/** With the slow disk's fsyncs in addition. */
const NORMAL_SECONDS = 0.3;

/** A queue needs longer to reach a longer deadline. None reaches a minute within a cell. */
function phaseOf({ load, deadline, retries }: Cell, capacity: number, { fsyncMillis = 0 }: Workload) {
  const phase = {
    rate: load * capacity,
    deadline,
    retries,
    normal: NORMAL_SECONDS + (5 * fsyncMillis) / 1000,
  };
  if (load < 1) return { ...phase, settle: 1, seconds: 3 };
  const calm = load > 1 && deadline === 5 ? { calm: CALM_SECONDS, calmRate: CALM_LOAD * capacity } : {};
  return { ...phase, ...calm, settle: deadline === 1 ? 4 : 10, seconds: 5 };
}

type Offer = (phase: Phase) => Promise<Offered>;

async function runCells(
  cluster: Cluster,
  cgroups: readonly Cgroup[],
  offer: Offer,
  task: Task,
): Promise<Series> {
  const { workload, report } = task;
  const limited = async (phase: Phase, quotas = 1): Promise<Offered & { elections: number }> => {
    const millicores = quotas * task.millicores * (workload.quotaShare ?? 1);
    const term = highestTerm(cluster.members);
    for (const cgroup of cgroups) cgroup.setCpuQuota((PERIOD_MICROS * millicores) / 1000, PERIOD_MICROS);
    for (const { server } of cluster.members) delayFsyncs(server, workload.fsyncMillis ?? 0);
    const result = await offer(phase);
    const elections = highestTerm(cluster.members) - term;
    for (const cgroup of cgroups) cgroup.unthrottle();
    for (const { server } of cluster.members) delayFsyncs(server, 0);
    await dropHistory(cluster);
    return { ...result, elections };
  };
  const workers = { workers: workload.workers, deadline: 60 };
  await limited({ ...workers, seconds: 20 }, WARM_UP_QUOTAS);
  // The first measurement is often lower, and too low a capacity would flatter every cell.
  const measured = { ...workers, settle: 3, seconds: 5 };
  const [first, second] = [await limited(measured), await limited(measured)];
  const [capacity, rejected] = [Math.max(first.answered, second.answered), first.rejected + second.rejected];
  report(`capacity ${capacity.toFixed(0)}/s, ${rejected} rejected`);
  const cells: Measurement[] = [];
  for (const cell of task.cells) {
    const found = { ...cell, ...(await limited(phaseOf(cell, capacity, workload))) };
    cells.push(found);
    report(describe(found, capacity));
  }
  return { capacity, rejectedWorkers: rejected, cells };
}

/** Waits until every member has done its work, and compacts, so that all cells begin with the same data. */
async function dropHistory(cluster: Cluster): Promise<void> {
  for (const member of cluster.members) {
    const isWritten = async () => (await cluster.etcdctlAt(member, ["put", "calm", "1"])).code === 0;
    await until(isWritten, `a write through ${member.name}`, 120_000);
  }
  const { revision } = (await cluster.status(cluster.members.at(-1)!))!;
  await cluster.etcdctl(["compact", "--physical", `${revision}`]);
  // Lets the members forget the overload, and reclaim the space.
  await delay(2000);
}

function describe(cell: Measurement, capacity: number): string {
  const percent = (rate: number): string => `${((100 * rate) / capacity).toFixed(0)} %`;
  return [
    `× ${cell.load}, ${cell.deadline} s${cell.retries > 0 ? " with retries" : ""}: ${percent(cell.answered)} of ${percent(cell.offered)}`,
    `${cell.rejected} rejected, ${cell.failed} failed, normal after ${cell.recoverySeconds.toFixed(1)} s`,
    `${cell.elections} elections, ${cell.failedLeases} leases and ${cell.failedProbes} probes failed`,
  ].join("; ");
}

export async function measure(task: Task): Promise<Series> {
  const { tls, workload } = task;
  const isSlow = workload.fsyncMillis !== undefined;
  const command = isSlow ? await withDegradedDisk(task.command) : task.command;
  const extra = ["--quota-backend-bytes", `${8 * 1024 ** 3}`];
  const options = { tls, peerTls: () => tls, hasHttpPort: true, logLevel: "info", extra };
  const cgroups = times(3, "cpu" as const).map((controller) => Cgroup.temporary(controller));
  try {
    return await withCluster(
      times(3, command),
      (cluster) => {
        for (const [n, { server }] of cluster.members.entries())
          cgroups[n]!.add(isSlow ? serverPid(server) : server.pid);
        return withOffer(cluster.clientFlags, workload.calls, (offer) =>
          runCells(cluster, cgroups, offer, task),
        );
      },
      options,
    );
  } finally {
    for (const cgroup of cgroups) await cgroup.remove();
  }
}
