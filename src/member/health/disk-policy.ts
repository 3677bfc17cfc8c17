// Decides what a full disk means. A single member rejects writes (NOSPACE). In a cluster, the other members continue:
// a full follower stops acknowledging once its reserve is used up, and a full leader transfers leadership to a member
// with space. NOSPACE is raised only when the members with space do not form a quorum, because writes would then soon
// block.
import type { MemberId } from "../../base/brand.ts";
import { conditionsOf, reachedOnlyByLeader } from "../network/peer-reports.ts";
import type { Action, Decision } from "./actions.ts";
import { quorumWithHeadroom, ROUNDS_BEFORE_ALARM } from "./headroom.ts";
import type { Round } from "./polling.ts";
import { canLead } from "./succession.ts";

export type DiskState = { readonly isRefusing: boolean; readonly roundsWithoutQuorum: number };

export type DiskRound = Round & {
  readonly kind: "round";
  readonly quorum: number;
  readonly leader: MemberId;
  readonly isLeader: boolean;
};

/** "alone" and "round" are observed only while the disk is full. "alone" means that there is no other voter to ask. */
export type DiskObservation = { readonly kind: "full" | "has space" | "alone" } | DiskRound;

export const FIRST_DISK_STATE: DiskState = { isRefusing: false, roundsWithoutQuorum: 0 };

export function decideDisk(state: DiskState, observation: DiskObservation): Decision<DiskState> {
  const next = (isRefusing: boolean, roundsWithoutQuorum: number, ...actions: Action[]) => {
    if (isRefusing !== state.isRefusing) actions.push({ kind: "refuse writes", isRefusing });
    return { state: { isRefusing, roundsWithoutQuorum }, actions };
  };
  switch (observation.kind) {
    case "full":
      return next(state.isRefusing, 0, { kind: "set", condition: "diskFull", to: true });
    case "has space":
      return next(false, 0, { kind: "set", condition: "diskFull", to: false });
    case "alone":
      return next(true, state.roundsWithoutQuorum);
    case "round": {
      const { reports, silent, quorum, leader, isLeader } = observation;
      const withSpace = reports.filter((each) => !conditionsOf(each).includes("diskFull"));
      const reachedByLeader = reachedOnlyByLeader(reports);
      const answer = quorumWithHeadroom({ withHeadroom: withSpace.length, silent, reachedByLeader, quorum });
      if (answer === "yes") {
        const candidates = withSpace.filter(canLead);
        return next(false, 0, { kind: "hand over", candidates, why: "the device of this member is full" });
      }
      // The others may be working without this member, which must not come back with an alarm.
      const isCutOff = !isLeader && !reports.some(({ id }) => id === leader);
      if (isCutOff && answer === "possible") return next(state.isRefusing, 0);
      const rounds = state.roundsWithoutQuorum + 1;
      return next(state.isRefusing || rounds >= ROUNDS_BEFORE_ALARM, rounds);
    }
  }
}
