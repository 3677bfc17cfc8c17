// A point in a backup as the source of a restore. Damage to the backup after that point must not stop the restore.
import { resolve } from "node:path";
import type { Invocation } from "../../cli/command.ts";
import { Catalog } from "../backup/catalog.ts";
import { backupCopy } from "../backup/copy.ts";
import { BackupError, DamageError, isExpected } from "../backup/errors.ts";
import { type Task, withRepository } from "../backup/flags.ts";
import { timeText } from "../backup/format/records.ts";
import { recordRestore } from "../backup/newest-point.ts";
import { refuseIfPinned } from "../backup/pins.ts";
import { findPoint, highestRevision, type Wish } from "../backup/point.ts";
import { type Point, rebuild } from "../backup/rebuild.ts";
import { databaseCopy } from "../host/copies/snapshot.ts";
import { type CopySource, readAndCompare } from "../host/copies/sources.ts";
import { describePoint, lastStored, laterChanges } from "./describe-point.ts";
import type { Source } from "./source.ts";

/** Opens the store of --store, and turns damage into advice on the points that avoid it. */
export async function withCatalog(
  invocation: Invocation,
  use: (task: Task, catalog: Catalog) => Promise<void>,
): Promise<void> {
  await withRepository(async (task) => {
    const catalog = await Catalog.existing(task.repository);
    for (const line of catalog.damage) task.print(`Warning: ${line}, and is skipped.`);
    await use(task, catalog).catch(adviseAround);
  })(invocation);
}

function adviseAround(error: unknown): never {
  if (!(error instanceof DamageError)) throw error;
  const first = /^log\/\d+\/(\d+)/.exec(error.message)?.[1];
  const way = first === undefined ? "an older --full-snapshot" : `--revision ${Number(first) - 1}`;
  throw new BackupError(
    `${error.message}. Nothing was changed. Try ${way}; cairn backup verify lists all damage`,
  );
}

export function pointOf(catalog: Catalog, wish: Wish): Promise<Point> {
  if (wish.timeline + wish.full + wish.revision + wish.time === 0) refuseIfPinned(catalog);
  return findPoint(catalog, wish);
}

export function backupSource(invocation: Invocation, wish: Wish): Source {
  const store = invocation.flags.string("store");
  return {
    name: `the backup in ${store}`,
    id: `store ${store.includes("://") ? store : resolve(store)} ${JSON.stringify(wish)}`,
    open: (use) =>
      withCatalog(invocation, async (task, catalog) => {
        const point = await pointOf(catalog, wish);
        const { full } = point;
        const id = catalog.records.timelines.find(({ number }) => number === full.timeline)?.clusterId;
        const clusterId = id === undefined ? undefined : BigInt(`0x${id}`);
        await rebuild(catalog, { ...point, compactRevision: 0 }, task.work, async (rebuilt) => {
          for (const line of await describePoint(catalog, point, rebuilt, wish)) task.print(line);
          for (const line of await laterChanges(catalog, point)) task.print(line);
          const newest = catalog.records.bases.at(-1)!;
          if (newest !== full && newest.authState !== rebuilt.authState)
            task.print(
              `Warning: users, passwords or roles changed after ${timeText(full.time)}. Make these changes again.`,
            );
          const bytes = rebuilt.snapshot;
          await use({
            bytes,
            clusterId,
            highest: Math.max(
              highestRevision(catalog),
              await lastStored(catalog, catalog.records.bases.at(-1)!.timeline),
            ),
            loss: await lossOf(
              task,
              catalog,
              point,
              databaseCopy(bytes, { name: "the restored point", clusterId }),
            ),
            onRestored: (restored) => noteRestore(task, restored),
          });
        });
      }),
  };
}

/** Compares the end of the backup with the point, unless they are the same. */
async function lossOf(
  { work }: Task,
  catalog: Catalog,
  point: Point,
  restored: CopySource,
): Promise<string | undefined> {
  const full = catalog.records.bases.at(-1)!;
  const revision = await lastStored(catalog, full.timeline);
  if (full.timeline === point.full.timeline && revision <= point.revision) return undefined;
  const { isContained, text } = await readAndCompare(backupCopy(catalog, { full, revision }, work), restored);
  return isContained ? undefined : text;
}

/** Keeps the backup from taking the restore for an accident. A restore needs only read access, so this may fail. */
async function noteRestore(
  { repository, print }: Task,
  restore: { clusterId: string; revision: number },
): Promise<void> {
  try {
    await recordRestore(repository, restore);
  } catch (error) {
    if (!isExpected(error)) throw error;
    print(
      `Warning: this restore could not be recorded in the store (${error.message}). If cairn backup run then refuses to continue, it says how to go on.`,
    );
  }
}
