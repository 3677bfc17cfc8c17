// Reads and checks the headers and footers of segments, runs and images at start. A footer holds the
// checksums of the file's pages and shows that the file was closed properly.
import { otherFormatText } from "../../../base/format-version.ts";
import type { FileNumber } from "../../../core/mvcc/contract.ts";
import type { Digest } from "../../../ports/digest.ts";
import type { DiskFile } from "../../../ports/disk.ts";
import { CorruptionError, LogOpenError } from "../errors.ts";
import {
  decodeTrailer,
  FORMAT_VERSION,
  FRAME_BYTES,
  frameLength,
  getU32,
  getU64,
  HEADER_BYTES,
  placeSeed,
  RecordKind,
  RUN_MAGIC,
  SEAL_HEAD_BYTES,
  SEGMENT_MAGIC,
  TRAILER_BYTES,
} from "./format.ts";
import { BLOCK_SHIFT, LogFile, type LogFileKind } from "./log-file.ts";

/** Checks a header and returns the allocated size stored in it. */
export async function readHeader(
  handle: Pick<DiskFile, "path" | "read">,
  magic: number,
  number: number,
  digest: Digest,
): Promise<number> {
  const bytes = new Uint8Array(HEADER_BYTES);
  const read = await handle.read(bytes, 0);
  const bad = (at: number, reason: string): CorruptionError => new CorruptionError(handle.path, at, reason);
  if (read < HEADER_BYTES) throw bad(read, "the header is truncated");
  if (digest.crc32(bytes.subarray(0, 60)) !== getU32(bytes, 60)) {
    throw bad(0, "the header's checksum does not match");
  }
  if (getU32(bytes, 0) !== magic) throw bad(0, "the header has the wrong magic number");
  if (getU32(bytes, 4) > FORMAT_VERSION) throw newerVersion(handle.path, getU32(bytes, 4));
  if (getU64(bytes, 8) !== number) throw bad(8, `the header belongs to file ${getU64(bytes, 8)}`);
  return getU64(bytes, 16);
}

function newerVersion(path: string, version: number): LogOpenError {
  return new LogOpenError("other-format", path, otherFormatText(path, version, FORMAT_VERSION));
}

export async function openFile(
  handle: DiskFile,
  kind: LogFileKind,
  number: number,
  digest: Digest,
): Promise<LogFile> {
  const magic = kind === "segment" ? SEGMENT_MAGIC : RUN_MAGIC;
  const allocated = await readHeader(handle, magic, number, digest);
  return new LogFile(number as FileNumber, kind, handle, allocated, await handle.size());
}

export type SealLocation = { readonly offset: number; readonly next: number };

/**
 * Reads the seal of a file that ends at `size`, and fills in the page checksums. Returns undefined if there is no
 * trailer. An invalid seal throws if `promised` is set (the manifest lists the file as sealed). If not, it returns
 * undefined, because a crash may have persisted the trailer without the seal.
 */
export async function readSeal(
  file: LogFile,
  digest: Digest,
  size: number,
  promised: boolean,
): Promise<SealLocation | undefined> {
  if (size < HEADER_BYTES + TRAILER_BYTES) return undefined;
  const magic = file.kind === "segment" ? SEGMENT_MAGIC : RUN_MAGIC;
  const trailer = new Uint8Array(TRAILER_BYTES);
  await file.disk.read(trailer, size - TRAILER_BYTES);
  const offset = decodeTrailer(trailer, magic, file.number, digest.crc32);
  if (offset < 0) return undefined;
  const bytes = new Uint8Array(Math.max(0, size - TRAILER_BYTES - offset));
  await file.disk.read(bytes, offset);
  const seed = placeSeed(file.number, offset);
  const good =
    bytes.length > FRAME_BYTES + SEAL_HEAD_BYTES &&
    frameLength(bytes, 0, seed) === bytes.length - FRAME_BYTES &&
    bytes[16] === RecordKind.Seal &&
    digest.crc32(bytes.subarray(4), seed) === getU32(bytes, 0);
  if (!good && !promised) return undefined;
  if (!good) throw new CorruptionError(file.disk.path, offset, "the footer is invalid");
  return applySeal(file, bytes, offset, size);
}

/** Marks a file of `size` bytes as sealed by the verified record `bytes`, which belongs at `offset`. */
export function applySeal(file: LogFile, bytes: Uint8Array, offset: number, size: number): SealLocation {
  file.firstIndex = getU64(bytes, FRAME_BYTES);
  file.lastIndex = getU64(bytes, FRAME_BYTES + 8);
  file.dataEnd = offset;
  file.sealed = true;
  file.sealedBytes = size;
  const pages = getU32(bytes, FRAME_BYTES + 24);
  file.ensureBlock(offset >>> BLOCK_SHIFT);
  for (let page = 0; page < pages; page++) {
    file.pageCrcs[page] = getU32(bytes, FRAME_BYTES + SEAL_HEAD_BYTES + page * 4);
  }
  return { offset, next: getU64(bytes, FRAME_BYTES + 16) };
}
