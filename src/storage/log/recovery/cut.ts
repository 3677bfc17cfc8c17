// Keeps what a start cuts off the log: the bytes behind its end, and the later files of a copy. They go into a directory
// that the salvage reads as a damaged data directory. Nothing may be cleared before it is durable there.
import type { Digest } from "../../../ports/digest.ts";
import { withFile } from "../../../ports/disk.ts";
import { FRAME_BYTES, HEADER_BYTES, PAGE_BYTES, RecordKind } from "../files/format.ts";
import type { LogFiles } from "../files/log-file.ts";
import { filePath, logDirectory } from "../files/paths.ts";
import { recordAt } from "../files/records.ts";
import { unlessMissing } from "../files/replace-file.ts";
import { endOf, type Recovered } from "./recovered.ts";

/** The name of such a directory. */
export const CUT_NAME = /^\d+-cut-/;

/** Whether there is a sound entry in `bytes`, which are at `offset` in the segment `number`. */
export function hasEntries(bytes: Uint8Array, number: number, offset: number, digest: Digest): boolean {
  for (let at = 0; at + FRAME_BYTES < bytes.length; at++)
    if (
      bytes[at + FRAME_BYTES - 1] === RecordKind.Entry &&
      recordAt(bytes, number, at, digest, offset)?.isSound
    )
      return true;
  return false;
}

async function cutBytes({ cut }: Recovered): Promise<Uint8Array> {
  const bytes = new Uint8Array(cut === undefined ? 0 : cut.to - cut.from);
  await cut?.file.disk.read(bytes, cut.from);
  return bytes;
}

export async function cutHasEntries(found: Recovered, digest: Digest): Promise<boolean> {
  const { cut } = found;
  return cut !== undefined && hasEntries(await cutBytes(found), cut.file.number, cut.from, digest);
}

/** Returns the directory, or undefined if there is nothing to keep. */
export async function keepCut(
  found: Recovered,
  { disk, directory, digest, setAside }: LogFiles & { readonly setAside?: string | undefined },
): Promise<string | undefined> {
  const { cut, copy } = found;
  const later = copy?.lacksWrites ? copy.later.map((path) => path.slice(directory.length)) : [];
  if (setAside === undefined || (later.length === 0 && !(await cutHasEntries(found, digest))))
    return undefined;
  const bytes = await cutBytes(found);
  // A repeated start finds its directory again, and replaces no file of an earlier cut.
  const { file, offset } = endOf(found);
  const stem = `${setAside}/${file}-cut-${offset}-${digest.crc32(bytes).toString(16)}`;
  const isTaken = async (path: string): Promise<boolean> =>
    ((await unlessMissing(disk.list(logDirectory(path, "")))) ?? []).some((name) =>
      later.includes(`/${name}`),
    );
  let path = stem;
  for (let count = 2; await isTaken(path); count++) path = `${stem}-${count}`;
  const target = logDirectory(path, "");
  await disk.makeDirectory(target);
  for (const each of [`${path}/member`, path, setAside, setAside.slice(0, setAside.lastIndexOf("/"))])
    await disk.syncDirectory(each);
  if (cut !== undefined && bytes.length > 0) {
    // The header and the first record say whose segment it is.
    const page = new Uint8Array(PAGE_BYTES);
    await cut.file.disk.read(page, 0);
    const head = page.subarray(0, recordAt(page, file, HEADER_BYTES, digest)?.to ?? HEADER_BYTES);
    // A record is valid only at its own offset. The gap takes no space on most file systems.
    await withFile(disk, filePath(target, file, "segment"), "write", async (kept) => {
      await kept.write([head], 0);
      await kept.write([bytes], cut.from);
      await kept.sync();
    });
  }
  for (const name of later) await unlessMissing(disk.rename(directory + name, target + name));
  for (const each of [target, directory]) await disk.syncDirectory(each);
  return path;
}
