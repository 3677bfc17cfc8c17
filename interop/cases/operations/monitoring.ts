// Checks the alerts and the Grafana dashboard of deploy/ with promtool and with a real Prometheus that scrapes members,
// replicas and a backup. A query that names a wrong metric or label must fail here.
import { readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { parse } from "yaml";
import { PROMPT, withBackup } from "../../../test/framework/backup.ts";
import { type Case, check, equal, match, type Suite } from "../../../test/framework/case.ts";
import { certificatesIn } from "../../../test/framework/certificates.ts";
import type { Cluster } from "../../../test/framework/cluster.ts";
import { times, withCluster } from "../../../test/framework/cluster-case.ts";
import { POSTGRES, PROMETHEUS } from "../../../test/framework/needs.ts";
import { makeRunDir, projectRoot } from "../../../test/framework/paths.ts";
import { onJournal, withPostgres } from "../../../test/framework/peers/postgres.ts";
import { prometheusProgram } from "../../../test/framework/peers/prometheus.ts";
import { freePort } from "../../../test/framework/ports.ts";
import { mustRun, runCommand } from "../../../test/framework/process/command.ts";
import { ownProgram } from "../../../test/framework/process/own-programs.ts";
import { until } from "../../../test/framework/until.ts";

type Sample = { readonly metric: Readonly<Record<string, string>>; readonly value: [number, string] };
type Query = (expression: string) => Promise<Sample[]>;

const ALERTS = join(projectRoot, "deploy/prometheus/alerts.yaml");
const WAIT_MILLIS = 120_000;
/** A busy or full host can trigger these alerts. */
const OF_SPEED = /DiskNearlyFull|Slow|Starved|Flapping|Failing|CutOff|JournalUnavailable|NoLeader/;

/** `jobs` maps each scrape job to its targets. */
async function withPrometheus(
  jobs: Readonly<Record<string, readonly string[]>>,
  body: (query: Query) => Promise<void>,
): Promise<void> {
  const [dir, address] = [makeRunDir("prometheus"), `127.0.0.1:${await freePort()}`];
  const config = {
    global: { scrape_interval: "2s", evaluation_interval: "2s" },
    rule_files: [ALERTS],
    scrape_configs: Object.entries(jobs).map(([job_name, targets]) => ({
      job_name,
      static_configs: [{ targets }],
    })),
  };
  writeFileSync(join(dir, "prometheus.yml"), JSON.stringify(config));
  const flags = [
    "--config.file=prometheus.yml",
    "--storage.tsdb.path=data",
    `--web.listen-address=${address}`,
  ];
  const stop = new AbortController();
  const options = { cwd: dir, signal: stop.signal, timeoutMs: 600_000 };
  const ended = runCommand([await prometheusProgram("prometheus"), ...flags], options);
  try {
    const isReady = () =>
      fetch(`http://${address}/-/ready`).then(
        ({ ok }) => ok,
        () => false,
      );
    await until(isReady, "the start of Prometheus", WAIT_MILLIS, 100);
    await body(async (query) => {
      const response = await fetch(`http://${address}/api/v1/query?${new URLSearchParams({ query })}`);
      const { data, error } = (await response.json()) as { data: { result: Sample[] }; error?: string };
      check(error === undefined, `${query}: ${error}`);
      return data.result.filter(({ value }) => value[1] !== "NaN");
    });
  } finally {
    stop.abort();
    await ended;
  }
}

/** Returns the expression that each alert compares with its threshold or passes to absent(). */
function alertQueries(): string[] {
  const { groups } = parse(readFileSync(ALERTS, "utf8")) as { groups: { rules: { expr: string }[] }[] };
  return groups
    .flatMap(({ rules }) => rules)
    .map(({ expr }) => expr.replace(/(==|>|<) [\d.]+\s*$/, "").replace(/^absent/, ""));
}

/** The queries of panels and variables, as Grafana sends them for series without `cluster` and `namespace`. */
function grafanaQueries(): string[] {
  const { panels, templating } = JSON.parse(
    readFileSync(join(projectRoot, "deploy/grafana/cairn.json"), "utf8"),
  ) as { panels: { targets?: { expr: string }[] }[]; templating: { list: { query: string }[] } };
  const ofVariables = templating.list.flatMap(
    ({ query }) => /^label_values\((.+), \w+\)$/.exec(query)?.[1] ?? [],
  );
  const ofPanels = panels.flatMap(({ targets = [] }) => targets.map(({ expr }) => expr));
  return [...ofVariables, ...ofPanels].map((query) =>
    query
      .replace(/\$(cluster|namespace)/g, "")
      .replace(/\$\{?job\}?/g, query.includes("cairn_journal_") ? "cairn-journal" : "cairn")
      .replaceAll("$__rate_interval", "1m"),
  );
}

async function setAlarms(cluster: Cluster, action: "ACTIVATE" | "DEACTIVATE"): Promise<void> {
  const member = cluster.members[0]!;
  // Raises the alarm for a nonexistent member ID. A real member with free space would clear its own NOSPACE alarm soon
  // after startup.
  const memberID = "1";
  for (const alarm of ["NOSPACE", "CORRUPT"]) {
    const body = JSON.stringify({ action, memberID, alarm });
    const response = await fetch(`${member.server.clientUrl}/v3/maintenance/alarm`, { method: "POST", body });
    check(response.ok, `${body}: ${await response.text()}`);
  }
}

/** Writes to `clusters` in each round, because rate queries need traffic. */
async function allReturnData(query: Query, queries: readonly string[], clusters: Cluster[]): Promise<void> {
  const empty = new Set(queries);
  const round = async (): Promise<boolean> => {
    for (const cluster of clusters) await cluster.etcdctl(["put", "key", "value"]);
    for (const one of empty) if ((await query(one)).length > 0) empty.delete(one);
    return empty.size === 0;
  };
  await until(round, { what: "data for each query", logs: () => [...empty].join("\n") }, WAIT_MILLIS, 500);
}

/** Waits until exactly these alerts are pending or firing, apart from those that a busy host causes. */
async function alertsBecome(query: Query, expected: readonly string[]): Promise<void> {
  let active: string[] = [];
  const areExpected = async (): Promise<boolean> => {
    const names = (await query("ALERTS")).map(({ metric }) => `${metric["alertname"]} ${metric["job"]}`);
    active = [...new Set(names)].filter((name) => expected.includes(name) || !OF_SPEED.test(name)).sort();
    return active.join() === [...expected].sort().join();
  };
  await until(areExpected, { what: expected.join(", "), logs: () => active.join(", ") }, WAIT_MILLIS, 500);
}

async function checkAlerts(query: Query, raft: Cluster, journal: Cluster, stopDatabase: () => Promise<void>) {
  // Only the cluster on Raft has a backup.
  const always = "CairnBackupMissing cairn-journal";
  const verified = "cairn_backup_last_verified_timestamp_seconds > 0";
  await allReturnData(query, [verified], [raft]);
  await alertsBecome(query, [always]);

  const [alerts, panels] = [alertQueries(), grafanaQueries()];
  const selectors = new Set([...alerts, ...panels].flatMap((one) => one.match(/\w+\{[^}]*\}/g) ?? []));
  const queries = [...alerts, ...panels, ...selectors];
  const isOfAlarms = (one: string): boolean => one.includes("etcd_debugging_server_alarms");

  // The alarm of a nonexistent member has a series only while it is raised.
  await setAlarms(raft, "ACTIVATE");
  await alertsBecome(query, [always, "CairnDataCorrupt cairn", "CairnNoSpace cairn"]);
  await allReturnData(query, queries.filter(isOfAlarms), []);
  await setAlarms(raft, "DEACTIVATE");

  await allReturnData(
    query,
    queries.filter((one) => panels.includes(one) || !isOfAlarms(one)),
    [raft, journal],
  );
  console.log(
    `        data for ${alerts.length} alerts, ${panels.length} queries of Grafana, and their ${selectors.size} selectors`,
  );

  await raft.members[2]!.server.kill();
  await stopDatabase();
  const ofMember = ["CairnMemberDown cairn", "CairnPeerUnreachable cairn"];
  await alertsBecome(query, [always, ...ofMember, "CairnJournalUnavailable cairn-journal"]);
  equal(
    await query('ALERTS{alertname="CairnNoLeader", job="cairn-journal"}'),
    [],
    "a quorum alert of replicas",
  );
}

export const suite: Suite = {
  schedule: "weekly/doctor",
  needs: [PROMETHEUS],
  covers: ["deploy/", "src/server/metrics/", "src/node/metrics/"],
};
export const cases: readonly Case[] = [
  {
    name: "monitoring: promtool accepts the alerts, and their tests pass",
    async run() {
      const promtool = await prometheusProgram("promtool");
      await mustRun([promtool, "check", "rules", "--lint-fatal", ALERTS]);
      const tests = ALERTS.replace(/yaml$/, "test.yaml");
      match(await mustRun([promtool, "test", "rules", tests], { timeoutMs: 240_000 }), /SUCCESS/, "promtool");
    },
  },
  {
    name: "monitoring: each query of alerts and Grafana returns data from Prometheus, and real faults raise alerts",
    longOnly: true,
    limitMs: 600_000,
    needs: [POSTGRES],
    async run() {
      const cairn = { label: "cairn", argv: [ownProgram("etcd"), "--prefix-quota-bytes=key=1GiB"] };
      const address = `127.0.0.1:${await freePort()}`;
      const dir = makeRunDir("monitoring-tls");
      for (const line of ["create-ca", "issue server --hosts=127.0.0.1"])
        await mustRun([ownProgram("cairn"), "cert", ...line.split(" "), "--dir", dir]);
      const peerTls = certificatesIn(dir);
      await withPostgres((postgres) =>
        withCluster(times(2, onJournal(cairn, postgres)), (journal) =>
          withCluster(
            times(3, cairn),
            (raft) =>
              withBackup([], (backup) => {
                backup.start([...raft.clientFlags, ...PROMPT, `--listen-metrics=${address}`]);
                const jobs = {
                  cairn: raft.endpoints.split(","),
                  "cairn-backup": [address],
                  "cairn-journal": journal.endpoints.split(","),
                };
                return withPrometheus(jobs, (query) =>
                  checkAlerts(query, raft, journal, () => postgres.crash()),
                );
              }),
            { peerTls: () => peerTls },
          ),
        ),
      );
    },
  },
];
