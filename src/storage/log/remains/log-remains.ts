// Reads what is left of a log with any amount of damage: its valid records, wherever they are, and every value that a
// checksum confirms. It never writes, and never returns unverified bytes.

import { EMPTY } from "../../../base/bytes.ts";
import type { FileNumber, ValueReader } from "../../../core/mvcc/contract.ts";
import type { Entry, Identity } from "../contract.ts";
import { CorruptionError } from "../errors.ts";
import { readSeal } from "../files/footer.ts";
import { readFooterCopy } from "../files/footer-copy.ts";
import {
  ENTRY_DATA_OFFSET,
  ENTRY_OVERHEAD_BYTES,
  FRAME_BYTES,
  getBig,
  getU64,
  HEADER_BYTES,
  PAGE_BYTES,
  RecordKind,
} from "../files/format.ts";
import type { LogFiles } from "../files/log-file.ts";
import { LogFile, type LogFileKind } from "../files/log-file.ts";
import { type Manifest, manifestCopies, readManifest } from "../files/manifest.ts";
import { FLUSH_MARK_NAME, filePath, type NumberedKind, parseName } from "../files/paths.ts";
import { readableBytes, recordsOf } from "../files/records.ts";
import { unlessDamaged } from "../files/unreadable.ts";
import { type ImageHead, readImageHead } from "../runs/image.ts";
import { type FlushPosition, readFlushMark, type StoredMark } from "../write/flush-mark.ts";

/** An entry whose record is valid. `offset` and `length` are those of its data, in bytes. */
export type FoundEntry = Omit<Entry, "data"> & {
  readonly file: FileNumber;
  readonly offset: number;
  readonly length: number;
  /** True if it is not known to be committed, and lost records of a later term may have replaced it. */
  mayBeReplaced: boolean;
};

type Stretch = { readonly from: number; to: number };
type Found = { readonly number: number; readonly kind: NumberedKind; readonly path: string };
/** `seenCrcs` has the checksum of each page as it was first read, because a failing disk may not return it twice. */
type Surveyed = { readonly file: LogFile; readonly sound: Stretch[]; readonly seenCrcs: Uint32Array };

export class LogRemains implements ValueReader {
  /** One phrase for each damaged place. */
  readonly damage: string[] = [];
  /** The readable heads of checkpoints, newest first. */
  readonly heads: ImageHead[] = [];
  /** The readable manifests, also those of superseded checkpoints. The current one is first. */
  readonly manifests: Manifest[] = [];
  identity: Identity | undefined;
  /** True if the files show that the log has had a checkpoint. */
  hadCheckpoint = false;
  /** The highest index of which there is a trace. */
  highestIndex = 0;
  /** False if the last valid record is the last one that the flush mark knows of, and no hole can hide a later entry. */
  isEndUnknown = true;
  /** The entries after this one were written in the member's last seconds. Infinity if that is unknown. */
  settledIndex = Number.POSITIVE_INFINITY;
  #laggingMark: FlushPosition | undefined;
  #lastEntryIndex = 0;
  #hasFirstEntry = false;
  /** True if a hole follows the last record that shows where the log ended. */
  #mayHideEntries = false;
  readonly #world: Omit<LogFiles, "directory">;
  readonly #files = new Map<number, Surveyed>();
  /** The highest index in each segment, by ascending file number. */
  readonly #segments = new Map<number, number>();
  /** The paths of the files that have no seal, and need none unless a later segment continues them. */
  readonly #unsealed = new Map<number, string>();
  #end: FlushPosition = { file: 0, offset: 0 };
  #window = { file: 0, from: 0, bytes: EMPTY };

  constructor(world: Omit<LogFiles, "directory">) {
    this.#world = world;
  }

  /** Reads every file once. An interrupted move leaves one log in two directories. Call `close` even if it rejects. */
  async survey(directories: readonly string[]): Promise<void> {
    const { disk, digest } = this.#world;
    const found = new Map<number, Found>();
    let mark: StoredMark | undefined;
    for (const directory of directories) {
      for (const name of (await unlessDamaged(disk.list(directory))) ?? []) {
        const parsed = parseName(name);
        if (parsed !== undefined) found.set(parsed.number, { ...parsed, path: `${directory}/${name}` });
      }
      const current = await unlessDamaged(readManifest(disk, directory, digest));
      if (current !== undefined) this.manifests.unshift(current);
      this.manifests.push(...((await unlessDamaged(manifestCopies({ disk, directory, digest }))) ?? []));
      mark ??= await unlessDamaged(readFlushMark(disk, directory, digest));
    }
    this.#laggingMark = mark?.lagging;
    if (this.manifests.length > 0) this.#noteManifest(this.manifests[0]!, directories[0]!, found);
    for (const { number, kind, path } of [...found.values()].sort((a, b) => a.number - b.number)) {
      this.hadCheckpoint ||= kind !== "segment";
      await (kind === "image"
        ? this.#surveyImage(path, number)
        : this.#surveyFile(path, number, kind, directories));
    }
    if (mark === undefined) {
      if (found.size > 0) this.damage.push(`${directories[0]}/${FLUSH_MARK_NAME} is missing or unreadable`);
      return;
    }
    const { file, offset } = this.#end;
    this.isEndUnknown = mark.file !== file || mark.offset !== offset || this.#mayHideEntries;
    if (mark.file > file || (mark.file === file && mark.offset > offset))
      this.damage.push(`${filePath(directories[0]!, mark.file, "segment")} has lost its last records`);
  }

  /** The valid entries above `index`, in ascending order and without those that were replaced. There may be gaps. */
  async entriesAfter(index: number): Promise<FoundEntry[]> {
    const entries: FoundEntry[] = [];
    let [commit, isAfterHole] = [index, false];
    for (const [number, highest] of this.#segments) {
      if (highest <= index && entries.length === 0) continue;
      const bytes = await readableBytes(this.#files.get(number)!.file.disk);
      let [end, isSealed] = [HEADER_BYTES, false];
      for (const record of recordsOf(bytes, number, this.#world.digest)) {
        if (!record.isSound) continue;
        isAfterHole ||= record.from > end;
        [end, isSealed] = [record.to, record.kind === RecordKind.Seal];
        // Behind a hole, the commit index may refer to entries that have replaced the readable ones.
        if (record.kind === RecordKind.HardState && !isAfterHole)
          commit = getU64(bytes, record.from + FRAME_BYTES + 16);
        if (record.kind !== RecordKind.Entry) continue;
        const entry = entryAt(bytes, number, record);
        while ((entries.at(-1)?.index ?? 0) >= entry.index) entries.pop();
        const last = entries.at(-1);
        if (last !== undefined && last.term !== entry.term && (isAfterHole || entry.index > last.index + 1))
          for (let at = entries.length - 1; at >= 0 && entries[at]!.index > commit; at--)
            entries[at]!.mayBeReplaced = true;
        isAfterHole = false;
        if (entry.index > index) entries.push(entry);
      }
      isAfterHole ||= !isSealed;
    }
    return entries;
  }

  /** Whether a checksum has confirmed these bytes. */
  isSound(file: number, offset: number, length: number): boolean {
    const covers = ({ from, to }: Stretch): boolean => from <= offset && offset + length <= to;
    return length === 0 || this.#files.get(file)?.sound.some(covers) === true;
  }

  /** Unlike the bytes of other readers, the result stays valid. */
  readValue(number: FileNumber, offset: number, length: number): Uint8Array {
    if (length === 0) return EMPTY;
    if (!this.isSound(number, offset, length))
      throw new CorruptionError(`file ${number}`, offset, "the value is unreadable");
    const { file, from, bytes } = this.#window;
    if (file !== number || offset < from || offset + length > from + bytes.length)
      this.#moveWindow(number, offset, length);
    const at = offset - this.#window.from;
    return this.#window.bytes.subarray(at, at + length);
  }

  copyValue(file: FileNumber, offset: number, length: number, into: Uint8Array, at: number): void {
    into.set(this.readValue(file, offset, length), at);
  }

  async close(): Promise<void> {
    for (const { file } of this.#files.values()) await unlessDamaged(file.disk.close());
  }

  #moveWindow(number: number, offset: number, length: number): void {
    const { file, seenCrcs } = this.#files.get(number)!;
    const from = offset - (offset % PAGE_BYTES);
    const to = Math.min(file.diskBytes, Math.ceil((offset + length) / PAGE_BYTES) * PAGE_BYTES);
    const bytes = new Uint8Array(to - from);
    file.readSync(bytes, from);
    for (let at = 0; at < bytes.length; at += PAGE_BYTES)
      if (
        this.#world.digest.crc32(bytes.subarray(at, at + PAGE_BYTES)) !== seenCrcs[(from + at) / PAGE_BYTES]
      )
        throw new CorruptionError(
          file.disk.path,
          from + at,
          "the page has changed while it was read",
          "Stop the member. If it is stopped, copy its directory to a sound disk, and use the copy",
        );
    this.#window = { file: number, from, bytes };
  }

  #noteManifest(manifest: Manifest, directory: string, found: ReadonlyMap<number, Found>): void {
    const { image, segments, runs, memberId, clusterId } = manifest;
    this.identity = { memberId: BigInt(`0x${memberId}`), clusterId: BigInt(`0x${clusterId}`) } as Identity;
    this.highestIndex = manifest.appliedIndex;
    this.hadCheckpoint = image !== 0;
    for (const [kind, listed] of [
      ["image", [{ file: image }]],
      ["segment", segments],
      ["run", runs],
    ] as const)
      for (const { file } of listed)
        if (file !== 0 && !found.has(file)) this.damage.push(`${filePath(directory, file, kind)} is missing`);
  }

  /** An image that is newer than the manifest may only be unfinished, because the member was killed while it wrote it. */
  noteUnreadableImage({ path, number }: Pick<ImageHead, "path" | "number">): void {
    if (this.#hasLostManifest || number <= (this.manifests[0]?.image ?? 0))
      this.damage.push(`${path} is unreadable`);
  }

  /** A log has no manifest until its first checkpoint is complete. */
  get #hasLostManifest(): boolean {
    return this.manifests.length === 0 && !this.#hasFirstEntry;
  }

  async #surveyImage(path: string, number: number): Promise<void> {
    const head = await unlessDamaged(readImageHead(this.#world.disk, path, number, this.#world.digest));
    if (head === undefined) return this.noteUnreadableImage({ path, number });
    this.heads.unshift(head);
    this.highestIndex = Math.max(this.highestIndex, head.appliedIndex);
  }

  async #surveyFile(
    path: string,
    number: number,
    kind: LogFileKind,
    directories: readonly string[],
  ): Promise<void> {
    const { disk, digest } = this.#world;
    const handle = await unlessDamaged(disk.open(path, "read"));
    if (handle === undefined) return void this.damage.push(`${path} cannot be opened`);
    const file = new LogFile(number as FileNumber, kind, handle, 0, handle.sizeSync());
    const [sound, seenCrcs] = [[] as Stretch[], new Uint32Array(file.pageCrcs.length)];
    this.#files.set(number, { file, sound, seenCrcs });
    const bytes = await readableBytes(handle);
    const listed = this.manifests
      .flatMap((each) => each[`${kind}s`])
      .find((each) => each.file === number && each.bytes > 0);
    const size = listed?.bytes ?? bytes.length;
    let seal = await unlessDamaged(readSeal(file, digest, size, true));
    for (const directory of directories)
      seal ??= await readFooterCopy(file, { disk, directory, digest }, size);
    if (seal === undefined && !listed) this.#unsealed.set(number, path);
    const stretches = kind === "segment" ? this.#surveyRecords(bytes, number) : [];
    const dataEnd = seal?.offset ?? stretches.at(-1)?.to ?? 0;
    for (let from = 0, page = 0; from < Math.min(dataEnd, bytes.length); from += PAGE_BYTES, page++) {
      seenCrcs[page] = digest.crc32(bytes.subarray(from, from + PAGE_BYTES));
      const to = Math.min(dataEnd, from + PAGE_BYTES);
      const crc = to - from === PAGE_BYTES ? seenCrcs[page] : digest.crc32(bytes.subarray(from, to));
      if (seal !== undefined && crc === file.pageCrcs[page]) stretches.push({ from, to });
    }
    for (const stretch of stretches.sort((a, b) => a.from - b.from)) extend(sound, stretch);
    let end = HEADER_BYTES;
    for (const { from, to } of [...sound, { from: dataEnd, to: dataEnd }]) {
      if (from > end) this.damage.push(`${path} is unreadable from offset ${end} to ${from}`);
      end = to;
    }
    // A kill during a reclaim leaves an unfinished run, which no manifest lists.
    const mayBeInUse = kind === "run" && this.#hasLostManifest;
    if (seal === undefined && (listed || mayBeInUse)) this.damage.push(`${path} has lost its footer`);
  }

  /** Returns the stretches of valid records. */
  #surveyRecords(bytes: Uint8Array, number: number): Stretch[] {
    const stretches: Stretch[] = [];
    let [highest, entryOffset] = [0, HEADER_BYTES];
    for (const { kind, from, to, isSound } of recordsOf(bytes, number, this.#world.digest)) {
      if (!isSound) continue;
      const body = from + FRAME_BYTES;
      this.#mayHideEntries ||= from > (stretches.at(-1)?.to ?? HEADER_BYTES);
      extend(stretches, { from, to });
      if (kind === RecordKind.Entry) {
        this.#mayHideEntries = false;
        this.#lastEntryIndex = getU64(bytes, body + 9);
        this.#hasFirstEntry ||= this.#lastEntryIndex === 1;
        highest = Math.max(highest, this.#lastEntryIndex);
        entryOffset = from;
      }
      // A hole between the last valid entry and the mark may hide further settled entries.
      if (
        number === this.#laggingMark?.file &&
        to === this.#laggingMark.offset &&
        stretches.at(-1)!.from <= entryOffset
      )
        this.settledIndex = this.#lastEntryIndex;
      if (kind === RecordKind.HardState) highest = Math.max(highest, getU64(bytes, body + 16));
      if (kind === RecordKind.Metadata) this.#noteHead(bytes, body);
      // The footer is not at the end of a segment that was not truncated yet.
      if (kind === RecordKind.Seal) this.#unsealed.delete(number);
    }
    if (stretches.length > 0) this.#end = { file: number, offset: stretches.at(-1)!.to };
    this.#segments.set(number, highest);
    this.highestIndex = Math.max(this.highestIndex, highest);
    return stretches;
  }

  /** A segment is written only after the previous one was sealed, and its head says where the log ended then. */
  #noteHead(bytes: Uint8Array, body: number): void {
    this.identity = { memberId: getBig(bytes, body), clusterId: getBig(bytes, body + 8) } as Identity;
    const previous = this.#unsealed.get(getU64(bytes, body + 16));
    if (previous !== undefined) this.damage.push(`${previous} has lost its end`);
    this.highestIndex = Math.max(this.highestIndex, getU64(bytes, body + 24) - 1);
    this.#mayHideEntries = false;
  }
}

function entryAt(bytes: Uint8Array, file: number, { from, to }: Stretch): FoundEntry {
  const body = from + FRAME_BYTES;
  return {
    type: bytes[body],
    term: getU64(bytes, body + 1),
    index: getU64(bytes, body + 9),
    file,
    offset: from + ENTRY_DATA_OFFSET,
    length: to - from - ENTRY_OVERHEAD_BYTES,
    mayBeReplaced: false,
  } as FoundEntry;
}

/** Adds a stretch that does not start before the last one. */
function extend(stretches: Stretch[], next: Stretch): void {
  const last = stretches.at(-1);
  if (last !== undefined && next.from <= last.to) last.to = Math.max(last.to, next.to);
  else stretches.push(next);
}
