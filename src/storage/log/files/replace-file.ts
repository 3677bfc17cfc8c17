// Reads, replaces and removes small files. A command and a running member may work on the same file, so a missing file
// is recognised by the error of the operation itself, never by an earlier check.
import { equalBytes } from "../../../base/bytes.ts";
import type { Disk } from "../../../ports/disk.ts";
import { isDiskErrorCode } from "../errors.ts";
import { TEMPORARY_SUFFIX } from "./paths.ts";
import { asDamage } from "./unreadable.ts";

/**
 * Replaces the file `name` in `directory`. A crash leaves either the old or the new content, and the new content is
 * durable when this resolves.
 */
export async function replaceFile(
  disk: Disk,
  directory: string,
  name: string,
  bytes: Uint8Array,
): Promise<void> {
  const path = `${directory}/${name}`;
  const temporary = `${path}${TEMPORARY_SUFFIX}`;
  await recreate(disk, temporary, bytes);
  await disk.rename(temporary, path);
  await disk.syncDirectory(directory);
}

/** Writes a file, not atomically, unless it has this content. If it returns true, the directory needs an fsync. */
export async function ensureContent(disk: Disk, path: string, bytes: Uint8Array): Promise<boolean> {
  const found = await readWholeFile(disk, path).catch(asDamage);
  if (found instanceof Uint8Array && equalBytes(found, bytes)) return false;
  await recreate(disk, path, bytes);
  return true;
}

async function recreate(disk: Disk, path: string, bytes: Uint8Array): Promise<void> {
  await removeIfPresent(disk, path);
  const file = await disk.open(path, "create");
  try {
    await file.write([bytes], 0);
    await file.sync();
  } catch (error) {
    // After a failed fsync the file would read as complete, although the disk does not have it.
    await file.truncate(0).catch(() => undefined);
    throw error;
  } finally {
    await file.close();
  }
}

/** The whole content, or undefined when the file does not exist. */
export async function readWholeFile(disk: Disk, path: string): Promise<Uint8Array | undefined> {
  const file = await unlessMissing(disk.open(path, "read"));
  if (file === undefined) return undefined;
  try {
    const bytes = new Uint8Array(await file.size());
    return bytes.subarray(0, await file.read(bytes, 0));
  } finally {
    await file.close();
  }
}

/** Returns false if there was no such file. The removal is durable only after an fsync of the directory. */
export async function removeIfPresent(disk: Disk, path: string): Promise<boolean> {
  return (await unlessMissing(disk.remove(path).then(() => true))) ?? false;
}

/** The result of a disk operation, or undefined if its path does not exist. */
export async function unlessMissing<T>(operation: Promise<T>): Promise<T | undefined> {
  try {
    return await operation;
  } catch (error) {
    if (isDiskErrorCode(error, "ENOENT") || isDiskErrorCode(error, "ENOTDIR")) return undefined;
    throw error;
  }
}
