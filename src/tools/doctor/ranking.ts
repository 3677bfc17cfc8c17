// Causes and effects among findings, as data. A finding is listed under its cause, if that was found as well.

import type { Occurrence } from "./finding.ts";

export type Explains = {
  readonly cause: string;
  /** Ids, or `area.*`. */
  readonly effects: readonly string[];
  /** "same": only if both concern the same member, or one of them concerns the whole cluster. */
  readonly where?: "same" | "anywhere";
};

/** Effects of almost any fault, which do not indicate its cause. */
const GENERAL_SYMPTOMS = ["leader.flapping", "load.*", "read.index-slow", "client.rejected"] as const;

/** A symptom that no finding explains is listed after all findings that name a cause. */
export function isGeneralSymptom(id: string): boolean {
  return GENERAL_SYMPTOMS.some((symptom) => matches(symptom, id));
}

/** Below critical, these say that something is close to failing, or fails for somebody else. */
const CAUSES_IF_CRITICAL = new Set(["disk.full", "disk.inodes", "tls.client-cert"]);

/** What has not happened yet explains nothing. */
export function canExplain(id: string, { severity, isForecast }: Occurrence): boolean {
  return isForecast !== true && (severity === "critical" || !CAUSES_IF_CRITICAL.has(id));
}

/** `pattern` is an id, or `area.*`. */
export function matches(pattern: string, id: string): boolean {
  return pattern.endsWith(".*") ? id.startsWith(pattern.slice(0, -1)) : id === pattern;
}

/** Strongest cause first. If several causes explain a finding, the first one in this table is used. */
export const EXPLAINS: readonly Explains[] = [
  // Without their database, replicas show every sign of a sick cluster.
  ...["lost-rows", "refused", "full", "unreachable", "no-standby"].map(
    (name): Explains => ({
      cause: `journal.${name}`,
      effects: [
        "journal.*",
        "data.revision-fell",
        "net.*",
        "api.*",
        "ctrl.*",
        "node.leases",
        ...GENERAL_SYMPTOMS,
      ],
      where: "anywhere",
    }),
  ),
  {
    cause: "member.cannot-start",
    effects: [
      "member.wiped",
      "member.cluster-id",
      "data.wal-broken",
      "data.no-snapshot-db",
      "disk.lock",
      "net.*",
      "probe.kills",
    ],
  },
  {
    cause: "member.cannot-start",
    effects: ["member.down", "quorum.*", "api.*", "ctrl.*", "node.leases", ...GENERAL_SYMPTOMS],
    where: "anywhere",
  },
  {
    cause: "disk.full",
    effects: ["member.down", "quorum.*", "disk.*", "load.*", "leader.flapping", "api.*"],
    where: "anywhere",
  },
  {
    cause: "disk.inodes",
    effects: ["member.down", "quorum.*", "disk.full", "disk.read-only", "api.*"],
    where: "anywhere",
  },
  { cause: "disk.read-only", effects: ["disk.full", "disk.fsync-stall"] },
  { cause: "disk.read-only", effects: ["member.down", "quorum.*"], where: "anywhere" },
  { cause: "disk.lock", effects: ["member.down", "quorum.*"], where: "anywhere" },
  {
    // An expired certificate breaks all connections at once.
    cause: "tls.expired",
    effects: [
      "member.down",
      "quorum.*",
      "net.*",
      "leader.*",
      "tls.client-cert",
      "tls.ca-not-loaded",
      "tls.peer",
      "apiserver.etcd-path",
      "api.*",
      "ctrl.*",
      "node.leases",
    ],
    where: "anywhere",
  },
  {
    cause: "tls.ca-not-loaded",
    effects: [
      "tls.client-cert",
      "tls.peer",
      "apiserver.etcd-path",
      "member.down",
      "quorum.*",
      "net.*",
      "api.*",
    ],
    where: "anywhere",
  },
  { cause: "tls.client-cert", effects: ["member.down", "quorum.*", "api.*", "ctrl.*"], where: "anywhere" },
  {
    // A member whose certificate is rejected is isolated, although its process runs.
    cause: "tls.untrusted",
    effects: ["member.down", "quorum.*", "net.*", "leader.*", "api.*", "tls.peer", "apiserver.etcd-path"],
    where: "anywhere",
  },
  { cause: "tls.san", effects: ["member.down", "quorum.no-spare", "net.*"], where: "same" },
  {
    cause: "tls.peer",
    effects: ["member.down", "quorum.*", "net.*", "api.*", ...GENERAL_SYMPTOMS],
    where: "anywhere",
  },
  {
    cause: "member.peer-url",
    effects: ["member.down", "quorum.*", "net.*", "api.*", ...GENERAL_SYMPTOMS],
    where: "anywhere",
  },
  { cause: "apiserver.etcd-path", effects: ["api.*", "ctrl.*", "node.leases"], where: "anywhere" },
  {
    cause: "data.corrupt-alarm",
    effects: ["data.hash-differs", "member.down", "quorum.no-spare", "api.*", "ctrl.*"],
    where: "anywhere",
  },
  { cause: "data.revision-fell", effects: ["ctrl.*", "node.leases"], where: "anywhere" },
  { cause: "data.wal-broken", effects: ["member.down", "quorum.no-spare"], where: "anywhere" },
  { cause: "data.no-snapshot-db", effects: ["member.down", "quorum.no-spare"], where: "anywhere" },
  {
    // The alarm comes first, because it blocks writes. The reasons for the growth are listed under it.
    cause: "db.nospace",
    effects: ["db.*", "load.*", "api.*", "ctrl.*", "node.leases"],
    where: "anywhere",
  },
  { cause: "db.alarm-stale", effects: ["load.*", "api.*", "ctrl.*", "node.leases"], where: "anywhere" },
  // The reason why a member does not run ranks above the fact that it does not.
  ...["net.port", "member.wiped", "net.dns", "mem.oom", "probe.kills"].map(
    (cause): Explains => ({
      cause,
      effects: ["member.down", "quorum.*", ...GENERAL_SYMPTOMS],
      where: "anywhere",
    }),
  ),
  {
    cause: "member.removed-runs",
    effects: ["member.down", "member.even", "member.views-differ", "quorum.no-spare"],
    where: "anywhere",
  },
  {
    cause: "member.unstarted",
    effects: ["member.even", "member.change-refused", "quorum.no-spare", "net.buffer-full"],
    where: "anywhere",
  },
  {
    cause: "member.advertise",
    effects: ["net.client-path", "member.down", "quorum.no-spare"],
    where: "anywhere",
  },
  { cause: "member.cluster-id", effects: ["member.*", "net.*", "quorum.*", "data.*"], where: "anywhere" },
  // Lack of processor time also makes disk and network look slow.
  {
    cause: "cpu.starved",
    effects: ["disk.fsync-slow", "disk.commit-slow", "net.rtt", "api.storage-slow", ...GENERAL_SYMPTOMS],
    where: "anywhere",
  },
  // Many megabytes take long on any disk.
  {
    cause: "writes.flood",
    effects: [
      ...["disk.fsync-slow", "disk.fsync-stall", "disk.commit-slow", "disk.shared", "disk.weak"],
      ...["net.timeouts", "net.buffer-full", "net.clock", "db.full-soon"],
      ...GENERAL_SYMPTOMS,
    ],
    where: "anywhere",
  },
  // Slow flushes delay all later steps of a write.
  { cause: "disk.fsync-stall", effects: ["disk.fsync-slow"] },
  ...["disk.fsync-stall", "disk.fsync-slow"].flatMap((cause): Explains[] => [
    { cause, effects: ["disk.commit-slow", "disk.shared", "disk.weak"] },
    {
      cause,
      effects: ["leader.flapping", "load.*", "read.index-slow", "api.storage-slow", "ctrl.*", "node.leases"],
      where: "anywhere",
    },
  ]),
  {
    cause: "db.retention-zero",
    effects: ["db.compaction-missing", "db.quota", "db.full-soon"],
    where: "anywhere",
  },
  { cause: "db.compaction-missing", effects: ["db.quota", "db.full-soon"], where: "anywhere" },
  {
    cause: "db.quota",
    effects: ["db.full-soon", "db.who", "db.hot-key", "db.quota-default"],
    where: "anywhere",
  },
  { cause: "db.full-soon", effects: ["db.who", "db.hot-key"], where: "anywhere" },
  {
    cause: "journal.slow",
    effects: ["net.rtt", "net.timeouts", "api.storage-slow", ...GENERAL_SYMPTOMS],
    where: "anywhere",
  },
  // Good disks with a long queue: the clients write too much. Members that are busy with it miss heartbeats.
  {
    cause: "load.proposals-pending",
    effects: ["disk.commit-slow", "net.timeouts", "net.buffer-full", "net.clock", ...GENERAL_SYMPTOMS],
    where: "anywhere",
  },
  // If flushes are fast but commits are slow, the cause is the size or the fragmentation of the database.
  { cause: "db.fragmented", effects: ["disk.commit-slow", "db.quota", "db.size-differs"], where: "anywhere" },
  { cause: "disk.commit-slow", effects: ["load.apply-slow", "load.grpc-slow"] },
  {
    cause: "net.partition",
    effects: ["quorum.*", "net.*", "member.views-differ", "snapshot.loop", "api.*", ...GENERAL_SYMPTOMS],
    where: "anywhere",
  },
  {
    cause: "net.peer-path",
    effects: ["member.down", "quorum.*", "api.*", ...GENERAL_SYMPTOMS],
    where: "anywhere",
  },
  {
    cause: "journal.cut-off",
    effects: ["journal.lagging", "net.*", "api.*", ...GENERAL_SYMPTOMS],
    where: "anywhere",
  },
  {
    cause: "journal.absent",
    effects: ["net.link-down", "net.buffer-full", "client.stuck", "api.*", ...GENERAL_SYMPTOMS],
    where: "anywhere",
  },
  { cause: "net.client-path", effects: ["member.down", "quorum.*"] },
  {
    cause: "quorum.lost",
    effects: [
      "member.down",
      "quorum.no-spare",
      "api.*",
      "ctrl.*",
      "node.leases",
      "net.*",
      ...GENERAL_SYMPTOMS,
    ],
    where: "anywhere",
  },
  {
    cause: "member.down",
    effects: [
      "quorum.no-spare",
      "net.link-down",
      "net.buffer-full",
      "member.change-refused",
      "client.stuck",
      ...GENERAL_SYMPTOMS,
    ],
    where: "anywhere",
  },
  // One client with too many requests slows down the whole cluster.
  ...["lease.storm", "events.flood", "read.big"].map(
    (cause): Explains => ({
      cause,
      effects: ["db.hot-key", "mem.oom", "watch.slow", "api.storage-slow", ...GENERAL_SYMPTOMS],
      where: "anywhere",
    }),
  ),
  {
    cause: "events.flood",
    effects: ["db.quota", "db.full-soon", "db.who", "db.compaction-missing"],
    where: "anywhere",
  },
  { cause: "net.asymmetric", effects: ["net.*", "snapshot.loop", ...GENERAL_SYMPTOMS], where: "anywhere" },
  { cause: "net.mtu", effects: ["net.*", "snapshot.loop", ...GENERAL_SYMPTOMS], where: "anywhere" },
  {
    cause: "net.link-down",
    effects: ["net.buffer-full", "snapshot.loop", ...GENERAL_SYMPTOMS],
    where: "anywhere",
  },
  {
    cause: "net.rtt",
    effects: ["net.timeouts", "net.buffer-full", "snapshot.loop", ...GENERAL_SYMPTOMS],
    where: "anywhere",
  },
  { cause: "net.timeouts", effects: [...GENERAL_SYMPTOMS], where: "anywhere" },
  {
    cause: "snapshot.loop",
    effects: ["learner.behind", "net.buffer-full", ...GENERAL_SYMPTOMS],
    where: "anywhere",
  },
  { cause: "learner.behind", effects: ["learner.left"], where: "same" },
  { cause: "learner.left", effects: ["member.even", "quorum.no-spare"], where: "anywhere" },
  { cause: "load.heartbeat-late", effects: ["leader.flapping", "load.proposals-failed"], where: "anywhere" },
  { cause: "leader.flapping", effects: ["load.*", "read.index-slow"], where: "anywhere" },
  { cause: "load.apply-lag", effects: ["load.*"], where: "same" },
  {
    cause: "load.shedding",
    effects: ["load.grpc-errors", "load.grpc-slow", "load.proposals-pending"],
    where: "same",
  },
  // On EKS, reports and actions of AWS rank above their visible effects.
  { cause: "eks.status", effects: ["eks.*", "api.*"], where: "anywhere" },
  {
    cause: "eks.db-read-only",
    effects: ["eks.db-size", "eks.db-objects", "eks.errors", "api.*", "ctrl.*"],
    where: "anywhere",
  },
  {
    cause: "eks.health",
    effects: ["eks.update-failed", "eks.platform-behind", "eks.metric-gap"],
    where: "anywhere",
  },
  ...["eks.update-running", "eks.aws-event"].map(
    (cause): Explains => ({
      cause,
      effects: [
        "eks.replicas-differ",
        "eks.after-update",
        "eks.errors",
        "eks.latency",
        "eks.metric-gap",
        "eks.scheduler",
        "eks.unreachable",
        "api.*",
      ],
      where: "anywhere",
    }),
  ),
  { cause: "eks.after-update", effects: ["eks.errors", "eks.latency", "eks.scheduler"], where: "anywhere" },
  { cause: "eks.db-size", effects: ["eks.db-objects"], where: "anywhere" },
  { cause: "eks.unreachable", effects: ["api.*", "ctrl.*", "node.leases"], where: "anywhere" },
  { cause: "eks.replicas-differ", effects: ["api.unready", "api.etcd-unready"], where: "anywhere" },
  { cause: "eks.log-storage", effects: ["eks.errors", "eks.latency", "api.*"], where: "anywhere" },
  {
    cause: "eks.webhook-slow",
    effects: ["eks.latency", "eks.errors", "eks.webhook-rejects", "eks.scheduler"],
    where: "anywhere",
  },
  { cause: "eks.webhook-rejects", effects: ["eks.errors", "eks.scheduler"], where: "anywhere" },
  {
    cause: "eks.seats",
    effects: [
      "eks.throttled",
      "eks.latency",
      "eks.errors",
      "eks.scheduler",
      "eks.log-clients",
      "api.rejecting",
      "api.saturated",
      "api.slow",
      "api.terminated",
    ],
    where: "anywhere",
  },
  {
    cause: "eks.throttled",
    effects: ["eks.latency", "eks.scheduler", "eks.log-clients"],
    where: "anywhere",
  },
  { cause: "eks.latency", effects: ["eks.log-clients"], where: "anywhere" },
  // The Kubernetes API server only shows the effects of a slow etcd.
  ...[
    "disk.fsync-stall",
    "disk.fsync-slow",
    "disk.commit-slow",
    "net.rtt",
    "leader.flapping",
    "load.apply-slow",
  ].map((cause): Explains => ({ cause, effects: ["api.storage-slow", "api.cache-cold"], where: "anywhere" })),
  { cause: "api.down", effects: ["api.*", "ctrl.*", "node.leases"], where: "anywhere" },
  {
    cause: "api.etcd-unready",
    effects: ["api.*", "ctrl.*", "node.leases", "eks.errors", "eks.latency"],
    where: "anywhere",
  },
  {
    cause: "api.storage-slow",
    effects: [
      "api.cache-cold",
      "api.errors",
      "api.rejecting",
      "api.saturated",
      "api.terminated",
      "api.unready",
      "api.watchers-cut",
      "ctrl.*",
      "node.leases",
      "eks.errors",
      "eks.latency",
    ],
    where: "anywhere",
  },
  {
    cause: "api.webhook-dead",
    effects: [
      "api.webhook-slow",
      "api.slow",
      "api.errors",
      "api.saturated",
      "api.terminated",
      "ctrl.backlog",
      "eks.webhook-rejects",
      "eks.webhook-slow",
    ],
    where: "anywhere",
  },
  {
    cause: "api.webhook-slow",
    effects: [
      "api.slow",
      "api.errors",
      "api.saturated",
      "api.rejecting",
      "api.terminated",
      "ctrl.backlog",
      "eks.webhook-slow",
    ],
    where: "anywhere",
  },
  {
    cause: "api.list-heavy",
    effects: ["api.slow", "api.saturated", "api.rejecting", "api.terminated", "api.watchers-cut"],
    where: "anywhere",
  },
  {
    cause: "api.rejecting",
    effects: ["api.saturated", "api.terminated", "api.slow", "ctrl.*", "node.leases"],
    where: "anywhere",
  },
  { cause: "api.saturated", effects: ["api.terminated", "api.slow", "ctrl.backlog"], where: "anywhere" },
  { cause: "api.slow", effects: ["eks.latency"], where: "anywhere" },
  { cause: "api.errors", effects: ["eks.errors"], where: "anywhere" },
  { cause: "api.restarts", effects: ["api.cache-cold", "api.uneven", "api.unready"], where: "anywhere" },
  { cause: "api.aggregated", effects: ["api.errors"], where: "anywhere" },
];

/** These have the same causes as their counterparts under Raft. */
const COUNTERPARTS: Readonly<Record<string, string>> = {
  "journal.absent": "member.down",
  "journal.cut-off": "net.partition",
  "journal.lagging": "load.apply-lag",
};

export function explains(cause: string, effect: string): Explains | undefined {
  if (cause === effect) return undefined;
  return EXPLAINS.find(
    (rule) =>
      rule.cause === cause &&
      rule.effects.some(
        (pattern) => matches(pattern, effect) || matches(pattern, COUNTERPARTS[effect] ?? ""),
      ),
  );
}
