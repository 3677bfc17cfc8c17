// Locates Cairn's own files and commands, which are on disk in the npm package and are assets in the single executable.
// Other code must never open or spawn them by path.
import { existsSync, readFileSync } from "node:fs";
import { createRequire } from "node:module";
import { dirname, join } from "node:path";
import { EXECUTABLE_ROOT, PROGRAM_FLAG } from "./executable-layout.ts";
import { packageRoot } from "./package-root.ts";

/** True in Cairn's single executable, false in another program's executable that embeds Cairn. */
export const IS_EXECUTABLE: boolean = import.meta.url.startsWith(EXECUTABLE_ROOT);

/** The folder of the program that runs this code: Node, or the executable. */
export const NODE_FOLDER: string = dirname(process.execPath);

/** On Linux, the program that runs this code, even after its file was replaced. */
export const OWN_IMAGE = `/proc/${process.pid}/exe`;

/**
 * Reads a file of dist/bin, given as a URL relative to `import.meta.url`. Throws if it is missing. Never write to the
 * result, because it may be the executable's read-only memory.
 */
export function readOwnFile(url: URL): Buffer {
  if (!IS_EXECUTABLE) return readFileSync(url);
  const sea = createRequire(import.meta.url)("node:sea") as typeof import("node:sea");
  return Buffer.from(sea.getRawAsset(url.href.slice(EXECUTABLE_ROOT.length)));
}

/** Returns the beginning of a command line that runs `etcd`, `etcdctl`, `etcdutl` or `cairn`. */
export function ownCommand(name: string): readonly [string, ...string[]] {
  if (IS_EXECUTABLE) return [process.execPath, PROGRAM_FLAG + name];
  // Node looks for some of its own options in all arguments up to "--".
  return [process.execPath, "--", join(packageRoot(), "bin", name)];
}

/** The files and directories that a process needs to run `ownCommand`. */
export function ownFiles(): string[] {
  if (IS_EXECUTABLE) return ownExecutables();
  // An installed package has its dependencies beside it.
  const installed = /^.*?\/node_modules(?=\/)/.exec(packageRoot()) ?? [];
  const parts = ["package.json", "bin", "dist", "node_modules"].map((part) => join(packageRoot(), part));
  return [process.execPath, ...installed, ...parts.filter((path) => existsSync(path))];
}

/** The single executable that runs this code, or no file. */
export function ownExecutables(): string[] {
  return IS_EXECUTABLE ? [process.execPath] : [];
}
