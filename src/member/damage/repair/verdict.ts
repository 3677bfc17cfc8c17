// Decides what to do when a repair could not recover all bytes. A member that has not responded may still have an
// intact copy, so a value is never declared lost because of a timeout.
import type { RepairStatus } from "../../reads/own-damage.ts";
import type { Missing } from "./patch-file.ts";

/** The other members get this long to catch up, or to repair their own copy. */
const SETTLE_MILLIS = 3000;
/** After this long, clients get an error. The repair goes on. */
const WAIT_MILLIS_MAX = 30_000;

export type Situation = {
  readonly missing: readonly Pick<Missing, "states">[];
  /** For how long the attempts have been failing. */
  readonly millis: number;
  /** True if the member cannot apply its next entry without the missing bytes. */
  readonly isBlocked: boolean;
  readonly hasJournal: boolean;
  /** Only a leader sends a whole copy, so learners cannot. */
  readonly hasOtherVoters: boolean;
};

/** "copy" means that only a whole copy of the data can repair this member. */
export function verdictOf({
  missing,
  millis,
  isBlocked,
  hasJournal,
  hasOtherVoters,
}: Situation): RepairStatus | "copy" {
  if (missing.length === 0) return "pending";
  const any = (state: Missing["states"][number]): boolean =>
    missing.some(({ states }) => states.includes(state));
  const isAlone = missing[0]!.states.length === 0;
  if (!isAlone && millis < SETTLE_MILLIS) return "pending";
  const isCompacted = missing.every(({ states }) => states.includes("compacted"));
  if (isCompacted && !isBlocked) return "compacted";
  if (hasJournal) return "copy";
  // During a whole copy this member does not count towards the quorum, so it waits while another one is away.
  if (hasOtherVoters && !any("silent") && (any("unable") || (isBlocked && any("compacted")))) return "copy";
  if (!any("silent") && !any("behind")) return "lost";
  return millis < WAIT_MILLIS_MAX ? "pending" : "unreachable";
}
