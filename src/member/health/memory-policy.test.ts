// Goal: a member that is short of memory leaves the cluster's writes alone while a quorum of the others has headroom, and
// raises the alarm otherwise. Method: tables of states, facts and events. Unless a row says otherwise, the member is a
// follower in a cluster of three, at 110 % of a memory quota of 16 MiB.
import assert from "node:assert/strict";
import { test } from "node:test";
import type { Report } from "../network/peer-reports.ts";
import { data, etcd, LARGE, large, MIB, outline, SMALL, small } from "../testing/reports.ts";
import type { Headroom } from "../upkeep/alarm-raiser.ts";
import {
  decideMemory,
  firstMemoryState,
  headroomOf,
  holdsEntries,
  isAtRest,
  isDispensable,
  type MemoryEvent,
  type MemoryFacts,
  type MemoryState,
  neededBytes,
  needsReports,
} from "./memory-policy.ts";

type State = Partial<MemoryState>;
type Facts = Partial<MemoryFacts>;

const FACTS: MemoryFacts = {
  use: data(1.1),
  limits: SMALL,
  now: 5000,
  otherVoters: 2,
  quorum: 2,
  isStarting: false,
  hasLeader: true,
  isLeader: false,
  term: 5,
  applied: 9,
  committed: 9,
  electionMillis: 1000,
};
const ROOMY = [large(2), large(3)];
const SERVING: MemoryState = { ...firstMemoryState(0, false), mode: { kind: "serving", isProven: true } };
const OUT: State = {
  mode: { kind: "out", catchUpTo: 9 },
  headroom: "quorum",
  reports: ROOMY,
  loggedBytes: 176 * MIB,
};
const HOLDING: State = { ...OUT, mode: { kind: "holding", catchUpTo: 9 } };
const HEARTBEAT: MemoryEvent = { kind: "heartbeat" };

const at = (share: number): Facts => ({ use: data(share) });
const round = (...reports: Report[]): MemoryEvent => ({
  kind: "round ends",
  reports,
  silent: 2 - reports.length,
});

function decide(state: State, facts: Facts, event: MemoryEvent) {
  return decideMemory({ ...SERVING, ...state }, { ...FACTS, ...facts }, event);
}

test("a member asks the others from 80 % of its quota on, and for as long as it is out of memory", () => {
  const needs = [
    needsReports(SERVING, 0.79),
    needsReports(SERVING, 0.8),
    needsReports({ ...SERVING, ...OUT }, 0),
  ];
  assert.deepEqual(needs, [false, true, true]);
});

test("a member is at rest only when it has served with headroom, and has nothing to forget", () => {
  const busy: State[] = [firstMemoryState(0, false), { headroom: "none" }, { roundsWithoutQuorum: 1 }, OUT];
  const states = [{}, ...busy].map((state) => ({ ...SERVING, ...state }));
  assert.deepEqual(states.map(isAtRest), [true, false, false, false, false]);
});

test("the only voter knows without asking that no quorum has headroom", () => {
  const answers = [0, 1].map((otherVoters) => headroomOf(SERVING, { otherVoters }));
  assert.deepEqual(answers, ["none", "unknown"]);
});

const NONE: State = { headroom: "none", reports: [small(2), large(3)] };

const APPLYING: readonly (readonly [string, State, Facts, boolean, boolean])[] = [
  // Rule, state, facts, whether it holds entries, and whether it may refuse a snapshot.
  ["a member applies below one and a half quotas", OUT, at(1.49), false, true],
  ["from there on it holds entries", OUT, at(1.5), true, true],
  ["it also does before it has heard from the others", {}, at(1.5), true, true],
  ["below that, it takes any snapshot until it has heard from them", {}, {}, false, false],
  ["an absent quorum does not make it take a snapshot", { headroom: "absent" }, {}, false, true],
  ["the only voter never holds entries", {}, { ...at(3), otherVoters: 0 }, false, false],
  ["without a quorum that has headroom, it applies up to two quotas", NONE, at(1.99), false, false],
  ["there it stops if a larger member can go on", NONE, at(2), true, true],
  ["it never stops if no member is larger", { ...NONE, reports: [small(2), small(3)] }, at(3), false, false],
  [
    "nor if the larger one takes no writes",
    { ...NONE, reports: [large(2, 1, { conditions: ["diskFull"] })] },
    at(3),
    false,
    false,
  ],
];

for (const [rule, state, facts, ...expected] of APPLYING)
  test(rule, () => {
    const given = [
      { ...SERVING, ...state },
      { ...FACTS, ...facts },
    ] as const;
    assert.deepEqual([holdsEntries(...given), isDispensable(...given)], expected);
  });

const after = (roundsWithoutQuorum: number, state: State = { headroom: "quorum" }): State => ({
  ...state,
  roundsWithoutQuorum,
});

const JUDGEMENTS: readonly (readonly [string, State, Facts, MemoryEvent, Headroom, number])[] = [
  // Rule, state, facts, event, then the headroom and the rounds without a quorum.
  ["two larger voters are a quorum with headroom", after(1, NONE), {}, round(large(2), etcd(3)), "quorum", 0],
  ["one voter without headroom decides at once", after(0), {}, round(large(2), small(3)), "none", 1],
  [
    "a silent voter counts if the leader reaches it",
    after(1, {}),
    {},
    round(large(2, 1, { followers: 2 })),
    "quorum",
    0,
  ],
  [
    "the leader vouches only for voters that are silent here",
    {},
    {},
    round(large(2, 1, { followers: 4 }), small(3)),
    "none",
    1,
  ],
  ["one round of silence changes nothing", after(0), {}, round(large(2)), "quorum", 1],
  ["after the second, a member that serves has no quorum", after(1), {}, round(large(2)), "none", 2],
  ["the same holds if all are silent, but it has a leader", after(1), {}, round(), "none", 2],
  ["and if it has no leader, but a report", after(1), { hasLeader: false }, round(large(2)), "none", 2],
  ["a member that is cut off from all knows nothing", after(1), { hasLeader: false }, round(), "unknown", 0],
  ["if it is out of memory, it keeps what it knew", after(4, OUT), {}, round(), "quorum", 0],
  [
    "a member that is out of memory waits four rounds for a voter",
    after(3, OUT),
    {},
    round(large(2)),
    "quorum",
    4,
  ],
  ["after the fifth, the quorum is absent", after(4, OUT), {}, round(large(2)), "absent", 5],
  [
    "it waits only two if no voter that responds has headroom",
    after(1, OUT),
    { quorum: 3 },
    { kind: "round ends", reports: [small(2)], silent: 3 },
    "none",
    2,
  ],
  ["below 80 % of its quota, a member forgets the reports", after(1), at(0.79), HEARTBEAT, "unknown", 0],
  ["above that, it keeps them", after(1), at(0.8), HEARTBEAT, "quorum", 1],
];

for (const [rule, before, facts, event, ...expected] of JUDGEMENTS)
  test(rule, () => {
    const { state } = decide(before, facts, event);
    assert.deepEqual([state.headroom, state.roundsWithoutQuorum], expected);
  });

const EARLY: readonly (readonly [string, Headroom, Report[], Headroom])[] = [
  // Rule, the headroom before a round among five voters, its first reports, and the headroom after them.
  ["one of four voters may lack headroom", "unknown", [small(2), large(3), large(4)], "unknown"],
  ["the second ends the wait for the others", "unknown", [small(2), small(3)], "none"],
  ["a known answer changes only at the end of a round", "quorum", [small(2), small(3)], "quorum"],
];

for (const [rule, headroom, reports, expected] of EARLY)
  test(rule, () => {
    const events = reports.map((report): MemoryEvent => ({ kind: "report", report }));
    let state: State = { headroom };
    for (const event of [{ kind: "round begins" } as const, ...events]) {
      const decision = decide(state, { otherVoters: 4, quorum: 3 }, event);
      assert.deepEqual(decision.actions, []);
      state = decision.state;
    }
    assert.equal(state.headroom, expected);
  });

const LEAVES = ["set outOfMemory", "error"];
const STAYS = ["set outOfMemory"];
const RETURNS = ["clear outOfMemory", "warn"];
const LEADER: Facts = { isLeader: true };
const REFUSING: State = { ...OUT, mode: { kind: "cutOff", catchUpTo: 20, why: "snapshot" } };
const backlog = (sizes: object): MemoryEvent => ({
  kind: "backlog",
  entries: 70,
  bytes: 0,
  tableBytes: 0,
  quotaBytes: 5000,
  ...sizes,
});

const MODES: readonly (readonly [string, State, Facts, MemoryEvent, string, string[]])[] = [
  // Rule, state, facts, event, then the mode and the actions.
  [
    "a leader below its quota does nothing",
    { headroom: "quorum" },
    { ...at(0.9), ...LEADER },
    HEARTBEAT,
    "serving",
    [],
  ],
  ["a member at its quota leaves when a quorum reports headroom", {}, {}, round(...ROOMY), "out", LEAVES],
  [
    "after a restart, one such report is enough",
    firstMemoryState(0, false),
    {},
    round(large(2)),
    "out",
    LEAVES,
  ],
  [
    "it is enough among others too",
    { ...firstMemoryState(0, false), reports: [small(2), large(3)] },
    {},
    HEARTBEAT,
    "out",
    LEAVES,
  ],
  ["a member that has just started waits for it", firstMemoryState(0, false), {}, HEARTBEAT, "serving", []],
  ["it returns when its data fits again", OUT, at(0.5), HEARTBEAT, "serving", RETURNS],
  ["it returns when it has become the only voter", OUT, { otherVoters: 0 }, HEARTBEAT, "serving", RETURNS],
  [
    "a leader hands over as soon as it is out",
    { headroom: "quorum", reports: [small(2), large(3)] },
    LEADER,
    HEARTBEAT,
    "out",
    [...LEAVES, "hand over to [3]"],
  ],
  ["it does not repeat that too soon", { ...OUT, handOverAt: 5001 }, LEADER, HEARTBEAT, "out", STAYS],
  [
    "it repeats it when that is due",
    { ...OUT, handOverAt: 5000 },
    LEADER,
    HEARTBEAT,
    "out",
    [...STAYS, "hand over to [2, 3]"],
  ],
  [
    "the needed limit is not logged again while the data fits into it",
    { ...OUT, clusterUse: data(2.25) },
    {},
    HEARTBEAT,
    "out",
    STAYS,
  ],
  ["it is once the data has outgrown it", { ...OUT, clusterUse: data(2.26) }, {}, HEARTBEAT, "out", LEAVES],
  [
    "it is not if the limit has been raised meanwhile",
    { ...REFUSING, clusterUse: data(3) },
    { limits: LARGE },
    HEARTBEAT,
    "cutOff",
    STAYS,
  ],
  ["it is whenever the member leaves again", { ...OUT, mode: SERVING.mode }, {}, HEARTBEAT, "out", LEAVES],
  [
    "a refused snapshot cuts the member off",
    {},
    at(0.1),
    { kind: "snapshot refused", index: 20 },
    "cutOff",
    LEAVES,
  ],
  [
    "it stays so while the others' data would not fit",
    REFUSING,
    at(0.1),
    round(large(2, 1.5), large(3)),
    "cutOff",
    [...STAYS, "clear alarm"],
  ],
  ["it takes a snapshot that fits", REFUSING, at(0.1), round(...ROOMY), "out", STAYS],
  [
    "it takes any snapshot if no quorum has headroom",
    REFUSING,
    at(0.1),
    round(small(2, 1.5), large(3)),
    "out",
    STAYS,
  ],
  [
    "it acknowledges entries up to the backend quota",
    HOLDING,
    at(1.5),
    backlog({ bytes: 4999, tableBytes: 4 * MIB - 1 }),
    "holding",
    [],
  ],
  ["there it is cut off", HOLDING, at(1.5), backlog({ bytes: 5000 }), "cutOff", LEAVES],
  [
    "or when their positions take a quarter of the memory quota",
    HOLDING,
    at(1.5),
    backlog({ tableBytes: 4 * MIB }),
    "cutOff",
    LEAVES,
  ],
  [
    "without a backend quota, it acknowledges up to 8 GiB",
    HOLDING,
    at(1.5),
    backlog({ bytes: 8192 * MIB - 1, quotaBytes: Infinity }),
    "holding",
    [],
  ],
  [
    "there it is cut off too",
    HOLDING,
    at(1.5),
    backlog({ bytes: 8192 * MIB, quotaBytes: Infinity }),
    "cutOff",
    LEAVES,
  ],
];

for (const [rule, before, facts, event, ...expected] of MODES)
  test(rule, () => {
    const { state, actions } = decide(before, facts, event);
    assert.deepEqual([state.mode.kind, outline(actions)], expected);
  });

test("a transfer is repeated after an election timeout", () => {
  assert.equal(decide(OUT, LEADER, HEARTBEAT).state.handOverAt, 6000);
});

test("a member that has refused a snapshot must catch up with it, or with a later commit", () => {
  const modes = [5, 20].map((index) => decide({}, {}, { kind: "snapshot refused", index }).state.mode);
  assert.deepEqual(modes, [{ ...REFUSING.mode, catchUpTo: 9 }, REFUSING.mode]);
});

const announced = (rounds: number, isRaised = false, term = 5): State => ({
  ...HOLDING,
  announced: { term, isRaised, rounds },
});

const ANNOUNCEMENTS: readonly (readonly [string, State, Facts, MemoryEvent, number | undefined, string[]])[] =
  [
    // Rule, state, facts, round, then the rounds since the first announcement, and what is announced.
    [
      "a member that holds entries clears its alarm beside a quorum with headroom",
      HOLDING,
      {},
      round(...ROOMY),
      0,
      ["clear alarm"],
    ],
    [
      "it raises it when that quorum is absent",
      after(4, announced(9)),
      {},
      round(large(2)),
      0,
      ["raise alarm"],
    ],
    ["it announces that in three rounds", announced(1), {}, round(...ROOMY), 2, ["clear alarm"]],
    ["then it pauses", announced(2), {}, round(...ROOMY), 3, []],
    ["it still does in the 29th round", announced(28), {}, round(...ROOMY), 29, []],
    ["it repeats it every 30 rounds", announced(29), {}, round(...ROOMY), 30, ["clear alarm"]],
    ["it does not in between", announced(44), {}, round(...ROOMY), 45, []],
    ["it begins again in a new term", announced(9, false, 4), {}, round(...ROOMY), 0, ["clear alarm"]],
    ["it announces nothing without a leader", HOLDING, { hasLeader: false }, round(...ROOMY), undefined, []],
    ["nor without a report", HOLDING, {}, round(), undefined, []],
    [
      "nor before it knows the answer",
      { ...HOLDING, headroom: "unknown" },
      {},
      round(large(2)),
      undefined,
      [],
    ],
    [
      "a member that applies again sees its alarm, and forgets what it announced",
      announced(9),
      at(1.1),
      round(...ROOMY),
      undefined,
      [],
    ],
  ];

for (const [rule, before, facts, event, rounds, alarm] of ANNOUNCEMENTS)
  test(rule, () => {
    const { state, actions } = decide(before, { ...at(1.5), ...facts }, event);
    assert.deepEqual([state.announced?.rounds, outline(actions)], [rounds, [...STAYS, ...alarm]]);
  });

const fitted = (roundsThatFit: number, state: State = {}): State => ({ ...HOLDING, ...state, roundsThatFit });
const others = (share?: number): MemoryEvent => ({
  kind: "cluster's data",
  use: share === undefined ? undefined : data(share),
});
const AFTER_COPY = fitted(3, { copyAt: firstMemoryState(1000, true).copyAt });

const COPIES: readonly (readonly [string, State, Facts, MemoryEvent, number, boolean])[] = [
  // Rule, state, facts, event, then the rounds in which the data has fitted, and whether the member takes a copy.
  [
    "three rounds in which the others' data fits are not enough for a copy",
    fitted(2),
    {},
    others(0.8),
    3,
    false,
  ],
  ["the fourth is", fitted(3), { now: 0 }, others(0.8), 4, true],
  ["data above 80 % of the quota does not fit", fitted(3), {}, others(0.81), 0, false],
  ["data of unknown size does not fit", fitted(3), {}, others(), 0, false],
  ["a copy needs a quorum with headroom", fitted(3, { headroom: "absent" }), {}, others(0.1), 0, false],
  [
    "a member that began with a copy takes no other for an hour",
    AFTER_COPY,
    { now: 3_600_999 },
    others(0.1),
    4,
    false,
  ],
  ["after that hour it does", AFTER_COPY, { now: 3_601_000 }, others(0.1), 4, true],
  ["the count lasts from round to round", fitted(3), at(1.5), round(...ROOMY), 3, false],
  ["it ends when the member applies again", fitted(3), {}, round(...ROOMY), 0, false],
];

for (const [rule, before, facts, event, ...expected] of COPIES)
  test(rule, () => {
    const { state, actions } = decide(before, facts, event);
    assert.deepEqual([state.roundsThatFit, outline(actions).includes("take copy")], expected);
    if (event.kind === "cluster's data") assert.equal(actions.length, Number(expected[1]));
  });

const KNOWN: State = { clusterUse: data(4) };

const NEEDS: readonly (readonly [string, State, Facts, MemoryEvent, number])[] = [
  // Rule, state, facts, event, and the needed limit in MiB.
  [
    "the needed limit leaves a quarter for the growth of the member's data",
    OUT,
    {},
    round(large(2, 0.5)),
    160,
  ],
  ["or of the others' data, if that is larger", OUT, {}, round(large(2, 4)), 288],
  ["it is never below the present limit", OUT, { limits: LARGE }, HEARTBEAT, 2096],
  ["a member that applies goes by its own data when nobody reports", { ...OUT, ...KNOWN }, {}, round(), 160],
  ["one that holds entries goes by the last report", { ...HOLDING, ...KNOWN }, at(1.5), round(), 288],
  ["an estimate replaces that", { ...HOLDING, ...KNOWN }, {}, others(2), 192],
  ["a failed estimate does not", { ...HOLDING, ...KNOWN }, {}, others(), 288],
];

for (const [rule, before, facts, event, mib] of NEEDS)
  test(rule, () =>
    assert.equal(neededBytes(decide(before, facts, event).state, { ...FACTS, ...facts }), mib * MIB),
  );

const OR_DELETE = "or delete keys, revoke leases and compact through the other members";

test("a member that leaves says which limit it needs", () => {
  const { state, actions } = decide({ headroom: "quorum" }, LEADER, HEARTBEAT);
  assert.equal(state.loggedBytes, 160 * MIB);
  assert.deepEqual(actions, [
    {
      kind: "set",
      condition: "outOfMemory",
      to: "this member is out of memory, and needs a memory limit of 160 MiB",
    },
    {
      kind: "error",
      message: "this member is out of memory and serves no clients; the other members continue",
      fields: {
        "memory-limit": "134 MB",
        "needed-memory-limit": "168 MB",
        advice: `restart this member with a memory limit of at least 160 MiB; ${OR_DELETE}`,
      },
    },
    { kind: "hand over", candidates: [], why: "this member is out of memory" },
  ]);
});

test("a full backlog is logged with its size, and a full heap with advice of its own", () => {
  const use = { indexBytes: 0, heapBytes: 2048 * MIB };
  const heap = "a larger heap for its leases (Cairn's npm package with NODE_OPTIONS=--max-old-space-size)";
  assert.deepEqual(decide(HOLDING, { use }, backlog({ bytes: 5000 })).actions[1], {
    kind: "error",
    message: "this member is out of memory and its log is full; it votes, but acknowledges no more writes",
    fields: {
      "unapplied-entries": 70,
      "unapplied-size": "5.0 kB",
      advice: `restart this member with ${heap} and a memory limit of at least 144 MiB; ${OR_DELETE}`,
    },
  });
});

test("a member that returns says how much of its quota it uses", () => {
  assert.deepEqual(decide(OUT, at(0.5), HEARTBEAT).actions[1], {
    kind: "warn",
    message: "this member serves clients again",
    fields: { "memory-quota-used": "0.50" },
  });
});
