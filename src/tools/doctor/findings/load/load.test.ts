// Goal: findings about load, CPU and memory report their faults, and nothing else. Method: a table of
// small observations.
import type { Severity } from "../../finding.ts";
import type { Observation } from "../../observation.ts";
import { type FindingCase, testFindings } from "../../testing/finding-cases.ts";
import {
  healthy,
  withKubernetes,
  withMember,
  withMetrics,
  withNode,
  withStatus,
} from "../../testing/observe.ts";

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

const counted = COUNTED.map(
  ([finding, says, values]): FindingCase => ({
    finding,
    when: `with ${Object.keys(values)[0]!.replace(/\{.*/, "")} ${Object.values(values)[0]}`,
    observation: withMetrics(WELL, "b", values),
    says,
    ...(finding === "writes.flood" ? {} : { subject: "b" }),
  }),
);
const common = [...new Set(COUNTED.map(([finding]) => finding))].flatMap((finding): FindingCase[] => [
  { finding, when: "in a healthy cluster", observation: WELL, says: "fine" },
  { finding, when: "without metrics", observation: DARK, says: "missing" },
]);

const cgroup = withNode(WELL).node!.cgroup!;
const events = (first: number, last: number): Observation =>
  withKubernetes(WELL, {
    replicas: [
      {
        reached: true,
        http: {},
        metrics: {
          first: {
            'apiserver_request_duration_seconds_count{resource="events",verb="POST"}': 0,
            'apiserver_request_duration_seconds_count{resource="pods",verb="PATCH"}': 0,
          },
          last: {
            'apiserver_request_duration_seconds_count{resource="events",verb="POST"}': first,
            'apiserver_request_duration_seconds_count{resource="pods",verb="PATCH"}': last,
          },
          seconds: 5,
        },
      },
    ],
  });
const stuck = (retransmits: number): Observation =>
  withNode(WELL, { stuckConnections: [{ remote: "10.0.0.3:2379", retransmits }] });
const container = (restarts: number, livenessPath: string): Observation =>
  withNode(WELL, { container: { restarts, livenessPath } });

const refusing = withMetrics(WELL, "b", {
  'grpc_server_handled_total{grpc_code="FailedPrecondition",grpc_method="Put",grpc_service="etcdserverpb.KV",grpc_type="unary"}':
    [0, 900],
});

const AROUND: readonly FindingCase[] = [
  {
    finding: "load.shedding",
    when: "and names who is shed most now",
    observation: withMetrics(WELL, "b", {
      'cairn_requests_shed_total{client="earlier",flow="list /a"}': [9000, 9001],
      'cairn_requests_shed_total{client="api@10.0.0.7",flow="other"}': [0, 50],
    }),
    says: "warning",
    text: "api@10.0.0.7 (various prefixes)",
  },
  {
    finding: "load.shedding",
    when: "after a flood",
    observation: withMetrics(WELL, "b", { 'cairn_requests_shed_total{client="a",flow="other"}': [50, 50] }),
    says: "fine",
  },
  {
    finding: "load.grpc-errors",
    when: "when a voter refuses writes",
    observation: refusing,
    says: "critical",
  },
  {
    finding: "load.grpc-errors",
    when: "when a learner refuses writes",
    observation: withStatus(refusing, "b", { isLearner: true }),
    says: "fine",
  },
  {
    finding: "cpu.starved",
    when: "with a CPU limit",
    observation: withNode(WELL, { cgroup: { ...cgroup, cpuThrottled: 0.3 } }),
    says: "critical",
    subject: "a",
  },
  {
    finding: "cpu.starved",
    when: "when the host takes time and heartbeats are late",
    observation: withNode(withMetrics(WELL, "all", { etcd_server_heartbeat_send_failures_total: [0, 6] }), {
      cpuSteal: 0.2,
    }),
    says: "warning",
  },
  {
    finding: "cpu.starved",
    when: "when the host takes time without harm",
    observation: withNode(WELL, { cpuSteal: 0.7 }),
    says: "info",
  },
  { finding: "cpu.starved", when: "from elsewhere", observation: WELL, says: "missing" },
  {
    finding: "mem.oom",
    when: "after it was ended",
    observation: justStarted(withNode(WELL, { cgroup: { ...cgroup, oomKills: 2 } })),
    says: "critical",
    subject: "a",
  },
  {
    finding: "mem.oom",
    when: "days after a kill",
    observation: withNode(WELL, { cgroup: { ...cgroup, oomKills: 2 } }),
    says: "info",
  },
  {
    finding: "mem.oom",
    when: "near its limit",
    observation: withNode(WELL, { cgroup: { ...cgroup, memoryMax: cgroup.memoryBytes * 1.05 } }),
    says: "warning",
  },
  { finding: "mem.oom", when: "from elsewhere", observation: WELL, says: "missing" },
  { finding: "client.stuck", when: "when one packet was lost", observation: stuck(1), says: "fine" },
  { finding: "client.stuck", when: "when c is gone", observation: stuck(8), says: "warning", subject: "c" },
  { finding: "client.stuck", when: "from elsewhere", observation: WELL, says: "missing" },
  { finding: "events.flood", when: "with few events", observation: events(20, 80), says: "fine" },
  { finding: "events.flood", when: "with many", observation: events(800, 80), says: "warning" },
  { finding: "events.flood", when: "without an API server", observation: WELL, says: "missing" },
  { finding: "probe.kills", when: "with /livez", observation: container(9, "/livez"), says: "fine" },
  {
    finding: "probe.kills",
    when: "with /health",
    observation: justStarted(container(9, "/health?serializable=true")),
    says: "critical",
  },
  {
    finding: "probe.kills",
    when: "days after the last restart",
    observation: container(9, "/health"),
    says: "info",
  },
  { finding: "probe.kills", when: "from elsewhere", observation: WELL, says: "missing" },
];

const withGrants = (grants: number, bytes: number, says: FindingCase["says"]): FindingCase => ({
  finding: "writes.flood",
  when: `with ${grants} lease grants among 18,000 writes of ${bytes} bytes`,
  observation: withMetrics(WELL, "b", {
    etcd_server_proposals_applied_total: [0, 18_000],
    etcd_disk_wal_write_bytes_total: [0, bytes],
    etcd_debugging_lease_granted_total: [0, grants],
  }),
  says,
});
const leased = [withGrants(6000, 2e6, "fine"), withGrants(600, 2e6, "info"), withGrants(6000, 60e6, "info")];

testFindings([...common, ...counted, ...leased, ...AROUND]);

function justStarted(observation: Observation): Observation {
  return withMetrics(observation, "a", {
    process_start_time_seconds: Date.parse(observation.takenAt) / 1000 - 20,
  });
}
