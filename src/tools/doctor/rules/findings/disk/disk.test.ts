// Goal: each finding about disks reports its fault with the right severity, reports nothing for healthy
// members of either server, and names missing data.

import assert from "node:assert/strict";
import { test } from "node:test";
import type { Observation } from "../../../model/observation.ts";
import { findingOf, occurrencesOf, repairOf } from "../../../testing/finding-cases.ts";
import {
  healthy,
  withDown,
  withLog,
  withMember,
  withMetrics,
  withNode,
  withStatus,
  withTimes,
} from "../../../testing/observe.ts";
import { healthyNode } from "../../../testing/observe-around.ts";
import { diskFsyncSlow } from "./fsync-slow.ts";

const FSYNC = "etcd_disk_wal_fsync_duration_seconds";
const COMMIT = "etcd_disk_backend_commit_duration_seconds";
const volume = healthyNode().filesystem!;
const here = (changes: Parameters<typeof withNode>[1]): Observation => withNode(healthy(), changes);
const onVolume = (changes: Partial<typeof volume>): Observation =>
  here({ filesystem: { ...volume, ...changes } });
const isolated = withLog(withDown(healthy(), "a"), { "disk-full": 2 });
const waitingForValues = (seconds: number): Observation =>
  withMetrics(healthy("cairn"), "b", { cairn_cold_read_wait_seconds_sum: [0, seconds] });

const CASES: readonly (readonly [id: string, Observation, severities: string])[] = [
  ["disk.fsync-slow", withTimes(healthy(), "b", FSYNC, 0.03), "b info"],
  ["disk.fsync-slow", withTimes(healthy(), "b", FSYNC, 0.12), "b critical"],
  ["disk.fsync-slow", withTimes(healthy(), "b", FSYNC, 0.06), "b warning"],
  ["disk.fsync-stall", withTimes(healthy(), "c", FSYNC, 2, 1), "c warning"],
  ["disk.fsync-stall", withTimes(healthy(), "c", FSYNC, 2, 4), "c critical"],
  ["disk.fsync-stall", withMetrics(healthy("cairn"), "a", { cairn_disk_stalled_seconds: 4 }), "a critical"],
  ["disk.fsync-stall", withLog(healthy(), { "fsync-slow": 1 }), "a warning"],
  [
    "member.degraded",
    withMetrics(healthy("cairn"), "b", { 'cairn_member_degraded{resource="disk"}': 1 }),
    "b warning",
  ],
  ["disk.commit-slow", withTimes(healthy(), "c", COMMIT, 0.12), "c warning"],
  ["disk.commit-slow", withTimes(healthy("cairn"), "c", COMMIT, 1), "c critical"],
  ["disk.cold-reads", waitingForValues(3), "b info"],
  ["disk.cold-reads", waitingForValues(300), "b warning"],
  ["disk.full", onVolume({ bytesFree: 0.15 * volume.bytes }), "a info"],
  ["disk.full", onVolume({ bytesFree: 0.07 * volume.bytes }), "a warning"],
  ["disk.full", onVolume({ bytesFree: 0 }), "a critical"],
  ["disk.full", isolated, "a critical"],
  ["disk.full", withMetrics(healthy("cairn"), "b", { cairn_device_full: 1 }), "b critical"],
  ["disk.inodes", onVolume({ inodesFree: 100 }), "a critical"],
  ["disk.kind", onVolume({ type: "tmpfs" }), "a critical"],
  ["disk.kind", onVolume({ type: "overlay" }), "a warning"],
  ["disk.wal-growth", here({ files: { walFiles: 40, walBytes: 40 * 64e6, snapBytes: 1e8 } }), "a warning"],
  ["disk.wal-growth", here({ files: { walFiles: 5, walBytes: 3e8, snapBytes: 5e9 } }), "a warning"],
  ["disk.lock", withLog(withDown(healthy(), "a"), { "database-locked": 1 }), "a critical"],
  ["disk.lock", withLog(withDown(healthy(), "a"), { "directory-denied": 1 }), "a critical"],
  ["disk.read-only", onVolume({ readOnly: true }), "a critical"],
  ["disk.read-only", withLog(healthy(), { "disk-error": 1 }), "a critical"],
];

for (const [id, observation, expected] of CASES)
  test(`${id}: ${expected}`, () => {
    const found = occurrencesOf(id, observation).map(
      ({ subject = "-", severity }) => `${subject} ${severity}`,
    );
    assert.deepEqual(found, [expected]);
  });

const FINDINGS = new Set(CASES.map(([id]) => findingOf(id)));

test("a finding without its data reports that it is missing, instead of passing", () => {
  const observation = withMember(healthy(), "all", { metrics: undefined });
  for (const finding of FINDINGS)
    assert.ok((finding.check(observation).missing ?? []).length > 0, finding.id);
});

test("slow fsyncs only have the severity info if the fastest are fast, as on a busy CPU", () => {
  // The fsyncs of a member within 5 s, on a machine with ten times more load than it can handle.
  const counts = { "0.001": 0, "0.002": 2, "0.004": 6, "0.008": 16, "0.016": 23, "0.032": 37 };
  const series = Object.fromEntries(
    Object.entries(counts).map(([le, count]) => [`${FSYNC}_bucket{le="${le}"}`, [0, count] as const]),
  );
  const busy = withMetrics(withTimes(healthy(), "b", FSYNC, 0.064, 48), "b", series);
  assert.equal(diskFsyncSlow.check(busy).occurrences[0]!.severity, "info");
});

test("slow fsyncs from before the first reading only have the severity info", () => {
  const observation = withMetrics(withTimes(healthy(), "b", FSYNC, 0.3), "b", {});
  const idle = withMember(observation, "b", {
    metrics: { ...observation.members[1]!.metrics!, first: observation.members[1]!.metrics!.last },
  });
  assert.equal(diskFsyncSlow.check(idle).occurrences[0]!.severity, "info");
});

test("a member that exited on a full disk is started after space is freed", () => {
  assert.match(repairOf("disk.full", isolated), /member start --apply$/);
  assert.doesNotMatch(repairOf("disk.full", onVolume({ bytesFree: 0 })), /member start|compact/);
});

test("a volume that the member's own history fills is compacted, and nothing is deleted", () => {
  const full = withMetrics(withStatus(healthy("cairn"), "a", { dbSize: 13e7 }), "a", {
    cairn_device_full: 1,
  });
  const seen = withNode(full, { filesystem: { ...volume, bytes: 2e8, bytesFree: 6e7 }, memberBytes: 14e7 });
  assert.match(repairOf("disk.full", seen), /^.* compact 500000\n.*enlarge.*$/);
});

test("the only copy on a read-only volume is saved, and serves again after fsck", () => {
  const seen = withDown(onVolume({ readOnly: true, device: "/dev/sdb" }), "a");
  assert.match(
    repairOf("disk.read-only", { ...seen, members: seen.members.slice(0, 1) }),
    /member stop.*\n.*cairn export .* \/var\/backups\/\S+\.db\n.*fsck -y \/dev\/sdb.*\n.*member start/,
  );
  assert.doesNotMatch(repairOf("disk.read-only", seen), /export/);
  // That the member itself still serves reads does not make its data safe.
  const serving = onVolume({ readOnly: true, device: "/dev/sdb" });
  assert.match(
    repairOf("disk.read-only", { ...serving, members: serving.members.slice(0, 1) }),
    /cairn export .*\n.*fsck -y/,
  );
});

test("on a new disk, the saved data is preferred to an older backup, and to an earlier state in a newer file", () => {
  const peerUrls = [healthyNode().flags["initial-advertise-peer-urls"]!];
  const rows = { "200.0": 1, "900.0": 2 };
  const old = { ...healthyNode().snapshots![0]!, rows, lastRow: "200.0", revision: 200, peerUrls };
  const rescued = {
    ...old,
    path: "/var/backups/rescued-1.db",
    modified: healthy().takenAt,
    lastRow: "900.0",
    revision: 900,
  };
  const snapshots = [old, rescued, { ...old, modified: "2026-12-20T12:01:00.000Z", revision: 200 }];
  const empty = {
    ...here({ hasData: false, isRunning: false, snapshots, distribution: "systemd" }),
    members: [],
  };
  assert.match(repairOf("quorum.not-serving", empty), /restore \S+rescued/);
  const node = { ...empty.node!, snapshots: [old] };
  assert.match(repairOf("quorum.not-serving", { ...empty, node }), /cairn restore/);
  assert.match(repairOf("disk.read-only", withLog(empty, { "disk-error": 1 })), /restore \S+rescued/);
  const withCopy = (modified: string): string => {
    const spareCopies = [
      { path: "/var/lib/etcd.bak", modified, revision: 950, rows, isDirectory: true },
    ] as const;
    return repairOf("quorum.not-serving", { ...empty, node: { ...empty.node!, spareCopies } });
  };
  assert.match(withCopy("2026-12-20T12:00:30Z"), /export --data-dir \S+bak (\S+)\n.*restore \1/);
  assert.doesNotMatch(withCopy("2025-12-19T00:00:00Z"), /--apply/);
});

test("defragmentation is advised if fragmentation slows the commits, and only for etcd", () => {
  const commands = (kind: "etcd" | "cairn"): string => {
    const slow = withTimes(withStatus(healthy(kind), "c", { dbSizeInUse: 1000 }), "c", COMMIT, 0.2);
    return repairOf("disk.commit-slow", slow);
  };
  assert.match(commands("etcd"), /10\.0\.0\.3:2379 .*defrag/);
  assert.doesNotMatch(commands("cairn"), /defrag/);
});

test("disk.fsync-slow states the exact time of a disk that is always slow, and a percentile for rare slow fsyncs", () => {
  const summaryOf = (observation: Observation) => diskFsyncSlow.check(observation).occurrences[0]?.summary;
  const always = withTimes(healthy(), "b", FSYNC, 0.15);
  assert.equal(summaryOf(always), "the disk of b takes 150 ms for an fsync");
  const rarely = withMetrics(always, "b", {
    [`${FSYNC}_bucket{le="0.064"}`]: [0, 90],
    [`${FSYNC}_bucket{le="0.128"}`]: [0, 90],
    [`${FSYNC}_sum`]: [0, 5],
  });
  assert.equal(summaryOf(rarely), "the disk of b takes up to 243 ms for an fsync");
  const figureOf = (seen: Observation) => diskFsyncSlow.check(seen).occurrences[0]?.evidence[0]?.value;
  assert.deepEqual([always, rarely].map(figureOf), ["150 ms", "243 ms"], "the evidence has the same figure");
});

test("a volume without inodes is not called full", () => {
  const observation = withLog(withDown(onVolume({ inodesFree: 0 }), "a"), { "disk-full": 2 });
  assert.deepEqual(occurrencesOf("disk.full", observation), []);
  assert.match(occurrencesOf("disk.inodes", observation)[0]!.summary, /run out of inodes/);
});

test("pages that Btrfs rejects lead to a recovery, and other I/O errors to a new disk", () => {
  const directory = {
    dataDirectory: "/data",
    walDirectory: "",
    condition: "unreadable",
    isLogMissing: false,
    use: { state: "free", pids: [] },
    problem: "db cannot be read: EIO: i/o error, read",
    salvage: { needsLaterWrites: false, mayLackKeys: false },
  } as const;
  const joins = [{ type: "btrfs" }, { type: "btrfs", readOnly: true }, { type: "ext4" }].map((changes) => {
    const observation = withDown(here({ filesystem: { ...volume, ...changes }, directory }), "a");
    const { fix } = occurrencesOf("disk.read-only", observation)[0]!;
    return fix.some(({ command }) => command?.startsWith("cairn member join"));
  });
  assert.deepEqual(joins, [true, false, false]);
});
