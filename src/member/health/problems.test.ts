// Goal: Status, the alarm list and timeouts show this member's own problems, each once. Method: tables, on a fake member.
import assert from "node:assert/strict";
import { test } from "node:test";
import { Code } from "../../base/errors.ts";
import { AlarmType, alarmName } from "../../core/cluster/alarms.ts";
import { FakeMember } from "../testing/fake-member.ts";
import { idOf } from "../testing/reports.ts";
import type { ConditionName } from "./conditions.ts";
import { localProblems, shownAlarms, stalledMillis, timeoutReason, unhealthy } from "./problems.ts";

const { NoSpace, Corrupt } = AlarmType;

type Given = {
  readonly conditions?: readonly ConditionName[];
  readonly engine?: Partial<FakeMember["engine"]>;
  /** The cluster's alarms, each as a member and a type. */
  readonly raised?: readonly (readonly [number, number])[];
  readonly awaitsMemory?: boolean;
};

function replicaWith({ conditions = [], engine, raised = [], awaitsMemory }: Given) {
  const member = new FakeMember();
  member.clock.time = 5000;
  for (const name of conditions) member.conditions.set(name, true);
  for (const [number, type] of raised) member.applyContext.alarms.activate(idOf(number), type);
  if (awaitsMemory) member.raft.applyState = "awaitingMemory";
  Object.assign(member.engine, engine);
  return member.replica;
}

const FULL: Given = { conditions: ["diskFull", "degraded"] };
const FORKED: Given = { engine: { problem: { text: "the journal has forked", isCorrupt: true } } };

const ALARMS: readonly (readonly [string, Given, number | undefined, string[]])[] = [
  // Rule, the member, the type that is asked for, and the alarms.
  [
    "most conditions and problems are no alarm",
    { conditions: ["diskStalled"], engine: { problem: { text: "slow", isCorrupt: false } } },
    undefined,
    [],
  ],
  [
    "a full disk and a corrupt log are alarms of this member",
    { ...FULL, ...FORKED },
    undefined,
    ["1 NOSPACE", "1 CORRUPT"],
  ],
  [
    "only the requested type is shown",
    { ...FULL, ...FORKED, raised: [[2, NoSpace]] },
    Corrupt,
    ["1 CORRUPT"],
  ],
  [
    "an alarm that the cluster has is not shown twice",
    {
      ...FULL,
      raised: [
        [2, NoSpace],
        [1, NoSpace],
      ],
    },
    undefined,
    ["2 NOSPACE", "1 NOSPACE"],
  ],
  [
    "other alarms do not hide it",
    {
      ...FULL,
      raised: [
        [2, NoSpace],
        [1, Corrupt],
      ],
    },
    undefined,
    ["2 NOSPACE", "1 CORRUPT", "1 NOSPACE"],
  ],
  [
    "a member that holds entries hides NOSPACE, which may be long over",
    {
      awaitsMemory: true,
      raised: [
        [2, NoSpace],
        [3, Corrupt],
      ],
    },
    undefined,
    ["3 CORRUPT"],
  ],
  [
    "a replica of a journal shows it",
    { engine: { raft: undefined }, raised: [[2, NoSpace]] },
    undefined,
    ["2 NOSPACE"],
  ],
];

for (const [rule, given, type, expected] of ALARMS)
  test(rule, () => {
    const shown = shownAlarms(replicaWith(given), type).map(
      ({ memberId, alarm }) => `${memberId} ${alarmName(alarm)}`,
    );
    assert.deepEqual(shown, expected);
  });

const STALLS: readonly (readonly [string, Given, number])[] = [
  ["an idle disk is not stalled", {}, 0],
  ["nor is a write within an election timeout", { engine: { flushingSince: 4001 } }, 0],
  ["from then on its whole duration counts", { engine: { flushingSince: 4000 } }, 1000],
  ["waiting for space is no stall", { engine: { flushingSince: 0 }, conditions: ["diskFull"] }, 0],
  ["nor is waiting for lost files", { engine: { flushingSince: 0 }, conditions: ["filesLost"] }, 0],
];

for (const [rule, given, millis] of STALLS)
  test(rule, () => assert.equal(stalledMillis(replicaWith(given)), millis));

test("Status lists a missing leader, the engine's problem, and the conditions that have a check", () => {
  assert.deepEqual(localProblems(replicaWith({ conditions: ["degraded"] })), []);
  assert.deepEqual(localProblems(replicaWith({ ...FULL, engine: { ...FORKED.engine, leader: idOf(0) } })), [
    "etcdserver: no leader",
    "the journal has forked",
    "no space left on the device of this member's log",
  ]);
});

test("a timeout is blamed on a missing leader first, and then on a condition", () => {
  const members = [{}, FULL, { ...FULL, engine: { leader: idOf(0) } }];
  assert.deepEqual(
    members.map((given) => timeoutReason(replicaWith(given))?.message),
    [
      undefined,
      "etcdserver: request timed out, no space left on the device of this member",
      "etcdserver: no leader",
    ],
  );
});

test("a failed health check has a code that clientv3 does not retry", () => {
  const { code, message } = unhealthy("it is tired");
  assert.deepEqual([code, message], [Code.Unknown, "etcdserver: unhealthy, it is tired"]);
});
