// A small file system that a case can fill or remount. It needs root, and must never stay mounted.
import { spawnSync } from "node:child_process";
import { mkdirSync } from "node:fs";
import { join } from "node:path";
import { keepLogsOf } from "./failure-logs.ts";
import { makeRunDir, removeRunDir } from "./paths.ts";
import { mustRun } from "./process/command.ts";

/** The volume is mounted in a new directory, which is created in `parent` if that is given. */
export async function withVolume(
  mebibytes: number,
  body: (volume: string) => Promise<void>,
  parent?: string,
): Promise<void> {
  const dir = parent === undefined ? makeRunDir("small-volume") : join(parent, "small-volume");
  const volume = join(dir, "volume");
  mkdirSync(volume, { recursive: true });
  await mustRun(["mount", "-t", "tmpfs", "-o", `size=${mebibytes}m`, "tmpfs", volume]);
  // Unmounts the volume even if the suite is interrupted. Processes that use the volume are killed after this handler
  // runs.
  const detach = (): void => void spawnSync("umount", ["--lazy", volume]);
  process.prependListener("exit", detach);
  try {
    await body(volume);
  } finally {
    process.off("exit", detach);
    keepLogsOf(dir);
    detach();
    removeRunDir(dir);
  }
}
