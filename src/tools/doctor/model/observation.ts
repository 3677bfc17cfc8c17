// What the doctor has seen from one machine, as plain JSON: collectors write it, findings read it, `collect` stores
// it and `--from` loads it. It must never contain a key's value, a token, a password or a private key.

import type { CgroupUsage } from "../../../node/host/cgroup.ts";
import type { StuckConnection } from "../../../node/host/connections.ts";
import type { Mount } from "../../../node/host/mounts.ts";
import type { Growth } from "../../../wire/load.ts";
import type { Listed, Peer } from "../../host/cluster/peer.ts";
import type { Candidate } from "../../host/copies/choice.ts";
import type { History } from "../../host/copies/history.ts";
import type { Skipped, SnapshotFile } from "../../host/copies/search.ts";
import type { ServedStore } from "../../host/copies/served-store.ts";
import type { DirectoryFacts, MemberDirectories } from "../../host/data-directory/facts.ts";
import type { PathFailure } from "../../host/path-probe.ts";
import type { Installation } from "../../host/settings/installation.ts";
import type {
  Distribution,
  MemberFlagName,
  MemberFlags,
  MemberSettings,
} from "../../host/settings/member-settings.ts";
import type { MisdirectedProbe } from "../../host/settings/probes.ts";
import type { Program } from "../../host/settings/programs.ts";
import type { Attempt } from "./attempt.ts";
import type { ReasonId } from "./exit-reasons.ts";

export type { PathFailure };

/** Incremented when a field is removed or changes its meaning, but not for new fields. saved/ converts the older formats. */
export const OBSERVATION_FORMAT = 2;
/** The `what` of the gap for a store that could not be read. */
export const STORE_GAP = "the backup store";

/** Flags that should be equal on all members, and whose values are not secret. */
export const SHARED_FLAGS: readonly MemberFlagName[] = [
  "heartbeat-interval",
  "election-timeout",
  "max-request-bytes",
  "max-txn-ops",
  "auto-compaction-mode",
  "auto-compaction-retention",
  "client-cert-auth",
  "peer-client-cert-auth",
  "feature-gates",
];

/**
 * An inspection that the doctor can run on its own machine, such as finding the largest directories. `of` is a
 * directory, or ports separated by "|".
 */
export type Look = {
  // biome-ignore format: a list
  readonly at:
    | "firewall rules that drop packets" | "top disk users" | "top CPU users" | "suspended processes"
    | "largest paths" | "directories with the most files" | "processes that have these files open"
    | "deleted files that are still open" | "deleted member data that is still open"
    | "processes at its ports" | "kernel errors in the last hour";
  readonly of?: string;
};
export type Seen = Required<Look> & { readonly lines: readonly string[] };

export type Observation = {
  /** The results of the looks that are taken after any fault. Archives have them only with --keep-text. */
  readonly seen?: readonly Seen[];
  readonly attempt?: Attempt;
  readonly format: typeof OBSERVATION_FORMAT;
  /** The end of the collection; ISO 8601, UTC. */
  readonly takenAt: string;
  readonly target: Target;
  readonly members: readonly MemberView[];
  /** The nodes and their states, as `cairn member list` finds them. Absent if only logs or metrics were read. */
  readonly survey?: readonly Peer[];
  /** The certificate that the doctor presents to members. */
  readonly clientCertificate?: CertificateView;
  /** The machine on which the doctor ran, if it runs a member. */
  readonly node?: NodeView;
  /**
   * Further members on that machine, as in a lab. Findings only use `node` and are run once for each member.
   */
  readonly otherNodes?: readonly NodeView[];
  /** The members of the other machines that were observed. causes/machines.ts adds them; no archive has them. */
  readonly elsewhere?: readonly NodeView[];
  /** The connections that were tried from the doctor's machine. */
  readonly paths?: readonly PathView[];
  /** The hosts of peer URLs that lead to the doctor's machine, so that no probe of them reaches another. */
  readonly ownHosts?: readonly string[];
  /** The name of the doctor's machine. */
  readonly hostname?: string;
  /** Absent if the doctor's machine runs no member, or has no `ss`. */
  readonly peerConnections?: readonly PeerConnections[];
  /** Why the doctor has waited longer than usual. */
  readonly extendedFor?: string;
  /** The deadline ended a step, which `gaps` names. */
  readonly isCutShort?: boolean;
  /** For how long the doctor itself was stalled, of the whole collection. No measured time includes the stalls. */
  readonly ownDelay?: { readonly seconds: number; readonly ofSeconds: number };
  readonly kubernetes?: KubernetesView;
  readonly route?: RouteView;
  /** The programs of a control-plane node besides etcd, each after those that it depends on. */
  readonly processes?: readonly ProcessView[];
  readonly eks?: EksView;
  readonly history?: HistoryView;
  readonly backupStore?: BackupStoreView;
  /** Only collected if the database has a problem. */
  readonly keys?: KeysView;
  /** Only collected if clients read or write too much. */
  readonly load?: LoadView;
  /** What the operator has told the planner with --gone and --keep. */
  readonly decided?: { readonly gone: readonly string[]; readonly keep?: string | undefined };
  /** Data that could not be collected. A finding that needs them must not report the cluster as healthy. */
  readonly gaps: readonly Gap[];
};

/** A store of `cairn backup`. */
export type BackupStoreView = {
  readonly url: string;
  /** The flags with which commands open it. */
  readonly flags: string;
  /** Null if nothing can be restored. */
  readonly newest: { readonly revision: number; readonly time: string } | null;
  /** The last good points before accidents. */
  readonly pins: readonly { readonly revision: number; readonly timeline: number }[];
  readonly alarms: readonly string[];
};

export type Gap = {
  /** The missing data: "metrics of 10.0.0.2:2379". */
  readonly what: string;
  readonly why: string;
  /** How the operator can make the data available next time. */
  readonly advice: string;
  /** The doctor has chosen not to examine this. A healthy verdict must say so. */
  readonly isSkipped?: boolean;
  /** A fault may hide there, so the verdict begins with this gap, and the cluster does not count as healthy. */
  readonly isNeeded?: boolean;
};

/** How the cluster was found, and how printed commands reach it. */
export type Target = {
  readonly kind: "etcd" | "kubernetes" | "eks";
  /** "flags", "ETCDCTL_ENDPOINTS", "/etc/kubernetes/manifests/etcd.yaml", … */
  readonly foundBy: string;
  readonly endpoints: readonly string[];
  /** Flags for etcdctl apart from --endpoints: `--cacert=… --cert=… --key=…`. Contains paths only. */
  readonly etcdctlFlags: readonly string[];
  /** ETCDCTL_* variables of the doctor's environment. etcdctl refuses a flag together with its variable. */
  readonly variables?: Readonly<Record<string, string>>;
  readonly supervisor: Supervisor;
};

/** How members are run. */
export type Supervisor = {
  readonly kind: "systemd" | "static-pod" | "lab" | "unknown";
  /** The command that shows a member's log. `{name}` is replaced by the member's name. "" if there is none. */
  readonly logs: string;
  /** The commands of a distribution that manages etcd itself, on which `cairn member` does not work. */
  readonly own?: Readonly<Record<"start" | "stop" | "restart", string>>;
};

/** Ids are 16 hexadecimal digits, as etcdctl prints them. */
export type MemberView = {
  readonly endpoint: string;
  /** From the member list; "" if the member is not listed or has not started. */
  readonly name: string;
  readonly id: string;
  readonly reachable: boolean;
  /** Why the member is unreachable: `connect ECONNREFUSED 10.0.0.2:2379`. */
  readonly error?: string;
  /** Absent for a member on the doctor's machine. */
  readonly network?: NetworkView;
  readonly status?: StatusView;
  /** Those of `SHARED_FLAGS` that it was started with. Absent unless its command line has its settings. */
  readonly flags?: MemberFlags;
  /** The member list that this member returned. */
  readonly memberList?: readonly Listed[];
  readonly alarms?: readonly { readonly memberId: string; readonly alarm: "NOSPACE" | "CORRUPT" }[];
  /** `lastRevision` is the member's revision at the time of its response. */
  readonly hash?: Readonly<{
    revision: number;
    hash: number;
    compactRevision: number;
    lastRevision?: number;
  }>;
  /** Only read by a node of kubeadm, or if the store is new and there are copies to compare it with. */
  readonly store?: ServedStore;
  readonly http?: HealthPages;
  readonly metrics?: MetricsView;
  /** The certificate that the client port serves. */
  readonly certificate?: CertificateView;
  /**
   * Which clients the client port accepts over TLS. Absent if the port has no TLS, or the test was
   * inconclusive.
   */
  readonly access?: AccessView;
  readonly requests?: {
    /** A serializable member list, which needs neither the store nor the peers. */
    readonly ping: Timed;
    readonly serializable: Timed;
    readonly linearizable: Timed;
    /** A serializable read whose request and response need several packets. */
    readonly large: Timed;
  };
  /** The fastest of some linearizable reads of a key that does not exist. */
  readonly readMillis?: number;
  /** The fastest of some reads that the member answered without asking the others. */
  readonly localReadMillis?: number;
  readonly readError?: string;
  /** From its peer port, if it served no metrics. A member that is rebuilding responds only there. */
  readonly conditions?: readonly string[];
  /** Authentication is on: a call without a user is refused. */
  readonly wantsUser?: boolean;
  /** How far the member's clock is ahead of that of the doctor's machine, and the measurement error. */
  readonly clock?: { readonly aheadMillis: number; readonly withinMillis: number };
};

/** The responses by path: /health, /livez, /readyz?verbose. */
type HealthPages = Readonly<Record<string, Readonly<{ code: number; body: string; millis: number }>>>;

/** A request that the doctor has sent one or more times. */
export type Timed = {
  /** The duration of each attempt, also of those that failed. */
  readonly millis: readonly number[];
  /** How many of the attempts failed. */
  readonly failed?: number;
  /** The last failure. */
  readonly failure?: RequestFailure;
};

export type RequestFailure = {
  /** "refused": the connection was rejected or closed. "silent": the time ran out. "error": the server sent one. */
  readonly kind: "refused" | "silent" | "error";
  readonly text: string;
};

export type PathView = {
  readonly kind: "client" | "peer" | "apiserver";
  /** Whose certificate was used: a member's name, "the doctor" or "the API server". */
  readonly from: string;
  /** The member's name, or the address if no member is known to have it. */
  readonly to: string;
  readonly url: string;
  /** The certificate that was presented. */
  readonly certificate?: CertificateView;
  /** Absent if the path works. */
  readonly failure?: PathFailure;
};

/** The network between the doctor's machine and a member, measured with TCP connections to its client port. */
export type NetworkView = {
  readonly connects: number;
  /** Connections whose SYN or its response was lost. */
  readonly lost: number;
  /** The fastest connection. Absent if the member's machine never answered. */
  readonly roundTripMillis?: number;
  /** The direction in which large packets are lost, while small ones arrive. */
  readonly largeLost?: "requests" | "responses";
  /** The largest packet that arrived, if large requests are lost. */
  readonly packetBytesMax?: number;
};

/** The kernel's view of the local member's connections with one peer, between two readings. */
export type PeerConnections = {
  /** The peer's address. */
  readonly host: string;
  readonly segments: number;
  /** The number of retransmitted segments, without those that the peer has reported as duplicates. */
  readonly retransmitted: number;
  /** The lowest smoothed round trip of these connections. */
  readonly roundTripMillis: number;
};

export type AccessView = {
  readonly withoutCertificate?: "accepted" | "refused";
};

export type StatusView = {
  readonly version: string;
  readonly clusterId: string;
  readonly dbSize: number;
  readonly dbSizeInUse: number;
  /** 0 if the member does not report it (before 3.6). */
  readonly dbSizeQuota: number;
  /** "0" = none. */
  readonly leader: string;
  readonly raftTerm: number;
  readonly raftIndex: number;
  readonly raftAppliedIndex: number;
  readonly revision: number;
  readonly isLearner: boolean;
  readonly errors: readonly string[];
  readonly downgradeTarget?: string;
  /** Milliseconds until the response. */
  readonly millis: number;
};

/**
 * Two readings of /metrics, for rates. Series are stored under their full name: `etcd_server_has_leader`,
 * `x_total{a="b"}`. If `seconds` is 0, there was only one reading.
 */
export type MetricsView = {
  readonly first: Readonly<Record<string, number>>;
  readonly last: Readonly<Record<string, number>>;
  readonly seconds: number;
  /** The metrics come from a saved page, so only the totals since the process started are known. */
  readonly isSaved?: boolean;
};

export type CertificateView = {
  readonly subject: string;
  readonly issuer: string;
  /** ISO 8601, UTC. */
  readonly notBefore: string;
  readonly notAfter: string;
  readonly names: readonly string[];
  /** The file, or the endpoint that served it. */
  readonly from: string;
  /** True for a CA. */
  readonly isAuthority?: boolean;
  /** When the file was written; ISO 8601, UTC. */
  readonly modified?: string;
};

/** What a running process uses of its limits. */
export type Usage = {
  readonly cgroup?: Omit<CgroupUsage, "throttledMicros"> & {
    /** Share of the time in which the CPU limit stopped it, 0 to 1. */
    readonly cpuThrottled: number;
  };
  /** The mean numbers of its threads that ran, and that waited for a CPU. */
  readonly cpu?: { readonly running: number; readonly waiting: number };
  /** Open files and connections. */
  readonly descriptors?: { readonly used: number; readonly limit: number };
};

export type ProcessView = Usage &
  Omit<Program, "flags" | "pid"> & {
    /** "frozen": it was stopped by a signal or a debugger. */
    readonly state: "running" | "frozen" | "absent";
    readonly uptimeSeconds?: number;
    /** The end of its last run. Absent if it has been running for long, or if nothing was logged. */
    readonly exit?: Exit;
    readonly lastError?: LoggedError;
    /** An error among the first lines of a unit's current run, after which it may wait silently. */
    readonly startError?: string;
    /** For an API server: etcd's URLs, the address of an SQL database, or the file of SQLite. */
    readonly datastore?: string;
    /** The file system of that file. */
    readonly filesystem?: FilesystemView;
    /** When its settings were last written; ISO 8601, UTC. */
    readonly modified?: string;
    /** The kubelet's certificates for the API server, and for its own port if the cluster has signed that one. */
    readonly certificates?: Readonly<Partial<Record<"client" | "serving", CertificateView>>>;
  };

export type Exit = {
  /** "memory": the kernel has killed it. "not-started": systemd or the kubelet cannot start it. */
  readonly kind: "error" | "memory" | "killed" | "stopped" | "not-started" | "unknown";
  /** In the words of the program, its supervisor or the kernel. */
  readonly text: string;
  /** The error that it logged just before, which may be the cause. */
  readonly after?: string;
  /** ISO 8601, UTC. */
  readonly at?: string;
};

/** An error that a program has logged `count` times in the last minute. */
export type LoggedError = { readonly text: string; readonly count: number };

export type NodeView = Usage & {
  /** The cluster's other members on this machine, if they are started by hand. */
  readonly neighbours?: readonly { readonly name: string; readonly dataDirectory: string }[];
  /** The flag that selects the member for a command, if the machine declares several. */
  readonly selectedBy?: "data-dir" | "name";
  readonly hostname: string;
  /** The name of the member that runs here. */
  readonly memberName: string;
  readonly dataDirectory: string;
  /** The member's command line: flags by name, without secrets. */
  readonly flags: MemberFlags;
  /** For a running member, the flags that its manifest or unit has now. */
  readonly nextFlags?: MemberFlags;
  /** The settings, certificates and programs that were written last, the newest first; ISO 8601, UTC. */
  readonly changes?: readonly { readonly what: string; readonly at: string }[];
  readonly distribution?: Distribution;
  /** The file in which the member's flags are changed. "arguments" has one flag in each line. */
  readonly settings?: NonNullable<MemberSettings["file"]> & {
    /** The unit's User=. */
    readonly user?: string;
  };
  /** How this member is stopped and started. */
  readonly supervisor?: Supervisor;
  /** Absent if the directory was not read, as for a member that responds, whose status is more recent. */
  readonly directory?: DirectoryView;
  /** The preconditions of a start that the machine does not meet now. */
  readonly obstacles?: readonly StartFault[];
  readonly installation?: Installation;
  /** The flags of this machine's kube-apiserver, from its static pod's manifest, without secrets. */
  readonly apiServerFlags?: Readonly<Record<string, string>>;
  /** The member's container, if kubelet runs it. `livenessPath` is the path of its liveness probe, such as /livez. */
  readonly container?: {
    readonly restarts: number;
    readonly livenessPath: string;
    readonly misdirected?: readonly MisdirectedProbe[];
  };
  /** Connections from this machine to members' client ports with retransmissions (/proc/net/tcp). */
  readonly stuckConnections?: readonly Pick<StuckConnection, "remote" | "retransmits">[];
  readonly isRunning?: boolean;
  /** Only a saved log was read, not the machine. */
  readonly isLogOnly?: boolean;
  /** False if the data directory is missing or empty. Absent if it may not be read. */
  readonly hasData?: boolean;
  /** The image of a static pod. */
  readonly image?: string;
  /** The image that kubeadm-config names for joins and upgrades. Only asked of Cairn. */
  readonly kubeadmImage?: string;
  readonly filesystem?: FilesystemView;
  /** How --ssh has reached a machine that has no `cairn` of this release. Its own destination is the first. */
  readonly ssh?: { readonly hosts: readonly string[]; readonly flags: readonly string[] };
  /** When `member` in the data directory was created, if the file system knows; ISO 8601, UTC. */
  readonly created?: string;
  /** The size of the files below `member` in the data directory. */
  readonly memberBytes?: number;
  /** `wal` and `snap` below the data directory. */
  readonly files?: { readonly walFiles: number; readonly walBytes: number; readonly snapBytes: number };
  /** Share of the last 10 s in which some task had to wait, 0 to 100 (/proc/pressure). */
  readonly pressure?: { readonly cpu: number; readonly io: number; readonly memory: number };
  /** Share of the CPU time that the hypervisor took, 0 to 1. */
  readonly cpuSteal?: number;
  readonly certificates: readonly CertificateView[];
  readonly log?: LogView;
  /** The log of this machine's kube-apiserver. */
  readonly apiServerLog?: LogView;
  /** Not searched for while the member serves a store that is not new. */
  readonly spareCopies?: readonly Candidate[];
  /** An open file of the running member that has no name any more, or that is not in its data directory. */
  readonly deletedFile?: string;
  readonly movedFile?: string;
  /** With one of those: the data directory has other data, as after a restore. */
  readonly isReplaced?: boolean;
  readonly snapshots?: readonly SnapshotFile[];
  /** The places that may have further copies. */
  readonly unsearched?: readonly Skipped[];
  /**
   * The directories searched for snapshots. `isNamed`: the operator named them, so missing snapshots are a
   * fault.
   */
  readonly snapshotPlaces?: { readonly paths: readonly string[]; readonly isNamed: boolean };
};

/** `DirectoryFacts` as JSON, with the host's paths. A fact that could not be read is absent, never zero. */
export type DirectoryView = Omit<Partial<DirectoryFacts>, "clusterId" | "memberId" | "members" | "removed"> &
  Pick<DirectoryFacts, keyof MemberDirectories | "condition"> & {
    /** Set if the damaged data can be salvaged. The revision, the keys and the last entry are then those of the result. */
    readonly salvage?: { readonly mayLackKeys: boolean; readonly needsLaterWrites: boolean };
    readonly data?: History;
    /** What a member that has set its log aside, and finds no leader, has learned from the others. */
    readonly waiting?: {
      readonly why: string;
      readonly notCompared: readonly string[];
      /** The member with the most data, and the dry run of its restore. */
      readonly best?: { readonly name: string; readonly command: string };
    };
    readonly clusterId?: string;
    readonly memberId?: string;
    /** The stored membership, with this member. The doctor asks all of them: see `Observation.members`. */
    readonly members?: readonly Listed[];
    readonly removed?: readonly string[];
  };

/** The last lines of a log. The records are by the ids of model/signatures.ts. */
export type LogView = {
  readonly lines: number;
  readonly from: string;
  readonly to: string;
  readonly counts: Readonly<Record<string, number>>;
  /** The last line. */
  readonly samples: Readonly<Record<string, string>>;
  /** The peer, webhook, resource or client that the lines name. */
  readonly details?: Readonly<Record<string, string>>;
  /** ISO 8601, UTC. */
  readonly lastSeen?: Readonly<Record<string, string>>;
  /** The largest response to a slow request in the last minute. */
  readonly largestResponseBytes?: number;
  /** The most recent of the repeated rejections of a client. */
  readonly rejection?: Rejection;
  /** The most frequent error that matches no signature. */
  readonly unknownError?: Rejection;
  /** The most frequent error of the last minute, known or not. */
  readonly commonError?: Rejection;
  /** Why the runs exited since the member last served, newest first. Absent if the last run serves. */
  readonly endings?: readonly StartFault[];
};

/** A message that a log repeats. */
export type Rejection = {
  readonly text: string;
  /** A host; "" if the log names none. */
  readonly caller: string;
  readonly count: number;
  /** ISO 8601, UTC. */
  readonly last: string;
};

/** Why a member does not run. */
export type StartFault = {
  readonly reason: ReasonId;
  /** The message and its error, or what was found on the machine. */
  readonly text: string;
  readonly remedy?: string;
  readonly flag?: string;
  /** The whole lines of the log. */
  readonly quote?: string;
  /** The log says that the member's files are damaged, even if the doctor can read them without an error. */
  readonly isDamage?: boolean;
  /** The command that removes the obstacle. It changes no data. */
  readonly command?: string;
};

export type FilesystemView = Mount & {
  readonly bytes: number;
  readonly bytesFree: number;
  readonly inodes: number;
  readonly inodesFree: number;
};

/**
 * The Kubernetes API server, observed over several new connections, because a load balancer can hide one bad
 * replica.
 */
export type KubernetesView = {
  readonly server: string;
  /** The context of the kubeconfig. */
  readonly context?: string;
  /** The start of commands that reach the API server: `kubectl --context=…`. */
  readonly kubectl?: string;
  readonly replicas: readonly ApiServerView[];
  /** The doctor's own requests. A POST is a dry run. Requests that were not permitted are listed in `gaps`. */
  readonly requests?: readonly ApiRequest[];
  /** The priority level of the doctor's requests: "exempt" for a member of system:masters. */
  readonly priorityLevel?: string;
  /** The clients, most frequently seen first. */
  readonly clients?: readonly ApiClient[];
  readonly version?: string;
  readonly apiServices?: readonly {
    readonly name: string;
    readonly available: boolean;
    readonly reason: string;
    readonly message?: string;
    /** namespace/name */
    readonly service?: string;
  }[];
  readonly webhooks?: readonly WebhookView[];
  /** The resources that were listed because the metrics count errors for them. */
  readonly testedLists?: readonly TestedList[];
  /** The addresses of the control-plane nodes, by name. */
  readonly controlPlane?: Readonly<Record<string, string>>;
  /** The client URLs of the etcd pods that kubeadm has created. */
  readonly etcdUrls?: readonly string[];
  /** Number of objects by resource, if the API server reports it. */
  readonly objects?: Readonly<Record<string, number>>;
};

export type WebhookView = {
  readonly name: string;
  readonly failurePolicy: string;
  readonly timeoutSeconds: number;
  readonly catchAll: boolean;
  readonly hasEndpoints?: boolean;
  /** host:port of its URL or of a ready endpoint, that endpoint's pod, and the name that its certificate needs. */
  readonly address?: string;
  readonly pod?: string;
  readonly serverName?: string;
  /** Read only after a failed call. `bundle` lists the subjects in its caBundle. */
  readonly certificate?: { readonly issuer: string; readonly bundle: string; readonly isTrusted: boolean };
  /** The resources, among those that the doctor can create in a dry run, that its rules match. */
  readonly matches?: readonly string[];
  /** Kind and name of the webhook's configuration, in kubectl's form, and its index there. */
  readonly configuration?: string;
  readonly index?: number;
  /** namespace/name */
  readonly service?: string;
};

/** The hops of a request before it reaches the API server. Each is absent if it was not examined. */
export type RouteView = {
  /** The kubeconfig with which the doctor has examined the cluster. */
  readonly used?: KubeconfigView;
  /** The one that kubectl would use, if that is another. A `path` of "" means that there is none. */
  readonly own?: KubeconfigView;
  readonly lookup?: LookupView;
  /** The proxy of the kubeconfig or of HTTPS_PROXY, through which requests are sent. */
  readonly proxy?: string;
  /** API servers that were asked directly, bypassing DNS, the proxy and the load balancer. */
  readonly servers?: readonly DirectView[];
};

/** The result of one request with a kubeconfig. */
export type KubeconfigView = {
  readonly path: string;
  /** It is the administrator's kubeconfig of this machine. */
  readonly isAdmin?: boolean;
  /** Both its address and its CA differ from those of the examined cluster. */
  readonly isOtherCluster?: boolean;
  readonly server?: string;
  /** Including its credential plugin. */
  readonly millis?: number;
  /** "file": it cannot be read. "login": its credential plugin fails. "auth": 401 or 403. "queue": 429. */
  readonly failedAt?: "file" | "login" | "dns" | "tcp" | "tls" | "auth" | "queue";
  readonly error?: string;
  /** Its identity at the API server. Only read if it may not list namespaces. */
  readonly user?: string;
  readonly groups?: readonly string[];
  /** When its token expires, if that is a JSON web token; ISO 8601. */
  readonly tokenExpiry?: string;
  /** The period in which its client certificate is valid, ISO 8601. */
  readonly notBefore?: string;
  readonly notAfter?: string;
};

export type LookupView = {
  readonly name: string;
  readonly millis: number;
  readonly addresses: readonly { readonly address: string; readonly family: number }[];
  readonly error?: string;
  readonly nameServers: readonly string[];
};

export type DirectView = {
  readonly url: string;
  /**
   * How it was found. "local": it is this machine's. "node": it is that of a control-plane node. "member": a member
   * of etcd runs on its machine. "address": the kubeconfig's name resolves to it.
   */
  readonly by: "local" | "node" | "member" | "address";
  readonly name?: string;
  /** "fails": it responds with an error of its own. */
  readonly state: "responds" | "fails" | "refuses" | "silent";
  readonly error?: string;
  /** The first failed check of its /readyz. A load balancer sends no requests to such a server. */
  readonly unready?: string;
  readonly millis: number;
};

export type TestedList = {
  readonly resource: string;
  /** The API version whose list has failed. This and `error` are absent if every version can be listed. */
  readonly version?: string;
  readonly error?: string;
  /** Set if the error is that of a conversion webhook: its namespace/name, or "" if it has a URL. */
  readonly webhook?: string;
  /** Absent if the definitions of custom resources could not be read. */
  readonly isCustom?: boolean;
};

export type ApiRequest = Timed & { readonly verb: "GET" | "LIST" | "POST"; readonly resource: string };

/** A client of the API server, and how often a source showed it listing or writing a resource. */
export type ApiClient = {
  readonly source: "requests in flight" | "audit log" | "managedFields";
  /** The user, its user agent, or the field manager. */
  readonly name: string;
  readonly action: "list" | "write";
  /** Without its API group. */
  readonly resource: string;
  readonly count: number;
};

export type ApiServerView = {
  /** The replica answered at least one request. */
  readonly reached: boolean;
  /** The step that failed: "dns", "tcp", "tls", "auth", "http". */
  readonly failedAt?: string;
  readonly error?: string;
  /** The durations of the two steps of the new connection. */
  readonly tcpMillis?: number;
  readonly tlsMillis?: number;
  readonly http: HealthPages;
  /** The errors of the failed checks of /readyz, which that page withholds, by check. */
  readonly reasons?: Readonly<Record<string, string>>;
  readonly metrics?: MetricsView;
};

/** AWS's responses as returned by its SDK, by operation. Refused operations are listed in `gaps`. */
export type EksView = {
  readonly name: string;
  readonly region: string;
  /** The AWS profile, if a flag or the kubeconfig names one. */
  readonly profile?: string;
  /** The role or the wrapper with which the kubeconfig logs in, which no flag of `aws` can express. */
  readonly login?: string;
  readonly answers: Readonly<Record<string, unknown>>;
};

/** Number of keys and writes by prefix, and the names of the most written keys. Never contains values. */
export type KeysView = {
  /** Writes are counted since this revision, that of the last compaction. If absent, they are all stored revisions. */
  readonly sinceRevision?: number;
  /** Most written first. `writes` is extrapolated from a sample of the keys. */
  readonly prefixes: readonly {
    readonly prefix: string;
    readonly keys: number;
    readonly writes: number;
    /** Of all stored revisions, and of the newest ones only; estimated from a sample of the values. */
    readonly bytes?: number;
    readonly liveBytes?: number;
    /** What the writes since the last compaction have added. Without a compaction, only old revisions count. */
    readonly grownBytes?: number;
    /** The largest object of the sample, if it is large. */
    readonly largest?: { readonly key: string; readonly bytes: number };
    /** The Kubernetes field manager that wrote the largest object last. */
    readonly manager?: string;
  }[];
  /** Most written first. Only a scan finds them. */
  readonly busiest?: readonly { readonly key: string; readonly writes: number }[];
};

/** The key prefixes and the clients with the largest shares of the load. */
export type LoadView = Readonly<
  Partial<Record<"written" | "listed" | "writers" | "readers" | "watchers", LoadShare | undefined>> & {
    /** What a member of Cairn has seen growing. Its names are text. */
    growth?: Growth | undefined;
    /** The clients of the local member, most connections first. etcd does not say which of them has which watches. */
    connected?: readonly { readonly name: string; readonly connections: number }[] | undefined;
  }
>;
export type LoadShare = { readonly name: string; readonly share: number };

/** Values of the last hours from --prometheus, by series. */
export type HistoryView = {
  readonly url: string;
  readonly series: Readonly<Record<string, readonly (readonly [unixSeconds: number, value: number])[]>>;
};
