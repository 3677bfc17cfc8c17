// Goal: each transition of a member that runs out of memory has its reason. Method: a table of modes and facts. Unless a
// row says otherwise, the member is above its quota and has applied all 9 entries, and a quorum has headroom.
import assert from "node:assert/strict";
import { test } from "node:test";
import {
  FIRST_MEMORY_MODE,
  isHolding,
  type MemoryMode,
  type ModeFacts,
  nextMemoryMode,
} from "./memory-mode.ts";

const FACTS: ModeFacts = {
  used: 1.1,
  headroom: "quorum",
  hasPeerWithHeadroom: true,
  holdsEntries: false,
  isStarting: false,
  applied: 9,
  committed: 9,
};
const UNPROVEN: MemoryMode = { kind: "serving", isProven: false };
const SERVING: MemoryMode = { kind: "serving", isProven: true };
const OUT: MemoryMode = { kind: "out", catchUpTo: 9 };
const HOLDING: MemoryMode = { kind: "holding", catchUpTo: 9 };
const LOG_FULL: MemoryMode = { kind: "cutOff", catchUpTo: 9, why: "backlog" };
const REFUSING: MemoryMode = { kind: "cutOff", catchUpTo: 20, why: "snapshot" };

const TRANSITIONS: readonly (readonly [string, MemoryMode, Partial<ModeFacts>, MemoryMode])[] = [
  ["a member serves below its quota", SERVING, { used: 0.99 }, SERVING],
  ["at its quota it is out of memory", SERVING, { used: 1 }, OUT],
  ["it serves on if no quorum has headroom", SERVING, { headroom: "none" }, SERVING],
  ["it serves on until it knows", SERVING, { headroom: "unknown", holdsEntries: true }, SERVING],
  [
    "a member that must hold entries does not serve, even without such a quorum",
    SERVING,
    { headroom: "none", holdsEntries: true },
    HOLDING,
  ],
  ["after a restart, one voter with headroom is enough", FIRST_MEMORY_MODE, { headroom: "unknown" }, OUT],
  ["without one it serves", FIRST_MEMORY_MODE, { headroom: "unknown", hasPeerWithHeadroom: false }, UNPROVEN],
  [
    "it also serves once it knows that they are no quorum",
    FIRST_MEMORY_MODE,
    { headroom: "none", used: 1 },
    UNPROVEN,
  ],
  ["a restart ends when the member has caught up below its quota", UNPROVEN, { used: 0.99 }, SERVING],
  ["a member that is still starting has not shown that", UNPROVEN, { used: 0.5, isStarting: true }, UNPROVEN],
  ["a member stays out above 95 % of its quota", OUT, { used: 0.951 }, OUT],
  ["at 95 % it serves again", OUT, { used: 0.95 }, SERVING],
  ["it first applies what it knew to be committed", OUT, { used: 0.9, applied: 8 }, OUT],
  ["it need not apply what was committed since", OUT, { used: 0.9, committed: 12 }, SERVING],
  ["while it is out, it follows the commit index", OUT, { committed: 12 }, { kind: "out", catchUpTo: 12 }],
  ["it serves above its quota when no quorum has headroom", OUT, { headroom: "none" }, SERVING],
  ["it stays out when that quorum is only absent", OUT, { headroom: "absent" }, OUT],
  ["it stops applying when it must hold entries", OUT, { holdsEntries: true }, HOLDING],
  ["a full backlog cuts it off", HOLDING, { holdsEntries: true, event: "backlog is full" }, LOG_FULL],
  [
    "it stays cut off while it holds entries",
    LOG_FULL,
    { holdsEntries: true, event: "snapshot is welcome" },
    LOG_FULL,
  ],
  ["it takes entries again when it may apply them", LOG_FULL, {}, OUT],
  [
    "a refused snapshot cuts a member off, however little it uses",
    SERVING,
    { used: 0.5, committed: 20, event: "snapshot refused" },
    REFUSING,
  ],
  ["it stays cut off until a snapshot is welcome", REFUSING, { used: 0.5 }, REFUSING],
  [
    "then it catches up before it serves",
    REFUSING,
    { used: 0.5, event: "snapshot is welcome" },
    { kind: "out", catchUpTo: 20 },
  ],
];

for (const [rule, before, facts, after] of TRANSITIONS)
  test(rule, () => assert.deepEqual(nextMemoryMode(before, { ...FACTS, ...facts }), after));

test("a member that is cut off holds its entries too", () => {
  assert.deepEqual([SERVING, OUT, HOLDING, REFUSING].map(isHolding), [false, false, true, true]);
});
