// Goal: of two faults the lower one comes first, both are in the default report, and only a linked one is called the cause.
// Method: add faults of every stage to a healthy control-plane node, in all pairs.

import assert from "node:assert/strict";
import { test } from "node:test";
import * as fc from "fast-check";
import { fuzzRuns } from "../../../node/testing/fuzz-runs.ts";
import { logView } from "../facts/logs/log-view.ts";
import type { NodeView, Observation } from "../model/observation.ts";
import { selectFindings } from "../report/selection.ts";
import { allFindings } from "../rules/findings/all.ts";
import { ATTEMPTS, checkReport } from "../testing/attempts.ts";
import { reportOf } from "../testing/finding-cases.ts";
import {
  healthy,
  IDS,
  withDown,
  withKubernetes,
  withListed,
  withMember,
  withMetrics,
  withNode,
  withStatus,
  withTimes,
} from "../testing/observe.ts";
import { diagnose } from "./diagnose.ts";

const FINDINGS = allFindings();
const WELL = withNode(withKubernetes(healthy()));
const GIB = 1024 ** 3;

type Fault = (observation: Observation) => Observation;
const onVolume =
  (changes: Partial<NonNullable<NodeView["filesystem"]>>): Fault =>
  (one) =>
    withNode(one, { filesystem: { ...one.node!.filesystem!, ...changes } });
const nospace: Fault = (one) =>
  withMember(withStatus(one, "all", { dbSize: 2 * GIB, dbSizeInUse: 2 * GIB, dbSizeQuota: 2 * GIB }), "all", {
    alarms: [{ memberId: IDS.b, alarm: "NOSPACE" }],
  });
const learner: Fault = (one) => withListed(one, "b", { isLearner: true });
const volume: Fault = (one) =>
  withNode(one, {
    obstacles: [
      { reason: "volume", flag: "data-dir", text: "--data-dir=/new is not in any volume of etcd.yaml" },
    ],
  });
const ADDED = { id: "d4", name: "", peerUrls: ["https://10.0.0.4:2380"], clientUrls: [], isLearner: true };
const own = { path: "/root/.kube/config", server: "https://10.0.0.10:6443" };

/** From the bottom up, written down without regard to the table. Faults of one level may come in any order. */
const LEVELS: readonly Readonly<Record<string, Fault>>[] = [
  {
    "disk.read-only": onVolume({ readOnly: true }),
    "disk.full": onVolume({ bytesFree: 0 }),
    "disk.inodes": onVolume({ inodesFree: 0 }),
    "fd.limit": (one) => withMetrics(one, "b", { process_open_fds: 1020, process_max_fds: 1024 }),
    "config.differs": volume,
    "tls.expired": (one) =>
      withMember(one, "b", {
        certificate: {
          ...WELL.members[1]!.certificate!,
          notBefore: "2025-01-01T00:00:00.000Z",
          notAfter: "2026-01-01T00:00:00.000Z",
        },
      }),
    "member.advertise": (one) => withListed(one, "a", { clientUrls: ["https://0.0.0.0:1"] }),
  },
  {
    "db.nospace": nospace,
    "data.hash-differs": (one) => withMember(one, "b", { hash: { ...WELL.members[1]!.hash!, hash: 1 } }),
  },
  {
    "member.unstarted": (one) =>
      withMember(one, "all", { memberList: [...one.members[0]!.memberList!, ADDED] }),
    "learner.left": learner,
    "member.down": (one) => withDown(one, "c"),
  },
  {
    "api.webhook-dead": (one) =>
      withKubernetes(one, {
        webhooks: [
          {
            name: "a.example",
            failurePolicy: "Fail",
            timeoutSeconds: 10,
            catchAll: true,
            hasEndpoints: false,
          },
        ],
      }),
  },
  {
    "api.kubeconfig": (one) => ({
      ...one,
      route: {
        used: { ...own, path: "admin.conf", isAdmin: true },
        own: { ...own, failedAt: "auth", error: "Unauthorized" },
      },
    }),
  },
  { "request.fails": (one) => ({ ...one, attempt: ATTEMPTS.unknown }) },
  { "disk.fsync-slow": (one) => withTimes(one, "a", "etcd_disk_wal_fsync_duration_seconds", 0.3) },
];

const printed = (observation: Observation): string =>
  reportOf(observation, { width: 100, target: observation.target });

test("of any two faults, both are in the default report, the lower one first", () => {
  const faults = LEVELS.flatMap((level, at) => Object.entries(level).map(([id, add]) => ({ id, add, at })));
  const pairs = faults.flatMap((low, at) => faults.slice(at + 1).map((high) => [low, high] as const));
  assert.ok(pairs.length >= 100);
  const wrong = pairs.flatMap(([low, high]) => {
    const observation = high.add(low.add(WELL));
    const ids = diagnose(observation, FINDINGS).problems.map(({ finding }): string => finding.id);
    const screen = printed(observation);
    // These do not cause the alarm, which stops all writes.
    const waits =
      high.id === "db.nospace" && ["config.differs", "tls.expired", "member.advertise"].includes(low.id);
    const isInOrder = low.at === high.at || ids.indexOf(low.id) < ids.indexOf(high.id) !== waits;
    // A learner and a member that is down leave no quorum, and that finding names the member.
    const isShown = (id: string): boolean =>
      screen.includes(id) || (id === "member.down" && screen.includes("quorum.lost"));
    return isInOrder && isShown(low.id) && isShown(high.id) ? [] : `${low.id} + ${high.id}: ${ids}`;
  });
  assert.deepEqual(wrong, []);
});

test("any mix of faults gives a report that keeps the rules", async () => {
  const mixes = fc.subarray(LEVELS.flatMap((level) => Object.values(level)));
  const isKept = (mix: ((one: Observation) => Observation)[]): void => {
    const observation = mix.reduce((one, add) => add(one), WELL);
    const { text, broken } = checkReport(diagnose(observation, FINDINGS), observation);
    assert.deepEqual(broken, [], text);
  };
  await fc.assert(fc.property(mixes, isKept), { numRuns: fuzzRuns({ short: 20, long: 1000 }) });
});

test("an error text does not push a measured fault aside", () => {
  const failing = (error: string, observation: Observation): string =>
    diagnose({ ...observation, attempt: { ...ATTEMPTS.timeout, outcome: "fails", error } }, FINDINGS).verdict;
  assert.match(failing(ATTEMPTS.forbidden.error, volume(WELL)), /The cause: a runs on an empty directory/);
  assert.match(
    failing("etcdserver: rpc not supported for learner", learner(WELL)),
    /The cause: b has not been promoted/,
  );
  const smaller = withStatus(withStatus(nospace(WELL), "a", { dbSizeQuota: 8 * GIB }), "c", {
    dbSizeQuota: 8 * GIB,
  });
  assert.match(
    failing("etcdserver: mvcc: database space exceeded", smaller),
    /The cause: b has a smaller quota/,
  );
  assert.match(
    failing(ATTEMPTS.forbidden.error, smaller),
    /fails\. Repair this first: b has a smaller quota/,
  );
});

test("the flags of etcdctl are printed once", () => {
  const text = printed(nospace(WELL));
  assert.equal(text.match(/--cacert/g)?.length, 1, text);
  assert.match(text, /^ +ctl alarm disarm$/m);
});

test("the result of an inspection replaces the step that advises it", () => {
  const full = onVolume({ bytesFree: 0 })(WELL);
  const seen = [
    { at: "largest paths", of: full.node!.filesystem!.mountPoint, lines: ["/var/log 9 GiB"] },
  ] as const;
  assert.match(printed(full), /du -x/);
  assert.doesNotMatch(printed({ ...full, seen }), /du -x/);
  assert.match(printed({ ...full, seen }), /largest paths: \/var\/log 9 GiB/);
});

test("a member that was restored alone is not started again between its stop and its join", () => {
  const alone = {
    id: "e5",
    name: "a",
    peerUrls: ["http://localhost:2380"],
    clientUrls: [],
    isLearner: false,
  };
  const restored = withMember(withStatus(WELL, "a", { clusterId: "1234", leader: "e5", revision: 1 }), "a", {
    id: "e5",
    memberList: [alone],
  });
  const flags = { ...WELL.node!.flags, "initial-advertise-peer-urls": "https://10.0.0.1:2380" };
  const { fix } = diagnose(withNode(restored, { flags }), FINDINGS).problems[0]!.occurrence;
  assert.deepEqual(
    fix.flatMap(({ command }) => /^cairn member (\w+)/.exec(command ?? "")?.[1] ?? []),
    ["stop", "join"],
  );
});

test("a member that listens only on localhost is told to change that flag", () => {
  const url = WELL.members[0]!.memberList![0]!.clientUrls[0]!;
  const failure = { layer: "port", error: "ECONNREFUSED" } as const;
  const flags = { ...WELL.node!.flags, "listen-client-urls": "https://127.0.0.1:2379" };
  const paths = [{ kind: "client", from: "the doctor", to: "a", url, failure }] as const;
  assert.match(
    printed({ ...withNode(WELL, { flags, isRunning: true }), paths }),
    /Now: add \S+ to\s+--listen-client-urls/,
  );
});

test("a slow disk comes before the API server's complaint about etcd", () => {
  const http = { "/readyz?verbose": { code: 500, body: "[-]etcd failed: reason withheld\n", millis: 1 } };
  const unready = withKubernetes(WELL, { replicas: [{ ...WELL.kubernetes!.replicas[0]!, http }] });
  const firstOf = (one: Observation) => diagnose(one, FINDINGS).problems[0]!.finding.id;
  assert.equal(firstOf(unready), "api.etcd-unready");
  assert.equal(
    firstOf(withTimes(unready, "a", "etcd_disk_wal_fsync_duration_seconds", 2)),
    "disk.fsync-stall",
  );
});

function logging(level: string, msg: string, error: string): Observation {
  const line = JSON.stringify({ level, ts: WELL.takenAt, msg, error });
  return withNode(withDown(WELL, "a"), { log: logView([line, line, line], Date.parse(WELL.takenAt), false) });
}

test("any fault shows what stands out, and the member's most repeated error", () => {
  const seen = [{ at: "firewall rules that drop packets", of: "", lines: ["tcp dport 2380 drop"] }] as const;
  const text = printed({ ...logging("warn", "no luck", "with 10.0.0.101"), seen });
  assert.match(text, /most repeated error of a: no luck: with 10\.0\.0\.101 \(3 times\)/);
  assert.match(text, /What stands out\n {2}On .*, firewall.*tcp dport 2380 drop/);
});

test("no finding mistakes an operating system error for damaged data", () => {
  const errors = [
    "no space left on device",
    "permission denied",
    "too many open files",
    "cannot allocate memory",
    "read-only file system",
  ];
  for (const message of [
    "failed to read WAL, cannot be repaired",
    "failed to recover v3 backend from snapshot",
  ]) {
    const isDamage = (error: string): boolean =>
      diagnose(logging("fatal", message, error), FINDINGS).problems.some(
        ({ stage, occurrence }) => stage === "data" || occurrence.fix.some(({ losesData }) => losesData),
      );
    assert.deepEqual([...errors, "unexpected EOF"].filter(isDamage), ["unexpected EOF"], message);
  }
});

test("the disk of a member that waits for the CPU is not called slow, but that of another member is", () => {
  const starved = withNode(WELL, { cgroup: { ...WELL.node!.cgroup!, cpuThrottled: 0.9 } });
  const listed = (name: "a" | "b"): string[] =>
    selectFindings(
      diagnose(withTimes(starved, name, "etcd_disk_wal_fsync_duration_seconds", 0.06), FINDINGS),
    ).listed.map(({ finding }) => finding.id);
  assert.deepEqual([listed("a"), listed("b")], [[], ["disk.fsync-slow"]]);
});
