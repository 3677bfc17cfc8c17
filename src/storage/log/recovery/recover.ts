// Reads a data directory at startup: the manifest, the footers of sealed files, and every record of the newest segment.
// Nothing is written, so a directory with errors stays unchanged. Needed repairs (clearing a torn flush, deleting
// leftover files) are returned for Log.start to perform.

import type { Index, Term } from "../../../base/brand.ts";
import type { DiskFile } from "../../../ports/disk.ts";
import type { HardState, Identity } from "../contract.ts";
import { CorruptionError, LogOpenError } from "../errors.ts";
import { EntryTable } from "../files/entry-table.ts";
import { FileDamage } from "../files/file-damage.ts";
import { readSeal, type SealLocation } from "../files/footer.ts";
import { readFooterCopy } from "../files/footer-copy.ts";
import {
  ENTRY_DATA_OFFSET,
  FRAME_BYTES,
  getBig,
  getU64,
  HEADER_BYTES,
  PAGE_BYTES,
  RecordKind,
  TRAILER_BYTES,
} from "../files/format.ts";
import { BLOCK_SHIFT, type LogFile, type LogFiles } from "../files/log-file.ts";
import { hexOfId, type Manifest } from "../files/manifest.ts";
import {
  type CopyKind,
  filePath,
  type NumberedKind,
  parseCopyName,
  parseName,
  TEMPORARY_SUFFIX,
} from "../files/paths.ts";
import { readableBytes } from "../files/records.ts";
import { asDamage, readAround } from "../files/unreadable.ts";
import { type ImageHead, readImageHead } from "../runs/image.ts";
import { readHeadMark } from "../write/head-mark.ts";
import { hasEntries } from "./cut.ts";
import type { EndRule } from "./end-rule.ts";
import {
  findSuccessor,
  openDespiteHeader,
  restoreRunHeader,
  sealedSize,
  sealFromRecords,
} from "./file-ends.ts";
import { Gaps, type Tolerance } from "./gaps.ts";
import type { Recovered } from "./recovered.ts";
import { type ScanResult, scanRecords } from "./scan.ts";
import { classifyTail } from "./tail.ts";

export type RecoverOptions = LogFiles & {
  readonly expected: Identity | undefined;
  readonly tolerates?: Tolerance | undefined;
};

/** Reads the log as `manifest` describes it, or from its first entry. `rule` says where it may end. */
export function recoverFrom(
  manifest: Manifest | undefined,
  options: RecoverOptions,
  rule: EndRule,
): Promise<Recovered> {
  return new Recovery(options, manifest, rule).run();
}

class Recovery {
  readonly #options: RecoverOptions;
  readonly #opened: DiskFile[] = [];
  readonly #unlisted: string[] = [];
  readonly #repaired: CorruptionError[] = [];
  #segments: readonly number[] = [];
  readonly #manifest: Manifest | undefined;
  #image: ImageHead | undefined;
  #identity: Identity | undefined;
  #hardState: HardState | undefined;
  #table = new EntryTable(0, 0);
  #files: LogFile[] = [];
  #active: LogFile | undefined;
  #spare: LogFile | undefined;
  #previous = 0;
  /** The segment that follows the last sealed one, or 0. */
  #successor = 0;
  #cut: Recovered["cut"];
  #untrimmed: { file: LogFile; size: number }[] = [];
  #leftovers: string[] = [];
  #nextFile = 1;
  /** The term of a replayed record with the index at which the manifest's log starts. */
  #startTerm: number | undefined;
  #gaps: Gaps | undefined;
  readonly #rule: EndRule;
  /** Whether segments with records may follow the last one that is read. */
  #breaksOff = false;
  readonly #later: string[] = [];

  constructor(options: RecoverOptions, manifest: Manifest | undefined, rule: EndRule) {
    this.#rule = rule;
    this.#manifest = manifest;
    this.#options = options;
  }

  async run(): Promise<Recovered> {
    try {
      await this.#run();
    } catch (error) {
      for (const file of this.#opened) await file.close();
      throw error;
    }
    return {
      manifest: this.#manifest,
      image: this.#image,
      identity: this.#identity,
      hardState: this.#hardState,
      table: this.#table,
      files: this.#files,
      active: this.#active,
      previous: this.#previous,
      spare: this.#spare,
      successor: this.#active === undefined ? this.#successor : 0,
      flushMark: this.#rule.mark,
      laterSegments: this.#later,
      gap: this.#gaps?.first,
      cut: this.#cut,
      untrimmed: this.#untrimmed,
      leftovers: this.#leftovers,
      unlisted: this.#unlisted,
      repaired: this.#repaired,
      nextFile: Math.max(this.#nextFile, this.#successor + 1),
    };
  }

  async #run(): Promise<void> {
    const { directory, disk, digest, expected, tolerates } = this.#options;
    const names = await disk.list(directory);
    const manifest = this.#manifest;
    if (manifest !== undefined) {
      this.#checkCluster(BigInt(`0x${manifest.clusterId}`), expected);
      this.#table = new EntryTable(manifest.startIndex, manifest.startTerm);
      this.#nextFile = manifest.nextFile;
    }
    if (tolerates !== undefined) this.#gaps = new Gaps(this.#table, manifest, tolerates);
    this.#segments = this.#sort(names, manifest);
    for (const { file, bytes } of manifest?.runs ?? []) await this.#openRun(file, bytes);
    if (manifest !== undefined && manifest.image !== 0) {
      this.#image = await readImageHead(
        disk,
        filePath(directory, manifest.image, "image"),
        manifest.image,
        digest,
        (error) => this.#repaired.push(error),
      );
    }
    for (const number of this.#segments) {
      const replayed = manifest === undefined || number >= manifest.replayFile;
      await this.#openSegment(number, replayed);
    }
    this.#checkEnd(manifest);
  }

  /**
   * Returns the numbers of the segments to open, in order, and collects leftover files. Checks that all
   * files of the manifest exist.
   */
  #sort(names: readonly string[], manifest: Manifest | undefined): number[] {
    const { directory } = this.#options;
    const segments: number[] = [];
    const found = new Set<string>(names);
    for (const { file } of manifest?.segments ?? []) this.#mustExist(found, file, "segment");
    for (const { file } of manifest?.runs ?? []) this.#mustExist(found, file, "run");
    if (manifest !== undefined && manifest.image !== 0) this.#mustExist(found, manifest.image, "image");
    for (const name of names) {
      if (name.endsWith(TEMPORARY_SUFFIX)) this.#leftovers.push(`${directory}/${name}`);
      const parsed = parseName(name) ?? parseCopyName(name);
      if (parsed === undefined) continue;
      this.#nextFile = Math.max(this.#nextFile, parsed.number + 1);
      const isOfSegment = parsed.kind === "footer" && found.has(name.replace("footer", "segment"));
      if (!isWanted(isOfSegment ? { ...parsed, kind: "segment" } : parsed, manifest))
        this.#unlisted.push(`${directory}/${name}`);
      else if (parsed.kind === "segment") segments.push(parsed.number);
    }
    return segments.sort((a, b) => a - b);
  }

  #mustExist(found: ReadonlySet<string>, number: number, kind: "segment" | "run" | "image"): void {
    const path = filePath(this.#options.directory, number, kind);
    if (!found.has(path.slice(this.#options.directory.length + 1))) {
      throw new CorruptionError(path, 0, "the manifest lists this file, but it is missing");
    }
  }

  async #openSegment(number: number, replayed: boolean): Promise<void> {
    const { directory, disk, digest } = this.#options;
    const handle = await disk.open(filePath(directory, number, "segment"), "write");
    this.#opened.push(handle);
    const file = await openDespiteHeader(handle, "segment", number, digest);
    const listed = this.#manifest?.segments.find((one) => one.file === number)?.bytes ?? 0;
    // If the manifest does not list the seal, a crash may have persisted the seal without the rest of its flush. The
    // seal is then trusted only after a scan of the preceding records.
    const trailer = listed > 0 && listed <= file.diskBytes ? await this.#listedSeal(file, listed) : undefined;
    if (trailer === undefined && (listed > 0 || !replayed))
      throw this.#corrupt(file, listed, "the segment's footer is missing");
    if (trailer !== undefined && file.diskBytes > listed) this.#untrimmed.push({ file, size: listed });
    if (!replayed) {
      this.#files.push(file);
      return;
    }
    if (this.#active !== undefined) return await this.#checkUnused(file);
    if (number < this.#successor) return await this.#skipUnused(file);
    if (this.#successor !== 0 && number !== this.#successor) {
      throw new CorruptionError(filePath(directory, this.#successor, "segment"), 0, "the segment is missing");
    }
    const header = file.damage?.error;
    await this.#replaySegment(file, trailer);
    // Only the header would show whether an open segment has been emptied or shortened.
    const isComplete = file.dataEnd > 0 && file.dataEnd + PAGE_BYTES <= file.diskBytes;
    if (header !== undefined && !file.sealed && !isComplete) throw header;
  }

  async #replaySegment(file: LogFile, trailer: SealLocation | undefined): Promise<void> {
    for (let from = HEADER_BYTES; ;) {
      const result = await scanRecords(
        file.disk,
        file.number,
        this.#options.digest,
        (kind, bytes, start, end, offset) => this.#visit(file, kind, bytes, start, end, offset),
        trailer === undefined ? file.pageCrcs : undefined,
        from,
      );
      try {
        if (trailer === undefined) await this.#openTail(file, result);
        else if (result.sealOffset === trailer.offset || result.end === trailer.offset)
          this.#closeSealed(file, trailer.next);
        else throw this.#corrupt(file, result.end, "a record is invalid");
        return;
      } catch (error) {
        const isBadRecord =
          error instanceof CorruptionError && error.offset === result.end && result.sealOffset < 0;
        if (!isBadRecord || this.#gaps === undefined) throw error;
        from = await this.#gaps.skip(file, result.end, error);
      }
    }
  }

  async #openRun(number: number, size: number): Promise<void> {
    const { directory, disk, digest } = this.#options;
    const handle = await disk.open(filePath(directory, number, "run"), "read");
    this.#opened.push(handle);
    const file = await openDespiteHeader(handle, "run", number, digest);
    if (file.diskBytes !== size) {
      const reason = `the file size differs from the ${size} bytes in the manifest`;
      if (file.diskBytes < size) throw this.#corrupt(file, file.diskBytes, reason);
      // Nothing refers to the bytes after the footer, and its checksums confirm those before it.
      file.diskBytes = size;
    }
    const seal = await this.#listedSeal(file, size);
    if (seal === undefined) throw this.#corrupt(file, size, "the run's footer is missing");
    if (file.damage !== undefined) await restoreRunHeader(file, file.damage, digest);
    this.#files.push(file);
  }

  /** Reads the footer of a file that the manifest lists as sealed, or what can take its place. */
  async #listedSeal(file: LogFile, size: number): Promise<SealLocation | undefined> {
    const reading = readSeal(file, this.#options.digest, size, true);
    const found = await reading.catch(asDamage);
    if (found !== undefined && !(found instanceof CorruptionError)) return found;
    const next = this.#manifest?.segments.find((one) => one.file > file.number)?.file ?? 0;
    const seal =
      (await readFooterCopy(file, this.#options, size)) ??
      (await sealFromRecords(file, size, next, this.#options.digest));
    if (seal === undefined) return await reading;
    file.damage ??= new FileDamage(found ?? this.#corrupt(file, size, "the footer is missing"));
    return seal;
  }

  /** Closes a segment whose footer is damaged, if the records of the next one show that it had been sealed. */
  async #closeDespiteFooter(file: LogFile, { end, sealOffset }: ScanResult): Promise<boolean> {
    const size = sealedSize(sealOffset < 0 ? end : sealOffset);
    // A segment is truncated to this size only after its seal is durable.
    if (file.diskBytes !== size) return false;
    const next = await findSuccessor(file, this.#segments, this.#options);
    if (next === undefined || !(await sealFromRecords(file, size, next, this.#options.digest))) return false;
    file.damage ??= new FileDamage(this.#corrupt(file, file.dataEnd, "the footer is invalid"));
    this.#closeSealed(file, next);
    return true;
  }

  #closeSealed(file: LogFile, next: number): void {
    this.#successor = next;
    this.#previous = file.number;
    this.#files.push(file);
  }

  /**
   * Opens a segment that the manifest does not list as sealed: the newest one, or one that was sealed just
   * before the crash.
   */
  async #openTail(file: LogFile, result: ScanResult): Promise<void> {
    const { digest } = this.#options;
    let end = result.end;
    if (result.sealOffset >= 0) {
      const size = result.end + TRAILER_BYTES;
      const reading = readSeal(file, digest, size, false);
      const seal = await reading.catch(asDamage);
      if (seal instanceof CorruptionError) {
        if (!(await this.#closeDespiteFooter(file, result))) await reading;
        return;
      }
      if (seal !== undefined) {
        this.#untrimmed.push({ file, size });
        this.#closeSealed(file, seal.next);
        return;
      }
      // The flush that sealed the segment is torn. It was never acknowledged, and the next segment is still
      // empty.
      end = result.sealOffset;
    }
    if (await this.#closeDespiteFooter(file, result)) return;
    if (result.hasUnreadable) throw this.#corrupt(file, end, "a page from here on cannot be read (EIO)");
    // The flush mark may lag behind the checkpoint, whose index would then refer to bytes that are written again.
    if (file.number === this.#manifest?.replayFile && end < this.#manifest.replayOffset)
      throw this.#corrupt(file, end, "a record that the checkpoint includes is invalid or missing");
    const allocatedBytes = file.allocatedBytes;
    const head = await readHeadMark(file.disk, digest);
    const segment = { file: file.disk, number: file.number, end, allocatedBytes, head };
    const copied = await this.#rule.breakOf(segment);
    if (copied !== undefined) this.#breaksOff = true;
    const tailEnd =
      copied ?? (await classifyTail({ ...segment, flushed: this.#flushedIn(file, end) }, digest));
    // A short segment without a hard state is damaged, because a crash never shortens a segment. Without this check the
    // log would look new, since the flush mark may lag.
    // A member with other voters must not vote with such a log, unless it shows that only unused space is missing.
    const mayLackRecords = tailEnd > end || file.diskBytes < end + FRAME_BYTES;
    const isSuspect = mayLackRecords && this.#options.tolerates === "all entries";
    if ((this.#hardState === undefined || isSuspect) && file.diskBytes < allocatedBytes)
      throw this.#corrupt(
        file,
        file.diskBytes,
        `the file is shorter than its allocated size of ${allocatedBytes} bytes`,
      );
    if (tailEnd > end || file.diskBytes < allocatedBytes) this.#cut = { file, from: end, to: tailEnd };
    this.#active = file;
    if (end === HEADER_BYTES) {
      file.dataEnd = 0;
      return;
    }
    file.dataEnd = end;
    file.ensureBlock(end >>> BLOCK_SHIFT);
    const partial = end % PAGE_BYTES;
    if (partial > 0) {
      const page = new Uint8Array(partial);
      await file.disk.read(page, end - partial);
      file.pageCrcs[(end - partial) / PAGE_BYTES] = digest.crc32(page);
    }
  }

  /** The offset up to which the last non-empty segment is known to be durable; undefined without a flush mark. */
  #flushedIn(file: LogFile, end: number): number | undefined {
    const { mark } = this.#rule;
    if (mark === undefined) return undefined;
    if (mark.file > file.number) {
      throw this.#corrupt(
        file,
        end,
        `the segment is truncated, but the later file ${mark.file} had already been fsynced`,
      );
    }
    return mark.file === file.number ? mark.offset : 0;
  }

  /**
   * Skips a prepared segment that was never used because of a disk error: the log continues in a later
   * file.
   */
  async #skipUnused(file: LogFile): Promise<void> {
    if (await this.#wasUsed(file))
      throw this.#corrupt(
        file,
        HEADER_BYTES,
        `the log continues in file ${this.#successor}, not in this one`,
      );
    this.#leftovers.push(file.disk.path);
    await file.disk.close();
  }

  /** Checks that the segment after the newest one is prepared but unused. */
  async #checkUnused(file: LogFile): Promise<void> {
    const isBlank = await isZero(file.disk, HEADER_BYTES);
    const wasUsed = !isBlank && (await this.#wasUsed(file));
    if (wasUsed && this.#breaksOff) {
      this.#later.push(file.disk.path);
      return await file.disk.close();
    }
    if (wasUsed) {
      const broken = this.#active!;
      throw this.#corrupt(
        broken,
        broken.dataEnd,
        "the segment is truncated, but a later segment has records",
      );
    }
    const whole = file.damage === undefined && file.diskBytes >= file.allocatedBytes;
    if (this.#spare === undefined && whole && isBlank) this.#spare = file;
    else {
      this.#leftovers.push(file.disk.path);
      await file.disk.close();
    }
  }

  /** Whether a segment has records, also behind a hole. */
  async #wasUsed(file: LogFile): Promise<boolean> {
    const { digest } = this.#options;
    const { end } = await scanRecords(file.disk, file.number, digest, () => {}, undefined);
    return end > HEADER_BYTES || hasEntries(await readableBytes(file.disk), file.number, 0, digest);
  }

  #visit(
    file: LogFile,
    kind: RecordKind,
    bytes: Uint8Array,
    start: number,
    end: number,
    offset: number,
  ): void {
    switch (kind) {
      case RecordKind.Metadata:
        this.#visitMetadata(file, bytes, start, offset);
        break;
      case RecordKind.Entry:
        this.#visitEntry(file, bytes, start, end, offset);
        break;
      case RecordKind.HardState:
        this.#hardState = {
          term: getU64(bytes, start) as HardState["term"],
          vote: getBig(bytes, start + 8),
          commit: getU64(bytes, start + 16) as HardState["commit"],
        };
        this.#gaps?.hardState(this.#hardState.term);
        break;
      case RecordKind.Seal:
        break;
    }
  }

  #visitMetadata(file: LogFile, bytes: Uint8Array, start: number, offset: number): void {
    const identity: Identity = {
      memberId: getBig(bytes, start) as Identity["memberId"],
      clusterId: getBig(bytes, start + 8) as Identity["clusterId"],
    };
    this.#checkCluster(identity.clusterId, this.#options.expected);
    const known = this.#identity;
    if (
      known !== undefined &&
      (known.memberId !== identity.memberId || known.clusterId !== identity.clusterId)
    ) {
      throw this.#corrupt(file, offset, "the segment belongs to another member");
    }
    const previous = getU64(bytes, start + 16);
    if (this.#manifest === undefined && known === undefined && previous !== 0) {
      throw new CorruptionError(
        `${this.#options.directory}/MANIFEST`,
        0,
        "the manifest is missing, although the oldest segment is not the first one",
      );
    }
    if (this.#previous !== 0 && previous !== this.#previous) {
      throw this.#corrupt(file, offset, `the segment follows file ${previous}, not ${this.#previous}`);
    }
    this.#identity = identity;
  }

  #visitEntry(file: LogFile, bytes: Uint8Array, start: number, end: number, offset: number): void {
    const index = getU64(bytes, start + 9);
    if (file.firstIndex === 0) file.firstIndex = index;
    file.lastIndex = Math.max(file.lastIndex, index);
    const manifest = this.#manifest;
    if (manifest !== undefined && file.number === manifest.replayFile && offset < manifest.replayOffset)
      return;
    const table = this.#table;
    this.#gaps?.entry(index, getU64(bytes, start + 1));
    if (index === manifest?.startIndex) this.#startTerm = getU64(bytes, start + 1);
    if (index <= table.startIndex) return;
    if (index > table.lastIndex + 1) {
      throw this.#corrupt(file, offset, `entry ${index} follows entry ${table.lastIndex}`);
    }
    const at = offset + ENTRY_DATA_OFFSET;
    table.put(index, getU64(bytes, start + 1), bytes[start]!, file.number, at, end - start - 17);
  }

  #checkEnd(manifest: Manifest | undefined): void {
    const { directory } = this.#options;
    this.#gaps?.end(this.#hardState?.term);
    const damage = [...this.#files, this.#active].find((file) => file?.damage !== undefined)?.damage;
    if (damage !== undefined && manifest !== undefined)
      this.#identity ??= {
        memberId: BigInt(`0x${manifest.memberId}`),
        clusterId: BigInt(`0x${manifest.clusterId}`),
      } as Identity;
    if (damage !== undefined && this.#identity === undefined) throw damage.error;
    this.#hardState = raiseHardState(this.#hardState, this.#table.startIndex, this.#table.startTerm);
    const { mark } = this.#rule;
    const hasNoEnd = this.#active === undefined && this.#successor === 0;
    // Without its first segment, a young log would begin with the prepared one, and look empty.
    const hasNoStart =
      manifest === undefined && mark !== undefined && mark.offset > 0 && mark.file < this.#segments[0]!;
    if (mark !== undefined && (hasNoEnd || hasNoStart)) {
      throw new CorruptionError(filePath(directory, mark.file, "segment"), 0, "the segment is missing");
    }
    if (
      this.#active === undefined &&
      this.#successor !== 0 &&
      !this.#rule.mayLack(this.#successor, this.#previous)
    )
      throw new CorruptionError(filePath(directory, this.#successor, "segment"), 0, "the segment is missing");
    if (manifest !== undefined && this.#isOtherHistory(manifest))
      throw new CorruptionError(
        filePath(directory, manifest.replayFile, "segment"),
        manifest.replayOffset,
        "these records do not continue the checkpoint, so the directory mixes two copies",
      );
    if (manifest !== undefined && this.#table.lastIndex < manifest.appliedIndex) {
      throw new CorruptionError(
        filePath(directory, manifest.replayFile, "segment"),
        0,
        `the log ends at entry ${this.#table.lastIndex}, before entry ${manifest.appliedIndex}, which was applied`,
      );
    }
  }

  /** After a restore, the member and a copy from before it have different records at the same offsets. */
  #isOtherHistory({ startIndex, startTerm }: Manifest): boolean {
    const table = this.#table;
    const nextTerm = table.has(startIndex + 1) ? table.termOf(startIndex + 1) : startTerm;
    return (this.#startTerm ?? startTerm) !== startTerm || nextTerm < startTerm;
  }

  #checkCluster(clusterId: bigint, expected: Identity | undefined): void {
    if (expected === undefined || expected.clusterId === clusterId) return;
    throw new LogOpenError(
      "other-cluster",
      this.#options.directory,
      `${this.#options.directory} belongs to cluster ${hexOfId(clusterId)}, not to ${hexOfId(expected.clusterId)}; ` +
        "set --data-dir to the directory of this member, or to an empty one to join as a new member",
    );
  }

  #corrupt(file: LogFile, offset: number, reason: string): CorruptionError {
    return new CorruptionError(file.disk.path, offset, reason);
  }
}

function isWanted(
  { kind, number }: { readonly kind: NumberedKind | CopyKind; readonly number: number },
  manifest: Manifest | undefined,
): boolean {
  if (manifest === undefined) return kind === "segment";
  if (kind === "image" || kind === "manifest") return number === manifest.image;
  if (kind === "segment" && number >= manifest.replayFile) return true;
  return [manifest.segments, manifest.runs].some((list) => list.some(({ file }) => file === number));
}

async function isZero(file: DiskFile, from: number): Promise<boolean> {
  const chunk = new Uint8Array(Math.min(1 << 20, Math.ceil((file.sizeSync() + 1) / PAGE_BYTES) * PAGE_BYTES));
  const words = new Int32Array(chunk.buffer);
  for (let at = from; ; at += chunk.length) {
    const read = await readAround(file, chunk, at);
    chunk.fill(0, read);
    for (let i = 0; i < words.length; i++) if (words[i] !== 0) return false;
    if (read < chunk.length) return true;
  }
}

/**
 * Raises the hard state to match an installed snapshot, if the process crashed before writing the new hard state. This
 * is safe: a snapshot's entries are committed, and a member with entries of a term has reached that term. The member
 * has not voted in that term, or the vote would be on disk.
 */
function raiseHardState(state: HardState | undefined, index: Index, term: Term): HardState | undefined {
  if ((state?.commit ?? 0) >= index) return state;
  if (state === undefined || state.term < term) return { term, vote: 0n, commit: index };
  return { ...state, commit: index };
}
