// Copies the checkpoint of a damaged log, with the files of its values, as the start of a new log. Headers and footers
// are written again. A page that no checksum confirms must get a wrong one, so that its values are repaired.

import { withFile } from "../../../ports/disk.ts";
import { pageParts } from "../files/file-damage.ts";
import {
  END_BYTE,
  encodeHeader,
  encodeSeal,
  encodeTrailer,
  FRAME_BYTES,
  getU64,
  HEADER_BYTES,
  PAGE_BYTES,
  placeSeed,
  putFrame,
  putU32,
  RecordKind,
  RUN_MAGIC,
  SEGMENT_MAGIC,
} from "../files/format.ts";
import type { LogFileKind } from "../files/log-file.ts";
import { type FileEntry, type Manifest, writeManifest } from "../files/manifest.ts";
import { filePath } from "../files/paths.ts";
import { type PacedFiles, readDamagedFile, readFooter, visitSoundRecords } from "./pieces.ts";

const PAGES_PER_SLICE = 256;

type Source = FileEntry & { readonly kind: LogFileKind };
/** Where the values of a file end, and whether its records confirm the page with these bytes. */
type Content = { readonly end: number; isSound(page: number, bytes: Uint8Array): boolean };

/**
 * Fills the empty directory `to` with a durable log that has the checkpoint and no entries. `proceed` is called before
 * each file, and may throw to cancel. Rejects with a DiskError if the disk is full.
 */
export async function copyCheckpoint(
  from: PacedFiles,
  manifest: Manifest,
  to: string,
  proceed: () => void,
): Promise<void> {
  const { disk, directory, digest } = from;
  const write = async (path: string, chunks: Uint8Array[]): Promise<number> => {
    proceed();
    return await withFile(disk, path, "create", async (file) => {
      await file.write(chunks, 0);
      await file.sync();
      return file.sizeSync();
    });
  };
  const copy = async (kind: LogFileKind, listed: readonly FileEntry[]): Promise<FileEntry[]> => {
    const copies: FileEntry[] = [];
    for (const { file, bytes } of listed) {
      const chunks = await sealAgain(from, { kind, file, bytes }, manifest);
      copies.push({ file, bytes: await write(filePath(to, file, kind), chunks) });
    }
    return copies;
  };
  const { image, appliedIndex, appliedTerm, nextFile } = manifest;
  await write(filePath(to, image, "image"), [
    await readDamagedFile(from, filePath(directory, image, "image")),
  ]);
  const files = {
    segments: await copy("segment", manifest.segments),
    runs: await copy("run", manifest.runs),
  };
  const start = {
    startIndex: appliedIndex,
    startTerm: appliedTerm,
    replayFile: nextFile,
    replayOffset: HEADER_BYTES,
  };
  await writeManifest(disk, to, { ...manifest, ...files, ...start }, digest);
}

async function sealAgain(from: PacedFiles, source: Source, manifest: Manifest): Promise<Uint8Array[]> {
  const { directory, digest, clock } = from;
  const { kind, file } = source;
  const found = await readDamagedFile(from, filePath(directory, file, kind));
  const byRecords = await checkRecords(from, source, found, manifest);
  const footer = await readFooter(from, kind, source);
  const end = footer?.dataEnd ?? byRecords.end;
  const data = end <= found.length ? found.subarray(0, end) : new Uint8Array(end);
  if (end > found.length) data.set(found);
  const magic = kind === "segment" ? SEGMENT_MAGIC : RUN_MAGIC;
  const pageCrcs = new Uint32Array(Math.ceil(end / PAGE_BYTES));
  for (let page = 0; page < pageCrcs.length; page++) {
    const bytes = data.subarray(page * PAGE_BYTES, (page + 1) * PAGE_BYTES);
    const known = footer?.pageCrcs[page];
    const isSound = byRecords.isSound(page, bytes) || known === digest.crc32(bytes);
    if (page === 0) bytes.set(encodeHeader({ magic, file, allocatedBytes: 0 }, digest.crc32));
    const crc = digest.crc32(bytes);
    pageCrcs[page] = isSound ? crc : (known ?? ~crc);
    if (page % PAGES_PER_SLICE === 0) await clock.yield();
  }
  const seal = encodeSeal({ firstIndex: 0, lastIndex: 0, next: 0, pageCrcs });
  const [seed, last] = [placeSeed(file, end), Uint8Array.of(END_BYTE)];
  putFrame(seal, 0, seed, seal.length - FRAME_BYTES + 1, HEADER_BYTES, RecordKind.Seal);
  putU32(seal, 0, digest.crc32(last, digest.crc32(seal.subarray(4), seed)));
  return [data, seal, last, encodeTrailer(magic, file, end, digest.crc32)];
}

async function checkRecords(
  from: PacedFiles,
  { kind, file, bytes }: Source,
  found: Uint8Array,
  { appliedIndex }: Manifest,
): Promise<Content> {
  if (kind === "run") return { end: bytes, isSound: () => false };
  const badPages = new Set<number>();
  let soundEnd = HEADER_BYTES;
  let valuesEnd: number | undefined;
  await visitSoundRecords(from, file, found, (record, offset, end) => {
    for (const { page } of pageParts({ offset: soundEnd, length: offset - soundEnd })) badPages.add(page);
    soundEnd = end;
    const field = (at: number): number => getU64(found, offset + FRAME_BYTES + at);
    if (record === RecordKind.Seal) valuesEnd = offset;
    // An entry may have been replaced and written again, but not after it was committed.
    else if (record === RecordKind.HardState && field(16) >= appliedIndex) valuesEnd ??= end;
  });
  const end = valuesEnd ?? (bytes || Math.max(found.length, from.limits.segmentBytesMax));
  return {
    end,
    isSound: (page, { length }) => !badPages.has(page) && page * PAGE_BYTES + length <= soundEnd,
  };
}
