// Goal: a request that fails or is slow is never healthy, and the first finding is the one that explains its time.
// Method: observations with timed requests, in which a louder finding competes with the real cause.

import assert from "node:assert/strict";
import { test } from "node:test";
import { CONDITION_NAMES } from "../../../../member/health/conditions.ts";
import { diagnose } from "../../causes/diagnose.ts";
import { SENT, WRITTEN } from "../../facts/load-facts.ts";
import type { MemberView, Observation, Timed } from "../../model/observation.ts";
import { totalSeconds } from "../../model/symptom.ts";
import { busiestClients } from "../../observe/collect/load-sample.ts";
import { jsonReport } from "../../report/json.ts";
import { terminalReport } from "../../report/terminal.ts";
import { changesText } from "../../report/watch.ts";
import { ATTEMPTS } from "../../testing/attempts.ts";
import {
  healthy,
  type Which,
  withDown,
  withMember,
  withMetrics,
  withNode,
  withStatus,
  withTimes,
} from "../../testing/observe.ts";
import { brokenRules } from "../../testing/report-rules.ts";
import { allFindings } from "../findings/all.ts";

const FSYNC = "etcd_disk_wal_fsync_duration_seconds";
const COMMIT = "etcd_disk_backend_commit_duration_seconds";
const DISK_FINDINGS = allFindings().filter(({ id }) => /^(disk\.(fsync|commit)|request)/.test(id));
const PUTS = 'etcd_server_request_duration_seconds_%{success="true",type="Put"}';
const LOGINS = { 'grpc_server_handled_total{grpc_code="OK",grpc_method="Authenticate"}': [0, 60] } as const;
const took = (millis: number): Timed => ({ millis: Array(20).fill(millis) });
const SILENT: Timed = { millis: [3000, 3000], failed: 2, failure: { kind: "silent", text: "no response" } };

function withRequests(
  from: Observation,
  which: Which,
  changes: Partial<MemberView["requests"]> = {},
): Observation {
  const usual = { ping: took(1), serializable: took(1), linearizable: took(2), large: took(5) };
  return withMember(from, which, { requests: { ...usual, ...changes } });
}

const withWrites = (from: Observation, which: Which, seconds: number, count = 50): Observation =>
  withMetrics(from, which, {
    [PUTS.replace("%", "sum")]: [0, count * seconds],
    [PUTS.replace("%", "count")]: [0, count],
  });
const starved = (from: Observation, which: Which, millis: number): Observation =>
  withRequests(from, which, {
    ping: took(millis),
    serializable: took(millis),
    linearizable: took(2 * millis),
  });
const judged = (observation: Observation) => diagnose(observation, allFindings());
const first = (observation: Observation): string => {
  const { finding, occurrence } = judged(observation).problems[0]!;
  return `${finding.id} ${occurrence.subject ?? ""}`.trim();
};

const WELL = withRequests(healthy(), "all");
const SLOW_DISK = withWrites(withTimes(WELL, "a", FSYNC, 0.3), "a", 0.6);

test("fast requests are not a symptom, even with one outlier or a few logins", () => {
  const outlier = withRequests(WELL, "a", { linearizable: { millis: [2, 2, 2, 2, 2900] } });
  for (const observation of [WELL, outlier, withMetrics(WELL, "b", LOGINS)])
    assert.deepEqual([judged(observation).status, judged(observation).symptoms], ["healthy", []]);
});

const UNEXPLAINED: Readonly<Record<string, readonly [Observation, RegExp]>> = {
  "a read that times out": [
    withRequests(WELL, "c", { linearizable: SILENT }),
    /^Linearizable reads from c time out/,
  ],
  "a large read that times out": [withRequests(WELL, "c", { large: SILENT }), /^Large reads from c time out/],
  "a slow read": [withRequests(WELL, "a", { linearizable: took(900) }), /take 900 ms.*waiting in etcd on a/],
  "slow writes": [withWrites(WELL, "a", 2), /^Writes to a take 2.0 s/],
  "writes that do not complete": [
    withMetrics(WELL, "a", {
      etcd_server_proposals_pending: 3,
      etcd_server_proposals_applied_total: 600_000,
      etcd_server_proposals_committed_total: 600_000,
    }),
    /^No write to a has completed/,
  ],
  "two leaders in one term": [withStatus(WELL, "a", { leader: WELL.members[0]!.id }), /2 different leaders/],
};

for (const [name, [observation, verdict]] of Object.entries(UNEXPLAINED))
  test(`without any finding, the report names the symptom and is not healthy: ${name}`, () => {
    const diagnosis = diagnose(observation, []);
    assert.match(diagnosis.status, /warning|critical/);
    assert.match(diagnosis.verdict, verdict);
    assert.match(diagnosis.verdict, /No check explains it/);
  });

test("the parts of a slow write add up to its time, and are drawn as bars", () => {
  const diagnosis = judged(SLOW_DISK);
  assert.ok(Math.abs(totalSeconds(diagnosis.symptoms[0]!.portions) - 0.6) < 1e-9);
  const text = terminalReport(diagnosis, { width: 200, colours: false, all: false });
  assert.match(text, /^Writes to a take 600 ms\. The cause: the disk of a /);
  assert.match(text, /fsync on a +█{15}·{15} +300 ms +50 %/);
  const json = JSON.parse(jsonReport(diagnosis, SLOW_DISK));
  assert.ok(json.findings[0].share > 0.9 && json.symptoms[0].portions.length > 1);
});

test("what is broken comes before slowness, and is not called its cause", () => {
  const observation = withMetrics(SLOW_DISK, "c", { process_open_fds: 65_000 });
  assert.equal(first(observation), "fd.limit c");
  const text = terminalReport(judged(observation), { width: 200, colours: false, all: false });
  assert.match(
    text,
    /^c has .* Besides, writes to a take 600 ms, because the disk of a .*Also found\n {2}✖ The disk is slow on a .*\(disk\.fsync-slow\)/s,
  );
});

const SLUGGISH = { ping: took(200), serializable: took(1500), linearizable: SILENT };
const STALLED = withMember(withDown(WELL, "c"), "c", {
  error: "10.0.0.3:2379 accepted the connection, but the handshake stalled for 6000 ms",
  network: { connects: 30, lost: 0, roundTripMillis: 0.3 },
});
const FROM_C = `etcd_network_peer_received_bytes_total{From="${WELL.members[2]!.id}"}`;
const timingOut = (from: Observation): Observation => withRequests(from, "a", { linearizable: SILENT });
const HIDDEN = withMember({ ...WELL, members: WELL.members.slice(0, 1) }, "a", {
  memberList: undefined,
  status: undefined,
});

// biome-ignore format: a table
const FIRST: readonly (readonly [finding: string, when: string, Observation])[] = [
  ["cpu.starved a", "no quorum needs the follower with the slow disk", withWrites(starved(withTimes(WELL, "c", FSYNC, 0.15), "a", 200), "a", 0.5)],
  ["cpu.starved c", "a starved member has slow fsyncs", withTimes(starved(WELL, "c", 150), "c", FSYNC, 0.12)],
  ["cpu.starved c", "a starved member has slow commits", withRequests(withTimes(WELL, "c", COMMIT, 2), "c", SLUGGISH)],
  ["cpu.starved c", "a handshake stalls, and the peers still receive messages", withMetrics(STALLED, "all", { [FROM_C]: [0, 900] })],
  ["member.down c", "a handshake stalls, and the peers receive nothing", withMetrics(STALLED, "all", { [FROM_C]: 900 })],
  ["data.hash-differs b", "a starved member times out too", withRequests(withMember(WELL, "b", { hash: { ...WELL.members[1]!.hash!, hash: 1 } }), "c", SLUGGISH)],
  ["quorum.lost", "the last member has a slow disk", timingOut(withDown(withDown(withTimes(WELL, "a", FSYNC, 0.12), "b"), "c"))],
  ["quorum.lost", "authentication hides the member list", withMetrics(timingOut(HIDDEN), "a", { etcd_server_has_leader: 0 })],
  ["auth.tokens b", "a starved member has a few logins per second", withMetrics(starved(WELL, "b", 200), "b", LOGINS)],
];

for (const [finding, when, observation] of FIRST)
  test(`${finding} is first if ${when}`, () => assert.equal(first(observation), finding));

/** A slow disk on the member whose reads are slow, or on a follower that the quorum does not need. */
const SLOW_DISKS = ([FSYNC, COMMIT] as const).flatMap((metric) =>
  (["a", "c"] as const).flatMap((on) => [0.051, 0.12, 0.9].map((seconds) => ({ metric, on, seconds }))),
);

test("a slow disk is the cause only if it is slow enough, and if the request waits for it", () => {
  const attempt = { ...ATTEMPTS.etcdctl, outcome: "timeout", error: "", millis: 12_000 } as const;
  for (const { metric, on, seconds } of SLOW_DISKS) {
    const disk = withTimes(WELL, on, metric, seconds);
    for (const reads of [took(400), took(2900), SILENT]) {
      const slow = withRequests(disk, "a", { serializable: reads, linearizable: reads });
      for (const observation of [slow, { ...slow, attempt }]) {
        const diagnosis = diagnose(observation, DISK_FINDINGS);
        const { verdict, problems } = diagnosis;
        // A percentile can be twice the real time.
        const isPlausible =
          on === "a" && 20_000 * seconds >= (observation.attempt?.millis ?? reads.millis[0]!);
        assert.ok(isPlausible || !problems.some(({ isCause }) => isCause), verdict);
        assert.deepEqual(brokenRules(JSON.parse(jsonReport(diagnosis, observation))), [], verdict);
      }
    }
  }
});

test("a measurement that is too small for a timeout gets no remedy in the verdict", () =>
  assert.match(
    judged(timingOut(withTimes(WELL, "a", COMMIT, 0.12))).verdict,
    /^Linearizable reads from a time out.* cause is unknown\. Also seen: a takes \d+ ms to commit [^.]+\.$/,
  ));

test("a disk that is nearly full does not explain why a member is down", () => {
  const { filesystem } = withNode(WELL).node!;
  const full = withNode(withDown(WELL, "c"), {
    filesystem: { ...filesystem!, bytesFree: filesystem!.bytes / 8 },
  });
  assert.deepEqual(
    judged(full)
      .problems.map(({ finding }) => finding.id)
      .filter((id) => id !== "quorum.no-spare")
      .slice(0, 2),
    ["member.down", "disk.full"],
  );
});

test("a measurement below its limits is a fault if it explains a symptom", () => {
  const disk = withTimes(WELL, "a", FSYNC, 0.03);
  assert.equal(judged(disk).status, "healthy");
  assert.equal(judged(withWrites(disk, "a", 0.22)).problems[0]!.occurrence.severity, "warning");
});

test("--watch does not call a fault gone when nothing can be observed any more", () => {
  const gaps = [{ what: "10.0.0.1:2379", why: "connection refused", advice: "start the member" }];
  const text = changesText(judged(SLOW_DISK), judged({ ...WELL, members: [], gaps }), WELL.takenAt);
  assert.match(text, /connection refused/);
  assert.doesNotMatch(text, /gone/);
});

test("a flood ranks above the CPU and the disks that it keeps busy, and names its keys and its client", () => {
  const busy = withWrites(starved(withTimes(WELL, "all", FSYNC, 0.06), "b", 80), "b", 0.4, 2000);
  const flooded = withMetrics(busy, "all", {
    etcd_server_proposals_applied_total: [0, 2000],
    etcd_server_proposals_committed_total: [0, 2000],
  });
  const load = {
    written: { name: "/registry/leases/", share: 0.9 },
    writers: { name: "10.0.0.7", share: 0.8 },
  };
  const { problems } = judged({ ...flooded, load });
  assert.equal(problems[0]!.finding.id, "writes.flood");
  assert.match(
    problems[0]!.occurrence.summary,
    /400 times .*90 % under \/registry\/leases\/, 80 % by 10\.0\.0\.7/,
  );
  assert.ok(problems.some(({ finding }) => finding.id === "cpu.starved"));
});

test("large reads are named by the prefix in the member's log", () => {
  const { log } = withNode(WELL).node!;
  const details = { "slow-large-reads": "/registry/pods/, 9000 keys" };
  const reading = withNode(WELL, { log: { ...log!, largestResponseBytes: 60e6, details } });
  assert.match(JSON.stringify(judged(reading).problems[0]!.occurrence.evidence), /\/registry\/pods\//);
});

test("the busiest client is named by its process or its address, unless the load comes from elsewhere", () => {
  const output = (received: number, sent: number): string =>
    [
      "Recv-Q Send-Q Local Address:Port Peer Address:Port Process",
      '0 0 127.0.0.1:2379 127.0.0.1:40000 users:(("etcd",pid=7,fd=9))',
      `\t cubic bytes_sent:100 bytes_received:${received} segs_out:3`,
      '0 0 127.0.0.1:40000 127.0.0.1:2379 users:(("kube-apiserver",pid=1,fd=9))',
      `\t cubic bytes_sent:${received} bytes_received:100 segs_out:3`,
      '0 0 [::ffff:10.0.0.1]:2379 [::ffff:10.0.0.7]:40001 users:(("etcd",pid=7,fd=10))',
      `\t cubic bytes_sent:${sent} bytes_received:100 segs_out:3`,
    ].join("\n");
  const named = ({ members }: Observation) => busiestClients(output(10, 10), output(5e6, 9e6), members);
  const flooded = withMetrics(healthy(), "b", { [WRITTEN]: [0, 9e9], [SENT]: [0, 9e9] });
  const connected = ["kube-apiserver (PID 1)", "10.0.0.7"].map((name) => ({ name, connections: 1 }));
  assert.deepEqual(named(flooded), { writers: undefined, readers: undefined, connected });
  assert.deepEqual(named(healthy()), {
    connected,
    writers: { name: "kube-apiserver (PID 1)", share: 1 },
    readers: { name: "10.0.0.7", share: 1 },
  });
});

test("a write to Cairn is charged only with the fsyncs of the fastest quorum", () => {
  const oneSlow = withTimes(withRequests(healthy("cairn"), "all"), "a", FSYNC, 0.3);
  const charged = (from: Observation): number =>
    totalSeconds(
      judged(withWrites(from, "a", 0.6)).symptoms[0]!.portions.filter(({ part }) => part === "fsync"),
    );
  assert.deepEqual(judged(oneSlow).symptoms, []);
  assert.ok(charged(oneSlow) < 0.05);
  assert.ok(charged(withTimes(oneSlow, "b", FSYNC, 0.3)) > 0.2);
});

test("every condition of a member leads to a finding", () => {
  for (const name of CONDITION_NAMES) {
    const series =
      name === "degraded"
        ? 'cairn_member_degraded{resource="cpu"}'
        : `cairn_member_condition{name="${name}"}`;
    const expected =
      { commitStalled: "quorum.lost", restored: "data.writes-dropped b" }[name as string] ??
      "member.degraded b";
    assert.equal(first(withMetrics(healthy("cairn"), "b", { [series]: 1 })), expected, name);
  }
});
