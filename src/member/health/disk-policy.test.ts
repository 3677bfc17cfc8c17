// Goal: a member with a full disk transfers its leadership, and rejects writes only when the members with space do not
// form a quorum. Method: a table of states and observations, in a cluster of three whose leader is member 2.
import assert from "node:assert/strict";
import { test } from "node:test";
import { cairn, etcd, idOf, outline } from "../testing/reports.ts";
import { type DiskObservation, type DiskRound, type DiskState, decideDisk } from "./disk-policy.ts";

const accepting = (roundsWithoutQuorum: number): DiskState => ({ isRefusing: false, roundsWithoutQuorum });
const refusing = (roundsWithoutQuorum: number): DiskState => ({ isRefusing: true, roundsWithoutQuorum });
const full = (number: number) => cairn(number, { conditions: ["diskFull"] });

function round(reports: DiskRound["reports"], rest: Partial<DiskRound> = {}): DiskRound {
  const silent = 2 - reports.length;
  return { kind: "round", reports, silent, quorum: 2, leader: idOf(2), isLeader: false, ...rest };
}

const RULES: readonly (readonly [string, DiskState, DiskObservation, DiskState, string[]])[] = [
  [
    "a disk that becomes full is no reason for an alarm yet",
    accepting(1),
    { kind: "full" },
    accepting(0),
    ["set diskFull"],
  ],
  [
    "with space again, the member accepts writes",
    refusing(2),
    { kind: "has space" },
    accepting(0),
    ["clear diskFull", "accept writes"],
  ],
  ["the only voter rejects writes at once", accepting(0), { kind: "alone" }, refusing(0), ["refuse writes"]],
  ["it does so only once", refusing(0), { kind: "alone" }, refusing(0), []],
  [
    "a quorum with space gets the leadership, and etcd has space",
    accepting(1),
    round([cairn(2), etcd(3)]),
    accepting(0),
    ["hand over to [2, 3]"],
  ],
  [
    "the alarm ends when a quorum has space again",
    refusing(3),
    round([cairn(2), cairn(3)]),
    accepting(0),
    ["hand over to [2, 3]", "accept writes"],
  ],
  [
    "a member with space that cannot lead counts, but is no successor",
    accepting(0),
    round([cairn(2, { conditions: ["outOfMemory"] }), cairn(3)]),
    accepting(0),
    ["hand over to [3]"],
  ],
  [
    "a silent voter counts if the leader reaches it",
    accepting(1),
    round([cairn(2, { followers: 2 })]),
    accepting(0),
    ["hand over to [2]"],
  ],
  [
    "the first round without a quorum changes nothing",
    accepting(0),
    round([cairn(2), full(3)]),
    accepting(1),
    [],
  ],
  ["the second one rejects writes", accepting(1), round([cairn(2), full(3)]), refusing(2), ["refuse writes"]],
  ["the first one does not end an alarm either", refusing(0), round([cairn(2), full(3)]), refusing(1), []],
  [
    "a voter that the leader does not reach either counts as full",
    accepting(1),
    round([cairn(2, { followers: 1 })]),
    refusing(2),
    ["refuse writes"],
  ],
  [
    "a leader counts silent voters as full",
    accepting(1),
    round([], { leader: idOf(1), isLeader: true }),
    refusing(2),
    ["refuse writes"],
  ],
  [
    "a follower that does not reach its leader raises no alarm",
    accepting(1),
    round([cairn(3)]),
    accepting(0),
    [],
  ],
  ["nor does it end one", refusing(2), round([]), refusing(0), []],
  [
    "it raises one if even the silent voters would not make a quorum",
    accepting(1),
    round([full(3)]),
    refusing(2),
    ["refuse writes"],
  ],
  [
    "one report among several is enough to reach the leader",
    accepting(1),
    round([cairn(2), cairn(3)], { silent: 2, quorum: 3 }),
    refusing(2),
    ["refuse writes"],
  ],
];

for (const [rule, before, observation, after, expected] of RULES)
  test(rule, () => {
    const { state, actions } = decideDisk(before, observation);
    assert.deepEqual([state, outline(actions)], [after, expected]);
  });
