// Replaces a damaged header or footer, in memory, with what the rest of the file proves. The file counts as damaged, so
// the running member moves its values to a new one. It never writes.
import type { FileNumber } from "../../../core/mvcc/contract.ts";
import type { Digest } from "../../../ports/digest.ts";
import type { DiskFile } from "../../../ports/disk.ts";
import { FileDamage } from "../files/file-damage.ts";
import { openFile, type SealLocation } from "../files/footer.ts";
import {
  FRAME_BYTES,
  getU64,
  PAGE_BYTES,
  RecordKind,
  SEAL_HEAD_BYTES,
  TRAILER_BYTES,
} from "../files/format.ts";
import type { LogFiles } from "../files/log-file.ts";
import { LogFile, type LogFileKind } from "../files/log-file.ts";
import { filePath } from "../files/paths.ts";
import { asDamage, readAround } from "../files/unreadable.ts";
import { runHeader } from "../runs/run-files.ts";
import { type RecordVisitor, scanRecords } from "./scan.ts";

/** The checksums of records and footers depend on the file's number, so they identify it as well as its header does. */
export async function openDespiteHeader(
  handle: DiskFile,
  kind: LogFileKind,
  number: number,
  digest: Digest,
): Promise<LogFile> {
  const opened = await openFile(handle, kind, number, digest).catch(asDamage);
  if (opened instanceof LogFile) return opened;
  const size = handle.sizeSync();
  const file = new LogFile(number as FileNumber, kind, handle, kind === "run" ? 0 : size, size);
  file.damage = new FileDamage(opened);
  return file;
}

/** Makes the values on a run's first page readable, if only the header before them is damaged. */
export async function restoreRunHeader(file: LogFile, damage: FileDamage, digest: Digest): Promise<void> {
  const page = new Uint8Array(Math.min(PAGE_BYTES, file.dataEnd));
  await readAround(file.disk, page, 0);
  page.set(runHeader(file.number, digest));
  if (digest.crc32(page) !== file.pageCrcs[0]) return;
  damage.badPages.add(0);
  damage.patch(0, page);
}

/** The size of a sealed file whose data ends at `dataEnd`. */
export function sealedSize(dataEnd: number): number {
  return dataEnd + FRAME_BYTES + SEAL_HEAD_BYTES + 4 * Math.ceil(dataEnd / PAGE_BYTES) + 1 + TRAILER_BYTES;
}

/** Like `readSeal`, but computes the footer. Returns undefined unless sound records fill a segment of this `size`. */
export async function sealFromRecords(
  file: LogFile,
  size: number,
  next: number,
  digest: Digest,
): Promise<SealLocation | undefined> {
  if (file.kind !== "segment") return undefined;
  const visit: RecordVisitor = (kind, bytes, start) => {
    if (kind !== RecordKind.Entry) return;
    file.firstIndex ||= getU64(bytes, start + 9);
    file.lastIndex = Math.max(file.lastIndex, getU64(bytes, start + 9));
  };
  const { end, sealOffset } = await scanRecords(file.disk, file.number, digest, visit, file.pageCrcs);
  const offset = sealOffset < 0 ? end : sealOffset;
  if (sealedSize(offset) !== size) return undefined;
  const partial = new Uint8Array(offset % PAGE_BYTES);
  await file.disk.read(partial, offset - partial.length);
  file.pageCrcs[Math.floor(offset / PAGE_BYTES)] = digest.crc32(partial);
  file.dataEnd = offset;
  file.sealed = true;
  file.sealedBytes = size;
  return { offset, next };
}

/** The one of `segments` whose first record says that it follows `file`. */
export async function findSuccessor(
  file: LogFile,
  segments: readonly number[],
  { disk, directory, digest }: LogFiles,
): Promise<number | undefined> {
  for (const number of segments.filter((each) => each > file.number)) {
    let previous = 0;
    const visit: RecordVisitor = (kind, bytes, start) => {
      if (kind === RecordKind.Metadata) previous = getU64(bytes, start + 16);
    };
    const handle = await disk.open(filePath(directory, number, "segment"), "read");
    await scanRecords(handle, number, digest, visit, undefined).finally(() => handle.close());
    if (previous !== 0) return previous === file.number ? number : undefined;
  }
  return undefined;
}
