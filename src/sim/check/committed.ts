// Checks raft's guarantees about committed entries after every event: a committed entry is the same on every member,
// every leader of a later term has that entry, and no entry is committed while most running voters are missing it. The
// logs of stopped machines are not checked.
import type { Index } from "../../base/brand.ts";
import type { History } from "../history.ts";
import type { Machine } from "../machine.ts";

/**
 * Applied entries are checked instead of committed ones, because the in-memory log may not have the newest committed
 * entries yet.
 */
type Seen = { applied: number; leadsTerm: number; deaths: number };

export class CommittedCheck {
  /** How often a follower was the first to apply an entry, before its leader had committed it. */
  earlyCommits = 0;
  readonly #history: History;
  /** The term of each committed entry seen so far, and the process that committed it. */
  readonly #terms = new Map<number, { readonly term: number; readonly by: string }>();
  /** The newest committed index of each term. */
  readonly #newest = new Map<number, number>();
  readonly #seen = new Map<Machine, Seen>();

  constructor(history: History) {
    this.#history = history;
  }

  look(machines: readonly Machine[]): void {
    for (let i = 0; i < machines.length; i++) {
      const machine = machines[i]!;
      const member = machine.memberIfAny;
      if (member === undefined) continue;
      const { engine } = member.replica;
      const seen = this.#seenOf(machine);
      if (engine.appliedIndex !== seen.applied) {
        seen.applied = engine.appliedIndex;
        const { appliedTerm } = engine;
        const isEarly = !this.#terms.has(seen.applied) && isAheadOfLeader(machine, machines);
        if (isEarly) this.earlyCommits++;
        if (appliedTerm > 0) this.#committed(machine, seen.applied, appliedTerm);
        if (appliedTerm > 0 && (engine.isLeader || isEarly))
          this.#counts(machine, machines, seen.applied, appliedTerm);
      }
      if (machine.leadsTerm !== seen.leadsTerm) {
        seen.leadsTerm = machine.leadsTerm;
        if (seen.leadsTerm > 0) this.#elected(machine, seen.leadsTerm);
      }
    }
  }

  #seenOf(machine: Machine): Seen {
    let seen = this.#seen.get(machine);
    if (seen === undefined || seen.deaths !== machine.deaths) {
      seen = { applied: 0, leadsTerm: 0, deaths: machine.deaths };
      this.#seen.set(machine, seen);
    }
    return seen;
  }

  #committed(machine: Machine, index: number, term: number): void {
    const known = this.#terms.get(index);
    if (known !== undefined) {
      if (known.term !== term)
        this.#history.violation(
          `entry ${index} is committed with term ${known.term} on ${known.by} and with term ${term} on ${machine.process}`,
        );
      return;
    }
    this.#terms.set(index, { term, by: machine.process });
    if (index > (this.#newest.get(term) ?? 0)) this.#newest.set(term, index);
  }

  /** A new leader must have every entry that earlier terms committed. */
  #elected(machine: Machine, leads: number): void {
    let index = 0;
    for (const [term, newest] of this.#newest) if (term < leads) index = Math.max(index, newest);
    if (index === 0) return;
    const { term } = this.#terms.get(index)!;
    const lastIndex = machine.member.replica.log.raft.lastIndex();
    const has = termAt(machine, index);
    if (lastIndex < index || (has !== undefined && has !== term))
      this.#history.violation(
        `${machine.process} leads term ${leads} without entry ${index} of term ${term}, which is committed`,
      );
  }

  /**
   * At most half of the voters may be running without the entry. Exactly half is allowed, because the entry may promote
   * a learner that has not received it yet.
   */
  #counts(by: Machine, machines: readonly Machine[], index: number, term: number): void {
    const { membership } = by.member.replica;
    if (!membership.isKnown) return;
    const voters = membership.members().filter(({ isLearner }) => !isLearner);
    let without = 0;
    for (const { id } of voters) {
      const machine = machines.find((each) => each.id === id);
      if (machine?.memberIfAny !== undefined && !mayHave(machine, index, term)) without++;
    }
    if (2 * without > voters.length)
      this.#history.violation(
        `${by.process} has committed entry ${index}, which ${without} of ${voters.length} voters do not have`,
      );
  }
}

function isAheadOfLeader({ member }: Machine, machines: readonly Machine[]): boolean {
  const { term, appliedTerm, appliedIndex } = member.replica.engine;
  const leader = machines.find(({ leadsTerm }) => leadsTerm > 0 && leadsTerm === term);
  return (
    leader !== undefined && appliedTerm === term && leader.member.replica.engine.committedIndex < appliedIndex
  );
}

/** Undefined when the entry is compacted or not yet in the log. */
function termAt(machine: Machine, index: number): number | undefined {
  const term = machine.memberIfAny!.replica.log.raft.term(index as Index);
  return typeof term === "number" ? term : undefined;
}

function mayHave(machine: Machine, index: number, term: number): boolean {
  // It may have acknowledged the entry before it lost its log. #elected checks that the entry survives.
  if (machine.memberIfAny!.replica.conditions.has("rebuilding")) return true;
  const has = machine.memberIfAny!.replica.log.raft.term(index as Index);
  return has === "compacted" || has === term;
}
