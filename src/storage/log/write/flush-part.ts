// The bytes that one flush writes to one file. The cache blocks that hold them stay pinned until the flush
// has ended.

import type { Clock } from "../../../ports/clock.ts";
import type { DiskFile, Flush, Flushed } from "../../../ports/disk.ts";
import type { BlockCache } from "../files/block-cache.ts";
import { PAGE_BYTES } from "../files/format.ts";
import { BLOCK_BYTES, BLOCK_SHIFT, type LogFile } from "../files/log-file.ts";

/** The bytes [from, to) of the file, held in the cache blocks of `slots`. */
export type FlushPart = {
  readonly file: LogFile;
  readonly from: number;
  readonly to: number;
  readonly slots: readonly number[];
  /** True if the part ends with the segment's footer. */
  readonly sealed: boolean;
};

export function chunksOf(part: FlushPart, cache: BlockCache, from: number = part.from): Uint8Array[] {
  const chunks: Uint8Array[] = [];
  const base = part.from >>> BLOCK_SHIFT;
  for (let at = from; at < part.to;) {
    const block = at >>> BLOCK_SHIFT;
    const end = Math.min(part.to, (block + 1) * BLOCK_BYTES);
    const start = at % BLOCK_BYTES;
    chunks.push(cache.buffer(part.slots[block - base]!).subarray(start, start + end - at));
    at = end;
  }
  return chunks;
}

const ZEROS = new Uint8Array(PAGE_BYTES);

/**
 * Like `chunksOf`, but a part that enters a new page fills it with the zeros that it already has. Otherwise the kernel
 * would first read a page that has left its cache, and the commit would wait for that.
 */
export function wholePagesOf(part: FlushPart, cache: BlockCache): Uint8Array[] {
  const { file, from, to, sealed } = part;
  const chunks = chunksOf(part, cache);
  const rest = -to & (PAGE_BYTES - 1);
  const entersPage = to + rest - PAGE_BYTES >= from;
  if (rest > 0 && entersPage && !sealed && to + rest <= file.allocatedBytes)
    chunks.push(ZEROS.subarray(0, rest));
  return chunks;
}

/** Does the work of `DiskFile.flushAtOnce` with one call for each step. */
export async function flushInSteps(
  file: DiskFile,
  { chunks, position, head, mark }: Flush,
  clock: Clock,
): Promise<Flushed> {
  const began = clock.now();
  let writeMillis: number | undefined;
  try {
    await file.write(chunks, position);
    if (head !== undefined) await file.write([head], 0);
    writeMillis = clock.now() - began;
    await file.sync();
  } catch (error) {
    return {
      writeMillis: 0,
      isNamed: true,
      failure: { step: writeMillis === undefined ? "write" : "sync", error },
    };
  }
  const [failure, name] = await Promise.all([
    mark?.file.write([mark.bytes], mark.position).then(
      () => undefined,
      (error: unknown) => ({ step: "mark", error }) as const,
    ),
    file.name(),
  ]);
  return { writeMillis, isNamed: name === "kept", failure };
}

/** Number of blocks of this part that no later record will extend. */
export function completeBlocks({ from, to, slots, sealed }: FlushPart): number {
  return sealed ? slots.length : (to >>> BLOCK_SHIFT) - (from >>> BLOCK_SHIFT);
}
