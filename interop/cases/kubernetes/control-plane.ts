// A whole control plane with pod churn on three members with mutual TLS (decision 181). Failures are collected and
// reported at the end, so that one slow request does not abort a long run.
import { readdirSync } from "node:fs";
import { join } from "node:path";
import { setTimeout as delay } from "node:timers/promises";
import { errorText } from "../../../src/base/error-text.ts";
import { type Case, check, type Settings } from "../../lib/case.ts";
import { makeCertificates } from "../../lib/certificates.ts";
import type { Cluster } from "../../lib/cluster.ts";
import { times, withCluster } from "../../lib/cluster-case.ts";
import { makeRunDir } from "../../lib/paths.ts";
import { missingTool } from "../../lib/process/client-program.ts";
import { runCommand } from "../../lib/process/command.ts";
import { cpuMs, memoryMb } from "../../lib/process/process-usage.ts";
import type { Server } from "../../lib/server.ts";
import { ControlPlane, kubernetesRelease } from "./control-plane-setup.ts";
import { PodChurn, podsOf } from "./pod-churn.ts";

const MINUTE_MS = 60_000;
/** Longer than a controller's lease renewal deadline, so that the controller cannot depend on the member's restart. */
const DOWN_MS = 15_000;
const RAMP_STEP_MS = 30_000;
/** The key history grows until the API server's second compaction, which must happen in the first third of the run. */
const LEVEL_MINUTES_MIN = 30;
/** Limits on growth: mean usage in the last third of the run, divided by mean usage in the middle third. */
const GROWTH_MAX = { memory: 1.1, disk: 1.2, descriptors: 1.1 };

type Usage = Record<keyof typeof GROWTH_MAX, number>;
type Body = (cluster: Cluster, plane: ControlPlane, settings: Settings["plane"]) => Promise<void>;

/** Prints immediately. The runner buffers console.log until the case ends. */
function say(line: string): void {
  process.stdout.write(`        ${line}\n`);
}

function reach(time: number): Promise<void> {
  return delay(Math.max(0, time - performance.now()));
}

async function usageOf(server: Server): Promise<Usage> {
  const disk = Number.parseInt((await runCommand(["du", "-sk", server.options.dataDir])).stdout, 10) / 1024;
  if (!server.running) return { memory: Number.NaN, disk, descriptors: Number.NaN };
  return {
    memory: memoryMb(server.pid, "VmRSS"),
    disk,
    descriptors: readdirSync(`/proc/${server.pid}/fd`).length,
  };
}

/** Records the members' resource usage. */
class Meter {
  readonly history: Usage[][] = [];
  readonly #cluster: Cluster;
  readonly #cpuMs = new Map<number, number>();
  #time = performance.now();

  constructor(cluster: Cluster) {
    this.#cluster = cluster;
    for (const pid of [process.pid, ...cluster.members.map(({ server }) => server.pid)])
      this.#cpuMs.set(pid, cpuMs(pid));
  }

  /** Returns the CPU time since the last report. Time used by a process that was killed in between is not counted. */
  #spent(pid: number): number {
    const before = this.#cpuMs.get(pid) ?? 0;
    this.#cpuMs.set(pid, cpuMs(pid));
    return this.#cpuMs.get(pid)! - before;
  }

  async line(): Promise<string> {
    const { members } = this.#cluster;
    const usages = await Promise.all(members.map(({ server }) => usageOf(server)));
    this.history.push(usages);
    const elapsed = performance.now() - this.#time;
    this.#time += elapsed;
    const percent = (ms: number) => `${((100 * ms) / elapsed).toFixed(1)}%`;
    // The CPU time of this process tree no longer includes any time of the killed members.
    let all = this.#spent(process.pid);
    for (const [pid, ms] of this.#cpuMs) {
      if (pid === process.pid || members.some(({ server }) => server.pid === pid)) continue;
      all += ms;
      this.#cpuMs.delete(pid);
    }
    const parts = members.map(({ name, server }, i) => {
      if (!server.running) return `${name} down`;
      const { memory, disk, descriptors } = usages[i]!;
      return `${name} ${memory.toFixed(0)} MiB, disk ${disk.toFixed(0)} MiB, ${descriptors} fds, cpu ${percent(this.#spent(server.pid))}`;
    });
    const metrics = await members[0]!.server.metrics();
    const size = (metrics["etcd_mvcc_db_total_size_in_bytes"]! / 2 ** 20).toFixed(1);
    const store = `revision ${metrics["etcd_debugging_mvcc_current_revision"]}, database ${size} MiB`;
    return [store, ...parts, `total cpu ${percent(all)}`].join(" | ");
  }
}

/**
 * A restart resets memory and file descriptors, so their growth is checked on the first member, which is never killed.
 */
function growthFaults(history: readonly Usage[][]): string[] {
  const third = Math.floor(history.length / 3);
  const judged = [
    [0, "memory"],
    [0, "descriptors"],
    [0, "disk"],
    [1, "disk"],
    [2, "disk"],
  ] as const;
  return judged.flatMap(([member, kind]) => {
    const mean = (rows: Usage[][]) => rows.reduce((sum, row) => sum + row[member]![kind], 0) / rows.length;
    const middle = mean(history.slice(-2 * third, -third));
    const last = mean(history.slice(-third));
    const text = `${kind} of m${member + 1}: ${middle.toFixed(1)} in the middle third, ${last.toFixed(1)} in the last`;
    say(text);
    return last <= middle * GROWTH_MAX[kind] ? [] : [`still growing: ${text}`];
  });
}

/** Kills the leader in even rounds and a follower in odd ones, but never the first member. */
async function killOne(cluster: Cluster, round: number): Promise<void> {
  const [spared, ...others] = cluster.members;
  if (round % 4 >= 2) others.reverse();
  const wantsLeader = round % 2 === 0;
  if (wantsLeader && (await cluster.leader()) === spared)
    await cluster.etcdctl(["move-leader", await cluster.idOf(others[0]!.name)]);
  const leader = await cluster.leader();
  const victim = others.find((member) => (member === leader) === wantsLeader);
  if (victim === undefined) throw new Error(`${leader.name} did not step down`);
  const wasRunning = victim.server.running;
  await victim.server.kill();
  await delay(DOWN_MS);
  const started = performance.now();
  await victim.server.restart();
  const ms = (performance.now() - started).toFixed(0);
  say(`killed ${victim.name} (${wantsLeader ? "leader" : "follower"}); healthy ${ms} ms after its restart`);
  check(wasRunning, `${victim.name} exited unexpectedly`);
}

const endurance: Body = async (cluster, plane, { nodes, churn, minutes, faultSeconds }) => {
  await plane.growTo(nodes);
  await plane.waitFor(async () => (await plane.readyNodes()) === nodes, "ready nodes");
  await plane.create("/apis/apps/v1/namespaces/default/daemonsets", {
    metadata: { name: "agent" },
    spec: podsOf("agent"),
  });
  const faults: string[] = [];
  const note = (fault: unknown): void => {
    faults.push(errorText(fault));
    say(`FAULT ${errorText(fault)}`);
  };
  const pods = new PodChurn(plane, churn);
  const meter = new Meter(cluster);
  const started = performance.now();
  const kill = async () => {
    for (let round = 0; (round + 0.5) * faultSeconds < minutes * 60; round++) {
      await reach(started + (round + 0.5) * faultSeconds * 1000);
      await killOne(cluster, round).catch(note);
      const dropped = await plane.repeatDroppedUpdates().catch(note);
      if (dropped) say(`retried ${dropped} updates that kwok had abandoned`);
    }
  };
  const killing = kill();
  for (let minute = 1, before = 0; minute <= minutes; minute++) {
    await reach(started + minute * MINUTE_MS);
    const ran = pods.ran - before;
    before = pods.ran;
    const usage = await meter.line().catch(note);
    const ready = await plane.readyNodes();
    const ended = plane.ended().map((name) => ` | ${name} HAS ENDED`);
    say(`minute ${minute}: ${ran} pods ran, ${ready} nodes ready, ${usage}${ended.join("")}`);
    if (ran < churn / 2) note(`minute ${minute}: only ${ran} of ${churn} pods ran`);
    if (ready !== nodes) note(`minute ${minute}: ${ready} of ${nodes} nodes were ready`);
  }
  await killing;
  await pods.finish();
  if (pods.firstFault !== undefined) faults.push(pods.firstFault);
  faults.push(...(await plane.faults()));
  // Stops the control plane first, because a compaction between two HashKV calls would make the hashes differ.
  await plane.stop();
  await cluster.equalHashes().then(({ revision }) => say(`HashKV is equal at revision ${revision}`), note);
  if (minutes >= LEVEL_MINUTES_MIN) faults.push(...growthFaults(meter.history));
  else say(`growth is not checked: that needs --minutes ${LEVEL_MINUTES_MIN} or more`);
  check(faults.length === 0, faults.join("\n"));
  say(`${pods.ran} pods ran; both controllers kept their leadership`);
};

const ramp: Body = async (cluster, plane, { nodes, churn, minutes }) => {
  const pods = new PodChurn(plane, churn);
  const meter = new Meter(cluster);
  let carried = 0;
  let keptUp = true;
  for (const end = performance.now() + minutes * MINUTE_MS; keptUp && performance.now() < end; ) {
    const started = performance.now();
    const before = pods.ran;
    const wanted = carried + nodes;
    await plane.growTo(wanted);
    // Waits long enough that the newest nodes have to renew their leases.
    await delay(RAMP_STEP_MS);
    const ran = pods.ran - before;
    const due = Math.round((churn * (performance.now() - started)) / MINUTE_MS);
    const ready = await plane.readyNodes(20);
    say(`${ready} of ${wanted} nodes ready, ${ran} of ${due} pods ran, ${await meter.line()}`);
    keptUp = ready === wanted && ran >= due / 2 && plane.ended().length === 0;
    if (keptUp) carried = wanted;
  }
  say(`sustained ${carried} nodes${keptUp ? "; the limit was not reached: raise --nodes or --minutes" : ""}`);
  await pods.finish();
  check(carried > 0, "the first step was too large: lower --nodes");
};

function planeCase(name: string, body: Body): Case {
  return {
    name,
    alone: true,
    longOnly: true,
    // --minutes sets the duration, and every wait has its own limit.
    limitMs: 7 * 24 * 60 * MINUTE_MS,
    cannotRun: async () => (await missingTool(kubernetesRelease)) && "micromamba is missing",
    async run(settings) {
      const dir = makeRunDir("control-plane");
      const tls = await makeCertificates(join(dir, "tls"));
      const withPlane = async (cluster: Cluster) => {
        const plane = await ControlPlane.start(
          cluster.members.map(({ server }) => server),
          dir,
        );
        await body(cluster, plane, settings.plane).finally(() => plane.stop());
      };
      await withCluster(times(3, settings.subject), withPlane, { tls, peerTls: () => tls });
    },
  };
}

export const controlPlaneCases: readonly Case[] = [
  planeCase("control plane: controllers keep their leadership while members are killed", endurance),
  planeCase("node ramp: how many nodes this host can sustain", ramp),
];
