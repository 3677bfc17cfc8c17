// Decides what a memory limit means that is smaller than that of the other voters (decision 311). While they form a
// quorum with ample headroom, this member raises no alarm at its memory quota. It is then "out of memory": it neither
// leads nor serves, and stops applying before its limit. It must keep voting, and acknowledges as long as its log may grow.
import { humanBytes } from "../../base/go/human-bytes.ts";
import {
  advisedLimitMib,
  isHeapBound,
  type MemoryUse,
  memoryLimitFor,
  memoryQuotaBytes,
  quotaShare,
} from "../../core/apply/memory-quota.ts";
import { type Report, reachedOnlyByLeader } from "../network/peer-reports.ts";
import type { Headroom } from "../upkeep/alarm-raiser.ts";
import type { Action, Decision } from "./actions.ts";
import { quorumWithHeadroom, ROUNDS_BEFORE_ALARM } from "./headroom.ts";
import {
  AMPLE_SHARE,
  APPLY_SHARE_MAX,
  hasHeadroom,
  INDEXES_SHARE_MAX,
  isLarger,
  largestUse,
  type OwnMemory,
  snapshotFits,
  successorsAmong,
  takesWrites,
} from "./memory-headroom.ts";
import {
  FIRST_MEMORY_MODE,
  isHolding,
  type MemoryMode,
  type ModeFacts,
  nextMemoryMode,
} from "./memory-mode.ts";
import type { Round } from "./polling.ts";

/** The positions of unapplied entries may take this share of the memory quota. */
const BACKLOG_SHARE_MAX = 0.25;
/** The limit of their size on disk is the backend quota, or this if there is none. */
const BACKLOG_BYTES_MAX = 8 * 2 ** 30;
/** The cluster needs no alarm to protect a member that is already out, so that waits for the restart of a voter. */
const ROUNDS_BEFORE_ABSENCE = 5;
/** The data must fit for this many rounds. Meanwhile a leader prepares to send a snapshot (version-monitor.ts). */
const ROUNDS_BEFORE_COPY = 4;
/** A member whose copy did not fit after all waits this long before it takes another. */
const COPY_PAUSE_MILLIS = 60 * 60 * 1000;
/** A member that does not apply cannot see its alarm. It proposes it in the first rounds of a term, and then rarely. */
const ANNOUNCEMENTS = { first: 3, everyRounds: 30 };
const MIB = 2 ** 20;

export type MemoryState = {
  readonly mode: MemoryMode;
  readonly headroom: Headroom;
  /** Those of the last round. */
  readonly reports: readonly Report[];
  /** How many more voters of the running round may lack headroom before no quorum can have it. */
  readonly spareVoters: number;
  /** What the cluster's data took when another voter last reported it. */
  readonly clusterUse: MemoryUse | undefined;
  readonly roundsWithoutQuorum: number;
  readonly roundsThatFit: number;
  /** The earliest times of the next leadership transfer, and of the next copy. */
  readonly handOverAt: number;
  readonly copyAt: number;
  /** The alarm that this member announces while it holds entries, and the number of rounds since it first did. */
  readonly announced:
    | { readonly term: number; readonly isRaised: boolean; readonly rounds: number }
    | undefined;
  /** The memory limit that the log has last advised. */
  readonly loggedBytes: number;
};

export type MemoryFacts = OwnMemory & {
  readonly now: number;
  readonly otherVoters: number;
  readonly quorum: number;
  readonly isStarting: boolean;
  readonly hasLeader: boolean;
  readonly isLeader: boolean;
  readonly term: number;
  readonly applied: number;
  readonly committed: number;
  readonly electionMillis: number;
};

/** The entries that are not applied. `bytes` is their size on disk, and `tableBytes` the memory for their positions. */
type Backlog = {
  readonly entries: number;
  readonly bytes: number;
  readonly tableBytes: number;
  readonly quotaBytes: number;
};

export type MemoryEvent =
  | { readonly kind: "heartbeat" | "round begins" }
  | { readonly kind: "report"; readonly report: Report }
  | ({ readonly kind: "round ends" } & Round)
  | { readonly kind: "snapshot refused"; readonly index: number }
  /** These two follow each round while the member holds entries. `use` is reported, estimated or unknown. */
  | ({ readonly kind: "backlog" } & Backlog)
  | { readonly kind: "cluster's data"; readonly use: MemoryUse | undefined };

/** `isRebuilding` is true if this process begins by taking a copy. */
export function firstMemoryState(now: number, isRebuilding: boolean): MemoryState {
  return {
    mode: FIRST_MEMORY_MODE,
    headroom: "unknown",
    reports: [],
    spareVoters: 0,
    clusterUse: undefined,
    roundsWithoutQuorum: 0,
    roundsThatFit: 0,
    handOverAt: 0,
    copyAt: isRebuilding ? now + COPY_PAUSE_MILLIS : 0,
    announced: undefined,
    loggedBytes: 0,
  };
}

export function decideMemory(
  state: MemoryState,
  facts: MemoryFacts,
  event: MemoryEvent,
): Decision<MemoryState> {
  switch (event.kind) {
    case "heartbeat":
      return heartbeat(state, facts);
    case "round begins":
      return { state: { ...state, spareVoters: facts.otherVoters - facts.quorum }, actions: [] };
    case "report":
      return { state: reported(state, facts, event.report), actions: [] };
    case "round ends":
      return roundEnded(state, facts, event);
    case "snapshot refused":
      return update(state, { ...facts, committed: Math.max(facts.committed, event.index) }, event.kind);
    case "backlog":
      return checkBacklog(state, facts, event);
    case "cluster's data":
      return considerCopy(state, facts, event.use);
  }
}

export function isOutOfMemory({ mode }: MemoryState): boolean {
  return mode.kind !== "serving";
}

/** Whether the member asks the others at intervals. `used` is the used share of its memory quota. */
export function needsReports(state: MemoryState, used: number): boolean {
  return isOutOfMemory(state) || used >= AMPLE_SHARE;
}

/** Whether a heartbeat changes nothing while the member needs no reports. An idle member then saves the CPU time. */
export function isAtRest({ mode, headroom, roundsWithoutQuorum }: MemoryState): boolean {
  return mode.kind === "serving" && mode.isProven && headroom === "unknown" && roundsWithoutQuorum === 0;
}

export function headroomOf(state: MemoryState, { otherVoters }: Pick<MemoryFacts, "otherVoters">): Headroom {
  return otherVoters === 0 ? "none" : state.headroom;
}

/** Whether applying more entries could exceed the memory limit, and the cluster can go on without this member. */
export function holdsEntries(state: MemoryState, facts: MemoryFacts): boolean {
  const used = usedOf(facts);
  if (used < APPLY_SHARE_MAX || facts.otherVoters === 0) return false;
  if (state.headroom !== "none") return true;
  // If no member has more memory, all must go on, or they would never apply the deletes that end the alarm.
  return (
    used >= INDEXES_SHARE_MAX && state.reports.some((each) => takesWrites(each) && isLarger(each, facts))
  );
}

/** Whether the cluster can do without this member, so that it may refuse a snapshot that does not fit. */
export function isDispensable(state: MemoryState, facts: MemoryFacts): boolean {
  return state.headroom === "quorum" || state.headroom === "absent" || holdsEntries(state, facts);
}

/** The memory limit that a member which is out of memory needs. */
export function neededBytes(state: MemoryState, own: OwnMemory): number {
  return Math.max(own.limits.limitBytes, advisedLimitMib(indexBytesOf(state, own)) * MIB);
}

function usedOf({ use, limits }: OwnMemory): number {
  return quotaShare(use, limits);
}

function indexBytesOf({ clusterUse }: MemoryState, { use }: OwnMemory): number {
  return Math.max(use.indexBytes, clusterUse?.indexBytes ?? 0);
}

function heartbeat(before: MemoryState, facts: MemoryFacts): Decision<MemoryState> {
  const { state, actions } = update(before, facts);
  if (!needsReports(before, usedOf(facts)))
    return { state: { ...state, headroom: "unknown", roundsWithoutQuorum: 0 }, actions };
  if (!isOutOfMemory(state) || !facts.isLeader || facts.now < state.handOverAt) return { state, actions };
  const candidates = successorsAmong(state.reports, facts);
  return {
    state: { ...state, handOverAt: facts.now + facts.electionMillis },
    actions: [...actions, { kind: "hand over", candidates, why: "this member is out of memory" }],
  };
}

/** The alarm does not wait for a slow member whose report cannot change the outcome. */
function reported(state: MemoryState, facts: MemoryFacts, report: Report): MemoryState {
  if (state.headroom !== "unknown" || hasHeadroom(report, facts)) return state;
  const spareVoters = state.spareVoters - 1;
  return { ...state, spareVoters, headroom: spareVoters < 0 ? "none" : "unknown" };
}

function roundEnded(before: MemoryState, facts: MemoryFacts, round: Round): Decision<MemoryState> {
  const { reports } = round;
  const clusterUse =
    largestUse(reports, facts.limits) ?? (isHolding(before.mode) ? before.clusterUse : undefined);
  const judged = { ...before, ...judge(before, facts, round), reports, clusterUse };
  const isWelcome = headroomOf(judged, facts) === "none" || snapshotFits(reports, facts);
  const { state, actions } = update(judged, facts, isWelcome ? "snapshot is welcome" : undefined);
  if (!isHolding(state.mode)) return { state: { ...state, roundsThatFit: 0 }, actions };
  const announcement = announce(state, facts);
  return { state: announcement.state, actions: [...actions, ...announcement.actions] };
}

function judge(
  state: MemoryState,
  facts: MemoryFacts,
  { reports, silent }: Round,
): Pick<MemoryState, "headroom" | "roundsWithoutQuorum"> {
  const withHeadroom = reports.filter((each) => hasHeadroom(each, facts)).length;
  const reachedByLeader = Math.min(silent, reachedOnlyByLeader(reports));
  const answer = quorumWithHeadroom({ withHeadroom, silent, reachedByLeader, quorum: facts.quorum });
  if (answer === "yes") return { headroom: "quorum", roundsWithoutQuorum: 0 };
  const roundsWithoutQuorum = state.roundsWithoutQuorum + 1;
  if (answer === "no") return { headroom: "none", roundsWithoutQuorum };
  const isOut = isOutOfMemory(state);
  // A member that is cut off has learned nothing, and must not come back with an alarm.
  if (reports.length === 0 && (isOut || !facts.hasLeader))
    return { headroom: isOut ? state.headroom : "unknown", roundsWithoutQuorum: 0 };
  if (isOut && withHeadroom > 0)
    return {
      headroom: roundsWithoutQuorum < ROUNDS_BEFORE_ABSENCE ? state.headroom : "absent",
      roundsWithoutQuorum,
    };
  return {
    headroom: roundsWithoutQuorum < ROUNDS_BEFORE_ALARM ? state.headroom : "none",
    roundsWithoutQuorum,
  };
}

function announce(state: MemoryState, { hasLeader, term }: MemoryFacts): Decision<MemoryState> {
  const { announced, headroom } = state;
  if (!hasLeader || state.reports.length === 0 || headroom === "unknown") return { state, actions: [] };
  const isRaised = headroom !== "quorum";
  const rounds = announced?.term === term && announced.isRaised === isRaised ? announced.rounds + 1 : 0;
  const isDue = rounds < ANNOUNCEMENTS.first || rounds % ANNOUNCEMENTS.everyRounds === 0;
  return {
    state: { ...state, announced: { term, isRaised, rounds } },
    actions: isDue ? [{ kind: "announce alarm", isRaised }] : [],
  };
}

function checkBacklog(before: MemoryState, facts: MemoryFacts, backlog: Backlog): Decision<MemoryState> {
  const isFull =
    backlog.bytes >= Math.min(backlog.quotaBytes, BACKLOG_BYTES_MAX) ||
    backlog.tableBytes >= BACKLOG_SHARE_MAX * memoryQuotaBytes(facts.limits.limitBytes);
  if (!isFull) return { state: before, actions: [] };
  const { state, actions } = update(before, facts, "backlog is full");
  const line: Action = {
    kind: "error",
    message: "this member is out of memory and its log is full; it votes, but acknowledges no more writes",
    fields: {
      "unapplied-entries": backlog.entries,
      "unapplied-size": humanBytes(backlog.bytes),
      advice: adviceFor(state, facts),
    },
  };
  return { state, actions: [...actions, line] };
}

function considerCopy(
  state: MemoryState,
  { limits, now }: MemoryFacts,
  use: MemoryUse | undefined,
): Decision<MemoryState> {
  const fits = state.headroom === "quorum" && use !== undefined && quotaShare(use, limits) <= AMPLE_SHARE;
  const roundsThatFit = fits ? state.roundsThatFit + 1 : 0;
  return {
    state: { ...state, roundsThatFit, clusterUse: use ?? state.clusterUse },
    actions: roundsThatFit >= ROUNDS_BEFORE_COPY && now >= state.copyAt ? [{ kind: "take copy" }] : [],
  };
}

function update(before: MemoryState, facts: MemoryFacts, event?: ModeFacts["event"]): Decision<MemoryState> {
  const used = usedOf(facts);
  const mode = nextMemoryMode(before.mode, {
    used,
    headroom: headroomOf(before, facts),
    hasPeerWithHeadroom: before.reports.some((each) => hasHeadroom(each, facts)),
    holdsEntries: holdsEntries(before, facts),
    isStarting: facts.isStarting,
    applied: facts.applied,
    committed: facts.committed,
    event,
  });
  const state = { ...before, mode, announced: isHolding(mode) ? before.announced : undefined };
  if (isOutOfMemory(state)) return stayOut(state, facts, isOutOfMemory(before));
  if (!isOutOfMemory(before)) return { state, actions: [] };
  const fields = { "memory-quota-used": used.toFixed(2) };
  return {
    state,
    actions: [
      { kind: "set", condition: "outOfMemory", to: false },
      { kind: "warn", message: "this member serves clients again", fields },
    ],
  };
}

/** Logs the limit that is needed, and again whenever the data has outgrown it. */
function stayOut(state: MemoryState, own: OwnMemory, wasOut: boolean): Decision<MemoryState> {
  const [{ limitBytes }, needed] = [own.limits, neededBytes(state, own)];
  const to = `this member is out of memory, and needs a memory limit of ${Math.ceil(needed / MIB)} MiB`;
  const set: Action = { kind: "set", condition: "outOfMemory", to };
  if (wasOut && memoryLimitFor(indexBytesOf(state, own)) <= Math.max(state.loggedBytes, limitBytes))
    return { state, actions: [set] };
  const line: Action = {
    kind: "error",
    message: "this member is out of memory and serves no clients; the other members continue",
    fields: {
      "memory-limit": humanBytes(limitBytes),
      "needed-memory-limit": humanBytes(needed),
      advice: adviceFor(state, own),
    },
  };
  return { state: { ...state, loggedBytes: needed }, actions: [set, line] };
}

function adviceFor(state: MemoryState, own: OwnMemory): string {
  const larger = isHeapBound(own.use, own.limits)
    ? "a larger heap for its leases (Cairn's npm package with NODE_OPTIONS=--max-old-space-size) and "
    : "";
  return `restart this member with ${larger}a memory limit of at least ${Math.ceil(neededBytes(state, own) / MIB)} MiB; or delete keys, revoke leases and compact through the other members`;
}
