// Makes parts of an observation fail, as the collectors record a failure, and checks that the doctor then says less and
// nothing new. It must never change a value that was read.

import { createHash } from "node:crypto";
import { SeededRandom } from "../../../sim/random.ts";
import type { Peer } from "../../host/cluster/peer.ts";
import { type FindingId, TRAITS } from "../../host/finding-ids.ts";
import type { Problem } from "../causes/chains.ts";
import { diagnose } from "../causes/diagnose.ts";
import { isFault } from "../causes/links.ts";
import { isJournal } from "../facts/journal-facts.ts";
import { gauge } from "../facts/metrics-view.ts";
import type { ApiServerView, MemberView, NodeView, Observation } from "../model/observation.ts";
import { known } from "../observe/collect/known.ts";
import { allFindings } from "../rules/findings/all.ts";

type Failed = { readonly kind: "login" | "silent" | "reset"; readonly text: string };
type Loss = { readonly name: string; readonly of: (whole: Observation, failure: Failed) => Observation };
type Changes<T> = { readonly [Field in keyof T]?: T[Field] | undefined };
type Losses<T> = Readonly<Record<string, (whole: T, failure: Failed) => Changes<T>>>;

const FAILURES: readonly Failed[] = [
  { kind: "login", text: "etcdserver: permission denied" },
  { kind: "silent", text: "it did not answer in time" },
  { kind: "reset", text: "read ECONNRESET" },
];

/** Findings that describe the same fault as others, with less detail. */
const SAYS_LESS_THAN: Readonly<Partial<Record<FindingId, readonly FindingId[]>>> = {
  "net.link-down": ["net.asymmetric", "net.partition", "net.peer-path"],
  "net.partition": ["net.asymmetric", "net.peer-path"],
  "net.peer-path": ["net.asymmetric", "net.partition", "net.link-down"],
  "quorum.not-serving": ["member.down", "quorum.lost"],
  "quorum.no-spare": ["quorum.lost", "member.down"],
  "member.down": ["journal.absent"],
  "disk.full": ["disk.inodes"],
  "db.quota": ["db.nospace"],
};

/** Losses of fields that are read, and fail, independently of each other. */
function each<T>(...fields: readonly (keyof T & string)[]): Losses<T> {
  return Object.fromEntries(fields.map((field) => [field, () => ({ [field]: undefined }) as Changes<T>]));
}

const NO_STATUS = { status: undefined, alarms: undefined, hash: undefined, store: undefined };
const OF_MEMBER: Losses<MemberView> = {
  ...each<MemberView>("memberList", "hash", "store", "http", "clock", "flags", "certificate", "access"),
  status: () => NO_STATUS,
  "status and list": () => ({ ...NO_STATUS, memberList: undefined }),
  metrics: () => ({ metrics: undefined, flags: undefined }),
  pages: () => ({ metrics: undefined, flags: undefined, http: undefined, clock: undefined }),
  "second reading": ({ metrics }) => ({
    metrics: metrics && { ...metrics, first: metrics.last, seconds: 0 },
  }),
};
const OF_NODE: Losses<NodeView> = {
  ...each<NodeView>("log", "apiServerLog", "filesystem", "files", "memberBytes", "obstacles", "container"),
  ...each<NodeView>("cgroup", "cpu", "descriptors", "pressure", "apiServerFlags", "stuckConnections"),
  directory: () => ({ directory: undefined, hasData: undefined, files: undefined, memberBytes: undefined }),
  certificates: () => ({ certificates: [] }),
  copies: (_, { text }) => ({ snapshots: [], spareCopies: [], unsearched: [{ path: "/var", reason: text }] }),
};
const OF_REPLICA: Losses<ApiServerView> = each<ApiServerView>("metrics", "reasons");
const OF_WHOLE: Losses<Observation> = {
  ...each<Observation>("seen", "paths", "peerConnections", "keys", "load", "history", "processes"),
  ...each<Observation>("backupStore"),
  "tested lists": ({ kubernetes }) => ({ kubernetes: kubernetes && { ...kubernetes, testedLists: [] } }),
};

function changed<T extends object>(whole: T, changes: Changes<T>): T {
  return known<T>({ ...whole, ...changes });
}

/** The survey has made the same calls. */
function surveyed(peer: Peer, { status, memberList }: MemberView, failure: Failed): Peer {
  const members = memberList && peer.members;
  if (status !== undefined && (members !== undefined || peer.members === undefined)) return peer;
  return { ...peer, status: status && peer.status, members, state: "waiting", failure };
}

function memberLoss(name: string, at: number | "all"): Loss {
  const of = (whole: Observation, failure: Failed): Observation => {
    const isMeant = (one: MemberView, index: number): boolean =>
      one.reachable && (at === "all" || at === index);
    const members = whole.members.map((one, index) =>
      isMeant(one, index) ? changed(one, OF_MEMBER[name]!(one, failure)) : one,
    );
    const survey = whole.survey?.map((peer) => {
      const member = members.find((one, index) => isMeant(one, index) && one.id === peer.id);
      return member && peer.status ? surveyed(peer, member, failure) : peer;
    });
    return changed(whole, { members, survey });
  };
  return { name: `${name} of member ${at}`, of };
}

function lossesOf({ members, node, kubernetes }: Observation): Loss[] {
  const losses = <T>(
    table: Losses<T>,
    apply: (whole: Observation, change: (part: T) => Changes<T>) => Changes<Observation>,
  ) =>
    Object.entries(table).map(
      ([name, change]): Loss => ({
        name,
        of: (whole, failure) =>
          changed(
            whole,
            apply(whole, (part) => change(part, failure)),
          ),
      }),
    );
  const responding = members.flatMap(({ reachable }, at) => (reachable ? [at] : []));
  return [
    ...Object.keys(OF_MEMBER).flatMap((name) =>
      [...responding, "all" as const].map((at) => memberLoss(name, at)),
    ),
    ...losses(OF_WHOLE, (whole, change) => change(whole)),
    ...losses(node ? OF_NODE : {}, (whole, change) => ({ node: changed(whole.node!, change(whole.node!)) })),
    ...losses(kubernetes ? OF_REPLICA : {}, ({ kubernetes: api }, change) => ({
      kubernetes: { ...api!, replicas: api!.replicas.map((one) => changed(one, change(one))) },
    })),
  ];
}

function stepsOf(problems: readonly Problem[]): { readonly name: string; readonly losesData: boolean }[] {
  return problems.flatMap(({ occurrence }) =>
    occurrence.fix.map(({ losesData = false, verb, text, on = "any machine" }) => ({
      name: `${verb ?? (losesData ? "a step" : text)} on ${on}`,
      losesData,
    })),
  );
}

/** What the diagnosis with `less` evidence claims, and that with the `whole` does not. */
export function newClaims(whole: readonly Problem[], less: readonly Problem[]): string[] {
  const said = whole.filter(isFault).map(({ finding }) => finding.id);
  const isKnown = ({ finding: { id } }: Problem): boolean =>
    said.includes(id) || (SAYS_LESS_THAN[id]?.some((one) => said.includes(one)) ?? false);
  // A sign, a guess and the user's own error say that something is wrong, and are never called its cause.
  const isClaim = ({ finding, kind, occurrence }: Problem): boolean =>
    kind !== "sign" && occurrence.basis !== "guess" && TRAITS[finding.id].about !== "request";
  const causes = less.filter((one) => isFault(one) && isClaim(one) && !isKnown(one));
  // The same command may get a warning, if less is known about what it gives up.
  const advised = stepsOf(whole).map(({ name }) => name);
  const steps = stepsOf(less).flatMap(({ name, losesData }) =>
    losesData && !advised.includes(name) ? name : [],
  );
  return [
    ...causes.map(({ finding }) => `the fault ${finding.id}`),
    ...steps.map((step) => `the loss of data by ${step}`),
  ];
}

/** The tests of findings change a value in a member's status or in its metrics, whereas a real member has it in both. A real replica also has its flag. */
export function asRealMembers(observation: Observation): Observation {
  const members = observation.members.map((member) => {
    const { id, status, hash, metrics } = member;
    if (status === undefined || metrics === undefined) return member;
    const isFailing = gauge(metrics, "cairn_journal_stopped") || gauge(metrics, "cairn_journal_failing");
    const errors = isFailing ? ["journal: it fails"] : [];
    const same = known<Record<string, number>>({
      etcd_server_has_leader: Number(status.leader !== "0"),
      etcd_server_is_leader: Number(status.leader === id),
      etcd_server_is_learner: Number(status.isLearner),
      etcd_server_proposals_applied_total: status.raftAppliedIndex,
      etcd_server_proposals_committed_total: status.raftAppliedIndex,
      etcd_server_quota_backend_bytes: status.dbSizeQuota || undefined,
      etcd_mvcc_db_total_size_in_bytes: status.dbSize,
      etcd_mvcc_db_total_size_in_use_in_bytes: status.dbSizeInUse,
      etcd_debugging_mvcc_current_revision: status.revision,
      etcd_debugging_mvcc_compact_revision: hash?.compactRevision,
    });
    const before = Object.entries(same).map(([name, value]) => [
      name,
      value - ((metrics.last[name] ?? 0) - (metrics.first[name] ?? 0)),
    ]);
    return {
      ...member,
      status: { ...status, errors: [...status.errors, ...errors] },
      metrics: {
        ...metrics,
        first: { ...metrics.first, ...Object.fromEntries(before) },
        last: { ...metrics.last, ...same },
      },
    };
  });
  const { node } = observation;
  const isReplica = node !== undefined && isJournal(observation);
  return {
    ...observation,
    members,
    ...(isReplica && { node: { ...node, flags: { "journal-url": "…", ...node.flags } } }),
  };
}

/** Tries `count` drawn combinations of failures on each incident or, with Infinity, every single failure. */
export function claimsWithLessEvidence(
  incidents: readonly (readonly [string, Observation])[],
  count: number,
  seed = 1,
): string[] {
  const findings = allFindings();
  return incidents.flatMap(([name, observation]) => {
    const whole = diagnose(observation, findings).problems;
    const losses = lossesOf(observation);
    // An incident keeps its draws when others are added.
    const story = `${seed} ${losses.length} ${whole.map(({ occurrence }) => occurrence.summary)}`;
    const random = new SeededRandom(createHash("sha256").update(story).digest().readUInt32LE());
    const draw = (): Loss[] => Array.from({ length: 1 + random.below(3) }, () => random.pick(losses));
    const trials = count === Infinity ? losses.map((one) => [one]) : Array.from({ length: count }, draw);
    return trials.flatMap((trial) => {
      const failure = random.pick(FAILURES);
      const gaps = trial.map(({ name: what }) => ({ what, why: failure.text, advice: "try again" }));
      const less = trial.reduce((rest, { of }) => of(rest, failure), observation);
      const { problems } = diagnose({ ...less, gaps: [...less.gaps, ...gaps] }, findings);
      return newClaims(whole, problems).map(
        (claim) => `${claim} | without ${trial.map((one) => one.name).join(", ")} | ${name}`,
      );
    });
  });
}
