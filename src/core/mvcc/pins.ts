// Pinned revisions. Compaction keeps the rows that are visible at a pinned revision until the pin is released.
// Compaction does not wait for pins: the compacted revision advances regardless.
import { assert } from "../../base/assert.ts";
import { lowerBound } from "../../base/lower-bound.ts";

/** See Store.pin. */
export interface Pin {
  release(): void;
}

export class Pins {
  /** Ascending, one entry per pin. */
  readonly #revisions: number[] = [];
  /** The number of pins released so far. When the number changes, compaction checks again which rows it can remove. */
  releases = 0;

  get size(): number {
    return this.#revisions.length;
  }

  add(at: number): Pin {
    // Insert and remove at the end of a group of equal entries, so that the other pins of the same revision need not be
    // moved.
    this.#revisions.splice(lowerBound(this.#revisions, at + 1), 0, at);
    let held = true;
    return {
      release: () => {
        assert(held, "a pin is released once");
        held = false;
        this.#revisions.splice(lowerBound(this.#revisions, at + 1) - 1, 1);
        this.releases++;
      },
    };
  }

  /**
   * Whether a pin protects the row that was written at revision `main` and replaced at `next`, that is, whether a
   * revision in [main, next) is pinned. A row replaced within its own revision is protected by a pin of that revision,
   * because a range between the two changes can see the row.
   */
  covers(main: number, next: number): boolean {
    if (this.#revisions.length === 0) return false;
    const first = this.#revisions[lowerBound(this.#revisions, main)];
    return first !== undefined && (first < next || first === main);
  }
}
