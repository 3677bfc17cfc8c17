// Refuses a data directory of which a part is missing or half replaced: a member would start on it empty or
// with old data (decision 153). It changes nothing.
import type { Disk } from "../ports/disk.ts";
import { EtcdDataError } from "../storage/etcdfile/import.ts";
import { parseWalName } from "../storage/etcdfile/wal-reader.ts";
import { logDirectory, parseName } from "../storage/log/files/paths.ts";
import { asOpenError } from "../storage/log/recovery/open-error.ts";
import {
  DATABASE,
  FROZEN_DATABASE,
  IMPORT_SUFFIX,
  isMarked,
  lastLogDirectory,
  MARKER,
  namesIn,
  RESTORE_FENCE,
  RESTORE_UNFINISHED,
} from "./layout.ts";
import { ticketPath } from "./upkeep/heal-ticket.ts";

/** `wal` is empty without --wal-dir. Throws an EtcdDataError or a LogOpenError. */
export async function refuseIncomplete(disk: Disk, data: string, wal: string): Promise<void> {
  try {
    const problem = (await unfinishedRestore(disk, data, wal)) ?? (await missingPart(disk, data, wal));
    if (problem !== undefined) throw new EtcdDataError("incomplete", data, `${problem}. Nothing was changed`);
  } catch (error) {
    throw asOpenError(error, data);
  }
}

function folders(data: string, wal: string): string {
  return wal === "" ? `${data}/member` : `${data}/member and ${wal}`;
}

async function unfinishedRestore(disk: Disk, data: string, wal: string): Promise<string | undefined> {
  for (const name of ["member.restoring", RESTORE_FENCE])
    if (await disk.exists(`${data}/${name}`))
      return `a restore into ${data} has not finished (${data}/${name} exists): run the same cairn restore again`;
  if ((await isMarked(disk, data)) && (await disk.exists(`${data}/${RESTORE_UNFINISHED}`)))
    return `a restore into ${data} has not finished: move ${folders(data, wal)} away, and run etcdutl snapshot restore again`;
  return undefined;
}

async function missingPart(disk: Disk, data: string, wal: string): Promise<string | undefined> {
  const log = logDirectory(data, wal);
  const names = (await namesIn(disk, log)) ?? [];
  if (names.length > 0) {
    if (!names.some((name) => parseName(name) !== undefined) || (await disk.exists(`${data}/member`)))
      return undefined;
    return (
      `${data}/member is missing, but ${log} holds a member's data. To continue with that data, correct --data-dir ` +
      `or create the directory ${data}/member. To start without it, move ${wal} away too`
    );
  }
  const hasDatabase = await disk.exists(`${data}/${DATABASE}`);
  if (hasDatabase && (await disk.exists(`${log}${IMPORT_SUFFIX}`))) return undefined;
  const ifLost = `If it is lost: in a cluster, run cairn heal; otherwise move ${folders(data, wal)} away and restore a snapshot`;
  const inside = logDirectory(data, "");
  if (inside !== log && (await disk.exists(inside)))
    return `this member's data is in ${inside}, not in ${log}: start without --wal-dir, or move that directory there`;
  // The marker is made after the log's first file.
  if (await isMarked(disk, data)) {
    const last = (await lastLogDirectory(disk, data)) ?? log;
    const older = hasDatabase
      ? `. To start from ${data}/${DATABASE}, which may be older, remove ${data}/${MARKER}`
      : "";
    return (
      `${log} is missing or empty. All data of this member was in ${last}: mount its disk, and give the same --wal-dir ` +
      `as before, if any. ${ifLost}${older}`
    );
  }
  const etcdLog = wal === "" ? `${data}/member/wal` : wal;
  const hasLog = ((await namesIn(disk, etcdLog)) ?? []).some((name) => parseWalName(name) !== undefined);
  if (hasDatabase && !hasLog)
    return `${etcdLog} holds no log (*.wal), as after an interrupted restore. If it is kept elsewhere, name it with --wal-dir. ${ifLost}`;
  // A healed member gets its data from the others.
  if (hasDatabase || (await disk.exists(ticketPath(data)))) return undefined;
  if (hasLog || (await disk.exists(`${data}/${FROZEN_DATABASE}`)))
    return `a member has run here, but neither ${data}/${DATABASE} nor ${log} exists: check --data-dir and --wal-dir, or put the data back. ${ifLost}`;
  return undefined;
}
