// Checks on each member that the member list shown to clients matches raft's voter configuration. Runs after every
// event, but compares only when the configuration has changed.
import type { MemberId } from "../../base/brand.ts";
import { compareIds } from "../../core/raft/quorum/majority.ts";
import type { History } from "../history.ts";
import type { Machine } from "../machine.ts";
import { raftOf } from "../raft-of.ts";

export class MembersCheck {
  readonly #history: History;
  /** The configuration that was last compared, by machine. Each change creates a new object. */
  readonly #compared = new Map<Machine, unknown>();

  constructor(history: History) {
    this.#history = history;
  }

  look(machines: readonly Machine[]): void {
    for (let i = 0; i < machines.length; i++) {
      const machine = machines[i]!;
      const member = machine.memberIfAny;
      if (member === undefined) continue;
      const { engine, membership } = member.replica;
      // While a member starts or installs a snapshot, the member list and raft's configuration may differ.
      if (!membership.isKnown || engine.appliedIndex === 0 || raftOf(engine).pendingSnapshotIndex !== 0)
        continue;
      const { confState } = raftOf(engine);
      if (this.#compared.get(machine) === confState) continue;
      this.#compared.set(machine, confState);
      this.#compare(machine);
    }
  }

  #compare(machine: Machine): void {
    const { engine, membership } = machine.memberIfAny!.replica;
    const members = membership.members();
    const listed = describe(
      members.filter(({ isLearner }) => !isLearner).map(({ id }) => id),
      members.filter(({ isLearner }) => isLearner).map(({ id }) => id),
    );
    const { voters, votersOutgoing, learners } = raftOf(engine).confState;
    const counted = describe([...voters, ...votersOutgoing], learners);
    if (listed !== counted)
      this.#history.violation(
        `${machine.process}: at entry ${engine.appliedIndex} the member list has ${listed}, but raft has ${counted}`,
      );
  }
}

function describe(voters: readonly MemberId[], learners: readonly MemberId[]): string {
  const sorted = (ids: readonly MemberId[]): string => [...new Set(ids)].sort(compareIds).join(" ");
  return `voters ${sorted(voters)}, learners ${sorted(learners)}`;
}
