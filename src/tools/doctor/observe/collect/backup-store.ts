// Reads the state of a store of `cairn backup`. It never writes there, and a failure becomes a gap.

import { existsSync } from "node:fs";
import { join } from "node:path";
import { errorText } from "../../../../base/error-text.ts";
import type { FlagSet } from "../../../../cli/flag-set.ts";
import { readText } from "../../../../node/read-text.ts";
import { Catalog } from "../../../backup/catalog.ts";
import { openRepository } from "../../../backup/flags.ts";
import { statusOf } from "../../../backup/status.ts";
import { BACKUP_SETTINGS, storeIn } from "../../../backup/unit.ts";
import { USUAL_PLACES } from "../../../host/copies/search.ts";
import { variablesIn } from "../../../host/settings/systemd/syntax.ts";
import type { BackupStoreView, Observation } from "../../model/observation.ts";
import { STORE_GAP } from "../../model/observation.ts";
import { ownClock } from "./own-delay.ts";

/** Reads the store of --store, or else the first store in --backup-dir or, if `isHere`, in the usual directories. */
export async function readBackupStore(
  flags: FlagSet,
  isHere: boolean,
  { node }: Pick<Observation, "node"> = {},
): Promise<Pick<Observation, "backupStore" | "gaps">> {
  const root = flags.string("root");
  const usual = isHere ? [unitStore(root), ...USUAL_PLACES].map((path) => root + path) : [];
  const url =
    flags.string("store") ||
    [...flags.strings("backup-dir"), ...usual]
      // A place that the search has skipped may be a dead mount.
      .filter((path) => !node?.unsearched?.some((skipped) => `${path}/`.startsWith(`${skipped.path}/`)))
      .find((path) => existsSync(join(path, "timelines")));
  if (url === undefined) return { gaps: [] };
  try {
    const repository = await openRepository(url, flags);
    const read = Catalog.existing(repository).then(viewOf);
    const timely = ownClock.within(flags.durationMillis("timeout"), "no answer within --timeout", read);
    return { backupStore: await timely.finally(() => repository.store.close()), gaps: [] };
  } catch (error) {
    const advice = "give --store and the other flags with which cairn backup status reads it";
    return {
      gaps: [{ what: STORE_GAP, why: errorText(error), advice, isNeeded: flags.string("store") !== "" }],
    };
  }
}

/** Where deploy/cairn-backup.service keeps its store on this machine. */
export function unitStore(root: string): string {
  return storeIn(variablesIn(readText(root + BACKUP_SETTINGS)));
}

async function viewOf(catalog: Catalog): Promise<BackupStoreView> {
  const { newest, pins, alarms } = await statusOf(catalog);
  const { store, flags } = catalog.repository;
  return { url: store.url, flags, newest, pins, alarms };
}
