// The log's side of a repair: verifies files, lists the entries that a damaged file has lost, and replaces the file.
// Where sound bytes come from is up to the member. A file stays in use as long as it has a live value.

import type { Index } from "../../../base/brand.ts";
import type { FileNumber } from "../../../core/mvcc/contract.ts";
import type { EntryType, LogSource } from "../contract.ts";
import type { CorruptionError } from "../errors.ts";
import type { BlockCache } from "../files/block-cache.ts";
import type { EntryTable } from "../files/entry-table.ts";
import type { Span } from "../files/file-damage.ts";
import type { FileSet } from "../files/file-set.ts";
import type { LogFile } from "../files/log-file.ts";
import { MANIFEST_NAME } from "../files/manifest.ts";
import { filePath } from "../files/paths.ts";
import type { JobQueue } from "../job-queue.ts";
import type { Checkpointer } from "../runs/checkpointer.ts";
import { copyLive, type ReclaimOptions } from "../runs/reclaim.ts";
import type { Appender } from "../write/appender.ts";
import type { SpareSegments } from "../write/spare-segments.ts";
import type { FileNames } from "./file-names.ts";
import { type VerifyOptions, verifyCheckpoint, verifyFile, verifyUnused } from "./verify.ts";

export type LogRepairParts = Omit<VerifyOptions, "pause"> & {
  readonly cache: BlockCache;
  readonly table: EntryTable;
  readonly files: FileSet;
  readonly names: FileNames;
  readonly jobs: JobQueue;
  readonly appender: Appender;
  readonly spares: SpareSegments;
  readonly checkpointer: Checkpointer;
  readonly reclaimOptions: () => ReclaimOptions;
  /** Writes a checkpoint, inside a job. */
  readonly checkpoint: (source: LogSource) => Promise<void>;
};

export type StoredEntry = Span & {
  readonly file: FileNumber;
  readonly index: number;
  readonly term: number;
  readonly type: EntryType;
};

export class LogRepair {
  readonly #parts: LogRepairParts;

  constructor(parts: LogRepairParts) {
    this.#parts = parts;
  }

  /** The segments and runs that are in use. */
  get files(): readonly LogFile[] {
    return this.#parts.files.files;
  }

  get names(): FileNames {
    return this.#parts.names;
  }

  /**
   * Writes the files that have lost their names, and a checkpoint. An emptied directory is filled only if `isRequested`.
   * Rejects with a DiskError or a LogOpenError.
   */
  restoreFiles(source: LogSource, isRequested: boolean): Promise<void> {
    const { jobs, names, checkpoint, checkpointer } = this.#parts;
    return jobs.run(async () => {
      if ((await names.obstacle()) !== undefined) return;
      if (!isRequested && (await names.countLeft()) === 0) return;
      await names.restore();
      await checkpoint(source);
      await checkpointer.renewCopies();
    });
  }

  /** Searches the durable part of a file for damage, unless the file is no longer in use. */
  async verify(file: LogFile, pause: VerifyOptions["pause"]): Promise<void> {
    const { appender, cache, files } = this.#parts;
    if (!this.files.includes(file)) return;
    const { safe } = appender;
    const end = file.sealedBytes > 0 ? file.dataEnd : file === safe.file ? safe.position : 0;
    // A pin keeps reclaim from freeing space, so none is held during a pause.
    let unpin = files.pin();
    const unpinned = async (bytes: number): Promise<boolean> => {
      unpin();
      const goesOn = await pause(bytes);
      unpin = files.pin();
      return goesOn && this.files.includes(file);
    };
    await verifyFile(file, Math.min(end, file.dataEnd), cache, { ...this.#parts, pause: unpinned }).finally(
      () => unpin(),
    );
  }

  /** Returns the damage in the current checkpoint, if any. The next checkpoint repairs it. Also renews damaged copies. */
  async verifyCheckpoint(pause: VerifyOptions["pause"]): Promise<CorruptionError | undefined> {
    const { checkpointer, jobs } = this.#parts;
    await jobs.run(() => checkpointer.renewCopies());
    const { image } = checkpointer;
    const error = image === 0 ? undefined : await verifyCheckpoint(image, { ...this.#parts, pause });
    if (error === undefined || checkpointer.image !== image) return undefined;
    checkpointer.noteDamage(error);
    return error;
  }

  /** Whether the manifest or the current image is missing. It reads neither. */
  async isCheckpointMissing(): Promise<boolean> {
    const { checkpointer, directory, disk } = this.#parts;
    const { image } = checkpointer;
    if (image === 0) return false;
    for (const path of [`${directory}/${MANIFEST_NAME}`, filePath(directory, image, "image")])
      if (!(await disk.exists(path))) return checkpointer.image === image;
    return false;
  }

  /** Returns the damage in the prepared segment, which has then been replaced. */
  verifySpare(): Promise<CorruptionError | undefined> {
    return this.#parts.spares.replaceIfDamaged((file) => verifyUnused(file, this.#parts.digest));
  }

  get isCheckpointDamaged(): boolean {
    return this.#parts.checkpointer.isDamaged;
  }

  /** The entries after index `after` that are stored in this file. */
  *entriesIn(file: LogFile, after: number): Generator<StoredEntry> {
    const { table } = this.#parts;
    for (let index = Math.max(after + 1, file.firstIndex); index <= file.lastIndex; index++) {
      if (table.has(index) && table.fileOf(index) === file.number) yield this.entryAt(index);
    }
  }

  /** The log must have this entry. */
  entryAt(index: number): StoredEntry {
    const { table } = this.#parts;
    return {
      index,
      term: table.termOf(index),
      type: table.typeOf(index) as EntryType,
      file: table.fileOf(index) as FileNumber,
      offset: table.offsetOf(index),
      length: table.lengthOf(index),
    };
  }

  /** Continues the log in a new segment, if this is the current one. Repeat it until the next segment is prepared. */
  seal(file: LogFile): void {
    const { appender } = this.#parts;
    if ((file.sealed || appender.rotate()) && file.sealedBytes === 0 && !appender.flushing)
      appender.flush(() => {});
  }

  /** Whether `evacuate` would start now: the file is sealed, all its entries are applied, and no job is running. */
  mayEvacuate(file: LogFile, appliedIndex: number): boolean {
    const isApplied = this.entriesIn(file, appliedIndex).next().done === true;
    return file.sealedBytes > 0 && isApplied && this.#parts.jobs.idle;
  }

  /**
   * Drops the entries of a damaged file, moves its readable values to a run, and writes a checkpoint. The file is set
   * aside unless an unreadable value remains. Rejects with a DiskError, or a CorruptionError if it finds further damage.
   */
  evacuate(file: LogFile, source: LogSource, stopped: () => boolean): Promise<void> {
    const { jobs, checkpointer, reclaimOptions, checkpoint } = this.#parts;
    const skips = (offset: number, length: number): boolean => file.damage!.lacks({ offset, length });
    return jobs.runRepeatable(async () => {
      await copyLive([file], source.store, { ...reclaimOptions(), stopped, skips });
      checkpointer.dropUpTo(this.#lastEntryUpTo(file, source.appliedIndex));
      await checkpoint(source);
    }, true);
  }

  /** A start reads every segment from the first retained entry on, even one that has no entries itself. */
  #lastEntryUpTo(file: LogFile, appliedIndex: number): Index {
    const { table } = this.#parts;
    if (file.kind === "run") return table.startIndex;
    let index = Math.min(file.lastIndex || appliedIndex, appliedIndex);
    while (table.has(index) && table.fileOf(index) > file.number) index--;
    return index as Index;
  }
}
