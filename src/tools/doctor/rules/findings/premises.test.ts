// Goal: a step is printed only if its premises were observed, and otherwise the check or the remedy is. What was not seen
// is never blamed. Method: each incident with the premise true, false and unknown.
import assert from "node:assert/strict";
import { test } from "node:test";
import type { Peer } from "../../../host/cluster/peer.ts";
import { diagnose } from "../../causes/diagnose.ts";
import type { Observation, Seen, TestedList } from "../../model/observation.ts";
import { ATTEMPTS } from "../../testing/attempts.ts";
import { occurrencesOf, repairOf, reportOf, testFinding } from "../../testing/finding-cases.ts";
import {
  healthy,
  IDS,
  TAKEN_AT,
  withApiMetrics,
  withDown,
  withKubernetes,
  withMember,
  withMetrics,
  withNode,
  withStatus,
  withUptime,
} from "../../testing/observe.ts";
import { allFindings } from "./all.ts";

const GIB = 1024 ** 3;
const WELL = healthy();
const ALONE = withMember(
  withStatus({ ...WELL, members: WELL.members.slice(0, 1) }, "a", { leader: IDS.a }),
  "a",
  { memberList: WELL.members[0]!.memberList!.slice(0, 1) },
);
const VOLUME = withNode(WELL).node!.filesystem!;
const withFree = (from: Observation, bytesFree: number) =>
  withNode(from, { filesystem: { ...VOLUME, bytes: 12 * GIB, bytesFree } });
const full = (from: Observation) =>
  withStatus(withMember(from, "all", { alarms: [{ memberId: IDS.a, alarm: "NOSPACE" }] }), "all", {
    dbSize: 8 * GIB,
    dbSizeInUse: 8 * GIB,
  });
const firstOf = (observation: Observation) => diagnose(observation, allFindings()).problems[0]?.finding.id;
const surveyed = (from: Observation): Observation => ({
  ...from,
  survey: WELL.members[0]!.memberList!.map((entry, at): Peer => {
    const { status, memberList: members } = from.members[at]!;
    if (status === undefined) return { ...entry, state: from.members[at]!.reachable ? "waiting" : "stopped" };
    return {
      ...entry,
      members,
      state: status.leader === "0" ? "waiting" : "serving",
      status: { ...status, memberId: entry.id },
    };
  }),
});

test("a defragmentation needs room for a copy", () => {
  const keys = { prefixes: [{ prefix: "/a/", keys: 9, writes: 99, bytes: 8 * GIB, liveBytes: 3 * GIB }] };
  const repair = (from: Observation): string => repairOf("db.nospace", { ...full(from), keys });
  assert.doesNotMatch(repair(withFree(ALONE, 9 * GIB)), /room for a copy/);
  assert.match(repair(withFree(ALONE, 9 * GIB)), /defrag\n.*disarm/);
  assert.match(repair(withFree(ALONE, 2 * GIB)), /room for a copy of about 3.0 GiB.* 2.0 GiB are free/);
  assert.doesNotMatch(repair(withFree(ALONE, 2 * GIB)), /defrag|disarm/);
  assert.match(
    repair(withFree(WELL, 9 * GIB)),
    /go on only if `df` .* on b, c\.\n.*defrag\n.*defrag\n.*defrag\n/,
  );
});

test("only a process without deleted member data is restarted for the space that it holds", () => {
  const repair = (data?: string[], other?: string[]): string => {
    const look = (at: Seen["at"], lines?: string[]) => (lines ? [{ at, of: VOLUME.mountPoint, lines }] : []);
    const seen = [
      ...look("deleted member data that is still open", data),
      ...look("deleted files that are still open", other),
    ];
    return repairOf("disk.full", { ...withFree(WELL, 0), seen });
  };
  assert.match(repair(["1.segment, held by etcd"], []), /do not restart/);
  assert.doesNotMatch(repair(["1.segment, held by etcd"], []), /restart each/);
  assert.match(repair([], ["a.log, held by nginx"]), /restart each/);
  assert.doesNotMatch(repair([], []) + repair(), /restart each|do not restart/);
  assert.equal(repair().match(/find \/proc/g)?.length, 1);
});

const peer = (from: "a" | "c", to: "a" | "c") =>
  `etcd_network_active_peers{Local="${IDS[from]}",Remote="${IDS[to]}"}`;
const CUT = withMetrics(withMetrics(WELL, "a", { [peer("a", "c")]: 0 }), "c", { [peer("c", "a")]: 0 });

test("only a firewall rule that was seen is to be deleted", () => {
  const seen = (...lines: string[]): Observation => ({
    ...withNode(CUT),
    seen: [{ at: "firewall rules that drop packets", of: "", lines }],
  });
  assert.match(reportOf(seen("tcp dport 2380 drop")), /rule on a blocks .* delete it/);
  for (const observation of [CUT, seen()]) {
    assert.doesNotMatch(reportOf(observation), /delete/);
    assert.match(reportOf(observation), /Check whether a firewall rule on c blocks/);
  }
});

const starting = (seconds: number) =>
  withMetrics(withUptime(CUT, "c", seconds), "c", { etcd_server_leader_changes_seen_total: 0 });
testFinding("net.link-down", [
  ["while a member starts", starting(8), "fine"],
  ["if it has had time to connect", starting(40), "warning"],
]);

test("an object that cannot be read is blamed on encryption or on its definition only with evidence", () => {
  const repair = (resource: string, list?: Omit<TestedList, "resource">, seen = WELL): string => {
    const counted = withApiMetrics(seen, {
      [`apiserver_storage_decode_errors_total{resource="${resource}"}`]: 3,
    });
    return repairOf("api.decode", withKubernetes(counted, { testedLists: list && [{ resource, ...list }] }));
  };
  const damaged = repair("deployments.apps", { error: "proto: illegal wireType 6", isCustom: false });
  assert.match(damaged, /-- \/registry\/deployments\/\)/);
  assert.doesNotMatch(damaged, /encryption|crd/);
  assert.match(
    repair("secrets", { error: "no matching prefix found" }),
    /^.*grep encryption.*\n.*crictl stop[^\n]*$/,
  );
  assert.match(
    repair("a.example.com", { error: "failed to decode", isCustom: true }),
    /storedVersions.*\n.*\/registry\/example.com\/a\//,
  );
  assert.match(repair("secrets"), /grep encryption/);
  assert.doesNotMatch(repair("secrets"), /crictl stop|etcdctl del/);
  const unencrypted = withNode(WELL, { apiServerFlags: { "etcd-servers": "https://127.0.0.1:2379" } });
  assert.doesNotMatch(repair("secrets", undefined, unencrypted), /encryption|etcdctl.* del/);
});

test("a store that may not be read is not taken for an empty one", () => {
  const copy = {
    path: "/var/backups/a.db",
    modified: TAKEN_AT,
    bytes: 4128,
    sameDevice: false,
    revision: 20,
    keys: 19,
    peerUrls: ["https://10.0.0.1:2380"],
  };
  const young = withNode(withStatus(ALONE, "a", { revision: 30, raftIndex: 40 }), { snapshots: [copy] });
  const read = withMember(young, "a", { store: { revision: 30, keys: 1 } });
  assert.equal(occurrencesOf("data.emptied", read).length, 1);
  const gaps = [{ what: "the keys on https://10.0.0.1:2379", why: "permission denied", advice: "" }];
  const { problems, undecided } = diagnose({ ...young, gaps }, allFindings());
  assert.ok(problems.every(({ finding }) => finding.id !== "data.emptied"));
  assert.match(undecided.find(({ id }) => id === "data.emptied")!.missing[0]!, /permission denied/);
});

test("what stops all writes comes first, whichever command was given", () => {
  const obstacles = [{ reason: "manifest-twice", text: "etcd.yaml.bak" } as const];
  const untidy = withNode(full(WELL), {
    obstacles,
    flags: { ...withNode(WELL).node!.flags, "unsafe-no-fsync": "true" },
  });
  for (const attempt of Object.values(ATTEMPTS)) assert.equal(firstOf({ ...untidy, attempt }), "db.nospace");
});

const LEADERLESS = withMetrics(
  withMember(withStatus(withDown(withDown(WELL, "b"), "c"), "a", { leader: "0" }), "a", {
    readMillis: undefined,
  }),
  "a",
  { etcd_server_has_leader: 0 },
);
const TAKEN = { ...withNode(surveyed(LEADERLESS)), ownHosts: ["10.0.0.1", "10.0.0.2", "10.0.0.3"] };

testFinding("net.address-taken", [
  ["if this machine has the addresses of others", TAKEN, "critical", "has the address of b and c"],
  ["if it has only its own", { ...TAKEN, ownHosts: ["10.0.0.1"] }, "fine"],
  ["if they answer there", { ...withNode(surveyed(WELL)), ownHosts: TAKEN.ownHosts }, "fine"],
  [
    "if they are set up here",
    withNode(TAKEN, { neighbours: ["b", "c"].map((name) => ({ name, dataDirectory: name })) }),
    "fine",
  ],
]);

test("members that no probe has reached are not said to be down", () => {
  assert.equal(firstOf(TAKEN), "net.address-taken");
  assert.doesNotMatch(reportOf(TAKEN, { all: true }), /quorum is lost|does not answer|--gone/);
});

test("a member that responds without its status is not offered to be gone, and the others are started", () => {
  const repair = repairOf(
    "quorum.lost",
    withMember(LEADERLESS, "a", { status: undefined, alarms: undefined, hash: undefined }),
  );
  assert.match(repair, /^b: cairn member start.*\nc: cairn member start/);
  assert.match(repair, /--gone b,c`/);
});

test("other data in the directory of a running member is moved away before any command that would refuse", () => {
  const lost = withStatus(healthy("cairn"), "a", {
    errors: ["files of this member were deleted, moved or replaced"],
  });
  const deleted = withNode(lost, { deletedFile: "/d/member/cairn/LOCK (deleted)", isReplaced: true });
  assert.match(
    repairOf("data.directory-lost", deleted),
    /snapshot save.*\na: move the other data out.*\n.*repair-directory/,
  );
  for (const from of [lost, WELL]) {
    const moved = repairOf(
      "data.directory-lost",
      withNode(from, { movedFile: "/old/member/snap/db", isReplaced: true }),
    );
    assert.match(moved, /snapshot save.*\na: move the other data out.*\na: move the directory with \/old.*$/);
  }
});

test("a member that runs on deleted files is saved before any step interrupts it", () => {
  const files = { walFiles: 40, walBytes: 3 * GIB, snapBytes: 0 };
  assert.match(
    repairOf("disk.wal-growth", withNode(WELL, { files, deletedFile: "/d/0.wal (deleted)" })),
    /^.*snapshot save.*\n.*member restart/,
  );
});

const watching = (count: number, load?: Observation["load"]): Observation => ({
  ...withNode(withMetrics(WELL, "a", { etcd_debugging_mvcc_watcher_total: count })),
  ...(load && { load }),
});
const connected = (...names: string[]) => ({ connected: names.map((name) => ({ name, connections: 1 })) });

testFinding("watch.many", [
  ["at 42,000", watching(42_000), "warning", "ss -tnp"],
  [
    "if Cairn has counted them",
    watching(42_000, { watchers: { name: "app@10.0.0.7", share: 0.9 } }),
    "warning",
    "of app@10.0.0.7",
  ],
  [
    "with one client besides the API server",
    watching(42_000, connected("kube-apiserver (PID 1)", "leak (PID 2)")),
    "warning",
    "of leak (PID 2)",
  ],
  ["with several", watching(42_000, connected("app (PID 1)", "leak (PID 2)")), "warning", "ss -tnp"],
  ["for a large control plane", watching(3000), "fine"],
]);
