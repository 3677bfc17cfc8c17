// One member runs in a cgroup that is too small for the cluster's data. No write on the others may fail, the kernel must
// not kill it, and it must return. With equal limits, a flood must still end in NOSPACE with a working quorum.
import { errorText } from "../../../src/base/error-text.ts";
import { type Case, check, equal, match, type Settings, type Suite } from "../../../test/framework/case.ts";
import type { Cluster, ClusterMember } from "../../../test/framework/cluster.ts";
import { times, underLoad, withCluster } from "../../../test/framework/cluster-case.ts";
import { fixedCount } from "../../../test/framework/load/closed-loop.ts";
import { paths, put, txnOfPuts } from "../../../test/framework/load/requests.ts";
import { withMemoryLimit } from "../../../test/framework/memory-limit.ts";
import { CGROUPS } from "../../../test/framework/needs.ts";
import { runCommand } from "../../../test/framework/process/command.ts";
import { ownProgram } from "../../../test/framework/process/own-programs.ts";
import { memoryMb } from "../../../test/framework/process/process-usage.ts";
import { realEtcd, type ServerCommand } from "../../../test/framework/server.ts";
import { until } from "../../../test/framework/until.ts";

const MIB = 2 ** 20;
/** Its memory quota is 29 MiB. */
export const LIMIT_BYTES = 160 * MIB;
const KEYS_PER_TXN = 10;
/** Keys of this length fill a quota with few writes. */
const KEY_BYTES = 1000;
const TXNS_PER_QUOTA = 2700;
const NEEDED = "cairn_memory_needed_bytes";
const WAIT_MS = 240_000;
/** No election is wanted on a crowded machine, because it would fail writes of the flood. */
const OPTIONS = { extra: ["--heartbeat-interval=200", "--election-timeout=4000", "--snapshot-count=1000"] };

/** Rejects if a write fails. `from` and `to` are shares of the memory quota. */
export async function fill({ server }: ClusterMember, from: number, to: number): Promise<void> {
  const key = (n: number): Buffer => Buffer.from(`/big/${n % 10}/${n}/`.padEnd(KEY_BYTES, "k"));
  const first = Math.round(from * TXNS_PER_QUOTA);
  await fixedCount({
    targets: [{ host: "127.0.0.1", port: server.clientPort }],
    connections: 1,
    clients: 8,
    path: paths.txn,
    count: Math.round((to - from) * TXNS_PER_QUOTA),
    request: (n) =>
      txnOfPuts(times(KEYS_PER_TXN, 0).map((_, i) => put(key((first + n) * KEYS_PER_TXN + i), Buffer.of(1)))),
  });
}

async function untilOut({ server }: ClusterMember): Promise<void> {
  const isOut = async () => ((await server.metrics().catch(() => undefined))?.[NEEDED] ?? 0) > 0;
  await until(async () => !server.running || (await isOut()), "the member to be out of memory", WAIT_MS);
  check(server.running, "the kernel has not killed the member");
}

async function untilHealthy({ server }: ClusterMember): Promise<void> {
  await until(async () => !server.running || (await server.httpStatus("/health")) === 200, "health", WAIT_MS);
  check(server.running, "the kernel has not killed the member");
}

async function checkReports(cluster: Cluster, small: ClusterMember): Promise<void> {
  const { server } = small;
  match(
    await server.httpText("/readyz"),
    /\[-\]memory failed: .* needs a memory limit of \d+ MiB/,
    "/readyz",
  );
  match(await server.httpText("/health"), /"false".*out of memory/, "/health");
  equal(await server.httpStatus("/livez"), 200, "/livez");
  match(server.log(), /restart this member with a memory limit of at least \d+ MiB/, "the log");
  // Each call of etcdctl goes to one of the three members first.
  for (let n = 0; n < 6; n++) await cluster.etcdctl(["put", "through", "any member"]);
  equal(await cluster.etcdctl(["alarm", "list"]), "", "the alarms");
  const doctor = [ownProgram("cairn"), "doctor", "--all", ...cluster.clientFlags];
  const { stdout } = await runCommand(doctor, { timeoutMs: WAIT_MS });
  match(stdout, /mem\.out/, "the doctor's finding");
  const wrong = /db\.(nospace|quota(?!-)|size-differs)|load\.apply-lag|cairn member join/;
  equal(wrong.exec(stdout)?.[0], undefined, "the doctor's other findings");
  console.log(`        ${Math.round(memoryMb(server.pid, "RssAnon"))} MiB unreclaimable`);
}

async function deleteAndCompact(cluster: Cluster, without: string): Promise<void> {
  // etcd times out if it deletes all keys at once on a busy machine.
  for (let digit = 0; digit < 10; digit++)
    await cluster.etcdctl(["del", "--prefix", `/big/${digit}/`], without);
  // A compaction keeps the tombstones of its own revision. Deleting also succeeds under an alarm.
  const deleted = await cluster.etcdctl(["del", "marker", "-w", "json"], without);
  await cluster.etcdctl(["compact", "--physical", `${JSON.parse(deleted).header.revision}`], without);
}

async function outgrown({ subject }: Settings, other: ServerCommand): Promise<void> {
  await withMemoryLimit(subject, LIMIT_BYTES, (limited) =>
    withCluster(
      [limited, other, other],
      async (cluster) => {
        const [small, a] = cluster.members as [ClusterMember, ClusterMember];
        await cluster.moveLeaderTo(a);
        await cluster.etcdctl(["put", "marker", ""]);
        await fill(a, 0, 2);
        await untilOut(small);
        await checkReports(cluster, small);
        await small.server.kill();
        small.server.more = ["--log-level=info"];
        small.server.spawn();
        await untilOut(small);
        await until(
          () => small.server.log().includes("notifying init daemon"),
          "the notification of systemd",
        );
        await deleteAndCompact(cluster, small.name);
        await untilHealthy(small);
        equal((await cluster.etcdctlAt(small, ["put", "back", "again"])).code, 0, "a put through the member");
        await cluster.equalHashes();
      },
      OPTIONS,
    ),
  );
}

async function liveMove({ subject }: Settings): Promise<void> {
  const etcd = await realEtcd();
  await withMemoryLimit(subject, LIMIT_BYTES, (limited) =>
    withCluster(
      times(3, etcd),
      async (cluster) => {
        const [moved, a, b] = cluster.members as [ClusterMember, ClusterMember, ClusterMember];
        await cluster.moveLeaderTo(a);
        await fill(a, 0, 1.25);
        // The import runs without the limit, under which it would refuse.
        await moved.server.stop();
        moved.server.command = subject;
        moved.server.spawn();
        await untilHealthy(moved);
        await moved.server.stop();
        await underLoad(
          { exec: [], endpoints: `${a.server.endpoint},${b.server.endpoint}` },
          // A call that is only slow has not failed.
          ["--attempt", "60s"],
          async (load) => {
            moved.server.command = limited;
            moved.server.spawn();
            await untilOut(moved);
            await fill(a, 1.25, 1.8);
            await checkReports(cluster, moved);
            await moved.server.stop();
            await fill(b, 1.8, 1.9);
            equal((await load.report()).retries, 0, "failed calls on the other members");
          },
        );
        moved.server.command = subject;
        moved.server.spawn();
        await untilHealthy(moved);
        await cluster.equalHashes();
      },
      OPTIONS,
    ),
  );
}

async function equalLimits({ subject }: Settings): Promise<void> {
  const run = async (cluster: Cluster): Promise<void> => {
    const leader = await cluster.leader();
    await cluster.etcdctl(["put", "marker", ""]);
    match(
      await fill(leader, 0, 3).then(() => "no refusal", errorText),
      /database space exceeded/,
      "the flood",
    );
    await leader.server.kill();
    await cluster.leader();
    for (const member of cluster.members.filter((each) => each !== leader)) {
      match((await cluster.etcdctlAt(member, ["put", "new", "key"])).stderr, /space exceeded/, "a new key");
      equal((await member.server.metrics())[NEEDED], 0, `${NEEDED} of ${member.name}`);
    }
    leader.server.spawn();
    await deleteAndCompact(cluster, leader.name);
    for (const member of cluster.members) await untilHealthy(member);
    await cluster.etcdctl(["put", "new", "key"]);
  };
  await withMemoryLimit(subject, LIMIT_BYTES, (first) =>
    withMemoryLimit(subject, LIMIT_BYTES, (second) =>
      withMemoryLimit(subject, LIMIT_BYTES, (third) => withCluster([first, second, third], run, OPTIONS)),
    ),
  );
}

export const suite: Suite = {
  schedule: "weekly/limits",
  needs: [CGROUPS],
  covers: ["src/member/health/", "src/member/snapshot/", "src/node/host/"],
};
export const cases: readonly Case[] = [
  {
    name: "small member: a live move under a memory limit that is too small fails no write on the other members",
    limitMs: 600_000,
    longOnly: true,
    run: liveMove,
  },
  {
    name: "small member: it fails no write of two etcd members, and returns after a compaction",
    limitMs: 600_000,
    longOnly: true,
    run: async (settings) => outgrown(settings, await realEtcd()),
  },
  {
    name: "small member: it fails no write of two larger members, and returns after a compaction",
    limitMs: 600_000,
    longOnly: true,
    run: (settings) => outgrown(settings, settings.subject),
  },
  {
    name: "small member: with equal limits a flood ends in NOSPACE, and the quorum survives the leader's death",
    limitMs: 600_000,
    longOnly: true,
    run: equalLimits,
  },
];
