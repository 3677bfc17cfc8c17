// Finds the checkpoint and the entries that are still readable in a log that was set aside. It never writes, and never
// claims that one entry follows another if damage or a snapshot may lie between them.

import type { FileNumber } from "../../../core/mvcc/contract.ts";
import type { EntryRange, Piece } from "../../../core/raft/log-matching.ts";
import type { LogEnd } from "../../../core/raft/lost-log.ts";
import type { Clock } from "../../../ports/clock.ts";
import type { Entry } from "../contract.ts";
import type { LogLimits } from "../disk-budget.ts";
import { readSeal } from "../files/footer.ts";
import { readFooterCopy } from "../files/footer-copy.ts";
import {
  ENTRY_DATA_OFFSET,
  FRAME_BYTES,
  getU32,
  getU64,
  HEADER_BYTES,
  PAGE_BYTES,
  placeSeed,
  RecordKind,
} from "../files/format.ts";
import type { LogFiles } from "../files/log-file.ts";
import { LogFile, type LogFileKind } from "../files/log-file.ts";
import { type FileEntry, type Manifest, manifestCopies, readManifest } from "../files/manifest.ts";
import { filePath, parseName } from "../files/paths.ts";
import { readableBytes, SLICE_BYTES, searchSegment } from "../files/records.ts";
import { unlessDamaged } from "../files/unreadable.ts";
import { verifyImage } from "../recovery/checkpoints.ts";
import { newestFirst } from "./lost-end.ts";

export type PacedFiles = LogFiles & { readonly clock: Clock; readonly limits: LogLimits };

/** `offsets` and `ends` have the place of each entry's record. */
type StoredPiece = Omit<Piece, "last"> & {
  last: number;
  readonly file: number;
  readonly offsets: number[];
  readonly ends: number[];
};

export type LogPieces = {
  readonly files: PacedFiles;
  /** A manifest whose image is readable. Without one, a log can only be built from entry 1 on. */
  readonly checkpoint: Manifest | undefined;
  /** In the order in which they were written. Entries that were replaced later are included. */
  readonly pieces: readonly StoredPiece[];
  /** The highest readable commit index. */
  readonly commit: number;
  /** The newest committed entry whose term is known. */
  readonly committed: LogEnd;
};

export function baseOf({ checkpoint }: Pick<LogPieces, "checkpoint">): LogEnd {
  return { term: checkpoint?.appliedTerm ?? 0, index: checkpoint?.appliedIndex ?? 0 };
}

export async function readPieces(files: PacedFiles): Promise<LogPieces> {
  const { disk, directory, digest } = files;
  const manifest = await unlessDamaged(readManifest(disk, directory, digest));
  const checkpoint = manifest && (await chooseCheckpoint(files, manifest));
  // A snapshot replaces the log without leaving a record. No manifest from before the last one is kept.
  const knowsSnapshots = manifest !== undefined || (await newestFirst(files, "image")).length === 0;
  const { replayFile = 0, replayOffset = 0 } = checkpoint ?? manifest ?? {};
  const pieces: StoredPiece[] = [];
  const found = { commit: 0, committed: baseOf({ checkpoint }) };
  // The terms of the log from index `from` on, as the records since the last damage show them.
  let known = { from: 0, terms: [] as number[] };
  let next = { file: 0, offset: 0 };
  for (const file of (await newestFirst(files, "segment")).reverse()) {
    if (file < (checkpoint?.replayFile ?? 0)) continue;
    const bytes = await readDamagedFile(files, filePath(directory, file, "segment"));
    await visitSoundRecords(files, file, bytes, (kind, offset, end) => {
      const isReplayed = file > replayFile || (file === replayFile && offset > replayOffset);
      if (!knowsSnapshots || !isReplayed || file !== next.file || offset !== next.offset) known.terms = [];
      const field = (at: number): number => getU64(bytes, offset + FRAME_BYTES + at);
      next = kind === RecordKind.Seal ? { file: field(16), offset: HEADER_BYTES } : { file, offset: end };
      if (kind === RecordKind.HardState) {
        found.commit = Math.max(found.commit, field(16));
        const term = known.terms[field(16) - known.from];
        if (term !== undefined && field(16) > found.committed.index)
          found.committed = { term, index: field(16) };
      }
      if (kind !== RecordKind.Entry) return;
      const [term, index] = [field(1), field(9)];
      const previousTerm = known.terms[index - 1 - known.from] ?? 0;
      if (previousTerm === 0) known = { from: index, terms: [] };
      known.terms.length = index - known.from;
      known.terms.push(term);
      const last = pieces.at(-1);
      if (last?.file === file && last.term === term && last.last === index - 1) {
        last.last = index;
        last.offsets.push(offset);
        last.ends.push(end);
      } else
        pieces.push({ term, first: index, last: index, previousTerm, file, offsets: [offset], ends: [end] });
    });
  }
  return { files, checkpoint, pieces, ...found };
}

/** A power cut during a reclaim can damage the new runs on all members, while the files before them are still there. */
async function chooseCheckpoint(files: PacedFiles, newest: Manifest): Promise<Manifest | undefined> {
  const names = new Set((await files.disk.list(files.directory)).map((name) => parseName(name)?.number));
  const earlier = (await manifestCopies(files)).filter(
    ({ sequence, runs, segments }) =>
      sequence < newest.sequence && [...runs, ...segments].every(({ file }) => names.has(file)),
  );
  let chosen = await unlessDamaged(verifyImage(files, newest));
  for (const manifest of earlier) {
    const newRuns = chosen?.runs.filter(({ file }) => !manifest.runs.some((run) => run.file === file));
    if (newRuns === undefined || !(await areSound(files, newRuns)))
      chosen = (await unlessDamaged(verifyImage(files, manifest))) ?? chosen;
  }
  return chosen;
}

async function areSound(files: PacedFiles, runs: readonly FileEntry[]): Promise<boolean> {
  for (const run of runs) {
    const footer = await readFooter(files, "run", run);
    if (footer === undefined) return false;
    const bytes = await readDamagedFile(files, filePath(files.directory, run.file, "run"));
    for (let at = 0; at < footer.dataEnd; at += PAGE_BYTES) {
      const page = bytes.subarray(at, Math.min(footer.dataEnd, at + PAGE_BYTES));
      if (files.digest.crc32(page) !== footer.pageCrcs[at / PAGE_BYTES]) return false;
      if (at % SLICE_BYTES === 0) await files.clock.yield();
    }
  }
  return true;
}

/** The page checksums of a sealed file, from its footer or the copy of that. Undefined if neither is readable. */
export async function readFooter(
  files: LogFiles,
  kind: LogFileKind,
  { file, bytes }: FileEntry,
): Promise<Pick<LogFile, "dataEnd" | "pageCrcs"> | undefined> {
  const handle = await unlessDamaged(files.disk.open(filePath(files.directory, file, kind), "read"));
  if (handle === undefined) return undefined;
  try {
    const sealed = new LogFile(file as FileNumber, kind, handle, 0, handle.sizeSync());
    const seal = await unlessDamaged(readSeal(sealed, files.digest, bytes, false));
    return (seal ?? (await readFooterCopy(sealed, files, bytes))) && sealed;
  } finally {
    await handle.close();
  }
}

/** The readable entries of the range. Stops after the entry with which their data exceeds `bytesMax`. */
export async function readEntries(remains: LogPieces, range: EntryRange, bytesMax: number): Promise<Entry[]> {
  const { disk, directory, digest } = remains.files;
  const entries: Entry[] = [];
  let bytes = 0;
  const pieces = remains.pieces.filter(
    ({ term, first, last }) => term === range.term && first <= range.last && last >= range.first,
  );
  for (const { term, first, last, file, offsets, ends } of pieces.sort((a, b) => a.first - b.first)) {
    const handle = await unlessDamaged(disk.open(filePath(directory, file, "segment"), "read"));
    if (handle === undefined) continue;
    try {
      const to = Math.min(last, range.last);
      for (let index = Math.max(first, range.first); index <= to && bytes <= bytesMax; index++) {
        const offset = offsets[index - first]!;
        const record = new Uint8Array(ends[index - first]! - offset);
        await unlessDamaged(handle.read(record, offset));
        if (digest.crc32(record.subarray(4), placeSeed(file, offset)) !== getU32(record, 0)) continue;
        const data: Uint8Array = record.subarray(ENTRY_DATA_OFFSET, -1);
        entries.push({ term, index, type: record[FRAME_BYTES], data } as Entry);
        bytes += data.length;
      }
    } finally {
      await handle.close();
    }
  }
  return entries;
}

/** Unreadable pages are zeros, and a missing file is empty. */
export async function readDamagedFile({ disk }: LogFiles, path: string): Promise<Uint8Array> {
  const file = await unlessDamaged(disk.open(path, "read"));
  return file === undefined ? new Uint8Array(0) : readableBytes(file).finally(() => file.close());
}

/** Visits each record in the bytes of file `number` whose checksum is right, also after damage. */
export async function visitSoundRecords(
  { digest, clock }: PacedFiles,
  number: number,
  bytes: Uint8Array,
  visit: (kind: RecordKind, offset: number, end: number) => void,
): Promise<void> {
  for (const records of searchSegment(bytes, number, digest)) {
    for (const { kind, from, to, isSound } of records) if (isSound) visit(kind, from, to);
    await clock.yield();
  }
}
