// Copies of data directories as a power cut has left them. An unreadable page must not cost the rest of its file.
import { mkdirSync, readdirSync, readFileSync, statSync, truncateSync } from "node:fs";
import { dirname, join } from "node:path";
import { runCommand } from "../../test/framework/process/command.ts";

export const PAGE_BYTES = 4096;

/** Returns false if a page was unreadable, as on Btrfs if its checksum is wrong. The copy then has zeros in its place. */
export async function saveCopy(from: string, to: string): Promise<boolean> {
  if ((await runCommand(["cp", "--archive", "--sparse=always", from, to])).code === 0) return true;
  for (const name of filesOf(from)) {
    mkdirSync(dirname(join(to, name)), { recursive: true });
    // The page cache reads many pages as one unit, and fails all of them if one is bad.
    const pageByPage = [`bs=${PAGE_BYTES}`, "iflag=direct", "conv=noerror,sync"];
    await runCommand(["dd", `if=${join(from, name)}`, `of=${join(to, name)}`, ...pageByPage]);
    truncateSync(join(to, name), statSync(join(from, name)).size);
  }
  return false;
}

/** The paths of all files below `directory`, relative to it and sorted. */
export function filesOf(directory: string): string[] {
  const names = readdirSync(directory, { recursive: true, encoding: "utf8" });
  return names.filter((name) => statSync(join(directory, name)).isFile()).sort();
}

export function findText(directory: string, text: string): { path: string; at: number } | undefined {
  for (const name of filesOf(directory)) {
    const path = join(directory, name);
    const at = readFileSync(path).indexOf(text);
    if (at >= 0) return { path, at };
  }
  return undefined;
}
