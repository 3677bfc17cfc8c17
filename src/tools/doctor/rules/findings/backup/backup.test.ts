// Goal: findings about backups report their faults, and nothing else. Method: a table of small observations.
import assert from "node:assert/strict";
import { test } from "node:test";
import type { NodeView, Observation } from "../../../model/observation.ts";
import { findingOf, occurrencesOf, testFinding } from "../../../testing/finding-cases.ts";
import { healthy, TAKEN_AT, withNode } from "../../../testing/observe.ts";

type Snapshot = NonNullable<NodeView["snapshots"]>[number];

const WELL = withNode(healthy());
const ELSEWHERE = healthy();
const NEWEST = WELL.node!.snapshots![0]!;
const NAMED = { paths: ["/backup"], isNamed: true };

/** One file for each change, in a directory that the operator named. */
const kept = (...changes: readonly Partial<Snapshot>[]): Observation =>
  withNode(WELL, {
    snapshotPlaces: NAMED,
    snapshots: changes.map((change) => ({ ...NEWEST, ...change })),
  });
const UNREAD = { what: "the backup store", why: "it is encrypted", advice: "give its key" };
const LAST_WEEK = { modified: "2026-12-10T06:00:00.000Z", path: "/backup/old.db" };
const stored = (time?: string): Observation => ({
  ...WELL,
  backupStore: {
    url: "/backup/store",
    flags: "--store /backup/store",
    newest: time === undefined ? null : { revision: 400_000, time },
    pins: [],
    alarms: [],
  },
});

testFinding("backup.none", [
  ["in a named place", kept(), "critical", "save /backup/etcd-"],
  ["in the usual places", withNode(WELL, { snapshots: [] }), "info"],
  ["beside a store that could not be read", { ...kept(), gaps: [UNREAD] }, "missing"],
]);

test("a backup that was not found is not said to be absent", () => {
  const [found] = occurrencesOf("backup.none", withNode(WELL, { snapshots: [] }));
  assert.equal(findingOf("backup.none").title, "No backup was found");
  assert.match(found!.fix[0]!.text, /--store.*--backup-dir/);
});

testFinding("backup.old", [
  ["when it is of yesterday", kept({ modified: "2026-12-19T06:00:00.000Z" }), "warning"],
  ["when the daily job is an hour late", kept({ modified: "2026-12-19T11:00:00.000Z" }), "fine"],
  ["when it is of last week", kept(LAST_WEEK), "critical"],
  ["when a single old file lies about", withNode(WELL, { snapshots: [{ ...NEWEST, ...LAST_WEEK }] }), "info"],
]);

testFinding("backup.broken", [
  ["when the only one is cut", kept({ intact: false }), "critical"],
  ["when the newest is cut", kept(LAST_WEEK, { intact: false }), "warning"],
  ["when an old one is cut", kept({}, { ...LAST_WEEK, intact: false }), "info"],
]);

testFinding("backup.same-disk", [["beside the data", kept({ sameDevice: true }), "warning"]]);

testFinding("backup.store", [
  ["without a store", WELL, "missing"],
  ["that follows the cluster", stored(TAKEN_AT), "info"],
  ["that has stopped", stored(LAST_WEEK.modified), "warning", "10 days ago"],
  ["that is empty", stored(), "critical"],
]);

for (const id of ["backup.none", "backup.old", "backup.broken", "backup.same-disk"])
  testFinding(id, [
    ["with a good one of today", WELL, "fine"],
    ["when nobody looked", ELSEWHERE, "missing"],
  ]);
