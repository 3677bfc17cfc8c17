// Grows one member through several sizes, and prints the table of docs/sizing.md. It never starts a step that could
// leave less than `--spare` GB of disk.
import assert from "node:assert/strict";
import { execFileSync, spawnSync } from "node:child_process";
import { randomBytes } from "node:crypto";
import { readdirSync, statfsSync, statSync } from "node:fs";
import { join } from "node:path";
import { setTimeout as delay } from "node:timers/promises";
import { Cluster, type ClusterMember } from "../test/framework/cluster.ts";
import { readCommandLine } from "../test/framework/command-line.ts";
import { callOn, callOnce, fixedCount } from "../test/framework/load/closed-loop.ts";
import { Connection, type Target } from "../test/framework/load/connection.ts";
import { countField, fieldOf, numberField } from "../test/framework/load/protobuf.ts";
import { compact, paths, put, range, txnOfPuts, txnPut } from "../test/framework/load/requests.ts";
import { withMemoryLimit } from "../test/framework/memory-limit.ts";
import { makeRunDir, removeRunDir } from "../test/framework/paths.ts";
import { cpuMs, memoryMb } from "../test/framework/process/process-usage.ts";
import { runProgram } from "../test/framework/process/run-program.ts";
import { type Server, type ServerCommand, subject } from "../test/framework/server.ts";
import { until } from "../test/framework/until.ts";
import { cairnOnShippedNode } from "./shipped-node.ts";

const GB = 1e9;
const VALUE_BYTES = 5_000;
const NAMESPACES = 500;
/** Every tenth object is updated, so that each file and each part of the index has rows to drop. */
const UPDATE_STRIDE = 10;
/** An upper estimate of disk bytes per byte of values: etcd rounds values up to whole pages. */
const DISK_FACTOR = 1.7;
const STEP_LIMIT_MS = 1_800_000;
const PUT_PAUSE_MS = 20;
const PUTS_PER_TXN = 100;
const SUCCEEDED_FIELD = 2;
const NOTHING = Buffer.alloc(0);
const noise = randomBytes(1 << 20);

const USAGE = `node dist/bench/size.js [--sizes GB,…] [--ours CMD] [--defragment] [--spare GB] [--cold GIB]

Grows one member through several sizes, and prints the table of docs/sizing.md.
With --cold, which needs root and takes one size, the member has that much memory, half of its data is history, and
each step begins with an empty page cache.`;

const { values } = readCommandLine(USAGE, {
  options: {
    sizes: { type: "string", default: "1,8,20" },
    ours: { type: "string" },
    defragment: { type: "boolean", default: false },
    cold: { type: "string" },
    spare: { type: "string", default: "12" },
  },
});

/** The cells of each row, one per size. */
const table = new Map<string, string[]>();

function record(row: string, cell: string): void {
  table.set(row, [...(table.get(row) ?? []), cell]);
  console.error(`  ${row}: ${cell}`);
}

/** Keys have equal length and arrive in random order, like those of pods with generated names. */
function podKey(n: number): Buffer {
  const suffix = (Math.imul(n, 0x9e3779b1) >>> 0).toString(36).padStart(7, "0");
  return Buffer.from(`/registry/pods/namespace-${100 + (n % NAMESPACES)}/workload-7d9c5b6f48-${suffix}`);
}

function podValue(n: number): Buffer {
  const from = n % (noise.length - VALUE_BYTES);
  return noise.subarray(from, from + VALUE_BYTES);
}

const targetOf = (server: Server): Target => ({ host: "127.0.0.1", port: server.clientPort });
const seconds = (ms: number): string => (ms / 1000).toFixed(ms < 10_000 ? 1 : 0);
const times = (began: number, cpu: number): string =>
  `${seconds(performance.now() - began)} s (${seconds(cpu)})`;
const memory = ({ pid }: Server): string =>
  `${memoryMb(pid, "RssAnon").toFixed(0)} / ${memoryMb(pid, "VmHWM").toFixed(0)} MiB`;

function diskBytes({ options: { dataDir } }: Server): number {
  return readdirSync(dataDir, { recursive: true, encoding: "utf8" })
    .map((name) => statSync(join(dataDir, name), { throwIfNoEntry: false })?.blocks ?? 0)
    .reduce((sum, blocks) => sum + blocks * 512, 0);
}

function needDisk({ options: { dataDir } }: Server, bytes: number): void {
  const { bavail, bsize } = statfsSync(dataDir);
  const missing = (bytes - bavail * bsize) / GB + Number(values.spare);
  if (missing > 0)
    throw new Error(
      `the next step needs ${missing.toFixed(1)} GB more at ${dataDir}: choose smaller --sizes`,
    );
}

async function revisionOf(server: Server): Promise<number> {
  const reply = await callOnce(targetOf(server), paths.range, range(podKey(0), { serializable: true }));
  return fieldOf(fieldOf(reply, 1)!.bytes, 3)!.number;
}

/** The revision of each pod's last write, or 0 if the pod does not exist yet. */
const podRevisions: number[] = [];

/**
 * Creates or updates pods as kube-apiserver does, one per transaction. Larger transactions would inflate etcd's memory,
 * because it keeps its last 5,000 entries there.
 */
async function putPods(server: Server, count: number, pod: (n: number) => number): Promise<void> {
  needDisk(server, count * VALUE_BYTES * DISK_FACTOR);
  let failed = 0;
  await fixedCount({
    targets: [targetOf(server)],
    connections: 4,
    clients: 96,
    path: paths.txn,
    count,
    request: (n) => txnPut(podKey(pod(n)), podValue(pod(n)), podRevisions[pod(n)] ?? 0),
    onReply: (n, reply) => {
      if (countField(reply, SUCCEEDED_FIELD) === 0) failed++;
      podRevisions[pod(n)] = fieldOf(fieldOf(reply, 1)!.bytes, 3)!.number;
    },
  });
  assert.equal(failed, 0, "transactions did not succeed");
}

/** Records the duration of `work`, and the latency of another client's puts: the highest, after the p99 if `--cold`. */
async function step<T>(row: string, server: Server, work: () => Promise<T>): Promise<T> {
  const writer = await Connection.open(targetOf(server));
  const body = put(Buffer.from("/registry/leases/other"), noise.subarray(0, 500));
  const puts = { over: false, millis: [] as number[], failed: 0 };
  const [cpu, began] = [cpuMs(server.pid), performance.now()];
  const keepPutting = async (): Promise<void> => {
    for (; !puts.over; await delay(PUT_PAUSE_MS)) {
      const sent = performance.now();
      assert.ok(sent - began < STEP_LIMIT_MS, `${row}: timed out after ${STEP_LIMIT_MS} ms`);
      await callOn(writer, paths.put, body).catch(() => puts.failed++);
      puts.millis.push(performance.now() - sent);
    }
  };
  const working = work().finally(() => {
    puts.over = true;
  });
  const [result] = await Promise.all([working, keepPutting()]).finally(() => writer.close());
  const failures = puts.failed === 0 ? "" : `, ${puts.failed} failed`;
  const sorted = puts.millis.sort((a, b) => a - b).map((millis) => millis.toFixed(0));
  const p99 = values.cold === undefined ? "" : `${sorted[Math.floor(0.99 * sorted.length)]} / `;
  record(row, `${times(began, cpuMs(server.pid) - cpu)}, ${p99}${sorted.at(-1)} ms${failures}`);
  return result;
}

/** Starts the process, and waits until it serves the given pod. */
async function start(server: Server, pod: number, serializable: boolean): Promise<void> {
  server.spawn();
  const read = async () => {
    assert.ok(server.running, "the member exited");
    const request = range(podKey(pod), { serializable });
    return fieldOf(await callOnce(targetOf(server), paths.range, request).catch(() => NOTHING), 2);
  };
  const found = await until(read, "a read after the start", STEP_LIMIT_MS, 50);
  assert.deepEqual(fieldOf(found.bytes, 5)?.bytes, podValue(pod));
}

async function restart(row: string, server: Server, pods: number): Promise<void> {
  const began = performance.now();
  await start(server, pods - 1, false);
  record(row, times(began, cpuMs(server.pid)));
}

/** Discards the stream, and returns its size. */
async function snapshot(server: Server): Promise<number> {
  const connection = await Connection.open(targetOf(server));
  const failure = await new Promise((onEnd) =>
    connection.unary(paths.snapshot, NOTHING, { onMessage() {}, onEnd }),
  );
  connection.close();
  assert.equal(failure, undefined);
  // The raw client does not decode the status of a stream.
  const completed = /^grpc_server_handled_total\{grpc_code="OK",grpc_method="Snapshot".* 1$/m;
  await until(async () => completed.test(await server.httpText("/metrics")), "a complete snapshot");
  return connection.received;
}

async function hashOf(server: Server, revision: number): Promise<number> {
  return fieldOf(await callOnce(targetOf(server), paths.hashKv, numberField(1, revision)), 2)!.number;
}

async function catchUp(cluster: Cluster, leader: Server, pods: number): Promise<void> {
  needDisk(leader, diskBytes(leader));
  const revision = await revisionOf(leader);
  const { name, server } = await cluster.announce(leader.command, true);
  await step("A new member catches up", leader, async () => {
    await start(server, pods - 1, true);
    await until(async () => (await revisionOf(server)) >= revision, "the newest revision", STEP_LIMIT_MS);
  });
  record("The new member's CPU time and memory", `${seconds(cpuMs(server.pid))} s, ${memory(server)}`);
  // A learner does not serve HashKV.
  const promote = ["member", "promote", await cluster.idOf(name)];
  await until(async () => (await cluster.tryEtcdctl(promote, name)).code === 0, "the promotion", 60_000, 500);
  await server.waitReady();
  const [first, second] = await step("HashKV on both", leader, () =>
    Promise.all([hashOf(leader, revision), hashOf(server, revision)]),
  );
  assert.equal(second, first, "the new member has different data");
  await server.stop();
  await restart("Restart as one of two members", server, pods);
  await cluster.remove(name);
  removeRunDir(server.options.dataDir);
}

async function measure(cluster: Cluster, before: number, pods: number): Promise<void> {
  const { server } = cluster.members[0]!;
  const call = (path: string, body: Buffer) => callOnce(targetOf(server), path, body);
  record("Objects", pods.toLocaleString("en-US"));
  await step("Load from the size before", server, () => putPods(server, pods - before, (n) => before + n));
  record("Memory after the load", memory(server));
  record("Disk", `${(diskBytes(server) / GB).toFixed(1)} GB`);
  await server.kill();
  await restart("Restart after `kill -9`", server, pods);
  await putPods(server, Math.floor(pods / UPDATE_STRIDE), (n) => n * UPDATE_STRIDE);
  const revision = await revisionOf(server);
  await step("Compaction", server, () => call(paths.compact, compact(revision, true)));
  await server.stop();
  await restart("Restart after a clean stop", server, pods);
  record("Memory after the restart", memory(server));
  const bytes = await step("Snapshot", server, () => snapshot(server));
  record("Size of the snapshot", `${(bytes / GB).toFixed(1)} GB`);
  await catchUp(cluster, server, pods);
  record("Open files", `${readdirSync(`/proc/${server.pid}/fd`).length}`);
  if (values.defragment) {
    needDisk(server, diskBytes(server));
    await step("Defragment", server, () => call(paths.defragment, NOTHING));
  }
  record("Memory at the end", memory(server));
}

/** Drops the member's files from the page cache. The kernel keeps the pages that a process has mapped. */
function evict({ options: { dataDir } }: Server): void {
  const drop = ["-exec", "dd", "if={}", "iflag=nocache", "count=0", "status=none", ";"];
  execFileSync("sync", ["-f", dataDir]);
  spawnSync("find", [dataDir, "-type", "f", ...drop]);
}

/** Writes each of half as many pods twice. Large transactions save time; `putPods` says why memory is not compared. */
async function measureCold({ server }: ClusterMember, versions: number): Promise<void> {
  const pods = Math.floor(versions / 2 / PUTS_PER_TXN) * PUTS_PER_TXN;
  const call = (path: string, body: Buffer) => callOnce(targetOf(server), path, body);
  const cold = async <T>(row: string, work: () => Promise<T>): Promise<T> => {
    evict(server);
    return await step(row, server, work);
  };
  needDisk(server, versions * VALUE_BYTES);
  const putOf = (n: number): Buffer => put(podKey(n % pods), podValue(n % pods));
  const request = (txn: number) =>
    txnOfPuts(Array.from({ length: PUTS_PER_TXN }, (_, n) => putOf(txn * PUTS_PER_TXN + n)));
  const load = { targets: [targetOf(server)], connections: 2, clients: 8, path: paths.txn, request };
  await step("Load", server, () => fixedCount({ ...load, count: (2 * pods) / PUTS_PER_TXN }));
  record("Disk", `${(diskBytes(server) / GB).toFixed(1)} GB`);
  await server.stop();
  evict(server);
  await restart("Restart after a clean stop", server, pods);
  record("Memory after the restart", memory(server));
  const revision = await revisionOf(server);
  await cold("The first HashKV", () => hashOf(server, revision));
  const namespace = "/registry/pods/namespace-100";
  const list = range(Buffer.from(`${namespace}/`), { end: Buffer.from(`${namespace}0`) });
  const listed = countField(await cold("A list of one namespace", () => call(paths.range, list)), 2);
  record("Objects in that list", listed.toLocaleString("en-US"));
  await cold("Snapshot", () => snapshot(server));
  await cold("Compaction", () => call(paths.compact, compact(revision, true)));
  record("Memory at the end", memory(server));
}

async function grow(
  command: ServerCommand,
  sizes: readonly number[],
  counts: readonly number[],
): Promise<void> {
  const extra = ["--quota-backend-bytes", `${Math.ceil(3 * sizes.at(-1)!) * GB}`];
  const cluster = await Cluster.start(makeRunDir("bench-size"), [command], { extra, logLevel: "error" });
  try {
    if (values.cold !== undefined) await measureCold(cluster.members[0]!, counts[0]!);
    else for (const [i, count] of counts.entries()) await measure(cluster, counts[i - 1] ?? 0, count);
  } catch (error) {
    console.error(cluster.logs());
    throw error;
  } finally {
    console.log(`| ${command.label} | ${sizes.map((size) => `${size} GB`).join(" | ")} |`);
    console.log(`|---|${"---|".repeat(sizes.length)}`);
    for (const [row, cells] of table) console.log(`| ${row} | ${cells.join(" | ")} |`);
    await cluster.stop();
  }
}

await runProgram(async () => {
  const sizes = values.sizes.split(",").map(Number);
  const counts = sizes.map((size) => Math.round((size * GB) / VALUE_BYTES));
  assert.ok(
    counts.every((count, i) => count >= (counts[i - 1] ?? 0) + UPDATE_STRIDE),
    "--sizes takes increasing sizes in GB, such as 1,8,20",
  );
  const command = values.ours === undefined ? cairnOnShippedNode([]) : await subject(values.ours);
  if (values.cold === undefined) return await grow(command, sizes, counts);
  assert.equal(sizes.length, 1, "--cold takes one size, such as --sizes 30");
  await withMemoryLimit(command, Number(values.cold) * 2 ** 30, (limited) => grow(limited, sizes, counts));
});
