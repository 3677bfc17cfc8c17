// Finds the newest restore point of a store, and records it with each restore.
import { Catalog } from "./catalog.ts";
import { DamageError } from "./errors.ts";
import type { Restore } from "./format/records.ts";
import { findPoint, NEWEST } from "./point.ts";
import type { Point } from "./rebuild.ts";
import type { Repository } from "./repository.ts";

/** Returns undefined if the store has no full snapshot, or if its last delta is damaged. */
export async function newestPoint(catalog: Catalog): Promise<Point | undefined> {
  if (catalog.records.bases.length === 0) return undefined;
  try {
    return await findPoint(catalog, NEWEST);
  } catch (error) {
    if (!(error instanceof DamageError)) throw error;
    return undefined;
  }
}

/** Records a restore, with the end of the store whose loss the operator has seen. */
export async function recordRestore(repository: Repository, restore: Omit<Restore, "end">): Promise<void> {
  const catalog = await Catalog.load(repository);
  const point = await newestPoint(catalog);
  await repository.writeRecord("restores", {
    ...restore,
    ...(point && { end: { timeline: point.full.timeline, revision: point.revision } }),
    number: catalog.nextNumber("restores"),
    time: Date.now(),
  });
}
