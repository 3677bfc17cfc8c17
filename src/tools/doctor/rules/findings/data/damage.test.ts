// Goal: damage on a member's disk is reported by how far its repair has come, and a backup is advised only if no member
// may have a sound copy. Method: a table of small observations.
import assert from "node:assert/strict";
import { test } from "node:test";
import { logView } from "../../../facts/logs/log-view.ts";
import type { Observation } from "../../../model/observation.ts";
import { findingOf, occurrencesOf, testFinding } from "../../../testing/finding-cases.ts";
import {
  healthy,
  TAKEN_AT,
  withDown,
  withMember,
  withMetrics,
  withNode,
  withStatus,
} from "../../../testing/observe.ts";

const WELL = healthy("cairn");
const FILES = 'cairn_repairs_total{kind="file"}';
const LOST = { cairn_damaged_files: 1, cairn_lost_values: 2 };
const onB = (values: Parameters<typeof withMetrics>[2]) => withMetrics(WELL, "b", values);
const repaired = (hoursAgo: number) =>
  onB({ [FILES]: 1, cairn_last_repair_timestamp_seconds: Date.parse(TAKEN_AT) / 1000 - 3600 * hoursAgo });
const EXIT = JSON.stringify({
  level: "fatal",
  ts: TAKEN_AT,
  msg: "this member's data is damaged again and again, so it has stopped repairing it",
});

testFinding("data.directory-lost", [
  [
    "if the database of etcd exists only as an open file",
    withNode(healthy(), { deletedFile: "/var/lib/etcd/member/snap/db (deleted)" }),
    "critical",
    "snapshot save /var/backups/rescued-",
  ],
  [
    "if the status says so",
    withStatus(withNode(WELL), "a", { errors: ["files of this member were deleted, moved or replaced"] }),
    "critical",
    { subject: "a", text: "cairn member repair-directory" },
  ],
]);

test("the restore of a lone etcd on deleted files is announced to ask for a newer snapshot", () => {
  const alone = { ...healthy(), members: healthy().members.slice(0, 1) };
  const { fix } = occurrencesOf(
    "data.directory-lost",
    withNode(alone, { deletedFile: "/d/db (deleted)" }),
  )[0]!;
  assert.match(fix.at(-1)!.text, /refuses at first.*Next lines.*newer snapshot/);
});

testFinding("data.repaired", [
  ["without a repair", onB({ cairn_last_repair_timestamp_seconds: 0 }), "fine"],
  ["within a day", repaired(23), "warning", { subject: "b" }],
  ["after a day", repaired(25), "info", "25 h ago"],
]);

testFinding("data.writes-dropped", [
  ["after an ordinary start", onB({ 'cairn_member_condition{name="restored"}': 0 }), "fine"],
  [
    "until the note is deleted",
    onB({ 'cairn_member_condition{name="restored"}': 1 }),
    "warning",
    { subject: "b" },
  ],
]);

testFinding("data.damaged", [
  ["if damage stays", onB({ cairn_damaged_files: 1 }), "warning"],
  ["if it was just found", onB({ cairn_damaged_files: [0, 1] }), "fine"],
  ["while repairs finish", onB({ cairn_damaged_files: 1, [FILES]: [1, 2] }), "fine"],
  ["if values are lost", onB(LOST), "fine"],
]);

testFinding("data.values-lost", [
  ["with two", onB(LOST), "critical", { subject: "b" }],
  ["without metrics", withMember(WELL, "b", { metrics: undefined }), "missing"],
]);

testFinding("member.cannot-start", [
  [
    "after too many repairs",
    withNode(withDown(WELL, "a"), { log: logView([EXIT], Date.parse(TAKEN_AT), false) }),
    "critical",
    "its disk or memory is failing",
  ],
]);

test("a stopped member with a damaged value is started, also after too many repairs", () => {
  const directory = {
    ...withNode(WELL).node!.directory!,
    condition: "damaged" as const,
    hasDamagedValues: true,
  };
  for (const lines of [[], [EXIT]]) {
    const log = logView(lines, Date.parse(TAKEN_AT), false);
    const seen = withNode(withDown(WELL, "a"), { directory, log, isRunning: false });
    const { fix } = occurrencesOf("member.cannot-start", seen)[0]!;
    assert.match(fix.at(-1)!.command ?? "", /^cairn member start/);
  }
});

test("the writes since a snapshot are called lost only if no WAL of etcd may have them", () => {
  const alone = withDown({ ...WELL, members: WELL.members.slice(0, 1) }, "a");
  const snapshots = [
    { path: "/backup/a.db", modified: TAKEN_AT, bytes: 4128, sameDevice: false, revision: 9 },
  ];
  const advice = (format: "etcd" | "cairn"): string => {
    const damage = { condition: "damaged", problem: "it is zeroed", isSalvageable: true } as const;
    const directory = { dataDirectory: "/var/lib/etcd", walDirectory: "", format, ...damage };
    const seen = withNode(alone, { directory, snapshots, isRunning: false });
    return JSON.stringify(occurrencesOf("member.cannot-start", seen)[0]!.fix);
  };
  assert.match(advice("etcd"), /after revision 9 are replayed from etcd's WAL, if/);
  assert.doesNotMatch(advice("etcd"), /not mounted/);
  assert.match(advice("cairn"), /after revision 9 are lost/);
});

test("a restore of lost values is not advised while a member that is down may have them", () => {
  const advice = (seen: Observation) => JSON.stringify(findingOf("data.values-lost").check(seen));
  const everywhere = withMetrics(WELL, "all", LOST);
  assert.match(advice(everywhere), /cairn restore-keys .*--lost-values/);
  assert.match(advice(withDown(everywhere, "c")), /c may have a sound copy/);
  assert.doesNotMatch(advice(withDown(everywhere, "c")), /cairn restore/);
});
