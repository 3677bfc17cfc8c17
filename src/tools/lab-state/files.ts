// Small text files of the lab, which one process writes while others read them.

import { lstatSync, readdirSync, readFileSync, renameSync, writeFileSync } from "node:fs";
import { join } from "node:path";

/** Replaces the file atomically: readers, and a crash, find the old or the new text. */
export function replaceFile(path: string, text: string): void {
  writeFileSync(`${path}.new`, text, { mode: 0o600 });
  renameSync(`${path}.new`, path);
}

/** Deletes the oldest lines of a log that exceeds `bytesMax`. The file stays the same, because a process appends to it. */
export function shortenLog(path: string, bytesMax: number): void {
  if ((lstatSync(path, { throwIfNoEntry: false })?.size ?? 0) <= bytesMax) return;
  const bytes = readFileSync(path);
  writeFileSync(path, bytes.subarray(bytes.indexOf("\n", bytes.length - bytesMax - 1) + 1));
}

/** The disk space that the files below a directory take. Links are not followed. */
export function bytesBelow(directory: string): number {
  return readdirSync(directory).reduce((sum, name) => {
    const path = join(directory, name);
    const entry = lstatSync(path, { throwIfNoEntry: false });
    return sum + (entry?.isDirectory() === true ? bytesBelow(path) : (entry?.blocks ?? 0) * 512);
  }, 0);
}

/** Returns the last lines of a log. */
export function lastLines(path: string, count: number): string {
  return readFileSync(path, "utf8").trimEnd().split("\n").slice(-count).join("\n");
}
