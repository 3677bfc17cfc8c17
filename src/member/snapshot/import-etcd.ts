// Imports an etcd data directory: converts etcd's database and WAL into Cairn's format, and leaves the originals
// unchanged. The new log is built under a temporary name and renamed when complete, so an interrupted import starts
// over.

import { type ClusterId, type Index, index, type MemberId, type Term } from "../../base/brand.ts";
import { FormatError } from "../../base/format-error.ts";
import { advisedLimitMib, memoryQuotaBytes, memoryUseOf } from "../../core/apply/memory-quota.ts";
import { attachedKeyBytes } from "../../core/lease/attached-keys.ts";
import type { Store } from "../../core/mvcc/store.ts";
import { TimeBudget } from "../../ports/time-budget.ts";
import { FIRST_TERM } from "../../storage/etcdfile/first-log.ts";
import {
  corruptRow,
  type EtcdData,
  EtcdDataError,
  readEtcdDataDir,
  refuseUnsupported,
} from "../../storage/etcdfile/import.ts";
import type { EntryType } from "../../storage/log/contract.ts";
import { LOG_LIMITS } from "../../storage/log/disk-budget.ts";
import { type Log, openLog } from "../../storage/log/log.ts";
import { confStateToBytes } from "../checkpoint/conf-state.ts";
import { encodeTables, type Tables } from "../checkpoint/tables.ts";
import { DATABASE, IMPORT_SUFFIX } from "../directory/layout.ts";
import { entryLimits, type MemberOptions } from "../options.ts";
import { reclaimStore } from "../upkeep/reclaim-store.ts";
import type { World } from "../world.ts";
import { recordImport } from "./etcd-claim.ts";
import { type ImportedRows, IndexTooLargeError, importRows } from "./import-rows.ts";
import { replayLastWrites } from "./last-writes.ts";
import { smallTables } from "./small-tables.ts";

/**
 * A snapshot that was saved at the memory quota must be restorable with the same limit, so that its keys can be deleted.
 * Any other directory is better left to etcd than served under NOSPACE.
 */
const RESTORED_QUOTA_SHARE = 1.5;

/**
 * Imports the directory if it has etcd data and no Cairn data. Returns the store that the new log's checkpoint
 * describes, or undefined if there was nothing to import. Throws an EtcdDataError.
 */
export async function importEtcdDirectory(
  target: string,
  options: MemberOptions,
  world: World,
): Promise<Store | undefined> {
  const { disk, logger } = world;
  const { dataDirectory } = options;
  if (await disk.exists(target)) return undefined;
  if (!(await disk.exists(`${dataDirectory}/${DATABASE}`))) return undefined;
  const started = world.clock.now();
  logger.info("importing the data directory of etcd; the original is kept", {
    "data-dir": dataDirectory,
  });
  const data = await readEtcdDataDir(disk, dataDirectory, {
    ...(options.walDirectory === "" ? {} : { walDirectory: options.walDirectory }),
    learnersMax: options.learnersMax,
    lock: world.lockDatabase,
  });
  let store: Store;
  try {
    refuseUnsupported(data, dataDirectory);
    store = await build(`${target}${IMPORT_SUFFIX}`, data, options, world);
    await recordImport(target, data, options, world);
  } catch (error) {
    // The staged log has the size of the data, and etcd may need that space.
    await emptyStage(`${target}${IMPORT_SUFFIX}`, disk).catch(() => undefined);
    if (error instanceof IndexTooLargeError) throw tooLittleMemory(error, options);
    if (!(error instanceof FormatError)) throw error;
    throw corruptRow(data.databasePath, error.offset, error.message);
  } finally {
    await data.close();
  }
  await disk.rename(`${target}${IMPORT_SUFFIX}`, target);
  await disk.syncDirectory(target.slice(0, target.lastIndexOf("/")));
  logger.info("imported the data directory of etcd", {
    took: `${Math.round(world.clock.now() - started)}ms`,
  });
  return store;
}

function tooLittleMemory(
  { indexBytes }: IndexTooLargeError,
  { dataDirectory, memory }: MemberOptions,
): EtcdDataError {
  return new EtcdDataError(
    "too-little-memory",
    dataDirectory,
    `the keys and revisions in ${dataDirectory} do not fit into this member's memory limit of ${Math.round(memory!.limitBytes / 2 ** 20)} MiB. ` +
      `Nothing was changed. Set a limit of ${advisedLimitMib(indexBytes)} MiB. To go back instead, start etcd on this directory as before`,
  );
}

/** The most memory that the imported keys, revisions and leases may take. */
function indexBytesMax({ term }: EtcdData, { memory }: MemberOptions): number {
  if (memory === undefined) return Infinity;
  return (term === FIRST_TERM ? RESTORED_QUOTA_SHARE : 1) * memoryQuotaBytes(memory.limitBytes);
}

/** What an imported state takes of the memory quota. Counts the keys of leases without attaching them, which would take that memory. */
export function indexBytesOf(store: Store, { lessor }: Tables): number {
  let { heapBytes } = lessor;
  if (lessor.size > 0)
    store.forEachLeased((key) => {
      heapBytes += attachedKeyBytes(key.length);
    });
  return memoryUseOf({ store, lessor: { heapBytes } }).indexBytes;
}

async function emptyStage(stage: string, disk: World["disk"]): Promise<void> {
  if (await disk.exists(stage))
    for (const name of await disk.list(stage)) await disk.remove(`${stage}/${name}`);
}

async function build(stage: string, data: EtcdData, options: MemberOptions, world: World): Promise<Store> {
  const { disk, clock, digest, logger } = world;
  await emptyStage(stage, disk);
  const log = await openLog({
    directory: stage,
    disk,
    clock,
    digest,
    logger,
    expected: undefined,
    limits: { ...(world.logLimits ?? LOG_LIMITS), ...entryLimits(options) },
    onFatal: world.onFatal,
    onSpace: () => {},
  });
  let store: Store;
  try {
    await log.start({ memberId: data.nodeId as MemberId, clusterId: data.clusterId as ClusterId });
    store = await fill(log, data, options, world);
  } catch (error) {
    await log.close().catch(() => undefined);
    throw error;
  }
  await log.close();
  return store;
}

async function fill(log: Log, data: EtcdData, options: MemberOptions, world: World): Promise<Store> {
  const rows = await importRows(data.keys(), data.tables, {
    log,
    timeBudget: new TimeBudget(world.clock),
    logger: world.logger,
    seed: world.random.below(2 ** 31),
    rowCheck: data.rowCheck,
    indexBytesMax: indexBytesMax(data, options),
  });
  try {
    await install(log, rows, data, options, world.clock);
  } catch (error) {
    // The log closes only the runs that it has taken.
    for (const run of rows.files) if (!log.repair.files.includes(run)) await run.disk.close();
    throw error;
  }
  appendTail(log, data);
  return rows.store;
}

async function install(
  log: Log,
  { store, files }: ImportedRows,
  data: EtcdData,
  options: MemberOptions,
  clock: World["clock"],
): Promise<void> {
  const { consistentIndex } = data.tables;
  const small = await smallTables(data.tables, {
    clusterId: data.clusterId as ClusterId,
    localId: data.nodeId as MemberId,
    learnersMax: options.learnersMax,
    leaseSecondsMin: 0,
    clock,
  });
  const indexBytes = indexBytesOf(store, small);
  if (indexBytes > indexBytesMax(data, options)) throw new IndexTooLargeError(indexBytes);
  // The replay may compare values.
  for (const run of files) log.values.addFile(run);
  await replayLastWrites(data.rowCheck, { tables: small, store, reader: log.values }, clock);
  const tables = encodeTables(small);
  await log.installSnapshot(
    { index: index(consistentIndex), term: data.term as Term, runs: files },
    {
      store: reclaimStore(store),
      appliedIndex: index(consistentIndex),
      checkpoint: () => ({
        appliedIndex: index(consistentIndex),
        appliedTerm: data.term as Term,
        confState: confStateToBytes(data.confState),
        tables,
        image: store.checkpoint(),
      }),
    },
  );
}

/**
 * Appends the WAL entries that etcd's database does not include yet. raft applies those that are committed, as in etcd.
 */
function appendTail(log: Log, data: EtcdData): void {
  const entries = data.entries.map(({ term, index: at, type, data: bytes }) => ({
    term: term as Term,
    index: at as Index,
    type: type as EntryType,
    data: bytes,
  }));
  const { term, vote, commit } = data.hardState;
  const committed = Math.max(commit, data.tables.consistentIndex) as Index;
  log.writer.append(entries, { term: Math.max(term, data.term) as Term, vote, commit: committed });
  log.writer.flushSync();
}
