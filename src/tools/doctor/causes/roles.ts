// What each finding is about, which effect it observes, and which effects it can cause. This file is only data:
// chains.ts decides what holds in one observation. A finding without a role is a risk, which explains nothing.

import type { FindingId } from "../../host/finding-ids.ts";
import type { Causality, Effect } from "../model/finding.ts";
import type { Part } from "../model/symptom.ts";

export type Role = Causality & {
  /** An occurrence has the first role that lists its id and accepts its severity. */
  readonly ids: readonly FindingId[];
  readonly onlyCritical?: true;
  /**
   * "load": clients ask for too much, which is a fault only while something is slow. "resource": a measured time.
   * "sign": it shows that something is wrong, but not why, so it explains no other finding.
   */
  readonly kind?: "load" | "resource" | "sign";
  /** The later findings that say nothing new beside it, because its summary and its repair include them. */
  readonly covers?: readonly FindingId[];
  /** The finding of which it warns. The warning is void once that has come true. */
  readonly warnsOf?: FindingId;
};

/** While one of these is critical, no client can write. The effect is what its causes have in common. */
export const STOPS_WRITES: Readonly<Partial<Record<FindingId, Effect>>> = {
  "db.nospace": "full",
  "db.alarm-stale": "full",
  "eks.db-read-only": "full",
  "quorum.lost": "no quorum",
  "data.corrupt-alarm": "corruption",
};

/** The findings about a machine's own programs, files and paths to others, whose subject does not name that machine. */
// biome-ignore format: a list
export const OF_ONE_MACHINE: readonly FindingId[] = [
  "request.fails", "request.slow", "api.kubeconfig", "api.name-lookup", "api.address", "api.down", "api.authorization",
  "apiserver.etcd-path", "net.client-path", "tls.client-cert",
];

/** The effects that stay on one member. All others concern the whole cluster. */
export const OF_ONE_MEMBER: readonly Effect[] = ["down", "cut off", "behind", "slow", "busy", "slow disk"];

/** What an effect causes in turn. */
export const LEADS_TO: Readonly<Partial<Record<Effect, readonly Effect[]>>> = {
  down: ["cut off"],
  "cut off": ["behind"],
  behind: ["absent"],
  absent: ["slow", "no quorum", "no spare", "etcd outage"],
  slow: ["unreliable", "API errors"],
  unreliable: ["rejections"],
  "etcd outage": ["API errors", "API outage"],
  full: ["rejections", "API errors"],
};

const IN_ETCD: readonly Part[] = ["waiting", "apply", "cpu"];
const IN_API: readonly Part[] = ["queue", "apiserver", "etcd"];

// biome-ignore format: a table
export const ROLES: readonly Role[] = [
  { stage: "host", ids: ["disk.read-only", "disk.full", "disk.inodes", "journal.full", "mem.oom", "mem.out", "fd.limit"], onlyCritical: true, causes: ["down", "full"] },
  { stage: "host", ids: ["process.down", "process.limit"], onlyCritical: true, causes: ["down", "API outage", "full"] },
  { stage: "host", ids: ["config.differs"], onlyCritical: true },
  { stage: "host", ids: ["member.cluster-id", "member.advertise", "member.peer-url", "probe.kills", "journal.refused", "journal.unreachable", "journal.no-standby"], causes: ["down"] },
  { stage: "host", ids: ["tls.ca-not-loaded", "tls.ca-expiring", "tls.expired", "tls.untrusted", "tls.san"], onlyCritical: true, causes: ["down", "certificate"] },
  { stage: "host", ids: ["tls.ca-not-loaded", "tls.ca-expiring", "tls.expired", "tls.untrusted", "tls.san"], causes: ["cut off"] },
  { stage: "host", ids: ["member.cannot-start", "disk.lock", "net.address-taken", "net.port", "net.dns", "tls.peer"], causes: ["down"] },
  { stage: "host", ids: ["net.mtu", "net.loss"], onlyCritical: true, shows: "behind", causes: ["down"], delays: ["network"] },
  { stage: "host", ids: ["net.asymmetric", "net.partition"], shows: "cut off", causes: ["down"], covers: ["net.link-down"] },
  { stage: "host", ids: ["net.peer-path", "net.client-path", "journal.cut-off"], causes: ["down"] },
  { stage: "host", ids: ["tls.client-cert"], onlyCritical: true, causes: ["down", "certificate"] },

  { stage: "data", ids: ["data.directory-lost", "data.values-lost", "journal.lost-rows", "member.wiped", "data.wal-broken", "data.no-snapshot-db"], causes: ["down", "corruption"] },
  { stage: "data", ids: ["data.emptied"], causes: ["missing objects"] },
  { stage: "data", ids: ["data.corrupt-alarm", "data.hash-differs", "data.damaged"], causes: ["corruption", "unreliable"] },
  { stage: "data", ids: ["data.revision-fell"], causes: ["future revision"] },
  { stage: "data", ids: ["db.nospace", "db.alarm-stale", "db.prefix-quota", "eks.db-read-only"], causes: ["full"], covers: ["db.quota-default"] },

  { stage: "membership", ids: ["member.removed-runs", "member.unstarted"], causes: ["absent", "change refused"] },
  { stage: "membership", ids: ["net.link-down"], shows: "cut off", causes: ["down"] },
  { stage: "membership", ids: ["quorum.lost"], shows: "no quorum", causes: ["no leader", "etcd outage", "unreliable"], covers: ["member.down", "quorum.not-serving"] },
  { stage: "membership", ids: ["quorum.not-serving"], shows: "down", causes: ["no leader", "absent"], covers: ["member.down"] },
  { stage: "membership", ids: ["learner.behind", "learner.left"], causes: ["learner", "API outage"] },
  { stage: "membership", ids: ["member.down", "journal.absent"], shows: "down", causes: ["absent", "change refused"] },

  { stage: "etcd", ids: ["log.repeated-error"], causes: ["cut off"] },
  { stage: "etcd", ids: ["snapshot.loop", "journal.lagging"], shows: "behind", causes: ["down"] },
  { stage: "etcd", ids: ["client.stuck", "member.change-refused"], causes: ["etcd outage"] },

  { stage: "apiserver", ids: ["eks.status", "eks.health", "eks.aws-event", "eks.update-running", "eks.after-update", "eks.unreachable"], causes: ["API outage"] },
  { stage: "apiserver", ids: ["apiserver.etcd-path"], onlyCritical: true, causes: ["API outage", "API errors"] },
  { stage: "apiserver", ids: ["api.decode", "api.conversion", "api.cache-wrong"], causes: ["unreadable objects", "API errors"] },
  { stage: "apiserver", ids: ["api.webhook-dead"], causes: ["webhook", "API errors"], delays: ["admission"] },
  { stage: "apiserver", ids: ["api.address"], onlyCritical: true, causes: ["API outage", "address"], delays: ["address"] },
  { stage: "apiserver", ids: ["api.name-lookup"], onlyCritical: true, causes: ["lookup", "API outage"], delays: ["lookup"] },
  { stage: "apiserver", ids: ["process.waits"], kind: "sign", shows: "API outage", causes: ["certificate"] },
  { stage: "apiserver", ids: ["api.etcd-unready"], kind: "sign", shows: "API errors", causes: ["API outage", "certificate"] },
  { stage: "apiserver", ids: ["api.down"], kind: "sign", shows: "API outage", causes: ["certificate"] },

  { stage: "client", ids: ["api.kubeconfig"], onlyCritical: true, causes: ["kubeconfig", "lookup", "address", "authentication", "authorization"], delays: ["kubeconfig"] },
  { stage: "client", ids: ["api.authentication"], onlyCritical: true, causes: ["authentication", "API errors"], delays: ["authentication"] },
  { stage: "client", ids: ["api.authorization"], causes: ["authorization"] },
  { stage: "client", ids: ["client.rejected"] },
  { stage: "request", ids: ["request.fails", "request.finalizers"] },

  { stage: "slowness", ids: ["request.slow"] },
  { stage: "slowness", ids: ["api.list-flood", "api.write-flood"], kind: "load", causes: ["slow", "busy"], delays: [...IN_API, ...IN_ETCD] },
  { stage: "slowness", ids: ["api.list-heavy"], kind: "load", causes: ["slow"], delays: IN_API },
  { stage: "slowness", ids: ["events.flood", "writes.flood"], kind: "load", causes: ["slow", "busy"], delays: [...IN_ETCD, "fsync"] },
  { stage: "slowness", ids: ["read.big", "lease.storm"], kind: "load", causes: ["slow", "busy"], delays: IN_ETCD },
  { stage: "slowness", ids: ["auth.tokens"], kind: "load", causes: ["slow", "busy"], delays: ["cpu"] },
  { stage: "slowness", ids: ["watch.many"], kind: "load", causes: ["slow", "busy"], delays: ["apply", "cpu"] },
  { stage: "slowness", ids: ["db.defrag-running"], kind: "resource", causes: ["slow"], delays: ["waiting", "apply"] },
  { stage: "slowness", ids: ["disk.fsync-stall", "disk.fsync-slow", "journal.slow"], kind: "resource", shows: "slow disk", causes: ["slow"], delays: ["fsync"], covers: ["disk.fsync-stall", "disk.fsync-slow"] },
  { stage: "slowness", ids: ["net.mtu", "net.loss", "net.rtt"], kind: "resource", causes: ["slow"], delays: ["network"] },
  { stage: "slowness", ids: ["cpu.starved"], kind: "resource", shows: "busy", causes: ["slow", "slow disk"], delays: ["cpu"] },
  { stage: "slowness", ids: ["disk.cold-reads", "db.compaction-slow"], kind: "resource", causes: ["slow"], delays: ["apply"] },
  { stage: "slowness", ids: ["disk.commit-slow"], kind: "resource", shows: "slow", causes: ["unreliable", "API errors"], delays: ["apply"] },
  { stage: "slowness", ids: ["process.limit"], causes: ["API errors"], delays: ["apiserver", "queue"] },
  { stage: "slowness", ids: ["api.webhook-slow"], causes: ["API errors"], delays: ["admission"] },
  { stage: "slowness", ids: ["api.name-lookup"], delays: ["lookup"] },
  { stage: "slowness", ids: ["api.address"], delays: ["address"] },
  { stage: "slowness", ids: ["api.authentication"], delays: ["authentication"] },
  { stage: "slowness", ids: ["load.shedding"], shows: "slow", causes: ["queue", "unreliable"] },
  { stage: "slowness", ids: ["api.rejecting", "eks.throttled"], causes: ["queue", "API errors"], delays: ["queue"] },
  { stage: "slowness", ids: ["api.slow"], causes: ["API errors"], delays: ["apiserver"] },
  { stage: "slowness", ids: ["watch.slow", "eks.seats", "eks.webhook-slow"], causes: ["API errors"] },
  { stage: "slowness", ids: ["member.degraded"], kind: "sign", shows: "slow" },
  { stage: "slowness", ids: ["net.timeouts", "leader.flapping", "load.apply-lag", "load.apply-slow", "load.heartbeat-late", "read.index-slow", "load.proposals-failed", "load.grpc-errors"], kind: "sign", shows: "unreliable" },
  { stage: "slowness", ids: ["api.storage-slow"], kind: "sign", shows: "API errors", delays: ["etcd"] },
  { stage: "slowness", ids: ["eks.log-storage", "api.unready", "api.errors", "eks.errors", "eks.latency", "eks.log-clients", "eks.metric-gap"], kind: "sign", shows: "API errors" },

  { stage: "risk", ids: ["mem.quota", "db.fragmented", "db.compaction-missing"] },
  { stage: "risk", ids: ["db.quota", "db.full-soon"], warnsOf: "db.nospace" },
  { stage: "risk", ids: ["eks.db-size"], warnsOf: "eks.db-read-only" },
  { stage: "risk", ids: ["db.quota-default"] },
  { stage: "risk", ids: ["quorum.no-spare"], shows: "no spare", warnsOf: "quorum.lost" },
];
