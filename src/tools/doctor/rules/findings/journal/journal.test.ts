// Goal: each fault of replicas on PostgreSQL is ranked first, and no report about them advises Raft's repairs.
// Method: whole diagnoses of changed observations.
import assert from "node:assert/strict";
import { test } from "node:test";
import { NO_STANDBY } from "../../../../../node/postgres/durability.ts";
import { diagnose } from "../../../causes/diagnose.ts";
import { appliesTo } from "../../../facts/journal-facts.ts";
import { logView } from "../../../facts/logs/log-view.ts";
import type { Observation } from "../../../model/observation.ts";
import { healthy, withDown, withMember, withMetrics, withNode } from "../../../testing/observe.ts";
import { allFindings } from "../all.ts";

const RAFT_ADVICE = /quorum|member (join|remove)|cairn restore/i;
const findings = allFindings();
const on = (durability: string) =>
  withMetrics(healthy("cairn"), "all", { [`cairn_journal_info{durability="${durability}"}`]: 1 });
const well = on("standby");
const failing = (reason: string, observation = well) =>
  withMetrics(observation, "all", { [`cairn_journal_failing{reason="${reason}"}`]: 1 });
const alarmed = withMember(well, "all", { alarms: [{ memberId: well.members[1]!.id, alarm: "CORRUPT" }] });
const stopped = withNode(withDown(healthy("cairn"), "all"), { isRunning: false });
const logging = (level: string, msg: string, error: string) =>
  withNode(stopped, {
    isRunning: level === "warn",
    log: logView([JSON.stringify({ level, msg, error })], 0, false),
  });
const bucket = (le: string) => `cairn_journal_append_duration_seconds_bucket{le="${le}"}`;

const CASES: readonly (readonly [first: string | undefined, when: string, observation: Observation])[] = [
  [undefined, "all is well", well],
  ["journal.unreachable", "connections fail", failing("unreachable")],
  ["journal.full", "there is no space", failing("full")],
  ["journal.no-standby", "commits hang", failing("timeout")],
  ["journal.slow", "commits hang, and no standby is expected", failing("timeout", on("storage"))],
  [
    "journal.slow",
    "commits take long",
    withMetrics(well, "a", { [bucket("0.128")]: 0, [bucket("0.256")]: [0, 5], [bucket("+Inf")]: [0, 5] }),
  ],
  ["journal.refused", "the login fails", failing("denied")],
  ["journal.refused", "durability is off", failing("durability")],
  [
    "journal.refused",
    "a privilege is missing at the start",
    logging("fatal", "cannot use the journal", "db:5432: permission denied for table log"),
  ],
  [
    "journal.unreachable",
    "a start waits",
    logging("warn", "waiting for the journal", "db:5432: getaddrinfo ENOTFOUND db"),
  ],
  ["journal.no-standby", "no standby confirms", failing("standby")],
  [
    "journal.no-standby",
    "a start waits for the standby",
    logging("warn", "waiting for the journal", `db:5432: ${NO_STANDBY}`),
  ],
  ["journal.lost-rows", "replicas have stopped", withMetrics(alarmed, "all", { cairn_journal_stopped: 1 })],
  ["data.corrupt-alarm", "one copy is corrupt", alarmed],
  [
    "journal.lagging",
    "a replica stays behind",
    withMetrics(well, "b", { cairn_journal_lag_rows: [4000, 5000] }),
  ],
  [undefined, "a replica has caught up", withMetrics(well, "b", { cairn_journal_lag_rows: [4000, 3] })],
  ["journal.cut-off", "no messages arrive", withMetrics(well, "b", { cairn_journal_leader_reachable: 0 })],
  [
    "journal.not-trimmed",
    "the log is huge",
    withMetrics(well, "a", { 'cairn_journal_table_bytes{table="log"}': 9e9 }),
  ],
  ["journal.absent", "two of three are down", withDown(withDown(well, "b"), "c")],
  [
    "journal.absent",
    "only the unit names the journal",
    withNode(stopped, { flags: { "journal-url": "postgres://db/cairn" }, hasData: false }),
  ],
  [
    "journal.absent",
    "only the directory does",
    withNode(stopped, {
      directory: { dataDirectory: "/d", walDirectory: "", condition: "whole", isReplica: true },
    }),
  ],
];

for (const [first, when, observation] of CASES)
  test(`${first ?? "nothing"} is first when ${when}`, () => {
    const diagnosis = diagnose(observation, findings);
    assert.equal(
      diagnosis.problems.find(({ occurrence }) => occurrence.severity !== "info")?.finding.id,
      first,
    );
    assert.doesNotMatch(JSON.stringify(diagnosis), RAFT_ADVICE);
  });

test("no failover is advised while the leader commits", () => {
  const leading = withMetrics(well, "a", { etcd_server_is_leader: 1, cairn_journal_available: 1 });
  for (const reason of ["unreachable", "timeout"]) {
    const observation = withMetrics(leading, "b", { [`cairn_journal_failing{reason="${reason}"}`]: 1 });
    assert.match(
      diagnose(observation, findings).verdict,
      /works for the leader, but not for b.*Do not fail over/,
    );
  }
});

test("a single copy is an advisory", () => {
  const { status, advisories } = diagnose(on("single-copy"), findings);
  assert.equal(status, "healthy");
  assert.ok(advisories.some(({ finding }) => finding.id === "journal.single-copy"));
});

test("a repair of the journal is an advisory, with the severity info if no write was affected", () => {
  for (const [rows, entries, severity] of [
    [0, 0, undefined],
    [4, 0, "info"],
    [4, 1, "warning"],
  ] as const) {
    const counters = {
      cairn_journal_restored_rows_total: rows,
      cairn_journal_restored_entries_total: entries,
    };
    const { status, advisories } = diagnose(withMetrics(well, "b", counters), findings);
    assert.equal(status, "healthy");
    assert.equal(
      advisories.find(({ finding }) => finding.id === "journal.repaired")?.occurrence.severity,
      severity,
    );
  }
});

test("no finding that applies to replicas describes Raft's repairs", () => {
  for (const finding of findings.filter(({ id }) => appliesTo(id, well)))
    assert.doesNotMatch(JSON.stringify(finding), RAFT_ADVICE);
});
