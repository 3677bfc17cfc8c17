// Manages the file that binds a data directory to a journal, and moves old directories aside. They are not deleted: a
// replica's directory can be rebuilt, but may be the only evidence of rows that the database has lost.
import { utf8FromBytes, utf8ToBytes } from "../../base/bytes.ts";
import { crc32c } from "../../base/crc32c.ts";
import { hexId } from "../../core/cluster/ids.ts";
import type { Disk } from "../../ports/disk.ts";
import type { JournalIdentity } from "../../ports/journal.ts";
import { isDiskErrorCode } from "../../storage/log/errors.ts";
import { logDirectory } from "../../storage/log/files/paths.ts";
import { readWholeFile, replaceFile } from "../../storage/log/files/replace-file.ts";
import { unlessDamaged } from "../../storage/log/files/unreadable.ts";
import { lockDirectory } from "../../storage/log/recovery/open-error.ts";
import { JOURNAL_FILE, namesIn, SET_ASIDE } from "../directory/layout.ts";

/** Version 1 has no version field. Later versions begin with "format". */
export const JOURNAL_FILE_FORMAT = 1;

export type SetAsideReason = "damaged" | "replaced";

export type JournalFile = JournalIdentity & {
  /** True if an earlier process found damage that is not detected when the log is opened. */
  readonly isDamaged?: boolean;
};

/** Returns undefined if the directory does not belong to a replica. */
export async function readJournalFile(
  disk: Disk,
  data: string,
): Promise<JournalFile | "unreadable" | undefined> {
  const path = `${data}/${JOURNAL_FILE}`;
  const bytes = await unlessDamaged(readWholeFile(disk, path));
  if (bytes === undefined) return (await disk.exists(path)) ? "unreadable" : undefined;
  const match = /^\{"clusterId":"([0-9a-f]+)","generation":(\d+),"crc":(\d+)(,"isDamaged":true)?\}\s*$/.exec(
    utf8FromBytes(bytes),
  );
  if (match === null) return "unreadable";
  const identity = { clusterId: BigInt(`0x${match[1]}`), generation: Number(match[2]) };
  if (checksumOf(identity) !== Number(match[3])) return "unreadable";
  return { ...identity, isDamaged: match[4] !== undefined };
}

/**
 * Without a checksum, a corrupt digit could look like a later generation, and the replica would stop the whole cluster.
 */
function checksumOf({ clusterId, generation }: JournalIdentity): number {
  return crc32c(utf8ToBytes(`${hexId(clusterId)} ${generation}`)) >>> 0;
}

export async function writeJournalFile(
  disk: Disk,
  data: string,
  { clusterId, generation, isDamaged }: JournalFile,
): Promise<void> {
  const crc = checksumOf({ clusterId, generation });
  const text = JSON.stringify({
    clusterId: hexId(clusterId),
    generation,
    crc,
    isDamaged: isDamaged || undefined,
  });
  const [folder, name] = JOURNAL_FILE.split("/") as [string, string];
  await disk.makeDirectory(`${data}/${folder}`);
  await replaceFile(disk, `${data}/${folder}`, name, utf8ToBytes(`${text}\n`));
  await disk.syncDirectory(data);
}

/**
 * Moves the data aside and returns the new path, which is itself a data directory. Only the newest damaged copy keeps
 * its log, so that a faulty device does not fill up. Rejects with a LogOpenError while another process uses the
 * directory.
 */
export async function setAside(disk: Disk, data: string, why: SetAsideReason): Promise<string> {
  let lock: { unlock(): Promise<void> } | undefined = await lockDirectory(disk, logDirectory(data, ""));
  try {
    const parent = `${data}/${SET_ASIDE}`;
    const earlier = (await namesIn(disk, parent)) ?? [];
    const target = `${parent}/${Math.max(0, ...earlier.map((name) => Number.parseInt(name, 10) || 0)) + 1}-${why}`;
    for (const name of earlier) {
      if (why !== "damaged" || !name.endsWith(why)) continue;
      const log = logDirectory(`${parent}/${name}`, "");
      for (const file of (await namesIn(disk, log)) ?? []) await disk.remove(`${log}/${file}`);
    }
    await disk.makeDirectory(target);
    const move = (): Promise<void> => disk.rename(`${data}/member`, `${target}/member`);
    try {
      await move();
    } catch (error) {
      if (!isDiskErrorCode(error, "EPERM")) throw error;
      // Windows does not rename a directory that contains an open file, such as our lock. For the same reason, the
      // second attempt fails if another member has taken the lock meanwhile.
      await lock.unlock();
      lock = undefined;
      await move();
    }
    for (const directory of [target, parent, data]) await disk.syncDirectory(directory);
    return target;
  } finally {
    await lock?.unlock();
  }
}
