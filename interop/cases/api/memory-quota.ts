// Floods a member in a cgroup with small data. It must raise NOSPACE before the kernel kills it, start again within the
// same limit, and accept writes after the steps of docs/space.md. Its database size must not exceed etcd's.
import { readFileSync, rmSync } from "node:fs";
import { parse } from "yaml";
import { errorText } from "../../../src/base/error-text.ts";
import { projectFile } from "../../../src/node/testing/project-files.ts";
import {
  type Case,
  check,
  equal,
  match,
  type Settings,
  type Suite,
  withBoth,
} from "../../../test/framework/case.ts";
import { callOnce, fixedCount } from "../../../test/framework/load/closed-loop.ts";
import { numberField } from "../../../test/framework/load/protobuf.ts";
import { leaseGrant, paths, put, txnOfPuts } from "../../../test/framework/load/requests.ts";
import { withLimitedServer } from "../../../test/framework/memory-limit.ts";
import { CGROUPS } from "../../../test/framework/needs.ts";
import { peer } from "../../../test/framework/peers/go-programs.ts";
import { mustRun, runCommand } from "../../../test/framework/process/command.ts";
import { ownProgram } from "../../../test/framework/process/own-programs.ts";
import { memoryMb } from "../../../test/framework/process/process-usage.ts";
import type { Server } from "../../../test/framework/server.ts";
import { until } from "../../../test/framework/until.ts";

const MIB = 2 ** 20;
const PUTS_PER_TXN = 125;
const VALUE = Buffer.from("1798518463");
const SIZE = "etcd_mvcc_db_total_size_in_use_in_bytes";
const REVISION = "etcd_debugging_mvcc_current_revision";
const WAIT_MS = 180_000;

type Load = { readonly path: string; readonly clients: number; readonly request: (n: number) => Buffer };

function newKeys(value: Buffer, lease = 0): Load {
  const one = (n: number): Buffer => put(Buffer.from(`/svc/node-${10_000 + n}`), value, lease);
  const request = (n: number) =>
    txnOfPuts(Array.from({ length: PUTS_PER_TXN }, (_, i) => one(n * PUTS_PER_TXN + i)));
  return { path: paths.txn, clients: 8, request };
}

/** Updates of 5,000 keys. */
function updates(): Load {
  const load = newKeys(VALUE);
  const txns = Array.from({ length: 40 }, (_, n) => load.request(n));
  return { ...load, request: (n) => txns[n % txns.length]! };
}

const LEASES: Load = { path: paths.leaseGrant, clients: 200, request: (n) => leaseGrant(n + 2, 3600) };

async function send(server: Server, load: Load, count: number): Promise<void> {
  await fixedCount({
    targets: [{ host: "127.0.0.1", port: server.clientPort }],
    connections: 2,
    ...load,
    count,
  });
}

async function etcdctl(server: Server, ...args: string[]): Promise<string> {
  return mustRun([await peer("etcdctl"), ...server.clientFlags, "--command-timeout=3m", ...args]);
}

async function report(server: Server, when: string): Promise<void> {
  const metrics = await server.metrics();
  const size = `${Math.round(metrics[SIZE]! / MIB)} MiB of database`;
  const used = `${Math.round(100 * metrics["cairn_memory_quota_used_ratio"]!)} % of the memory quota`;
  const [now, peak] = [memoryMb(server.pid, "RssAnon"), memoryMb(server.pid, "VmHWM")].map(Math.round);
  console.log(`        ${when}: ${size}, ${used}, ${now} MiB unreclaimable, peak resident ${peak} MiB`);
}

/** Under an alarm /health fails, so this waits for /readyz. */
async function killAndRestart(server: Server): Promise<void> {
  const read = async () =>
    (await etcdctl(server, "get", "--prefix", "/svc/", "--limit=5000", "-w", "json")).replace(
      /"raft_term":\d+/,
      "",
    );
  const before = await read();
  await server.kill();
  server.spawn();
  await until(
    async () => !server.running || (await server.httpStatus("/readyz")) === 200,
    "the start",
    WAIT_MS,
  );
  check(server.running, "the member starts within its memory limit");
  equal(await read(), before, "revision, count and keys after the restart");
  await report(server, "restarted");
}

function chartQuota(memoryBytes: number): number {
  const { quotaBytes, resources } = parse(readFileSync(projectFile("deploy/helm/cairn/values.yaml"), "utf8"));
  return (memoryBytes * quotaBytes) / (Number.parseInt(resources.limits.memory, 10) * 1024 * MIB);
}

async function flood({ subject }: Settings, memoryBytes: number, load: Load): Promise<void> {
  const extra = [`--quota-backend-bytes=${chartQuota(memoryBytes)}`];
  await withLimitedServer(subject, { memoryBytes, extra }, async (server, dir) => {
    const doctor = async () =>
      (await runCommand([ownProgram("cairn"), "doctor", "--all", ...server.clientFlags])).stdout;
    // The fixed costs of a process weigh more in a small container than in the chart's.
    const isShort = memoryBytes < 576 * MIB;
    equal(server.log().includes("memory limit cannot hold"), isShort, "the warning at the start");
    equal((await doctor()).includes("mem.quota"), isShort, "the doctor's finding");
    await callOnce({ host: "127.0.0.1", port: server.clientPort }, paths.leaseGrant, leaseGrant(1, 3600));
    const end = await send(server, load, memoryBytes / 500).then(() => "no refusal", errorText);
    match(end, /database space exceeded/, "the end of the flood");
    match(await etcdctl(server, "alarm", "list"), /NOSPACE/, "the alarm");
    await report(server, "full");
    // So close to the limit, the kernel may have evicted the values, and reading them then takes the most memory.
    const evict = ["-exec", "dd", "if={}", "iflag=nocache", "count=0", ";"];
    await runCommand(["find", server.options.dataDir, "-type", "f", ...evict]);
    await etcdctl(server, "snapshot", "save", `${dir}/full.db`);
    await killAndRestart(server);
    if (load === LEASES) {
      const revoke = { ...LEASES, path: paths.leaseRevoke, request: (n: number) => numberField(1, n + 2) };
      await send(server, revoke, Math.floor(Number(/\d+/.exec(await etcdctl(server, "lease", "list"))) / 2));
    }
    await etcdctl(server, "del", "--prefix", "/svc/");
    await etcdctl(server, "compact", `${(await server.metrics())[REVISION]}`);
    await until(
      async () => (await etcdctl(server, "alarm", "list")) === "",
      "the end of the alarm",
      WAIT_MS,
      500,
    );
    await etcdctl(server, "put", "new", "key");
    await report(server, "recovered");
  });
}

async function restoredMember({ subject }: Settings): Promise<void> {
  await withLimitedServer(subject, { memoryBytes: 4096 * MIB }, async (server, dir) => {
    const { dataDir, name = "default" } = server.options;
    await send(server, updates(), 40);
    await etcdctl(server, "snapshot", "save", `${dir}/backup.db`);
    await server.stop();
    rmSync(dataDir, { recursive: true });
    const member = ["--name", name, "--data-dir", dataDir, "--initial-advertise-peer-urls", server.peerUrl];
    await mustRun([ownProgram("cairn"), "restore", `${dir}/backup.db`, ...member, "--only-here", "--apply"]);
    await server.restart();
    check((await server.metrics())[REVISION]! > 2 ** 33, "the restore has raised the revision");
    // The heap and the buffers of a flood take up to 200 MiB, however many revisions follow.
    await send(server, updates(), 4_000_000 / PUTS_PER_TXN);
    const [revisions, before] = [16_000_000, memoryMb(server.pid, "RssAnon")];
    await send(server, updates(), revisions / PUTS_PER_TXN);
    const bytes = Math.round(((memoryMb(server.pid, "RssAnon") - before) * MIB) / revisions);
    await report(server, `${bytes} B per revision`);
    check(bytes <= 60, `a revision takes ${bytes} B`);
    await killAndRestart(server);
    match(await etcdctl(server, "get", "/svc/node-10000", "-w", "json"), /"version":4001,/, "a restored key");
  });
}

async function noLargerThanEtcd({ subject }: Settings): Promise<void> {
  const loads: [string, (server: Server) => Promise<unknown>][] = [
    ["empty values", (server) => send(server, newKeys(Buffer.alloc(0)), 100)],
    ["tombstones", (server) => etcdctl(server, "del", "--prefix", "/svc/")],
    ["updates", (server) => send(server, updates(), 100)],
    ["leases", (server) => send(server, LEASES, 5000)],
  ];
  await withBoth(subject, {}, async (real, ours) => {
    for (const [name, load] of loads) {
      for (const server of [real, ours]) await load(server);
      await etcdctl(real, "defrag");
      const [theirs, own] = [(await real.metrics())[SIZE]!, (await ours.metrics())[SIZE]!];
      console.log(`        with ${name}: ${own} bytes, and ${theirs} in etcd`);
      check(own <= theirs, `the database with ${name} is larger than etcd's`);
    }
  });
}

const FLOODS: readonly (readonly [string, number, () => Load])[] = [
  ["small updates", 256, updates],
  ["small updates", 768, updates],
  ["new keys", 256, () => newKeys(VALUE)],
  ["keys of one lease", 256, () => newKeys(VALUE, 1)],
  ["leases", 256, () => LEASES],
];

export const suite: Suite = {
  schedule: "weekly/limits",
  needs: [CGROUPS],
  covers: ["src/core/mvcc/", "src/core/apply/", "src/member/health/"],
};
export const cases: readonly Case[] = [
  ...FLOODS.map(
    ([name, mib, load]): Case => ({
      name: `memory quota: ${name} in ${mib} MiB end in NOSPACE, and the member restarts and recovers`,
      limitMs: 600_000,
      longOnly: true,
      run: (settings) => flood(settings, mib * MIB, load()),
    }),
  ),
  {
    name: "memory quota: a restored member takes 20 million revisions and starts again",
    limitMs: 2_400_000,
    longOnly: true,
    run: restoredMember,
  },
  {
    name: "memory quota: the database size is no larger than that of a defragmented etcd",
    run: noLargerThanEtcd,
  },
];
