// Continues a snapshot with the WAL of a directory of etcd whose database is lost (decision 334). Like a forced start, it
// applies every entry, committed or not, unless a later term has replaced it. It never applies an entry behind a gap, or
// to a snapshot that may be of another history, and never changes a file.
import { FormatError } from "../../../../base/format-error.ts";
import { InapplicableError } from "../../../../base/inapplicable.ts";
import type { StoppedState } from "../../../../member/snapshot/backup.ts";
import { replayLastWrites } from "../../../../member/snapshot/last-writes.ts";
import { attachLeases, smallTables } from "../../../../member/snapshot/small-tables.ts";
import { BoltFile, type ByteSource } from "../../../../storage/bbolt/reader.ts";
import { readTables } from "../../../../storage/etcdfile/backend.ts";
import { KeyCursor } from "../../../../storage/etcdfile/key-cursor.ts";
import { storeOf } from "../etcd-contents.ts";
import type { Contents } from "../facts.ts";
import { tableOptions } from "../replay.ts";
import { type Row, readDatabase } from "./database.ts";
import { differingKeys, type LastWrite } from "./differing-keys.ts";
import { type ReadableLog, readLog } from "./log.ts";
import { loggedReplayer, rowsAfter, valuesWithLog } from "./replays.ts";
import { historyDoubt, OTHER_WRITES, type SnapshotRows } from "./same-history.ts";

export type Continuation = {
  /** The entries that were applied, if there are any, and what they did. */
  readonly replayed?: {
    readonly first: number;
    readonly last: number;
    /** The last entry that the WAL shows as committed. */
    readonly commit: number;
    readonly snapshotRevision: number;
    readonly written: number;
    readonly deleted: number;
    readonly state: StoppedState;
  };
  /** A clause that says why the result lacks entries of the WAL, or may lack some. Undefined if it has all. */
  readonly obstacle: string | undefined;
  /** The readable writes that the result lacks. */
  readonly laterWrites: readonly LastWrite[];
};

/** The facts of the damaged directory. */
export type DamagedDirectory = Contents & { readonly logDirectory: string; readonly learnersMax: number };

/**
 * With a `refusal`, nothing is applied, and that clause is the obstacle. Needs memory for the WAL and for an object per
 * row. The result is valid while `source` is readable.
 */
export async function continueSnapshot(
  source: ByteSource,
  directory: DamagedDirectory,
  refusal?: string,
): Promise<Continuation> {
  const log = await readLog(directory.logDirectory);
  const { rows, compacted } = readDatabase({ path: "the snapshot", source }, true);
  const snapshot = { source, rows, compacted, tables: readTables(new BoltFile(source)) };
  const index = snapshot.tables.consistentIndex;
  const later = (after: number, all: readonly Row[]): LastWrite[] =>
    differingKeys(
      [...log.entries.values()].filter((entry) => entry.index > after),
      all,
    );
  const state = await provenState(snapshot, log, directory);
  // The indexes of another history mean nothing, so any entry may be a later write.
  if (typeof state === "string") return { obstacle: state, laterWrites: later(0, rows) };

  const last = Math.max(index, log.safeEnd(index));
  const isWhole = log.isEndIntact && last >= Math.max(log.last, log.commit, directory.commitIndex ?? 0);
  const obstacle = isWhole ? undefined : `it is damaged or has a gap after entry ${last}`;
  if (last === index) return { obstacle, laterWrites: later(index, rows) };
  if (refusal !== undefined) return { obstacle: refusal, laterWrites: later(index, rows) };

  const { store, tables, reader } = state;
  const snapshotRevision = store.currentRevision;
  const apply = loggedReplayer(tables, store, reader);
  const added: Row[] = [];
  for (let at = index + 1; at <= last; at++) {
    const before = store.currentRevision;
    try {
      apply(log.entries.get(at)!);
    } catch (error) {
      if (!(error instanceof InapplicableError)) throw error;
      return {
        obstacle: `entry ${at} cannot be applied (${error.message})`,
        laterWrites: later(index, rows),
      };
    }
    // A later entry may compact these rows.
    if (store.currentRevision > before) for (const row of rowsAfter(store, reader, before)) added.push(row);
  }
  const changed = [...new Map(added.map((row) => [row.key, row])).values()];
  const deleted = changed.filter(({ tombstone }) => tombstone).length;
  return {
    replayed: {
      first: index + 1,
      last,
      commit: Math.max(index, log.commit),
      snapshotRevision,
      written: changed.length - deleted,
      deleted,
      state: { ...state, lastIndex: last, lastTerm: log.entries.get(last)!.term },
    },
    obstacle,
    laterWrites: isWhole ? [] : later(last, [...rows, ...added]),
  };
}

/** Returns the snapshot's state if the log leads to it, or else the reason to doubt that. */
async function provenState(
  snapshot: SnapshotRows,
  log: ReadableLog,
  directory: DamagedDirectory,
): Promise<Pick<StoppedState, "store" | "tables" | "reader"> | string> {
  const index = snapshot.tables.consistentIndex;
  if (!log.entries.has(index)) {
    const next = [...log.entries.keys()].find((each) => each > index);
    if (next !== undefined)
      return `the snapshot ends at entry ${index}, and the WAL has a gap before entry ${next}`;
    return log.last === 0
      ? "it has no readable entry"
      : `it ends at entry ${log.last}, before the snapshot's entry ${index}`;
  }
  const options = tableOptions(directory, directory);
  try {
    const doubt = await historyDoubt(snapshot, log, options);
    if (doubt !== undefined) return doubt;
    // These are the checks that an import applies to a database and its own WAL.
    const rowCheck = log.rowCheck(snapshot.tables);
    const store = storeOf(new KeyCursor(new BoltFile(snapshot.source)), snapshot.tables, rowCheck);
    const tables = await smallTables(snapshot.tables, options);
    const state = { store, tables, reader: valuesWithLog(snapshot.source, log) };
    await attachLeases(tables.lessor, store, options.clock);
    await replayLastWrites(rowCheck, state, options.clock);
    return state;
  } catch (error) {
    if (error instanceof FormatError || error instanceof InapplicableError) return OTHER_WRITES;
    throw error;
  }
}
