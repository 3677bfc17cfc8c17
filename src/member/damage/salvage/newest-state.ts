// Salvages the newest state that can be verified in a damaged or set-aside log, and reports what is lost (decision
// 333). It never writes, and a key whose value is unreadable never gets an older one.
import { clusterId, memberId, revision } from "../../../base/brand.ts";
import { copyBytes, EMPTY, latin1FromBytes } from "../../../base/bytes.ts";
import { rethrowUnlessDamage } from "../../../base/damaged-data.ts";
import { deleteKeys } from "../../../core/apply/key-space.ts";
import type { Slot } from "../../../core/mvcc/contract.ts";
import { Restorer } from "../../../core/mvcc/restorer.ts";
import { newSlotList } from "../../../core/mvcc/slot-list.ts";
import { Store } from "../../../core/mvcc/store.ts";
import { logDirectory } from "../../../storage/log/files/paths.ts";
import { unlessDamaged } from "../../../storage/log/files/unreadable.ts";
import { type FoundEntry, LogRemains } from "../../../storage/log/remains/log-remains.ts";
import { type ImageHead, readImageChunks } from "../../../storage/log/runs/image.ts";
import { isSkipped, readSkipped } from "../../apply/skipped-entries.ts";
import { restoreTables } from "../../checkpoint/tables.ts";
import type { StoppedState } from "../../snapshot/backup.ts";
import { replayContext, replayer } from "../../snapshot/replayer.ts";
import { attachLeases, newSmallTables } from "../../snapshot/small-tables.ts";
import type { World } from "../../world.ts";
import { logFiles } from "../rebuild/damaged-log.ts";
import { type MemberDirectories, REBUILDING_NAME, SLOTS, setAsidePath } from "../rebuild/set-aside.ts";
import { hasOtherVoters, VoteFile, type VoteRecord } from "../rebuild/vote-file.ts";
import { addChangedKeys, applyLaterWrites } from "./later-writes.ts";
import { type Loss, writesKept } from "./loss.ts";

const ROWS_PER_STEP = 4096;

export type SalvageOptions = MemberDirectories & {
  readonly learnersMax: number;
  /** Also apply the readable entries behind a gap. The result may be a state that never existed. */
  readonly keepsLaterWrites?: boolean;
};

/** Thrown if the files prove no state. With `hasLaterWrites`, the option `keepsLaterWrites` salvages a part. */
export class NoStateError extends Error {
  override readonly name = "NoStateError";
  readonly hasLaterWrites: boolean;

  constructor(hasLaterWrites: boolean) {
    super(
      `it has no readable checkpoint, and ${hasLaterWrites ? "the start of its log is gone" : "no readable log entry"}`,
    );
    this.hasLaterWrites = hasLaterWrites;
  }
}

type Ports = Pick<World, "disk" | "digest" | "clock">;
type Salvage = SalvageOptions & Ports & { readonly record: VoteRecord | undefined };

/** The state that one checkpoint, or the start of the log, leads to. */
type Candidate = StoppedState & {
  readonly reader: LogRemains;
  readonly revision: number;
  readonly unreadableKeys: readonly Uint8Array[];
  /** The readable entries that could not be applied. */
  readonly later: readonly FoundEntry[];
};

/**
 * Calls `use` with the best state in the member's log and, during a rebuild, in its set-aside logs. The values are
 * readable until `use` settles. Rejects with a NoStateError, an InapplicableError, or a DiskError that is no sign of damage.
 */
export async function salvageMember<T>(
  options: SalvageOptions,
  { disk, digest, clock }: Ports,
  use: (state: StoppedState, loss: Loss) => Promise<T>,
): Promise<T> {
  const record = await unlessDamaged(new VoteFile(logFiles(options, { disk, digest })).read());
  const salvage = { ...options, disk, digest, clock, record };
  const opened: LogRemains[] = [];
  try {
    for (const directories of await logsOf(salvage)) {
      opened.push(new LogRemains(salvage));
      await opened.at(-1)!.survey(directories);
    }
    const cluster = (opened[0]!.identity ?? record)?.clusterId;
    const logs = opened.filter(
      ({ identity }) => cluster === undefined || (identity?.clusterId ?? cluster) === cluster,
    );
    const best = await bestCandidate(logs, salvage);
    return await use(best, await settle(best, logs, options));
  } finally {
    for (const log of opened) await log.close();
  }
}

/** The directories of each log. After a finished rebuild, a set-aside log is out of date. */
async function logsOf(salvage: Salvage): Promise<string[][]> {
  const { directory, disk } = logFiles(salvage, salvage);
  const lost = salvage.record?.lost;
  if (lost === undefined && !(await unlessDamaged(disk.exists(`${directory}/${REBUILDING_NAME}`))))
    return [[directory]];
  const aside = (slot: number): string[] => [logDirectory(setAsidePath(salvage, slot), "")];
  const moved = lost?.movesTo === undefined ? [] : aside(lost.movesTo);
  return [[directory, ...moved], ...SLOTS.filter((slot) => slot !== lost?.movesTo).map(aside)];
}

async function bestCandidate(logs: readonly LogRemains[], salvage: Salvage): Promise<Candidate> {
  let best: Candidate | undefined;
  for (const log of logs)
    for (const head of [...log.heads, undefined]) {
      const found = await replayFrom(head, log, salvage);
      if (found === undefined) continue;
      if (best === undefined || isBetter(found, best)) best = found;
      // An older start helps only if it finds the values in other files, from before a reclaim.
      if (found.unreadableKeys.length === 0 && found.later.length === 0) break;
    }
  if (best === undefined || (!hasStart(best) && best.later.length === 0)) throw new NoStateError(false);
  if (!hasStart(best) && best.reader.hadCheckpoint && salvage.keepsLaterWrites !== true)
    throw new NoStateError(true);
  return best;
}

function hasStart({ lastIndex, revision: reached }: Candidate): boolean {
  return lastIndex > 0 || reached > 1;
}

function isBetter(one: Candidate, other: Candidate): boolean {
  // A power cut can keep a checkpoint and lose its newest values. Giving up the last seconds then keeps those keys.
  const areRecent =
    one.reader === other.reader && Math.min(one.lastIndex, other.lastIndex) >= one.reader.settledIndex;
  return (
    (Number(hasStart(one)) - Number(hasStart(other)) ||
      (areRecent ? other.unreadableKeys.length - one.unreadableKeys.length : 0) ||
      writesKept(one) - writesKept(other) ||
      one.lastIndex - other.lastIndex ||
      one.later.length - other.later.length) > 0
  );
}

/** Returns undefined if the checkpoint is damaged. */
async function replayFrom(
  head: ImageHead | undefined,
  log: LogRemains,
  salvage: Salvage,
): Promise<Candidate | undefined> {
  const store = await unlessDamaged(readStore(head, salvage));
  if (store === undefined) return void log.noteUnreadableImage(head!);
  const ids = log.identity ?? salvage.record ?? { clusterId: clusterId(0n), memberId: memberId(0n) };
  const tables = newSmallTables({
    ...salvage,
    clusterId: ids.clusterId,
    localId: ids.memberId,
    leaseSecondsMin: 0,
  });
  if (head !== undefined) restoreTables(head.tables, tables, 0);
  await attachLeases(tables.lessor, store, salvage.clock);
  const skipped = await readSkipped(salvage.disk, salvage.dataDirectory);
  const apply = replayer(tables, store, log);
  let [lastIndex, lastTerm] = [head?.appliedIndex ?? 0, head?.appliedTerm ?? 0];
  const entries = (await log.entriesAfter(lastIndex)).filter((entry) => follows(entry, head, log));
  for (const found of entries) {
    const { index, term, file, offset, length } = found;
    if (index !== lastIndex + 1) break;
    if (found.mayBeReplaced && hasOtherVoters({ ...ids, members: tables.membership.members() })) break;
    const entry = { ...found, data: log.readValue(file, offset, length) };
    try {
      if (!isSkipped(skipped, entry)) apply(entry, file, offset);
    } catch (error) {
      // A transaction that compares an unreadable value has an unknown result, like an entry that is lost.
      rethrowUnlessDamage(error);
      break;
    }
    [lastIndex, lastTerm] = [index, term];
  }
  const later = entries.filter(({ index }) => index > lastIndex);
  const unreadableKeys = unreadableIn(store, log).keys;
  return {
    store,
    tables,
    reader: log,
    lastIndex,
    lastTerm,
    revision: store.currentRevision,
    unreadableKeys,
    later,
  };
}

/** An installed snapshot discards the log, but its records stay in the segments. */
function follows(
  { term, file, offset }: FoundEntry,
  head: ImageHead | undefined,
  { manifests }: LogRemains,
): boolean {
  if (head === undefined) return true;
  const manifest = manifests.find(({ image }) => image === head.number);
  if (manifest === undefined) return term >= head.appliedTerm;
  return file > manifest.replayFile || (file === manifest.replayFile && offset >= manifest.replayOffset);
}

async function readStore(
  head: ImageHead | undefined,
  { disk, digest, clock }: Ports,
): Promise<Store | undefined> {
  // The keys are already written, so no client can choose them to suit this seed.
  const options = { seed: Math.floor(clock.wall()) % 2 ** 31 };
  if (head === undefined) return new Store(options);
  const restorer = new Restorer(options);
  for await (const chunk of readImageChunks(disk, head, digest)) if (!restorer.push(chunk)) break;
  const restored = restorer.finish();
  return restored.ok ? restored.store : undefined;
}

/** The keys whose current value is unreadable, and the number of unreadable values of any revision. */
function unreadableIn(store: Store, log: LogRemains): { keys: Uint8Array[]; values: number } {
  const [rows, found] = [newSlotList(), { keys: [] as Uint8Array[], values: 0 }];
  for (let from = revision(0); from <= store.currentRevision; rows.length = 0) {
    from = store.revisionsSince(from, ROWS_PER_STEP, rows);
    for (const slot of rows.slots.subarray(0, rows.length) as Iterable<number> as Iterable<Slot>) {
      if (log.isSound(store.fileOf(slot), store.offsetOf(slot), store.valueLengthOf(slot))) continue;
      found.values++;
      const key = copyBytes(store.keyOf(slot));
      if (store.find(key, store.currentRevision) === slot) found.keys.push(key);
    }
  }
  return found;
}

/** Changes the candidate's state so that it refers only to readable values, and returns what it lacks. */
async function settle(best: Candidate, logs: readonly LogRemains[], options: SalvageOptions): Promise<Loss> {
  const { store, reader, later, lastIndex } = best;
  const laterKeys = new Set<string>();
  for (const log of logs)
    addChangedKeys(laterKeys, log === reader ? later : await log.entriesAfter(lastIndex), log, store);
  // Without its later writes, a store whose first page is lost would come back empty.
  const keepsLater = later.length > 0 && (options.keepsLaterWrites === true || best.revision === 1);
  if (keepsLater) applyLaterWrites(best, later);
  const unreadable = unreadableIn(store, reader);
  if (unreadable.values > 0) dropUnreadable(best, unreadable.keys);
  const lostEntries = Math.max(lastIndex, ...logs.map(({ highestIndex }) => highestIndex)) - lastIndex;
  return {
    damage: logs.flatMap(({ damage }) => damage),
    revision: best.revision,
    highestRevision: best.revision + lostEntries,
    isEndUnknown: reader.isEndUnknown || logs.length > 1,
    unreadableKeys: unreadable.keys.map((key) => latin1FromBytes(key)).sort(),
    laterKeys: [...laterKeys].sort(),
    gap:
      later.length === 0
        ? undefined
        : { entries: lostEntries - later.length, laterEntries: later.length, isCrossed: keepsLater },
    notes:
      hasStart(best) || !reader.hadCheckpoint
        ? []
        : [
            "Everything that only the checkpoint had, which may be most of the store. The names of those keys are unknown.",
          ],
  };
}

/** Deletes the keys in one more revision, and compacts the history, which has their older values. */
function dropUnreadable({ tables, store, reader }: StoppedState, keys: readonly Uint8Array[]): void {
  const [context, txn] = [replayContext(tables, store, reader), store.write()];
  for (const key of keys) deleteKeys(context, txn, key, EMPTY);
  store.compact(txn.end());
  while (store.compactionPending) store.compactSlice(ROWS_PER_STEP, undefined);
}
