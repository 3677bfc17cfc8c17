// Copies a simulated disk as cp, tar and rsync copy a directory: it lists all names first, and then reads one file after
// the other, each from its start. The member works between any two reads.
import type { SimDisk } from "../../disk.ts";
import type { SeededRandom } from "../../random.ts";
import type { Files } from "./faults.ts";

export const PROGRAMS = ["cp", "tar", "a slow rsync"] as const;
export type Program = (typeof PROGRAMS)[number];

/** Reads are scaled down like the simulation's segments. `pauses` is the number of reads to one at which the member works. */
const MANNERS = {
  cp: { isSorted: false, readBytes: 16 << 10, pauses: 12 },
  tar: { isSorted: false, readBytes: 10 << 10, pauses: 12 },
  "a slow rsync": { isSorted: true, readBytes: 8 << 10, pauses: 4 },
} as const;

export type Copier = {
  readonly program: Program;
  readonly random: SeededRandom;
  readonly work: () => Promise<void>;
  readonly onOpened?: (path: string) => void;
};

/** Adds the files to `folder`. Returns the paths that were gone when their turn came. */
export async function copyFiles(disk: SimDisk, folder: Files, copier: Copier): Promise<string[]> {
  const { program, random, work, onOpened } = copier;
  const { isSorted, readBytes, pauses } = MANNERS[program];
  const listed = [...disk.inodes.keys()]
    .sort()
    .map((path) => ({ path, rank: isSorted ? 0 : random.fraction() }));
  const vanished: string[] = [];
  for (const { path } of listed.sort((a, b) => a.rank - b.rank)) {
    if (random.once(pauses)) await work();
    const inode = disk.inodes.get(path);
    if (inode === undefined) {
      vanished.push(path);
      continue;
    }
    onOpened?.(path);
    const bytes = new Uint8Array(inode.size);
    let at = 0;
    for (;;) {
      const end = Math.min(at + readBytes, inode.size, bytes.length);
      if (end <= at) break;
      bytes.set(inode.data.subarray(at, end), at);
      at = end;
      if (at < bytes.length && random.once(pauses)) await work();
    }
    // A seal shortens a segment. Only cp ends its copy there; the others fill it with zeros.
    folder.set(path, program === "cp" ? bytes.slice(0, at) : bytes);
  }
  return vanished;
}
