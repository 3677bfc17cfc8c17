// The tables of a simulated journal, and the statements that change them. Tables are immutable values, so a standby or
// a backup is just a reference to an earlier value. A statement that changes nothing returns the tables that it was
// given.
import { isSameRow } from "../../member/journal/row.ts";
import {
  type Journal,
  type JournalAlarm,
  type JournalIdentity,
  type JournalRow,
  type JournalSnapshot,
  MARKS_MAX,
  MARKS_PER_REPLICA,
  type MissedRow,
  SHORT_HASH_BYTES,
} from "../../ports/journal.ts";

export type Tables = {
  readonly identity: JournalIdentity | undefined;
  readonly rows: readonly JournalRow[];
  /** The short hashes of the trimmed rows, up to the first of `rows`. No simulation reaches their limit. */
  readonly trimmed: readonly Uint8Array[];
  readonly alarms: readonly JournalAlarm[];
  /** Newest first. */
  readonly marks: readonly { readonly mark: bigint; readonly replica: string }[];
  /** The finished snapshots, by descending `seq`. */
  readonly snapshots: readonly JournalSnapshot[];
  /** Id of the unfinished snapshot. */
  readonly upload: number | undefined;
  readonly chunks: readonly { readonly id: number; readonly n: number; readonly body: Uint8Array }[];
};

export const EMPTY_TABLES: Tables = {
  identity: undefined,
  rows: [],
  trimmed: [],
  alarms: [],
  marks: [],
  snapshots: [],
  upload: undefined,
  chunks: [],
};

/** Small, so that readers and failovers encounter a partially completed trim. */
const TRIM_ROWS_MAX = 16;

export function lastSeq({ rows }: Tables): number {
  return rows.at(-1)?.seq ?? -1;
}

export function rowAt({ rows }: Tables, seq: number): JournalRow | undefined {
  return rows.findLast((row) => row.seq === seq);
}

export function trimmedHashAt({ rows, trimmed }: Tables, seq: number): Uint8Array | undefined {
  return trimmed[trimmed.length + seq - (rows[0]?.seq ?? 0)];
}

export function initialize(
  tables: Tables,
  ...[{ identity, row, snapshot }, expected]: Parameters<Journal["initialize"]>
): Tables {
  const isAsExpected =
    expected === undefined
      ? tables.identity === undefined && tables.rows.length === 0 && tables.snapshots.length === 0
      : tables.identity?.generation === expected.generation && lastSeq(tables) === expected.last;
  if (!isAsExpected) return tables;
  return {
    ...EMPTY_TABLES,
    identity,
    rows: [stored(row)],
    snapshots: snapshot === undefined ? [] : [snapshot],
    chunks: tables.chunks,
  };
}

export function append(tables: Tables, row: JournalRow, previousHash: Uint8Array): Tables {
  const isNext = isSameRow({ seq: row.seq - 1, hash: previousHash }, tables.rows.at(-1));
  return isNext && tables.alarms.length === 0 ? { ...tables, rows: [...tables.rows, stored(row)] } : tables;
}

export function raiseAlarm(
  tables: Tables,
  alarm: JournalAlarm,
  generation: number,
  missed?: MissedRow,
): Tables {
  if (missed !== undefined) {
    const hash = rowAt(tables, missed.seq)?.hash ?? trimmedHashAt(tables, missed.seq);
    if (hash === undefined && missed.seq < (tables.rows[0]?.seq ?? 0)) return tables;
    if (missed.hash.subarray(0, SHORT_HASH_BYTES).every((byte, at) => byte === hash?.[at])) return tables;
  }
  if (tables.identity?.generation !== generation) return tables;
  if (alarm.problem === "" && tables.alarms.length === 0) return tables;
  const old = tables.alarms.find(({ replica }) => replica === alarm.replica);
  const problem = alarm.problem || (old?.problem ?? "");
  return { ...tables, alarms: [...tables.alarms.filter((each) => each !== old), { ...alarm, problem }] };
}

export function addMark(tables: Tables, mark: bigint, replica: string): Tables {
  const all = [{ mark, replica }, ...tables.marks.filter((each) => each.mark !== mark)];
  const obsolete = all.filter((each) => each.replica === replica).slice(MARKS_PER_REPLICA);
  return { ...tables, marks: all.filter((each) => !obsolete.includes(each)).slice(0, MARKS_MAX) };
}

export function writeChunk(tables: Tables, id: number, n: number, body: Uint8Array): Tables {
  return tables.upload === id ? { ...tables, chunks: [...tables.chunks, { id, n, body }] } : tables;
}

export function finish(tables: Tables, snapshot: JournalSnapshot): Tables {
  const isComplete = tables.chunks.filter(({ id }) => id === snapshot.id).length === snapshot.chunks;
  if (tables.upload !== snapshot.id || !isComplete || !isSameRow(snapshot, rowAt(tables, snapshot.seq)))
    return tables;
  return {
    ...tables,
    upload: undefined,
    snapshots: [snapshot, ...tables.snapshots].sort((a, b) => b.seq - a.seq),
  };
}

export function trim(tables: Tables): Tables {
  const { snapshots, upload, rows } = tables;
  if (snapshots.length > 2) return { ...tables, snapshots: snapshots.slice(0, 2) };
  const chunks = tables.chunks.filter(({ id }) => id === upload || snapshots.some((each) => each.id === id));
  if (chunks.length < tables.chunks.length) return { ...tables, chunks };
  const obsolete = rows.findIndex(({ seq }) => seq >= (snapshots[1]?.seq ?? 0));
  if (obsolete <= 0) return tables;
  const hashes = rows
    .slice(0, Math.min(obsolete, TRIM_ROWS_MAX))
    .map(({ hash }) => hash.slice(0, SHORT_HASH_BYTES));
  return { ...tables, rows: rows.slice(hashes.length), trimmed: [...tables.trimmed, ...hashes] };
}

/** Copies only the columns: a reader must not get the writer's decoded fields or buffers. */
function stored({ seq, epoch, hash, body }: JournalRow): JournalRow {
  return { seq, epoch, hash: new Uint8Array(hash), body: new Uint8Array(body) };
}
