// Goal: findings about load, CPU and memory report their faults, and nothing else. Method: a table of
// small observations.

import assert from "node:assert/strict";
import { test } from "node:test";
import type { Severity } from "../../../model/finding.ts";
import type { Observation } from "../../../model/observation.ts";
import { type FindingCase, occurrencesOf, testFinding } from "../../../testing/finding-cases.ts";
import {
  healthy,
  withApiMetrics,
  withDown,
  withMember,
  withMetrics,
  withNode,
  withStatus,
  withUptime,
} from "../../../testing/observe.ts";

const WELL = healthy();
const DARK = withMember(WELL, "all", { metrics: undefined });

type Values = Parameters<typeof withMetrics>[2];

/**
 * Each of these reports nothing for a healthy cluster, names the missing metrics, and reports its fault for
 * these values of member b.
 */
const COUNTED: readonly (readonly [id: string, Severity, Values])[] = [
  ["load.heartbeat-late", "warning", { etcd_server_heartbeat_send_failures_total: [2, 8] }],
  ["load.heartbeat-late", "critical", { etcd_server_heartbeat_send_failures_total: [0, 40] }],
  [
    "load.shedding",
    "warning",
    { 'cairn_requests_shed_total{client="10.0.0.7",flow="write /registry/events"}': [0, 900] },
  ],
  ["load.apply-slow", "warning", { etcd_server_slow_apply_total: [0, 200] }],
  ["load.apply-slow", "info", { etcd_server_slow_apply_total: [0, 10] }],
  [
    "writes.flood",
    "info",
    { etcd_disk_wal_write_bytes_total: [0, 60_000_000], etcd_server_proposals_applied_total: [0, 4000] },
  ],
  ["writes.flood", "warning", { etcd_disk_wal_write_bytes_total: [0, 60_000_000] }],
  ["load.proposals-failed", "warning", { etcd_server_proposals_failed_total: [0, 5] }],
  ["load.proposals-failed", "critical", { etcd_server_proposals_failed_total: [0, 100] }],
  [
    "load.apply-lag",
    "warning",
    { etcd_server_proposals_committed_total: 9000, etcd_server_proposals_applied_total: 5500 },
  ],
  [
    "load.grpc-errors",
    "critical",
    {
      'grpc_server_handled_total{grpc_code="Unavailable",grpc_method="Put",grpc_service="etcdserverpb.KV",grpc_type="unary"}':
        [0, 900],
    },
  ],
  [
    "read.big",
    "warning",
    { etcd_network_client_grpc_sent_bytes_total: [0, 90_000_000], etcd_mvcc_range_total: [0, 10] },
  ],
  ["read.index-slow", "warning", { etcd_server_slow_read_indexes_total: [0, 9] }],
  [
    "watch.slow",
    "warning",
    { etcd_debugging_mvcc_slow_watcher_total: 40, etcd_debugging_mvcc_watcher_total: 100 },
  ],
  ["watch.slow", "warning", { etcd_debugging_mvcc_pending_events_total: 20_000 }],
  ["lease.storm", "warning", { etcd_debugging_server_lease_expired_total: [0, 9000] }],
  ["fd.limit", "warning", { process_open_fds: 60_000 }],
  ["fd.limit", "critical", { process_open_fds: 888, process_max_fds: 1024 }],
  ["fd.limit", "critical", { process_open_fds: 65_000 }],
  [
    "auth.tokens",
    "warning",
    {
      'grpc_server_handled_total{grpc_code="OK",grpc_method="Authenticate",grpc_service="etcdserverpb.Auth",grpc_type="unary"}':
        [0, 500],
    },
  ],
];

for (const [id, says, values] of COUNTED) {
  const when = `with ${Object.keys(values)[0]!.replace(/\{.*/, "")} ${Object.values(values)[0]}`;
  testFinding(id, [
    [when, withMetrics(WELL, "b", values), says, id === "writes.flood" ? "" : { subject: "b" }],
  ]);
}

for (const id of new Set(COUNTED.map(([id]) => id)))
  testFinding(id, [
    ["in a healthy cluster", WELL, "fine"],
    ["without metrics", DARK, "missing"],
  ]);

const justStarted = (observation: Observation): Observation => withUptime(observation, "a", 20);
const cgroup = withNode(WELL).node!.cgroup!;
const events = (created: number, patched: number): Observation => {
  const last = {
    'apiserver_request_duration_seconds_count{resource="events",verb="POST"}': created,
    'apiserver_request_duration_seconds_count{resource="pods",verb="PATCH"}': patched,
  };
  return withApiMetrics(WELL, last);
};
const stuck = (retransmits: number): Observation =>
  withNode(WELL, { stuckConnections: [{ remote: "10.0.0.3:2379", retransmits }] });
const container = (restarts: number, livenessPath: string): Observation =>
  withNode(WELL, { container: { restarts, livenessPath } });

const refusing = withMetrics(WELL, "b", {
  'grpc_server_handled_total{grpc_code="FailedPrecondition",grpc_method="Put",grpc_service="etcdserverpb.KV",grpc_type="unary"}':
    [0, 900],
});

testFinding("load.shedding", [
  [
    "and names who is shed most now",
    withMetrics(WELL, "b", {
      'cairn_requests_shed_total{client="earlier",flow="list /a"}': [9000, 9001],
      'cairn_requests_shed_total{client="api@10.0.0.7",flow="other"}': [0, 50],
    }),
    "warning",
    "api@10.0.0.7 (various prefixes)",
  ],
  [
    "after a flood",
    withMetrics(WELL, "b", { 'cairn_requests_shed_total{client="a",flow="other"}': [50, 50] }),
    "fine",
  ],
]);

testFinding("load.grpc-errors", [
  ["when a voter refuses writes", refusing, "critical"],
  ["when a learner refuses writes", withStatus(refusing, "b", { isLearner: true }), "fine"],
]);

testFinding("cpu.starved", [
  [
    "with a CPU limit",
    withNode(WELL, { cgroup: { ...cgroup, cpuThrottled: 0.3 } }),
    "critical",
    { subject: "a" },
  ],
  [
    "when the host takes time and heartbeats are late",
    withNode(withMetrics(WELL, "all", { etcd_server_heartbeat_send_failures_total: [0, 6] }), {
      cpuSteal: 0.2,
    }),
    "warning",
  ],
  ["when the host takes time without harm", withNode(WELL, { cpuSteal: 0.7 }), "info"],
  ["from elsewhere", WELL, "missing"],
]);

testFinding("mem.oom", [
  [
    "after it was ended",
    justStarted(withNode(WELL, { cgroup: { ...cgroup, oomKills: 2 } })),
    "critical",
    { subject: "a" },
  ],
  ["days after a kill", withNode(WELL, { cgroup: { ...cgroup, oomKills: 2 } }), "info"],
  [
    "near its limit",
    withNode(WELL, { cgroup: { ...cgroup, memoryMax: cgroup.memoryBytes * 1.05 } }),
    "warning",
  ],
  ["from elsewhere", WELL, "missing"],
]);

testFinding("client.stuck", [
  ["when one packet was lost", stuck(1), "fine"],
  ["when c is gone", stuck(8), "warning", { subject: "c" }],
  ["from elsewhere", WELL, "missing"],
]);

testFinding("events.flood", [
  ["with few events", events(20, 80), "fine"],
  ["with many", events(800, 80), "warning"],
  ["without an API server", WELL, "missing"],
]);

const probed = (restarts: number, kind: "liveness" | "readiness", isOld = false): Observation => {
  const misdirected = [{ kind, url: "http://127.0.0.1:2381", endpoints: ["http://10.0.0.1:2381"] }];
  return withNode(isOld ? WELL : withDown(WELL, "a"), {
    isRunning: true,
    container: { restarts, livenessPath: "/livez", misdirected },
  });
};
testFinding("probe.kills", [
  [
    "if it asks the wrong address",
    probed(3, "liveness"),
    "critical",
    "restarted a 3 times: the liveness probe",
  ],
  ["if it has run for long all the same", probed(3, "liveness", true), "fine"],
  ["if that has not stopped it yet", probed(0, "liveness"), "warning", "asks http://127.0.0.1:2381"],
  ["if only the readiness probe does", probed(3, "readiness"), "warning", "listens at http://10.0.0.1:2381"],
  ["with /livez", container(9, "/livez"), "fine"],
  ["with /health", justStarted(container(9, "/health?serializable=true")), "critical"],
  ["days after the last restart", container(9, "/health"), "info"],
  ["from elsewhere", WELL, "missing"],
]);

const withGrants = (grants: number, bytes: number, says: FindingCase[2]): FindingCase => [
  `with ${grants} lease grants among 18,000 writes of ${bytes} bytes`,
  withMetrics(WELL, "b", {
    etcd_server_proposals_applied_total: [0, 18_000],
    etcd_disk_wal_write_bytes_total: [0, bytes],
    etcd_debugging_lease_granted_total: [0, grants],
  }),
  says,
];
testFinding("writes.flood", [
  withGrants(6000, 2e6, "fine"),
  withGrants(600, 2e6, "info"),
  withGrants(6000, 60e6, "info"),
]);

test("read.big names the busiest connection only while the large reads go on", () => {
  const textOf = (sentBytes: number, client: string): string => {
    const logged = withNode(WELL, { log: { ...withNode(WELL).node!.log!, largestResponseBytes: 8e6 } });
    const observation = {
      ...withMetrics(logged, "a", { etcd_network_client_grpc_sent_bytes_total: [0, sentBytes] }),
      load: { listed: { name: "/reports", share: 0.96 }, readers: { name: client, share: 1 } },
    };
    const { summary, fix } = occurrencesOf("read.big", observation)[0]!;
    return `${summary}\n${fix[0]!.text}`;
  };
  assert.match(textOf(16e6, "curl"), /100 % by curl\)\n.*lists \/reports: curl/);
  const afterwards = textOf(200_000, "kube-apiserver");
  assert.match(afterwards, /96 % under \/reports/);
  assert.doesNotMatch(afterwards, /kube-apiserver/);
});
