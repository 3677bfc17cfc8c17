// Goal: every finding can fire on what the collectors gather, its commands are valid, and docs/runbook.md shows them.
// Method: record what all tests of the findings report. `doctor: its printed commands run` in interop/ runs the commands.

import assert from "node:assert/strict";
import { readdirSync, readFileSync } from "node:fs";
import { test } from "node:test";
import { brokenCommands, HOSTILE } from "../../cli/testing/hostile-text.ts";
import * as SERVER from "../../node/metrics/catalog.ts";
import { projectFile } from "../../node/testing/project-files.ts";
import { KEPT, KEPT_BUCKETS } from "./facts/api-metrics.ts";
import { entryOf, MEMBER_METRICS } from "./facts/metric-catalog.ts";
import { adviceFor, ERROR_ROWS } from "./rules/errors/table.ts";
import { allFindings } from "./rules/findings/all.ts";
import { callsOf, usageError } from "./testing/command-lines.ts";
import { recordExamples } from "./testing/examples.ts";
import { healthy } from "./testing/observe.ts";

/**
 * The programs that the doctor's user has anyway, and those of a minimal Linux installation. A step must say if it
 * needs another.
 */
const USUAL_PROGRAMS = [
  "aws cairn crictl etcdctl etcdutl kubeadm kubectl",
  "awk basename bash cat chmod chown cp curl cut date df dirname dmesg du find findmnt getent grep head ip journalctl ls mkdir mv openssl",
  "mktemp ps sed seq sort ss systemctl tail timedatectl timeout top tr uniq vmstat wc xargs",
].flatMap((line) => line.split(" "));

const { status, stderr, fired, commands, memberSeries, apiSeries, reports, claims, hostile } =
  recordExamples("--hostile");
const calls = callsOf(commands.map(({ command }) => command));

test("the runbook is up to date: npm run generate:docs writes it", () => {
  assert.equal(status, 0, stderr);
});

test("no report of an incident contradicts itself or exceeds 40 lines, however the user's request ends", () => {
  assert.deepEqual(reports.broken, []);
  assert.ok(reports.lengths.length > 2000, `${reports.lengths.length} reports`);
});

test("with less evidence of an incident, the doctor names no new fault and no new step that loses data", () => {
  assert.deepEqual(claims, []);
});

test("the median report has at most 20 lines", (t) => {
  const median = reports.lengths[reports.lengths.length >> 1]!;
  t.diagnostic(`median ${median}, longest ${reports.lengths.at(-1)}`);
  assert.ok(median <= 20);
});

test("every finding fires in a test", () => {
  assert.deepEqual(
    allFindings()
      .map(({ id }) => id)
      .filter((id) => !fired.includes(id)),
    [],
  );
});

test("the tests of the findings use only series that the collectors gather", () => {
  assert.deepEqual(
    memberSeries.filter((series) => entryOf(series) === undefined),
    [],
  );
  const [kept, buckets]: Record<string, readonly string[]>[] = [KEPT, KEPT_BUCKETS];
  const isGathered = (series: string): boolean => {
    const name = series.split("{")[0]!;
    const base = name.replace(/_(bucket|sum|count)$/, "");
    const labels = name.endsWith("_bucket") ? buckets![base]?.concat("le") : (kept![name] ?? kept![base]);
    return (
      labels !== undefined &&
      [...series.matchAll(/[{,](\w+)="/g)].every(([, label]) => labels.includes(label!))
    );
  };
  assert.deepEqual(
    apiSeries.filter((series) => !isGathered(series)),
    [],
  );
});

test("every metric of the catalogs is read", () => {
  const sources = ["doctor", "dashboard/server", "host/cluster"].flatMap((tool) => {
    const folder = projectFile(`src/tools/${tool}`);
    return readdirSync(folder, { recursive: true, encoding: "utf8" })
      .filter(
        (name) => name.endsWith(".ts") && !/\.test\.ts$|testing\/|metric-catalog|api-metrics/.test(name),
      )
      .map((name) => readFileSync(`${folder}/${name}`, "utf8"));
  });
  const isRead = (name: string) =>
    sources.some((text) => new RegExp(`["\`^]${name}(_sum|_count)?\\b`).test(text));
  assert.deepEqual(
    [...Object.keys(MEMBER_METRICS), ...Object.keys(KEPT)].filter((name) => !isRead(name)),
    [],
  );
});

test("the catalog agrees with the definitions of etcd's metrics, also of those that appear only after an event", () => {
  const definitions = Object.values(SERVER).flat();
  for (const [name, { labels = [], isHistogram = false, only }] of Object.entries(MEMBER_METRICS)) {
    if (only !== undefined) continue;
    const definition = definitions.find((one) => one.name === name) ?? assert.fail(`etcd has no ${name}`);
    assert.equal(definition.type === "histogram", isHistogram, name);
    for (const label of labels)
      assert.ok(definition.labels?.includes(label), `${name} has no label ${label}`);
  }
});

test("cairn, etcdctl and etcdutl accept their printed command lines", async () => {
  const lines = new Map(calls.flat().map((call) => [call.join(" "), call]));
  assert.ok(lines.size > 100);
  for (const [line, call] of lines) assert.equal(await usageError(call), undefined, line);
});

test("a wrong flag, subcommand or quote is noticed", async () => {
  const wrong = [
    "etcdctl get x --count",
    "etcdctl member lst | head",
    "for a in $(seq 2); do cairn membr stop; done",
  ];
  for (const found of callsOf(wrong))
    assert.ok((await Promise.all(found.map(usageError))).some(Boolean), found.join());
  assert.throws(() => callsOf(["echo 'a"]));
});

test("a step says so if it needs a program that a node may lack", () => {
  const unnamed = commands.flatMap(({ id, text }, at) =>
    calls[at]!.flatMap(([program]) =>
      USUAL_PROGRAMS.includes(program!) || text.includes(program!) ? [] : [`${id}: ${program}`],
    ),
  );
  assert.deepEqual([...new Set(unnamed)], []);
});

test("no command contains an awk or sed program that is too long to check before running it", () => {
  const programs = calls.flat().filter(([program]) => program === "awk" || program === "sed");
  assert.ok(programs.length > 0);
  assert.deepEqual([...new Set(programs.flat().filter((word) => word.length > 60))], []);
});

test("a command that interrupts service or loses data has that warning", () => {
  for (const { id, command, destructive = false, losesData = false } of commands) {
    assert.doesNotMatch(command, /--accept-loss/, id);
    if (
      /cairn restore|kubectl.* delete (?!pod|flowschema|configmap doctor-check)|etcdctl.* del |\brm /.test(
        command,
      )
    )
      assert.ok(destructive && losesData, `${id}: ${command}`);
    if (/cairn member (stop|restart)|crictl stop| defrag$/.test(command))
      assert.deepEqual([destructive, losesData], [true, false], `${id}: ${command}`);
  }
});

test("a step that runs cairn member or cairn restore says so, and whether it is a dry run", () => {
  for (const { id, command, verb, isDryRun = false } of commands) {
    const run = /^(?:\w+=\S* )*cairn (?:member |(?=restore(?: |$)))(?!list)([a-z-]+)/.exec(command)?.[1];
    const expected = [run, run !== undefined && !command.includes("--apply")];
    assert.deepEqual([verb, isDryRun], expected, `${id}: ${command}`);
  }
});

test("no string of an observation changes the structure of a command, or prints a control character", (t) => {
  const { count, commands, unescaped } = hostile!;
  t.diagnostic(`${count} observations, ${commands.length} commands`);
  assert.deepEqual(brokenCommands(commands), []);
  assert.deepEqual(unescaped, []);
  assert.ok(commands.length > 200);
});

test("no part of an error changes the structure of the commands that are advised for it", () => {
  const observation = healthy();
  const advised = HOSTILE.flatMap((text) => {
    const names = "name group namespace user verb resource file host dialed variable".split(" ");
    const captures = Object.fromEntries(names.map((name) => [name, text]));
    return ERROR_ROWS.map((row) => adviceFor({ row, captures }, observation))
      .flatMap(({ measurement, cause }) => [measurement, ...(cause?.fix ?? [])])
      .flatMap(({ command }) => (command?.includes("OPEN") ? command : []));
  });
  assert.ok(advised.length > 20);
  assert.deepEqual(brokenCommands(advised), []);
});
