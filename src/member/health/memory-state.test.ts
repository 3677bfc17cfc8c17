// Goal: each transition of the memory policy has its reason. Method: a table of states and facts.
import assert from "node:assert/strict";
import { test } from "node:test";
import { FIRST_MEMORY_STATE, type MemoryFacts, type MemoryState, nextMemoryState } from "./memory-state.ts";

const FACTS: MemoryFacts = {
  used: 1.1,
  room: "quorum",
  hasPeerWithRoom: true,
  holdsEntries: false,
  isStarting: false,
  applied: 9,
  committed: 9,
};
const SERVING: MemoryState = { kind: "serving", isProven: true };
const OUT: MemoryState = { kind: "out", catchUpTo: 9 };
const REFUSING: MemoryState = { kind: "cutOff", catchUpTo: 20, why: "snapshot" };

const TRANSITIONS: readonly (readonly [MemoryState, Partial<MemoryFacts>, MemoryState["kind"]])[] = [
  [SERVING, { used: 0.99 }, "serving"],
  [SERVING, {}, "out"],
  [SERVING, { room: "none" }, "serving"],
  [SERVING, { room: "unknown", holdsEntries: true }, "serving"],
  [FIRST_MEMORY_STATE, { room: "unknown" }, "out"],
  [FIRST_MEMORY_STATE, { room: "unknown", hasPeerWithRoom: false }, "serving"],
  [SERVING, { used: 0.5, event: "snapshot refused" }, "cutOff"],
  [OUT, { used: 0.97 }, "out"],
  [OUT, { used: 0.9, applied: 8 }, "out"],
  [OUT, { used: 0.9 }, "serving"],
  [OUT, { room: "none" }, "serving"],
  [OUT, { holdsEntries: true }, "holding"],
  [{ kind: "holding", catchUpTo: 9 }, { holdsEntries: true, event: "backlog is full" }, "cutOff"],
  [{ kind: "cutOff", catchUpTo: 9, why: "backlog" }, { holdsEntries: true }, "cutOff"],
  [REFUSING, { used: 0.5 }, "cutOff"],
  [REFUSING, { used: 0.5, event: "snapshot is welcome" }, "out"],
];

for (const [state, facts, kind] of TRANSITIONS)
  test(`${JSON.stringify(state)} with ${JSON.stringify(facts)} becomes ${kind}`, () => {
    assert.equal(nextMemoryState(state, { ...FACTS, ...facts }).kind, kind);
  });
