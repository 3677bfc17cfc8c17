// Goal: findings about the network between members report their faults, and nothing else. Method: a table of
// small observations.
import assert from "node:assert/strict";
import { test } from "node:test";
import type { Observation } from "../../observation.ts";
import { type FindingCase, repairOf, testFindings } from "../../testing/finding-cases.ts";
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
} from "../../testing/observe.ts";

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

const LINKS: readonly FindingCase[] = [
  {
    finding: "net.link-down",
    when: "when a and c lost each other",
    observation: cutBoth(WELL, "a", "c"),
    says: "warning",
    subject: "a and c",
  },
  {
    finding: "net.link-down",
    when: "when c is down",
    observation: withDown(cut(WELL, "a", "c"), "c"),
    says: "fine",
  },
  { finding: "net.link-down", when: "without metrics", observation: DARK, says: "missing" },
  {
    finding: "net.partition",
    when: "with one broken link",
    observation: cutBoth(WELL, "a", "c"),
    says: "fine",
  },
  {
    finding: "net.partition",
    when: "when c is cut off",
    observation: cutBoth(cutBoth(WELL, "a", "c"), "b", "c"),
    says: "critical",
    subject: "c",
  },
  {
    finding: "net.partition",
    when: "when c is cut off and nobody answers calls",
    observation: withMember(cutBoth(cutBoth(WELL, "a", "c"), "b", "c"), "all", {
      reachable: false,
      id: "",
      status: undefined,
    }),
    says: "critical",
  },
  { finding: "net.partition", when: "without metrics", observation: DARK, says: "missing" },
  {
    finding: "net.asymmetric",
    when: "with a link broken both ways",
    observation: cutBoth(WELL, "a", "c"),
    says: "fine",
  },
  {
    finding: "net.asymmetric",
    when: "when c does not reach a",
    observation: cut(WELL, "c", "a"),
    says: "critical",
    subject: "c",
  },
  {
    finding: "net.asymmetric",
    when: "when c loses a all the time",
    observation: UNSTEADY,
    says: "critical",
    subject: "c",
  },
  { finding: "net.asymmetric", when: "without metrics", observation: DARK, says: "missing" },
];

const WAYS: readonly FindingCase[] = [
  { finding: "net.rtt", when: "on a slow one", observation: FAR, says: "critical" },
  {
    finding: "net.rtt",
    when: "when reads are faster",
    observation: withMember(FAR, "all", { readMillis: 3 }),
    says: "info",
    subject: "a and c",
  },
  { finding: "net.rtt", when: "when only reads show it", observation: SLOW_READS, says: "warning" },
  { finding: "net.rtt", when: "when the members' figure lags", observation: LAGGING, says: "warning" },
  {
    finding: "net.rtt",
    when: "when followers read as fast as the leader, like Cairn's",
    observation: withMember(SLOW_READS, "all", { readMillis: 105 }),
    says: "warning",
  },
  {
    finding: "net.rtt",
    when: "when the leader is late with everything",
    observation: withMetrics(SLOW_READS, "b", { etcd_server_heartbeat_send_failures_total: [0, 5] }),
    says: "missing",
  },
  { finding: "net.rtt", when: "without metrics", observation: DARK, says: "missing" },
  { finding: "net.timeouts", when: "on a slow one", observation: withNode(FAR), says: "warning" },
  {
    finding: "net.timeouts",
    when: "with longer times",
    observation: withNode(FAR, { flags: { "heartbeat-interval": "300", "election-timeout": "3000" } }),
    says: "fine",
  },
  { finding: "net.timeouts", when: "without flags", observation: FAR, says: "missing" },
  {
    finding: "net.mtu",
    when: "when c gets heartbeats only",
    observation: STARVED,
    says: "critical",
    subject: "c",
  },
  { finding: "net.mtu", when: "without metrics", observation: DARK, says: "missing" },
  { finding: "net.clock", when: "with equal clocks", observation: clocks(0, 5, -5), says: "fine" },
  {
    finding: "net.clock",
    when: "when only this machine is wrong",
    observation: clocks(9000, 9000, 9000),
    says: "fine",
  },
  {
    finding: "net.clock",
    when: "when c is 5 s ahead",
    observation: clocks(0, 0, 5000),
    says: "warning",
    subject: "c",
  },
  {
    finding: "net.clock",
    when: "when c is 20 s behind",
    observation: clocks(0, 0, -20_000),
    says: "critical",
    subject: "c",
  },
  {
    finding: "net.clock",
    when: "when the log says so",
    observation: withLog(WELL, { "clock-drift": 2 }),
    says: "warning",
  },
  {
    finding: "net.clock",
    when: "when the log shows a slow answer",
    observation: withLog(
      WELL,
      { "clock-drift": 2 },
      { "clock-drift": '{"msg":"prober found high clock drift","clock-drift":"1.2s","rtt":"2.1s"}' },
    ),
    says: "info",
  },
  { finding: "net.clock", when: "without clocks", observation: WELL, says: "missing" },
  {
    finding: "snapshot.loop",
    when: "when c is behind and the log suffices",
    observation: BEHIND,
    says: "fine",
  },
  {
    finding: "snapshot.loop",
    when: "when c gets the database",
    observation: sending([0, 0]),
    says: "warning",
    subject: "c",
  },
  {
    finding: "snapshot.loop",
    when: "when that fails",
    observation: sending([3, 4]),
    says: "critical",
    subject: "c",
  },
  { finding: "snapshot.loop", when: "without metrics", observation: DARK, says: "missing" },
];

const LOGS: readonly FindingCase[] = [
  {
    finding: "net.dns",
    when: "when all still answer",
    observation: withLog(WELL, { "no-such-host": 9 }),
    says: "warning",
  },
  {
    finding: "net.dns",
    when: "when one is gone",
    observation: withLog(withDown(WELL, "c"), { "no-such-host": 9 }),
    says: "critical",
  },
  {
    finding: "net.dns",
    when: "when the name is not that of a member",
    observation: withLog(WELL, { "no-such-host": 1 }, { "no-such-host": "lookup s3.example: no such host" }),
    says: "fine",
  },
  {
    finding: "net.port",
    when: "when a cannot start",
    observation: withLog(withDown(WELL, "a"), { "address-in-use": 1 }),
    says: "critical",
    text: "2379|2380",
  },
];

testFindings([
  ...LINKS,
  ...WAYS,
  ...LOGS,
  ...["net.dns", "net.port"].flatMap((finding): FindingCase[] => [
    { finding, when: "with a quiet log", observation: withNode(WELL), says: "fine" },
    { finding, when: "without a log", observation: WELL, says: "missing" },
  ]),
]);

test("a partition is repaired on the machine that is cut off, and here only if a rule was seen", () => {
  const split = withNode(cutBoth(cutBoth(WELL, "a", "c"), "b", "c"));
  const repair = (...lines: string[]) =>
    repairOf("net.partition", {
      ...split,
      seen: [{ at: "firewall rules that drop packets", of: "", lines }],
    });
  assert.match(repair(), /^c: nft .*\na: timeout/);
  assert.match(repair("tcp dport 2380 drop"), /^c: nft .*\na: nft/);
});
