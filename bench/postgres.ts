// Workloads for Cairn on PostgreSQL: a comparison with kine on the same server, twenty clusters on one database, and
// table growth under sustained load. PostgreSQL uses its default settings.
import { join } from "node:path";
import { setTimeout as delay } from "node:timers/promises";
import type { Postgres } from "../src/tools/lab/postgres.ts";
import { check, withServer } from "../test/framework/case.ts";
import { makeRunDir, removeRunDir } from "../test/framework/paths.ts";
import { peer } from "../test/framework/peers/go-programs.ts";
import { withKine } from "../test/framework/peers/kine.ts";
import { onJournal, withPostgres } from "../test/framework/peers/postgres.ts";
import { mustRun } from "../test/framework/process/command.ts";
import { cpuMs, memoryMb } from "../test/framework/process/process-usage.ts";
import { Server } from "../test/framework/server.ts";
import type { Measures } from "./session.ts";
import type { Comparison, ComparisonOptions, StandaloneWorkload } from "./workloads.ts";

const MIB = 1024 ** 2;
const SCHEMA = "bench";
/** By default kine opens a connection for each caller, and fails beyond the 100 that PostgreSQL allows. */
const KINE_POOL = ["--datastore-max-open-connections=80", "--datastore-max-idle-connections=80"];
const SOAK = { minutes: 30, rate: 600, valueBytes: 2048, sampleSeconds: 5 };
/** The factor by which the tables may grow in the last third of the run. Without reuse of space it would be 1.5. */
const GROWTH_MAX = 1.15;

async function kubeLoad(endpoint: string, seconds: number, more: readonly string[] = []): Promise<Measures> {
  const argv = [await peer("kubeload"), `--endpoint=${endpoint}`, `--duration=${seconds}s`, ...more];
  return JSON.parse(await mustRun(argv, { timeoutMs: (seconds + 300) * 1000 })) as Measures;
}

function besideKine({ command, pairs, quick, log }: ComparisonOptions): Promise<Comparison> {
  const seconds = quick ? 0.5 : 2.5;
  return withPostgres(async (postgres) => {
    const found: Comparison = { ours: [], peer: [] };
    for (let pair = 1; pair <= pairs; pair++) {
      log(`pair ${pair} of ${pairs}; the peer is kine`);
      await withServer(onJournal(command, postgres, SCHEMA), {}, async ({ endpoint }) => {
        found.ours.push(await kubeLoad(endpoint, seconds));
      });
      // Cleans up between runs, so that neither server is slowed by a vacuum or checkpoint that the other caused.
      await postgres.sql(`drop schema ${SCHEMA} cascade`, "checkpoint");
      await withKine(
        postgres.url,
        async ({ endpoint }) => {
          found.peer.push(await kubeLoad(endpoint, seconds));
        },
        KINE_POOL,
      );
      await postgres.sql("drop table kine", "checkpoint");
    }
    return found;
  });
}

/** Runs clusters with `replicas` replicas each, fills them with 4,096 objects of 1 KiB, and then leaves them idle. */
function tenants({ command, quick, log }: ComparisonOptions, replicas: number): Promise<Comparison> {
  const clusters = quick ? 2 : 20;
  return withPostgres(async (postgres) => {
    const dir = makeRunDir("bench-tenants");
    const servers: Server[] = [];
    try {
      for (let n = 0; n < clusters * replicas; n++) {
        const replica = onJournal(command, postgres, `tenant_${Math.floor(n / replicas)}`);
        const server = await Server.start(replica, { dataDir: join(dir, `${n}`) });
        servers.push(server);
        if (n % replicas === 0) await kubeLoad(server.endpoint, 0.1, ["--rate=600"]);
      }
      log(`${clusters} clusters of ${replicas} are filled`);
      const total = await idleUsage(postgres, servers, quick ? 2 : 15);
      const each = Object.entries(total).map(([metric, value]) => [metric, value / clusters]);
      return { ours: [Object.fromEntries(each)], peer: [{}] };
    } finally {
      await Promise.all(servers.map((server) => server.kill()));
      removeRunDir(dir);
    }
  });
}

async function idleUsage(postgres: Postgres, servers: readonly Server[], seconds: number): Promise<Measures> {
  const sum = (of: (pid: number) => number): number => servers.reduce((all, { pid }) => all + of(pid), 0);
  const nextTransaction = async () =>
    Number(await postgres.sql("select pg_snapshot_xmax(pg_current_snapshot())"));
  // Gives the replicas time to finish the background work that the load triggered.
  await delay(seconds * 1000);
  const sample = async () => ({ commits: await nextTransaction(), at: performance.now(), cpu: sum(cpuMs) });
  const before = await sample();
  await delay(seconds * 1000);
  const after = await sample();
  const elapsed = (after.at - before.at) / 1000;
  const others = "backend_type = 'client backend' and pid <> pg_backend_pid()";
  return {
    tenantCpu: (after.cpu - before.cpu) / elapsed,
    tenantCommits: (after.commits - before.commits) / elapsed,
    tenantRss: sum((pid) => memoryMb(pid, "VmRSS")),
    tenantConnections: Number(await postgres.sql(`select count(*) from pg_stat_activity where ${others}`)),
  };
}

/**
 * Snapshots and vacuum make the size oscillate, so peaks are compared. A quick run is too short to check for growth.
 */
function soak({ command, quick, log }: ComparisonOptions): Promise<Comparison> {
  const seconds = quick ? 2 * SOAK.sampleSeconds : SOAK.minutes * 60;
  return withPostgres(async (postgres) => {
    const found: Comparison = { ours: [], peer: [{}] };
    await withServer(onJournal(command, postgres, SCHEMA), {}, async ({ endpoint, pid }) => {
      const [load, sizes] = await Promise.all([
        kubeLoad(endpoint, seconds, [`--rate=${SOAK.rate}`, `--value-bytes=${SOAK.valueBytes}`]),
        sampleTables(postgres, seconds, log),
      ]);
      const earlier = Math.max(...sizes.slice(0, Math.floor((sizes.length * 2) / 3)));
      const tables = Math.max(...sizes);
      const written = (load["rate"]! * seconds * SOAK.valueBytes) / MIB;
      const summary = `peak ${earlier.toFixed(0)} MiB after two thirds, ${tables.toFixed(0)} MiB in all, for ${written.toFixed(0)} MiB of values`;
      if (!quick) {
        check(tables <= earlier * GROWTH_MAX && tables < written / 2, `the tables still grow: ${summary}`);
        log(`the tables have stopped growing: ${summary}`);
      }
      found.ours.push({ tables, written, ...load, rss: memoryMb(pid, "VmHWM") });
    });
    return found;
  });
}

/** Samples the total size of all tables and their indexes, in MiB, at regular intervals. */
async function sampleTables(
  postgres: Postgres,
  seconds: number,
  log: (text: string) => void,
): Promise<number[]> {
  const query = `
    select sum(mib), string_agg(relname || ' ' || round(mib), ', ' order by relname) filter (where mib >= 1)
    from pg_stat_user_tables, lateral (select pg_total_relation_size(relid) / ${MIB}.0 as mib) size`;
  const start = performance.now();
  const sizes: number[] = [];
  for (let at = SOAK.sampleSeconds; at <= seconds; at += SOAK.sampleSeconds) {
    await delay(Math.max(0, start + at * 1000 - performance.now()));
    const [total, each] = (await postgres.sql(query)).split("|");
    sizes.push(Number(total));
    if (at % 60 === 0) log(`minute ${at / 60}: ${Number(total).toFixed(0)} MiB (${each})`);
  }
  return sizes;
}

export const postgresWorkloads: readonly StandaloneWorkload[] = [
  { name: "postgres-kine", compare: besideKine },
  { name: "postgres-tenants-1", compare: (options) => tenants(options, 1) },
  { name: "postgres-tenants-2", compare: (options) => tenants(options, 2) },
  { name: "postgres-soak", main: "tables", onlyByName: true, compare: soak },
];
