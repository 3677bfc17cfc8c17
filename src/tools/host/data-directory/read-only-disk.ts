// A read-only view of the real disk, so that a member's own recovery can read a directory that is in use, or on a
// read-only volume.

import { guardedDisk } from "../../../node/guarded/disk.ts";
import { type Disk, DiskError } from "../../../ports/disk.ts";

export function readOnlyDisk(): Disk {
  const disk = guardedDisk();
  const refuse = (path: string): Promise<never> =>
    Promise.reject(new DiskError("EROFS", path, "opened read-only"));
  return {
    ...disk,
    open: (path) => disk.open(path, "read"),
    rename: refuse,
    remove: refuse,
    makeDirectory: async (path) => void (await disk.list(path)),
    lock: async () => ({ unlock: async () => {} }),
  };
}
