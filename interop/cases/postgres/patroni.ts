// Tests replicas under a real kube-apiserver while a real Patroni fails their database over. Nothing acknowledged may
// be lost, no replica may exit, and no command may be needed. Plain SQL and kine write to the same database for comparison.
import { Client } from "../../../src/client/index.ts";
import { type Case, check, equal, type Settings, type Suite } from "../../../test/framework/case.ts";
import type { Cluster, ClusterMember } from "../../../test/framework/cluster.ts";
import { times, withCluster } from "../../../test/framework/cluster-case.ts";
import { MICROMAMBA, PYTHON } from "../../../test/framework/needs.ts";
import { makeRunDir } from "../../../test/framework/paths.ts";
import { withKine } from "../../../test/framework/peers/kine.ts";
import { Kubernetes } from "../../../test/framework/peers/kubernetes.ts";
import {
  type Patroni,
  type PatroniMode,
  type Roles,
  withPatroni,
} from "../../../test/framework/peers/patroni.ts";
import { until } from "../../../test/framework/until.ts";
import {
  appliedTwice,
  CONFIG_MAPS,
  type ConfigMap,
  configMaps,
  creations,
  inserts,
  puts,
  revisionsOf,
  Writer,
} from "./patroni-writers.ts";

const LIMIT_MS = 3 * 3_600_000;
const RECOVERY_LIMIT_MS = 120_000;
/** About two seconds of writes: the lag of an asynchronous standby, and the proof that a writer has recovered. */
const WRITES = 15;

type Site = {
  readonly patroni: Patroni;
  readonly cluster: Cluster;
  readonly writers: Readonly<Record<"kube-apiserver" | "Cairn" | "plain SQL" | "kine", Writer>>;
};
type Event = (site: Site, roles: Roles) => Promise<void>;

/** Waits for new acknowledged writes. kine is only observed, so it may stay down. */
async function writesGoOn({ cluster, writers }: Site, killed?: ClusterMember): Promise<void> {
  const now = performance.now();
  for (const name of ["plain SQL", "Cairn", "kube-apiserver"] as const) {
    const wrote = (): boolean => {
      for (const member of cluster.members)
        check(member === killed || member.server.running, `${member.name} exited`);
      return writers[name].countSince(now) >= WRITES;
    };
    await until(wrote, `writes of ${name}`, RECOVERY_LIMIT_MS, 100);
  }
}

/** Lets an asynchronous primary acknowledge writes that its standby will never have. */
async function leaveBehind(site: Site, { primary, standby }: Roles): Promise<void> {
  // Stops the sender, because a stopped receiver would find the WAL in its socket later.
  primary.signal(/walsender/, "SIGSTOP");
  await writesGoOn(site);
  const newest = "select max(seq) from cairn.log";
  const behind = Number(await primary.sql(newest)) - Number(await standby.sql(newest));
  check(behind >= WRITES, `the standby lacks only ${behind} rows of the journal`);
  console.log(`        the standby lacks ${behind} rows of the journal`);
}

/** Kills the primary's node, and `replica` with it. Both come back when writes succeed again. */
async function killPrimary(site: Site, roles: Roles, replica?: ClusterMember): Promise<void> {
  const restored = async (): Promise<number> => {
    const survivors = site.cluster.members.filter((member) => member !== replica);
    const all = await Promise.all(survivors.map(({ server }) => server.metrics()));
    return all.reduce((sum, metrics) => sum + metrics["cairn_journal_restored_entries_total"]!, 0);
  };
  const lags = site.patroni.mode === "asynchronous";
  const before = await restored();
  if (lags) await leaveBehind(site, roles);
  await roles.primary.kill();
  await replica?.server.kill();
  await writesGoOn(site, replica);
  const entries = (await restored()) - before;
  check(lags ? entries >= WRITES : entries === 0, `the replicas appended ${entries} entries again`);
  roles.primary.start();
  await replica?.server.restart();
}

const events = {
  "primary killed": killPrimary,
  // Only the follower is left with the rows that an asynchronous standby lacks.
  "primary and leading replica killed": async (site, roles) =>
    killPrimary(site, roles, await site.cluster.leader()),
  switchover: ({ patroni }, { primary, standby }) => patroni.switchOver(primary, standby),
  // Patroni restarts the server in place.
  "PostgreSQL crashed": async (_site, { primary }) => primary.signal(/^[^\0]*postgres\0-D\0/, "SIGKILL"),
  async "standby killed"(site, { standby }) {
    await standby.kill();
    await writesGoOn(site);
    standby.start();
  },
} satisfies Record<string, Event>;

/** Each round has a failover, and most have a second event. */
async function runRounds(site: Site, rounds: number): Promise<void> {
  const pauses = new Map<string, number[][]>();
  const run = async (name: keyof typeof events) => {
    const before = await site.patroni.settled();
    const start = performance.now();
    await events[name](site, before);
    await writesGoOn(site);
    // The pause includes the return of the node, which changes the synchronous standbys again.
    const after = await site.patroni.settled();
    await writesGoOn(site);
    const seconds = Object.values(site.writers).map((writer) => writer.pauseSince(start));
    pauses.set(name, [...(pauses.get(name) ?? []), seconds]);
    console.log(`        ${name}: ${byWriter(site, (n) => `${seconds[n]!.toFixed(1)} s`)}`);
    return after.primary !== before.primary;
  };
  await writesGoOn(site);
  for (let round = 0; round < rounds; round++) {
    check(await run(round % 2 === 0 ? "primary killed" : "switchover"), "the primary is still the same");
    if (round % 3 !== 2) await run(round % 3 === 0 ? "PostgreSQL crashed" : "standby killed");
    else if (site.patroni.mode === "asynchronous") await run("primary and leading replica killed");
  }
  for (const [name, rows] of pauses) {
    const summary = (n: number): string => {
      const sorted = rows.map((row) => row[n]!).sort((a, b) => a - b);
      const median = (sorted[(sorted.length - 1) >> 1]! + sorted[sorted.length >> 1]!) / 2;
      return `${median.toFixed(1)} (${sorted.at(-1)!.toFixed(1)})`;
    };
    console.log(`        median (longest) of ${rows.length} × ${name}: ${byWriter(site, summary)}`);
  }
}

function byWriter({ writers }: Site, text: (index: number) => string): string {
  return Object.keys(writers)
    .map((name, n) => `${name} ${text(n)}`)
    .join(", ");
}

async function checkLedgers({ patroni, writers }: Site): Promise<void> {
  for (const [name, writer] of Object.entries(writers)) {
    const lost = await writer.lost();
    console.log(`        ${name} lost ${lost.length} of ${writer.ledger.length} acknowledged writes`);
    if (name === "kube-apiserver" || name === "Cairn") equal(lost, [], `the writes that ${name} lost`);
    if (name === "plain SQL" && patroni.mode === "asynchronous")
      check(lost.length >= WRITES, "the database lost too few rows to test their repair");
  }
}

/** One watch must report every ConfigMap once and in order. `kubectl get --raw` does not reconnect. */
async function underWatch(kubernetes: Kubernetes, body: () => Promise<void>): Promise<void> {
  const lines: string[] = [];
  const path = `${CONFIG_MAPS}?watch=1&timeoutSeconds=${LIMIT_MS / 1000}`;
  let ended: string | undefined;
  void kubernetes
    .tryKubectl(["get", "--raw", path], { onLine: (line) => lines.push(line), timeoutMs: LIMIT_MS })
    .then(({ stderr }) => {
      ended = `${stderr} ${lines.at(-1)}`;
    });
  // The events that precede the watch are not ordered.
  await configMaps(kubernetes).write("first");
  await until(() => lines.length > 0, "the first event");
  await body();
  const stored = [...(await configMaps(kubernetes).read())].sort((a, b) => a[1] - b[1]);
  await until(() => ended !== undefined || lines.length >= stored.length, "the last event");
  check(ended === undefined, `the watch was closed: ${ended}`);
  const seen = lines.map((line): ConfigMap => JSON.parse(line).object);
  equal(revisionsOf(seen), stored, "the events of the watch");
  console.log(`        one watch saw all ${seen.length} ConfigMaps, once and in order`);
}

async function underLoad(patroni: Patroni, cluster: Cluster, kineEndpoint: string, rounds: number) {
  const servers = cluster.members.map(({ server }) => server);
  const kubernetes = await Kubernetes.start(servers, makeRunDir("apiserver-patroni"));
  const cairn = new Client({ endpoints: servers.map(({ endpoint }) => endpoint) });
  const kine = new Client({ endpoints: [kineEndpoint] });
  try {
    await underWatch(kubernetes, async () => {
      const writers = {
        "kube-apiserver": new Writer(configMaps(kubernetes)),
        Cairn: new Writer(puts(cairn)),
        "plain SQL": new Writer(inserts(patroni)),
        kine: new Writer(creations(kine)),
      };
      const site = { patroni, cluster, writers };
      const stop = () => Promise.all(Object.values(writers).map((writer) => writer.stop()));
      await runRounds(site, rounds).catch((error) => {
        // A write may wait forever for a standby.
        void stop();
        throw error;
      });
      await stop();
      await checkLedgers(site);
    });
    equal(await appliedTwice(cairn), [], "the writes that were applied twice");
    await cluster.equalHashes();
    equal((await cluster.etcdctl(["alarm", "list"])).trim(), "", "alarms");
  } finally {
    await Promise.all([cairn.close(), kine.close(), kubernetes.stop()]);
  }
}

function failovers(mode: PatroniMode, { subject, failovers: rounds }: Settings): Promise<void> {
  return withPatroni(mode, async (patroni) => {
    const { primary } = await patroni.settled();
    await primary.sql("create table ledger (name text primary key)");
    await primary.sql("create role cairn login");
    await primary.sql("create schema cairn");
    await primary.sql("grant all on schema cairn to cairn");
    await primary.sql("grant pg_read_all_stats to cairn");
    const hosts = patroni.nodes.map(({ port }) => `127.0.0.1:${port}`);
    const url = `postgres://cairn@${hosts.join(",")}/postgres?sslmode=disable`;
    const durability = mode === "asynchronous" ? "single-copy" : "standby";
    const argv = [...subject.argv, "--journal-url", url, "--journal-durability", durability];
    // kine's URL parser accepts several hosts only as parameters.
    const kineUrl =
      "postgres://postgres@127.0.0.1/postgres?sslmode=disable&target_session_attrs=read-write" +
      `&host=${hosts.map(() => "127.0.0.1").join(",")}&port=${patroni.nodes.map(({ port }) => port).join(",")}`;
    await withCluster(times(2, { ...subject, argv }), (cluster) =>
      withKine(kineUrl, ({ endpoint }) => underLoad(patroni, cluster, endpoint, rounds)),
    );
  });
}

export const suite: Suite = {
  schedule: "weekly/postgres",
  needs: [MICROMAMBA, PYTHON],
  covers: ["src/member/journal/", "src/node/postgres/"],
};
export const cases: readonly Case[] = (["asynchronous", "synchronous", "quorum"] as const).map((mode) => ({
  name: `patroni: ${mode} mode loses no write of Kubernetes, and needs no operator`,
  limitMs: LIMIT_MS,
  longOnly: true,
  run: (settings) => failovers(mode, settings),
}));
