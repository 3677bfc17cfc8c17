// Decides when a slow member sends its clients to the other members, which is the condition `lagging`. It must never do
// so while the others could not serve them.
import type { EtcdError } from "../../base/errors.ts";
import type { Action, Decision } from "./actions.ts";
import { EFFECTS } from "./conditions.ts";

/** A pause or a stall that has ended makes a member look slow for one more round, although it is about to catch up. */
const ROUNDS_BEFORE_LEAVING = { stalled: 1, otherwise: 2 };
/** Rounds with timely reads before a member takes its clients back. One that lacks CPU time would soon fall behind again. */
const ROUNDS_BEFORE_RETURN = { starved: 5, otherwise: 1 };
/** One round without the others' reports may be this member's own fault. */
const ROUNDS_WITHOUT_QUORUM_MAX = 1;

/** Consecutive rounds in which this member's test read was on time, and in which the others could not do without it. */
export type DiversionState = { readonly roundsTimely: number; readonly roundsWithoutQuorum: number };

export const FIRST_DIVERSION_STATE: DiversionState = { roundsTimely: 0, roundsWithoutQuorum: 0 };

export type DiversionRound = {
  readonly isDiverting: boolean;
  readonly isBehind: boolean;
  /** Consecutive rounds in which a quorum of the others was much faster. */
  readonly roundsOutpaced: number;
  /** Whether the others are a healthy quorum, and there is a leader. */
  readonly isDispensable: boolean;
  readonly lacksCpu: boolean;
  /** True from an election timeout on, which is earlier than the condition `diskStalled`. */
  readonly isWriteStalled: boolean;
  /** That of the active conditions. */
  readonly timeoutError: EtcdError | undefined;
};

/** A round begins with a look at the test read of the previous one. A read can fail at any time. */
export type DiversionObservation = DiversionRound | "read has ended" | "read is late" | "read has failed";

export function decideDiversion(
  state: DiversionState,
  observation: DiversionObservation,
): Decision<DiversionState> {
  if (typeof observation !== "string") return decideRound(state, observation);
  // A failed read has ended too, and the next round must not count it as timely.
  const rounds = { "read has ended": state.roundsTimely + 1, "read is late": 0, "read has failed": -1 };
  return { state: { ...state, roundsTimely: rounds[observation] }, actions: [] };
}

function decideRound(before: DiversionState, round: DiversionRound): Decision<DiversionState> {
  const { isBehind, isDispensable } = round;
  const state = {
    roundsTimely: isBehind ? 0 : before.roundsTimely,
    roundsWithoutQuorum: isDispensable ? 0 : before.roundsWithoutQuorum + 1,
  };
  const hasCaughtUp = state.roundsTimely >= ROUNDS_BEFORE_RETURN[round.lacksCpu ? "starved" : "otherwise"];
  const isOutpaced =
    round.roundsOutpaced >= ROUNDS_BEFORE_LEAVING[round.isWriteStalled ? "stalled" : "otherwise"];
  const isDiverting = round.isDiverting
    ? !hasCaughtUp && state.roundsWithoutQuorum <= ROUNDS_WITHOUT_QUORUM_MAX
    : isBehind && isDispensable && isOutpaced;
  const actions: Action[] = [];
  // The outcome of the proposed writes stays unknown until the disk works again.
  const error = round.isWriteStalled ? EFFECTS.diskStalled.timeoutError : round.timeoutError;
  if (isDiverting && isDispensable && error !== undefined) actions.push({ kind: "fail proposals", error });
  if (isDiverting === round.isDiverting) return { state, actions };
  const reason = hasCaughtUp ? "it has caught up" : "no quorum of the other members is healthy";
  actions.push(
    { kind: "set", condition: "lagging", to: isDiverting },
    isDiverting
      ? { kind: "warn", message: "this member cannot keep up, and sends its clients to the other members" }
      : { kind: "warn", message: "this member serves clients again", fields: { reason } },
  );
  return { state, actions };
}
