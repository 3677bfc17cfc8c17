// Goal: findings about the network between members report their faults, and nothing else. Method: a table of
// small observations.
import assert from "node:assert/strict";
import { test } from "node:test";
import type { Observation } from "../../../model/observation.ts";
import { repairOf, testFinding } from "../../../testing/finding-cases.ts";
import {
  healthy,
  IDS,
  withDown,
  withLog,
  withMember,
  withMetrics,
  withNode,
  withStatus,
  withTimes,
} from "../../../testing/observe.ts";

type Name = keyof typeof IDS;

const WELL = healthy();
const DARK = withMember(WELL, "all", { metrics: undefined });

/** `from` reports that its connection to `to` is down. */
function cut(observation: Observation, from: Name, to: Name): Observation {
  const series = `etcd_network_active_peers{Local="${IDS[from]}",Remote="${IDS[to]}"}`;
  return withMetrics(observation, from, { [series]: 0 });
}

const cutBoth = (observation: Observation, a: Name, b: Name): Observation =>
  cut(cut(observation, a, b), b, a);
const UNSTEADY = withMetrics(WELL, "c", {
  [`etcd_network_disconnected_peers_total{Local="${IDS.c}",Remote="${IDS.a}"}`]: [10, 60],
});
const FAR = withMember(withTimes(WELL, "all", "etcd_network_peer_round_trip_time_seconds", 0.3), "all", {
  readMillis: 600,
});
const TRIPS = "etcd_network_peer_round_trip_time_seconds";
/** The members report no round trips in this time, so that only the doctor's reads show the distance. */
const SLOW_READS = withMember(
  withMember(
    withMetrics(WELL, "all", {
      [`${TRIPS}_sum`]: undefined,
      [`${TRIPS}_count`]: undefined,
      [`${TRIPS}_bucket`]: undefined,
    }),
    "all",
    { readMillis: 203, localReadMillis: 2 },
  ),
  "b",
  { readMillis: 102, localReadMillis: 2 },
);
const LAGGING = withMember(withTimes(WELL, "all", TRIPS, 0.013), "all", {
  readMillis: 105,
  localReadMillis: 2,
});
const clocks = (a: number, b: number, c: number): Observation => {
  const at = (observation: Observation, name: Name, aheadMillis: number): Observation =>
    withMember(observation, name, { clock: { aheadMillis, withinMillis: 10 } });
  return at(at(at(WELL, "a", a), "b", b), "c", c);
};
const STARVED = withMetrics(
  withMetrics(WELL, "b", { [`etcd_network_peer_sent_bytes_total{To="${IDS.c}"}`]: [0, 90_000] }),
  "c",
  {
    etcd_server_proposals_committed_total: [500, 500],
    [`etcd_network_peer_received_bytes_total{From="${IDS.b}"}`]: [0, 400],
  },
);
const BEHIND = withStatus(WELL, "c", { raftAppliedIndex: 500_000 });
const sending = (failures: readonly [number, number]): Observation =>
  withMetrics(BEHIND, "b", {
    [`etcd_network_snapshot_send_inflights_total{To="${IDS.c}"}`]: 1,
    [`etcd_network_snapshot_send_failures{To="${IDS.c}"}`]: failures,
  });

testFinding("net.link-down", [
  ["when a and c lost each other", cutBoth(WELL, "a", "c"), "warning", { subject: "a and c" }],
  ["when c is down", withDown(cut(WELL, "a", "c"), "c"), "fine"],
  ["without metrics", DARK, "missing"],
]);

testFinding("net.partition", [
  ["with one broken link", cutBoth(WELL, "a", "c"), "fine"],
  ["when c is cut off", cutBoth(cutBoth(WELL, "a", "c"), "b", "c"), "critical", { subject: "c" }],
  [
    "when c is cut off and nobody answers calls",
    withMember(cutBoth(cutBoth(WELL, "a", "c"), "b", "c"), "all", {
      reachable: false,
      id: "",
      status: undefined,
    }),
    "critical",
  ],
  ["without metrics", DARK, "missing"],
]);

testFinding("net.asymmetric", [
  ["with a link broken both ways", cutBoth(WELL, "a", "c"), "fine"],
  ["when c does not reach a", cut(WELL, "c", "a"), "critical", { subject: "c" }],
  ["when c loses a all the time", UNSTEADY, "critical", { subject: "c" }],
  ["without metrics", DARK, "missing"],
]);

testFinding("net.rtt", [
  ["on a slow one", FAR, "critical"],
  ["when reads are faster", withMember(FAR, "all", { readMillis: 3 }), "info", { subject: "a and c" }],
  ["when only reads show it", SLOW_READS, "warning"],
  ["when the members' figure lags", LAGGING, "warning"],
  [
    "when followers read as fast as the leader, like Cairn's",
    withMember(SLOW_READS, "all", { readMillis: 105 }),
    "warning",
  ],
  [
    "when the leader is late with everything",
    withMetrics(SLOW_READS, "b", { etcd_server_heartbeat_send_failures_total: [0, 5] }),
    "missing",
  ],
  ["without metrics", DARK, "missing"],
]);

testFinding("net.timeouts", [
  ["on a slow one", withNode(FAR), "warning"],
  [
    "with longer times",
    withNode(FAR, { flags: { "heartbeat-interval": "300", "election-timeout": "3000" } }),
    "fine",
  ],
  ["without flags", FAR, "missing"],
]);

testFinding("net.mtu", [
  ["when c gets heartbeats only", STARVED, "critical", { subject: "c" }],
  ["without metrics", DARK, "missing"],
]);

testFinding("net.clock", [
  ["with equal clocks", clocks(0, 5, -5), "fine"],
  ["when only this machine is wrong", clocks(9000, 9000, 9000), "fine"],
  ["when c is 5 s ahead", clocks(0, 0, 5000), "warning", { subject: "c" }],
  ["when c is 20 s behind", clocks(0, 0, -20_000), "critical", { subject: "c" }],
  ["when the log says so", withLog(WELL, { "clock-drift": 2 }), "warning"],
  [
    "when the log shows a slow answer",
    withLog(
      WELL,
      { "clock-drift": 2 },
      { "clock-drift": '{"msg":"prober found high clock drift","clock-drift":"1.2s","rtt":"2.1s"}' },
    ),
    "info",
  ],
  ["without clocks", WELL, "missing"],
]);

testFinding("snapshot.loop", [
  ["when c is behind and the log suffices", BEHIND, "fine"],
  ["when c gets the database", sending([0, 0]), "warning", { subject: "c" }],
  ["when that fails", sending([3, 4]), "critical", { subject: "c" }],
  ["without metrics", DARK, "missing"],
]);

testFinding("net.dns", [
  ["when all still answer", withLog(WELL, { "no-such-host": 9 }), "warning"],
  ["when one is gone", withLog(withDown(WELL, "c"), { "no-such-host": 9 }), "critical"],
  [
    "when the name is not that of a member",
    withLog(WELL, { "no-such-host": 1 }, { "no-such-host": "lookup s3.example: no such host" }),
    "fine",
  ],
]);

testFinding("net.port", [
  ["when a cannot start", withLog(withDown(WELL, "a"), { "address-in-use": 1 }), "critical", "2379|2380"],
]);

for (const id of ["net.dns", "net.port"])
  testFinding(id, [
    ["with a quiet log", withNode(WELL), "fine"],
    ["without a log", WELL, "missing"],
  ]);

test("the firewall of each other machine is checked in a partition, and this one only if a rule was seen", () => {
  const split = withNode(cutBoth(cutBoth(WELL, "a", "c"), "b", "c"));
  const repair = (...lines: string[]) =>
    repairOf("net.partition", {
      ...split,
      seen: [{ at: "firewall rules that drop packets", of: "", lines }],
    });
  assert.match(repair(), /^c: nft .*\nb: nft .*\na: timeout/);
  assert.match(repair("tcp dport 2380 drop"), /^a: nft .*\nc: nft/);
});
