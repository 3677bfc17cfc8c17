// Failover: the leader is killed, frozen or isolated, or a member's disk is full. Writes must resume and no
// acknowledged write may be lost. Prints how long the cluster accepted no writes; etcd's default election
// timeout is one second.
import { join } from "node:path";
import { type Case, check, equal, match, type Settings, type Suite } from "../../../test/framework/case.ts";
import type { Cluster, ClusterMember } from "../../../test/framework/cluster.ts";
import { compareHashes, times, underLoad, withCluster } from "../../../test/framework/cluster-case.ts";
import type { ClusterLoad } from "../../../test/framework/load/cluster-load.ts";
import { NETWORK } from "../../../test/framework/needs.ts";
import { Network } from "../../../test/framework/network.ts";
import { mustRun, runCommand } from "../../../test/framework/process/command.ts";
import { until } from "../../../test/framework/until.ts";
import { withVolume } from "../../../test/framework/volume.ts";

const electionMillis = 1000;
/** Writes count as resumed after this many acknowledgements. */
const resumed = 20;

interface Fault {
  inject(leader: ClusterMember): Promise<void>;
  repair(leader: ClusterMember): Promise<void>;
}

/** Queries through the cluster's helper, because members may be reachable only inside their network namespaces. */
async function leads(cluster: Cluster, member: ClusterMember): Promise<boolean> {
  const status = await cluster.status(member);
  return status !== undefined && status.leader === status.memberId;
}

/**
 * Applies the fault to the current leader, `rounds` times, and waits each time until writes resume. Returns
 * the gaps without writes in milliseconds.
 */
async function failLeaders(
  cluster: Cluster,
  load: ClusterLoad,
  rounds: number,
  fault: Fault,
): Promise<number[]> {
  const gaps: number[] = [];
  for (let round = 0; round < rounds; round++) {
    const leader = await cluster.leader();
    await load.mark();
    await fault.inject(leader);
    const others = cluster.members.filter((member) => member !== leader);
    await until(
      async () => (await Promise.all(others.map((other) => leads(cluster, other)))).includes(true),
      "another leader",
      60_000,
    );
    const { puts } = await load.report();
    await until(async () => (await load.report()).puts > puts + resumed, "writes after the fault", 60_000);
    // The gap is measured across all clients, because those of the failed member need extra time to reconnect.
    await until(async () => (await load.report()).longestGapMillis > 0, "a gap");
    gaps.push((await load.report()).longestGapMillis);
    await fault.repair(leader);
    await until(async () => (await cluster.status(leader)) !== undefined, "the failed member to rejoin");
    if (round % 10 === 9) await compareHashes(cluster, load);
  }
  await compareHashes(cluster, load);
  return gaps;
}

function printGaps(what: string, gaps: readonly number[]): void {
  const sorted = [...gaps].sort((a, b) => a - b);
  const within = sorted.filter((gap) => gap <= 2 * electionMillis).length;
  const median = sorted[Math.floor(sorted.length / 2)];
  console.log(
    `        ${what}: ${gaps.length} rounds, no writes for ${sorted[0]} to ${sorted.at(-1)} ms, median ${median}, ${within} within 2 election timeouts`,
  );
}

/**
 * Many clients with short timeouts, so that the gap measures the cluster and not one client's wait for a lost response.
 */
const clients = ["--clients", "12", "--think", "2ms", "--attempt", "300ms"];

function killing({ subject, rounds }: Settings): Promise<void> {
  return withCluster(times(3, subject), (cluster) =>
    underLoad(cluster, clients, async (load) => {
      const gaps = await failLeaders(cluster, load, rounds, {
        inject: ({ server }) => server.kill(),
        repair: ({ server }) => server.restart(),
      });
      printGaps("leader killed", gaps);
    }),
  );
}

function freezing({ subject, rounds }: Settings): Promise<void> {
  return withCluster(times(3, subject), (cluster) =>
    underLoad(cluster, clients, async (load) => {
      const gaps = await failLeaders(cluster, load, rounds, {
        inject: async ({ server }) => server.signal("SIGSTOP"),
        repair: async ({ server }) => server.signal("SIGCONT"),
      });
      printGaps("leader frozen", gaps);
    }),
  );
}

async function isolating({ subject, rounds }: Settings): Promise<void> {
  const network = await Network.create();
  const number = ({ name }: ClusterMember): number => Number(name.slice(1));
  try {
    await withCluster(
      times(3, subject),
      (cluster) =>
        underLoad(cluster, clients, async (load) => {
          const gaps = await failLeaders(cluster, load, rounds, {
            inject: (leader) => network.cut(number(leader)),
            repair: (leader) => network.heal(number(leader)),
          });
          printGaps("leader isolated from its peers", gaps);
        }),
      { network },
    );
  } finally {
    await network.close();
  }
}

/** Three members; m1 keeps its data on a volume of 64 MiB. */
async function withSmallVolume(
  { subject }: Settings,
  body: (cluster: Cluster, volume: string) => Promise<void>,
): Promise<void> {
  await withVolume(64, (volume) =>
    withCluster(times(3, subject), (cluster) => body(cluster, volume), {
      dataDir: (name) => (name === "m1" ? join(volume, name) : undefined),
    }),
  );
}

/** Fills one member's volume repeatedly while the others write. `role` is that member's Raft role. */
function fullVolume(settings: Settings, role: "follower" | "leader"): Promise<void> {
  return withSmallVolume(settings, (cluster, volume) =>
    underLoad(cluster, clients, (load) => fillMember(cluster, load, volume, settings.rounds, role)),
  );
}

/** What the real etcdctl and the health endpoints report about one member's full volume. */
async function reportsFullVolume(cluster: Cluster, volume: string): Promise<void> {
  const small = cluster.member("m1");
  const others = cluster.members.filter((member) => member !== small);
  const status = async (member: ClusterMember): Promise<string> =>
    (await cluster.etcdctlAt(member, ["--command-timeout=2s", "endpoint", "status", "-w", "table"])).stdout;
  if ((await cluster.leader()) === small)
    await cluster.etcdctlAt(small, ["move-leader", await cluster.idOf(others[0]!.name)]);
  const ballast = join(volume, "ballast");
  await runCommand(["dd", "if=/dev/zero", `of=${ballast}`, "bs=64k"]);
  const named = /no space left on the device of this member's log/;
  await until(
    async () => {
      // etcd exits when its device is full, and its supervisor reports that.
      if (!small.server.running) return true;
      await cluster.etcdctlAt(others[0]!, ["put", "big", "v".repeat(100_000)]);
      return named.test(await status(small));
    },
    "the member to report its full volume",
    120_000,
  );
  if (small.server.running) {
    const list = async (member: ClusterMember): Promise<string> =>
      (await cluster.etcdctlAt(member, ["alarm", "list"])).stdout.trim();
    match(await list(small), /^memberID:\d+ +alarm:NOSPACE$/, "alarm list at the full member");
    equal(await small.server.httpText("/health"), '{"health":"false","reason":"ALARM NOSPACE"}\n', "/health");
    match(await small.server.httpText("/readyz"), /\[-\]disk_space failed/, "/readyz");
    equal((await small.server.metrics())["cairn_device_full"], 1, "cairn_device_full");
    for (const other of others) equal(await list(other), "", `alarm list at ${other.name}`);
    const health = await cluster.etcdctlAt(small, ["endpoint", "health"]);
    match(health.stderr, /is unhealthy: .*(NOSPACE|no space left)/, "endpoint health");
  }
  for (const other of others) {
    equal(await other.server.httpStatus("/health"), 200, `/health of ${other.name}`);
    check(!/NOSPACE|no space/.test(await status(other)), `${other.name} reports only its own state`);
  }
  await mustRun(["rm", ballast]);
  if (!small.server.running) return;
  await until(
    async () => (await small.server.httpStatus("/health")) === 200,
    "the member to be healthy again",
    60_000,
  );
  check(!named.test(await status(small)), "the member's status has no errors");
}

async function fillMember(
  cluster: Cluster,
  load: ClusterLoad,
  volume: string,
  rounds: number,
  role: "follower" | "leader",
): Promise<void> {
  const gaps: number[] = [];
  const small = cluster.member("m1");
  for (let round = 0; round < rounds; round++) {
    const next = role === "leader" ? small : cluster.member("m2");
    await until(async () => {
      const leader = await cluster.leader();
      if ((leader === small) === (role === "leader")) return true;
      await cluster.etcdctlAt(leader, ["move-leader", await cluster.idOf(next.name)]);
      return false;
    }, `the small member as ${role}`);
    await load.mark();
    const { revision: begun } = await load.report();
    const ballast = join(volume, "ballast");
    await runCommand(["dd", "if=/dev/zero", `of=${ballast}`, "bs=64k"]);
    // Writes to preallocated space still succeed, so the member is affected only when its current segment is full.
    await until(
      async () => {
        await cluster.tryEtcdctl(["put", "big", "v".repeat(100_000)], small.name);
        const metrics = await small.server.httpText("/metrics").catch(() => "");
        return !small.server.running || /^cairn_device_full 1$/m.test(metrics);
      },
      "the member to run out of space",
      120_000,
    );
    await until(async () => !(await leads(cluster, small)), "another leader", 120_000);
    const { puts } = await load.report();
    await until(
      async () => (await load.report()).puts > puts + 50 * resumed,
      "writes while one member is full",
      120_000,
    );
    gaps.push((await load.report()).longestGapMillis);
    await mustRun(["rm", ballast]);
    const { revision } = await load.report();
    if ((await cluster.status(small)) === undefined)
      await small.server.kill().then(() => small.server.restart());
    await until(
      async () => ((await cluster.status(small))?.revision ?? 0) >= revision,
      "the member to catch up after space is freed",
      60_000,
    );
    // Without compaction the history alone would fill the volume. All watchers have already passed this
    // revision.
    await cluster.etcdctl(["compaction", `${begun}`]);
  }
  await compareHashes(cluster, load);
  // The member checks its free space every two seconds, and reports the volume as full until then.
  await until(async () => (await cluster.etcdctl(["alarm", "list"])).trim() === "", "no alarm is left");
  printGaps(`${role}'s volume full`, gaps);
}

export const suite: Suite = {
  schedule: "weekly/failover",
  needs: NETWORK,
  covers: ["src/core/raft/", "src/member/"],
};
export const cases: readonly Case[] = [
  {
    name: "failover: a killed leader interrupts writes briefly and loses nothing",
    limitMs: 900_000,
    alone: true,
    run: killing,
  },
  {
    name: "failover: a frozen leader interrupts writes briefly and loses nothing",
    longOnly: true,
    limitMs: 900_000,
    alone: true,
    run: freezing,
  },
  {
    name: "failover: an isolated leader interrupts writes briefly and loses nothing",
    longOnly: true,
    limitMs: 900_000,
    alone: true,
    run: isolating,
  },
  {
    name: "failover: a follower with a full volume does not stop writes, and catches up when it has space",
    longOnly: true,
    limitMs: 900_000,
    alone: true,
    run: (settings) => fullVolume(settings, "follower"),
  },
  {
    name: "failover: a leader with a full volume steps down, and catches up when it has space",
    longOnly: true,
    limitMs: 900_000,
    alone: true,
    run: (settings) => fullVolume(settings, "leader"),
  },
  {
    name: "failover: only the member with a full volume reports it in status, alarms, health and metrics",
    run: (settings) => withSmallVolume(settings, reportsFullVolume),
  },
];
