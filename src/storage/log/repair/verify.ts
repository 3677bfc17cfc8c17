// Reads the log's files from disk to find damage: the pages and footers of segments and runs, and the checkpoint. It
// bypasses the block cache, never blocks the thread on the disk, and changes no file.
import { equalBytes } from "../../../base/bytes.ts";
import type { Digest } from "../../../ports/digest.ts";
import { type Disk, DiskError } from "../../../ports/disk.ts";
import { CorruptionError, LogOpenError } from "../errors.ts";
import type { BlockCache } from "../files/block-cache.ts";
import { FileDamage, type Span } from "../files/file-damage.ts";
import { readHeader, readSeal } from "../files/footer.ts";
import { PAGE_BYTES, SEGMENT_MAGIC } from "../files/format.ts";
import { LogFile } from "../files/log-file.ts";
import { MANIFEST_NAME, readManifestFile } from "../files/manifest.ts";
import { filePath } from "../files/paths.ts";
import { asDamage } from "../files/unreadable.ts";
import { readImageChunks, readImageHead } from "../runs/image.ts";

/** Verifying this much takes about a quarter of a millisecond. */
const READ_BYTES = 256 << 10;

export type VerifyOptions = {
  readonly directory: string;
  readonly disk: Disk;
  readonly digest: Digest;
  /** Called after each read, with its size. Resolves to false to end the verification early. */
  readonly pause: (bytes: number) => Promise<boolean>;
};

/** Returns the bytes as they are on disk, unverified, or undefined if the disk cannot return them. */
export async function readRaw(
  file: LogFile,
  { offset, length }: Span,
  into = new Uint8Array(length),
): Promise<Uint8Array | undefined> {
  const bytes = into.subarray(0, length);
  try {
    return (await file.readUpTo(bytes, offset)) === length ? bytes : undefined;
  } catch (error) {
    if (!(error instanceof DiskError)) throw error;
    return undefined;
  }
}

/** Verifies a file up to `end`, which must be durable, and records what it finds in `file.damage`. */
export async function verifyFile(
  file: LogFile,
  end: number,
  cache: BlockCache,
  options: VerifyOptions,
): Promise<void> {
  const buffer = new Uint8Array(Math.min(READ_BYTES, end));
  for (let from = 0; from < end; from += READ_BYTES) {
    const length = Math.min(READ_BYTES, end - from);
    const all = await readRaw(file, { offset: from, length }, buffer);
    for (let at = 0; at < length; at += PAGE_BYTES) {
      const page = { offset: from + at, length: Math.min(PAGE_BYTES, length - at) };
      if (file.damage?.overlaps(page)) continue;
      const bytes = all?.subarray(at, at + page.length) ?? (await readRaw(file, page));
      if (bytes === undefined)
        markPage(
          file,
          page,
          cache,
          new CorruptionError(file.disk.path, page.offset, "the page cannot be read"),
        );
      else if (!isSound(file, page.offset, bytes, cache, options.digest))
        markPage(file, page, cache, file.checksumMismatch(page.offset, page.length));
    }
    if (!(await options.pause(length))) return;
  }
  if (file.damage !== undefined) return;
  const error = await damageOf(file.disk.path, () => verifyFooter(file, options));
  if (error !== undefined) cache.report(file, error);
}

function isSound(
  file: LogFile,
  offset: number,
  bytes: Uint8Array,
  cache: BlockCache,
  digest: Digest,
): boolean {
  if (cache.isPinned(file, offset)) {
    const staged = cache.peekValue(file.number, offset, bytes.length);
    const from = offset === 0 ? (file.steadyHeader?.length ?? 0) : 0;
    return staged !== undefined && equalBytes(bytes.subarray(from), staged.subarray(from));
  }
  // If the page has grown since the verification began, its checksum covers more than was read.
  const hasGrown = bytes.length < Math.min(PAGE_BYTES, file.dataEnd - offset);
  return hasGrown || digest.crc32(bytes) === file.pageCrcs[offset / PAGE_BYTES];
}

function markPage(file: LogFile, { offset }: Span, cache: BlockCache, error: CorruptionError): void {
  file.damage ??= new FileDamage(error);
  const length = Math.min(PAGE_BYTES, file.dataEnd - offset);
  // The page that records are still appended to is served from memory. It is marked once the segment is sealed.
  if (file.sealed || length === PAGE_BYTES) {
    const cached = cache.peekValue(file.number, offset, length);
    file.damage.badPages.add(offset / PAGE_BYTES);
    if (cached !== undefined) file.damage.patch(offset, cached);
  }
  cache.damaged.emit();
}

/** A running member does not need the footer, but its next start does. */
async function verifyFooter(file: LogFile, { digest }: VerifyOptions): Promise<void> {
  const { path } = file.disk;
  if (file.sealedBytes === 0) return;
  const reread = new LogFile(file.number, file.kind, file.disk, 0, file.sealedBytes);
  if ((await readSeal(reread, digest, file.sealedBytes, true)) === undefined)
    throw new CorruptionError(path, file.dataEnd, "the footer is invalid");
}

/** Returns the damage in the header of a segment that has no records yet. */
export function verifyUnused(
  { disk, number }: LogFile,
  digest: Digest,
): Promise<CorruptionError | undefined> {
  return damageOf(disk.path, () => readHeader(disk, SEGMENT_MAGIC, number, digest));
}

/** Returns the damage in the manifest or in the image with this number, if there is any. */
export async function verifyCheckpoint(
  image: number,
  { directory, disk, digest, pause }: VerifyOptions,
): Promise<CorruptionError | undefined> {
  const manifest = `${directory}/${MANIFEST_NAME}`;
  const inManifest = await damageOf(manifest, async () => {
    if ((await readManifestFile(disk, manifest, digest)) === undefined)
      throw new CorruptionError(manifest, 0, "the file has been deleted");
  });
  if (inManifest !== undefined) return inManifest;
  const path = filePath(directory, image, "image");
  return await damageOf(path, async () => {
    const fail = (error: CorruptionError): never => {
      throw error;
    };
    const head = await readImageHead(disk, path, image, digest, fail);
    for await (const chunk of readImageChunks(disk, head, digest, fail))
      if (!(await pause(chunk.length))) return;
  });
}

/** Rejects with a DiskError that says nothing about the data, such as EMFILE. */
async function damageOf(path: string, read: () => Promise<unknown>): Promise<CorruptionError | undefined> {
  try {
    await read();
    return undefined;
  } catch (error) {
    // This process has written or read the file, so a format version that it does not know is damage too.
    if (error instanceof LogOpenError) return new CorruptionError(path, 0, "the format version is invalid");
    return asDamage(error);
  }
}
