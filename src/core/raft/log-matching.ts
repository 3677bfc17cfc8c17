// Puts a log together from pieces of several logs. It relies only on log matching (Raft, section 5.3): an index and a
// term identify an entry and everything before it. An entry is never chosen by its index alone.
import type { LogEnd } from "./lost-log.ts";

/** The entries `first` to `last`, all of one term. */
export type EntryRange = { readonly term: number; readonly first: number; readonly last: number };

/** Entries that a member has. `previousTerm` is the term of the entry that `first` follows, or 0 if that is unknown. */
export type Piece = EntryRange & { readonly previousTerm: number };

/**
 * Returns the entries after `base` of the log that ends at `end`, as one range per term, oldest first. Returns undefined
 * if the pieces lack one of them, or do not prove which it is. The caller must know that this log includes `base`.
 */
export function traceLog(base: LogEnd, end: LogEnd, pieces: readonly Piece[]): EntryRange[] | undefined {
  const ranges: EntryRange[] = [];
  let { term, index } = end;
  while (index > base.index) {
    // A leader never replaces its own entries, so all earlier entries of this term are in the same log.
    const own = pieces.filter((each) => each.term === term && each.first <= index);
    const start = Math.min(...own.map(({ first }) => first));
    const first = Math.max(start, base.index + 1);
    let next = first;
    for (const piece of own.sort((a, b) => a.first - b.first))
      if (piece.first <= next) next = Math.max(next, piece.last + 1);
    if (own.length === 0 || next <= index) return undefined;
    ranges.unshift({ term, first, last: index });
    index = first - 1;
    if (start === first)
      term = own.find((each) => each.first === first && each.previousTerm > 0)?.previousTerm ?? 0;
  }
  // A checkpoint that was imported from etcd 3.4 has no term.
  return index === base.index && (term === base.term || term === 0 || base.term === 0) ? ranges : undefined;
}

/** Orders logs by how up to date they are. */
export function compareEnds(a: LogEnd, b: LogEnd): number {
  return a.term - b.term || a.index - b.index;
}
