// Continues a snapshot with the WAL of a directory of etcd whose database is lost. Like a forced start, it applies
// every entry, committed or not, unless a later term has replaced it. It never applies an entry behind a gap, or to a
// snapshot that contradicts the WAL, and never changes a file.
import { revision as revisionOf } from "../../../../base/brand.ts";
import { FormatError } from "../../../../base/format-error.ts";
import { InapplicableError } from "../../../../base/inapplicable.ts";
import { NO_SLOT, type Slot } from "../../../../core/mvcc/contract.ts";
import { newSlotList } from "../../../../core/mvcc/slot-list.ts";
import type { Store } from "../../../../core/mvcc/store.ts";
import type { StoppedState } from "../../../../member/snapshot/backup.ts";
import { BoltFile, type ByteSource } from "../../../../storage/bbolt/reader.ts";
import { readTables } from "../../../../storage/etcdfile/backend.ts";
import { KeyCursor } from "../../../../storage/etcdfile/key-cursor.ts";
import { storeOf } from "../etcd-contents.ts";
import type { Contents } from "../facts.ts";
import { tableOptions } from "../replay.ts";
import { differingKeys, type LastWrite } from "./differing-keys.ts";
import { withLog } from "./log.ts";
import { loggedReplayer } from "./replays.ts";
import { OTHER_WRITES, type Pair, type Shared, sharedState } from "./same-history.ts";

export type Continuation = {
  /**
   * - proven: the WAL has made the snapshot.
   * - shared: it has made the snapshot's newest rows, as it would have on another cluster with the same writes.
   * - unknown: it is of another history, or nothing shows of which.
   */
  readonly history: "proven" | "shared" | "unknown";
  /** The entries that were applied, if there are any, and what they did. */
  readonly replayed?: {
    readonly first: number;
    readonly last: number;
    /** The last entry that the WAL shows as committed. */
    readonly commit: number;
    readonly snapshotRevision: number;
    readonly written: number;
    readonly deleted: number;
  };
  /** A clause that says why the result lacks entries of the WAL, or may lack some. Undefined if it has all. */
  readonly obstacle: string | undefined;
  /** The readable writes that the result lacks. */
  readonly laterWrites: readonly LastWrite[];
};

/** The facts of the damaged directory. */
export type DamagedDirectory = Contents & { readonly logDirectory: string; readonly learnersMax: number };

export type ContinueOptions = {
  /** Nothing is applied, and this clause is the obstacle. */
  readonly refusal?: string | undefined;
  /** Called if entries were applied, while the values of the state are readable. */
  readonly save: (state: StoppedState) => unknown;
};

/** Needs memory for one index of the rows, and twelve bytes for each entry. */
export function continueSnapshot(
  source: ByteSource,
  directory: DamagedDirectory,
  { refusal, save }: ContinueOptions,
): Promise<Continuation> {
  return withLog(directory.logDirectory, async (log): Promise<Continuation> => {
    const stored = readTables(new BoltFile(source));
    const index = stored.consistentIndex;
    const later = (after: number, store: Store) => differingKeys(log.entries.between(after), store);
    const state = await stateOf({ source, stored, log, options: tableOptions(directory, directory) });
    if (typeof state === "string") {
      // The indexes of another history mean nothing, so any entry may be a later write.
      const laterWrites = later(0, storeOf(new KeyCursor(new BoltFile(source)), stored));
      return { history: "unknown", obstacle: state, laterWrites };
    }
    const { store, tables, reader } = state;
    const history = state.isProven ? "proven" : "shared";
    const end = Math.max(index, log.safeEnd(index));
    if (refusal !== undefined && end > index)
      return { history, obstacle: refusal, laterWrites: later(index, store) };

    const isWhole = log.isEndIntact && end >= Math.max(log.last, log.commit, directory.commitIndex ?? 0);
    let obstacle = isWhole ? undefined : `it is damaged or has a gap after entry ${end}`;
    const snapshotRevision = store.currentRevision;
    const apply = loggedReplayer(tables, store, reader);
    let last = index;
    try {
      for (; last < end; last++) apply(log.entries.get(last + 1));
    } catch (error) {
      if (!(error instanceof InapplicableError)) throw error;
      obstacle = `entry ${last + 1} cannot be applied (${error.message})`;
    }
    const result = { history, obstacle, laterWrites: later(last, store) } as const;
    if (last === index) return result;
    const changes = changesAfter(store, snapshotRevision);
    await save({ store, tables, reader, lastIndex: last, lastTerm: log.entries.termOf(last)! });
    const commit = Math.max(index, log.commit);
    return { ...result, replayed: { first: index + 1, last, commit, snapshotRevision, ...changes } };
  });
}

/** Returns the snapshot's state if the log leads to it, or else the reason to doubt that. */
async function stateOf(pair: Pair): Promise<Shared | string> {
  const { entries, last } = pair.log;
  const index = pair.stored.consistentIndex;
  if (!entries.has(index)) {
    const next = entries.after(index);
    if (next !== undefined)
      return `the snapshot ends at entry ${index}, and the WAL has a gap before entry ${next}`;
    return last === 0
      ? "it has no readable entry"
      : `it ends at entry ${last}, before the snapshot's entry ${index}`;
  }
  try {
    return await sharedState(pair);
  } catch (error) {
    if (error instanceof FormatError || error instanceof InapplicableError) return OTHER_WRITES;
    throw error;
  }
}

/** Counts the keys whose last write is after `revision`, and those that existed then and are gone. */
function changesAfter(store: Store, revision: number): { written: number; deleted: number } {
  const [slots, { currentRevision }] = [newSlotList(), store];
  let [written, deleted] = [0, 0];
  store.revisionsSince(revisionOf(revision + 1), Number.MAX_SAFE_INTEGER, slots);
  for (let at = 0; at < slots.length; at++) {
    const slot = slots.slots[at] as Slot;
    const [current, previous] = [store.find(store.keyOf(slot), currentRevision), store.previousOf(slot)];
    if (current === slot) written++;
    if (current === NO_SLOT && previous !== NO_SLOT && store.mainOf(previous) <= revision) deleted++;
  }
  return { written, deleted };
}
