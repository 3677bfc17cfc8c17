// Reads a data directory of etcd 3.4–3.7 the way etcd would recover it: the database, then the later WAL entries. The
// database may be a leader's snapshot that was received but not yet moved into place. Nothing in the directory is
// changed. Any inconsistency is an error that names the file, offset, cause and next step.

import { EMPTY } from "../../base/bytes.ts";
import { FormatError } from "../../base/format-error.ts";
import { parseVersion, shortVersion } from "../../core/cluster/versions.ts";
import { type Disk, DiskError, type DiskFile } from "../../ports/disk.ts";
import { DecodeError } from "../../wire/decode-error.ts";
import { type ConfState, type Entry, EntryType, type HardState } from "../../wire/generated/raftpb.ts";
import { BoltFile } from "../bbolt/reader.ts";
import { type BackendTables, readTables } from "./backend.ts";
import { FileSource } from "./file-source.ts";
import { FIRST_TERM } from "./first-log.ts";
import { KeyCursor } from "./key-cursor.ts";
import { describeUnreadable, UnsupportedRevisionError } from "./key-row.ts";
import { isKeyRequest, RowCheck } from "./logged-writes.ts";
import { decodeSnapFile, snapDatabaseName, snapName } from "./snap-file.ts";
import { convertV2Request } from "./v2-request.ts";
import { describeV2Keys, needsV2Store, V2State } from "./v2-state.ts";
import {
  parseWalName,
  readWal,
  selectWalNames,
  validSnapshots,
  type WalContent,
  WalError,
  type WalSegment,
  type WalStart,
} from "./wal-reader.ts";

/** The newest storage version that can be read. */
const VERSION_MAX = { major: 3, minor: 7 };

export type EtcdDataKind =
  | "in-use"
  | "unreadable"
  | "corrupt"
  | "newer-version"
  | "unsupported"
  | "incomplete"
  | "too-little-memory"
  | "written-by-etcd";

/** Why an etcd data directory cannot be imported. */
export class EtcdDataError extends Error {
  override readonly name = "EtcdDataError";
  readonly kind: EtcdDataKind;
  readonly path: string;
  constructor(kind: EtcdDataKind, path: string, message: string, options?: ErrorOptions) {
    super(message, options);
    this.kind = kind;
    this.path = path;
  }
}

const REPLACE_STEP =
  "restore the newest snapshot or, in a cluster, remove this member and add it again with an empty directory. cairn restore --from-member shows what can be salvaged here";
const RESTORE_STEP = `Nothing was changed. Start etcd itself on this directory to see whether it can recover. If not, ${REPLACE_STEP}`;
const ROW_STEP = `Nothing was changed. etcd may still start on this directory, but would then serve the damaged data. To repair it, ${REPLACE_STEP}`;

function corrupt(path: string, offset: number, reason: string, step = RESTORE_STEP): EtcdDataError {
  return new EtcdDataError("corrupt", path, `${path} is corrupt at offset ${offset}: ${reason}. ${step}`);
}

/** The error for a row that keys() or rowCheck rejects. */
export function corruptRow(path: string, offset: number, reason: string): EtcdDataError {
  return corrupt(path, offset, reason, ROW_STEP);
}

/** The state is "unknown" if the host can neither take the lock nor rule out a holder. */
export type DatabaseLock = { readonly state?: "locked" | "unknown"; unlock(): Promise<void> };

export type EtcdDataOptions = {
  /** Directory of the log, if etcd was started with --wal-dir. */
  readonly walDirectory?: string;
  /** The name of the directory `member`, if it was renamed. */
  readonly memberFolder?: string | undefined;
  /** The value of --max-learners, which decides whether a logged addition of a learner was valid. The default is 1. */
  readonly learnersMax?: number;
  /**
   * Takes a shared flock() on the database file, as bbolt does. Returns undefined when another process holds the lock,
   * as a running etcd does. This is an option because the Disk port has no flock. If it is omitted, the caller must
   * ensure that etcd is stopped.
   */
  readonly lock?: (path: string) => Promise<DatabaseLock | undefined>;
};

/** An opened data directory. Call close() after reading the rows. */
export type EtcdData = {
  /** Path of the database in use: member/snap/db, or the file of a received snapshot. */
  readonly databasePath: string;
  readonly nodeId: bigint;
  readonly clusterId: bigint;
  readonly hardState: HardState;
  /**
   * The configuration at consistentIndex, built from tables.members, as etcd 3.7 does at every
   * start. The ConfState in the meta bucket may belong to another cluster if the file was restored from a
   * snapshot.
   */
  readonly confState: ConfState;
  /** For etcd 3.5 and older, the members and the cluster version come from the v2 store, as of consistentIndex. */
  readonly tables: BackendTables;
  /** The keys of the v2 API, which are in neither `keys()` nor `entries`. */
  readonly v2Keys: readonly string[];
  /**
   * Returns a new cursor over all key rows, in revision order. It throws a FormatError for a malformed row;
   * databasePath names the file. Only one cursor may be in use at a time, and a row is valid until the next.
   */
  keys(): KeyCursor;
  /** Has seen the log, and detects the rows of keys() that contradict it. It can be used once. */
  readonly rowCheck: RowCheck;
  /**
   * The log entries after tables.consistentIndex. Entries up to hardState.commit are committed but not yet in
   * the tables: the caller must apply them. Later ones may be uncommitted, but this member may have
   * acknowledged them, so they must stay in its log. Requests of the v2 API, which etcd 3.5 still logs, are
   * converted to their current form.
   */
  readonly entries: readonly Entry[];
  /** True if the WAL still has its first segment, and the cluster did not begin with a restore. */
  readonly hasFirstEntries: boolean;
  /** The term of the entry at consistentIndex, which precedes `entries`. */
  readonly term: number;
  close(): Promise<void>;
};

/** Throws an EtcdDataError. */
export async function readEtcdDataDir(
  disk: Disk,
  directory: string,
  options: EtcdDataOptions = {},
): Promise<EtcdData> {
  const snapDirectory = `${directory}/${options.memberFolder ?? "member"}/snap`;
  const walDirectory = options.walDirectory ?? `${directory}/member/wal`;
  const open: DiskFile[] = [];
  const database = `${snapDirectory}/db`;
  const locked = (await disk.exists(database)) ? await lockOrRefuse(database, options) : undefined;
  const close = async (): Promise<void> => {
    for (const file of open.splice(0)) await file.close();
    await locked?.unlock();
  };
  try {
    const doubt = locked?.state === "unknown" && (await whyEtcdMayRun(disk, walDirectory));
    if (doubt) throw new EtcdDataError("in-use", walDirectory, doubt);
    const wal = await openWal(disk, walDirectory, open);
    const log = readLog(wal, walDirectory, undefined);
    const snapshot = validSnapshots(log).at(-1) ?? { index: 0, term: 0 };
    const found = await openDatabase(disk, snapDirectory, snapshot.index, open);
    refuseNewerVersion(found);
    const { consistentIndex: applied } = found.tables;
    const rowCheck = new RowCheck(found.tables, log.snapshots);
    const visit = (entry: Entry): void => rowCheck.addEntry(entry);
    const content = readLog(wal, walDirectory, snapshot, { applied, visit });
    const hasFirstEntries = log.snapshots[0]?.index === 0 && log.snapshots[1]?.term !== FIRST_TERM;
    const data = { ...assemble(found, content, snapshot, walDirectory), hasFirstEntries };
    if (!needsV2Store(found.tables)) return { ...data, v2Keys: [], rowCheck, close };
    const base = await readNewestSnapFile(disk, snapDirectory, validSnapshots(log), open);
    const { entries } =
      base.index === snapshot.index ? content : readLog(wal, walDirectory, base, { applied });
    const { tables, v2Keys } = replayV2Store(base, entries, found.tables, {
      walDirectory,
      learnersMax: options.learnersMax ?? 1,
    });
    return { ...data, tables, confState: confStateOf(tables), v2Keys, rowCheck, close };
  } catch (error) {
    await close();
    if (error instanceof DiskError) {
      throw new EtcdDataError(
        "unreadable",
        error.path,
        `${error.path} cannot be read: ${error.message}. Nothing was changed`,
        { cause: error },
      );
    }
    throw error;
  }
}

async function lockOrRefuse(path: string, options: EtcdDataOptions): Promise<DatabaseLock | undefined> {
  if (options.lock === undefined) return undefined;
  const locked = await options.lock(path);
  if (locked !== undefined) return locked;
  throw new EtcdDataError(
    "in-use",
    path,
    `${path} is locked by another process: stop the etcd that is using it, then start again`,
  );
}

/**
 * For a host that cannot see etcd's lock. Returns a message if etcd may be running: it always has its next WAL file
 * ready, and deletes that when it stops.
 */
export async function whyEtcdMayRun(
  disk: Pick<Disk, "list">,
  walDirectory: string,
): Promise<string | undefined> {
  const next = (await disk.list(walDirectory)).find((name) => /^[01]\.tmp$/.test(name));
  return (
    next &&
    `etcd has crashed or is still running, and its lock cannot be seen without the program flock: install it (util-linux or BusyBox). Or, if you are sure that etcd is stopped, delete ${walDirectory}/${next}, which holds no data`
  );
}

async function openSource(disk: Disk, path: string, open: DiskFile[]): Promise<FileSource> {
  const file = await disk.open(path, "read");
  open.push(file);
  return path.endsWith(".wal") ? FileSource.sequential(file) : new FileSource(file).recycling();
}

async function openWal(disk: Disk, directory: string, open: DiskFile[]): Promise<WalSegment[]> {
  const names = (await disk.list(directory)).filter((name) => parseWalName(name) !== undefined);
  if (names.length === 0) {
    throw new EtcdDataError(
      "incomplete",
      directory,
      `${directory} contains no WAL files (*.wal). If the WAL is in another directory, set --wal-dir`,
    );
  }
  const segments: WalSegment[] = [];
  for (const name of names)
    segments.push({ name, source: await openSource(disk, `${directory}/${name}`, open) });
  return segments;
}

/**
 * Reads the segments after `snapshot`. Without a snapshot, reads all segments to find their snapshot records. `visit` also
 * sees the earlier segments. The writes up to `applied` are returned without their data, which the database has.
 */
function readLog(
  wal: readonly WalSegment[],
  directory: string,
  snapshot: WalStart | undefined,
  { applied = 0, visit }: { readonly applied?: number; readonly visit?: (entry: Entry) => void } = {},
): WalContent {
  const all = wal.map((each) => each.name);
  const names = snapshot === undefined ? all : selectWalNames(all, snapshot.index);
  if (typeof names === "string")
    throw new EtcdDataError("incomplete", directory, `${directory}: ${names}. ${RESTORE_STEP}`);
  try {
    const noEntries = { index: Number.MAX_SAFE_INTEGER, term: 0 };
    if (visit !== undefined) readWal(wal.slice(0, -names.length), noEntries, visit);
    const needsData = (entry: Entry): boolean => entry.index > applied || !isKeyRequest(entry);
    return readWal(wal.slice(-names.length), snapshot ?? noEntries, visit, needsData);
  } catch (error) {
    if (!(error instanceof WalError)) throw error;
    throw corrupt(`${directory}/${error.segment}`, error.offset, error.message);
  }
}

type Database = { readonly path: string; readonly file: BoltFile; readonly tables: BackendTables };

/**
 * Opens member/snap/db, or a database received from the leader if the WAL requires it. etcd may have recorded such a
 * snapshot in the WAL, and then stopped before it moved the file into place.
 */
async function openDatabase(
  disk: Disk,
  directory: string,
  snapshotIndex: number,
  open: DiskFile[],
): Promise<Database> {
  const database = await readDatabase(disk, `${directory}/db`, open);
  const { consistentIndex } = database.tables;
  if (consistentIndex >= snapshotIndex) return database;
  const received = `${directory}/${snapDatabaseName(snapshotIndex)}`;
  if (await disk.exists(received)) return readDatabase(disk, received, open);
  const reason = `database file (${database.path} index ${consistentIndex}) does not match with snapshot (index ${snapshotIndex})`;
  throw new EtcdDataError("incomplete", database.path, `${reason}. ${RESTORE_STEP}`);
}

async function readDatabase(disk: Disk, path: string, open: DiskFile[]): Promise<Database> {
  const source = await openSource(disk, path, open);
  try {
    const file = new BoltFile(source);
    return { path, file, tables: readTables(file) };
  } catch (error) {
    if (error instanceof UnsupportedRevisionError)
      throw new EtcdDataError("unsupported", path, `${describeUnreadable(path, error)}. Nothing was changed`);
    if (error instanceof FormatError) throw corrupt(path, error.offset, error.message);
    throw error;
  }
}

type SnapFile = WalStart & { readonly path: string; readonly store: Uint8Array };

/**
 * Like etcd's LoadNewestAvailable, reads the newest intact .snap file that the WAL has a record of. Without such a file,
 * the v2 store starts empty, before the first entry.
 */
async function readNewestSnapFile(
  disk: Disk,
  directory: string,
  records: readonly WalStart[],
  open: DiskFile[],
): Promise<SnapFile> {
  for (const { index, term } of records.toReversed()) {
    const path = `${directory}/${snapName(term, index)}`;
    if (!(await disk.exists(path))) continue;
    const source = await openSource(disk, path, open);
    try {
      return { index, term, path, store: decodeSnapFile(source.read(0, source.size)).data };
    } catch (error) {
      if (!(error instanceof FormatError)) throw error;
    }
  }
  return { index: 0, term: 0, path: directory, store: EMPTY };
}

/** Returns the members as of the database's last entry, and the keys of the v2 API as of the log's last entry. */
function replayV2Store(
  base: SnapFile,
  entries: readonly Entry[],
  stored: BackendTables,
  { walDirectory, learnersMax }: { walDirectory: string; learnersMax: number },
): Pick<EtcdData, "tables" | "v2Keys"> {
  if (base.index + entries.length < stored.consistentIndex)
    throw new EtcdDataError(
      "incomplete",
      base.path,
      `${base.path}: the newest .snap file, which has the member list, is missing or damaged. ${RESTORE_STEP}`,
    );
  let current: Entry | undefined;
  try {
    const state = new V2State(base.store, learnersMax);
    const applied = stored.consistentIndex - base.index;
    for (current of entries.slice(0, applied)) state.apply(current);
    const tables = state.correct(stored);
    for (current of entries.slice(applied)) state.apply(current);
    return { tables, v2Keys: state.keys };
  } catch (error) {
    if (!(error instanceof FormatError) && !(error instanceof DecodeError)) throw error;
    throw current === undefined
      ? corrupt(base.path, 0, error.message)
      : corrupt(walDirectory, 0, `entry ${current.index}: ${error.message}`);
  }
}

/** Throws an EtcdDataError for a directory that is intact and can be read, but must not be imported. */
export function refuseUnsupported({ tables, v2Keys }: EtcdData, directory: string): void {
  const version = tables.clusterVersion ?? "";
  // Every etcd since 3.5.0 stores a term. Older ones do not store the consistent index with every change, so a replay
  // may apply an entry twice. A cluster of any version reports 3.0 until all of its members have started.
  const minor = parseVersion(version)?.minor ?? 0;
  if (tables.term === 0 && minor > 0 && minor < 5)
    throw new EtcdDataError(
      "unsupported",
      directory,
      `${directory} was last written by etcd ${shortVersion(version)}, but the oldest supported version is 3.5. Nothing was changed. ` +
        "Upgrade etcd to 3.5 first, or save a snapshot with etcdctl snapshot save and restore it with cairn restore",
    );
  if (v2Keys.length > 0)
    throw new EtcdDataError(
      "unsupported",
      directory,
      `${directory} holds ${describeV2Keys(v2Keys)}, such as ${JSON.stringify(v2Keys[0])}, which would be lost. Nothing was changed. ` +
        "Start etcd 3.5 with --enable-v2, copy what you need, and delete the keys with ETCDCTL_API=2 etcdctl rm --recursive. " +
        "Or save a snapshot with etcdctl snapshot save, which leaves them out, and restore it",
    );
}

export function refuseNewerVersion(database: Pick<Database, "path" | "tables">): void {
  const version = database.tables.storageVersion;
  if (version === undefined) return;
  const { major, minor } = parseVersion(version) ?? {};
  if (major === VERSION_MAX.major && minor !== undefined && minor <= VERSION_MAX.minor) return;
  const newest = `${VERSION_MAX.major}.${VERSION_MAX.minor}`;
  throw new EtcdDataError(
    "newer-version",
    database.path,
    `${database.path} has storage version ${version}, but the newest supported version is ${newest}. Downgrade the cluster to ${newest} with ` +
      `etcdctl downgrade enable ${newest} while etcd is running, then start again`,
  );
}

function assemble(
  database: Database,
  content: WalContent,
  snapshot: WalStart,
  walDirectory: string,
): Omit<EtcdData, "close" | "hasFirstEntries" | "rowCheck" | "v2Keys"> {
  const { tables } = database;
  const { metadata } = content;
  if (metadata === undefined)
    throw corrupt(walDirectory, 0, "the log has no metadata record with the member and cluster IDs");
  const entries = content.entries.filter((entry) => entry.index > tables.consistentIndex);
  const last = content.entries.find((entry) => entry.index === tables.consistentIndex);
  const end = content.entries.at(-1)?.index ?? snapshot.index;
  if (end < tables.consistentIndex) {
    const { torn } = content;
    throw corrupt(
      torn === undefined ? walDirectory : `${walDirectory}/${torn.segment}`,
      torn?.offset ?? 0,
      `the log ends at entry ${end}, but the database has entry ${tables.consistentIndex}`,
    );
  }
  // A log that ends with a snapshot has no entry that would show a gap before it.
  const next = entries[0]?.index ?? end + 1;
  if (next !== tables.consistentIndex + 1)
    throw corrupt(
      walDirectory,
      0,
      `the log continues at entry ${next}, but the database ends at ${tables.consistentIndex}`,
    );
  return {
    databasePath: database.path,
    nodeId: metadata.nodeId,
    clusterId: metadata.clusterId,
    // The stored commit index may lag, because etcd does not always fsync it. Every applied entry was committed, so
    // raise the index.
    hardState: { ...content.hardState, commit: Math.max(content.hardState.commit, tables.consistentIndex) },
    confState: confStateOf(tables),
    tables,
    keys: () => new KeyCursor(database.file),
    entries: entries.map((entry) => convertV2Entry(entry, walDirectory)),
    // The database's own term is not used: after a restore by the etcdctl of 3.4 it is still that of the old cluster.
    term: last?.term ?? snapshot.term,
  };
}

/** Converts the few v2 API requests in a log of etcd 3.5 to their current form. */
function convertV2Entry(entry: Entry, walDirectory: string): Entry {
  if (entry.type !== EntryType.EntryNormal) return entry;
  try {
    const data = convertV2Request(entry.data);
    return data === entry.data ? entry : { term: entry.term, index: entry.index, type: entry.type, data };
  } catch (error) {
    if (!(error instanceof FormatError) && !(error instanceof DecodeError)) throw error;
    throw corrupt(walDirectory, 0, `entry ${entry.index}: ${error.message}`);
  }
}

function confStateOf(tables: BackendTables): ConfState {
  const ids = (learners: boolean): bigint[] =>
    tables.members.filter((member) => member.isLearner === learners).map((member) => member.id);
  return { voters: ids(false), learners: ids(true), votersOutgoing: [], learnersNext: [], autoLeave: false };
}
