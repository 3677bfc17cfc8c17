// The id of every finding of the doctor, with the traits by which other code treats it. The lab's lessons name them
// too. No code may decide by the spelling of an id.

export type Traits = {
  /**
   * "member": its process or its connections, so that its most frequent error is evidence. "database": what is stored,
   * so that the keys are counted. "request": the user's own.
   */
  readonly about?: "API server" | "database" | "member" | "request";
  /**
   * It is not checked on other kinds of cluster. "Raft": it counts votes, changes the membership, or assumes that the
   * local disk has the only copy.
   */
  readonly onlyOn?: "EKS" | "PostgreSQL" | "Raft";
  /** It counts members, so every one of them must have been asked. */
  readonly needsSurvey?: true;
};

// biome-ignore format: a table
const GROUPS = [
  { about: "API server", ids: [
    "api.address", "api.authentication", "api.authorization", "api.cache-wrong", "api.conversion", "api.decode",
    "api.down", "api.errors", "api.etcd-unready", "api.kubeconfig", "api.large-objects", "api.list-flood",
    "api.list-heavy", "api.name-lookup", "api.rejecting", "api.slow", "api.storage", "api.storage-slow",
    "api.unready", "api.webhook-dead", "api.webhook-slow", "api.write-flood",
  ] },
  { about: "API server", onlyOn: "EKS", ids: [
    "eks.after-update", "eks.aws-event", "eks.db-objects", "eks.db-read-only", "eks.db-size", "eks.errors",
    "eks.health", "eks.latency", "eks.log-clients", "eks.log-storage", "eks.metric-gap", "eks.seats", "eks.status",
    "eks.throttled", "eks.unreachable", "eks.update-running", "eks.webhook-slow",
  ] },
  { about: "database", ids: [
    "db.alarm-stale", "db.compaction-missing", "db.compaction-slow", "db.defrag-running", "db.fragmented",
    "db.full-soon", "db.hot-key", "db.nospace", "db.prefix-quota", "db.quota", "db.quota-default", "db.who",
  ] },
  { about: "member", ids: [
    "member.cannot-start", "member.cluster-id", "member.degraded", "member.program-at-risk", "net.address-taken", "net.asymmetric",
    "net.client-path", "net.clock", "net.dns", "net.link-down", "net.loss", "net.mtu", "net.peer-path", "net.port",
    "net.rtt", "net.timeouts", "tls.ca-expiring", "tls.ca-not-loaded", "tls.client-cert", "tls.expired", "tls.open",
    "tls.peer", "tls.san", "tls.untrusted",
  ] },
  { about: "member", needsSurvey: true, ids: [
    "member.advertise",
  ] },
  { about: "member", onlyOn: "Raft", ids: [
    "member.change-refused", "member.even", "member.peer-url", "member.removed-runs", "member.unstarted",
    "member.wiped", "net.partition",
  ] },
  { about: "member", onlyOn: "Raft", needsSurvey: true, ids: [
    "member.down", "quorum.lost", "quorum.no-spare", "quorum.not-serving",
  ] },
  { about: "request", ids: [
    "request.fails", "request.finalizers", "request.slow",
  ] },
  { onlyOn: "PostgreSQL", ids: [
    "journal.absent", "journal.cut-off", "journal.full", "journal.lagging", "journal.lost-rows",
    "journal.no-standby", "journal.not-trimmed", "journal.refused", "journal.repaired", "journal.single-copy",
    "journal.slow", "journal.unreachable",
  ] },
  { onlyOn: "Raft", ids: [
    "disk.kind", "snapshot.loop",
  ] },
  { onlyOn: "Raft", needsSurvey: true, ids: [
    "learner.behind", "learner.left",
  ] },
  { ids: [
    "apiserver.etcd-path", "auth.denied", "auth.tokens", "backup.broken", "backup.none", "backup.old",
    "backup.same-disk", "backup.store", "client.rejected", "client.stuck", "config.differs", "config.etcd-returns",
    "cpu.starved", "data.checks-off", "data.corrupt-alarm", "data.damaged", "data.directory-lost", "data.emptied",
    "data.hash-differs", "data.no-snapshot-db", "data.repaired", "data.revision-fell", "data.unsafe-flags",
    "data.values-lost", "data.wal-broken", "data.writes-dropped", "disk.cold-reads", "disk.commit-slow", "disk.fsync-slow",
    "disk.fsync-stall", "disk.full", "disk.inodes", "disk.lock", "disk.read-only", "disk.wal-growth",
    "events.flood", "fd.limit", "leader.flapping", "lease.storm", "load.apply-lag", "load.apply-slow",
    "load.grpc-errors", "load.heartbeat-late", "load.proposals-failed", "load.shedding", "log.repeated-error",
    "mem.oom", "mem.out", "mem.quota", "probe.kills", "process.down", "process.limit", "process.waits", "read.big",
    "read.index-slow", "req.too-large", "ver.advisory", "ver.downgrade-open", "ver.known-bad", "ver.node-internals",
    "ver.support", "watch.many", "watch.slow", "writes.flood",
  ] },
] as const;

/** `area.name`. Must not change, because tickets and scripts refer to it. */
export type FindingId = (typeof GROUPS)[number]["ids"][number];

export const TRAITS = Object.fromEntries(
  GROUPS.flatMap(({ ids, ...traits }) => ids.map((id): [FindingId, Traits] => [id, traits])),
) as Readonly<Record<FindingId, Traits>>;
