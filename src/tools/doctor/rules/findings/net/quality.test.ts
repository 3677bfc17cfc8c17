// Goal: loss, MTU and delay are blamed on the right machine, and no healthy member is restarted for them. Method:
// observations with the figures that the probes gave on real members behind a relay that drops and delays frames.
import assert from "node:assert/strict";
import { test } from "node:test";
import { diagnose } from "../../../causes/diagnose.ts";
import { networkTime } from "../../../facts/network-time.ts";
import type { Occurrence } from "../../../model/finding.ts";
import type { NetworkView, Observation } from "../../../model/observation.ts";
import { findingOf, testFinding } from "../../../testing/finding-cases.ts";
import {
  healthy,
  IDS,
  withDown,
  withMember,
  withMetrics,
  withNode,
  withTimes,
} from "../../../testing/observe.ts";
import { allFindings } from "../all.ts";

const GOOD: NetworkView = { connects: 150, lost: 0, roundTripMillis: 0.4 };
const MTU = { largeLost: "requests", packetBytesMax: 1400 } as const;
const FAR = { roundTripMillis: 100.5 };
const SLOW_READS = withMember(
  withTimes(withNode(healthy()), "all", "etcd_network_peer_round_trip_time_seconds", 0.07),
  "all",
  { readMillis: 600 },
);
type Path = Partial<NetworkView>;

/** The doctor runs on a, and b leads. */
function onA(b: Path, c: Path, observation = withNode(healthy())): Observation {
  const withB = withMember(observation, "b", { network: { ...GOOD, ...b } });
  return withMember(withB, "c", { network: { ...GOOD, ...c } });
}

function onLaptop(a: Path, b: Path, c: Path): Observation {
  return { ...withMember(onA(b, c, healthy()), "a", { network: { ...GOOD, ...a } }), hostname: "laptop" };
}

function withRetransmissions(retransmitted: number): Observation {
  const peerConnections = [{ host: "10.0.0.3", segments: 167, retransmitted, roundTripMillis: 1.6 }];
  return { ...onA({}, {}), peerConnections };
}

/** Bytes of stream heartbeats that a, b and c have received in five seconds. */
function withHeartbeats(...bytes: readonly number[]): Observation {
  const from = (id: string): string => `etcd_network_peer_received_bytes_total{From="${id}"}`;
  const idle = withMetrics(withMetrics(healthy(), "a", { [from(IDS.c)]: 9 }), "c", { [from(IDS.a)]: 9 });
  return (["a", "b", "c"] as const).reduce(
    (observation, name, at) => withMetrics(observation, name, { [from("0")]: [0, bytes[at]!] }),
    idle,
  );
}

testFinding("net.loss", [
  ["without loss", onA({}, {}), "fine"],
  ["with one lost packet", onA({ lost: 1 }, { lost: 1 }), "fine"],
  ["on the way to c", onA({}, { lost: 22 }), "warning", { subject: "c" }],
  ["on the way to c, with a stray loss to b", onA({ lost: 1 }, { lost: 60 }), "critical", { subject: "c" }],
  ["on all paths", onA({ lost: 63 }, { lost: 58 }), "critical", { subject: "a" }],
  ["on all paths, of which one is lucky", onA({ lost: 9 }, { lost: 2 }), "warning", { subject: "a" }],
  [
    "on all paths of a laptop",
    onLaptop({ lost: 9 }, { lost: 9 }, { lost: 9 }),
    "warning",
    { subject: "laptop" },
  ],
  ["on the peer connections only", withRetransmissions(39), "critical", { subject: "c" }],
  ["with a few retransmissions", withRetransmissions(5), "fine"],
]);

testFinding("net.mtu", [
  ["on all paths", onA(MTU, MTU), "critical", { subject: "a" }],
  ["for responses of c", onLaptop({}, {}, { largeLost: "responses" }), "critical", { subject: "c" }],
]);

testFinding("net.rtt", [
  ["on all paths", onA(FAR, FAR), "warning", { subject: "a" }],
  ["to the leader", onLaptop({}, FAR, {}), "warning", { subject: "b" }],
  ["when only the laptop is far", onLaptop(FAR, FAR, FAR), "fine"],
  ["when loss slows the reads", onA({ lost: 60 }, { lost: 60 }, SLOW_READS), "fine"],
]);

testFinding("net.link-down", [
  ["when two followers miss heartbeats", withHeartbeats(12, 24, 12), "warning", { subject: "a and c" }],
  ["when the leader has got one more", withHeartbeats(24, 32, 24), "fine"],
  ["when one follower sends none", withHeartbeats(12, 12, 24), "fine"],
]);

test("members behind a bad path are not reported as down, unless they refuse connections", () => {
  const stopped = withDown(withDown(withNode(healthy()), "b"), "c");
  const error = "10.0.0.2:2379 accepted the connection, but the handshake stalled for 2000 ms";
  const silent = withMember(withMember(stopped, "b", { error }), "c", { error });
  const unanswered = { network: { connects: 12, lost: 12 } };
  for (const [id, observation] of [
    ["net.mtu", onA(MTU, MTU, silent)],
    ["net.loss", onA({ lost: 70 }, { lost: 80 }, silent)],
    ["net.client-path", withMember(withMember(silent, "b", unanswered), "c", unanswered)],
  ] as const) {
    const { problems } = diagnose(observation, allFindings());
    assert.deepEqual([problems[0]?.finding.id, problems[0]?.occurrence.subject], [id, "a"]);
    assert.doesNotMatch(JSON.stringify(problems), /"id":"(member\.down|quorum\.lost|tls\.)/);
  }
  const { problems } = diagnose(onA({ lost: 9 }, { lost: 9 }, stopped), allFindings());
  assert.match(JSON.stringify(problems), /"id":"quorum\.lost/);
});

test("the network's time has the round trip and the wait for retransmissions", () => {
  const time = (observation: Observation, at: number): unknown => {
    const { toMemberSeconds, toQuorumSeconds, subject } = networkTime(observation, observation.members[at]!);
    return [toMemberSeconds.toFixed(1), toQuorumSeconds.toFixed(1), subject];
  };
  assert.deepEqual(time(onA(FAR, FAR), 0), ["0.0", "0.1", "a"]);
  assert.deepEqual(time(onA(FAR, FAR), 2), ["0.1", "0.0", "a"]);
  assert.deepEqual(time(onLaptop({}, FAR, {}), 2), ["0.0", "0.2", "b"]);
  assert.deepEqual(time(onA({}, { lost: 60 }), 2), ["0.4", "0.4", "c"]);
});

test("without a quorum, the local network is checked first if no other machine answers", () => {
  const alone = withMember(withDown(withDown(withNode(healthy()), "b"), "c"), "a", {
    readError: "no leader",
  });
  const silent = { error: "no connection within 2000 ms", network: { connects: 12, lost: 12 } };
  const { verdict } = diagnose(withMember(withMember(alone, "b", silent), "c", silent), allFindings());
  assert.match(verdict, /repair the network of a,/);
});

/** All links have this round trip, which only the doctor's probes and reads show. It runs on `local`, and b leads. */
function apart(millis: number, local: "a" | "b", flags: Record<string, string> = {}): Observation {
  const unprobed = withMetrics(healthy(), "all", {
    etcd_network_peer_round_trip_time_seconds_count: undefined,
  });
  const far = withMember(unprobed, "all", {
    network: { ...GOOD, roundTripMillis: millis },
    readMillis: millis + 1,
    localReadMillis: 1,
  });
  return withNode(withMember(far, local, { network: undefined }), { memberName: local, flags });
}

function reported(id: string, observation: Observation): Occurrence[] {
  return diagnose(observation, [findingOf(id)]).problems.map(({ occurrence }) => occurrence);
}

const advice = (id: string, observation: Observation): string =>
  JSON.stringify(reported(id, observation)[0]!.fix);
const TUNED = { "heartbeat-interval": "250", "election-timeout": "6000" };

test("the reads and probes of a member that waits for a CPU do not count as round trips", () => {
  const late = { millis: [559, 24, 99, 963] };
  const requests = { ping: late, serializable: late, linearizable: late, large: late };
  for (const slow of [withMember(apart(0.3, "a"), "all", { readMillis: 456 }), SLOW_READS]) {
    assert.match(reported("net.rtt", slow)[0]!.summary, /all members|the leader and its followers/);
    const faults = reported("net.rtt", withMember(slow, "b", { requests }));
    assert.deepEqual(
      faults.map(({ subject }) => subject),
      slow === SLOW_READS ? ["a and c"] : [],
    );
  }
});

test("a disk that is too fast to delay the reads that much does not hide a slow network", () => {
  const slow = withMember(apart(0.3, "a"), "all", { readMillis: 105 });
  const onDisk = (time: number) => withTimes(slow, "b", "etcd_disk_wal_fsync_duration_seconds", time, 18);
  assert.equal(reported("net.rtt", onDisk(0.02)).length, 1);
  assert.equal(reported("net.rtt", onDisk(0.05)).length, 0);
});

test("both findings advise the same timers, and never lower ones", () => {
  for (const id of ["net.rtt", "net.timeouts"]) {
    assert.match(
      advice(id, apart(102, "a")),
      /at least --heartbeat-interval=150 and --election-timeout=1500,/,
    );
    assert.match(advice(id, apart(550, "a", TUNED)), /interval=\d{3} and --election-timeout=6000,/);
    assert.match(
      advice(id, apart(102, "a", { "heartbeat-interval": "200" })),
      /interval=200 and --election-timeout=1500,/,
    );
  }
});

test("a round trip that the timers were raised for is not a fault, and needs no restart", () => {
  assert.doesNotMatch(advice("net.rtt", apart(200, "a", TUNED)), /election-timeout|restart/);
  assert.equal(reported("net.rtt", apart(200, "a", TUNED))[0]?.severity, "info");
});

test("the leader is moved only if other members are known to be closer together", () => {
  assert.doesNotMatch(advice("net.rtt", apart(102, "b")), /move-leader/);
  assert.match(advice("net.rtt", withMember(apart(102, "a"), "c", { network: GOOD })), /move-leader/);
});

test("equal links are reported once, even if the doctor sees the processes of other members", () => {
  const observation = apart(102, "a");
  const otherNodes = [{ ...observation.node!, memberName: "b" }];
  assert.deepEqual(
    reported("net.rtt", { ...observation, otherNodes }).map(({ summary }) => summary),
    ["a network round trip takes 102 ms between all members"],
  );
});

test("a round trip explains a timeout only if it is very long", () => {
  const verdict = (millis: number): string => {
    const stuck = withMetrics(apart(millis, "a", TUNED), "a", {
      etcd_server_proposals_pending: 3,
      etcd_server_proposals_applied_total: [500, 500],
    });
    return diagnose(stuck, allFindings()).verdict;
  };
  assert.doesNotMatch(verdict(104), /round trip/);
  assert.match(verdict(900), /round trip/);
});
