// Describes the data that is lost when a damaged data directory is salvaged, for Cairn's format and for etcd's. Keys
// are latin1 strings.

export type Loss = {
  /** One phrase for each damaged place, beginning with the path of its file. */
  readonly damage: readonly string[];
  /** The revision of the salvaged state. */
  readonly revision: number;
  /** The highest revision of which the files have a trace. It is an upper estimate, and at least `revision`. */
  readonly highestRevision: number;
  /** True if the log may have gone on beyond its last trace. */
  readonly isEndUnknown: boolean;
  /** Keys that existed at `revision`, but whose values are unreadable. The salvaged state does not have them. */
  readonly unreadableKeys: readonly string[];
  /** Keys that lost entries wrote or deleted, as far as those are readable. They keep their state of `revision`. */
  readonly laterKeys: readonly string[];
  /**
   * Set if readable entries follow the lost ones, with the number of each. If the gap is crossed, they were applied, and
   * `laterKeys` have their results.
   */
  readonly gap?:
    | { readonly entries: number; readonly laterEntries: number; readonly isCrossed: boolean }
    | undefined;
  /** Other losses, in whole sentences. */
  readonly notes: readonly string[];
  /** True if nothing up to `revision` is known to be missing. If it is undefined, any note may mean such a loss. */
  readonly isOnlyEndLost?: boolean;
};

/** Ranks the copies of one cluster. A lost revision and an unreadable value each count as one lost write. */
export function writesKept(copy: {
  readonly revision: number;
  readonly unreadableKeys: readonly unknown[];
}): number {
  return copy.revision - copy.unreadableKeys.length;
}
