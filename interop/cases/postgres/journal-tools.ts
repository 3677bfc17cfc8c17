// Tests the operator's tools on real replicas and a real PostgreSQL. They must report database faults, and must neither
// recommend nor perform a Raft repair.
import { readdirSync, readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import type { Postgres, PostgresPair } from "../../../src/tools/lab/postgres.ts";
import { cairn, PROMPT, withBackup } from "../../../test/framework/backup.ts";
import { type Case, check, equal, match, type Suite, withServer } from "../../../test/framework/case.ts";
import { withDashboard } from "../../../test/framework/dashboard.ts";
import { doctor, type Finding } from "../../../test/framework/doctor.ts";
import { checkMemberMetrics } from "../../../test/framework/doctor-metrics.ts";
import { CHROMIUM, POSTGRES } from "../../../test/framework/needs.ts";
import { press, screenshot, withPage } from "../../../test/framework/peers/browser.ts";
import {
  journalFlags,
  onJournal,
  withPostgres,
  withPostgresPair,
} from "../../../test/framework/peers/postgres.ts";
import { mustRun, runCommand } from "../../../test/framework/process/command.ts";
import { ownProgram } from "../../../test/framework/process/own-programs.ts";
import { etcdctl, type Server, type ServerCommand } from "../../../test/framework/server.ts";
import { until } from "../../../test/framework/until.ts";

const RAFT_ADVICE = /quorum|majority|member (add|remove|join)|force-new-cluster|snapshot restore/i;
const PASSWORD = "hunter2";
const WAIT_MILLIS = 60_000;

const replicaOn = (database: Postgres | PostgresPair): ServerCommand => {
  const { label, argv } = onJournal({ label: "cairn", argv: [ownProgram("cairn")] }, database);
  return { label, argv: argv.map((arg) => arg.replace("postgres@", `postgres:${PASSWORD}@`)) };
};

function withTwo(
  database: Postgres | PostgresPair,
  body: (a: Server, b: Server) => Promise<void>,
): Promise<void> {
  return withServer(replicaOn(database), { name: "a", logLevel: "info" }, (a) =>
    withServer(replicaOn(database), { name: "b", logLevel: "info" }, (b) => body(a, b)),
  );
}

async function shows(server: Server, series: string): Promise<void> {
  const isShown = async () => (await server.httpText("/metrics")).includes(`\ncairn_journal_${series}`);
  await until(isShown, series, WAIT_MILLIS, 200);
}

async function isReady(server: Server): Promise<void> {
  await until(async () => (await server.httpStatus("/readyz")) === 200, "readiness", WAIT_MILLIS, 100);
}

/** A busy host causes unrelated findings, so only the first finding about the journal is compared. */
async function diagnosed(server: Server, id: string): Promise<string> {
  const local = [`--data-dir=${server.options.dataDir}`, `--log-file=${server.logFile}`];
  const { stdout, stderr } = await doctor([...server.clientFlags, ...local, "--output=json"]);
  check(stdout !== "", stderr);
  const { findings } = JSON.parse(stdout) as { findings: Finding[] };
  const said = findings.map((one) => `${one.id}: ${one.summary}`).join("\n");
  equal(
    findings.find((one) => one.id.startsWith("journal.") && (one.id === id || one.id !== "journal.slow"))?.id,
    id,
    said,
  );
  equal(
    stdout.split("\n").filter((line) => RAFT_ADVICE.test(line) || line.includes(PASSWORD)),
    [],
    "the report",
  );
  return stdout;
}

async function outage(pair: PostgresPair, a: Server, b: Server): Promise<void> {
  match(await etcdctl(a, "member", "list"), /^(\w+, started, [ab], http.*, false\n){2}$/, "the replicas");
  await shows(a, 'info{durability="standby"} 1');
  const pages = async () => (await a.httpText("/metrics")) + (await b.httpText("/metrics"));
  await until(async () => /table_bytes\{table="log"\} [1-9]/.test(await pages()), "the size of the log");
  match(await pages(), /^cairn_journal_append_duration_seconds_count [1-9]/m, "the appends");
  checkMemberMetrics([await pages()], "journal");
  const connections =
    "select count(*) from pg_stat_activity where backend_type = 'client backend' and pid <> pg_backend_pid()";
  await until(
    async () => (await pages()) && (await pair.primary.sql(connections)) === "2",
    "one connection each during scrapes",
    WAIT_MILLIS,
    300,
  );
  check(!(await a.httpText("/debug/vars")).includes(PASSWORD), "/debug/vars shows the password");

  await pair.primary.crash();
  for (const server of [a, b]) {
    for (const path of ["/readyz", "/health"]) {
      const response = await fetch(server.clientUrl + path);
      match(`${response.status} ${await response.text()}`, /^503 .*journal: /s, path);
    }
    for (const path of ["/livez", "/health?serializable=true", "/readyz?exclude=linearizable_read"])
      equal(await server.httpStatus(path), 200, path);
  }
  await shows(a, 'failing{reason="unreachable"} 1');
  match(await etcdctl(a, "endpoint", "status"), /journal: /, "the status");
  match(await etcdctl(a, "member", "list", "--consistency=s"), /started, b/, "the list in an outage");
  await diagnosed(a, "journal.unreachable");
  await pair.promote();
  for (const server of [a, b]) await shows(server, 'failing{reason="timeout"} 1');
  await diagnosed(a, "journal.no-standby");
  await pair.rebuildStandby();
  await isReady(a);
  await isReady(b);
}

async function refusals(postgres: Postgres, a: Server, b: Server): Promise<void> {
  await b.stop();
  match(await diagnosed(a, "journal.absent"), /journal\.single-copy/, "the advisories");
  const segment = join(b.options.dataDir, "member/cairn/0000000001.segment");
  const whole = readFileSync(segment);
  writeFileSync(segment, Buffer.alloc(whole.length, 1));
  const { stdout } = await doctor([...b.clientFlags, `--data-dir=${b.options.dataDir}`, "--output=json"]);
  match(stdout, /moves the damaged files aside/, "the advice for damage");
  equal(RAFT_ADVICE.exec(stdout), null, "the report of damage");
  writeFileSync(segment, whole);
  const alarms = `${await postgres.sql("select schemaname from pg_tables where tablename = 'log'")}.alarms`;
  await postgres.sql(`alter table ${alarms} set unlogged`);
  b.spawn();
  await b.ended();
  await postgres.sql(`alter table ${alarms} set logged`);
  match(await diagnosed(b, "journal.refused"), /less durable/, "the reason");
  await b.kill();
  await etcdctl(
    a,
    "member",
    "remove",
    match(await etcdctl(a, "member", "list"), /^(\w+), started, b/m, "b")[1]!,
  );

  const log = `${await postgres.sql("select schemaname from pg_tables where tablename = 'log'")}.log`;
  const onInsert = (statement: string) =>
    postgres.sql(
      `create function fault() returns trigger language plpgsql as 'begin ${statement}; return new; end'`,
      `create trigger fault before insert on ${log} for each row execute function fault()`,
    );
  await onInsert("perform pg_sleep(0.3)");
  await diagnosed(a, "journal.slow");
  await postgres.sql("drop function fault cascade");
  for (const [code, reason, id] of [
    ["disk_full", "full", "full"],
    ["insufficient_privilege", "denied", "refused"],
  ]) {
    await onInsert(`raise ${code}`);
    equal(await a.httpStatus("/readyz"), 503, "readiness");
    await shows(a, `failing{reason="${reason}"} 1`);
    await diagnosed(a, `journal.${id}`);
    await postgres.sql("drop function fault cascade");
    await isReady(a);
  }

  await postgres.crash();
  await a.kill();
  a.spawn();
  await until(() => a.log().includes("waiting for the journal"), "a start that waits");
  await diagnosed(a, "journal.unreachable");
  await postgres.start();
  await a.waitReady();

  // The replica has restarted, so it does not have these rows in memory.
  await postgres.sql(`begin; lock ${log}; delete from ${log} where seq > 1; commit`);
  await shows(a, "stopped 1");
  await diagnosed(a, "journal.lost-rows");
  await a.stop();
  a.spawn();
  await a.ended();
  await diagnosed(a, "journal.lost-rows");
}

function filesOf(directory: string): Buffer {
  const files = readdirSync(directory, { recursive: true, withFileTypes: true }).filter((one) =>
    one.isFile(),
  );
  const paths = files.map(({ parentPath, name }) => join(parentPath, name)).sort();
  return Buffer.concat(paths.flatMap((path) => [Buffer.from(path), readFileSync(path)]));
}

function backupAndRestore(postgres: Postgres, server: Server, dir: string): Promise<void> {
  const { dataDir } = server.options;
  const put = async (value: string): Promise<number> =>
    JSON.parse(await etcdctl(server, "put", "key", value, "-w", "json")).header.revision;
  return withBackup([], async (backup) => {
    backup.start([...server.clientFlags, ...PROMPT]);
    const good = await put("good");
    await backup.reaches(good);
    const bad = await put("bad");
    await backup.reaches(bad);
    const wiped = [
      "member",
      "join",
      "--apply",
      `--data-dir=${join(dir, "wiped")}`,
      "--initial-advertise-peer-urls=http://127.0.0.1:1",
    ];
    match(
      (await cairn([...wiped, ...server.clientFlags])).stderr,
      /Replicas have no membership to change/,
      "a join without files",
    );
    await server.stop();

    const before = filesOf(dataDir);
    const file = join(dir, "good.db");
    await backup.must(["export", `--revision=${good}`, file]);
    match(
      (await cairn(["member", "join", "--apply", `--data-dir=${dataDir}`])).stderr,
      /Replicas have no membership to change/,
      "a join",
    );
    match((await cairn(["inspect", dataDir])).stdout, /whole.*a replica's copy/s, "inspect");
    match(
      (await cairn(["export", `--data-dir=${dataDir}`, join(dir, "copy.db")])).stdout,
      /export --journal-url/,
      "export",
    );
    for (const args of [["defrag"], ["migrate", "--target-version=3.6"], ["snapshot", "restore", file]])
      await runCommand([ownProgram("etcdutl"), ...args, `--data-dir=${dataDir}`]);
    await diagnosed(server, "journal.absent");
    const { stderr } = await backup.run(["restore", `--data-dir=${dataDir}`, "--apply"]);
    const advised = match(stderr, /cairn (journal import .*) --journal-url/, "restore")[1]!;
    check(filesOf(dataDir).equals(before), "a command has changed the replica's directory");

    await mustRun([
      ownProgram("cairn"),
      ...advised.split(" ").map((arg) => (arg === "FILE" ? file : arg)),
      ...journalFlags(postgres),
      `--save-to=${join(dir, "replaced.db")}`,
    ]);
    await server.restart();
    equal(await etcdctl(server, "get", "key"), "key\ngood\n", "the restored key");
    const revision = await put("later");
    check(revision > bad, "a revision was used twice");
    await backup.prints(/timeline 2 begins/);
    await backup.reaches(revision);
    const { hash, compact_revision } = JSON.parse(
      await etcdctl(server, "endpoint", "hashkv", "-w", "json"),
    )[0].HashKV;
    const point = ["--timeline=2", `--revision=${revision}`, `--compact-revision=${compact_revision}`];
    equal((await backup.restoredHash(point)).hash, hash, "the HashKV of the new generation");
  });
}

function dashboard(pair: PostgresPair, link: URL): Promise<void> {
  return withPage(link.href, async (page) => {
    await press(page, "", /^available$/);
    await press(page, "", /99th percentile/);
    await screenshot(page, "replicas");
    await pair.primary.crash();
    await press(page, "", /^unavailable$/);
    await press(page, "", "The database cannot be reached");
    await screenshot(page, "replicas-outage");
    equal(RAFT_ADVICE.exec((await page.textContent("body"))!), null, "the page");
  });
}

const COMMON = { limitMs: 300_000 };

export const suite: Suite = {
  schedule: "weekly/postgres",
  needs: [POSTGRES],
  covers: ["src/member/journal/", "src/tools/journal/"],
};
export const cases: readonly Case[] = [
  {
    ...COMMON,
    name: "journal tools: probes, metrics and the doctor follow a failover",
    longOnly: true,
    run: () => withPostgresPair((pair) => withTwo(pair, (a, b) => outage(pair, a, b))),
  },
  {
    ...COMMON,
    name: "journal tools: a backup returns as a new generation, and no command harms a replica",
    longOnly: true,
    run: () =>
      withPostgres((postgres) =>
        withServer(replicaOn(postgres), { name: "a" }, (server, dir) =>
          backupAndRestore(postgres, server, dir),
        ),
      ),
  },
  {
    ...COMMON,
    name: "journal tools: the doctor reports rejected writes and lost rows",
    longOnly: true,
    run: () => withPostgres((postgres) => withTwo(postgres, (a, b) => refusals(postgres, a, b))),
  },
  {
    ...COMMON,
    name: "journal tools: the dashboard shows the database",
    longOnly: true,
    needs: [CHROMIUM],
    run: () =>
      withPostgresPair((pair) =>
        withTwo(pair, (a) =>
          withDashboard(
            [ownProgram("cairn"), "dashboard", "--listen=127.0.0.1:0", ...a.clientFlags],
            (link) => dashboard(pair, link),
          ),
        ),
      ),
  },
];
