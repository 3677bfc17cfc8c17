// Lets the readers of a data directory read a directory `member` that was renamed or copied by itself. It never writes
// beside that directory.
import { existsSync, mkdtempSync, rmSync, symlinkSync } from "node:fs";
import { tmpdir } from "node:os";
import { join, resolve } from "node:path";

/** Calls `use` with `path`, or with a temporary data directory whose `member` is a link to it. */
export async function withDataDirectory<T>(path: string, use: (directory: string) => Promise<T>): Promise<T> {
  if (existsSync(join(path, "member")) || !existsSync(join(path, "snap"))) return await use(path);
  const directory = mkdtempSync(join(tmpdir(), "cairn-member-"));
  try {
    symlinkSync(resolve(path), join(directory, "member"), "junction");
    return await use(directory);
  } finally {
    rmSync(directory, { recursive: true });
  }
}
