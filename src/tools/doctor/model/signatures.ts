// The log signatures of etcd 3.2 to 3.7, Cairn, k3s, RKE2, the API server and its clients. One table serves live and
// saved logs. A signature must never advise a change of data or membership, because a log does not show the other members.
import type { FindingId } from "../../host/finding-ids.ts";

export type Signature = {
  /** Absent for the causes that slow-requests.ts derives from many lines. */
  readonly texts?: RegExp;
  /** Its first group that matches names the peer, webhook or API concerned. */
  readonly detail?: RegExp;
  /** Also matches lines of Kubernetes that do not mention etcd, where "no such host" is about something else. */
  readonly isKubernetes?: boolean;
  /** Normal while members start and find each other. */
  readonly isStartNoise?: boolean;
  /** Also matched in the error of a refused connection or login, of which nothing else is trusted. */
  readonly explainsRefusal?: boolean;
  /** An error of the file system. It says nothing about the member's data if it names only other files. */
  readonly isAboutFile?: boolean;
  /** How a saved log is reported. Absent if only the findings' own checks use the signature. */
  readonly report?: Report;
};

export type Report = {
  readonly finding: FindingId;
  readonly severity: "critical" | "warning";
  /** Follows "the log of NAME shows ". */
  readonly shows: string;
  readonly next: string;
  /** With fewer lines than this, the signature is reported only if the log shows nothing else. */
  readonly countMin?: number;
  /** Healthy members log it too, so it is never reported with fewer than `countMin` lines. */
  readonly isRoutine?: boolean;
  /** Signatures that are a better explanation of these lines. */
  readonly unless?: readonly string[];
};

type Limits = Pick<Report, "countMin" | "isRoutine" | "unless">;

function reportAs(severity: Report["severity"]) {
  return (finding: FindingId, shows: string, next: string, limits?: Limits): Report => ({
    finding,
    severity,
    shows,
    next,
    ...limits,
  });
}
const critical = reportAs("critical");
const warning = reportAs("warning");

const REPEATED = { countMin: 3 };
const SLOW_ETCD = ["fsync-slow", "apply-slow", "heartbeat-late", "read-index-slow", "sql-slow"];
/** While etcd fails, so does everything that depends on the API server. */
const BAD_ETCD = [
  ...SLOW_ETCD,
  "no-leader",
  "space-exceeded",
  "client-unserved",
  "client-timeout",
  "leader-changed",
];
const PEER = /(?:dial tcp |->)([\w.[\]:-]{1,100}:\d+)|peer(?:-id":"| )([0-9a-f]{12,16})/;

const DISK = "see what else uses the disk and the CPU (iostat -x 1 5), and give etcd a fast disk of its own.";
const PEER_PORT = "check that the peer runs, and that its peer port is open in both directions.";
const ETCD_LOG =
  "get etcd's own log of the same minutes, and give both to --from. The usual cause is a slow disk.";
const PAGES =
  "make that client read in pages (`limit`) or use a watch, and delete objects that are not needed.";
const RENEW = "check the clock, then renew the certificate and restart what uses it.";
const DEVICE = "read the kernel's messages (dmesg), and check how the volume is mounted.";
export const HARDWARE =
  "look for disk and memory errors (dmesg -T, smartctl -a, edac-util), and replace what is failing.";
const SLOW_READ_INDEX = warning(
  "read.index-slow",
  "that reads wait for the leader, because of a slow disk or network",
  "check the leader's disk, and the round trip between the members.",
);
const KEEP = "keep every data directory, and do not disarm the alarm yet.";

/** The ids are stored by `collect`. Of several signatures for one finding, the first is reported. */
export const SIGNATURES: Readonly<Record<string, Signature>> = {
  // Membership and elections
  "cluster-id-mismatch": {
    texts: /cluster ID mismatch/,
    report: critical(
      "member.cluster-id",
      "a cluster ID mismatch between members",
      "keep every data directory: the log does not tell which cluster has your data.",
    ),
  },
  "member-removed": {
    texts: /remote peer because it was removed|this member must be removed|permanently removed/,
  },
  "member-wiped": { texts: /is out of range \[lastIndex|tocommit\(\d+\) is out|already been bootstrapped/ },
  "address-changed": {
    texts: /server is (a )?not a member of the etcd cluster/,
    report: critical(
      "member.peer-url",
      "that the member list has another address or name for this server",
      "give the machine its previous IP address and host name again.",
    ),
  },
  "change-refused": {
    texts: /not enough started members|rejecting member (add|remove)|etcdserver: unhealthy cluster/,
    report: warning(
      "member.change-refused",
      "a refused membership change: another member is down or has not started",
      "start that member or remove it, then repeat the change.",
    ),
  },
  "learner-behind": {
    texts: /can only promote a learner member which is in sync|learner is not ready|too many learner members/,
    report: warning("learner.behind", "a learner that has not caught up with the leader", PEER_PORT, {
      ...REPEATED,
      isRoutine: true,
    }),
  },
  "learner-asked": {
    texts: /rpc not supported for learner/,
    report: warning(
      "learner.left",
      "a member that is still a learner, and so serves no clients",
      "wait until it has caught up, then promote it.",
    ),
  },
  "no-leader": {
    texts:
      /etcdserver: no leader|RAFT NO LEADER|[; ]no leader at term|false; no leader|failed to publish local member|publish error: /,
    isStartNoise: true,
    report: critical(
      "quorum.lost",
      "that the member has no leader: it cannot reach a majority",
      "start the other members, and check the network path to their peer ports.",
      { ...REPEATED, unless: ["leader-elected", "fsync-slow"] },
    ),
  },
  "election-started": {
    texts: /is starting a new election/,
    isStartNoise: true,
    report: critical(
      "quorum.lost",
      "elections without a winner: the member cannot reach a majority",
      "start the other members, and check the network path to their peer ports.",
      { ...REPEATED, isRoutine: true, unless: ["leader-elected", "fsync-slow"] },
    ),
  },
  "leader-elected": {
    texts: /elected leader |changed leader from /,
    isStartNoise: true,
    report: warning("leader.flapping", "that the leader changes often", DISK, {
      countMin: 4,
      isRoutine: true,
    }),
  },
  "leader-changed": {
    texts:
      /etcdserver: leader changed|due to previous leader failure|since quorum is not active| lost leader [0-9a-f]/,
    isStartNoise: true,
    report: warning(
      "leader.flapping",
      "that etcd lost its leader, usually because of a slow disk or network",
      DISK,
      { countMin: 2 },
    ),
  },

  // Disk
  "fsync-slow": {
    texts: /slow fdatasync|sync duration of /,
    detail: /(?:took[\\": ]{1,8}|duration of )(\d[\w.]{0,20})/,
    report: warning("disk.fsync-stall", "a slow disk: an fsync took more than a second", DISK),
  },
  "disk-full": {
    texts: /no space left|disk quota exceeded|ENOSPC|database or disk is full/,
    isAboutFile: true,
    report: critical(
      "disk.full",
      "that the disk is full",
      "free space on the volume, but delete nothing in the data directory.",
    ),
  },
  "snapshot-no-space": { texts: /(incoming database|to install a) snapshot.{0,400}(no space left|ENOSPC)/ },
  "disk-read-only": {
    texts: /read-only file system|EROFS/,
    isAboutFile: true,
    report: critical("disk.read-only", "that the disk is read-only", DEVICE),
  },
  "disk-error": {
    texts: /input\/output error|\bEIO\b/,
    isAboutFile: true,
    report: critical("disk.read-only", "that the disk fails reads or writes", DEVICE),
  },
  "database-locked": {
    texts: /locked by another|already locked|resource temporarily unavailable/,
    isAboutFile: true,
  },
  "directory-denied": {
    texts: /(open|mkdir|access|scandir) [^"]{0,1000}permission denied|EACCES/,
    isAboutFile: true,
  },

  // Database
  "space-exceeded": {
    texts: /database space exceeded|alarm[\\": ]{1,8}NOSPACE|ALARM NOSPACE|exceeds backend quota/,
    report: critical(
      "db.nospace",
      "that the database has reached its quota",
      "compact, defragment one member at a time, then run etcdctl alarm disarm.",
    ),
  },
  "request-too-large": {
    texts: /request is too large|message larger than max|Request entity too large/,
    isKubernetes: true,
    report: warning(
      "req.too-large",
      "a request or response that is too large",
      "make the object smaller, or raise --max-request-bytes on all members.",
    ),
  },
  "revision-compacted": {
    texts: /required revision has been compacted/,
    report: warning(
      "watch.slow",
      "clients that ask for a revision that was compacted",
      "let those clients list again. If it repeats, keep a longer history.",
      { unless: [...BAD_ETCD, "slow-storage"] },
    ),
  },
  "revision-ahead": {
    texts: /required revision is a future revision|Too large resource version/,
    isKubernetes: true,
    report: warning(
      "data.revision-fell",
      "clients that ask for a revision that the server has not reached, as after a restore",
      "if a snapshot was restored, run the doctor on a member's node. Otherwise restart those clients.",
      { unless: BAD_ETCD },
    ),
  },

  // Network
  "peer-silent": {
    texts:
      /(peer|prober|stream |rafthttp).{0,1000}(i\/o timeout|no route to host|network is unreachable|connection timed out)/,
    detail: PEER,
    isStartNoise: true,
    report: warning(
      "net.peer-path",
      "that connections to a peer time out: the network drops packets, or its machine is off",
      PEER_PORT,
      { countMin: 2, unless: ["fsync-slow"] },
    ),
  },
  "peer-refused": {
    texts: /(peer|prober|stream |rafthttp).{0,1000}(?<!read: )connection refused/,
    detail: PEER,
    isStartNoise: true,
    report: warning("member.down", "that a peer refuses connections", PEER_PORT, {
      countMin: 2,
    }),
  },
  "peer-unhealthy": {
    texts:
      /prober detected unhealthy status|health check for peer \w+ could not connect|failed to reach the peer ?URL/,
    detail: PEER,
    isStartNoise: true,
    report: warning("net.link-down", "that a peer cannot be reached", PEER_PORT, {
      countMin: 2,
      unless: ["peer-silent", "peer-refused"],
    }),
  },
  "link-lost": {
    texts: /lost (the )?TCP streaming connection with/,
    detail: PEER,
    isStartNoise: true,
    report: warning("net.link-down", "that connections to a peer break", PEER_PORT, {
      countMin: 6,
      unless: ["peer-silent", "peer-refused"],
    }),
  },
  "buffer-full": { texts: /(sending|receiving) buffer is full/ },
  "clock-drift": {
    texts: /prober found high clock drift|the clock difference against peer/,
    detail: /(?:clock-drift[\\": ]{1,8}|too high \[)(\d[\w.]{0,20})/,
    report: warning(
      "net.clock",
      "that the members' clocks differ",
      "synchronize the clocks of all members with NTP.",
    ),
  },
  "no-such-host": { texts: /no such host|ENOTFOUND/ },
  "address-in-use": { texts: /address already in use|EADDRINUSE/ },
  "snapshot-slow": { texts: /snapshotting taking too long to transfer/ },
  "snapshot-failed": {
    texts: /failed to send (database|merged) snapshot|database snapshot .{0,100} failed to be sent/,
    report: warning(
      "snapshot.loop",
      "that a snapshot cannot be sent to a member that is behind",
      "check the network to that member, and its disk.",
      { countMin: 2 },
    ),
  },

  // Slow requests. The first rows are the causes that slow-requests.ts tells apart.
  "slow-large-reads": { report: warning("read.big", "that large range reads slow etcd down", PAGES) },
  "slow-large-writes": {
    isStartNoise: true,
    report: warning(
      "writes.flood",
      "that large writes slow etcd down",
      "find the client that writes these keys, and make it write less.",
    ),
  },
  "slow-defragment": {
    isStartNoise: true,
    report: warning(
      "db.defrag-running",
      "that requests wait for a defragmentation",
      "defragment one member at a time, when the load is low.",
    ),
  },
  "slow-compaction": {
    isStartNoise: true,
    report: warning(
      "db.compaction-slow",
      "that compactions are slow and delay requests",
      "compact more often, defragment, and give etcd a faster disk.",
      { unless: ["fsync-slow"] },
    ),
  },
  "slow-writes": {
    isStartNoise: true,
    report: warning("disk.fsync-slow", "slow writes, which point to a slow disk", DISK, {
      unless: ["fsync-slow", "peer-silent", "peer-refused", "no-leader", "shedding"],
    }),
  },
  "slow-reads": {
    isStartNoise: true,
    report: warning(
      "cpu.starved",
      "that small reads are slow in memory, which points to a lack of CPU",
      "check the member's CPU limit, steal time and swapping, and then its disk.",
      { unless: ["fsync-slow", "heartbeat-late"] },
    ),
  },
  "slow-agreement": {
    isStartNoise: true,
    report: SLOW_READ_INDEX,
  },
  "read-index-slow": {
    texts:
      /waiting for ReadIndex response took too long|timed out waiting for read index|ignored out-of-date read index/,
    isStartNoise: true,
    report: { ...SLOW_READ_INDEX, ...REPEATED },
  },
  "heartbeat-late": {
    texts: /failed to send out heartbeat on time|server is likely overloaded/,
    report: warning(
      "load.heartbeat-late",
      "that the leader's heartbeats are late, because of a slow disk or a lack of CPU",
      DISK,
      { countMin: 2 },
    ),
  },
  "apply-slow": {
    texts: /apply (request|entries) took too long|took too long \(\S+\) to execute/,
    isStartNoise: true,
    report: warning(
      "load.apply-slow",
      "slow requests, most often from a slow disk, otherwise from a lack of CPU",
      DISK,
      { ...REPEATED, unless: ["slow-agreement"] },
    ),
  },
  "apply-behind": {
    texts: /etcdserver: too many requests/,
    report: warning(
      "load.apply-lag",
      "that etcd rejects writes, because it applies them more slowly than they arrive",
      "lower the write rate, and check the members' disks.",
    ),
  },
  shedding: {
    texts: /limit exceeded.{0,200}"flow":/,
    detail: /"client": ?"([^"]+)"/,
    report: warning(
      "load.shedding",
      "that requests were rejected under overload",
      "slow down that client. If its load is normal, check the CPU limit and the disk.",
    ),
  },
  "descriptors-used": {
    texts: /80% of (the )?file descriptor|too many open files|E[MN]FILE/,
    report: critical(
      "fd.limit",
      "that file descriptors run out",
      "raise LimitNOFILE, and find the client that opens the connections.",
    ),
  },
  "memory-short": {
    texts: /cannot allocate memory|out of memory/,
    report: critical(
      "mem.oom",
      "that memory has run out",
      "give the member more memory, and look for large reads.",
    ),
  },

  // Integrity
  "data-differs": {
    texts:
      /found data inconsistency with peers|corrupt cluster|ompaction hash mismatch|alarm[\\": ]{1,8}CORRUPT/,
    report: critical("data.corrupt-alarm", "that the members' data differs", KEEP, {
      unless: ["values-lost"],
    }),
  },
  "values-lost": {
    texts: /damaged values have no sound copy/,
    report: critical(
      "data.values-lost",
      "that damaged values have no sound copy",
      "keep every data directory, and check that all members run and are connected.",
    ),
  },
  "writes-lost": {
    texts: /the cluster has lost writes that/,
    report: critical(
      "data.revision-fell",
      "that the cluster has lost committed writes",
      "keep this member's set-aside directory, and save it with the command in that line.",
    ),
  },
  "damage-found": {
    texts: /found damaged data/,
    report: warning("data.damaged", "that a file is damaged", HARDWARE, {
      unless: ["damage-repaired", "values-lost"],
    }),
  },
  "damage-repaired": {
    texts: /repaired a damaged file|rebuilt this member's data from the leader/,
    report: warning("data.repaired", "that it has repaired damaged data", HARDWARE),
  },
  // Data that is inconsistent although its checksums are right, which the member cannot repair.
  "data-corrupt": {
    texts: /found corrupt data/,
    report: critical("data.corrupt-alarm", "that a member's data is corrupt", KEEP),
  },
  "wal-broken": {
    texts:
      /failed to read WAL, cannot be repaired|failed to open the data directory.{0,1000} is corrupt at offset/,
  },
  "snapshot-database-missing": {
    texts: /recover v3 backend|failed to find \[SNAPSHOT-INDEX\]|of the backend is missing/,
  },

  // Certificates and access
  "certificate-expired": {
    explainsRefusal: true,
    texts: /certificate has expired/,
    report: critical("tls.expired", "a certificate that has expired or is not yet valid", RENEW, {
      unless: ["certificate-early"],
    }),
  },
  "certificate-early": {
    explainsRefusal: true,
    texts: /certificate is not yet valid|current time (\S{1,40} )?is before/,
    report: critical(
      "tls.expired",
      "a certificate that is not yet valid",
      "synchronize the clocks of this machine and of the one that issued the certificate.",
    ),
  },
  "certificate-name": {
    explainsRefusal: true,
    texts:
      /certificate is valid for|doesn't contain any IP SANs|not valid for any names|does not match any of DNSNames/,
    report: critical(
      "tls.san",
      "a certificate that lacks the name or address in use",
      "issue the certificate again with that name, or use a name that it has.",
    ),
  },
  "certificate-authority": {
    explainsRefusal: true,
    texts: /signed by unknown authority/,
    report: critical(
      "tls.untrusted",
      "a certificate from an unknown CA",
      "compare the CA files of both sides with the issuers of their certificates.",
    ),
  },
  "certificate-usage": {
    explainsRefusal: true,
    texts: /incompatible key usage/,
    report: critical(
      "tls.client-cert",
      "a certificate with the wrong key usage",
      "issue the certificate again, for both server and client authentication.",
    ),
  },
  "certificate-refused": {
    explainsRefusal: true,
    texts: /didn't provide a certificate/,
    report: warning("tls.client-cert", "clients without a certificate", "give them a certificate of its CA."),
  },
  // An alert comes from the other side of the connection, so it is about the certificate of the program that logs it.
  "certificate-alert": {
    explainsRefusal: true,
    texts: /(remote error: tls:|alert) ((bad|expired|revoked|unknown|unsupported) certificate|unknown ca\b)/,
    report: warning(
      "tls.client-cert",
      "that the other side of a connection refuses its certificate",
      "read the other side's log for the reason: dates, CA, names or key usage.",
    ),
  },
  "scheme-differs": {
    explainsRefusal: true,
    texts: /does not look like a TLS handshake|HTTP response to HTTPS client|oversized record received/,
    report: warning(
      "client.rejected",
      "that one side of a connection uses TLS and the other does not",
      "make http and https agree in the URLs of both sides.",
    ),
  },
  "token-invalid": {
    explainsRefusal: true,
    texts: /invalid auth token/,
    report: warning(
      "auth.tokens",
      "that clients use expired or unknown tokens",
      "make the clients log in again, and raise --auth-token-ttl or use JWT.",
    ),
  },
  "auth-denied": {
    explainsRefusal: true,
    texts: /etcdserver: (user name is empty|permission denied|authentication failed)/,
    report: warning(
      "auth.denied",
      "that a client has no login, a wrong password or too few permissions",
      "correct that client's login, or its role.",
    ),
  },

  // The API server and its clients
  "slow-webhook": {
    isStartNoise: true,
    report: warning(
      "api.webhook-slow",
      "that requests wait for an admission webhook",
      "make that webhook faster, or narrow its rules and lower its timeoutSeconds.",
      { unless: ["fsync-slow"] },
    ),
  },
  "slow-lists": {
    isStartNoise: true,
    report: warning("api.list-heavy", "that large lists slow the API server down", PAGES, {
      unless: ["fsync-slow", "slow-large-reads"],
    }),
  },
  "sql-slow": {
    texts: /Slow SQL|database is locked/,
    isKubernetes: true,
    report: warning(
      "api.storage-slow",
      "that the SQL datastore behind kine is slow",
      "check the datastore's disk and size, and that its compaction succeeds.",
    ),
  },
  "slow-storage": {
    isStartNoise: true,
    report: warning("api.storage-slow", "that the API server waits for a slow etcd", ETCD_LOG),
  },
  "client-timeout": {
    texts:
      /etcdserver: request timed out|retrying of unary invoker failed.{0,1000}desc = context deadline exceeded/,
    isStartNoise: true,
    report: warning(
      "api.storage-slow",
      "that requests to etcd time out: it is slow, or has no quorum",
      ETCD_LOG,
      { countMin: 2 },
    ),
  },
  "client-unserved": {
    // A healthy kube-apiserver 1.34 cancels a connection attempt every few seconds.
    texts:
      /createTransport failed to connect(?!.{0,1000}(operation was|context) canceled).{0,1000}:2379|:2379: (connect: |read: |i\/o timeout)|\[-\]etcd(-readiness)? failed|etcd cluster is unavailable|Error creating leases|Unable to create storage backend/,
    detail: /:2379: (?:connect: |read: )?([a-z/ ]{1,40})/,
    isStartNoise: true,
    report: warning(
      "api.etcd-unready",
      "that etcd is down or cannot be reached by its client",
      "check that etcd runs, and give its own log to --from.",
      { countMin: 2 },
    ),
  },
  "webhook-failed": {
    texts: /ailed calling (admission )?webhook|conversion webhook for .{0,300} failed/,
    detail: /ailed calling (?:admission )?webhook \\{0,3}"([\w.-]+)|webhook for ([\w./-]+)/,
    isKubernetes: true,
    report: critical(
      "api.webhook-dead",
      "that calls to a webhook fail",
      "check the webhook's pods, its certificate, and the network from the API server to it.",
      { unless: BAD_ETCD },
    ),
  },
  "api-certificate": {
    explainsRefusal: true,
    texts: /Unable to (authenticate the request|connect to the server).{0,1000}certificate has expired/,
    isKubernetes: true,
    report: critical(
      "tls.expired",
      "a certificate of Kubernetes that has expired or is not yet valid",
      RENEW,
      { unless: [...SLOW_ETCD, "slow-storage"] },
    ),
  },
  "api-undecodable": {
    texts: /unable to transform key|no matching prefix found|failed to decrypt/,
    isKubernetes: true,
    report: critical(
      "api.decode",
      "that the API server cannot decrypt or decode stored objects",
      "give every API server the same encryption configuration, with all earlier keys.",
    ),
  },
  "api-rejecting": {
    texts:
      /Too many requests, please try again|TooManyRequests|has received too many requests|resp=429|status(Code)?[=:] ?429/,
    isKubernetes: true,
    report: warning(
      "api.rejecting",
      "that the API server rejects requests with 429 (priority and fairness)",
      "find the client that fills the priority level, and limit it with a FlowSchema.",
    ),
  },
  "api-descriptors": {
    texts: /^[IWEF]\d{4} .{0,1000}too many open files/,
    isKubernetes: true,
    report: critical(
      "fd.limit",
      "that this Kubernetes component has run out of file descriptors",
      "raise its limit (LimitNOFILE of the container runtime or of its unit), and find the client that opens the connections.",
    ),
  },
  "api-refused": {
    texts: /connection to the server \S{1,200} was refused|:6443: connect: (connection refused|no route)/,
    isKubernetes: true,
    report: critical(
      "api.down",
      "that the API server is not running or cannot be reached",
      "read the logs of the API server and of etcd on a control-plane node.",
      { unless: [...BAD_ETCD, "slow-storage", "lease-lost"] },
    ),
  },
  "api-timeout": {
    texts:
      /http: Handler timeout|post-timeout activity|Timeout or abort while handling|request did not complete within|unable to return a response in the time allotted|net\/http: TLS handshake timeout/,
    isKubernetes: true,
    report: warning("api.errors", "that requests to the API server time out", ETCD_LOG),
  },
  "lease-lost": {
    texts:
      /leader ?election lost|[Ff]ailed to renew lease|error retrieving resource lock.{0,1000}(deadline|imeout)|Failed to update lock/,
    isKubernetes: true,
    report: warning(
      "api.errors",
      "that a controller cannot renew its lease, because the API server or etcd is slow",
      ETCD_LOG,
    ),
  },
};

/** Log lines of a member that starts, and of one that has started to serve. */
export const STARTING: RegExp = /"msg":"starting (an )?etcd server"/;
export const READY: RegExp = /ready to serve client requests|serving client traffic/;
