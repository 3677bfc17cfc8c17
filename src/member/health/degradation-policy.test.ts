// Goal: a member is degraded only beside a much faster quorum, and a leader hands over only if it holds clients back and a
// quorum has just stored an entry. Method: tables of states and rounds. Unless a row says otherwise, a follower's fsyncs
// take 200 ms, and the two other voters are fast.
import assert from "node:assert/strict";
import { test } from "node:test";
import type { Slowness } from "../network/transport.ts";
import { cairn, etcd, FAST, idOf, outline, SLOW_DISK, STARVED } from "../testing/reports.ts";
import {
  compare,
  type DegradationState,
  decideDegradation,
  FIRST_DEGRADATION_STATE,
  isHealthy,
  type OwnPace,
  planRound,
  type SlowRound,
} from "./degradation-policy.ts";

type State = Partial<DegradationState>;
type Round = Partial<SlowRound>;

const peers = (...figures: Slowness[]): Round => ({
  reports: figures.map((slowness, i) => cairn(i + 2, { slowness })),
});
const stored = (...matches: number[]): Round => ({
  progress: new Map(matches.map((match, i) => [idOf(i + 2), { match }])),
});

const ROUND: SlowRound = {
  reports: peers(FAST, FAST).reports!,
  quorum: 2,
  own: SLOW_DISK,
  flushingMillis: 0,
  flushedIndex: 10,
  isAtBound: false,
  lagMillis: 0,
  conditions: [],
  electionMillis: 1000,
  isLeader: false,
  tenureMillis: Number.POSITIVE_INFINITY,
  progress: new Map(),
  committedIndex: 0,
  lastIndex: 12,
};
const ETCD: Round = { reports: [etcd(2), etcd(3)] };
const BOTH: Slowness = { ...STARVED, diskMillis: 200 };

function decide(state: State, round: Round | "not slow") {
  const observation = round === "not slow" ? round : { ...ROUND, ...round };
  return decideDegradation({ ...FIRST_DEGRADATION_STATE, ...state }, observation);
}

const PLANS: readonly (readonly [string, Partial<OwnPace>, string])[] = [
  ["a member that is not slow asks nobody", { hasUsedDisk: true }, "not slow"],
  ["a member with a slow disk asks when it has used the disk", { slow: ["disk"], hasUsedDisk: true }, "ask"],
  ["a slow disk that is idle counts neither way", { slow: ["disk"] }, "skip"],
  ["a starved member asks without writes too", { slow: ["cpu"] }, "ask"],
  ["a member that sends its clients away always asks", { isDiverting: true }, "ask"],
];

for (const [rule, pace, plan] of PLANS)
  test(rule, () =>
    assert.equal(planRound({ slow: [], hasUsedDisk: false, isDiverting: false, ...pace }), plan),
  );

test("a voter is healthy unless it is slow or cannot lead", () => {
  const healthy = [etcd(2), cairn(2), cairn(2, { slowness: FAST })];
  const unhealthy = [cairn(2, { slowness: STARVED }), cairn(2, { slowness: FAST, conditions: ["diskFull"] })];
  assert.deepEqual([...healthy, ...unhealthy].map(isHealthy), [true, true, true, false, false]);
});

const COMPARISONS: readonly (readonly [string, Round, string[], boolean])[] = [
  // Rule, round, the healthier voters, and whether the others are a healthy quorum. Entry 11 was committed a round ago.
  ["voters with much faster disks are healthier", {}, ["2: disk", "3: disk"], true],
  ["a voter that is just as slow is not", peers(FAST, SLOW_DISK), ["2: disk"], false],
  [
    "a slow voter is healthy enough if it is much faster",
    peers(FAST, { ...FAST, diskMillis: 50 }),
    ["2: disk", "3: disk"],
    true,
  ],
  [
    "a fast voter is healthy without being much faster",
    { own: { ...FAST, diskMillis: 60 }, ...peers(FAST, { ...FAST, diskMillis: 40 }) },
    ["2: disk"],
    true,
  ],
  [
    "a voter that cannot lead is not healthier",
    { reports: [cairn(2, { slowness: FAST, conditions: ["outOfMemory"] })] },
    [],
    false,
  ],
  ["nor is one that is worse in another resource", { ...peers(STARVED), flushingMillis: 999 }, [], false],
  ["unless this member's disk has stalled", { ...peers(STARVED), flushingMillis: 1000 }, ["2: disk"], false],
  ["etcd is not healthier without proof", { ...ETCD, lagMillis: 999, flushingMillis: 999 }, [], true],
  [
    "a read that has waited for a second is proof",
    { ...ETCD, lagMillis: 1000 },
    ["2: disk", "3: disk"],
    true,
  ],
  [
    "so is an entry that was committed while the disk hung",
    { ...ETCD, flushingMillis: 1000 },
    ["2: disk", "3: disk"],
    true,
  ],
  ["a hung disk alone is no proof", { ...ETCD, flushingMillis: 1000, flushedIndex: 11 }, [], true],
  [
    "a longer election timeout extends that second",
    { ...ETCD, electionMillis: 3000, lagMillis: 2999, flushingMillis: 2999 },
    [],
    true,
  ],
  ["a shorter one does not shorten it", { ...ETCD, electionMillis: 500, lagMillis: 999 }, [], true],
  [
    "a Cairn member without figures counts like etcd",
    { reports: [cairn(2)], lagMillis: 1000, own: BOTH },
    ["2: disk,cpu"],
    false,
  ],
];

for (const [rule, round, ...expected] of COMPARISONS)
  test(rule, () => {
    const state = { ...FIRST_DEGRADATION_STATE, committed: 11 };
    const { healthier, hasHealthyQuorum } = compare(state, { ...ROUND, ...round });
    assert.deepEqual(
      [healthier.map(({ id, resources }) => `${id}: ${resources}`), hasHealthyQuorum],
      expected,
    );
  });

test("a member is behind when a read has waited for a second, or applying waits for the disk", () => {
  const rounds = [{ lagMillis: 999 }, { lagMillis: 1000 }, { isAtBound: true }];
  const areBehind = rounds.map((round) => compare(FIRST_DEGRADATION_STATE, { ...ROUND, ...round }).isBehind);
  assert.deepEqual(areBehind, [false, true, true]);
});

const DEGRADED: State = { resources: ["disk"], roundsOutpaced: 3 };
const recovering = (roundsWell: number): State => ({ resources: ["disk"], roundsWell });

const COUNTING: readonly (readonly [string, State, Round | "not slow", State, string[]])[] = [
  // Rule, state, round, next state, actions.
  [
    "a round beside a faster quorum counts, and notes the commit index",
    { roundsWell: 9 },
    { committedIndex: 7 },
    { roundsOutpaced: 1, committed: 7 },
    [],
  ],
  ["two such rounds may be one pause", { roundsOutpaced: 1 }, {}, { roundsOutpaced: 2 }, []],
  ["the third makes the member degraded", { roundsOutpaced: 2 }, {}, DEGRADED, ["set degraded", "warn"]],
  [
    "that is logged once, but the resources stay current",
    DEGRADED,
    { own: BOTH },
    { resources: ["disk", "cpu"], roundsOutpaced: 4 },
    ["set degraded"],
  ],
  [
    "a full disk has its own log line",
    { roundsOutpaced: 2 },
    { conditions: ["diskFull"] },
    DEGRADED,
    ["set degraded"],
  ],
  ["so have lost files", { roundsOutpaced: 2 }, { conditions: ["filesLost"] }, DEGRADED, ["set degraded"]],
  [
    "a round without a faster quorum resets the count and the test",
    { roundsOutpaced: 2, testIndex: 11 },
    { ...peers(FAST), committedIndex: 7 },
    { committed: 7 },
    [],
  ],
  [
    "a member that was never degraded has nothing to clear",
    { roundsWell: 4 },
    "not slow",
    { roundsWell: 5 },
    [],
  ],
  ["four good rounds do not end the condition", recovering(3), "not slow", recovering(4), []],
  ["the fifth does", recovering(4), "not slow", { roundsWell: 5 }, ["clear degraded", "info"]],
  [
    "a round in which all are slow is a good one",
    recovering(4),
    peers(SLOW_DISK, SLOW_DISK),
    { roundsWell: 5 },
    ["clear degraded", "info"],
  ],
  ["one healthier voter keeps the member degraded", recovering(4), peers(FAST), recovering(0), []],
  [
    "so does sending its clients away",
    recovering(4),
    { reports: [], conditions: ["lagging"] },
    recovering(0),
    [],
  ],
];

for (const [rule, before, round, after, expected] of COUNTING)
  test(rule, () => {
    const { state, actions } = decide(before, round);
    assert.deepEqual([state, outline(actions)], [{ ...FIRST_DEGRADATION_STATE, ...after }, expected]);
  });

const HUNG: Round = { conditions: ["diskStalled"], own: { ...FAST, diskMillis: 3000 } };
const waiting = (waitShare: number): Round => ({ own: { ...STARVED, waitShare } });
const disk = (diskMillis: number): Slowness => ({ ...FAST, diskMillis });

const REASONS: readonly (readonly [string, Round, bigint[]])[] = [
  // Rule, the round of a degraded leader whose test entry all have stored, and its successors.
  ["a slow disk alone is no reason to hand over", {}, []],
  ["falling behind is a reason", { isAtBound: true }, [2n, 3n]],
  ["a stalled disk is a reason", HUNG, [2n, 3n]],
  ["lost files are a reason", { conditions: ["filesLost"] }, [2n, 3n]],
  ["a follower has nothing to hand over", { ...HUNG, isLeader: false }, []],
  ["waiting for a CPU for a quarter of the time is a reason", waiting(0.25), [2n, 3n]],
  ["waiting for less is not", waiting(0.24), []],
  ["a starved leader keeps its role for 20 seconds", { ...waiting(0.5), tenureMillis: 19_999 }, []],
  ["then it hands over", { ...waiting(0.5), tenureMillis: 20_000 }, [2n, 3n]],
  ["a starved leader needs a quorum with more CPU time", { own: BOTH, ...peers(FAST, STARVED) }, []],
  [
    "voters must store a vote in a quarter of an election timeout",
    { ...HUNG, ...peers(FAST, disk(250), disk(251)) },
    [2n, 3n],
  ],
  ["one such voter is not enough", { ...HUNG, ...peers(FAST, disk(251)) }, []],
  [
    "a longer election timeout allows slower voters",
    { ...HUNG, ...peers(FAST, disk(500)), electionMillis: 2000 },
    [2n, 3n],
  ],
  [
    "a leader that is behind takes slow voters too",
    { ...HUNG, ...peers(FAST, disk(700)), isAtBound: true },
    [2n, 3n],
  ],
  [
    "a leader with a stalled disk does not hand over to etcd",
    { ...HUNG, ...ETCD, flushingMillis: 3000, flushedIndex: 9 },
    [],
  ],
  [
    "nor to a Cairn member without figures",
    { ...HUNG, reports: [cairn(2), cairn(3)], flushingMillis: 3000, flushedIndex: 9 },
    [],
  ],
  ["a leader that is behind hands over to etcd", { ...ETCD, lagMillis: 1000 }, [2n, 3n]],
];

for (const [rule, round, successors] of REASONS)
  test(rule, () => {
    const before = { ...DEGRADED, committed: 10, testIndex: 11 };
    const { state, actions } = decide(before, { isLeader: true, ...stored(11, 11, 11), ...round });
    const transfer = successors.length === 0 ? [] : [`hand over to [${successors.join(", ")}]`];
    assert.deepEqual([outline(actions), state.testIndex], [["set degraded", ...transfer], undefined]);
  });

const TESTS: readonly (readonly [string, State, Round, number | undefined, string[]])[] = [
  // Rule, state, the round of a leader with a stalled disk, the next test index, actions.
  ["the leader tests the others' disks from the first round on", {}, {}, 13, ["propose test entry"]],
  [
    "it tests again until it is degraded",
    { roundsOutpaced: 1, testIndex: 11 },
    stored(11, 11),
    13,
    ["propose test entry"],
  ],
  [
    "it hands over in the round in which it becomes degraded",
    { roundsOutpaced: 2, testIndex: 11 },
    stored(11, 11),
    undefined,
    ["set degraded", "warn", "hand over to [2, 3]"],
  ],
  [
    "it never hands over without a test",
    DEGRADED,
    stored(12, 12),
    13,
    ["set degraded", "propose test entry"],
  ],
  [
    "it waits until a quorum has stored the entry",
    { ...DEGRADED, testIndex: 11 },
    stored(11, 10),
    11,
    ["set degraded"],
  ],
  [
    "a voter whose progress is unknown has not stored it",
    { ...DEGRADED, testIndex: 11 },
    stored(11),
    11,
    ["set degraded"],
  ],
  [
    "a voter that has not stored it is no successor",
    { ...DEGRADED, testIndex: 11 },
    { ...peers(FAST, FAST, FAST), ...stored(10, 11, 12) },
    undefined,
    ["set degraded", "hand over to [3, 4]"],
  ],
];

for (const [rule, before, round, ...expected] of TESTS)
  test(rule, () => {
    const { state, actions } = decide(before, { isLeader: true, ...HUNG, ...round });
    assert.deepEqual([state.testIndex, outline(actions)], expected);
  });

const LINES = [
  [{ ...BOTH, diskMillis: 200.4 }, "disk,cpu", "200ms", "50%", "its disk, and the processes that share it"],
  [
    { ...STARVED, waitShare: 1.2 },
    "cpu",
    "1ms",
    "100%",
    "its CPU limit, and the processes that share its CPUs",
  ],
] as const;

for (const [own, resource, fsync, wait, advice] of LINES)
  test(`the warning about ${resource} has the figures, and says what to check`, () => {
    assert.deepEqual(decide({ roundsOutpaced: 2 }, { own }).actions[1], {
      kind: "warn",
      message: "this member is degraded: it is much slower than the others",
      fields: {
        resource,
        "fsync-duration": fsync,
        "time-waiting-for-cpu": wait,
        advice: `run "cairn doctor" on this node; check ${advice}. Restart no other member until then`,
      },
    });
  });
