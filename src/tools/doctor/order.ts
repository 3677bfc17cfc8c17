// The order of a report. What is certainly broken comes first, from the bottom up, because a higher layer cannot be
// judged while a lower one is broken. Then come the user's error, slowness, and risks. Whether a fault fits the user's
// error never changes its rank. It only decides whether the report may call it the cause.
import { recordedWords } from "../../base/shell.ts";
import type { Complaint } from "./complaint.ts";
import type { Hop } from "./errors/row.ts";
import { nameOf } from "./facts/cluster-facts.ts";
import { type Finding, type Occurrence, SEVERITIES } from "./finding.ts";
import { API_SERVER } from "./symptoms/api-symptoms.ts";
import {
  type Delay,
  delayBy,
  fitsComplaint,
  isEtcdDown,
  makesTimeOut,
  type Scene,
} from "./symptoms/effects.ts";
import type { Part } from "./symptoms/symptom.ts";

export const STAGES = [
  "host",
  "data",
  "membership",
  "etcd",
  "apiserver",
  "client",
  "request",
  "slowness",
  "risk",
] as const;
export type Stage = (typeof STAGES)[number];

export type Found = { readonly finding: Finding; readonly occurrence: Occurrence };

/** An occurrence at its place in the order. */
export type Problem = Found & {
  readonly stage: Stage;
  /** The evidence links the problem to the user's failing request or, if the user has named none, to a slow request. */
  readonly isCause: boolean;
  /** It shows that something is wrong, but not why. */
  readonly isSign: boolean;
  readonly delay?: Delay | undefined;
};

type Test = (found: Found, scene: Scene) => boolean;
type Row = {
  readonly stage: Stage;
  /** Separated by spaces. An occurrence belongs to the first row that lists its id and whose condition it meets. */
  readonly ids: string;
  readonly when?: Test;
  /** True if it produces the error of the user's request. */
  readonly link?: Test;
  readonly isSign?: true;
};

const all =
  (...tests: readonly Test[]): Test =>
  (found, scene) =>
    tests.every((test) => test(found, scene));
const any =
  (...tests: readonly Test[]): Test =>
  (found, scene) =>
    tests.some((test) => test(found, scene));
const says =
  (pattern: RegExp): Test =>
  (_, { complaint }) =>
    pattern.test(errorOf(complaint));
const about =
  (pattern: RegExp): Test =>
  ({ occurrence }) =>
    pattern.test(occurrence.summary);
const at =
  (...hops: readonly Hop[]): Test =>
  (_, { complaint }) =>
    complaint?.attempt.program !== "etcdctl" && hops.some((hop) => hop === complaint?.known?.row.hop);

const critical: Test = ({ occurrence }) => occurrence.severity === "critical";
const named: Test = ({ occurrence: { subject } }, { complaint }) =>
  errorOf(complaint).includes(subject ?? "");
const asksForIt: Test = ({ occurrence: { subject = "" } }, { complaint }) =>
  `${complaint?.attempt.command} ${errorOf(complaint)}`
    .toLowerCase()
    .includes(subject.split(".")[0]!.replace(/s$/, ""));
const here: Test = ({ occurrence }, { observation }) => occurrence.subject === observation.node?.memberName;
const belowApiServer: Test = ({ occurrence }) => occurrence.subject !== "kube-apiserver";
const timesOut: Test = ({ finding, occurrence }, scene) => makesTimeOut(PARTS[finding.id], occurrence, scene);
const unanswered = says(
  /no leader|leader changed|time.{0,2}out(?!=)|deadline|refused|unavailable|unable to handle|EOF|reset by|no route|unreachable|server stopped|not ready/i,
);
/** A fault can be the cause of a failed request only if it stops the members that the request needs. */
const stopsEtcd = all(unanswered, ({ occurrence }, scene) => isEtcdDown(occurrence, scene));
const stopsApi = all(
  unanswered,
  (_, { symptoms, complaint }) =>
    complaint?.attempt.program !== "etcdctl" &&
    !/webhook/.test(errorOf(complaint)) &&
    symptoms.some(({ kind, subject }) => kind === "failed" && subject === API_SERVER),
);
const full = says(/space exceeded|no space left|disk is full/);
const empty = says(/forbidden|not found|NotFound|Unauthorized/i);
const badCertificate = says(/x509|tls: |handshake failed/);

/** Clients that ask for too much. That is a fault only if some request is slow. */
const LOAD =
  "api.list-flood api.write-flood api.list-heavy events.flood writes.flood read.big lease.storm auth.tokens";
const RESOURCES =
  "db.defrag-running disk.fsync-stall disk.fsync-slow journal.slow net.mtu net.loss net.rtt cpu.starved disk.cold-reads db.compaction-slow disk.commit-slow";

// biome-ignore format: a table
export const ORDER: readonly Row[] = [
  // Host and configuration
  { stage: "host", ids: "disk.read-only disk.full disk.inodes journal.full mem.oom mem.out fd.limit", when: critical, link: any(stopsEtcd, full) },
  { stage: "host", ids: "process.down process.limit", when: all(critical, belowApiServer), link: any(stopsEtcd, stopsApi, full) },
  { stage: "host", ids: "config.differs", when: critical, link: any(all(about(/quota/), full), all(about(/volume/), empty)) },
  { stage: "host", ids: "member.cluster-id member.advertise member.peer-url probe.kills journal.refused journal.unreachable journal.no-standby", link: stopsEtcd },
  { stage: "host", ids: "tls.ca-not-loaded tls.ca-expiring tls.expired tls.untrusted tls.san", link: any(stopsEtcd, all(badCertificate, critical)) },
  { stage: "host", ids: "member.cannot-start disk.lock net.port net.dns tls.peer", link: stopsEtcd },
  { stage: "host", ids: "net.mtu net.loss", when: critical, link: stopsEtcd },
  { stage: "host", ids: "net.asymmetric net.partition net.peer-path net.client-path journal.cut-off", link: stopsEtcd },
  { stage: "host", ids: "tls.client-cert", when: critical, link: any(stopsEtcd, badCertificate) },
  // Data
  { stage: "data", ids: "data.directory-lost data.values-lost journal.lost-rows member.wiped data.wal-broken data.no-snapshot-db", link: any(stopsEtcd, says(/corrupt/)) },
  { stage: "data", ids: "data.emptied", link: empty },
  { stage: "data", ids: "data.corrupt-alarm data.hash-differs data.damaged", link: says(/corrupt/) },
  { stage: "data", ids: "data.revision-fell", link: says(/future revision|Too large resource version/) },
  { stage: "data", ids: "db.nospace db.alarm-stale db.prefix-quota eks.db-read-only", link: full },
  // Membership
  { stage: "membership", ids: "member.removed-runs member.unstarted", link: any(stopsEtcd, says(/not enough started|unhealthy cluster/)) },
  { stage: "membership", ids: "quorum.lost quorum.not-serving", link: any(stopsEtcd, says(/no leader/)) },
  { stage: "membership", ids: "learner.behind learner.left", link: any(says(/learner/), all(stopsApi, here)) },
  { stage: "membership", ids: "member.down journal.absent", link: any(stopsEtcd, says(/not enough started|unhealthy cluster/)) },
  { stage: "membership", ids: "net.link-down", link: stopsEtcd, isSign: true },
  // etcd's service
  { stage: "etcd", ids: "snapshot.loop journal.lagging client.stuck member.change-refused", link: stopsEtcd },
  // The API server
  { stage: "apiserver", ids: "eks.status eks.health eks.aws-event eks.update-running eks.after-update eks.unreachable", link: stopsApi },
  { stage: "apiserver", ids: "apiserver.etcd-path process.down process.limit", when: critical, link: stopsApi },
  { stage: "apiserver", ids: "api.decode api.conversion api.cache-wrong", link: all(any(at("storage"), says(/conversion webhook/), unanswered), asksForIt) },
  { stage: "apiserver", ids: "api.webhook-dead", link: all(says(/failed calling/), named) },
  { stage: "apiserver", ids: "api.address", when: critical, link: any(stopsApi, at("address")) },
  { stage: "apiserver", ids: "api.name-lookup", when: critical, link: at("lookup") },
  { stage: "apiserver", ids: "process.waits api.etcd-unready api.down", link: any(stopsApi, badCertificate), isSign: true },
  // The client
  { stage: "client", ids: "api.kubeconfig", when: critical, link: at("kubeconfig", "lookup", "address", "authentication", "authorization") },
  { stage: "client", ids: "api.authentication", when: critical, link: at("authentication") },
  { stage: "client", ids: "api.authorization", link: at("authorization") },
  { stage: "client", ids: "client.rejected", when: (_, { complaint }) => complaint === undefined },
  // The user's error
  { stage: "request", ids: "request.fails request.finalizers" },
  // Slowness and load. What makes requests time out comes first, and then the largest measured delay.
  { stage: "slowness", ids: `${LOAD} ${RESOURCES}`, when: timesOut, link: unanswered },
  { stage: "slowness", ids: "request.slow" },
  { stage: "slowness", ids: LOAD },
  { stage: "slowness", ids: `${RESOURCES} process.limit api.webhook-slow api.name-lookup api.address api.authentication` },
  { stage: "slowness", ids: "api.kubeconfig", when: about(/ takes /) },
  { stage: "slowness", ids: "load.shedding api.rejecting eks.throttled", link: any(at("queue"), says(/too many requests/)) },
  { stage: "slowness", ids: "watch.slow api.slow eks.seats eks.webhook-slow" },
  { stage: "slowness", ids: "member.degraded net.timeouts leader.flapping load.apply-lag load.apply-slow load.heartbeat-late read.index-slow load.proposals-failed load.grpc-errors", isSign: true },
  { stage: "slowness", ids: "eks.log-storage api.storage-slow api.unready api.errors eks.errors eks.latency eks.log-clients eks.metric-gap", isSign: true },
  // Risks. A database that fills up comes first, its causes before its size, and then the rest by severity.
  { stage: "risk", ids: "mem.quota db.fragmented db.compaction-missing db.quota eks.db-size db.full-soon db.quota-default" },
];

const IN_ETCD: readonly Part[] = ["waiting", "apply", "cpu"];
const LISTS: readonly Part[] = ["queue", "apiserver", "etcd", ...IN_ETCD];

/** The parts of a request's time that a finding lengthens. */
// biome-ignore format: a table
const PARTS: Readonly<Record<string, readonly Part[]>> = {
  "api.list-flood": LISTS, "api.write-flood": LISTS, "api.list-heavy": ["queue", "apiserver", "etcd"],
  "events.flood": [...IN_ETCD, "fsync"], "writes.flood": [...IN_ETCD, "fsync"], "read.big": IN_ETCD, "lease.storm": IN_ETCD,
  "auth.tokens": ["cpu"], "cpu.starved": ["cpu"], "db.defrag-running": ["waiting", "apply"],
  "disk.fsync-slow": ["fsync"], "disk.fsync-stall": ["fsync"], "journal.slow": ["fsync"],
  "disk.cold-reads": ["apply"], "disk.commit-slow": ["apply"], "db.compaction-slow": ["apply"],
  "net.mtu": ["network"], "net.loss": ["network"], "net.rtt": ["network"],
  "api.kubeconfig": ["kubeconfig"], "api.name-lookup": ["lookup"], "api.address": ["address"],
  "api.authentication": ["authentication"], "api.rejecting": ["queue"], "eks.throttled": ["queue"],
  "api.webhook-dead": ["admission"], "api.webhook-slow": ["admission"], "process.limit": ["apiserver", "queue"],
  "api.slow": ["apiserver"], "api.storage-slow": ["etcd"],
};

/** The findings that warn of a fault. They are no longer true once it has happened. */
const FORECASTS: Readonly<Record<string, string>> = {
  "db.nospace": "db.quota db.full-soon",
  "eks.db-read-only": "eks.db-size",
  "quorum.lost": "quorum.no-spare",
};

/** A measurement that explains at least this share of a delay is a fault, even if it is below the limits of its finding. */
const SHARE_OF_A_FAULT = 0.5;

/** The problems in the order of the report: faults, then notes. Findings that the table does not list are risks. */
export function inOrder(found: readonly Found[], scene: Scene): Problem[] {
  const isOvertaken = ({ finding }: Found): boolean =>
    found.some((one) => !one.occurrence.isPast && lists(FORECASTS[one.finding.id] ?? "", finding.id));
  const graded = withSeverities(found, scene).filter((one) => !isOvertaken(one));
  const placed = graded.map((one) => place(one, graded, scene));
  // The user's error needs no entry of its own if a measurement says where it comes from.
  const isAnswered = placed.some(({ problem }) => problem.isCause);
  return placed
    .filter(({ problem }) => !isAnswered || !/^request\.(fails|slow)$/.test(problem.finding.id))
    .sort((a, b) => a.key.map((value, index) => value - b.key[index]!).find(Boolean) ?? 0)
    .map(({ problem }) => problem);
}

/** Whether a load or a slow resource is a fault depends on whether a request is slow. */
function withSeverities(found: readonly Found[], scene: Scene): Found[] {
  const isLoad = ({ finding }: Found): boolean => lists(`${LOAD} cpu.starved`, finding.id);
  const isTimed = scene.observation.members.some(({ requests }) => requests !== undefined);
  const isFelt =
    scene.symptoms.length > 0 ||
    scene.complaint !== undefined ||
    found.some(
      (one) => !isLoad(one) && one.occurrence.severity !== "info" && rowOf(one, scene)?.stage === "slowness",
    );
  return found.map((one) => {
    const { finding, occurrence } = one;
    if (occurrence.severity === "warning" && isLoad(one) && isTimed && !isFelt)
      return { finding, occurrence: { ...occurrence, severity: "info" } };
    const { share = 0 } = delayBy(PARTS[finding.id], occurrence, scene) ?? {};
    return occurrence.severity === "info" && share >= SHARE_OF_A_FAULT
      ? { finding, occurrence: { ...occurrence, severity: "warning" } }
      : one;
  });
}

function rowOf(found: Found, scene: Scene): Row | undefined {
  if (found.occurrence.isPast || found.occurrence.isForecast) return undefined;
  return ORDER.find(({ ids, when }) => lists(ids, found.finding.id) && (when?.(found, scene) ?? true));
}

/**
 * True if an apparent outage is only the effect of a very slow member. Slowness does not explain why another member is
 * unreachable.
 */
function followsFromSlowness({ finding: { id } }: Found, cause: Found, scene: Scene): boolean {
  if (!lists("member.down quorum.lost process.waits api.etcd-unready api.down", id)) return false;
  const [row, { subject, severity }] = [rowOf(cause, scene), cause.occurrence];
  if (row?.stage !== "slowness" || severity === "info") return false;
  if (scene.observation.members.some((one) => !one.reachable && nameOf(one) !== subject)) return false;
  return row.when === timesOut || (id === "api.etcd-unready" && lists(RESOURCES, cause.finding.id));
}

function place(found: Found, others: readonly Found[], scene: Scene): { problem: Problem; key: number[] } {
  const { finding, occurrence } = found;
  const row = rowOf(found, scene);
  const isEffect = row !== undefined && others.some((one) => followsFromSlowness(found, one, scene));
  const stage = isEffect ? "slowness" : (row?.stage ?? "risk");
  const { isSign = isEffect, ids = "" } = row ?? {};
  const isNote = occurrence.severity === "info";
  const delay = isNote ? undefined : delayBy(PARTS[finding.id], occurrence, scene);
  const isCause =
    !isNote &&
    (scene.complaint === undefined
      ? delay !== undefined || row?.when === timesOut
      : fitsComplaint(occurrence, scene) && Boolean(row?.link?.(found, scene) || delay?.isOnUsersPath));
  const isBroken = STAGES.indexOf(stage) < STAGES.indexOf("request");
  const isByDelay = stage === "slowness";
  const position = row === undefined ? ORDER.length : ORDER.indexOf(row);
  const key = [
    Number(isNote),
    STAGES.indexOf(stage),
    isBroken ? position : row?.when === timesOut ? -1 : Number(isSign && delay === undefined),
    isByDelay ? -(isSign ? Number(delay !== undefined) / 1e6 : (delay?.seconds ?? 0)) : 0,
    isBroken ? 0 : -Number(isCause),
    position,
    row === undefined || (isByDelay && !lists(LOAD, finding.id))
      ? SEVERITIES.indexOf(occurrence.severity)
      : -1,
    Number(occurrence.isPast || occurrence.isForecast || false),
    ids.split(" ").indexOf(finding.id),
    SEVERITIES.indexOf(occurrence.severity),
  ];
  // The user's own command shows best whether its cause is gone.
  const own = isCause && scene.complaint?.attempt.command;
  const verify = own ? recordedWords(own) : occurrence.verify;
  const { title = finding.title } = occurrence;
  const texts = { finding: { ...finding, title }, occurrence: { ...occurrence, verify } };
  return { problem: { ...texts, stage, isCause, isSign, delay }, key };
}

/** True for a slow resource, and for a sign of one. It may exist beside a symptom without causing it. */
export function isMeasurement({ finding: { id }, stage, isSign }: Problem): boolean {
  return stage === "slowness" && (lists(RESOURCES, id) || (isSign && /^(load|read)\./.test(id)));
}

function lists(ids: string, id: string): boolean {
  return ids.split(" ").includes(id);
}

function errorOf(complaint: Complaint | undefined): string {
  return `${complaint?.attempt.error ?? ""}${complaint?.attempt.outcome === "timeout" ? " timeout" : ""}`;
}
