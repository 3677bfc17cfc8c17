// Compares paths.
import { statSync } from "node:fs";
import { relative, resolve, sep } from "node:path";

/** True if both refer to the same file, also through links and bind mounts. */
export function isSamePath(a: string, b: string): boolean {
  if (resolve(a) === resolve(b)) return true;
  try {
    const [left, right] = [statSync(a, { bigint: true }), statSync(b, { bigint: true })];
    return left.dev === right.dev && left.ino === right.ino;
  } catch {
    return false;
  }
}

/** True if `path` is `directory` or lies below it. Links are not followed. */
export function isWithin(directory: string, path: string): boolean {
  return relative(directory, path).split(sep)[0] !== "..";
}
