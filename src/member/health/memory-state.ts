// The state machine of a member that runs out of memory, as a pure function (decision 311). The member serves clients
// again only after it has caught up with the last commit index that it saw.
import { QUOTA_CLEAR_SHARE, type Room } from "../upkeep/alarm-raiser.ts";

export type MemoryState =
  /** `isProven` is false until this process has served with room to spare. */
  | { readonly kind: "serving"; readonly isProven: boolean }
  /** It applies entries, but serves no clients. */
  | { readonly kind: "out"; readonly catchUpTo: number }
  /** It acknowledges entries, but does not apply them. */
  | { readonly kind: "holding"; readonly catchUpTo: number }
  /** It only votes. */
  | { readonly kind: "cutOff"; readonly catchUpTo: number; readonly why: "backlog" | "snapshot" };

export type MemoryFacts = {
  /** The used share of the memory quota. */
  readonly used: number;
  readonly room: Room;
  readonly hasPeerWithRoom: boolean;
  /** True if applying more entries could exceed the memory limit. */
  readonly holdsEntries: boolean;
  readonly isStarting: boolean;
  readonly applied: number;
  readonly committed: number;
  readonly event?: "backlog is full" | "snapshot refused" | "snapshot is welcome" | undefined;
};

export const FIRST_MEMORY_STATE: MemoryState = { kind: "serving", isProven: false };

export function nextMemoryState(state: MemoryState, facts: MemoryFacts): MemoryState {
  const { used, room, holdsEntries, event } = facts;
  const catchUpTo = Math.max(facts.committed, state.kind === "serving" ? 0 : state.catchUpTo);
  const cutOffBy = state.kind === "cutOff" ? state.why : undefined;
  if (event === "snapshot refused" || (cutOffBy === "snapshot" && event !== "snapshot is welcome"))
    return { kind: "cutOff", catchUpTo, why: "snapshot" };
  if (state.kind === "serving") {
    // A restart must not turn a member that was out of memory into one whose alarm stops all writes.
    const isDispensable =
      room === "quorum" || (room === "unknown" && !state.isProven && facts.hasPeerWithRoom);
    const isOut = (used >= 1 && isDispensable) || (holdsEntries && room !== "unknown");
    if (!isOut) return { kind: "serving", isProven: state.isProven || (!facts.isStarting && used < 1) };
    return { kind: holdsEntries ? "holding" : "out", catchUpTo };
  }
  if (holdsEntries && (event === "backlog is full" || cutOffBy === "backlog"))
    return { kind: "cutOff", catchUpTo, why: "backlog" };
  if (holdsEntries) return { kind: "holding", catchUpTo };
  const mayServe = facts.applied >= state.catchUpTo && (used <= QUOTA_CLEAR_SHARE || room === "none");
  return mayServe ? { kind: "serving", isProven: true } : { kind: "out", catchUpTo };
}
