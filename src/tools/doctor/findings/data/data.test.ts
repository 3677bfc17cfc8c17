// Goal: findings about data integrity report their faults, and nothing else. Method: a table of small
// observations.
import type { Observation } from "../../observation.ts";
import { testFinding } from "../../testing/finding-cases.ts";
import {
  healthy,
  IDS,
  TAKEN_AT,
  withApiMetrics,
  withDown,
  withLog,
  withMember,
  withMetrics,
  withNode,
  withStatus,
  withUptime,
} from "../../testing/observe.ts";

const WELL = healthy();
const CAIRN = healthy("cairn");
const ALONE = { ...WELL, members: WELL.members.slice(0, 1) };
const BACKUP = { modified: TAKEN_AT, bytes: 4128, sameDevice: false };
const MOVED = { path: "/var/lib/etcd.bak", modified: TAKEN_AT, revision: 90, isDirectory: true };
const HASH = WELL.members[0]!.hash!;
const OTHER = { ...HASH, hash: 1 };
const IDLE = withMember(WELL, "all", { hash: { ...HASH, lastRevision: WELL.members[0]!.status!.revision } });
const olderOnC = (lastRevision: number) =>
  withMember(withStatus(IDLE, "c", { revision: 7 }), "c", { hash: { ...HASH, lastRevision } });
const ALARM = [{ memberId: IDS.c, alarm: "CORRUPT" as const }];
const restoredToday = (from: Observation) =>
  withUptime(withStatus(from, "all", { raftIndex: 900 }), "all", 600);
const FLAGS = withNode(WELL).node!.flags;
const cacheAt = (revision: number) =>
  withApiMetrics(WELL, {
    'apiserver_watch_cache_resource_version{resource="pods"}': revision,
    'apiserver_watch_cache_resource_version{resource="nodes"}': revision - 10,
  });

testFinding("data.corrupt-alarm", [
  [
    "with an alarm for c of etcd",
    withMember(WELL, "a", { alarms: ALARM }),
    "critical",
    { subject: "c", text: "alarm disarm" },
  ],
  [
    "with an alarm for c of Cairn",
    withMember(CAIRN, "a", { alarms: ALARM }),
    "critical",
    { subject: "c", text: "cairn member join --apply" },
  ],
  [
    "with an alarm for c, while b differs",
    withMember(withMember(WELL, "all", { alarms: ALARM }), "b", { hash: OTHER }),
    "critical",
    { subject: "b" },
  ],
  [
    "with an alarm that names nobody",
    withMember(WELL, "all", { alarms: [{ memberId: "0", alarm: "CORRUPT" }] }),
    "critical",
    "endpoint hashkv",
  ],
  [
    "when a member of Cairn has found what it cannot repair",
    withLog(CAIRN, { "data-corrupt": 1 }),
    "critical",
    { subject: "a" },
  ],
]);

testFinding("data.hash-differs", [
  [
    "when c differs, and the operator keeps a",
    { ...withMember(WELL, "c", { hash: OTHER }), decided: { gone: [], keep: "a" } },
    "critical",
    { subject: "c", text: "cairn member join --endpoints" },
  ],
  [
    "when the leader differs, and the operator keeps b",
    { ...withNode(withMember(WELL, "a", { hash: OTHER })), decided: { gone: [], keep: "b" } },
    "critical",
    { subject: "a", text: "cairn member join --endpoints=https://10.0.0.2:2379" },
  ],
  ["when c ends earlier", olderOnC(7), "critical"],
  ["when c was read earlier", olderOnC(8), "fine"],
  ["when two differ", withMember(withDown(WELL, "a"), "c", { hash: OTHER }), "critical", "no majority"],
  [
    "when c was compacted in between",
    withMember(WELL, "c", { hash: { ...OTHER, compactRevision: HASH.compactRevision + 1 } }),
    "fine",
  ],
  ["without hashes", withMember(WELL, "all", { hash: undefined }), "missing"],
]);

testFinding("data.checks-off", [
  ["on etcd as it comes", WELL, "info"],
  ["on Cairn", CAIRN, "fine"],
  ["when nobody shows it", withMetrics(WELL, "all", { etcd_server_feature_enabled: undefined }), "missing"],
]);

testFinding("data.revision-fell", [
  ["when the cache is as new", cacheAt(500_050), "fine"],
  ["when the cache is ahead", cacheAt(700_000), "critical"],
  [
    "when the history is ahead",
    {
      ...WELL,
      history: {
        url: "http://prometheus",
        series: { "etcd_debugging_mvcc_current_revision{}": [[Date.parse(TAKEN_AT) / 1000 - 600, 900_000]] },
      },
    },
    "critical",
  ],
  ["when the log began with a snapshot today", restoredToday(WELL), "warning"],
  ["when the API server has followed today's restore", restoredToday(cacheAt(500_000)), "info"],
  ["without an earlier revision", WELL, "missing"],
  [
    "when the cache is ahead of a store that was emptied",
    withNode(cacheAt(700_000), { hasKubeadmObjects: false }),
    "fine",
  ],
]);

const JUST_STARTED = withMetrics(ALONE, "a", { process_start_time_seconds: Date.parse(TAKEN_AT) / 1000 });

testFinding("data.revision-fell", [
  [
    "when a snapshot was restored beside a directory with later writes",
    withNode(withStatus(JUST_STARTED, "a", { revision: 11, raftIndex: 4, raftTerm: 2 }), {
      spareCopies: [{ ...MOVED, memberIds: [IDS.a] }],
    }),
    "warning",
    "/var/lib/etcd.bak has later writes",
  ],
]);

testFinding("data.emptied", [
  ["with kubeadm's objects", withNode(ALONE, { hasKubeadmObjects: true }), "fine"],
  ["when they were not counted", ALONE, "missing"],
  [
    "without them, and without a backup",
    withNode(ALONE, { hasKubeadmObjects: false, snapshots: [] }),
    "critical",
    { subject: "a" },
  ],
  [
    "without them, and the newest backups are damaged or empty",
    withNode(ALONE, {
      hasKubeadmObjects: false,
      snapshots: [
        { ...BACKUP, path: "/backup/new.db", intact: false },
        { ...BACKUP, path: "/backup/empty.db", revision: 1 },
        { ...BACKUP, path: "/backup/old.db" },
      ],
    }),
    "critical",
    "cairn restore /backup/old.db",
  ],
  [
    "when a member has started empty beside its moved directory",
    withNode(withStatus(ALONE, "a", { revision: 1 }), { spareCopies: [MOVED] }),
    "critical",
    "cairn export --data-dir /var/lib/etcd.bak",
  ],
  [
    "when the new store has overtaken that directory, and was saved since",
    withNode(withStatus(ALONE, "a", { revision: 95, raftIndex: 99, raftTerm: 2 }), {
      spareCopies: [{ ...MOVED, memberIds: [IDS.a], rows: { "2.0": 1 } }],
      snapshots: [{ ...BACKUP, path: "/backup/new.db", memberIds: [IDS.a], rows: { "2.0": 2 } }],
      data: { rows: { "2.0": 2 } },
    }),
    "warning",
    "cairn export --data-dir /var/lib/etcd.bak",
  ],
  [
    "when a member was restored beside it",
    withNode(withStatus(ALONE, "a", { revision: 50, raftIndex: 9, raftTerm: 2 }), {
      spareCopies: [MOVED],
    }),
    "missing",
  ],
]);

testFinding("data.wal-broken", [
  ["when it runs again", withLog(WELL, { "wal-broken": 1 }), "fine"],
  [
    "when a cannot start",
    withLog(withDown(WELL, "a"), { "wal-broken": 1 }),
    "critical",
    { subject: "a", text: "cairn member join --apply --endpoints=https://10.0.0.2:2379" },
  ],
  [
    "when a of Cairn cannot start",
    withLog(withDown(CAIRN, "a"), { "wal-broken": 1 }),
    "critical",
    "cairn member join",
  ],
  ["without a log", WELL, "missing"],
]);

testFinding("data.no-snapshot-db", [
  ["when a cannot start", withLog(withDown(WELL, "a"), { "snapshot-database-missing": 1 }), "critical"],
  ["without a log", WELL, "missing"],
]);

testFinding("data.unsafe-flags", [
  [
    "without fsync",
    withNode(WELL, { flags: { ...FLAGS, "unsafe-no-fsync": "" } }),
    "critical",
    { subject: "a" },
  ],
  [
    "without the check of changes",
    withNode(WELL, { flags: { ...FLAGS, "strict-reconfig-check": "false" } }),
    "warning",
  ],
  [
    "with a flag that only the next start has",
    withNode(WELL, { flags: FLAGS, nextFlags: { ...FLAGS, "force-new-cluster": "true" } }),
    "critical",
    "has in its settings --force-new-cluster",
  ],
  ["without flags", WELL, "missing"],
]);
