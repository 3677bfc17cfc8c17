// Reads a data directory of etcd 3.4 to 3.7 as an import would, but without copying the values. On failure, records
// what is still readable in the database and in the log, and throws the first error.

import { hashSync } from "bcryptjs";
import { clusterId, memberId } from "../../../base/brand.ts";
import { EMPTY, utf8ToBytes } from "../../../base/bytes.ts";
import { errorText } from "../../../base/error-text.ts";
import { FormatError, malformed } from "../../../base/format-error.ts";
import type { FileNumber, ValueReader } from "../../../core/mvcc/contract.ts";
import { Store } from "../../../core/mvcc/store.ts";
import type { Tables } from "../../../member/checkpoint/tables.ts";
import type { StoppedState } from "../../../member/snapshot/backup.ts";
import { type IndexOptions, indexRows } from "../../../member/snapshot/import-rows.ts";
import { replayLastWrites } from "../../../member/snapshot/last-writes.ts";
import { replayer } from "../../../member/snapshot/replayer.ts";
import { attachLeases, newSmallTables, smallTables } from "../../../member/snapshot/small-tables.ts";
import { nodeClock } from "../../../node/clock.ts";
import { nodeRandom } from "../../../node/random.ts";
import type { DiskFile } from "../../../ports/disk.ts";
import { checkFile } from "../../../storage/bbolt/check.ts";
import { BoltFile, type ByteSource } from "../../../storage/bbolt/reader.ts";
import { type BackendTables, readTables } from "../../../storage/etcdfile/backend.ts";
import { FileSource } from "../../../storage/etcdfile/file-source.ts";
import { corruptRow, type EtcdData, readEtcdDataDir } from "../../../storage/etcdfile/import.ts";
import { KeyCursor } from "../../../storage/etcdfile/key-cursor.ts";
import { isKeyRequest } from "../../../storage/etcdfile/logged-writes.ts";
import { decodeSnapFile } from "../../../storage/etcdfile/snap-file.ts";
import { importedData } from "../../../storage/etcdfile/v2-request.ts";
import { describeV2Keys, needsV2Store } from "../../../storage/etcdfile/v2-state.ts";
import { decodeV2Store } from "../../../storage/etcdfile/v2-store.ts";
import {
  parseWalName,
  readWal,
  type WalContent,
  WalError,
  type WalSegment,
} from "../../../storage/etcdfile/wal-reader.ts";
import { EntryType, type Entry as LogEntry } from "../../../storage/log/contract.ts";
import type { Entry } from "../../../wire/generated/raftpb.ts";
import { readOnlyDisk } from "./read-only-disk.ts";
import { membershipContents, type Reading, revisionsOf, stateContents, tableOptions } from "./replay.ts";

/**
 * The key-value store addresses values by file and offset. The log entries count as one file, and each GiB of the
 * database as another.
 */
const ENTRIES_FILE = 1 as FileNumber;
const DATABASE_FILE = 2;
const PART_BYTES = 2 ** 30;

type Open = (path: string) => Promise<ByteSource>;
/** The tables as they were after the entry `index`. */
type Base = {
  readonly tables: Tables;
  readonly index: number;
  /** True for a database of etcd 3.5 or older, whose members may be wrong. */
  readonly isOld?: boolean;
};

/** If the directory is intact, `use` is called with its state while the values are still readable. */
export async function readEtcd(
  walDirectory: string,
  reading: Reading,
  use?: (state: StoppedState, database: { path: string; source: ByteSource }, data: EtcdData) => unknown,
): Promise<"whole"> {
  const disk = readOnlyDisk();
  const opened: Pick<DiskFile, "close">[] = [];
  const open: Open = async (path) => {
    const file = await disk.open(path, "read");
    opened.push(file);
    return new FileSource(file);
  };
  let path = reading.dataDirectory;
  try {
    const data = await readEtcdDataDir(disk, reading.dataDirectory, {
      walDirectory,
      memberFolder: reading.memberFolder,
      learnersMax: reading.learnersMax,
    });
    opened.push(data);
    path = data.databasePath;
    const source = await open(path);
    const state = await readWhole(data, source, reading);
    await use?.(state, { path, source }, data);
    return "whole";
  } catch (error) {
    await noteReadable(walDirectory, open, reading).catch(() => undefined);
    throw error instanceof FormatError ? corruptRow(path, error.offset, errorText(error)) : error;
  } finally {
    for (const file of opened) await file.close();
  }
}

async function readWhole(data: EtcdData, source: ByteSource, reading: Reading): Promise<StoppedState> {
  const ids = { clusterId: clusterId(data.clusterId), memberId: memberId(data.nodeId) };
  const last = data.entries.at(-1) ?? { index: data.tables.consistentIndex, term: data.term };
  const { term, commit } = data.hardState;
  reading.note({ ...ids, term, commitIndex: commit, lastIndex: last.index, lastTerm: last.term });
  if (data.v2Keys.length > 0) reading.note({ uncarried: describeV2Keys(data.v2Keys) });
  const tables = await smallTables(data.tables, tableOptions(reading, ids));
  const store = storeOf(data.keys(), data.tables, { rowCheck: data.rowCheck });
  await attachLeases(tables.lessor, store, nodeClock());
  await replayLastWrites(data.rowCheck, { tables, store, reader: valuesOf(source) }, nodeClock());
  let committed = revisionsOf(tables, store);
  const values = replay(data.entries, tables, store, source, (index) => {
    if (index <= commit) committed = revisionsOf(tables, store);
  });
  reading.note(stateContents(tables, store));
  const [problem] = checkFile(new BoltFile(source), source);
  if (problem !== undefined) malformed(0, problem);
  reading.note({ unverified: data.rowCheck.unverified });
  reading.onKeys?.({
    store,
    values,
    isComplete: true,
    leases: tables.lessor.unsortedLeases(),
    last: revisionsOf(tables, store),
    committed,
  });
  return { store, tables, reader: values, lastIndex: last.index, lastTerm: last.term };
}

/** Returns the position that `valuesOf` uses for this offset in the database. */
export function placeAt(offset: number): { file: FileNumber; offset: number } {
  return {
    file: (DATABASE_FILE + Math.floor(offset / PART_BYTES)) as FileNumber,
    offset: offset % PART_BYTES,
  };
}

/** Indexes the rows of a database. The values stay in the database file. */
export function storeOf(
  cursor: KeyCursor,
  tables: BackendTables,
  options?: Omit<IndexOptions, "seed">,
): Store {
  const add = () => placeAt(cursor.valueOffset);
  return indexRows(cursor, tables, { add }, { seed: nodeRandom().below(2 ** 31), ...options });
}

export function valuesOf(database: ByteSource | undefined, entries: Uint8Array = EMPTY): ValueReader {
  const values: ValueReader = {
    readValue: (file, offset, length) =>
      file < DATABASE_FILE || database === undefined
        ? entries.subarray(offset, offset + length)
        : database.read((file - DATABASE_FILE) * PART_BYTES + offset, length),
    copyValue: (file, offset, length, into, at) => into.set(values.readValue(file, offset, length), at),
  };
  return values;
}

/** A WAL may have entries of etcd 3.4, also after an upgrade. Their passwords are hashed at etcd's default cost. */
export const etcdReplayer: typeof replayer = (tables, store, values) => {
  tables.access.store.hashPassword = (password) => utf8ToBytes(hashSync(password, 10));
  const apply = replayer(tables, store, values);
  // A v2 request, such as the quorum read of /health, would be decoded as a put without a key, and make a revision.
  return (entry, file, offset) =>
    apply(
      entry.type === EntryType.Normal ? { ...entry, data: importedData(entry.data) } : entry,
      file,
      offset,
    );
};

function replay(
  entries: readonly Entry[],
  tables: Tables,
  store: Store,
  database?: ByteSource,
  onApplied?: (index: number) => void,
): ValueReader {
  const values = valuesOf(database, Buffer.concat(entries.map(({ data }) => data)));
  const apply = etcdReplayer(tables, store, values);
  let offset = 0;
  for (const entry of entries) {
    apply(entry as LogEntry, ENTRIES_FILE, offset);
    onApplied?.(entry.index);
    offset += entry.data.length;
  }
  return values;
}

async function noteReadable(walDirectory: string, open: Open, reading: Reading): Promise<void> {
  const found = await Promise.allSettled([salvageDatabase(open, reading), salvageSnapFile(open, reading)]);
  let base: Base = { tables: newSmallTables(tableOptions(reading, {})), index: 0 };
  for (const one of found) if (one.status === "fulfilled" && one.value.index > base.index) base = one.value;
  reading.note(membershipContents(base.tables.membership));

  const names = (await readOnlyDisk().list(walDirectory)).filter((name) => parseWalName(name) !== undefined);
  const segments: WalSegment[] = [];
  for (const name of names) segments.push({ name, source: await open(`${walDirectory}/${name}`) });
  const { metadata, hardState } = readUntilDamage(segments, Number.MAX_SAFE_INTEGER, ({ index, term }) =>
    reading.note({ lastIndex: index, lastTerm: term }),
  );
  if (metadata === undefined) return;
  reading.note({ clusterId: clusterId(metadata.clusterId), memberId: memberId(metadata.nodeId) });
  if (hardState.term > 0)
    reading.note({ term: hardState.term, commitIndex: Math.max(hardState.commit, base.index) });
  const [, snapFile] = found;
  if (base.isOld === true && snapFile.status === "fulfilled") {
    // The v2 store is the better source, provided that the readable log reaches as far as the database.
    const { entries } = readUntilDamage(segments, snapFile.value.index);
    const applied = base.index - snapFile.value.index;
    if (entries.length >= applied && noteMembers(entries.slice(0, applied), snapFile.value, reading))
      base = { tables: snapFile.value.tables, index: base.index };
  }
  noteMembers(readUntilDamage(segments, base.index).entries, base, reading);
}

/** Replays the entries only to find the members, and returns whether there are any. The resulting keys are meaningless. */
function noteMembers(entries: readonly Entry[], { tables }: Base, reading: Reading): boolean {
  const others = entries.filter(({ data }) => data.length > 0);
  replay(others, tables, new Store({ seed: nodeRandom().below(2 ** 31) }));
  reading.note(membershipContents(tables.membership));
  return tables.membership.isKnown;
}

async function salvageDatabase(open: Open, reading: Reading): Promise<Base> {
  const source = await open(`${reading.dataDirectory}/${reading.memberFolder ?? "member"}/snap/db`);
  const file = new BoltFile(source);
  const stored = readTables(file);
  const tables = await smallTables(stored, tableOptions(reading, {}));
  reading.note({ term: stored.term, commitIndex: stored.consistentIndex });
  try {
    const store = storeOf(new KeyCursor(file), stored);
    reading.note(stateContents(tables, store));
    const last = revisionsOf(tables, store);
    reading.onKeys?.({ store, values: valuesOf(source), isComplete: false, last, committed: last });
  } catch (error) {
    if (!(error instanceof FormatError)) throw error;
  }
  return { tables, index: stored.consistentIndex, isOld: needsV2Store(stored) };
}

async function salvageSnapFile(open: Open, reading: Reading): Promise<Base> {
  const directory = `${reading.dataDirectory}/${reading.memberFolder ?? "member"}/snap`;
  const tables = newSmallTables(tableOptions(reading, {}));
  const name = (await readOnlyDisk().list(directory)).findLast((each) => each.endsWith(".snap"));
  if (name === undefined) return { tables, index: 0 };
  const source = await open(`${directory}/${name}`);
  const { data, metadata } = decodeSnapFile(source.read(0, source.size));
  const { members, removed, version, keys } = decodeV2Store(data);
  if (keys.length > 0) reading.note({ uncarried: describeV2Keys(keys) });
  tables.membership.restore(members, removed, version);
  return { tables, index: members.length === 0 ? 0 : (metadata?.index ?? 0) };
}

/** The requests for keys are returned without their data. */
function readUntilDamage(
  segments: readonly WalSegment[],
  index: number,
  visit?: (entry: Entry) => void,
): WalContent {
  const needsData = (entry: Entry): boolean => !isKeyRequest(entry);
  try {
    return readWal(segments, { index, term: 0 }, visit, needsData);
  } catch (error) {
    if (!(error instanceof WalError)) throw error;
    const at = segments.findIndex(({ name }) => name === error.segment);
    const { name, source } = segments[at]!;
    const start = { name, source: { size: error.offset, read: source.read.bind(source) } };
    return readWal([...segments.slice(0, at), start], { index, term: 0 }, visit, needsData);
  }
}
