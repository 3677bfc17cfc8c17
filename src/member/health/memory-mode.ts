// The state machine of a member that runs out of memory, as a pure function. The member serves clients again only after
// it has caught up with the last commit index that it saw.
import { type Headroom, QUOTA_CLEAR_SHARE } from "../upkeep/alarm-raiser.ts";

export type MemoryMode =
  /** `isProven` is false until this process has served with headroom. */
  | { readonly kind: "serving"; readonly isProven: boolean }
  /** It applies entries, but serves no clients. */
  | { readonly kind: "out"; readonly catchUpTo: number }
  /** It acknowledges entries, but does not apply them. */
  | { readonly kind: "holding"; readonly catchUpTo: number }
  /** It only votes. */
  | { readonly kind: "cutOff"; readonly catchUpTo: number; readonly why: "backlog" | "snapshot" };

export type ModeFacts = {
  /** The used share of the memory quota. */
  readonly used: number;
  readonly headroom: Headroom;
  readonly hasPeerWithHeadroom: boolean;
  /** True if applying more entries could exceed the memory limit. */
  readonly holdsEntries: boolean;
  readonly isStarting: boolean;
  readonly applied: number;
  readonly committed: number;
  readonly event?: "backlog is full" | "snapshot refused" | "snapshot is welcome" | undefined;
};

export const FIRST_MEMORY_MODE: MemoryMode = { kind: "serving", isProven: false };

export function nextMemoryMode(mode: MemoryMode, facts: ModeFacts): MemoryMode {
  const { used, headroom, holdsEntries, event } = facts;
  const catchUpTo = Math.max(facts.committed, mode.kind === "serving" ? 0 : mode.catchUpTo);
  const cutOffBy = mode.kind === "cutOff" ? mode.why : undefined;
  if (event === "snapshot refused" || (cutOffBy === "snapshot" && event !== "snapshot is welcome"))
    return { kind: "cutOff", catchUpTo, why: "snapshot" };
  if (mode.kind === "serving") {
    // A restart must not turn a member that was out of memory into one whose alarm stops all writes.
    const isDispensable =
      headroom === "quorum" || (headroom === "unknown" && !mode.isProven && facts.hasPeerWithHeadroom);
    const isOut = (used >= 1 && isDispensable) || (holdsEntries && headroom !== "unknown");
    if (!isOut) return { kind: "serving", isProven: mode.isProven || (!facts.isStarting && used < 1) };
    return { kind: holdsEntries ? "holding" : "out", catchUpTo };
  }
  if (holdsEntries && (event === "backlog is full" || cutOffBy === "backlog"))
    return { kind: "cutOff", catchUpTo, why: "backlog" };
  if (holdsEntries) return { kind: "holding", catchUpTo };
  const mayServe = facts.applied >= mode.catchUpTo && (used <= QUOTA_CLEAR_SHARE || headroom === "none");
  return mayServe ? { kind: "serving", isProven: true } : { kind: "out", catchUpTo };
}

/** Whether committed entries stay on disk, and are not applied. */
export function isHolding({ kind }: MemoryMode): boolean {
  return kind === "holding" || kind === "cutOff";
}
