// The cgroups of a node, one in each v1 hierarchy. They are created below those of the caller, so that the caller's
// limits also hold for the node.
import { existsSync, mkdirSync, readdirSync, readFileSync, rmdirSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { until } from "../until.ts";

export function cgroupPaths(name: string): string[] {
  return readFileSync("/proc/self/cgroup", "utf8")
    .trim()
    .split("\n")
    .map((line) => {
      const [, controllers, ...path] = line.split(":");
      return join("/sys/fs/cgroup", controllers!.replace("name=", "") || "unified", path.join(":"), name);
    });
}

export function createCgroup(path: string): void {
  mkdirSync(path);
  // A new cpuset is empty, and accepts no process.
  for (const file of ["cpuset.cpus", "cpuset.mems"])
    if (existsSync(join(path, file))) writeFileSync(join(path, file), readFileSync(join(path, "..", file)));
}

function tryRemove(path: string): boolean {
  if (!existsSync(path)) return true;
  // runc freezes a container while it updates it, and a frozen process does not die.
  if (existsSync(join(path, "freezer.state"))) writeFileSync(join(path, "freezer.state"), "THAWED");
  for (const entry of readdirSync(path, { withFileTypes: true }))
    if (entry.isDirectory()) tryRemove(join(path, entry.name));
  try {
    rmdirSync(path);
    return true;
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code === "EBUSY") return false;
    throw error;
  }
}

/** Removes the cgroups and all below them, as soon as their processes have exited. */
export async function removeCgroups(paths: readonly string[]): Promise<void> {
  await until(() => paths.map(tryRemove).every(Boolean), "the exit of a node's processes", 120_000, 100);
}
