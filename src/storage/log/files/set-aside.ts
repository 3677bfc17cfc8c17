// Keeps the newest damaged files beside the log, for inspection. The log never reads them again.
import type { Disk } from "../../../ports/disk.ts";
import { removeIfPresent, unlessMissing } from "./replace-file.ts";

export const DAMAGED_SUFFIX = ".damaged";
/** With this, 0.3.0 marked the files beyond the end of a copy. They may have its member's newest writes, so they are never pruned. */
export const LATER_SUFFIX = ".later";
/** A segment or run has about 64 MiB at most. */
const DAMAGED_FILES_MAX = 4;

/** Renames a file that no manifest lists any more. Of earlier ones, those with the lowest numbers are deleted. */
export async function setFileAside(disk: Disk, path: string): Promise<void> {
  const directory = path.slice(0, path.lastIndexOf("/"));
  const earlier = (await disk.list(directory)).filter((name) => name.endsWith(DAMAGED_SUFFIX));
  for (const name of earlier.slice(0, 1 - DAMAGED_FILES_MAX))
    await removeIfPresent(disk, `${directory}/${name}`);
  await unlessMissing(disk.rename(path, `${path}${DAMAGED_SUFFIX}`));
}
