// Goal: the report names each fault that a symptom needs, no guess that an error refutes, and no advice without its
// premise. Method: faults are added to a healthy node, alone and in company.

import assert from "node:assert/strict";
import { test } from "node:test";
import { logView } from "../facts/logs/log-view.ts";
import type { Finding } from "../model/finding.ts";
import type { Observation, Timed } from "../model/observation.ts";
import { allFindings } from "../rules/findings/all.ts";
import { reportOf } from "../testing/finding-cases.ts";
import {
  healthy,
  IDS,
  TAKEN_AT,
  withDown,
  withMember,
  withMetrics,
  withNode,
  withStatus,
  withTimes,
} from "../testing/observe.ts";
import { diagnose } from "./diagnose.ts";

const FSYNC = "etcd_disk_wal_fsync_duration_seconds";
const MIB = 1024 ** 2;
const took = (millis: number): Timed => ({ millis: Array(20).fill(millis) });
const requests = { ping: took(1), serializable: took(1), linearizable: took(2), large: took(5) };
/** b leads, and the doctor runs on a. */
const well = (kind: "etcd" | "cairn"): Observation =>
  withNode(withMember(healthy(kind), "all", { requests }));
const judged = (observation: Observation, findings = allFindings()) => diagnose(observation, findings);

const timedWrites = (from: Observation, which: "a" | "b", seconds: number): Observation =>
  withMetrics(from, which, {
    'etcd_server_request_duration_seconds_sum{success="true",type="Put"}': [0, 50 * seconds],
    'etcd_server_request_duration_seconds_count{success="true",type="Put"}': [0, 50],
  });
const slowDisk = (from: Observation, which: "a" | "b"): Observation =>
  timedWrites(withTimes(from, which, FSYNC, 0.4), "b", 0.42);
const largeReads = (from: Observation): Observation => ({
  ...withMetrics(from, "a", {
    etcd_network_client_grpc_sent_bytes_total: [0, 300 * MIB],
    etcd_mvcc_range_total: [0, 20],
  }),
  load: { listed: { name: "/lab/objects/", share: 1 }, readers: { name: "10.0.0.9", share: 1 } },
});

function logging(from: Observation, msg: string, error: string): Observation {
  const line = JSON.stringify({ level: "warn", ts: TAKEN_AT, msg, error });
  return withNode(from, { isRunning: true, log: logView(Array(12).fill(line), Date.parse(TAKEN_AT), true) });
}

/** The leader's snapshots fail at a, whose connection with the leader breaks each time. */
function refusingSnapshots(kind: "etcd" | "cairn"): Observation {
  const behind = withStatus(withStatus(well(kind), "all", { dbSize: 170 * MIB }), "a", {
    raftAppliedIndex: 9,
  });
  return withMetrics(withMetrics(behind, "a", { etcd_server_proposals_applied_total: 9 }), "b", {
    [`etcd_network_snapshot_send_failures{To="${IDS.a}"}`]: [3, 9],
    [`etcd_network_disconnected_peers_total{Local="${IDS.b}",Remote="${IDS.a}"}`]: [3, 9],
    etcd_server_proposals_applied_total: 1_000_000,
  });
}

test("a member that is down and a slow disk are both named if writes are slow only because of both", () => {
  for (const kind of ["etcd", "cairn"] as const) {
    const { verdict } = judged(withDown(slowDisk(well(kind), "a"), "c"));
    assert.match(
      verdict,
      /^Writes to b take 420 ms\. The causes: c does not answer.*; and the disk of a takes/,
    );
  }
});

test("a member that is down does not explain why writes wait for the disk of an etcd leader", () => {
  const { verdict } = judged(withDown(slowDisk(well("etcd"), "b"), "c"));
  assert.match(verdict, /^c does not answer.* Besides, writes to b take 420 ms, because the disk of b takes/);
});

test("a disk that is too slow for many fsyncs between the readings is named", () => {
  const observation = withTimes(well("cairn"), "a", FSYNC, 0.9, 5);
  assert.match(judged(observation).verdict, /disk of a takes 900 ms/);
});

test("a step that stops a member is preceded by bringing back the one that is down", () => {
  const stepsOf = (observation: Observation): string =>
    JSON.stringify(judged(observation).problems.find(({ finding }) => finding.id === "disk.fsync-slow"));
  assert.match(
    stepsOf(withDown(slowDisk(well("etcd"), "a"), "c")),
    /bring c back.*to move a to another disk/,
  );
  assert.match(
    stepsOf(withDown(withDown(slowDisk(well("etcd"), "a"), "c"), "b")),
    /get the quorum back first, with b, c.*to move a to another disk/,
  );
  assert.doesNotMatch(stepsOf(slowDisk(well("etcd"), "a")), /bring|quorum back/);
});

test("a snapshot that does not fit is a full disk, although the volume has free space", () => {
  const full = logging(
    refusingSnapshots("etcd"),
    "failed to save incoming database snapshot",
    "no space left on device",
  );
  const filesystem = { ...full.node!.filesystem!, bytes: 150 * MIB, bytesFree: 80 * MIB };
  const text = reportOf(withNode(full, { ...full.node, filesystem }));
  assert.match(
    text,
    /^The volume of \S+ on a has no space for the leader's snapshot of 170 MiB\. Now: enlarge/,
  );
  assert.doesNotMatch(text, /write load|firewall|packets/);
});

test("the same error is no fault once the member has caught up", () => {
  const observation = logging(
    well("etcd"),
    "failed to save incoming database snapshot",
    "no space left on device",
  );
  assert.equal(judged(observation).status, "healthy");
});

test("from another machine, the reader is sent to the member that refuses snapshots, unless Cairn says why", () => {
  const remote = (observation: Observation): string => reportOf(withNode(observation, { memberName: "c" }));
  const text = remote(refusingSnapshots("etcd"));
  assert.match(text, /^a is behind, and fails to take the leader's snapshot.*Now: find out on a why/);
  assert.doesNotMatch(text, /write load|firewall/);
  const counted = withMetrics(refusingSnapshots("cairn"), "a", { cairn_snapshots_without_space_total: 4 });
  assert.match(remote(counted), /^The disk of a has no space for the leader's snapshot/);
});

test("a guess from silence is not the cause while the member repeats an error, unless that is of its connections", () => {
  const silent = withMetrics(well("etcd"), "b", {
    [`etcd_network_disconnected_peers_total{Local="${IDS.b}",Remote="${IDS.a}"}`]: [3, 9],
  });
  const ids = (observation: Observation): string[] =>
    judged(observation).problems.flatMap(({ finding, occurrence }) =>
      occurrence.severity === "info" ? [] : finding.id,
    );
  assert.deepEqual(ids(silent), ["net.asymmetric"]);
  assert.deepEqual(ids(logging(silent, "failed to store", "bad block")), ["log.repeated-error"]);
  assert.deepEqual(ids(logging(silent, "failed to send", "dial tcp: i/o timeout")), ["net.asymmetric"]);
});

test("a load that delays nobody is named with its client, and the exit code stays 0", () => {
  const { status, verdict } = judged(largeReads(well("cairn")));
  assert.equal(status, "healthy");
  assert.match(verdict, /load is heavy: reads from a return .*\/lab\/objects\/.*10\.0\.0\.9/);
  assert.match(reportOf(largeReads(well("cairn"))), /1\. Slow down or stop the client/);
});

test("large reads are named although they leave a member too little CPU time for a high rate", () => {
  const slow = { ...requests, ping: took(130), serializable: took(130), linearizable: took(400) };
  const reading = withMetrics(withMember(well("cairn"), "a", { requests: slow }), "a", {
    etcd_network_client_grpc_sent_bytes_total: [0, 18 * MIB],
    etcd_mvcc_range_total: [0, 42],
  });
  assert.match(judged(reading).verdict, /The cause: reads from a return/);
});

test("a load that takes all of a member's CPU time is the fault, although no request is slow yet", () => {
  const from = largeReads(well("etcd"));
  const text = reportOf(withNode(from, { cgroup: { ...from.node!.cgroup!, cpuThrottled: 0.5 } }));
  assert.match(text, /^Reads from a return .*It leads to: the member gets too little CPU time/s);
});

test("floods of small reads and of fast writes are named too", () => {
  const reads = withMetrics(well("etcd"), "a", { etcd_mvcc_range_total: [0, 50_000] });
  assert.match(judged(reads).verdict, /load is heavy: clients read from a \d+ times/);
  const writes = withMetrics(well("etcd"), "all", { etcd_server_proposals_applied_total: [0, 10_000] });
  assert.match(judged(writes).verdict, /load is heavy: clients write 2000 times/);
  const txns = withMetrics(well("etcd"), "all", { etcd_mvcc_put_total: [0, 100_000] });
  assert.match(judged(txns).verdict, /load is heavy: clients write 20000 keys/);
});

test("a full database waits for a lost quorum, because its repair needs one", () => {
  const sizes = { dbSize: 100 * MIB, dbSizeInUse: 100 * MIB, dbSizeQuota: 100 * MIB };
  const full = withMember(withStatus(well("etcd"), "all", sizes), "all", {
    alarms: [{ memberId: IDS.b, alarm: "NOSPACE" }],
  });
  assert.equal(judged(withDown(full, "c")).problems[0]!.finding.id, "db.nospace");
  assert.equal(judged(withDown(withDown(full, "b"), "c")).problems[0]!.finding.id, "quorum.lost");
});

test("no load explains a disk that is much slower than those of the other members", () => {
  const flood = withMetrics(slowDisk(well("etcd"), "b"), "all", {
    etcd_disk_wal_write_bytes_total: [0, 60 * MIB],
  });
  assert.match(judged(flood).verdict, /The causes: clients write .*; and the disk of b takes/);
  const shared = withTimes(flood, "all", FSYNC, 0.4);
  assert.doesNotMatch(reportOf(shared), /disk of|disk is slow/);
});

test("the chains do not depend on the wording of any finding", () => {
  const mute = (finding: Finding): Finding => ({
    ...finding,
    title: "x",
    check: (observation) => ({
      occurrences: finding
        .check(observation)
        .occurrences.map((one) => ({ ...one, summary: "x", title: "x", evidence: [], fix: [] })),
    }),
  });
  const shape = (observation: Observation, findings: readonly Finding[]): string[] =>
    judged(observation, findings).problems.map(
      ({ finding, isCause, isEffect }) => `${finding.id} ${isCause} ${isEffect}`,
    );
  for (const observation of [
    withDown(slowDisk(largeReads(well("etcd")), "a"), "c"),
    refusingSnapshots("cairn"),
  ])
    assert.deepEqual(shape(observation, allFindings().map(mute)), shape(observation, allFindings()));
});

test("a modest load is a flood if many of its writes wait, but not if they were lost with a leader", () => {
  const isBlamed = (success: boolean): boolean => {
    const observation = withMetrics(withDown(well("etcd"), "c"), "a", {
      etcd_server_proposals_applied_total: [0, 2500],
      [`etcd_server_request_duration_seconds_sum{success="${success}",type="Put"}`]: [0, 2100],
      [`etcd_server_request_duration_seconds_count{success="${success}",type="Put"}`]: [0, 300],
    });
    return judged(observation).problems.some(({ finding }) => finding.id === "writes.flood");
  };
  assert.deepEqual([isBlamed(true), isBlamed(false)], [true, false]);
});
