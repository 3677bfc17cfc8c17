// Follows the relative imports of the project's sources, by their text.
import { existsSync, readFileSync } from "node:fs";
import { join, posix } from "node:path";
import { packageRoot } from "../../src/node/process/package-root.ts";

/**
 * Returns the text of each of `paths` and of all that they import, directly or not, by path from the root of the
 * repository. An import is followed only into the files that `isWanted` accepts.
 */
export function withImports(
  paths: readonly string[],
  isWanted = (_path: string) => true,
): Map<string, string> {
  const found = new Map<string, string>();
  // The loop also visits the paths that it adds.
  const reached = new Set(paths);
  for (const path of reached) {
    if (!existsSync(join(packageRoot(), path))) continue;
    const text = readFileSync(join(packageRoot(), path), "utf8");
    found.set(path, text);
    for (const [, name] of text.matchAll(/"(\.\.?\/[\w./-]+\.ts)"/g)) {
      const target = posix.join(posix.dirname(path), name!);
      if (isWanted(target)) reached.add(target);
    }
  }
  return found;
}
