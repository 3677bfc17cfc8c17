// Goal: each finding changes its severity exactly at its limits, and names the right members. Method: tables of
// observations that depend on a whole number, judged at each limit and just below it. The members have only the metrics
// that a row sets, which keeps the rows fast.
import assert from "node:assert/strict";
import { test } from "node:test";
import type { MemberView, NodeView, Observation, PathView, ProcessView } from "../../model/observation.ts";
import { findingOf } from "../../testing/finding-cases.ts";
// biome-ignore format: a list
import { healthy, IDS, TAKEN_AT, type Which, withApiMetrics, withDown, withKubernetes, withListed, withLog, withMember, withMetrics, withNode, withStatus, withUptime } from "../../testing/observe.ts";
import { healthyNode, kubeletCertificate } from "../../testing/observe-around.ts";
import { healthyEks, series, withCloudWatch, withEks } from "../../testing/observe-eks.ts";

/**
 * "fine, 10 b info" means that nothing is found for 9, and that b has the severity info for 10. `shows` must match the
 * summary and the steps of the last outcome. A step that interrupts service ends with "!".
 */
type Row = readonly [id: string, observe: (n: number) => Observation, outcomes: string, shows?: RegExp];

function outcomeOf(id: string, observation: Observation): string {
  const { occurrences, missing = [] } = findingOf(id).check(observation);
  const found = occurrences.map(({ subject, severity, isPast, isForecast }) =>
    [subject, severity, isPast && "past", isForecast && "forecast"].filter(Boolean).join(" "),
  );
  return found.join(" + ") || (missing.length > 0 ? "missing" : "fine");
}

function testLimits(area: string, rows: readonly Row[]): void {
  test(`findings about ${area} change exactly at their limits`, () => {
    const wrong = rows.flatMap(([id, observe, outcomes, shows]) => {
      const [first, ...rest] = outcomes.split(", ");
      const steps = rest.map((step) => [Number.parseInt(step, 10), step.replace(/^\S+ /, "")] as const);
      const probes = steps.flatMap((step, at) => [
        [step[0] - 1, steps[at - 1]?.[1] ?? first!] as const,
        step,
      ]);
      const errors = (probes.length > 0 ? probes : [[0, first!] as const]).flatMap(([n, expected]) => {
        const found = outcomeOf(id, observe(n));
        return found === expected ? [] : `${id} (${outcomes}) is "${found}" for ${n}`;
      });
      if (shows === undefined) return errors;
      const { summary, fix = [] } = findingOf(id).check(observe(steps.at(-1)?.[0] ?? 0)).occurrences[0] ?? {};
      const lines = fix.map(
        ({ on = "-", text, command = text, destructive }) => `${on}: ${command}${destructive ? "!" : ""}`,
      );
      const text = [summary, ...lines].join("\n");
      return shows.test(text) ? errors : [...errors, `${id} does not match ${shows}: ${text}`];
    });
    assert.deepEqual(wrong, []);
  });
}

type Values = Parameters<typeof withMetrics>[2];
const [MIB, GIB, HOUR, DAY, NOW] = [2 ** 20, 2 ** 30, 3600, 86_400, Date.parse(TAKEN_AT) / 1000];
const WELL = withUptime(
  withMember(healthy(), "all", { metrics: { first: {}, last: {}, seconds: 5 } }),
  "all",
  5 * DAY,
);
const CAIRN = withMetrics(WELL, "all", { cairn_device_full: 0 });
const NODE = healthyNode();
const ago = (seconds: number): string => new Date(1000 * (NOW - seconds)).toISOString();
const onB = (values: Values, seen = WELL) => withMetrics(seen, "b", values);
/** Counters of b that have grown by these amounts in 5 s. */
const grown = (counts: Record<string, number>, seen = WELL) =>
  onB(Object.fromEntries(Object.entries(counts).map(([name, count]) => [name, [7, 7 + count]])), seen);
/** A histogram of which every quantile is `value`. */
const times = (name: string, value: number, count = 100, labels = "") => ({
  [`${name}_bucket{${labels}le="${value}"}`]: 0,
  [`${name}_bucket{${labels}le="+Inf"}`]: count,
});
const recorded = (name: string, points: [number, number][], seen = WELL): Observation => ({
  ...seen,
  history: { url: "", series: { [name]: points } },
});
const logged = (log: Partial<NodeView["log"]>, seen = WELL) =>
  withNode(seen, { log: { ...NODE.log!, ...log } });

test("the findings about the quorum count voters, and never learners", () => {
  for (let voters = 1; voters <= 6; voters++)
    for (let up = 1; up <= voters; up++)
      for (const isLearnerUp of [true, false]) {
        const memberList = Array.from({ length: voters + 1 }, (_, at) => ({
          id: `m${at}`,
          name: `m${at}`,
          peerUrls: [`http://m${at}:2380`],
          clientUrls: [],
          isLearner: at === voters,
        }));
        const members = memberList.map(({ id, name, isLearner }, at): MemberView => {
          const status = { ...WELL.members[0]!.status!, leader: "m0", isLearner };
          const reachable = isLearner ? isLearnerUp : at < up;
          return { id, name, endpoint: name, reachable, ...(reachable && { status, memberList }) };
        });
        const spare = up - Math.floor(voters / 2) - 1;
        const down = members
          .filter(({ reachable }) => !reachable)
          .map(({ name }) => `${name} ${spare > 0 || name === `m${voters}` ? "warning" : "critical"}`);
        assert.deepEqual(
          ["quorum.lost", "quorum.no-spare", "member.down", "member.even"].map((id) =>
            outcomeOf(id, { ...WELL, members }),
          ),
          [
            spare < 0 ? "critical" : "fine",
            spare === 0 && voters > 2 ? "warning" : "fine",
            down.join(" + ") || "fine",
            voters === 2 ? "warning" : voters % 2 === 0 ? "info" : "fine",
          ],
          `${up} of ${voters} voters`,
        );
      }
});

const CHANGES = "etcd_server_leader_changes_seen_total";
const learner = (raftIndex: number, uptime = 60) =>
  withUptime(withStatus(withListed(WELL, "c", { isLearner: true }), "c", { raftIndex }), "c", uptime);
const noLeader = (seen: Observation) =>
  withMetrics(withStatus(seen, "all", { leader: "0" }), "all", { etcd_server_has_leader: 0 });
const container = (restarts: number, uptime: number) =>
  withNode(withUptime(WELL, "a", uptime), { container: { restarts, livenessPath: "/health" } });
const cgroup = (changes: object, seen = WELL) => withNode(seen, { cgroup: { ...NODE.cgroup!, ...changes } });
const misdirected = [{ kind: "liveness", url: "http://127.0.0.1:2381", endpoints: [] }] as const;
const obstacle = (reason: "mount" | "manifest-twice" | "file", seen = WELL) =>
  withNode(seen, { isRunning: true, obstacles: [{ reason, text: "x" }] });
// biome-ignore format: a table
testLimits("members", [
  ["quorum.lost", (n) => onB({ etcd_server_has_leader: n }, noLeader(WELL)), "critical, 1 fine"],
  ["quorum.lost", (n) => onB({ etcd_server_has_leader: 1 - n }, withMember(noLeader(WELL), "all", { memberList: undefined })), "missing, 1 critical"],
  ["quorum.lost", (n) => ({ ...WELL, members: withDown(WELL, "all").members.slice(0, n) }), "missing, 2 critical"],
  ["quorum.lost", () => withMember(withDown(WELL, "all"), "b", { error: "timeout" }), "missing"],
  ["quorum.lost", () => withDown(withDown(WELL, "a"), "c"), "critical", /only 1 of 3 members answer, and 2 are needed \(down: a, c\)/],
  ["quorum.lost", (n) => onB({ 'cairn_member_condition{name="commitStalled"}': n }, withDown(WELL, "c")), "fine, 1 critical", /repair c/],
  ["quorum.lost", (n) => withNode(withMember(withMember(withDown(WELL, "all"), "a", { ...WELL.members[0], readError: "x" }), n ? "b" : "a", { error: "timeout", network: { connects: 9, lost: 0, roundTripMillis: 1, largeLost: "requests" } })), "critical, 1 fine"],
  ["quorum.no-spare", () => withDown(WELL, "c"), "warning", /replace c first; restart none of a, b /],
  ["member.down", () => ({ ...withDown(WELL, "c"), decided: { gone: ["c"] } }), "c critical", /member remove/],
  ["member.down", () => withMember(withDown(WELL, "c"), "c", { conditions: ["diskStalled"] }), "fine"],
  ["member.change-refused", () => withLog(withDown(WELL, "c"), { "change-refused": 1 }), "info", /\nc: cairn member start/],
  ["member.advertise", (n) => withListed(WELL, "c", { clientUrls: ["https://0.0.0.0:2379", "https://c:2379"].slice(0, n) }), "c warning, 2 fine"],
  ["member.cluster-id", () => withStatus(WELL, "a", { clusterId: "1", revision: 2e9 }), "a critical"],
  ["member.cluster-id", (n) => withStatus(withStatus(WELL, "all", { revision: n }), "c", { clusterId: "1", revision: 9 }), "a critical + b critical, 2 c critical"],
  ["member.removed-runs", () => withNode(withMember(WELL, "c", { id: "" })), "fine"],
  ["member.cannot-start", () => obstacle("mount"), "a critical", /\na: cairn member stop.*\na: .*\na: cairn member start.*$/],
  ["member.cannot-start", (n) => obstacle(n ? "manifest-twice" : "file"), "fine, 1 a warning forecast"],
  ["member.cannot-start", () => obstacle("file", withDown(WELL, "a")), "a critical", /\na: run the doctor again\.$/],
  ["learner.behind", (n) => learner(n), "c info, 590000 fine"],
  ["learner.behind", (n) => withStatus(learner(n), "b", { raftIndex: 1001 }), "c info, 901 fine"],
  ["learner.behind", (n) => learner(1, n), "c info, 901 c warning", /lacks 599999 /],
  ["learner.behind", (n) => onB({ etcd_server_learner_promote_failures: n }, learner(1)), "c info, 1 c warning"],
  ["learner.left", (n) => learner(1, n), "c info, 901 c warning"],
  ["learner.left", (n) => learner(n), "c info, 590000 c warning"],
  ["learner.left", (n) => withNode(learner(1), { memberName: "c", apiServerFlags: { "etcd-servers": n ? "c,b" : "c" } }), "c critical, 1 c info"],
  ["leader.flapping", (n) => grown({ [CHANGES]: n }), "fine, 1 info, 2 warning, 4 critical", /\na: .*\nc: .*$/],
  ["leader.flapping", (n) => onB({ [CHANGES]: 5 }, withUptime(WELL, "b", n)), "critical, 900 fine"],
  ["leader.flapping", (n) => recorded(CHANGES, [[NOW - n, 9], [NOW - 2, 10], [NOW - 1, 0], [NOW, 1]]), "warning, 901 info"],
  ["leader.flapping", (n) => recorded(CHANGES, [[NOW - 1, 0], [NOW, 4]], withUptime(WELL, "a", n)), "warning, 900 critical"],
  ["leader.flapping", (n) => logged({ from: ago(n), to: TAKEN_AT, counts: { "leader-elected": 2 } }), "warning, 901 missing"],
  ["probe.kills", (n) => container(n, 9), "a info, 3 a critical"],
  ["probe.kills", (n) => container(3, n), "a critical, 46 a info"],
  ["probe.kills", (n) => withNode(withUptime(WELL, "a", n), { container: { restarts: 0, livenessPath: "/livez", misdirected } }), "a warning forecast, 901 fine"],
  ["mem.oom", (n) => cgroup({ memoryBytes: n, memoryMax: 100 }), "fine, 75 a info, 90 a warning", /a: raise or remove/],
  ["mem.oom", (n) => cgroup({ oomKills: 1 }, withUptime(WELL, "a", n)), "a critical, 46 a info past"],
  ["config.differs", (n) => withUptime(withStatus(WELL, "c", { version: "3.6.17" }), "a", n), "info, 86401 warning"],
  ["config.differs", (n) => withStatus(WELL, "c", { raftAppliedIndex: 600_000 - n }), "fine, 1000 info", /1000 entries behind on c/],
  ["config.differs", (n) => withStatus(WELL, "c", { dbSize: n }), "fine, 240000001 info"],
  ["config.differs", (n) => withStatus(withStatus(WELL, "all", { dbSize: 1 }), "c", { dbSize: n * MIB }), "fine, 101 info"],
  ["config.differs", (n) => withMember(withStatus(withStatus(WELL, "all", { dbSize: n, dbSizeQuota: 200 }), "c", { dbSizeQuota: 100 }), "a", { alarms: [{ memberId: IDS.c, alarm: "NOSPACE" }] }), "warning, 91 critical, 180 warning", /\nc: set --quota-backend-bytes=200 [^\n]*$/],
  ["config.differs", (n) => withMember(withMember(WELL, "all", { flags: {} }), "c", { flags: { [n ? "max-txn-ops" : "feature-gates"]: "1" } }), "info, 1 warning"],
  ["config.differs", (n) => withNode(WELL, { nextFlags: { ...NODE.flags, [n ? "max-wals" : "initial-cluster-state"]: "1" } }), "fine, 1 a info"],
  ["log.repeated-error", (n) => logged({ unknownError: { text: "x", caller: "", count: n, last: TAKEN_AT } }), "fine, 10 a info"],
  ["log.repeated-error", (n) => logged({ unknownError: { text: "x", caller: "", count: 10, last: ago(n) } }), "a info, 61 fine"],
  ["client.rejected", (n) => logged({ rejection: { text: "x", caller: "", count: 5, last: ago(n) } }), "a warning, 10 a info"],
]);

const [SIZE, FSYNC] = ["etcd_mvcc_db_total_size_in_bytes", "etcd_disk_wal_fsync_duration_seconds"];
const COMPACTION = "etcd_debugging_mvcc_db_compaction";
const filled = (percent: number, seen = WELL, dbSizeQuota = 100 * GIB) =>
  withStatus(seen, "b", { dbSizeQuota, dbSize: (percent * dbSizeQuota) / 100 });
const ALARMED = withMember(WELL, "a", { alarms: [{ memberId: IDS.b, alarm: "NOSPACE" }] });
const uncompacted = (seconds: number, kept: number, percent = 9) =>
  withMetrics(
    onB(
      { [`${COMPACTION}_last`]: NOW - seconds },
      withStatus(filled(percent), "c", { revision: 499_000 + kept }),
    ),
    "a",
    { [`${COMPACTION}_last`]: 1 },
  );
/** The database is half full, and is full in `hours` at the rate of the last `seconds`. */
const filling = (hours: number, seconds = HOUR) =>
  recorded(
    SIZE,
    [
      [NOW - seconds, 0],
      [NOW, seconds],
    ],
    withStatus(WELL, "b", { dbSize: hours * HOUR, dbSizeQuota: 2 * hours * HOUR }),
  );
const volume = (changes: object, seen = WELL) =>
  withNode(seen, { filesystem: { ...NODE.filesystem!, ...changes } });
const files = (walFiles: number, snapBytes: number, seen = WELL) =>
  withNode(seen, { files: { walFiles, snapBytes, walBytes: 1 } });
const saved = (...changes: object[]) =>
  withNode(WELL, { snapshots: changes.map((one) => ({ ...NODE.snapshots![0]!, ...one })) });
const store = (hours: number, revision: number, alarms: string[] = []): Observation => ({
  ...WELL,
  backupStore: { url: "/s", flags: "", pins: [], alarms, newest: { revision, time: ago(hours * HOUR) } },
});
const cached = (revision: number, seen = WELL) =>
  withApiMetrics(seen, { apiserver_watch_cache_resource_version: revision });
const restored = (revision: number, uptime = 60) =>
  withUptime(withStatus(WELL, "all", { revision, raftIndex: 900 }), "all", uptime);
const prefixUse = (used: number, which: Which, seen: Observation) =>
  withMetrics(seen, which, {
    'cairn_prefix_quota_bytes{prefix="/e/"}': 100,
    'cairn_prefix_quota_used_bytes{prefix="/e/"}': used,
  });
// biome-ignore format: a table
testLimits("data, space and disks", [
  ["db.quota", (n) => filled(n), "fine, 65 info, 75 warning, 85 critical", /database of b has 85 GiB/],
  ["db.nospace", (n) => filled(n, ALARMED), "fine, 90 critical", /compact.*(\n.* defrag!){3}\n.*disarm\n-: [^\n]*\n-: after a deletion/],
  ["db.nospace", () => filled(99, ALARMED, 3 * GIB), "critical", /--quota-backend-bytes=6442450944 /],
  ["db.nospace", () => filled(99, ALARMED, 5 * GIB), "critical", /--quota-backend-bytes=8589934592 /],
  ["db.alarm-stale", (n) => withStatus(ALARMED, "all", { dbSizeQuota: 8 * MIB, dbSize: 6 * MIB + n }), "critical, 1 fine"],
  ["db.prefix-quota", (n) => prefixUse(n, "b", prefixUse(1, "all", CAIRN)), "fine, 80 warning, 99 critical"],
  ["db.quota-default", (n) => withKubernetes(filled(n, WELL, 2 * GIB)), "info, 50 warning"],
  ["db.quota-default", () => filled(50, WELL, 2 * GIB), "fine"],
  ["db.full-soon", (n) => filling(n), "critical, 4 warning, 25 fine"],
  ["db.full-soon", (n) => filling(1, n), "missing, 3600 critical"],
  ["db.full-soon", (n) => onB({ [SIZE]: [0, GIB] }, filled(n)), "fine, 50 warning, 100 fine"],
  ["db.full-soon", () => onB({ [SIZE]: [GIB, 0] }, filled(60)), "fine"],
  ["db.hot-key", (n) => ({ ...WELL, keys: { prefixes: [], busiest: [{ key: "/x", writes: n }, { key: "/y", writes: 1 }] } }), "fine, 1000 warning", /^\/x /],
  ["db.compaction-missing", (n) => uncompacted(n, 10_000, 51), "fine, 900 warning, 3600 critical"],
  ["db.compaction-missing", (n) => uncompacted(HOUR, n, 50), "fine, 10000 warning"],
  ["db.compaction-missing", (n) => onB({ [`${COMPACTION}_last`]: 0 }, withUptime(uncompacted(0, 10_000), "b", n)), "fine, 900 warning"],
  ["db.compaction-slow", (n) => grown(times(`${COMPACTION}_total_duration_milliseconds`, n)), "fine, 800 b info"],
  ["db.compaction-slow", (n) => grown({ ...times(`${COMPACTION}_total_duration_milliseconds`, 800), ...times(`${COMPACTION}_pause_duration_milliseconds`, n) }), "b info, 101 b warning"],
  ["db.fragmented", (n) => withStatus(WELL, "c", { dbSizeInUse: n }), "c warning, 60000000 fine"],
  ["db.fragmented", (n) => withStatus(WELL, "c", { dbSize: n, dbSizeInUse: 1 }), "fine, 100000001 c warning", /^.*\n.*=https:..10.0.0.3:2379 .*defrag!$/],
  ["disk.fsync-slow", (n) => grown(times(FSYNC, n / 1000)), "missing, 10 b info, 50 b warning, 100 b critical", /\nb: pidstat.*election-timeout/s],
  ["disk.commit-slow", (n) => grown(times("etcd_disk_backend_commit_duration_seconds", n / 1000)), "missing, 25 b info, 80 b warning, 250 b critical"],
  ["disk.fsync-stall", (n) => grown({ [`${FSYNC}_count`]: 9 + n, [`${FSYNC}_bucket{le="1.024"}`]: 9 }), "missing, 1 b warning, 3 b critical"],
  ["disk.fsync-stall", (n) => withLog(WELL, { "fsync-slow": 1, "disk-full": n }), "a warning, 1 missing"],
  ["disk.cold-reads", (n) => grown({ cairn_cold_read_wait_seconds_sum: n }, CAIRN), "fine, 1 b info, 10 b warning"],
  ["disk.full", (n) => volume({ bytes: 100, bytesFree: n }, CAIRN), "a critical, 6 a warning, 11 a info, 21 fine"],
  ["disk.full", (n) => withMetrics(withStatus(CAIRN, "c", { raftAppliedIndex: n }), "c", { cairn_snapshots_without_space_total: 1 }), "c critical, 595000 fine"],
  ["disk.full", (n) => withLog(n ? CAIRN : withDown(CAIRN, "a"), { "disk-full": 1 }), "a critical, 1 fine"],
  ["disk.inodes", (n) => volume({ inodes: 100, inodesFree: n }), "a critical, 2 a warning, 6 a info, 11 fine"],
  ["disk.kind", (n) => volume({ type: ["xfs", "fuse.sshfs", "nfs4"][n] }), "fine, 1 a warning, 2 a critical"],
  ["disk.lock", () => withLog(WELL, { "database-locked": 1 }), "fine"],
  ["disk.wal-growth", (n) => files(n, 0), "fine, 11 a warning"],
  ["disk.wal-growth", (n) => withNode(files(n, 0), { flags: { "max-wals": "20" } }), "fine, 41 a warning"],
  ["disk.wal-growth", (n) => files(1, GIB + n), "fine, 1 a warning"],
  ["disk.wal-growth", (n) => files(1, 3 * GIB + n, withStatus(WELL, "a", { dbSize: GIB })), "fine, 1 a warning"],
  ["disk.wal-growth", () => files(99, 0, CAIRN), "fine"],
  ["backup.old", (n) => saved({ modified: ago(99 * HOUR) }, { modified: ago(n * HOUR), path: "/new" }), "fine, 26 warning, 52 critical", /old: \/new\n/],
  ["backup.same-disk", (n) => saved({ sameDevice: true }, { sameDevice: n > 0 }), "fine, 1 warning"],
  ["backup.none", () => withNode(store(1, 9), { snapshots: [] }), "fine"],
  ["backup.none", () => withDown(saved(), "a"), "info", /=https:..10.0.0.2:2379 .*snapshot save/],
  ["backup.store", (n) => store(n, 9), "info, 27 warning"],
  ["backup.store", (n) => withStatus(store(99, 500_000, n ? ["damaged"] : []), "c", { revision: 9 }), "info, 1 warning"],
  ["data.repaired", (n) => onB({ cairn_last_repair_timestamp_seconds: NOW - n }), "b warning, 86400 b info"],
  ["data.revision-fell", (n) => cached(n, withStatus(WELL, "a", { revision: 9 })), "fine, 500101 critical"],
  ["data.revision-fell", (n) => cached(n, grown({ etcd_debugging_mvcc_current_revision: 50 })), "fine, 500701 critical"],
  ["data.revision-fell", (n) => restored(n), "missing, 921 warning, 1000000000 missing"],
  ["data.revision-fell", (n) => restored(5000, n), "warning, 86401 missing"],
  ["data.revision-fell", (n) => withMetrics(restored(5000), "all", { etcd_debugging_mvcc_compact_revision: n }), "warning, 4080 missing"],
  ["data.corrupt-alarm", () => ALARMED, "fine"],
  ["journal.lagging", (n) => onB({ cairn_journal_lag_rows: [n, 5000] }), "fine, 1000 b warning"],
  ["journal.slow", (n) => grown(times("cairn_journal_append_duration_seconds", n / 1000, 3)), "fine, 100 warning, 500 critical"],
  ["journal.not-trimmed", (n) => onB({ 'cairn_journal_table_bytes{table="log"}': 2 * GIB + n }), "fine, 0 warning"],
  ["journal.not-trimmed", (n) => onB({ 'cairn_journal_table_bytes{table="log"}': 6 * GIB + n, [SIZE]: GIB }), "fine, 0 warning"],
  ["journal.cut-off", (n) => onB({ cairn_journal_leader_reachable: 0, cairn_journal_stopped: n }), "b critical, 1 fine"],
  ["journal.unreachable", (n) => withMetrics(onB({ etcd_server_is_leader: 1, cairn_journal_available: 1 }), "c", { 'cairn_journal_failing{reason="timeout"}': 1, cairn_device_full: n }), "critical, 1 fine"],
  ["journal.absent", (n) => withNode(withDown(WELL, n ? "all" : "c")), "c warning, 1 a critical", /\na: cairn member start/],
]);

const [APPLIED, WAL] = ["etcd_server_proposals_applied_total", "etcd_disk_wal_write_bytes_total"];
const [SENT, READS] = ["etcd_network_client_grpc_sent_bytes_total", "etcd_mvcc_range_total"];
const calls = (code: string, method = "Put") =>
  `grpc_server_handled_total{grpc_code="${code}",grpc_method="${method}",grpc_type="unary"}`;
const leases = (granted: number, writes: number) =>
  grown({
    etcd_debugging_lease_granted_total: 5 * granted,
    etcd_debugging_server_lease_expired_total: 0,
    [APPLIED]: writes,
  });
const watchers = (slow: number, pending: number) =>
  onB({
    etcd_debugging_mvcc_slow_watcher_total: slow,
    etcd_debugging_mvcc_watcher_total: 100,
    etcd_debugging_mvcc_pending_events_total: pending,
  });
const pinged = (millis: number, which: Which, seen = WELL) =>
  withMember(seen, which, {
    requests: {
      ping: { millis: [millis] },
      serializable: { millis: [] },
      linearizable: { millis: [] },
      large: { millis: [] },
    },
  });
const late = (heartbeats: number, cpuSteal: number) =>
  withNode(withMetrics(WELL, "a", { etcd_server_heartbeat_send_failures_total: [0, heartbeats] }), {
    cpuSteal,
  });
// biome-ignore format: a table
testLimits("load", [
  ["load.apply-lag", (n) => onB({ etcd_server_proposals_committed_total: n + 7, [APPLIED]: 7 }), "missing, 1000 b info, 3000 b warning, 5000 b critical"],
  ["load.apply-slow", (n) => grown({ etcd_server_slow_apply_total: n, [APPLIED]: 600, [READS]: 400 }), "missing, 10 b info, 200 b warning"],
  ["load.apply-slow", (n) => grown({ etcd_server_slow_apply_total: n, [APPLIED]: 5 }), "missing, 5 b warning"],
  ["load.grpc-errors", (n) => grown({ [calls("Internal")]: n, [calls("NotFound")]: 100 - n }), "missing, 1 b info, 5 b warning, 50 b critical"],
  ["load.grpc-errors", (n) => grown({ [calls("Unavailable")]: 6, [calls("DataLoss")]: 7, [calls("OK")]: n - 13 }), "missing, 20 b critical", /^65 % .* DataLoss/],
  ["load.heartbeat-late", (n) => grown({ etcd_server_heartbeat_send_failures_total: n }), "missing, 1 b info, 3 b warning, 20 b critical"],
  ["load.proposals-failed", (n) => grown({ etcd_server_proposals_failed_total: n }), "missing, 1 b info, 3 b warning, 25 b critical"],
  ["read.index-slow", (n) => grown({ etcd_server_slow_read_indexes_total: 0, etcd_server_read_indexes_failed_total: n }), "missing, 1 b info, 3 b warning"],
  ["auth.denied", (n) => grown({ [calls("PermissionDenied")]: 4, [calls("Unauthenticated")]: n - 4 }), "missing, 10 b warning"],
  ["auth.tokens", (n) => grown({ [calls("OK", "Authenticate")]: 5 * n, [calls("OK")]: 999 }), "missing, 3 b info, 33 b warning"],
  ["req.too-large", (n) => grown({ [calls("InvalidArgument")]: n, [calls("InvalidArgument", "Range")]: 9 }), "fine, 1 b warning"],
  ["fd.limit", (n) => onB({ process_open_fds: n, process_max_fds: 10_000 }), "missing, 6000 b info, 8000 b warning, 9500 b critical"],
  ["fd.limit", (n) => withNode(WELL, { descriptors: { used: n, limit: 1024 } }), "a warning, 874 a critical"],
  ["lease.storm", (n) => leases(n, 1e6), "missing, 100 b info, 1000 b warning"],
  ["lease.storm", (n) => leases(n, 500), "missing, 50 b warning"],
  ["watch.slow", (n) => watchers(n, 0), "missing, 11 b warning"],
  ["watch.slow", (n) => watchers(0, n), "missing, 10000 b warning"],
  ["writes.flood", (n) => grown({ [WAL]: 0, [APPLIED]: 5 * n }), "missing, 1000 info"],
  ["writes.flood", (n) => grown({ [WAL]: 0, etcd_mvcc_put_total: 5 * n }), "missing, 5000 info"],
  ["writes.flood", (n) => grown({ [WAL]: 5 * n, [APPLIED]: 500 }), "missing, 5000000 info, 10000001 warning"],
  ["writes.flood", (n) => withMetrics(grown({ [WAL]: 5 * n }), "a", { [WAL]: [0, 0], [APPLIED]: [0, 5000] }), "info, 1000000 warning"],
  ["read.big", (n) => grown({ [SENT]: n, [READS]: 1 }), "missing, 2000000 b info, 5000000 b warning, 100000000 b critical"],
  ["read.big", (n) => grown({ [SENT]: 5 * n, [READS]: 999 }), "missing, 20000001 b warning"],
  ["read.big", (n) => grown({ [SENT]: 0, [READS]: 5 * n }), "missing, 3000 b info"],
  ["read.big", (n) => grown({ [SENT]: 2e8, [READS]: 999, 'grpc_server_msg_sent_total{grpc_method="Watch"}': n }), "b warning, 999 missing"],
  ["cpu.starved", (n) => cgroup({ cpuThrottled: n / 100 }), "fine, 5 a warning, 25 a critical", /\na: remove the member's CPU limit/],
  ["cpu.starved", (n) => withNode(WELL, { cpu: { running: 1, waiting: n } }), "fine, 4 a info, 30 a warning"],
  ["cpu.starved", (n) => withNode(WELL, { cpu: { running: 0.1, waiting: n / 10 } }), "fine, 5 a info"],
  ["cpu.starved", (n) => withNode(WELL, { pressure: { cpu: n, io: 99, memory: 99 } }), "fine, 40 a info"],
  ["cpu.starved", (n) => late(3, n / 100), "fine, 5 a info, 10 a warning, 30 a critical"],
  ["cpu.starved", (n) => late(n, 0.1), "a info, 3 a warning"],
  ["cpu.starved", (n) => pinged(n, "c", pinged(1, "all")), "fine, 15 c info, 40 c warning, 500 c critical", /\nc: cairn doctor$/],
  ["cpu.starved", (n) => pinged(n, "c"), "fine, 50 c info, 250 c warning"],
]);

const GOOD = { connects: 100, lost: 0, roundTripMillis: 0 };
const toC = (network: object, seen = WELL) =>
  withMember(withMember(withNode(seen), "b", { network: GOOD }), "c", { network: { ...GOOD, ...network } });
const timers = (heartbeat: number, election: number, seen: Observation) =>
  withNode(seen, { flags: { "heartbeat-interval": `${heartbeat}`, "election-timeout": `${election}` } });
const clock = (aheadMillis: number, which: Which, seen = WELL) =>
  withMember(seen, which, { clock: { aheadMillis, withinMillis: 10 } });
const starved = (written: number, sent: number) =>
  withMetrics(
    grown({
      etcd_server_proposals_committed_total: written,
      [`etcd_network_peer_sent_bytes_total{To="${IDS.c}"}`]: sent,
    }),
    "c",
    {
      etcd_server_has_leader: 1,
      etcd_server_proposals_committed_total: 9,
      [`etcd_network_peer_received_bytes_total{From="${IDS.b}"}`]: [0, 100],
    },
  );
const link = (from: "a" | "c", to: "a" | "c", breaks: number, seen = WELL) =>
  withMetrics(seen, from, {
    [`etcd_network_active_peers{Remote="${IDS[to]}"}`]: 1,
    [`etcd_network_disconnected_peers_total{Remote="${IDS[to]}"}`]: [0, breaks],
  });
const paths = (kind: PathView["kind"], ...works: boolean[]): Observation => ({
  ...withNode(WELL),
  paths: works.map((isOpen) => ({
    kind,
    from: "a",
    to: "c",
    url: "https://c:1",
    ...(!isOpen && { failure: { layer: "port", error: "x" } }),
  })),
});
const SERVED = WELL.members[0]!.certificate!;
const expiring = (days: number, lifetime: number, more = {}) => ({
  ...SERVED,
  notAfter: ago(-days * DAY),
  notBefore: ago((lifetime - days) * DAY),
  ...more,
});
const program = (changes: Partial<ProcessView>, seen = WELL): Observation => ({
  ...seen,
  processes: [{ name: "p", role: "apiserver", settings: "/p", defects: [], state: "running", ...changes }],
});
// biome-ignore format: a table
testLimits("networks, certificates and programs", [
  ["net.loss", (n) => toC({ lost: n }), "fine, 3 c warning, 20 c critical"],
  ["net.loss", (n) => toC({ lost: n, connects: 1000 }), "fine, 15 c warning"],
  ["net.loss", (n) => ({ ...toC({}), peerConnections: [{ host: "10.0.0.3", segments: 100, retransmitted: n, roundTripMillis: 1 }] }), "fine, 8 c warning"],
  ["net.loss", () => withMember(toC({}), "b", { network: { ...GOOD, lost: 9 } }), "b warning", new RegExp(`10.0.0.2:2379 .*move-leader ${IDS.a}$`)],
  ["net.mtu", () => toC({ largeLost: "requests", packetBytesMax: 1280 }), "c critical", /\nc: .*1280.*!$/],
  ["net.mtu", () => toC({ largeLost: "requests", packetBytesMax: 1279 }), "c critical", /^.*\n.*$/],
  ["net.mtu", (n) => starved(n, 9000), "fine, 10 c critical"],
  ["net.mtu", (n) => starved(10, n), "fine, 1601 c critical"],
  ["net.rtt", (n) => toC({ roundTripMillis: n }), "fine, 25 c info, 50 c warning, 150 c critical"],
  ["net.rtt", (n) => timers(n, 2000, toC({ roundTripMillis: 200 })), "c critical, 100 c info"],
  ["net.rtt", () => toC({ roundTripMillis: 200 }, withListed(WELL, "c", { isLearner: true })), "c info"],
  ["net.timeouts", (n) => toC({ roundTripMillis: n }), "fine, 101 warning"],
  ["net.timeouts", (n) => timers(200, n, toC({ roundTripMillis: 200 })), "warning, 2000 fine"],
  ["net.timeouts", (n) => timers(n, 1000, toC({ roundTripMillis: 80 })), "warning, 80 fine"],
  ["net.clock", (n) => clock(-n - 20, "a", clock(0, "all")), "fine, 100 a info, 1000 a warning, 10000 a critical", /behind the others\na: chronyc/],
  ["net.clock", () => clock(5, "c", clock(5000, "a")), "a warning", /ahead of/],
  ["net.asymmetric", (n) => link("a", "c", n, link("c", "a", 0)), "fine, 3 a critical", /^a does not reach c/],
  ["net.link-down", (n) => withMember(onB({ etcd_server_has_leader: 1 }), "c", { metrics: { first: { etcd_server_has_leader: 0 }, last: { etcd_server_has_leader: 0 }, seconds: n } }), "missing, 3 a and c warning + b and c warning"],
  ["net.asymmetric", () => toC({ lost: 9 }, link("a", "c", 3, link("c", "a", 0))), "fine"],
  ["net.port", () => withLog(WELL, { "address-in-use": 1 }), "a warning"],
  ["net.peer-path", (n) => paths("peer", false, n > 0), "a info forecast, 1 fine"],
  ["net.peer-path", () => withMember(paths("peer", false), "c", { readMillis: undefined }), "a critical"],
  ["apiserver.etcd-path", (n) => paths("apiserver", false, n > 0), "critical, 1 warning"],
  ["client.stuck", (n) => withNode(WELL, { stuckConnections: [{ remote: "10.0.0.3:2379", retransmits: n }] }), "fine, 5 c warning", /\nhost-a: ss -K dst 10.0.0.3 dport = 2379!/],
  ["snapshot.loop", (n) => onB({ [`etcd_network_snapshot_send_failures{To="${IDS.c}"}`]: n }, withStatus(WELL, "c", { raftAppliedIndex: 1 })), "fine, 1 c warning, 2 c critical"],
  ["snapshot.loop", () => onB({ [`etcd_network_snapshot_send_failures{To="${IDS.c}"}`]: 9 }), "fine"],
  ["tls.expired", (n) => withMember(WELL, "c", { certificate: expiring(n, 365) }), "c critical, 0 c critical forecast, 4 c warning forecast, 15 c info forecast, 31 fine"],
  ["tls.expired", (n) => withMember(WELL, "c", { certificate: expiring(n, 45) }), "c warning forecast, 8 c info forecast, 16 fine"],
  ["tls.expired", () => withMember(withMember(WELL, "a", { certificate: expiring(20, 365) }), "c", { certificate: expiring(-1, 365) }), "critical", /expired: a, c\na: .*\nc: /],
  ["tls.expired", (n) => program({ role: "kubelet", certificates: { client: kubeletCertificate(ago(-n * DAY)) } }), "p critical, 0 p critical forecast, 4 p warning forecast, 15 p info forecast, 31 fine"],
  ["tls.ca-expiring", (n) => withNode(WELL, { certificates: [...NODE.certificates, expiring(n, 3650, { isAuthority: true })] }), "critical, 0 critical forecast, 31 warning forecast, 366 info forecast, 731 fine"],
  ["tls.ca-not-loaded", (n) => withNode(withUptime(WELL, "a", 99), { certificates: [expiring(9, 9, { isAuthority: true, modified: ago(n) })] }), "a info, 99 fine"],
  ["tls.untrusted", () => withNode(withMember({ ...WELL, members: WELL.members.slice(0, 2) }, "b", { error: "unknown authority" })), "b critical"],
  ["tls.client-cert", (n) => withLog(WELL, { "certificate-refused": n }), "fine, 60 a warning"],
  ["tls.open", () => withMember(WELL, "c", { wantsUser: false, access: { withoutCertificate: "accepted" } }), "c critical"],
  ["process.limit", (n) => program({ descriptors: { used: n, limit: 100 } }), "fine, 95 p info"],
  ["process.limit", (n) => program({ cgroup: { ...NODE.cgroup!, cpuThrottled: n / 100 } }), "fine, 25 p info"],
  ["process.limit", (n) => program({ cgroup: { ...NODE.cgroup!, memoryBytes: n, memoryMax: 100 } }), "fine, 95 p info"],
  ["process.limit", (n) => program({ filesystem: { ...NODE.filesystem!, bytesFree: n * MIB } }), "p critical, 16 fine"],
  ["process.limit", (n) => program({ filesystem: { ...NODE.filesystem!, inodesFree: n } }), "p critical, 1 fine"],
  ["process.down", (n) => program({ exit: { kind: "memory", text: "x", at: ago(n) } }), "p warning past, 30 p info past"],
  ["process.down", () => program({ state: "frozen" }), "p critical", /pkill -CONT/],
  ["process.down", (n) => program({ role: "kubelet", unit: "k", state: "absent" }, withNode(WELL, { isRunning: n > 0 })), "p critical, 1 p warning"],
  ["process.down", (n) => ({ ...program({ uptimeSeconds: n, exit: { kind: "error", text: "unknown flag" } }), route: { servers: [{ url: "https://a", by: "local", state: "refuses", millis: 1 }] } }), "p critical, 90 fine"],
]);

const [REQUEST, HOOK] = [
  "apiserver_request_duration_seconds",
  "apiserver_admission_webhook_admission_duration_seconds",
];
const api = (last: Record<string, number>) => withApiMetrics({ ...WELL, members: [] }, last);
const answered = (failed: number, all: number) =>
  api({ 'apiserver_request_total{code="504"}': failed, 'apiserver_request_total{code="404"}': all - failed });
const requests = (verb: string, count: number, more = {}, resource = "pods") =>
  api({ [`${REQUEST}_count{verb="${verb}",resource="${resource}"}`]: count, ...more });
const lists = (fetched: number, returned: number) => ({
  'apiserver_storage_list_fetched_objects_total{resource="pods"}': fetched,
  'apiserver_storage_list_returned_objects_total{resource="pods"}': returned,
});
const stored = (count: number, bytes: number) =>
  api({
    'apiserver_resource_objects{resource="pods"}': count,
    'apiserver_resource_size_estimate_bytes{resource="pods"}': bytes,
  });
const hook = (millis: number, count: number) =>
  api({ [`${HOOK}_sum{name="h"}`]: (millis * count) / 1000, [`${HOOK}_count{name="h"}`]: count });
const EKS = healthyEks();
const IN_USE = "etcd_mvcc_db_total_size_in_use_in_bytes";
const watched = (name: string, value: number | number[], seen = EKS) =>
  withCloudWatch(seen, { [name]: typeof value === "number" ? Array(5).fill(value) : value });
const updated = (secondsAgo: number, minutes: number) =>
  watched(
    "apiserver_request_total_5XX",
    Array(minutes).fill(61),
    withEks(EKS, { DescribeUpdate: [{ createdAt: ago(secondsAgo) }] }),
  );
const kubeconfigs = (own: number, used: number): Observation => ({
  ...WELL,
  route: { own: { path: "/own", millis: own }, used: { path: "/admin", millis: used } },
});
// biome-ignore format: a table
testLimits("Kubernetes and EKS", [
  ["api.errors", (n) => answered(n, 1000), "fine, 50 warning, 144 critical"],
  ["api.errors", (n) => answered(n, 10), "fine, 5 critical"],
  ["api.list-flood", (n) => requests("LIST", 5 * n), "fine, 100 pods info"],
  ["api.list-flood", (n) => requests("LIST", 4, { 'apiserver_response_sizes_sum{verb="LIST",resource="pods"}': n * MIB }), "fine, 50 pods info"],
  ["api.list-flood", (n) => requests("LIST", n, lists(100_000, 0)), "fine, 4 pods info"],
  ["api.list-flood", (n) => requests("LIST", 4, lists(5 * n, 0)), "fine, 20000 pods info"],
  ["api.write-flood", (n) => requests("DELETE", 5 * n), "fine, 50 pods info"],
  ["api.write-flood", (n) => requests("PUT", 5 * n, { 'apiserver_storage_objects{resource="nodes"}': 100 }, "leases.coordination.k8s.io"), "fine, 60 leases.coordination.k8s.io info"],
  ["api.write-flood", (n) => requests("PUT", 1, { 'apiserver_request_body_size_bytes_sum{resource="pods"}': n * MIB }), "fine, 5 pods info"],
  ["api.write-flood", (n) => requests("PUT", 999, { [`${REQUEST}_sum{verb="PUT",resource="pods"}`]: n }), "pods info, 20 pods warning"],
  ["api.list-heavy", (n) => api(lists(n, 1000)), "fine, 10000 pods warning"],
  ["api.list-heavy", (n) => api(lists(5 * n, 0)), "fine, 1000 pods warning"],
  ["events.flood", (n) => requests("POST", n, {}, "events.events.k8s.io"), "fine, 50 warning"],
  ["events.flood", (n) => requests("POST", 50, { [`${REQUEST}_count{verb="POST",resource="events"}`]: n }), "fine, 51 warning"],
  ["api.large-objects", (n) => stored(1e6, n * MIB), "fine, 256 pods info"],
  ["api.large-objects", (n) => stored(1, n * MIB), "fine, 32 pods info"],
  ["api.large-objects", (n) => stored(1000, n * 1024_000), "fine, 100 pods info"],
  ["api.storage", (n) => api({ apiserver_storage_size_bytes: (n / 100) * 2 * GIB }), "info, 85 warning, 106 info, 340 warning"],
  ["api.storage", (n) => api({ etcd_request_errors_total: n, etcd_requests_total: 200 }), "missing, 5 info, 11 warning"],
  ["api.slow", (n) => api(times(REQUEST, n, 20, 'verb="LIST",')), "fine, 31 warning"],
  ["api.slow", (n) => api(times(REQUEST, 2, n, 'verb="GET",')), "fine, 20 warning"],
  ["api.storage-slow", (n) => api({ ...times(REQUEST, 4, 20, 'verb="GET",'), ...times("etcd_request_duration_seconds", n / 10) }), "fine, 21 warning"],
  ["api.webhook-slow", (n) => hook(n, 4), "h warning, 9900 h critical"],
  ["api.webhook-dead", (n) => withKubernetes(api({ 'apiserver_admission_webhook_rejection_count{name="h",error_type="calling_webhook_error"}': n }), { webhooks: [{ name: "h", failurePolicy: "Fail", timeoutSeconds: 9, catchAll: false }] }), "fine, 1 h warning, 6 h critical"],
  ["api.down", (n) => ({ ...withKubernetes(WELL), route: { servers: (["silent", n ? "responds" : "silent"] as const).map((state, at) => ({ url: `https://n${at}`, name: `n${at}`, by: "node", state, millis: 1 })) } }), "fine, 1 n0 warning"],
  ["api.name-lookup", (n) => ({ ...WELL, route: { lookup: { name: "a", millis: n, addresses: [], nameServers: [] } } }), "fine, 1000 warning"],
  ["api.kubeconfig", (n) => kubeconfigs(n, 1), "fine, 3000 warning"],
  ["api.kubeconfig", (n) => kubeconfigs(n, 1000), "fine, 4001 warning"],
  ["api.address", (n) => withKubernetes(WELL, { replicas: [1, n].map((tcpMillis) => ({ reached: true, http: {}, tcpMillis })) }), "fine, 1500 warning"],
  ["eks.db-size", (n) => watched(IN_USE, (n / 100) * 16 * GIB), "fine, 65 warning, 80 critical"],
  ["eks.db-size", (n) => watched(IN_USE, [0, ...Array(n).fill(8 * GIB)]), "fine, 60 critical"],
  ["eks.db-size", (n) => watched(IN_USE, [3.5 * GIB + n, ...Array(60).fill(4 * GIB)]), "warning, 1 fine"],
  ["eks.db-read-only", (n) => watched(IN_USE, 16 * GIB + n), "fine, 0 critical"],
  ["eks.db-read-only", () => withEks(EKS, { GetMetricData: { [SIZE]: series(1000 * NOW, [99 * GIB]) } }), "fine"],
  ["eks.db-objects", (n) => withKubernetes(watched(IN_USE, (n / 100) * 16 * GIB), { objects: { pods: 1, jobs: 2 } }), "fine, 65 warning", /^jobs /],
  ["eks.log-storage", (n) => withEks(EKS, { GetQueryResults: { minutes: 15, clients: [], refused: [], storage: [{ text: "x", times: n }] } }), "fine, 10 warning"],
  ["eks.seats", (n) => watched("apiserver_flowcontrol_current_executing_seats", n), "fine, 1200 warning, 1600 critical"],
  ["eks.errors", (n) => watched("apiserver_request_total_5XX", Array(30).fill(n)), "fine, 7 warning, 61 critical"],
  ["eks.throttled", (n) => watched("apiserver_request_total_429", [0, ...Array(n).fill(1)]), "fine, 5 warning"],
  ["eks.latency", (n) => watched("apiserver_request_duration_seconds_LIST_P99", n), "fine, 31 warning"],
  ["eks.webhook-slow", (n) => watched(`${HOOK}_ADMIT_P99`, n / 10), "fine, 10 warning, 50 critical"],
  ["eks.metric-gap", (n) => withEks(EKS, { GetMetricData: { apiserver_request_total: [[NOW - n, 1]] } }), "fine, 481 warning"],
  ["eks.after-update", (n) => updated(n, 5), "fine, 300 warning, 3901 fine"],
  ["eks.after-update", (n) => updated(HOUR, n), "fine, 5 warning"],
]);
