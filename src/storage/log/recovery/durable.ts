// Makes the disk agree with what recovery has read. After a failed fsync, Linux keeps the pages in its cache and marks
// them clean. The next process reads them, and no fsync stores them unless they are written again.
import type { Digest } from "../../../ports/digest.ts";
import { type Disk, DiskError } from "../../../ports/disk.ts";
import { copyRange } from "../files/copy-range.ts";
import { HEADER_BYTES } from "../files/format.ts";
import type { LogFile } from "../files/log-file.ts";
import { unlessMissing } from "../files/replace-file.ts";
import { readFlushMark } from "../write/flush-mark.ts";
import type { Recovered } from "./recovered.ts";
import { scanRecords } from "./scan.ts";

/** Clears a torn flush, and writes and fsyncs every record that is not known to be durable. */
export async function syncRecovered(
  { manifest, files, active, cut, untrimmed, copy }: Recovered,
  { disk, directory, digest }: { readonly disk: Disk; readonly directory: string; readonly digest: Digest },
): Promise<void> {
  // The mark of a copy says nothing about this disk.
  const flushMark = copy ? undefined : await unlessMissing(readFlushMark(disk, directory, digest));
  const listed = new Set(manifest?.segments.filter(({ bytes }) => bytes > 0).map(({ file }) => file));
  for (const file of active === undefined ? files : [...files, active]) {
    if (file.kind !== "segment" || listed.has(file.number) || file.number < (flushMark?.file ?? 0)) continue;
    const from = Math.max(HEADER_BYTES, file.number === flushMark?.file ? flushMark.offset : 0);
    const to = untrimmed.find((each) => each.file === file)?.size ?? file.dataEnd;
    if (from < to) await writeAgain(file, from, to, digest);
  }
  if (cut !== undefined) await clear(cut);
  await disk.syncDirectory(directory);
}

async function writeAgain(file: LogFile, from: number, to: number, digest: Digest): Promise<void> {
  await copyRange(file.disk, file.disk, from, to);
  await file.disk.sync();
  if (file.damage !== undefined) return;
  // The kernel may have evicted an unwritten page since recovery read it.
  const isReadable = async (start: number): Promise<boolean> =>
    (await scanRecords(file.disk, file.number, digest, () => {}, undefined, start)).end >= file.dataEnd;
  // A mark from before an earlier cut may point into a record, so the whole file has the last word.
  if (!(await isReadable(from)) && !(await isReadable(HEADER_BYTES)))
    throw new DiskError("EIO", file.disk.path, "records have changed during the start in");
}

async function clear({ file, from, to }: NonNullable<Recovered["cut"]>): Promise<void> {
  const torn = new Uint8Array(to - from);
  await file.disk.read(torn, from);
  try {
    if (to > from) await file.disk.write([new Uint8Array(to - from)], from);
    await file.disk.sync();
  } catch (error) {
    // The next start must not see zeros where the disk still has the torn records.
    await file.disk.write([torn], from).catch(() => undefined);
    throw error;
  }
  await file.disk.allocate(file.allocatedBytes);
  file.diskBytes = Math.max(file.diskBytes, file.allocatedBytes);
}
