// Tests replicas on a real primary and synchronous standby that fail under load. Whatever the database does, a client
// must get an error or a correct response. No acknowledged write is lost, so no replica may exit or raise an alarm.
import { rmSync } from "node:fs";
import { setTimeout as delay } from "node:timers/promises";
import { Client, compare, op } from "../../../src/client/index.ts";
import type { Postgres, PostgresPair } from "../../../src/tools/lab/postgres.ts";
import { type Case, check, equal, match, type Settings, type Suite } from "../../../test/framework/case.ts";
import type { Cluster, ClusterMember } from "../../../test/framework/cluster.ts";
import { times, underLoad, withCluster } from "../../../test/framework/cluster-case.ts";
import type { ClusterLoad } from "../../../test/framework/load/cluster-load.ts";
import { POSTGRES, ROOT } from "../../../test/framework/needs.ts";
import { makeRunDir } from "../../../test/framework/paths.ts";
import { Kubernetes } from "../../../test/framework/peers/kubernetes.ts";
import { onJournal, withPostgres, withPostgresPair } from "../../../test/framework/peers/postgres.ts";
import { mustRun } from "../../../test/framework/process/command.ts";
import { processTree } from "../../../test/framework/process/process-usage.ts";
import { random } from "../../../test/framework/random.ts";
import type { Server } from "../../../test/framework/server.ts";
import { until } from "../../../test/framework/until.ts";
import { withVolume } from "../../../test/framework/volume.ts";
import { withCheckedHistory } from "./history.ts";

const SCHEMA = "failover";
const LOAD = ["--clients", "6", "--think", "20ms", "--attempt", "1s"];
const RECOVERY_LIMIT_MS = 60_000;
const CRASHES = 30;
/** The amount written per round. It is enough for a full run to upload snapshots and trim the log between faults. */
const BALLAST_MIB = 8;
const LEASE_SECONDS = 5;
const WAITING_COMMITS = "from pg_stat_activity where wait_event = 'SyncRep'";

type Site = { readonly pair: PostgresPair; readonly cluster: Cluster };

function withSite(
  { subject }: Settings,
  replicas: number,
  body: (site: Site) => Promise<void>,
): Promise<void> {
  return withPostgresPair((pair) =>
    withCluster(times(replicas, onJournal(subject, pair, SCHEMA)), async (cluster) => {
      await body({ pair, cluster });
      await checkIntact(cluster);
    }),
  );
}

function underCheckedLoad(cluster: Cluster, body: (load: ClusterLoad) => Promise<void>): Promise<void> {
  return withCheckedHistory(cluster, () => underLoad(cluster, LOAD, body));
}

async function checkIntact(cluster: Cluster): Promise<void> {
  await allWrite(cluster);
  await cluster.equalHashes();
  equal((await cluster.etcdctl(["alarm", "list"])).trim(), "", "alarms");
}

async function allWrite(cluster: Cluster, members = cluster.members): Promise<void> {
  for (const member of members) {
    const writes = async (): Promise<boolean> => {
      check(member.server.running, `${member.name} exited`);
      return (await cluster.etcdctlAt(member, ["--command-timeout=1s", "put", "probe", "1"])).code === 0;
    };
    await until(writes, `a write through ${member.name}`, RECOVERY_LIMIT_MS, 100);
  }
}

/** Adds one MiB to the journal without adding data to the key-value store. */
async function addBallast({ endpoint }: Server, timeoutMillis: number): Promise<void> {
  const client = new Client({ endpoints: [endpoint], timeoutMillis });
  const success = [op.put("ballast", new Uint8Array(1024 ** 2))];
  await client.txn({ compare: [compare.version("ballast", "=", 1)], success }).finally(() => client.close());
}

function signalAll(pids: readonly number[], signal: NodeJS.Signals): void {
  for (const pid of pids) {
    try {
      process.kill(pid, signal);
    } catch {
      // The backend has already exited.
    }
  }
}

/** Freezes every process of the server while `body` runs, and then kills them without notifying their clients. */
async function killAfter(postgres: Postgres, body?: () => Promise<void>): Promise<void> {
  // Stops the postmaster first, so that it cannot fork new backends.
  signalAll([postgres.pid!], "SIGSTOP");
  const children = processTree(postgres.pid!).slice(1);
  const kill = (): void => signalAll(children, "SIGKILL");
  process.on("exit", kill);
  try {
    signalAll(children, "SIGSTOP");
    await body?.();
  } finally {
    process.off("exit", kill);
    kill();
    await postgres.crash();
  }
}

/**
 * Cancels the commits that wait for the standby. PostgreSQL then makes them visible and reports success, although no
 * standby has them.
 */
function cancelWaitingCommits(postgres: Postgres): Promise<void> {
  return postgres.waitFor(`select count(pg_cancel_backend(pid)) > 0 ${WAITING_COMMITS}`);
}

/** Each fault kills the primary and promotes the standby. */
const databaseFaults: Record<string, (pair: PostgresPair) => Promise<void>> = {
  async "killed with visible rows that the standby does not have"(pair) {
    await pair.standby.crash();
    // The second commit is the replica's attempt to determine the outcome of the first.
    for (let n = 0; n < 2; n++) await cancelWaitingCommits(pair.primary);
    await killAfter(pair.primary);
    await pair.standby.start();
    await pair.promote();
  },
  async killed(pair) {
    await killAfter(pair.primary);
    await pair.promote();
  },
  "frozen, then killed": (pair) => killAfter(pair.primary, () => pair.promote()),
};

/** Each fault returns a function that brings the replica back. */
const replicaFaults: Record<string, (server: Server) => Promise<() => void>> = {
  async frozen(server) {
    server.signal("SIGSTOP");
    return () => server.signal("SIGCONT");
  },
  async wiped(server) {
    await wipe(server);
    return () => server.spawn();
  },
  async killed(server) {
    await server.kill();
    return () => server.spawn();
  },
};

async function wipe(server: Server): Promise<void> {
  await server.kill();
  rmSync(server.options.dataDir, { recursive: true });
}

/** Crashes one or all replicas, and fails over the database before they restart. Returns a description of the round. */
async function crashRound({ pair, cluster }: Site, round: number, next: () => number): Promise<string> {
  // Nine rounds cover every combination of faults.
  const [databaseFate, failDatabase] = Object.entries(databaseFaults)[round % 3]!;
  const [replicaFate, failReplica] = Object.entries(replicaFaults)[(round + Math.floor(round / 3)) % 3]!;
  const leader = await cluster.leader();
  for (let n = 0; n < BALLAST_MIB; n++) await addBallast(leader.server, RECOVERY_LIMIT_MS);
  await delay(next() * 500);
  const all = round % 5 === 4;
  const victims = all
    ? cluster.members
    : [round % 2 === 0 ? leader : cluster.members[Math.floor(next() * 3)]!];
  const databaseFirst = all || next() < 0.5;
  if (databaseFirst) await failDatabase(pair);
  const revivals = await Promise.all(victims.map(({ server }) => failReplica(server)));
  if (!databaseFirst) await failDatabase(pair);
  await pair.rebuildStandby();
  await allWrite(
    cluster,
    cluster.members.filter((member) => !victims.includes(member)),
  );
  for (const revive of revivals) revive();
  await checkIntact(cluster);
  const who = all ? "all replicas" : victims[0] === leader ? "leader" : "follower";
  return `primary ${databaseFate}; ${who} ${replicaFate}`;
}

function crashes(settings: Settings): Promise<void> {
  const rounds = settings.quick ? 2 : Math.min(settings.rounds, CRASHES);
  const next = random(settings.seed);
  console.log(`        seed ${settings.seed}`);
  return withSite(settings, 3, (site) =>
    underCheckedLoad(site.cluster, async (load) => {
      for (let round = 0; round < rounds; round++) {
        await load.mark();
        const what = await crashRound(site, round, next);
        const { longestGapMillis, problems } = await load.report();
        console.log(`        ${round + 1}: ${what}: ${longestGapMillis} ms without writes`);
        equal(problems, [], "violations found by the load");
      }
      const first = Number(await site.pair.primary.sql(`select min(seq) from ${SCHEMA}.log`));
      check(rounds < CRASHES || first > 1, "the log was never trimmed");
    }),
  );
}

/** Checks a replica's responses while the database cannot commit. The key `kept` must exist. */
async function checkOutage(cluster: Cluster, member: ClusterMember): Promise<void> {
  const refused = [
    ["put", "refused", "1"],
    ["get", "kept"],
  ].map(async (args) => {
    const { code, stderr } = await cluster.etcdctlAt(member, ["--command-timeout=2s", ...args]);
    check(code !== 0, `${member.name} completed a ${args[0]} that the database cannot have confirmed`);
    match(stderr, /Error: (context deadline exceeded|etcdserver: )|DeadlineExceeded/, "the error");
  });
  await Promise.all(refused);
  const { stdout } = await cluster.etcdctlAt(member, ["get", "kept", "--consistency=s"]);
  equal(stdout, "kept\n1\n", `a serializable read at ${member.name}`);
  await until(async () => (await member.server.httpStatus("/readyz")) !== 200, `${member.name} is not ready`);
}

/** A lease that cannot be renewed must survive an outage longer than its TTL, and expire afterwards. */
async function leaseThroughOutage(
  cluster: Cluster,
  begin: () => Promise<void>,
  end: () => Promise<void>,
): Promise<void> {
  const client = new Client({ endpoints: cluster.endpoints.split(",") });
  try {
    const { id } = await client.lease.grant(LEASE_SECONDS);
    await client.put("kept", "1", { lease: id });
    await client.lease.keepAliveOnce(id);
    await begin();
  } finally {
    await client.close();
  }
  await delay((LEASE_SECONDS + 1) * 1000);
  await Promise.all(cluster.members.map((member) => checkOutage(cluster, member)));
  const ending = performance.now();
  await end();
  await allWrite(cluster);
  const isGone = async () => (await cluster.etcdctl(["get", "kept"])) === "";
  await until(isGone, "the expiry of the lease", RECOVERY_LIMIT_MS, 250);
  // A slow host can only increase the measured lifetime, so it cannot fail this check.
  const lived = Math.round(performance.now() - ending);
  check(lived >= LEASE_SECONDS * 1000, `the lease expired ${lived} ms after the outage: it was not extended`);
}

function withoutStandby(settings: Settings): Promise<void> {
  return withSite(settings, 2, ({ pair, cluster }) =>
    underCheckedLoad(cluster, () =>
      leaseThroughOutage(
        cluster,
        () => pair.standby.crash(),
        () => pair.standby.start(),
      ),
    ),
  );
}

/** A single idle replica writes nothing, but must still detect the outage before the lease expires. */
function idleOutage(settings: Settings): Promise<void> {
  return withSite(settings, 1, async ({ pair, cluster }) => {
    await leaseThroughOutage(
      cluster,
      () => pair.primary.crash(),
      () => pair.primary.start(),
    );
  });
}

/**
 * PostgreSQL does not detect a client's disconnect while its commit is waiting, so abandoned commits could exhaust the
 * connections of a shared database.
 */
function abandonedCommits(settings: Settings): Promise<void> {
  return withSite(settings, 2, async ({ pair, cluster }) => {
    await pair.standby.crash();
    await delay(45_000);
    const open = await pair.primary.sql(
      "select count(*) - 1 from pg_stat_activity where backend_type = 'client backend'",
    );
    console.log(`        ${open} connections after 45 s`);
    check(Number(open) <= 2 * cluster.members.length + 1, "the replicas exhaust the database's connections");
    await pair.standby.start();
  });
}

/** The tables are on a small volume. A full WAL volume would crash the server instead. */
function fullDatabase({ subject }: Settings): Promise<void> {
  const onVolume = async (postgres: Postgres, volume: string): Promise<void> => {
    postgres.own(volume);
    await postgres.sql(
      `create tablespace small location '${volume}'`,
      "alter database postgres set default_tablespace = small",
    );
    await withCluster(times(2, onJournal(subject, postgres)), async (cluster) => {
      await cluster.etcdctl(["put", "kept", "1"]);
      await underCheckedLoad(cluster, async () => {
        const leader = await cluster.leader();
        const isFull = async (): Promise<boolean> => {
          await Promise.allSettled([addBallast(leader.server, 2_000)]);
          return postgres.log().includes("No space left on device");
        };
        await until(isFull, "a full volume");
        // Small rows may still fit into the table's last page; the linearizability check covers those.
        const [large] = await Promise.allSettled([addBallast(leader.server, 4_000)]);
        equal(large.status, "rejected", "a write to the full database");
        equal(await cluster.etcdctl(["get", "kept", "--consistency=s"]), "kept\n1\n", "a serializable read");
        await until(
          () => cluster.members.some(({ server }) => /space|full/.test(server.log())),
          "the cause in a replica's log",
        );
        await mustRun(["mount", "-o", "remount,size=256m", volume]);
        await checkIntact(cluster);
      });
    });
  };
  return withPostgres((postgres) => withVolume(8, (volume) => onVolume(postgres, volume), postgres.dir));
}

/**
 * The former primary is the first host in the URL and is missing the newer rows. It first accepts connections without
 * responding, and then restarts as a primary whose commits never complete.
 */
function formerPrimary(settings: Settings): Promise<void> {
  return withPostgres((newStandby) =>
    withSite(settings, 3, ({ pair, cluster }) =>
      underCheckedLoad(cluster, async () => {
        const former = pair.primary;
        await killAfter(former, async () => {
          await pair.promote();
          await newStandby.follow(pair.primary);
          await allWrite(cluster);
        });
        await former.start();
        await pair.primary.crash();
        await pair.primary.start();
        await checkIntact(cluster);
        for (const end of [(server: Server) => server.kill(), wipe]) {
          const { server } = await cluster.leader();
          await end(server);
          server.spawn();
          await checkIntact(cluster);
        }
        // After this, no replica has newer state than the former primary.
        for (const { server } of cluster.members) await wipe(server);
        for (const { server } of cluster.members) server.spawn();
        await checkIntact(cluster);
      }),
    ),
  );
}

/**
 * kube-apiserver closes its clients' watches when its etcd watch closes, and `kubectl get --raw` does not reconnect.
 */
function kubernetesWatches(settings: Settings): Promise<void> {
  return withSite(settings, 2, async ({ pair, cluster }) => {
    const kubernetes = await Kubernetes.start(
      cluster.members.map(({ server }) => server),
      makeRunDir("apiserver-failover"),
    );
    const path = "/api/v1/namespaces/kube-system/configmaps";
    let events = "";
    let ended = false;
    const onLine = (line: string): void => {
      events += line;
    };
    const watching = kubernetes
      .tryKubectl(["get", "--raw", `${path}?watch=1`], { onLine, timeoutMs: 300_000 })
      .then(() => {
        ended = true;
      });
    const createAndSee = async (name: string): Promise<void> => {
      equal((await kubernetes.call("POST", path, { metadata: { name } })).status, 201, `creation of ${name}`);
      await until(() => ended || events.includes(`"${name}"`), `the event of ${name}`);
      check(!ended, `the watch was closed: ${events.slice(-500)}`);
    };
    const cacheStarts = async (): Promise<string[]> =>
      (await kubernetes.call("GET", "/metrics")).text.match(
        /^apiserver_watch_cache_initializations_total.*/gm,
      ) ?? [];
    try {
      await createAndSee("before");
      const before = await cacheStarts();
      check(before.length > 0, "kube-apiserver does not count the starts of its watch caches");
      await killAfter(pair.primary);
      await delay(30_000);
      await pair.promote();
      await pair.rebuildStandby();
      await allWrite(cluster);
      await createAndSee("after");
      const after = await cacheStarts();
      equal(
        before.filter((line) => !after.includes(line)),
        [],
        "watch caches that listed again",
      );
      console.log(`        none of ${before.length} watch caches listed again`);
    } finally {
      await kubernetes.stop();
      await watching;
    }
  });
}

const plainCases: readonly Case[] = [
  {
    name: "crashes with promotion, and killed, frozen and wiped replicas, keep histories linearizable",
    limitMs: 1_800_000,
    run: crashes,
  },
  {
    name: "without a standby, no write is acknowledged and no lease expires",
    longOnly: true,
    run: withoutStandby,
  },
  {
    name: "a full database stops writes until it has space",
    longOnly: true,
    needs: [ROOT],
    run: fullDatabase,
  },
  { name: "a long wait for the standby does not exhaust connections", longOnly: true, run: abandonedCommits },
  { name: "the leases of a single replica survive an outage", longOnly: true, run: idleOutage },
  {
    name: "a former primary that is first in the URL misleads no replica",
    longOnly: true,
    run: formerPrimary,
  },
  {
    name: "the watches of Kubernetes survive a failover of 30 s",
    limitMs: 900_000,
    longOnly: true,
    run: kubernetesWatches,
  },
];

export const suite: Suite = {
  schedule: "weekly/postgres",
  needs: [POSTGRES],
  covers: ["src/member/journal/", "src/node/postgres/"],
};
export const cases: readonly Case[] = plainCases.map((one) => ({
  ...one,
  name: `database faults: ${one.name}`,
}));
