// Checks the safety properties of Raft (figure 3 of the paper) while a simulated cluster runs. It is informed
// of every append, commit and apply, and fails at the first violation. Test support only; it does not depend
// on raft's internals.
import { assert } from "../../../base/assert.ts";
import type { MemberId } from "../../../base/brand.ts";
import type { ConfState, Entry } from "../message.ts";

/** A copy of the log that a member has handed out for writing, without the entries covered by a snapshot. */
export class ShadowLog {
  #offset = 0;
  #entries: Entry[] = [];

  restart(offset: number, entries: readonly Entry[]): void {
    this.#offset = offset;
    this.#entries = entries.slice();
  }

  append(entries: readonly Entry[]): void {
    const first = entries[0];
    if (first === undefined) return;
    const keep = first.index - this.#offset - 1;
    assert(keep >= 0 && keep <= this.#entries.length, "entries follow what the member has");
    this.#entries.length = keep;
    this.#entries.push(...entries);
  }

  get offset(): number {
    return this.#offset;
  }

  get(index: number): Entry | undefined {
    return this.#entries[index - this.#offset - 1];
  }
}

type Committed = { readonly term: number; readonly byTerm: number };

export class SafetyChecker {
  readonly #leaders = new Map<number, MemberId>();
  /** The content of each entry and the term of the entry before it, by "index/term". */
  readonly #entries = new Map<string, string>();
  /**
   * committed[i]: the term of the committed entry at index i, and the term of the leader that committed it.
   */
  readonly #committed: (Committed | undefined)[] = [];
  /** applied[i]: the state machine's state after index i. */
  readonly #applied: (string | undefined)[] = [];
  highestCommit = 0;
  commits = 0;
  /** How often a follower was the first member to commit an entry. */
  earlyCommits = 0;
  /** By member: whether its disk has the entry. */
  readonly disks = new Map<MemberId, (index: number, term: number) => boolean>();
  /** By term: the newest configuration of its leader. */
  readonly configurations = new Map<number, ConfState>();

  /**
   * Election safety: at most one leader per term. Leader completeness: a leader has all entries committed in
   * earlier terms.
   */
  checkLeader(id: MemberId, term: number, log: ShadowLog): void {
    const known = this.#leaders.get(term);
    assert(known === undefined || known === id, `term ${term} has two leaders: ${known} and ${id}`);
    if (known !== undefined) return;
    this.#leaders.set(term, id);
    for (let index = log.offset + 1; index < this.#committed.length; index++) {
      const committed = this.#committed[index];
      if (committed === undefined || committed.byTerm >= term) continue;
      assert(
        log.get(index)?.term === committed.term,
        `leader ${id} of term ${term} lacks the entry committed at ${index} in term ${committed.byTerm}`,
      );
    }
  }

  /** Log matching: entries with the same index and term are equal, and so are the ones before them. */
  checkAppend(entries: readonly Entry[], log: ShadowLog): void {
    for (const entry of entries) {
      const before = log.get(entry.index - 1)?.term ?? -1;
      if (before < 0) continue;
      const key = `${entry.index}/${entry.term}`;
      const content = `${before} ${entry.type} ${entry.data.join(",")}`;
      const known = this.#entries.get(key);
      assert(known === undefined || known === content, `entry ${key} differs: ${known} and ${content}`);
      this.#entries.set(key, content);
    }
  }

  /** Checks that a committed entry never changes. */
  checkCommit(term: number, index: number, log: ShadowLog): void {
    for (let at = Math.max(this.highestCommit, log.offset) + 1; at <= index; at++) {
      const entry = log.get(at);
      assert(entry !== undefined, `a member committed ${at}, which it never handed out`);
      const known = this.#committed[at];
      assert(known === undefined || known.term === entry.term, `index ${at} was committed twice`);
      this.#committed[at] ??= { term: entry.term, byTerm: term };
      this.commits++;
    }
    this.highestCommit = Math.max(this.highestCommit, index);
  }

  /**
   * A member that counts copies commits only an entry of its own term. Random faults almost never complete the
   * sequence in which an older entry is then lost (figure 8), so the rule itself is checked.
   */
  checkCommitRule(term: number, index: number, log: ShadowLog): void {
    assert(log.get(index)?.term === term, `a member in term ${term} committed the older entry ${index}`);
  }

  /** When an entry is first committed, it is on the disks of a quorum. A crash would rarely reveal that it is not. */
  checkDurable(term: number, index: number): void {
    const { voters, votersOutgoing } = this.configurations.get(term)!;
    for (const ids of [voters, votersOutgoing]) {
      const copies = ids.filter((id) => this.disks.get(id)!(index, term)).length;
      assert(
        ids.length === 0 || 2 * copies > ids.length,
        `entry ${index} was committed while it was on ${copies} of ${ids.length} disks`,
      );
    }
  }

  /** State machine safety: all members that have applied index i have the same state. */
  checkApply(index: number, state: string): void {
    assert(index <= this.highestCommit, `${index} was applied before any member committed it`);
    const known = this.#applied[index];
    assert(known === undefined || known === state, `states differ at ${index}: ${known} and ${state}`);
    this.#applied[index] = state;
  }
}
