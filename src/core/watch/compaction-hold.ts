// Protects watchers that are behind only because of slow disk reads: a compaction neither cancels them nor deletes the
// previous values that they need. It takes effect for all other clients at once, and deletes its rows later.
import type { ReadView } from "../mvcc/contract.ts";
import type { Pin } from "../mvcc/pins.ts";

type Behind = { readonly minRevision: number };

export class CompactionHold<W extends Behind> {
  /** The compacted revision as the sheltered watchers see it. */
  floor: number;
  readonly #view: ReadView;
  readonly #watchers = new Set<W>();
  #compacted: number;
  #hold: Pin | undefined;

  constructor(view: ReadView) {
    this.#view = view;
    this.#compacted = view.compactedRevision;
    this.floor = this.#compacted;
  }

  has(watcher: W): boolean {
    return this.#watchers.has(watcher);
  }

  /** Must be called in each turn that has applied a compaction. `waiting` returns the watchers that wait for the disk. */
  update(waiting: () => readonly W[]): void {
    const [before, compacted] = [this.#compacted, this.#view.compactedRevision];
    if (compacted === before) return;
    this.#compacted = compacted;
    for (const watcher of waiting())
      if (watcher.minRevision >= before && watcher.minRevision <= compacted) this.#watchers.add(watcher);
    if (this.#watchers.size > 0) this.#hold ??= this.#view.hold();
    else this.floor = compacted;
  }

  /** Call when a watcher has advanced. */
  advanced(watcher: W): void {
    if (watcher.minRevision > this.#compacted) this.remove(watcher);
  }

  /** Removes watchers from the front while `isStalled`, so that clients that do not read hold nothing back. */
  removeStalled(isStalled: (watcher: W) => boolean): void {
    for (const watcher of this.#watchers) {
      if (!isStalled(watcher)) return;
      this.remove(watcher);
    }
  }

  remove(watcher: W): void {
    if (!this.#watchers.delete(watcher) || this.#watchers.size > 0) return;
    this.#hold?.release();
    this.#hold = undefined;
    this.floor = this.#compacted;
  }
}
