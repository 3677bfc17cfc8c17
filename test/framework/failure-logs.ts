// Keeps the logs of a case that fails. Cases delete their directories before anybody knows the outcome, so each log is
// linked elsewhere first, and the links are deleted if the case passes.
import { AsyncLocalStorage } from "node:async_hooks";
import {
  copyFileSync,
  type Dirent,
  existsSync,
  linkSync,
  mkdirSync,
  readdirSync,
  rmSync,
  statSync,
  writeFileSync,
} from "node:fs";
import { basename, dirname, join } from "node:path";
import { errorText } from "../../src/base/error-text.ts";

/** Logs lie beside data directories. Deeper levels hold data, or whole installations. */
const DEPTH_MAX = 3;

const ofCase = new AsyncLocalStorage<{ readonly target: string; readonly runDirs: Set<string> }>();

/**
 * Runs `body`. If it fails, `target` then has the files named *.log of the directories that it made with `makeRunDir`,
 * and the error names them.
 */
export async function withFailureLogs(target: string, body: () => Promise<void>): Promise<void> {
  const remove = (): void => rmSync(target, { recursive: true, force: true });
  const runDirs = new Set<string>();
  remove();
  await ofCase.run({ target, runDirs }, async () => {
    try {
      await body();
      remove();
    } catch (error) {
      for (const path of runDirs) keepLogsOf(path);
      if (!existsSync(target)) throw error;
      throw new Error(`${errorText(error)}\nlogs in ${target}: ${readdirSync(target).join(", ")}`);
    }
  });
}

export function watchRunDir(path: string): void {
  ofCase.getStore()?.runDirs.add(path);
}

/** Called before a directory of the current case is deleted. */
export function keepLogsOf(runDir: string): void {
  if (ofCase.getStore()?.runDirs.delete(runDir) === true) linkLogs(runDir, basename(runDir), DEPTH_MAX);
}

/** For a log that is not a file of a run directory. */
export function keepLog(name: string, text: string): void {
  const path = keptPath(name);
  if (path !== undefined) writeFileSync(path, text);
}

function keptPath(name: string): string | undefined {
  const target = ofCase.getStore()?.target;
  if (target === undefined) return undefined;
  mkdirSync(target, { recursive: true });
  return join(target, name);
}

function linkLogs(directory: string, prefix: string, depth: number): void {
  for (const entry of entriesOf(directory)) {
    const [path, name] = [join(directory, entry.name), `${prefix}.${entry.name}`];
    if (entry.isDirectory() && depth > 1) linkLogs(path, name, depth - 1);
    if (!entry.isFile() || !entry.name.endsWith(".log")) continue;
    try {
      // A link costs no time, however long the log is, but cannot leave its file system.
      const target = keptPath(name)!;
      (statSync(path).dev === statSync(dirname(target)).dev ? linkSync : copyFileSync)(path, target);
    } catch (error) {
      keepLog(`${name}.missing`, errorText(error));
    }
  }
}

/** A member that still runs may delete a directory at any time. */
function entriesOf(directory: string): Dirent[] {
  try {
    return readdirSync(directory, { withFileTypes: true });
  } catch {
    return [];
  }
}
