// `cairn journal import` and `cairn export --journal-url`: convert between an etcd snapshot file and a journal.
import { malformed } from "../../base/format-error.ts";
import type { Journal } from "../../ports/journal.ts";
import { checkFile } from "../../storage/bbolt/check.ts";
import { refuseNewerVersion } from "../../storage/etcdfile/import.ts";
import { KeyCursor } from "../../storage/etcdfile/key-cursor.ts";
import { openDatabase, withDatabase } from "../datafile/database.ts";
import { openPacked } from "../datafile/open-snapshot.ts";
import { storeOf } from "../host/data-directory/etcd-contents.ts";
import { readHead, withContent } from "./content.ts";
import { hasData, startGeneration } from "./generation.ts";
import { hasRightDigest, readState, requireAbsent, saveSnapshot, stateText } from "./state.ts";
import { NO_JOURNAL } from "./status.ts";
import { refuse, type Task } from "./task.ts";

const LOCK_MILLIS = 1000;

export type ImportOptions = {
  readonly path: string;
  readonly savePath: string;
  readonly replace?: boolean;
  readonly raiseRevision?: boolean;
  readonly skipHashCheck?: boolean;
};

export async function importFile(journal: Journal, options: ImportOptions, task: Task): Promise<void> {
  const { path, savePath } = options;
  const database = (await openPacked(path)) ?? (await openDatabase(path, "shared", LOCK_MILLIS));
  await withDatabase(database, async ({ source, file }) => {
    if (!options.skipHashCheck && !hasRightDigest(source))
      refuse(
        `${path} has no valid checksum at its end: use another snapshot, or --skip-hash-check for a copy of etcd's member/snap/db`,
      );
    const [problem] = checkFile(file, source);
    if (problem !== undefined) malformed(0, problem);
    const state = await readState(source, task);
    refuseNewerVersion({ path, tables: state.tables });
    // Fails for rows that no replica would load.
    storeOf(new KeyCursor(file), state.tables);
    task.print(`${path} has ${stateText(state)}.`);
    await withContent(journal, task, async (old) => {
      let raiseBecause = options.raiseRevision ? "--raise-revision is set" : undefined;
      if (old !== undefined && hasData(old)) {
        if (!options.replace)
          refuse(
            `the journal has data (${old.state ? stateText(old.state) : old.damage}): choose another --journal-schema, or add --replace`,
          );
        raiseBecause = "existing data is replaced";
      }
      await startGeneration(journal, { state, old, savePath, raiseBecause }, task);
    });
  });
}

export type ExportOptions = { readonly path: string; readonly acceptLoss?: boolean };

export async function exportFile(
  journal: Journal,
  { path, acceptLoss }: ExportOptions,
  task: Task,
): Promise<void> {
  requireAbsent(path);
  await withContent(journal, task, async (content) => {
    const { head, state, damage, isTailUnvouched } = content ?? refuse(NO_JOURNAL);
    const otherWay = "Save a stopped replica's data with cairn export --data-dir";
    if (state === undefined) refuse(`the journal cannot be read: ${damage}. ${otherWay}`);
    const loss = damage ?? (head.alarms.length > 0 ? "it has an alarm, see cairn journal status" : undefined);
    if (loss !== undefined && !acceptLoss)
      refuse(
        `the journal may be missing acknowledged writes: ${loss}. It ends at revision ${state.revision}, and cannot name later keys. ${otherWay}, or add --accept-loss`,
      );
    const newest = (await readHead(journal))?.newest;
    await saveSnapshot(state, path);
    task.print(`Snapshot saved at ${path}. It matches the journal's state: ${stateText(state)}.`);
    if (loss !== undefined) task.print(`It may be missing acknowledged writes: ${loss}.`);
    else if (newest?.index !== head.newest?.index)
      task.print(
        "The cluster accepted more writes during the export. To migrate it, stop all replicas and export again.",
      );
    if (isTailUnvouched)
      task.print(
        "It includes the last batch of writes, which may not have been acknowledged to their clients.",
      );
  });
}
