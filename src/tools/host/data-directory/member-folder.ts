// Lets the readers of a data directory read a directory `member` that was renamed or copied by itself. It never writes
// beside that directory.
import { existsSync, mkdtempSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { linkDirectory, rmSync } from "../../../node/guarded/files.ts";

/** Calls `use` with `path`, or with a temporary data directory whose `member` is a link to it. */
export async function withDataDirectory<T>(path: string, use: (directory: string) => Promise<T>): Promise<T> {
  if (existsSync(join(path, "member")) || !existsSync(join(path, "snap"))) return await use(path);
  const directory = mkdtempSync(join(tmpdir(), "cairn-member-"));
  try {
    linkDirectory(path, join(directory, "member"));
    return await use(directory);
  } finally {
    rmSync(directory, { recursive: true });
  }
}
