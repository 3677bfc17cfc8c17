// Holds a cluster to the oracle's expectation: it times what the clients wait for, and counts terms.
import type { SimContext } from "../context.ts";
import type { Expectation } from "./oracle.ts";

type Wait = { readonly what: string; readonly began: number; readonly millis: number };

export class Referee {
  /** When the newest leader was first seen. */
  electedAt: number;
  /** How many new leaders were seen. */
  leaders = 0;
  readonly #sim: SimContext;
  readonly #expected: Expectation | undefined;
  readonly #waits = new Set<Wait>();
  readonly #firstTerm: number;
  #ledTerm: number;

  constructor(sim: SimContext, expected: Expectation | undefined) {
    this.#sim = sim;
    this.#expected = expected;
    this.#firstTerm = this.#term;
    this.#ledTerm = this.#term;
    this.electedAt = sim.clock.now();
  }

  /** Begins a wait that may take `millis` under a stable leader. The returned function ends it. */
  expect(what: string, millis: number): () => void {
    const wait = { what, began: this.#sim.clock.now(), millis };
    if (Number.isFinite(millis)) this.#waits.add(wait);
    return () => this.#waits.delete(wait);
  }

  /** Whether a wait that began before `time` has not ended. */
  waitsSince(time: number): boolean {
    return [...this.#waits].some(({ began }) => began < time);
  }

  /** Call often. `returns` is how often periodic faults have struck. */
  look(returns: number): void {
    if (this.#expected === undefined) return;
    const { clock, history, machines } = this.#sim;
    const { termsMax, recoveryMillis } = this.#expected;
    const now = clock.now();
    const ledTerm = Math.max(...machines.map(({ leadsTerm }) => leadsTerm));
    if (ledTerm > this.#ledTerm) {
      this.#ledTerm = ledTerm;
      this.electedAt = now;
      this.leaders++;
    }
    const [terms, allowed] = [this.#term - this.#firstTerm, termsMax * (1 + returns)];
    if (terms > allowed)
      history.violation(`the term rose by more than the ${allowed} that the faults justify`);
    for (const wait of this.#waits) {
      // A change of leader can lose one attempt.
      const limit = recoveryMillis === 0 ? wait.millis : 2 * wait.millis + recoveryMillis;
      if (now - wait.began <= limit) continue;
      history.violation(
        `${wait.what} took more than ${limit.toFixed(0)} ms, from ${wait.began.toFixed(0)} ms`,
      );
      this.#waits.delete(wait);
    }
  }

  get #term(): number {
    return Math.max(...this.#sim.machines.map(({ memberIfAny }) => memberIfAny?.replica.engine.term ?? 0));
  }
}
