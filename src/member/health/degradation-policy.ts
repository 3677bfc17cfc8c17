// Decides whether a slow member is degraded, and whether it gives up its leadership (decisions 018 and 381). Nothing
// happens unless a quorum of the others is much faster, and a leader hands over only if it holds clients back.
import type { MemberId } from "../../base/brand.ts";
import { goDuration } from "../../base/go/duration.ts";
import type { MemberProgress, ReplicationLag } from "../consensus/engine.ts";
import type { Report } from "../network/peer-reports.ts";
import type { Slowness } from "../network/transport.ts";
import type { Action, Decision } from "./actions.ts";
import type { ConditionName } from "./conditions.ts";
import { type Resource, slowResources, worseResources } from "./slowness.ts";
import { canLead } from "./succession.ts";

export const ROUND_MILLIS = 1000;
/** A member is degraded after this many consecutive rounds, and well again after that many. One pause spans at most two. */
const ROUNDS_UNTIL_DEGRADED = 3;
const ROUNDS_UNTIL_WELL = 5;
/** A leader holds clients back if it waits for a CPU for this share of the time. */
const STARVED_WAIT_SHARE = 0.25;
/** If the work of leading is what starves a member, each successor is starved too. It keeps its role for this long. */
const STARVED_TENURE_MILLIS = 20_000;
/** Without a pressing reason, a transfer needs voters whose fsyncs take at most this share of an election timeout. */
const QUICK_VOTE_SHARE = 0.25;

const ADVICE: Readonly<Record<Resource, string>> = {
  disk: 'run "cairn doctor" on this node; check its disk, and the processes that share it',
  cpu: 'run "cairn doctor" on this node; check its CPU limit, and the processes that share its CPUs',
};

export type DegradationState = {
  /** What this member lacks, from when a quorum of the others is much faster until none is; empty if it is not degraded. */
  readonly resources: readonly Resource[];
  /** Consecutive rounds in which a quorum was healthier, and in which no voter was. */
  readonly roundsOutpaced: number;
  readonly roundsWell: number;
  /** The commit index at the previous round. */
  readonly committed: number;
  /** The entry with which this leader has last tested the others' disks. */
  readonly testIndex: number | undefined;
};

export const FIRST_DEGRADATION_STATE: DegradationState = {
  resources: [],
  roundsOutpaced: 0,
  roundsWell: 0,
  committed: 0,
  testIndex: undefined,
};

/** What a slow member knows when the other voters have reported. */
export type SlowRound = Omit<ReplicationLag, "followers"> & {
  readonly reports: readonly Report[];
  readonly quorum: number;
  readonly own: Slowness;
  /** The age of the running flush. */
  readonly flushingMillis: number;
  readonly conditions: readonly ConditionName[];
  readonly electionMillis: number;
  readonly isLeader: boolean;
  /** The time since the last leadership transfer that this member has seen. */
  readonly tenureMillis: number;
  readonly progress: ReadonlyMap<MemberId, Pick<MemberProgress, "match">>;
  readonly committedIndex: number;
  readonly lastIndex: number;
};

export type Comparison = {
  /** The voters that could lead and are much faster, each with the resources in which it is. */
  readonly healthier: readonly (Report & { readonly resources: readonly Resource[] })[];
  /** Whether the others that are healthier, or not slow at all, form a quorum. */
  readonly hasHealthyQuorum: boolean;
  /** Whether this member's reads wait for entries that it has not applied. */
  readonly isBehind: boolean;
};

export type OwnPace = {
  readonly slow: readonly Resource[];
  /** Whether a flush has ended in this round, or is running. */
  readonly hasUsedDisk: boolean;
  readonly isDiverting: boolean;
};

/** Whether this round needs the others' reports. A disk that was slow and is idle now has shown nothing new. */
export function planRound({ slow, hasUsedDisk, isDiverting }: OwnPace): "ask" | "not slow" | "skip" {
  if (isDiverting) return "ask";
  if (slow.length === 0) return "not slow";
  return hasUsedDisk || slow.includes("cpu") ? "ask" : "skip";
}

/** Whether this voter could lead, and is not slow. */
export function isHealthy(report: Report): boolean {
  const slowness = report.cairn?.slowness;
  return canLead(report) && (slowness === undefined || slowResources(slowness).length === 0);
}

export function compare({ committed }: DegradationState, round: SlowRound): Comparison {
  const { own, reports } = round;
  const isStalled = round.flushingMillis >= limitMillis(round);
  const isLagging = round.lagMillis >= limitMillis(round);
  // etcd reports no figures, but a quorum is much faster if it has long committed what this member still waits for.
  const isOutrun = isLagging || (isStalled && committed > round.flushedIndex);
  const worse = ({ cairn }: Report): Resource[] => {
    if (cairn?.slowness === undefined) return isOutrun ? slowResources(own) : [];
    const isWorseItself = !isStalled && worseResources(cairn.slowness, own).length > 0;
    return isWorseItself ? [] : worseResources(own, cairn.slowness);
  };
  const able = reports.filter(canLead).map((each) => ({ ...each, resources: worse(each) }));
  const healthy = able.filter((each) => each.resources.length > 0 || isHealthy(each));
  return {
    healthier: able.filter(({ resources }) => resources.length > 0),
    hasHealthyQuorum: healthy.length >= round.quorum,
    isBehind: isLagging || round.isAtBound,
  };
}

export function decideDegradation(
  state: DegradationState,
  observation: SlowRound | "not slow",
): Decision<DegradationState> {
  if (observation === "not slow") return notOutpaced(state, true);
  const comparison = compare(state, observation);
  const { healthier } = comparison;
  // A degraded member that the quorum needs again no longer has a faster quorum beside it, but its alert must not end.
  const isWell = healthier.length === 0 && !observation.conditions.includes("lagging");
  const counted = { ...state, committed: observation.committedIndex };
  if (healthier.length < observation.quorum) return notOutpaced(counted, isWell);
  const degraded = outpaced(counted, observation, comparison);
  const resigned = resign(degraded.state, observation, successorsOf(observation, comparison));
  return { state: resigned.state, actions: [...degraded.actions, ...resigned.actions] };
}

/** A flush or a read that takes this long counts as stalled. */
function limitMillis({ electionMillis }: SlowRound): number {
  return Math.max(ROUND_MILLIS, electionMillis);
}

function notOutpaced(before: DegradationState, isWell: boolean): Decision<DegradationState> {
  const roundsWell = isWell ? before.roundsWell + 1 : 0;
  const state = { ...before, roundsOutpaced: 0, roundsWell, testIndex: undefined };
  if (roundsWell < ROUNDS_UNTIL_WELL || state.resources.length === 0) return { state, actions: [] };
  return {
    state: { ...state, resources: [] },
    actions: [
      { kind: "set", condition: "degraded", to: false },
      { kind: "info", message: "this member is no longer much slower than the others" },
    ],
  };
}

function outpaced(
  before: DegradationState,
  { own, conditions }: SlowRound,
  { healthier }: Comparison,
): Decision<DegradationState> {
  const state = { ...before, roundsOutpaced: before.roundsOutpaced + 1, roundsWell: 0 };
  if (state.roundsOutpaced < ROUNDS_UNTIL_DEGRADED) return { state, actions: [] };
  const resources = [...new Set(healthier.flatMap((each) => each.resources))];
  const actions: Action[] = [{ kind: "set", condition: "degraded", to: true }];
  // A flush that waits for space or for lost files has its own log line, with better advice.
  const isExplained = conditions.includes("diskFull") || conditions.includes("filesLost");
  if (before.resources.length === 0 && !isExplained)
    actions.push({
      kind: "warn",
      message: "this member is degraded: it is much slower than the others",
      fields: {
        resource: resources.join(","),
        "fsync-duration": goDuration(Math.round(own.diskMillis)),
        "time-waiting-for-cpu": `${Math.min(100, Math.round(100 * own.waitShare))}%`,
        advice: `${ADVICE[resources[0]!]}. Restart no other member until then`,
      },
    });
  return { state: { ...state, resources }, actions };
}

/** The members to which this one would hand over. There are none unless it is a leader that holds clients back. */
function successorsOf(round: SlowRound, { healthier, isBehind }: Comparison): readonly Report[] {
  const { own, conditions } = round;
  const isStarved =
    round.tenureMillis >= STARVED_TENURE_MILLIS &&
    own.waitShare >= STARVED_WAIT_SHARE &&
    healthier.filter(({ resources }) => resources.includes("cpu")).length >= round.quorum;
  const holdsClientsBack =
    isBehind || isStarved || conditions.includes("diskStalled") || conditions.includes("filesLost");
  if (!round.isLeader || !holdsClientsBack) return [];
  // Under an etcd leader, a member with a stalled disk could no longer serve its clients.
  const limit = limitMillis(round);
  return healthier.filter(
    ({ cairn }) => isBehind || (cairn?.slowness?.diskMillis ?? limit) <= QUICK_VOTE_SHARE * limit,
  );
}

/**
 * A follower whose disk has frozen since its last write still reports good figures, and could not store its vote. So the
 * leader proposes a test entry in each round, and hands over only if a quorum has stored it.
 */
function resign(
  state: DegradationState,
  { quorum, progress, lastIndex }: SlowRound,
  successors: readonly Report[],
): Decision<DegradationState> {
  const untested = { ...state, testIndex: undefined };
  if (successors.length < quorum) return { state: untested, actions: [] };
  const candidates = successors.filter(({ id }) => (progress.get(id)?.match ?? 0) >= (state.testIndex ?? 0));
  if (candidates.length < quorum) return { state, actions: [] };
  if (state.testIndex === undefined || state.roundsOutpaced < ROUNDS_UNTIL_DEGRADED)
    return { state: { ...state, testIndex: lastIndex + 1 }, actions: [{ kind: "propose test entry" }] };
  const why = "this member is much slower than a quorum of the others";
  return { state: untested, actions: [{ kind: "hand over", candidates, why }] };
}
