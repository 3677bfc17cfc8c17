// Tells the files that a member has written from a copy of them, also from one that was put over them. Some programs
// replace the files, but skip those that look the same. Others overwrite them all, including the lock, which the member
// never writes.
import { utf8ToBytes } from "../../../base/bytes.ts";
import type { LogFiles } from "../files/log-file.ts";
import { FLUSH_MARK_NAME, LOCK_NAME } from "../files/paths.ts";

/** Checksums, which are 0 where the disk cannot identify files. */
export type Origin = {
  /** Changes with every copy, but also when the lock is deleted or given another owner or mode. */
  readonly stamp: number;
  /** Changes when the flush mark's file is replaced. */
  readonly markFile: number;
  /** Changes when the lock is replaced, or given another owner or mode. */
  readonly lockFile: number;
};

export async function originOf({ disk, directory, digest }: LogFiles): Promise<Origin> {
  const mark = await disk.identify?.(`${directory}/${FLUSH_MARK_NAME}`);
  const lock = await disk.identify?.(`${directory}/${LOCK_NAME}`);
  const sum = (...parts: unknown[]): number => (mark ? digest.crc32(utf8ToBytes(parts.join(" "))) : 0);
  return {
    stamp: sum(mark?.inode, lock?.changedNanos),
    markFile: sum(mark?.inode, mark?.bornNanos),
    lockFile: sum(lock?.inode, lock?.bornNanos, lock?.access),
  };
}

export function isCopied(stored: Origin, found: Origin): boolean {
  const isOperators = stored.markFile === found.markFile && stored.lockFile !== found.lockFile;
  return stored.stamp !== 0 && stored.stamp !== found.stamp && !isOperators;
}
