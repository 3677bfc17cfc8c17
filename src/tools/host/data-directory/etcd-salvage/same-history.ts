// Decides whether a snapshot is the state that etcd's WAL had reached at the snapshot's index (decision 334). Ids, terms
// and indexes repeat when a cluster is created again, restored or rolled back, so only the rows can show that. Any doubt
// must count against it: entries that are applied to another history give a state that never existed.
import type { LeaseId } from "../../../../base/brand.ts";
import { latin1FromBytes } from "../../../../base/bytes.ts";
import {
  attachLeases,
  type SmallTablesOptions,
  smallTables,
} from "../../../../member/snapshot/small-tables.ts";
import type { ByteSource } from "../../../../storage/bbolt/reader.ts";
import type { BackendTables } from "../../../../storage/etcdfile/backend.ts";
import { changesRules, requestOf, writesOf } from "../../../../storage/etcdfile/logged-writes.ts";
import { byRevision, type Row } from "./database.ts";
import { differingKeys } from "./differing-keys.ts";
import type { LoggedEntry, ReadableLog } from "./log.ts";
import { ensureLease, loggedReplayer, rowsAfter, storeOfRows, valuesWithLog } from "./replays.ts";

export type SnapshotRows = {
  readonly source: ByteSource;
  readonly tables: BackendTables;
  readonly rows: readonly Row[];
  readonly compacted: number;
};
/** A stored value, and the entry that can have written it. */
type Match = { readonly row: Row; readonly index: number };

export const OTHER_WRITES = "the snapshot and the WAL have different writes";
const NO_PROOF = "the snapshot and the WAL share too few writes to show that they have the same history";

/** Returns the reason for a doubt as a clause, or undefined if there is none. The log must have the snapshot's last entry. */
export async function historyDoubt(
  snapshot: SnapshotRows,
  log: ReadableLog,
  options: SmallTablesOptions,
): Promise<string | undefined> {
  const { tables, rows, compacted } = snapshot;
  const entries = log.upTo(tables.consistentIndex);
  // etcd 3.4 stores no term.
  if (tables.term !== 0 && tables.term !== entries.at(-1)!.term) return OTHER_WRITES;
  const { matches, older } = matchRows(rows, entries);
  const oldest = matches[0];
  if (oldest === undefined) return NO_PROOF;

  // The rows that found no entry must be older than the WAL.
  if (older.length > 0 && entries[0]!.index === 1 && !log.isRestored) return OTHER_WRITES;
  const before = putCounts(entries.filter(({ index }) => index < oldest.index));
  if (older.some(({ sum, tombstone }) => !tombstone && before.has(sum))) return OTHER_WRITES;
  if (
    compacted > oldest.row.main &&
    !entries.some((entry) => requestOf(entry).compaction?.revision === compacted)
  )
    return OTHER_WRITES;

  // The entries up to this one met other users or alarms than the snapshot has.
  const ruled = entries.findLast((entry) => changesRules(requestOf(entry)))?.index ?? entries[0]!.index - 1;
  const acceptsAll = tables.authEnabled !== true && tables.alarms.length === 0;
  const differing = differingKeys(entries, rows);
  if (acceptsAll && differing.some(({ index, isConditional }) => index > ruled && !isConditional))
    return OTHER_WRITES;
  // A value that is written again and again, such as a heartbeat, fits any history. A few writes may have failed, but in
  // another history most of them are missing.
  const counts = putCounts(entries);
  if (matches.filter(({ row }) => counts.get(row.sum) === 1).length <= differing.length) return NO_PROOF;

  const first = matches.find(({ row, index }) => row.main > compacted && index > ruled);
  if (first === undefined) return undefined;
  // If no revision since the WAL's beginning is compacted, its earlier entries must not write anything else.
  const isFromBeginning = first === oldest && (older.at(-1)?.main ?? 0) >= compacted;
  const replayed = entries.filter(({ index }) => index > (isFromBeginning ? ruled : first.index - 1));
  return (await reproduces(snapshot, first.row.main - 1, replayed, log, options)) ? undefined : OTHER_WRITES;
}

/** Gives each row, from the newest back, the latest entry that is left for it. `older` begins where that fails. */
function matchRows(
  rows: readonly Row[],
  entries: readonly LoggedEntry[],
): { matches: Match[]; older: readonly Row[] } {
  const matches: Match[] = [];
  let [left, at] = [rows.length, entries.length];
  let canWrite: (row: Row) => boolean = () => false;
  for (; left > 0; left--) {
    const row = rows[left - 1]!;
    // An entry makes one revision.
    let isFound = row.main === rows[left]?.main && canWrite(row);
    while (!isFound && at > 0) {
      canWrite = rowTest(entries[--at]!);
      isFound = canWrite(row);
    }
    if (!isFound) break;
    if (!row.tombstone) matches.push({ row, index: entries[at]!.index });
  }
  return { matches: matches.reverse(), older: rows.slice(0, left) };
}

function rowTest(entry: LoggedEntry): (row: Row) => boolean {
  const request = requestOf(entry);
  const writes = writesOf(request).map(({ key, rangeEnd, isPut, sum }) => ({
    first: latin1FromBytes(key),
    end: latin1FromBytes(rangeEnd),
    isPut,
    sum,
  }));
  return ({ key, tombstone, sum: stored }) =>
    (tombstone && request.leaseRevoke !== undefined) ||
    writes.some(({ first, end, isPut, sum = stored }) => {
      const isInRange = end === "" ? key === first : key >= first && (key < end || end === "\0");
      return isInRange && (isPut ? !tombstone && sum === stored : tombstone);
    });
}

function putCounts(entries: readonly LoggedEntry[]): Map<number, number> {
  const counts = new Map<number, number>();
  for (const entry of entries)
    for (const { sum } of writesOf(requestOf(entry)))
      if (sum !== undefined) counts.set(sum, (counts.get(sum) ?? 0) + 1);
  return counts;
}

/** Whether the entries, applied to the snapshot's state of `revision`, write exactly its later rows. */
async function reproduces(
  { source, tables: stored, rows, compacted }: SnapshotRows,
  revision: number,
  entries: readonly LoggedEntry[],
  log: ReadableLog,
  options: SmallTablesOptions,
): Promise<boolean> {
  const base = rows.filter(({ main }) => main <= revision);
  const store = storeOfRows(base, revision, compacted);
  const tables = await smallTables(stored, options);
  // A lease that ended before the snapshot must exist again, but not one whose revocation was a repetition.
  const used = new Set(rows.map(({ lease }) => lease));
  for (const entry of entries) {
    const id = requestOf(entry).leaseRevoke?.id as LeaseId | undefined;
    if (id !== undefined && used.has(id)) ensureLease(tables, id);
  }
  await attachLeases(tables.lessor, store, options.clock);
  const values = valuesWithLog(source, log);
  const apply = loggedReplayer(tables, store, values);
  for (const entry of entries) apply(entry);
  const [written, expected] = [rowsAfter(store, values, revision), rows.slice(base.length)];
  return written.length === expected.length && written.every((row, at) => isSameRow(row, expected[at]!));
}

function isSameRow(a: Row, b: Row): boolean {
  if (byRevision(a, b) !== 0 || a.tombstone !== b.tombstone || a.key !== b.key) return false;
  return a.tombstone || (a.sum === b.sum && a.version === b.version && a.create === b.create);
}
