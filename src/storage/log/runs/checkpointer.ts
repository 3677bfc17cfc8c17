// Writes checkpoints, one at a time, while the member keeps serving requests. A checkpoint writes the index image, then
// the manifest that refers to the image, and then deletes the files that are no longer needed.

import { assert } from "../../../base/assert.ts";
import type { Index, Term } from "../../../base/brand.ts";
import { errorText } from "../../../base/error-text.ts";
import type { Clock } from "../../../ports/clock.ts";
import type { Digest } from "../../../ports/digest.ts";
import { type Disk, withFile } from "../../../ports/disk.ts";
import type { Logger } from "../../../ports/logger.ts";
import type { TimeBudget } from "../../../ports/time-budget.ts";
import type { CheckpointInput, Identity, ImageSource, UnwrittenMeta, WrittenImage } from "../contract.ts";
import type { CorruptionError } from "../errors.ts";
import type { EntryTable } from "../files/entry-table.ts";
import type { FileSet } from "../files/file-set.ts";
import { encodeFooterCopy } from "../files/footer-copy.ts";
import { ENTRY_DATA_OFFSET } from "../files/format.ts";
import type { LogFile } from "../files/log-file.ts";
import { encodeManifest, type FileEntry, hexOfId, type Manifest, writeManifest } from "../files/manifest.ts";
import { filePath, parseCopyName } from "../files/paths.ts";
import { ensureContent, removeIfPresent } from "../files/replace-file.ts";
import { setFileAside } from "../files/set-aside.ts";
import type { SupersededFiles } from "../files/superseded.ts";
import type { LogPosition } from "../write/appender.ts";
import { writeImage } from "./image.ts";

/** Below this many log bytes since the last checkpoint, replaying the log is cheaper than writing an image. */
const CHECKPOINT_LOG_BYTES_MIN = 16 << 20;
/** An image this small may be written whenever the number of entries makes a checkpoint due. */
const SMALL_IMAGE_BYTES = 1 << 20;
/** A hole after the checkpoint costs all later writes, so a quiet store does not wait for enough entries. */
const CHECKPOINT_AGE_MILLIS_MAX = 300_000;
/**
 * Above this mean entry size, the log may grow proportionally larger between checkpoints, up to a limit, because replay
 * time depends mostly on the number of entries.
 */
const SMALL_ENTRY_BYTES = 512;
const LOG_PER_IMAGE_MAX = 4;

/** The log bytes that justify an image, so that images at most double the writes. `entryBytes` is the mean size. */
export function logBytesPerImage(imageBytes: number, entryBytes: number): number {
  if (imageBytes <= CHECKPOINT_LOG_BYTES_MIN) return imageBytes;
  return imageBytes * Math.min(LOG_PER_IMAGE_MAX, Math.max(1, entryBytes / SMALL_ENTRY_BYTES));
}

export type CheckpointerOptions = {
  readonly directory: string;
  readonly disk: Disk;
  readonly digest: Digest;
  readonly clock: Clock;
  readonly timeBudget: TimeBudget;
  readonly logger: Logger;
  readonly table: EntryTable;
  readonly files: FileSet;
  readonly superseded: SupersededFiles;
  readonly identity: Identity;
  readonly nextNumber: () => number;
  readonly peekNumber: () => number;
  /** The end of the durable part of the log. */
  readonly safe: () => LogPosition;
  /**
   * Resolves when all staged records are durable, which a manifest requires before it refers to them. On a full disk it
   * rejects, or waits if `waitsForSpace` is set.
   */
  readonly flushed: (waitsForSpace: boolean) => Promise<void>;
  /** Called when a checkpoint is committed, and before any file that it supersedes is deleted. */
  readonly onCommitted: () => Promise<void>;
  /** Bytes appended since the log was opened. */
  readonly appendedBytes: () => number;
  /**
   * A checkpoint is also due after this many entries (etcd's --snapshot-count), unless the image is larger than those
   * entries.
   */
  readonly checkpointEntries: number;
  /**
   * How many applied entries are kept for slow followers (etcd's --snapshot-catchup-entries), and their maximum size in
   * bytes.
   */
  readonly catchUpEntries: number;
  readonly catchUpBytesMax: () => number;
  /** Size limit for entries that are kept while a follower receives a snapshot. */
  readonly keptBytesMax: () => number;
};

/** A snapshot from the leader: it replaces the log up to its index. Its values are in `runs`, which are durable. */
export type StagedSnapshot = {
  readonly index: Index;
  readonly term: Term;
  readonly runs: readonly LogFile[];
};
export type Install = StagedSnapshot & { readonly installed: (() => void) | undefined };

/** The manifest that the start has used, and a newer one that it could not use. */
type FoundManifests = { readonly manifest: Manifest | undefined; readonly abandoned?: Manifest };

export class Checkpointer {
  /** The damaged files that the next checkpoint replaces. They are then set aside, instead of deleted. */
  readonly #damaged = new Set<string>();
  /** Unlisted files that must stay until the next checkpoint. */
  readonly #unlisted: string[] = [];
  /** The manifest and the sealed files whose second copies are known to be sound. */
  #copied = new WeakSet<Manifest | LogFile>();
  #current: Manifest | undefined;
  readonly #options: CheckpointerOptions;
  #image: number;
  #imageBytes = 0;
  #sequence: number;
  /** appendedBytes at the last checkpoint. Negative after a start, because the replayed bytes count too. */
  #since: number;
  /** The applied index of the last checkpoint. */
  #sinceIndex: number;
  /** The time of the last checkpoint, or of the start. */
  #sinceMillis: number;
  /** See Log.dropEntriesUpTo. */
  #droppedIndex = 0;
  /** The index of each snapshot that is being sent. The follower needs the entries after it. */
  readonly #sentSnapshots = new Set<{ readonly index: Index }>();

  constructor(options: CheckpointerOptions, { manifest, abandoned }: FoundManifests, replayedBytes: number) {
    this.#current = manifest;
    this.#options = options;
    this.#image = manifest?.image ?? 0;
    this.#sequence = (abandoned ?? manifest)?.sequence ?? 0;
    this.#since = -replayedBytes;
    this.#sinceMillis = options.clock.now();
    this.#sinceIndex = manifest?.appliedIndex ?? 0;
  }

  /** The file number of the current image; 0 before the first checkpoint. */
  get image(): number {
    return this.#image;
  }

  get isDamaged(): boolean {
    return this.#damaged.size > 0;
  }

  /** Makes a checkpoint due, because a file of the current one is damaged. */
  noteDamage({ path }: CorruptionError): void {
    this.#damaged.add(path);
  }

  deleteAfterNext(paths: readonly string[]): void {
    this.#unlisted.push(...paths);
  }

  /** Reads the second copies of the manifest and the footers, and writes those that are missing or damaged. */
  renewCopies(): Promise<void> {
    this.#copied = new WeakSet();
    return this.writeCopies();
  }

  /** Bytes of log since the last checkpoint, which a restart has to replay. */
  get #bytesSince(): number {
    return this.#options.appendedBytes() - this.#since;
  }

  /**
   * True when a checkpoint is worth its cost. The log must first grow by at least the size of the image, so images at
   * most double the bytes written.
   */
  get due(): boolean {
    const bytes = this.#bytesSince;
    if (this.isDamaged || this.#options.table.startIndex < this.#droppedIndex) return true;
    const { table, checkpointEntries } = this.#options;
    const entries = table.lastIndex - this.#sinceIndex;
    const wanted = logBytesPerImage(this.#imageBytes, bytes / Math.max(1, entries));
    if (bytes >= Math.max(CHECKPOINT_LOG_BYTES_MIN, wanted)) return true;
    const isOld = this.#options.clock.now() - this.#sinceMillis > CHECKPOINT_AGE_MILLIS_MAX;
    return entries > (isOld ? 0 : checkpointEntries) && wanted <= Math.max(bytes, SMALL_IMAGE_BYTES);
  }

  /**
   * Writes the image and the manifest, then deletes the `unneeded` files. If `snapshot` is given, all entries are
   * dropped and the log continues after the snapshot. In that case only hard states may be appended until the
   * `installed` callback, which runs before any file is deleted.
   */
  async write(input: CheckpointInput, unneeded: readonly LogFile[], snapshot?: Install): Promise<void> {
    const { directory, disk, digest, files, table, superseded } = this.#options;
    const startBytes = this.#options.appendedBytes();
    const image = "next" in input.image ? await this.#writeImage(input, input.image) : input.image;
    this.#imageBytes = image.bytes;
    if (snapshot !== undefined) {
      // The runs join the log only now. Any earlier job would find no live value in them, and delete them.
      for (const run of snapshot.runs) files.add(run);
      table.reset(snapshot.index, snapshot.term);
    } else table.compactTo(this.startFor(input.appliedIndex));
    const drop = files.files.filter((file) => unneeded.includes(file) && !this.#needed(file));
    try {
      // On a full disk, only a snapshot waits for space. A checkpoint can be retried, and waiting would block
      // Defragment and shutdown.
      await this.#options.flushed(snapshot !== undefined);
      if (snapshot !== undefined) await this.#removeManifestCopies();
      const manifest = this.#manifest(input, image.number, drop);
      await writeManifest(disk, directory, manifest, digest);
      this.#current = manifest;
    } catch (error) {
      // When installing a snapshot, the log's entries are already dropped at this point, so the error must not look
      // retryable.
      throw snapshot === undefined
        ? error
        : new Error(`could not replace the log with the snapshot: ${errorText(error)}`);
    }
    const old = this.#unlisted.splice(0);
    if (this.#image !== 0)
      old.push(filePath(directory, this.#image, "manifest"), filePath(directory, this.#image, "image"));
    const damaged = old.filter((path) => this.#damaged.has(path));
    this.#damaged.clear();
    this.#image = image.number;
    this.#since = startBytes;
    this.#sinceMillis = this.#options.clock.now();
    this.#sinceIndex = input.appliedIndex;
    snapshot?.installed?.();
    await this.#options.onCommitted();
    for (const path of damaged) await this.#attempt("set aside", path, setFileAside(disk, path));
    await superseded.add(old, image.bytes);
    files.retire(drop);
    await files.settled();
    await this.writeCopies();
  }

  /** No log leads from an earlier checkpoint to a snapshot, so a start must never fall back to one. */
  async #removeManifestCopies(): Promise<void> {
    const { directory, disk } = this.#options;
    const names = (await disk.list(directory)).filter((name) => parseCopyName(name)?.kind === "manifest");
    for (const name of names) await removeIfPresent(disk, `${directory}/${name}`);
  }

  /** A copy that cannot be written fails nothing. The next checkpoint, or the scrubber, tries again. */
  async writeCopies(): Promise<void> {
    const { directory, disk, digest, files } = this.#options;
    const manifest = this.#current;
    let hasWritten = false;
    const copy = async (of: Manifest | LogFile, path: string, bytes: Uint8Array): Promise<void> => {
      if (await ensureContent(disk, path, bytes)) hasWritten = true;
      this.#copied.add(of);
    };
    const copyAll = async (): Promise<void> => {
      if (manifest !== undefined && !this.#copied.has(manifest))
        await copy(
          manifest,
          filePath(directory, manifest.image, "manifest"),
          encodeManifest(manifest, digest),
        );
      for (const file of files.files.filter((each) => each.sealedBytes > 0 && !this.#copied.has(each))) {
        const next = files.files.find(({ kind, number }) => kind === "segment" && number > file.number);
        const bytes = encodeFooterCopy(file, file.kind === "run" ? 0 : (next?.number ?? 0), digest);
        await copy(file, filePath(directory, file.number, "footer"), bytes);
      }
      if (hasWritten) await disk.syncDirectory(directory);
    };
    await this.#attempt("write the second copy of", directory, copyAll());
  }

  /** Deletes the image file if writing it fails. */
  async #writeImage(meta: UnwrittenMeta, image: ImageSource): Promise<WrittenImage> {
    const { directory, disk, digest, timeBudget } = this.#options;
    const number = this.#options.nextNumber();
    const path = filePath(directory, number, "image");
    try {
      const bytes = await withFile(disk, path, "create", (file) =>
        writeImage(file, number, meta, image, { digest, timeBudget }),
      );
      await disk.syncDirectory(directory);
      return { number, bytes };
    } catch (error) {
      image.cancel();
      await disk.remove(path).catch(() => undefined);
      throw error;
    }
  }

  /** True when the file is still written, or Raft still needs its entries. */
  #needed(file: LogFile): boolean {
    return !file.sealed || (file.kind === "segment" && file.number >= this.#replayFrom().file.number);
  }

  dropUpTo(index: Index): void {
    this.#droppedIndex = Math.max(this.#droppedIndex, index);
  }

  /** See Log.keepEntriesAfter. */
  keepAfter(index: Index): () => void {
    const snapshot = { index };
    this.#sentSnapshots.add(snapshot);
    return () => this.#sentSnapshots.delete(snapshot);
  }

  /**
   * Returns the index after which a checkpoint at `appliedIndex` retains entries. It retains as many for slow followers
   * as etcd does, up to a size limit, except in files that must be erased.
   */
  startFor(appliedIndex: number): number {
    return Math.max(this.#wantedStartFor(appliedIndex), Math.min(this.#droppedIndex, appliedIndex));
  }

  #wantedStartFor(appliedIndex: number): number {
    const { table, keptBytesMax } = this.#options;
    let start = this.#usualStartFor(appliedIndex);
    // Only the entries that a receiver needs count against the limit, and none are kept for one that already has a gap.
    for (const { index } of this.#sentSnapshots) {
      if (index < table.startIndex || index >= start) continue;
      if (table.bytes <= keptBytesMax() || table.bytesAfter(index) <= keptBytesMax()) start = index;
    }
    return start;
  }

  #usualStartFor(appliedIndex: number): number {
    const { table, files, catchUpEntries, catchUpBytesMax } = this.#options;
    const erased = files.files.reduce(
      (last, file) => (file.mustErase ? Math.max(last, file.lastIndex) : last),
      0,
    );
    const lowest = Math.max(table.startIndex, appliedIndex - catchUpEntries, Math.min(erased, appliedIndex));
    const bytesMax = catchUpBytesMax();
    let bytes = 0;
    for (let index = appliedIndex; index > lowest; index--) {
      bytes += table.lengthOf(index);
      if (bytes > bytesMax) return index;
    }
    return lowest;
  }

  /**
   * Returns where replay starts: at the first retained entry, or at the end of the durable log if that is earlier.
   * Records that are not durable can be lost in a crash, and may then be rewritten at another position.
   */
  #replayFrom(): LogPosition {
    const { table, files } = this.#options;
    const safe = this.#options.safe();
    const first = table.startIndex + 1;
    if (!table.has(first)) return safe;
    const number = table.fileOf(first);
    const position = table.offsetOf(first) - ENTRY_DATA_OFFSET;
    if (number > safe.file.number || (number === safe.file.number && position > safe.position)) return safe;
    const file = files.files.find((one) => one.number === number);
    assert(file !== undefined, "the file of a retained entry exists");
    return { file, position };
  }

  #manifest(input: CheckpointInput, image: number, drop: readonly LogFile[]): Manifest {
    const { table, files, identity } = this.#options;
    const from = this.#replayFrom();
    const kept = files.files.filter((file) => !drop.includes(file));
    this.#sequence++;
    return {
      sequence: this.#sequence,
      memberId: hexOfId(identity.memberId),
      clusterId: hexOfId(identity.clusterId),
      nextFile: this.#options.peekNumber(),
      image,
      appliedIndex: input.appliedIndex,
      appliedTerm: input.appliedTerm,
      startIndex: table.startIndex,
      startTerm: table.startTerm,
      replayFile: from.file.number,
      replayOffset: from.position,
      segments: kept.filter((file) => file.kind === "segment").map(entryOf),
      runs: kept.filter((file) => file.kind === "run").map(entryOf),
    };
  }

  async #attempt(verb: string, path: string, operation: Promise<void>): Promise<void> {
    try {
      await operation;
    } catch (error) {
      this.#options.logger.warn(`could not ${verb} a file`, { path, error: errorText(error) });
    }
  }
}

function entryOf(file: LogFile): FileEntry {
  return { file: file.number, bytes: file.sealedBytes };
}
