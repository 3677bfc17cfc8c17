// Goal: the checks that run after every cluster event report each violation and accept correct clusters.
// Method: fake machines that consist of a log, a term and a member list.
import assert from "node:assert/strict";
import { test } from "node:test";
import { History } from "../history.ts";
import type { Machine } from "../machine.ts";
import { CommittedCheck } from "./committed.ts";
import { MembersCheck } from "./members.ts";

/** `terms` has the term of each log entry, starting at entry 1. */
type State = {
  terms: number[];
  committed: number;
  leadsTerm: number;
  learners: bigint[];
  counted: bigint[];
  isRebuilding?: boolean;
};

const IDS = [1n, 2n, 3n];

function machineOf(id: bigint, state: Partial<State> = {}): { machine: Machine; state: State } {
  const whole: State = { terms: [], committed: 0, leadsTerm: 0, learners: [], counted: IDS, ...state };
  const replica = {
    log: {
      raft: {
        lastIndex: () => whole.terms.length,
        term: (index: number) => whole.terms[index - 1] ?? (index === 0 ? "compacted" : "unavailable"),
      },
    },
    engine: {
      get committedIndex() {
        return whole.committed;
      },
      get appliedIndex() {
        return whole.committed;
      },
      get appliedTerm() {
        return whole.terms[whole.committed - 1] ?? 0;
      },
      get isLeader() {
        return whole.leadsTerm > 0;
      },
      pendingSnapshotIndex: 0,
      confState: { voters: whole.counted, votersOutgoing: [], learners: whole.learners },
    },
    conditions: { has: () => whole.isRebuilding === true },
    membership: { isKnown: true, members: () => IDS.map((each) => ({ id: each, isLearner: false })) },
  };
  const member = { replica };
  const machine = {
    id,
    process: `${id}/0`,
    get leadsTerm() {
      return whole.leadsTerm;
    },
    member,
    memberIfAny: member,
  };
  return { machine: machine as unknown as Machine, state: whole };
}

function problemsOf(look: (history: History) => void): string {
  const history = new History();
  look(history);
  return history.violations.join("\n");
}

test("a commit without a majority is reported, unless the other voters are off or rebuilding", () => {
  const leader = machineOf(1n, { terms: [1, 1], committed: 2, leadsTerm: 1 });
  const with2 = machineOf(2n, { terms: [1, 1] });
  const without = [machineOf(2n, { terms: [1] }), machineOf(3n)];
  const look = (...machines: { machine: Machine }[]): string =>
    problemsOf((history) => new CommittedCheck(history).look(machines.map(({ machine }) => machine)));
  assert.equal(look(leader, with2, without[1]!), "");
  assert.equal(look(leader, without[0]!), "");
  assert.equal(look(leader, without[0]!, machineOf(3n, { isRebuilding: true })), "");
  assert.match(look(leader, ...without), /has committed entry 2, which 2 of 3 voters do not have/);
});

test("an entry that is committed with two terms is reported", () => {
  const machines = [
    machineOf(1n, { terms: [1, 1], committed: 2 }),
    machineOf(2n, { terms: [1, 2], committed: 2 }),
  ];
  const seen = problemsOf((history) =>
    new CommittedCheck(history).look(machines.map(({ machine }) => machine)),
  );
  assert.match(seen, /entry 2 is committed with term 1 on 1\/0 and with term 2 on 2\/0/);
});

test("a leader of a later term must have every committed entry, one of an earlier term need not", () => {
  const elected = (terms: number[], leadsTerm: number): string =>
    problemsOf((history) => {
      const check = new CommittedCheck(history);
      const old = machineOf(1n, { terms: [1, 2, 2], committed: 3 });
      const next = machineOf(2n, { terms });
      const machines = [old.machine, next.machine];
      check.look(machines);
      next.state.leadsTerm = leadsTerm;
      check.look(machines);
    });
  assert.equal(elected([1, 2, 2, 3], 3), "");
  assert.equal(elected([1], 2), "");
  assert.match(elected([1, 2], 3), /2\/0 leads term 3 without entry 3 of term 2, which is committed/);
  assert.match(elected([1, 2, 1], 3), /leads term 3 without entry 3/);
});

test("a member list that differs from raft's configuration is reported", () => {
  const look = (state: Partial<State>): string =>
    problemsOf((history) =>
      new MembersCheck(history).look([machineOf(1n, { terms: [1], committed: 1, ...state }).machine]),
    );
  assert.equal(look({}), "");
  assert.match(look({ counted: [1n, 2n] }), /list has voters 1 2 3, learners , but raft has voters 1 2/);
  assert.match(look({ counted: [1n, 2n], learners: [3n] }), /raft has voters 1 2, learners 3/);
});
