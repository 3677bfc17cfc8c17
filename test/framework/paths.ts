// Paths of the checkout and of the user's cache of built programs, and temporary directories for one run. Data must
// never be on a memory file system, because durability is tested and measured.
import { mkdirSync, mkdtempSync, rmSync } from "node:fs";
import { homedir } from "node:os";
import { join } from "node:path";
import { packageRoot } from "../../src/node/process/package-root.ts";
import { keepLogsOf, watchRunDir } from "./failure-logs.ts";

export const projectRoot = join(packageRoot(), "/");
/** What runs of this checkout write: their data, screenshots, and the logs of failed cases. */
export const outputDir = join(projectRoot, ".cache");
/** Programs that were built or downloaded. All clones share them. */
export const cacheDir = process.env["CAIRN_CACHE"] || join(userCacheDir(), "cairn");
export const binDir = join(cacheDir, "bin");

function userCacheDir(): string {
  // As root, the cases run some programs as other users, who cannot enter root's home directory.
  const usual = process.getuid?.() === 0 ? "/var/cache" : join(homedir(), ".cache");
  return process.env["XDG_CACHE_HOME"] || usual;
}

const made: string[] = [];

/** Creates an empty directory that the caller must remove. */
export function makeUnmanagedRunDir(name: string): string {
  const parent = join(outputDir, "run");
  mkdirSync(parent, { recursive: true });
  return mkdtempSync(join(parent, `${name}-`));
}

/** Creates an empty directory, which `removeRunDirs` deletes. */
export function makeRunDir(name: string): string {
  const path = makeUnmanagedRunDir(name);
  made.push(path);
  watchRunDir(path);
  return path;
}

export function removeRunDir(path: string): void {
  keepLogsOf(path);
  rmSync(path, { recursive: true, force: true });
}

export function removeRunDirs(): void {
  for (const path of made.splice(0)) removeRunDir(path);
}
