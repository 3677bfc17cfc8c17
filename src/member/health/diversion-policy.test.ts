// Goal: a member sends its clients away only while it is behind and the others can serve them. Method: tables of states and
// rounds. Unless a row says otherwise, the member has caught up, beside a much faster quorum.
import assert from "node:assert/strict";
import { test } from "node:test";
import { errors } from "../../base/errors.ts";
import { outline } from "../testing/reports.ts";
import { type DiversionRound, decideDiversion } from "./diversion-policy.ts";

type Round = Partial<DiversionRound>;
/** The rounds with a timely read, and those without a healthy quorum. */
type Counts = readonly [number, number];

function decide([roundsTimely, roundsWithoutQuorum]: Counts, round: Round) {
  return decideDiversion(
    { roundsTimely, roundsWithoutQuorum },
    {
      isDiverting: false,
      isBehind: false,
      roundsOutpaced: 2,
      isDispensable: true,
      lacksCpu: false,
      isWriteStalled: false,
      timeoutError: undefined,
      ...round,
    },
  );
}

const BEGINS = ["set lagging", "warn"];
const ENDS = ["clear lagging", "warn"];
const DIVERTING: Round = { isDiverting: true };
const NEEDED: Round = { isDiverting: true, isBehind: true, isDispensable: false };

const RULES: readonly (readonly [string, Counts, Round, Counts, string[]])[] = [
  ["a slow member that keeps up serves", [3, 0], {}, [3, 0], []],
  ["one that falls behind sends its clients away", [3, 1], { isBehind: true }, [0, 0], BEGINS],
  [
    "it does not if the others are no healthy quorum",
    [0, 0],
    { isBehind: true, isDispensable: false },
    [0, 1],
    [],
  ],
  ["it does not if they are not much faster", [0, 0], { isBehind: true, roundsOutpaced: 0 }, [0, 0], []],
  [
    "it does not after a pause or a stall that has ended",
    [0, 0],
    { isBehind: true, roundsOutpaced: 1 },
    [0, 0],
    [],
  ],
  [
    "it stays away while it is behind",
    [9, 0],
    { ...DIVERTING, isBehind: true, roundsOutpaced: 0 },
    [0, 0],
    [],
  ],
  ["it stays away until a read is on time", [0, 0], DIVERTING, [0, 0], []],
  ["one timely read brings its clients back", [1, 0], DIVERTING, [1, 0], ENDS],
  [
    "four are not enough for a member that lacks CPU time",
    [4, 0],
    { ...DIVERTING, lacksCpu: true },
    [4, 0],
    [],
  ],
  ["five are", [5, 0], { ...DIVERTING, lacksCpu: true }, [5, 0], ENDS],
  ["one round without a healthy quorum may be its own fault", [0, 0], NEEDED, [0, 1], []],
  ["after the second it serves again, although it is behind", [0, 1], NEEDED, [0, 2], ENDS],
  [
    "proposals fail before the clients are sent away from a stalled disk",
    [0, 0],
    { isBehind: true, isWriteStalled: true, roundsOutpaced: 1 },
    [0, 0],
    ["fail proposals", ...BEGINS],
  ],
  ["they wait on a member that serves", [0, 0], { isWriteStalled: true }, [0, 0], []],
  [
    "they wait while no other member could take them",
    [0, 0],
    { ...NEEDED, isWriteStalled: true },
    [0, 1],
    [],
  ],
];

for (const [rule, before, round, ...expected] of RULES)
  test(rule, () => {
    const { state, actions } = decide(before, round);
    assert.deepEqual([[state.roundsTimely, state.roundsWithoutQuorum], outline(actions)], expected);
  });

test("proposals fail with the stall, or else with the error of the member's condition", () => {
  const messages = [true, false].flatMap((isWriteStalled) =>
    decide([0, 0], { ...DIVERTING, isWriteStalled, timeoutError: errors.timeout }).actions.map(
      (action) => action.kind === "fail proposals" && action.error.message,
    ),
  );
  assert.deepEqual(messages, [
    "etcdserver: request timed out, a disk write of this member is stalled",
    "etcdserver: request timed out",
  ]);
});

test("the log says why the clients leave, and why they come back", () => {
  const lines = [decide([0, 0], { isBehind: true }), decide([1, 0], DIVERTING), decide([0, 1], NEEDED)];
  const back = { kind: "warn", message: "this member serves clients again" };
  assert.deepEqual(
    lines.map(({ actions }) => actions[1]),
    [
      { kind: "warn", message: "this member cannot keep up, and sends its clients to the other members" },
      { ...back, fields: { reason: "it has caught up" } },
      { ...back, fields: { reason: "no quorum of the other members is healthy" } },
    ],
  );
});

const READS = [
  ["a read that has ended by the next round is timely", ["read has ended"], 4],
  ["a late read resets the count", ["read is late"], 0],
  ["a failed read resets it too, although it has ended", ["read has failed", "read has ended"], 0],
] as const;

for (const [rule, reads, roundsTimely] of READS)
  test(rule, () => {
    let state = { roundsTimely: 3, roundsWithoutQuorum: 1 };
    for (const read of reads) {
      const decision = decideDiversion(state, read);
      assert.deepEqual(decision.actions, []);
      state = decision.state;
    }
    assert.deepEqual(state, { roundsTimely, roundsWithoutQuorum: 1 });
  });
