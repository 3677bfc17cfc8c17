// Repeats some work on a simulated disk with a power loss at each of its steps in turn, and finally right after its end.
import assert from "node:assert/strict";
import type { SimDisk } from "../../sim/disk.ts";
import { newDisk, seed } from "./snapshots.ts";

export type PowerLossTrial = {
  /** How often each step is tried. What survives a power loss is random. */
  readonly rounds: number;
  prepare(disk: SimDisk): Promise<void>;
  work(disk: SimDisk): Promise<unknown>;
  /** Runs after the restart. `hasEnded` is true if the work had resolved. */
  check(disk: SimDisk, hasEnded: boolean): Promise<void>;
};

export async function losePowerAtEachStep({ rounds, prepare, work, check }: PowerLossTrial): Promise<void> {
  let diskSeed = seed;
  for (let round = 0; round < rounds; round++)
    for (let step = 0, hasEnded = false; !hasEnded; step++) {
      const disk = newDisk(Number.POSITIVE_INFINITY, diskSeed++);
      await prepare(disk);
      let left = step;
      disk.fault = (kind) => (kind !== "read" && kind !== "open" && left-- === 0 ? "crash" : undefined);
      await work(disk).catch((error: unknown) => assert.ok(disk.crashed, error as Error));
      hasEnded = !disk.crashed;
      assert.ok(step > 0 || !hasEnded, "the work writes to the disk");
      disk.fault = undefined;
      disk.crash();
      disk.restart();
      await check(disk, hasEnded);
    }
}
