// The log of one member: opens the directory and owns the files, the block cache, the appender and the
// background jobs. Open it, replay it, start it, then append through `writer` and read through `values`.
// Acknowledged data is stored nowhere else.

import { assert, must } from "../../base/assert.ts";
import type { Index, Term } from "../../base/brand.ts";
import { errorText } from "../../base/error-text.ts";
import type { FileNumber } from "../../core/mvcc/contract.ts";
import type { Clock } from "../../ports/clock.ts";
import type { Cpu } from "../../ports/cpu.ts";
import type { Digest } from "../../ports/digest.ts";
import type { Disk } from "../../ports/disk.ts";
import type { Logger } from "../../ports/logger.ts";
import { TimeBudget } from "../../ports/time-budget.ts";
import type {
  CheckpointMeta,
  EntryType,
  HardState,
  Identity,
  LiveFiles,
  LogSource,
  LogWriter,
  ReclaimStore,
} from "./contract.ts";
import { type DiskBudget, diskBudget, type LogLimits } from "./disk-budget.ts";
import { CorruptionError, diskStep, isDiskErrorCode, MissingFileError } from "./errors.ts";
import { BlockCache } from "./files/block-cache.ts";
import type { EntryTable } from "./files/entry-table.ts";
import { FileSet } from "./files/file-set.ts";
import type { LogFile } from "./files/log-file.ts";
import { filePath } from "./files/paths.ts";
import { removeIfPresent } from "./files/replace-file.ts";
import { SupersededFiles } from "./files/superseded.ts";
import { JobQueue } from "./job-queue.ts";
import { RaftView } from "./read/raft-view.ts";
import { ValueCopier } from "./read/value-copier.ts";
import { dropLaterFiles, recover } from "./recovery/copy.ts";
import { keepCut } from "./recovery/cut.ts";
import { syncRecovered } from "./recovery/durable.ts";
import type { Tolerance } from "./recovery/gaps.ts";
import { asOpenError, lockDirectory } from "./recovery/open-error.ts";
import type { Recovered } from "./recovery/recovered.ts";
import { FileNames, fencedDisk } from "./repair/file-names.ts";
import { LogRepair } from "./repair/log-repair.ts";
import { Checkpointer, type Install, type StagedSnapshot } from "./runs/checkpointer.ts";
import { readImageChunks } from "./runs/image.ts";
import { ImageDraft } from "./runs/image-draft.ts";
import {
  chooseVictims,
  copyLive,
  filesToErase,
  type ReclaimOptions,
  sharesOf,
  takeRound,
} from "./runs/reclaim.ts";
import { RunWriter } from "./runs/run.ts";
import { RunCopies } from "./runs/run-copy.ts";
import { SmallRuns } from "./runs/small-runs.ts";
import { Appender } from "./write/appender.ts";
import { FlushMark } from "./write/flush-mark.ts";
import { FlushPace } from "./write/flush-pace.ts";
import { HeadMarks } from "./write/head-mark.ts";
import { Space } from "./write/space.ts";
import { SpareSegments } from "./write/spare-segments.ts";
import { Witnesses } from "./write/witnesses.ts";

export type LogOptions = {
  /** <data-dir>/member/cairn */
  readonly directory: string;
  readonly disk: Disk;
  readonly clock: Clock;
  /** Paces checkpoints and reclaim. A log that shares its thread with no other long job needs none. */
  readonly timeBudget?: TimeBudget;
  /** Without it, a read that waits for a CPU counts as a slow read. */
  readonly cpu?: Cpu | undefined;
  readonly digest: Digest;
  readonly logger: Logger;
  /** The expected member and cluster, if configured. A directory of another cluster is rejected. */
  readonly expected: Identity | undefined;
  readonly limits: LogLimits;
  /** Which damaged records the log opens with, for the member to repair. By default, none. */
  readonly tolerates?: Tolerance | undefined;
  /** Whether a copy of this single member was put over the files of another of its starts. */
  readonly isOverlaid?: boolean;
  /** The directory in which a start keeps what it cuts off. Only a log whose entries are stored elsewhere has none. */
  readonly setAside?: string | undefined;
  /** Called when a flush fails. It is then unknown which bytes are on disk, so the process must exit. */
  readonly onFatal: (error: Error) => void;
  /** Called when the disk becomes full (true) or has free space again (false). The member updates its NOSPACE alarm. */
  readonly onSpace: (full: boolean) => void;
};

/** Called for each entry in order. `data` is valid only during the call. */
export type EntryVisitor = (
  index: Index,
  term: Term,
  type: EntryType,
  data: Uint8Array,
  file: FileNumber,
  offset: number,
) => void;

/** Replay yields to the event loop after this many entries. */
const REPLAY_BATCH_ENTRIES = 4096;

/** `prepare` runs before the recovery, and may change the directory, because the lock is held by then. */
export async function openLog(options: LogOptions, prepare?: () => Promise<void>): Promise<Log> {
  const { directory, disk } = options;
  const lock = await lockDirectory(disk, directory);
  try {
    if (prepare !== undefined) await prepare();
    return new Log(options, lock, await recover(options));
  } catch (error) {
    await lock.unlock();
    throw asOpenError(error, directory);
  }
}

type DamageAtOpen = {
  /** The damage to the checkpoint that other bytes have made up for. Complete once the image has been read. */
  readonly repaired: readonly CorruptionError[];
  /** The first damaged record that was tolerated. */
  readonly gap: CorruptionError | undefined;
  /** The term in which the log was opened, if it then ended in an incomplete record or had no flush mark. */
  readonly tornInTerm: Term | undefined;
  /** True if the log was opened as a copy, and lacks writes that its files prove were acknowledged. */
  readonly isEarlierCopy: boolean;
};

type Running = {
  readonly appender: Appender;
  readonly spares: SpareSegments;
  readonly space: Space;
  readonly checkpointer: Checkpointer;
  readonly mark: FlushMark;
  readonly witnesses: Witnesses;
  readonly repair: LogRepair;
};

export class Log {
  readonly raft: RaftView;
  readonly #timeBudget: TimeBudget;
  readonly #options: LogOptions;
  readonly #unfenced: LogOptions;
  #lock: { unlock(): Promise<void> } | undefined;
  readonly #recovered: Recovered;
  readonly #cache: BlockCache;
  readonly #table: EntryTable;
  readonly #files: FileSet;
  readonly #superseded: SupersededFiles;
  #nextFile: number;
  #running: Running | undefined;
  readonly #jobs: JobQueue;
  readonly #smallRuns: SmallRuns;
  #budget: DiskBudget;
  #failure: Error | undefined;
  #spareFailure: unknown;
  #onFailure: ((error: Error) => void) | undefined;
  #onStuck: ((error: Error) => void) | undefined;

  constructor(options: LogOptions, lock: { unlock(): Promise<void> }, recovered: Recovered) {
    const disk = fencedDisk(
      options.disk,
      async () => (await this.#running?.repair.names.mayChange()) ?? true,
    );
    this.#timeBudget = options.timeBudget ?? new TimeBudget(options.clock);
    this.#options = { ...options, disk };
    this.#unfenced = options;
    this.#lock = lock;
    this.#recovered = recovered;
    this.#jobs = new JobQueue(options, () => this.#failure !== undefined);
    this.#smallRuns = new SmallRuns(options.limits.segmentBytesMax);
    this.#cache = new BlockCache(options);
    this.#superseded = new SupersededFiles({
      ...this.#options,
      delayMillis: options.limits.supersededMillis,
      wantedBytes: () => this.#budget.reserveBytes + 2 * this.#budget.segmentBytes,
    });
    this.#files = new FileSet(disk, this.#cache, options.logger, this.#superseded);
    this.#table = recovered.table;
    this.#nextFile = recovered.nextFile;
    for (const file of recovered.files) this.#files.add(file);
    if (recovered.active !== undefined) this.#files.add(recovered.active);
    const recoveredBytes = recovered.files.reduce((sum, file) => sum + file.diskBytes, 0);
    this.#budget = diskBudget(options.limits, recoveredBytes / 2);
    this.raft = new RaftView(this.#table, this.#cache);
  }

  /** The member and cluster that own the log; undefined for an empty directory. */
  get identity(): Identity | undefined {
    return this.#running?.appender.identity ?? this.#recovered.identity;
  }

  /**
   * Drops all entries if the log's very first flush was torn; none of them was acknowledged. Call it before start().
   */
  dropEntriesWithoutHardState(): void {
    const { table, hardState } = this.#recovered;
    assert(hardState === undefined, "a log with a hard state keeps its entries");
    table.reset(0, 0);
  }

  /** The newest hard state. */
  get hardState(): HardState | undefined {
    return this.#running?.appender.hardState ?? this.#recovered.hardState;
  }

  /** The checkpoint that this start continues from. If undefined, the log is replayed from entry 1. */
  get checkpointMeta(): CheckpointMeta | undefined {
    return this.#recovered.image;
  }

  /** True when the disk was full at the last write or check. */
  get full(): boolean {
    return this.#running?.space.full ?? false;
  }

  /** The block cache, through which values are read. A ValueWindow also reads from it. */
  get values(): BlockCache {
    return this.#cache;
  }

  /** Available only after start(). */
  get writer(): LogWriter {
    return this.#run.appender;
  }

  /** Available only after start(). */
  get repair(): LogRepair {
    return this.#run.repair;
  }

  get damageAtOpen(): DamageAtOpen {
    const { cut, hardState, flushMark, repaired, gap, copy } = this.#recovered;
    const isTorn = flushMark === undefined || (cut !== undefined && cut.to > cut.from);
    return {
      repaired,
      gap,
      tornInTerm: isTorn ? hardState?.term : undefined,
      isEarlierCopy: copy?.lacksWrites === true,
    };
  }

  /** Reads the index image of checkpointMeta. Each chunk is valid until the next one is requested. */
  async *imageChunks(): AsyncGenerator<Uint8Array> {
    const image = must(this.#recovered.image, "a checkpoint exists");
    try {
      yield* readImageChunks(this.#options.disk, image, this.#options.digest, (error) =>
        this.#recovered.repaired.push(error),
      );
    } catch (error) {
      throw asOpenError(error, this.#options.directory);
    }
  }

  /**
   * Throws a LogOpenError if a restored index has a live value in a file that the manifest does not list. Call it before
   * start(), which would delete that file.
   */
  requireFilesOf(store: LiveFiles): void {
    const missing = missingFile(store, this.#files.files);
    if (missing !== undefined) throw asOpenError(new MissingFileError(missing, 0), this.#options.directory);
  }

  /** Visits the entries [from, to] in order, and yields to the event loop periodically. */
  async replay(from: Index, to: Index, visit: EntryVisitor): Promise<void> {
    const table = this.#table;
    for (let index: number = from; index <= to; index++) {
      const file = table.fileOf(index) as FileNumber;
      const offset = table.offsetOf(index);
      const data = this.#cache.readValue(file, offset, table.lengthOf(index));
      visit(
        index as Index,
        table.termOf(index) as Term,
        table.typeOf(index) as EntryType,
        data,
        file,
        offset,
      );
      if ((index - from) % REPLAY_BATCH_ENTRIES === REPLAY_BATCH_ENTRIES - 1)
        await this.#options.clock.yield();
    }
  }

  /**
   * Repairs the directory and makes the log writable. `identity` is only used for a new log. While `isAlone` returns true,
   * the log writes what lets a later start tell a copy of it from damage.
   */
  async start(identity: Identity, isAlone = (): boolean => false): Promise<void> {
    assert(this.#running === undefined, "a log is started once");
    const space = this.#makeSpace();
    try {
      await this.#start(identity, space, isAlone);
    } catch (error) {
      await space.close();
      throw asOpenError(error, this.#options.directory);
    }
  }

  async #start(identity: Identity, space: Space, isAlone: () => boolean): Promise<void> {
    const { disk } = this.#options;
    const { active, untrimmed, leftovers, copy } = this.#recovered;
    const kept = await space.retrying(() => keepCut(this.#recovered, this.#options));
    if (kept !== undefined)
      this.#options.logger.warn("kept the records behind the end of the log", {
        path: kept,
        "last-index": this.#table.lastIndex,
        "next-step":
          "cairn export and cairn restore-keys bring keys back from that path, and cairn member clean deletes it",
      });
    if (copy !== undefined) await space.retrying(() => dropLaterFiles(this.#recovered, this.#options));
    const wasShort = active !== undefined && active.diskBytes < active.allocatedBytes;
    await space.retrying(() => syncRecovered(this.#recovered, this.#options));
    for (const { file, size } of untrimmed) this.#files.trim(file, size);
    for (const path of leftovers) await removeIfPresent(disk, path);
    const { unlisted, repaired } = this.#recovered;
    if (repaired.length === 0) await this.#deleteUnlisted();
    const spares = this.#makeSpares(space);
    const file = active ?? this.#files.add(await this.#firstSegment(spares));
    if (this.#recovered.flushMark === undefined && this.#recovered.hardState !== undefined)
      this.#options.logger.warn("the flush mark is unreadable; the end of the log cannot be verified", {
        path: file.disk.path,
        "last-index": this.#table.lastIndex,
        "next-step": "check the last writes before this start, and this node's disk",
      });
    // The flush mark covers nothing that is missing, but a power loss may have left an older mark.
    if (wasShort)
      this.#options.logger.warn(
        "the newest segment is shorter than it was; acknowledged writes may be lost",
        {
          path: file.disk.path,
          offset: file.dataEnd,
          "next-step": "check the last writes before the crash, and whether the disk ignores flushes",
        },
      );
    const mark = await space.retrying(() =>
      FlushMark.open(this.#unfenced, copy ? undefined : this.#recovered.flushMark, file.number),
    );
    // Even an overwrite needs space on a copy-on-write file system. Give up the reserve now if there is none, because
    // the member's other writes during a start cannot. Without a reserve, the first flush waits for space.
    if (await space.isLow()) await space.retrying(() => mark.overwrite()).catch(() => undefined);
    await mark.recovered(file);
    const prepared = (this.#recovered.spare ?? file).number;
    const witnesses = new Witnesses({ ...this.#options, mark, prepared });
    const heads = new HeadMarks({
      digest: this.#options.digest,
      mark,
      isAlone,
      damaged: file.damage && file,
      onBegun: () => void this.#jobs.run(() => witnesses.tryAdd()),
    });
    const appender = this.#makeAppender(file, { spares, space, mark, heads }, identity);
    const checkpointer = this.#makeCheckpointer(appender, witnesses);
    const lockAgain = (): Promise<void> => this.#lockAgain();
    for (const error of repaired) checkpointer.noteDamage(error);
    if (repaired.length > 0) checkpointer.deleteAfterNext(unlisted);
    await checkpointer.renewCopies();
    const repair = new LogRepair({
      ...this.#options,
      names: new FileNames({ ...this.#unfenced, files: this.#files, appender, mark, spares, lockAgain }),
      cache: this.#cache,
      table: this.#table,
      files: this.#files,
      jobs: this.#jobs,
      appender,
      spares,
      checkpointer,
      reclaimOptions: () => this.#reclaimOptions(),
      checkpoint: (source) => this.#checkpoint(source),
    });
    this.#running = { appender, spares, space, checkpointer, mark, witnesses, repair };
    if (file.damage !== undefined) {
      // New records must not share a page with a damaged one.
      if (!spares.ready) await spares.prepare();
      if (!appender.rotate(file.damage.badPages)) throw this.#spareFailure;
    }
    space.start();
  }

  /** Files after the image are from an unfinished checkpoint. Earlier ones may have been superseded only just now. */
  async #deleteUnlisted(): Promise<void> {
    const { directory, disk } = this.#options;
    const { unlisted, manifest } = this.#recovered;
    const image = filePath(directory, manifest?.image ?? 0, "image");
    for (const path of unlisted) if (path > image) await disk.remove(path);
    await this.#superseded.add(
      unlisted.filter((path) => path < image),
      0,
    );
  }

  /** True when enough was written since the last checkpoint. The member polls it and calls checkpoint(). */
  get checkpointDue(): boolean {
    return this.#jobs.idle && this.#run.checkpointer.due;
  }

  /** Writes a checkpoint and deletes files without live values. Also part of a clean shutdown. */
  checkpoint(source: LogSource): Promise<void> {
    return this.#jobs.runRepeatable(() => this.#checkpoint(source));
  }

  /** True when there are more dead than live bytes. Iterates over the files, not over the keys. */
  reclaimDue(source: LogSource): boolean {
    this.#renewBudget(source.store);
    return this.#jobs.idle && source.store.relocatable && this.#victims(source, false).length > 0;
  }

  /**
   * Moves live values out of mostly dead files and deletes those files. If `forced` is set (Defragment), more files are
   * selected and DiskErrors are propagated. Reclaim works in rounds, so that it needs little free space, and ends early
   * if `stopped` returns true.
   */
  reclaim(source: LogSource, forced: boolean, stopped = (): boolean => false): Promise<void> {
    return this.#jobs.runRepeatable(async () => {
      const victims = this.#victims(source, forced);
      if (victims.length === 0 && !forced) return;
      do {
        const round = takeRound(victims, source.store, this.#budget.roundBytes);
        const merged = victims.length === 0 ? await this.#runsToMerge(round, source) : [];
        const succeeded = this.#smallRuns.charge(merged, round, source.store);
        round.push(...merged);
        try {
          await copyLive(round, source.store, { ...this.#reclaimOptions(), stopped });
        } catch (error) {
          // Copies that free nothing must not fill the disk again and again.
          if (isDiskErrorCode(error, "ENOSPC")) for (const file of this.#files.files) file.mustErase = false;
          const sound = round.filter(isSound);
          if (!(error instanceof CorruptionError) || sound.length === round.length) throw error;
          victims.unshift(...sound);
        }
        await this.#checkpoint(source);
        succeeded();
        // An emptied segment may have to stay behind an earlier one, and is deleted with it.
        for (const file of round) file.mustErase &&= source.store.liveBytesOf(file.number) > 0;
      } while (victims.length > 0 && !stopped());
    }, forced);
  }

  /**
   * Seals the current segment, and marks all files that may hold deleted values. Reclaim replaces each one as soon as its
   * entries are applied, and not kept for another member. Returns a function that counts the files that are left, or
   * undefined if the disk has no room for the copies. Rejects with a DiskError.
   */
  async beginErasure(source: LogSource): Promise<(() => number) | undefined> {
    const { disk, directory, limits } = this.#options;
    const { appender, spares } = this.#run;
    const select = (): LogFile[] => filesToErase(this.#files.files, source.store, limits.segmentBytesMax);
    let marked: ReadonlySet<LogFile> | undefined;
    await this.#jobs.runRepeatable(async () => {
      const { roundBytes, segmentBytes } = this.#budget;
      const copied = Math.min(
        sharesOf(select(), source.store).liveBytes,
        roundBytes + limits.segmentBytesMax,
      );
      if (this.full || (await disk.freeBytes(directory)) < copied + 2 * segmentBytes) return;
      const current = appender.file;
      if (current.firstIndex > 0) {
        await spares.prepare();
        if (!current.sealed && !appender.rotate()) return;
        await this.#flushed(appender, false);
      }
      marked = new Set(select().filter((file) => file.sealedBytes > 0));
      for (const file of marked) file.mustErase = true;
    }, true);
    return marked && (() => this.#files.files.filter((file) => marked!.has(file)).length);
  }

  /** A writer for values without log entries (a snapshot, an imported database); see installSnapshot. */
  newRuns(): RunWriter {
    return new RunWriter(this.#reclaimOptions());
  }

  /** Creates writers that store another member's files and index image as they are received in a snapshot. */
  newState(): { readonly runs: RunCopies; readonly image: ImageDraft } {
    const { directory, disk, digest } = this.#options;
    const files = { directory, disk, digest, nextNumber: () => this.#nextNumber() };
    return { runs: new RunCopies(files), image: new ImageDraft({ ...files, number: this.#nextNumber() }) };
  }

  /**
   * Atomically replaces the whole log with a snapshot. The `installed` callback runs once the new
   * state is durable; until then, only hard states may be appended. The old values stay readable until the callback
   * returns. After an ENOSPC error nothing has changed, and the runs still belong to the caller; any other error is fatal.
   */
  installSnapshot(snapshot: StagedSnapshot, source: LogSource, installed?: () => void): Promise<void> {
    return this.#jobs.run(() => this.#checkpoint(source, { ...snapshot, installed }));
  }

  /**
   * Retains the entries after `index` for the receiver of a snapshot, up to a limit, until the returned function is
   * called.
   */
  keepEntriesAfter(index: Index): () => void {
    return this.#run.checkpointer.keepAfter(index);
  }

  /** Requests a checkpoint that drops the entries up to `index`. Members that do not have them yet get a snapshot. */
  dropEntriesUpTo(index: Index): void {
    this.#run.checkpointer.dropUpTo(index);
  }

  /** Retains all files until the returned function is called. Needed to hold value positions for more than one turn. */
  pin(): () => void {
    return this.#files.pin();
  }

  /** Waits for the background job and the flush, then closes all files. Records that were not flushed are lost. */
  async close(): Promise<void> {
    await this.#jobs.settled();
    await this.#running?.space.close();
    await this.#running?.spares.close();
    await this.#superseded.close();
    await this.#running?.mark.close();
    this.#cache.close();
    await this.#files.close();
    await this.#lock?.unlock();
  }

  async #lockAgain(): Promise<void> {
    await this.#lock?.unlock();
    this.#lock = undefined;
    this.#lock = await lockDirectory(this.#unfenced.disk, this.#unfenced.directory);
  }

  get #run(): Running {
    return must(this.#running, "the log is started before it is written");
  }

  async #checkpoint(source: LogSource, snapshot?: Install): Promise<void> {
    // The last checkpoint can still restore a value whose file is lost, and this one would make the loss permanent.
    const missing = missingFile(source.store, [...this.#files.files, ...(snapshot?.runs ?? [])]);
    assert(missing === undefined, "a checkpoint lists every file with a live value");
    // Files without live values at this point can be deleted, because the new image will not refer to them.
    const unneeded = this.#dead(source.store);
    await this.#run.checkpointer.write(source.checkpoint(), unneeded, snapshot);
  }

  #dead(store: ReclaimStore): LogFile[] {
    return this.#files.files.filter((file) => file.sealed && store.liveBytesOf(file.number) === 0);
  }

  #victims(source: LogSource, forced: boolean): LogFile[] {
    return chooseVictims(this.#reclaimable(source), source.store, this.#budget.slackBytes, forced);
  }

  /** A merge frees nothing, so it must leave the space that the victims' copies and the next segments need. */
  async #runsToMerge(victims: readonly LogFile[], source: LogSource): Promise<LogFile[]> {
    const { disk, directory } = this.#options;
    const runs = this.#smallRuns.choose(this.#reclaimable(source), victims, source.store);
    if (runs.length === 0 || this.full) return [];
    const needed = sharesOf([...victims, ...runs], source.store).liveBytes + 2 * this.#budget.segmentBytes;
    return (await disk.freeBytes(directory).catch(() => 0)) < needed ? [] : runs;
  }

  /** The sealed files whose entries Raft no longer needs. */
  #reclaimable(source: LogSource): LogFile[] {
    const retained = this.#run.checkpointer.startFor(source.appliedIndex);
    const files = this.#files.files.filter(
      (file) => file.sealed && (file.kind === "run" || file.lastIndex <= retained),
    );
    return files.filter(isSound);
  }

  /** Recomputes the disk budget from the current size of the live values. */
  #renewBudget(store: ReclaimStore): void {
    this.#budget = diskBudget(this.#options.limits, sharesOf(this.#files.files, store).liveBytes);
    this.#run.space.reserve(this.#budget.reserveBytes);
  }

  #reclaimOptions(): ReclaimOptions {
    const { directory, disk, digest, clock, limits } = this.#options;
    return {
      directory,
      disk,
      digest,
      clock,
      timeBudget: this.#timeBudget,
      runBytesMax: limits.segmentBytesMax,
      nextNumber: () => this.#nextNumber(),
      values: new ValueCopier(this.#cache),
      addFile: (file) => this.#files.add(file),
    };
  }

  #nextNumber(): FileNumber {
    return this.#nextFile++ as FileNumber;
  }

  #makeSpace(): Space {
    const { directory, disk, clock, logger } = this.#options;
    return new Space({
      directory,
      disk,
      clock,
      logger,
      reserveBytes: this.#budget.reserveBytes,
      wantedBytes: () => this.#budget.segmentBytes,
      deleteSuperseded: () => this.#superseded.release(),
      onSpace: (full) => {
        if (!full) this.#running?.spares.retry();
        this.#options.onSpace(full);
      },
    });
  }

  #makeSpares(space: Space): SpareSegments {
    const { directory, disk, digest, limits } = this.#options;
    const { spare, successor } = this.#recovered;
    const sizes = this.#files.files.map((file) => file.allocatedBytes);
    return new SpareSegments(
      {
        directory,
        disk,
        digest,
        clock: this.#options.clock,
        firstBytes: limits.segmentBytesFirst,
        bytesMax: () => this.#budget.segmentBytes,
        nextNumber: () => (successor > 0 && !this.#running ? (successor as FileNumber) : this.#nextNumber()),
        onCreated: async (number) => await this.#running?.witnesses.add(number),
        onFailure: async (error) => {
          this.#spareFailure = error;
          const fields = { error: errorText(error), "next-step": diskStep(error) };
          this.#options.logger.error("could not prepare a segment; retrying later", fields);
          return isDiskErrorCode(error, "ENOSPC") && (await space.release());
        },
      },
      spare,
      Math.max(0, ...sizes, spare?.allocatedBytes ?? 0),
    );
  }

  async #firstSegment(spares: SpareSegments): Promise<LogFile> {
    await spares.prepare();
    const file = spares.take();
    if (file === undefined) throw this.#spareFailure;
    return file;
  }

  #makeAppender(
    file: LogFile,
    {
      spares,
      space,
      mark,
      heads,
    }: Pick<Running, "spares" | "space" | "mark"> & { readonly heads: HeadMarks },
    identity: Identity,
  ): Appender {
    const known = this.#recovered.identity;
    const fresh = file.dataEnd === 0;
    const appender = new Appender(
      {
        digest: this.#options.digest,
        clock: this.#options.clock,
        cache: this.#cache,
        table: this.#table,
        mark,
        heads,
        pace: new FlushPace(this.#options.limits.inlineFlushBytesMax),
        takeSpare: () => {
          const next = spares.take();
          return next === undefined ? undefined : this.#files.add(next);
        },
        isDeviceBusy: () => this.#jobs.busy || spares.busy,
        wantSpare: () => {
          if (!spares.ready) void spares.prepare();
        },
        onSealed: (sealed, size) => {
          this.#files.trim(sealed, size);
          void this.#jobs.run(async () => await this.#running?.checkpointer.writeCopies());
        },
        onNoSpace: () => space.makeRoom((error) => this.#onStuck?.(error)),
        onFatal: (error) => {
          this.#failure = error;
          this.#onFailure?.(error);
          this.#options.onFatal(error);
        },
      },
      file,
      fresh ? undefined : known,
      this.#recovered.hardState,
    );
    if (fresh) appender.begin(known ?? identity, this.#recovered.previous);
    return appender;
  }

  #makeCheckpointer(appender: Appender, witnesses: Witnesses): Checkpointer {
    const { directory, disk, digest, clock, logger, limits } = this.#options;
    const applied = this.#recovered.image?.appliedIndex ?? 0;
    return new Checkpointer(
      {
        directory,
        disk,
        digest,
        clock,
        timeBudget: this.#timeBudget,
        logger,
        table: this.#table,
        files: this.#files,
        superseded: this.#superseded,
        identity: must(appender.identity, "the log has an identity"),
        nextNumber: () => this.#nextNumber(),
        peekNumber: () => this.#nextFile,
        safe: () => appender.safe,
        flushed: (waitsForSpace) => this.#flushed(appender, waitsForSpace),
        onCommitted: () => witnesses.tryAdd(),
        appendedBytes: () => appender.appendedBytes,
        checkpointEntries: limits.checkpointEntries,
        catchUpEntries: limits.catchUpEntries,
        catchUpBytesMax: () => this.#budget.catchUpBytes,
        keptBytesMax: () => this.#budget.keptBytes,
      },
      this.#recovered,
      this.#table.bytesAfter(applied),
    );
  }

  /**
   * Resolves when all staged records are durable. Rejects if a flush fails, since a failed flush never calls `done`.
   */
  #flushed(appender: Appender, waitsForSpace: boolean): Promise<void> {
    if (this.#failure !== undefined) return Promise.reject(this.#failure);
    return new Promise((resolve, reject) => {
      this.#onFailure = reject;
      this.#onStuck = waitsForSpace ? undefined : reject;
      const { file, position } = appender.end;
      appender.flush(() => {
        const { safe } = appender;
        assert(
          safe.file.number > file.number || safe.position >= position,
          "a checkpoint refers only to flushed records",
        );
        resolve();
      });
    });
  }
}

/** A file with live values that is not among `files`. */
function missingFile(store: LiveFiles, files: readonly LogFile[]): FileNumber | undefined {
  const present = new Set(files.map(({ number }) => number));
  return store.files.find((number) => !present.has(number) && store.liveBytesOf(number) > 0);
}

/** Reclaim leaves a damaged file to its repair. */
function isSound(file: LogFile): boolean {
  return file.damage === undefined;
}
