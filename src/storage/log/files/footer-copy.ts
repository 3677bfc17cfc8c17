// The second copy of a sealed file's footer. Without its page checksums, no value of a run could be verified, so one
// bad page would cost the whole file. It is a seal whose frame has only a crc32 and the seal's offset.
import type { Digest } from "../../../ports/digest.ts";
import type { Disk } from "../../../ports/disk.ts";
import { CorruptionError } from "../errors.ts";
import { applySeal, type SealLocation } from "./footer.ts";
import { encodeSeal, FRAME_BYTES, getU32, placeSeed, putU32 } from "./format.ts";
import type { LogFile } from "./log-file.ts";
import { filePath } from "./paths.ts";
import { readWholeFile } from "./replace-file.ts";
import { asDamage } from "./unreadable.ts";

/** `next` is the segment that follows the file, or 0. */
export function encodeFooterCopy(file: LogFile, next: number, digest: Digest): Uint8Array {
  const { firstIndex, lastIndex } = file;
  const bytes = encodeSeal({
    firstIndex,
    lastIndex,
    next,
    pageCrcs: file.pageCrcs.subarray(0, file.pageCount()),
  });
  putU32(bytes, 4, file.dataEnd);
  putU32(bytes, 0, digest.crc32(bytes.subarray(4), placeSeed(file.number, file.sealedBytes)));
  return bytes;
}

/** Like `readSeal`. Returns undefined unless there is a sound copy for a file of this number and `size`. */
export async function readFooterCopy(
  file: LogFile,
  { disk, directory, digest }: { readonly disk: Disk; readonly directory: string; readonly digest: Digest },
  size: number,
): Promise<SealLocation | undefined> {
  const bytes = await readWholeFile(disk, filePath(directory, file.number, "footer")).catch(asDamage);
  if (bytes === undefined || bytes instanceof CorruptionError || bytes.length < FRAME_BYTES) return undefined;
  if (digest.crc32(bytes.subarray(4), placeSeed(file.number, size)) !== getU32(bytes, 0)) return undefined;
  return applySeal(file, bytes, getU32(bytes, 4), size);
}
