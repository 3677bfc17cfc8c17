// Goal: findings about data integrity report their faults, and nothing else. Method: a table of small
// observations.
import { type FindingCase, testFindings } from "../../testing/finding-cases.ts";
import {
  healthy,
  IDS,
  TAKEN_AT,
  withDown,
  withKubernetes,
  withLog,
  withMember,
  withMetrics,
  withNode,
  withStatus,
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
const FLAGS = withNode(WELL).node!.flags;
const cacheAt = (revision: number) =>
  withKubernetes(WELL, {
    replicas: [
      {
        reached: true,
        http: {},
        metrics: {
          first: {},
          last: {
            'apiserver_watch_cache_resource_version{resource="pods"}': revision,
            'apiserver_watch_cache_resource_version{resource="nodes"}': revision - 10,
          },
          seconds: 5,
        },
      },
    ],
  });

const HASHES: readonly FindingCase[] = [
  {
    finding: "data.corrupt-alarm",
    when: "with an alarm for c of etcd",
    observation: withMember(WELL, "a", { alarms: ALARM }),
    says: "critical",
    subject: "c",
    text: "alarm disarm",
  },
  {
    finding: "data.corrupt-alarm",
    when: "with an alarm for c of Cairn",
    observation: withMember(CAIRN, "a", { alarms: ALARM }),
    says: "critical",
    subject: "c",
    text: "cairn member join --apply",
  },
  {
    finding: "data.corrupt-alarm",
    when: "with an alarm for c, while b differs",
    observation: withMember(withMember(WELL, "all", { alarms: ALARM }), "b", { hash: OTHER }),
    says: "critical",
    subject: "b",
  },
  {
    finding: "data.corrupt-alarm",
    when: "with an alarm that names nobody",
    observation: withMember(WELL, "all", { alarms: [{ memberId: "0", alarm: "CORRUPT" }] }),
    says: "critical",
    text: "endpoint hashkv",
  },
  {
    finding: "data.corrupt-alarm",
    when: "when a member of Cairn has found what it cannot repair",
    observation: withLog(CAIRN, { "data-corrupt": 1 }),
    says: "critical",
    subject: "a",
  },
  {
    finding: "data.hash-differs",
    when: "when c differs, and the operator keeps a",
    observation: { ...withMember(WELL, "c", { hash: OTHER }), decided: { gone: [], keep: "a" } },
    says: "critical",
    subject: "c",
    text: "cairn member join --endpoints",
  },
  {
    finding: "data.hash-differs",
    when: "when the leader differs, and the operator keeps b",
    observation: { ...withNode(withMember(WELL, "a", { hash: OTHER })), decided: { gone: [], keep: "b" } },
    says: "critical",
    subject: "a",
    text: "cairn member join --endpoints=https://10.0.0.2:2379",
  },
  { finding: "data.hash-differs", when: "when c ends earlier", observation: olderOnC(7), says: "critical" },
  { finding: "data.hash-differs", when: "when c was read earlier", observation: olderOnC(8), says: "fine" },
  {
    finding: "data.hash-differs",
    when: "when two differ",
    observation: withMember(withDown(WELL, "a"), "c", { hash: OTHER }),
    says: "critical",
    text: "no majority",
  },
  {
    finding: "data.hash-differs",
    when: "when c was compacted in between",
    observation: withMember(WELL, "c", { hash: { ...OTHER, compactRevision: HASH.compactRevision + 1 } }),
    says: "fine",
  },
  {
    finding: "data.hash-differs",
    when: "without hashes",
    observation: withMember(WELL, "all", { hash: undefined }),
    says: "missing",
  },
];

const OTHERS: readonly FindingCase[] = [
  { finding: "data.checks-off", when: "on etcd as it comes", observation: WELL, says: "info" },
  { finding: "data.checks-off", when: "on Cairn", observation: CAIRN, says: "fine" },
  {
    finding: "data.checks-off",
    when: "when nobody shows it",
    observation: withMetrics(WELL, "all", { etcd_server_feature_enabled: undefined }),
    says: "missing",
  },
  {
    finding: "data.revision-fell",
    when: "when the cache is as new",
    observation: cacheAt(500_050),
    says: "fine",
  },
  {
    finding: "data.revision-fell",
    when: "when the cache is ahead",
    observation: cacheAt(700_000),
    says: "critical",
  },
  {
    finding: "data.revision-fell",
    when: "when the history is ahead",
    observation: {
      ...WELL,
      history: {
        url: "http://prometheus",
        series: { "etcd_debugging_mvcc_current_revision{}": [[Date.parse(TAKEN_AT) / 1000 - 600, 900_000]] },
      },
    },
    says: "critical",
  },
  {
    finding: "data.revision-fell",
    when: "when the log began with a snapshot today",
    observation: withMetrics(withStatus(WELL, "all", { raftIndex: 900 }), "all", {
      process_start_time_seconds: Date.parse(TAKEN_AT) / 1000 - 600,
    }),
    says: "warning",
  },
  {
    finding: "data.revision-fell",
    when: "when the API server has followed today's restore",
    observation: withMetrics(withStatus(cacheAt(500_000), "all", { raftIndex: 900 }), "all", {
      process_start_time_seconds: Date.parse(TAKEN_AT) / 1000 - 600,
    }),
    says: "info",
  },
  { finding: "data.revision-fell", when: "without an earlier revision", observation: WELL, says: "missing" },
  {
    finding: "data.revision-fell",
    when: "when the cache is ahead of a store that was emptied",
    observation: withNode(cacheAt(700_000), { hasKubeadmObjects: false }),
    says: "fine",
  },
  {
    finding: "data.emptied",
    when: "with kubeadm's objects",
    observation: withNode(ALONE, { hasKubeadmObjects: true }),
    says: "fine",
  },
  { finding: "data.emptied", when: "when they were not counted", observation: ALONE, says: "missing" },
  {
    finding: "data.emptied",
    when: "without them, and without a backup",
    observation: withNode(ALONE, { hasKubeadmObjects: false, snapshots: [] }),
    says: "critical",
    subject: "a",
  },
  {
    finding: "data.emptied",
    when: "without them, and the newest backups are damaged or empty",
    observation: withNode(ALONE, {
      hasKubeadmObjects: false,
      snapshots: [
        { ...BACKUP, path: "/backup/new.db", intact: false },
        { ...BACKUP, path: "/backup/empty.db", revision: 1 },
        { ...BACKUP, path: "/backup/old.db" },
      ],
    }),
    says: "critical",
    text: "cairn restore /backup/old.db",
  },
  {
    finding: "data.emptied",
    when: "when a member has started empty beside its moved directory",
    observation: withNode(withStatus(ALONE, "a", { revision: 1 }), { spareCopies: [MOVED] }),
    says: "critical",
    text: "cairn export --data-dir /var/lib/etcd.bak",
  },
  {
    finding: "data.emptied",
    when: "when a member was restored beside it",
    observation: withNode(withStatus(ALONE, "a", { revision: 50, raftIndex: 9, raftTerm: 2 }), {
      spareCopies: [MOVED],
    }),
    says: "missing",
  },
  {
    finding: "data.wal-broken",
    when: "when it runs again",
    observation: withLog(WELL, { "wal-broken": 1 }),
    says: "fine",
  },
  {
    finding: "data.wal-broken",
    when: "when a cannot start",
    observation: withLog(withDown(WELL, "a"), { "wal-broken": 1 }),
    says: "critical",
    subject: "a",
    text: "cairn member join --apply --endpoints=https://10.0.0.2:2379",
  },
  {
    finding: "data.wal-broken",
    when: "when a of Cairn cannot start",
    observation: withLog(withDown(CAIRN, "a"), { "wal-broken": 1 }),
    says: "critical",
    text: "cairn member join",
  },
  { finding: "data.wal-broken", when: "without a log", observation: WELL, says: "missing" },
  {
    finding: "data.no-snapshot-db",
    when: "when a cannot start",
    observation: withLog(withDown(WELL, "a"), { "snapshot-database-missing": 1 }),
    says: "critical",
  },
  { finding: "data.no-snapshot-db", when: "without a log", observation: WELL, says: "missing" },
  {
    finding: "data.unsafe-flags",
    when: "without fsync",
    observation: withNode(WELL, { flags: { ...FLAGS, "unsafe-no-fsync": "" } }),
    says: "critical",
    subject: "a",
  },
  {
    finding: "data.unsafe-flags",
    when: "without the check of changes",
    observation: withNode(WELL, { flags: { ...FLAGS, "strict-reconfig-check": "false" } }),
    says: "warning",
  },
  {
    finding: "data.unsafe-flags",
    when: "with a flag that only the next start has",
    observation: withNode(WELL, { flags: FLAGS, nextFlags: { ...FLAGS, "force-new-cluster": "true" } }),
    says: "critical",
    text: "has in its settings --force-new-cluster",
  },
  { finding: "data.unsafe-flags", when: "without flags", observation: WELL, says: "missing" },
];

testFindings([...HASHES, ...OTHERS]);
