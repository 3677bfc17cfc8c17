// Goal: findings about data integrity report their faults, and nothing else. Method: a table of small
// observations.
import assert from "node:assert/strict";
import { test } from "node:test";
import { recoverySteps } from "../../../advice/planner/recovery-steps.ts";
import type { NodeView, Observation } from "../../../model/observation.ts";
import { repairOf, testFinding } from "../../../testing/finding-cases.ts";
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
} from "../../../testing/observe.ts";

const WELL = healthy();
const CAIRN = healthy("cairn");
const ALONE = withStatus({ ...WELL, members: WELL.members.slice(0, 1) }, "a", { leader: IDS.a });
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
const withoutObjects = (from: Observation) =>
  withMember(from, "all", {
    store: { revision: from.members[0]!.status!.revision, hasKubeadmObjects: false },
  });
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
  ["when the cache is ahead of a store that was emptied", withoutObjects(cacheAt(700_000)), "fine"],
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

/** Three members that have begun empty, and have had some elections since. */
function newStore(revision: number, keys = revision - 1): Observation {
  const store = { revision, keys, rows: revision === 1 ? {} : { "2.0": 2 } };
  return withMember(withStatus(WELL, "all", { revision, raftIndex: revision + 9 }), "all", { store });
}
/** A new store that has no row left to compare with those of a copy. */
function compactedStore(keys: number): Observation {
  return withMember(newStore(500), "all", { store: { revision: 500, keys, rows: {} } });
}
const URLS = WELL.members[0]!.memberList!.flatMap(({ peerUrls }) => peerUrls);
const EARLIER = {
  ...{ ...BACKUP, path: "/backup/old.db", memberIds: [IDS.a], peerUrls: URLS },
  ...{ revision: 90, keys: 80, rows: { "2.0": 1 } },
};
const CURRENT = { ...EARLIER, path: "/backup/new.db", revision: 20, keys: 19, rows: { "2.0": 2 } };
const FOREIGN = { ...EARLIER, memberIds: ["1"], peerUrls: ["https://10.9.9.9:2380"] };
const LAST_YEAR = { ...EARLIER, modified: new Date(Date.parse(TAKEN_AT) - 365 * 86_400_000).toISOString() };
const beside = (from: Observation, ...snapshots: NonNullable<NodeView["snapshots"]>) =>
  withNode(from, { snapshots });

// biome-ignore format: a table
testFinding("data.emptied", [
  ["with kubeadm's objects", withMember(ALONE, "a", { store: { revision: 9, hasKubeadmObjects: true } }), "fine"],
  ["when they were not counted", ALONE, "missing"],
  ["without them, and without a backup", beside(withoutObjects(ALONE)), "critical", { subject: "a" }],
  ["without them on three members", beside(withoutObjects(WELL), EARLIER), "critical", "cairn restore /backup/old.db"],
  ["without them on a follower that catches up", withMember(WELL, "c", { store: { revision: 9, hasKubeadmObjects: false } }), "fine"],
  [
    "without them, while another member has them",
    withMember(withoutObjects(WELL), "c", { store: { revision: 9, hasKubeadmObjects: true } }),
    "fine",
  ],
  [
    "without them, and the newest backups are damaged or empty",
    beside(withoutObjects(ALONE), { ...BACKUP, path: "/backup/new.db", intact: false }, { ...BACKUP, path: "/backup/empty.db", revision: 1 }, EARLIER),
    "critical",
    "cairn restore /backup/old.db",
  ],
  [
    "without them, and the newest backup is of the new store",
    beside(withMember(newStore(30), "all", { store: { revision: 30, rows: { "2.0": 2 }, hasKubeadmObjects: false } }), CURRENT, LAST_YEAR),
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
    withNode(beside(newStore(95), CURRENT), { spareCopies: [{ ...EARLIER, ...MOVED }] }),
    "warning",
    "cairn export --data-dir /var/lib/etcd.bak",
  ],
  [
    "when a member was restored beside it",
    withNode(withStatus(ALONE, "a", { revision: 50, raftIndex: 9, raftTerm: 2 }), { spareCopies: [MOVED] }),
    "missing",
  ],
  ["when three members are empty beside their snapshot", beside(newStore(1), LAST_YEAR), "critical", "cairn restore /backup/old.db"],
  ["beside a snapshot with etcdutl's default URL", beside(newStore(1), { ...FOREIGN, peerUrls: ["http://localhost:2380"] }), "critical"],
  ["when clients have begun to fill them", beside(newStore(30), CURRENT, EARLIER), "warning", "cairn restore /backup/old.db"],
  ["when they have more writes than the snapshot, and fewer keys", beside(newStore(500, 10), EARLIER), "warning"],
  ["when they are compacted beyond the snapshot, with a fraction of its keys", beside(compactedStore(7), EARLIER), "warning"],
  ["when they are compacted beyond the snapshot, with a tenth of its keys", beside(compactedStore(8), EARLIER), "fine"],
  ["when a new cluster has outgrown the backups of the last one", beside(newStore(500), EARLIER), "fine"],
  ["when it has most of what an old backup had", beside(newStore(60), LAST_YEAR), "fine"],
  ["when kubeadm has created it again", beside(withMember(newStore(30), "all", { store: { revision: 30, keys: 29, hasKubeadmObjects: true } }), EARLIER), "fine"],
  ["on a new cluster", beside(newStore(1)), "fine"],
  ["beside the snapshot of another cluster", beside(newStore(1), FOREIGN), "fine"],
  ["beside a file of another user", beside(newStore(1), { ...EARLIER, distrust: "user 1000 can change it" }), "fine"],
  ["beside its own backup, from before it deleted keys", beside(newStore(30, 2), CURRENT), "fine"],
  ["beside its own backup, taken after its status was read", beside(withStatus(newStore(30, 2), "all", { revision: 10 }), CURRENT), "fine"],
]);

test("the restore of an emptied cluster stops its other members first", () => {
  const steps = repairOf("data.emptied", beside(withoutObjects(WELL), EARLIER)).split("\n");
  assert.deepEqual(steps.slice(2), [
    "b: cairn member stop --accept-outage --apply",
    "c: cairn member stop --accept-outage --apply",
    "a: cairn restore /backup/old.db",
  ]);
});

test("no plan joins a member to an emptied store, unless the operator has chosen it", () => {
  const commandsFor = (observation: Observation, kind: "unusable" | "promote" = "unusable"): string =>
    recoverySteps(observation, { kind, member: "a" })
      .flatMap(({ command = [] }) => command)
      .join("\n");
  const wiped = (from: Observation) => withNode(withDown(from, "a"), { hasData: false, isRunning: false });
  assert.match(commandsFor(wiped(beside(newStore(30), CURRENT))), /member join/);
  for (const emptied of [withoutObjects(WELL), newStore(30)]) {
    const observation = wiped(beside(emptied, EARLIER));
    for (const kind of ["unusable", "promote"] as const) {
      assert.doesNotMatch(commandsFor(observation, kind), /member join/);
      assert.match(commandsFor(observation, kind), /cairn restore \/backup\/old.db$/);
    }
    assert.match(commandsFor({ ...observation, decided: { gone: [], keep: "b" } }), /member join/);
  }
  assert.equal(commandsFor(wiped(beside(withoutObjects(WELL)))), "");
});

test("a wiped member that the cluster does not list is not simply told to join a new store", () => {
  const firstStep = (from: Observation): string => {
    const down = withDown(from, "a");
    const endings = [{ reason: "membership", text: "member count is unequal" }] as const;
    const log = { ...down.node!.log!, endings };
    return repairOf("member.cannot-start", withNode(down, { hasData: false, isRunning: false, log })).split(
      "\n",
    )[0]!;
  };
  assert.match(firstStep(beside(WELL)), /^a: join it/);
  assert.match(firstStep(beside(newStore(30))), /run the doctor on b and the other nodes first/);
  assert.match(firstStep(beside(newStore(30), EARLIER)), /join no member yet/);
  assert.match(firstStep(beside(withoutObjects(WELL))), /join no member yet/);
});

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
