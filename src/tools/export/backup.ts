// `cairn export --store`: saves a point of a backup as a snapshot of etcd, with its original revisions.
import { basename, dirname, resolve } from "node:path";
import { humanBytes } from "../../base/go/human-bytes.ts";
import type { Invocation } from "../../cli/command.ts";
import { rebuild } from "../backup/rebuild.ts";
import { createFile } from "../backup/store/directory.ts";
import { pointOf, withCatalog } from "../restore/backup-source.ts";
import { describePoint } from "../restore/describe-point.ts";
import { refuse, wishOf } from "../restore/point-flags.ts";

export function exportBackup(invocation: Invocation, file: string): Promise<void> {
  const wish = wishOf(invocation.flags);
  return withCatalog(invocation, async ({ flags, work, print }, catalog) => {
    const point = await pointOf(catalog, wish);
    const path = resolve(file);
    const compactRevision = flags.number("compact-revision");
    if (compactRevision > point.revision) refuse(`--compact-revision must not be above ${point.revision}`);
    await rebuild(catalog, { ...point, compactRevision }, work, async (rebuilt) => {
      await createFile(path, `${dirname(path)}/.${basename(path)}.${process.pid}`, rebuilt.snapshot);
      for (const line of await describePoint(catalog, point, rebuilt, wish)) print(line);
      print(`Wrote     ${path}, ${humanBytes(rebuilt.snapshot.size)}, HashKV ${rebuilt.hashKv}`);
    });
  });
}
