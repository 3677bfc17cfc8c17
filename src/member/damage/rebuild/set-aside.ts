// Moves a damaged log into a numbered directory on the same volume, which the tools can read as a data directory. The
// vote file records each move first, so that the next start completes an interrupted one. A set-aside log is never
// deleted before a later rebuild has finished, and only by an operator if it has writes that the cluster has lost.
import { coversLostLog, type LogEnd } from "../../../core/raft/lost-log.ts";
import type { Disk } from "../../../ports/disk.ts";
import { MANIFEST_NAME } from "../../../storage/log/files/manifest.ts";
import { FLUSH_MARK_NAME, logDirectory, parseCopyName, parseName } from "../../../storage/log/files/paths.ts";
import { removeIfPresent } from "../../../storage/log/files/replace-file.ts";
import { witnessesIn } from "../../../storage/log/write/witnesses.ts";
import { namesIn, SET_ASIDE } from "../../directory/layout.ts";
import { advice, BeyondRepairError } from "../../membership/advice.ts";
import type { MemberOptions } from "../../options.ts";
import type { LostLog } from "./vote-file.ts";

/** An empty file in the log's directory. It shows an unfinished rebuild even if the vote file is lost. */
export const REBUILDING_NAME = "REBUILDING";
/** A file beside it, for the doctor: the fields of the member's last log line about its wait for a leader, as JSON. */
export const WAITING_NAME = "WAITING";
/** Room for the log of the last finished rebuild, and for as many attempts as one day allows. */
export const SLOTS: readonly number[] = [1, 2, 3, 4];

export type MemberDirectories = Pick<MemberOptions, "dataDirectory" | "walDirectory">;

export function setAsideDirectory(directories: MemberDirectories): string {
  return `${volumeOf(directories)}/${SET_ASIDE}`;
}

export function setAsidePath(directories: MemberDirectories, slot: number): string {
  return `${setAsideDirectory(directories)}/${slot}-damaged`;
}

function volumeOf({ dataDirectory, walDirectory }: MemberDirectories): string {
  return walDirectory || dataDirectory;
}

/** Plans to give up a log that ends at `end`. `earlier` is the log that an unfinished rebuild has given up. */
export async function planMove(
  disk: Disk,
  directories: MemberDirectories,
  end: LogEnd,
  earlier: LostLog | undefined,
): Promise<LostLog> {
  const { term, index } = earlier === undefined || coversLostLog(end, earlier) ? end : earlier;
  for (const slot of SLOTS) {
    const names = (await namesIn(disk, logDirectory(setAsidePath(directories, slot), ""))) ?? [];
    if (names.length === 0) return { term, index, slot: earlier?.slot ?? slot, movesTo: slot };
  }
  throw new BeyondRepairError(
    "this member's data is damaged again and again, so it has stopped repairing it",
    advice(`${setAsideDirectory(directories)} already has ${SLOTS.length} damaged logs`, [
      "check dmesg, smartctl and the memory of this node, and replace what has failed",
      "move the damaged logs to another disk, and start the member",
    ]),
  );
}

/** Leaves an empty log with its lock, lineage, start stamp and vote file. The caller holds the lock. */
export async function moveLog(disk: Disk, directories: MemberDirectories, slot: number): Promise<void> {
  const from = logDirectory(directories.dataDirectory, directories.walDirectory);
  const path = setAsidePath(directories, slot);
  const to = logDirectory(path, "");
  await (await disk.open(`${from}/${REBUILDING_NAME}`, "write")).close();
  await disk.makeDirectory(to);
  const volume = volumeOf(directories);
  for (const directory of [from, `${path}/member`, path, setAsideDirectory(directories), volume])
    await disk.syncDirectory(directory);
  await moveFiles(disk, from, to);
}

/** The directory in which a reassembled log is written. */
export function draftPath(directories: MemberDirectories): string {
  return `${setAsideDirectory(directories)}/reassembly`;
}

/** Moves the reassembled log into the log's directory, which has no other log. The caller holds the lock. */
export async function adoptDraft(disk: Disk, directories: MemberDirectories): Promise<void> {
  if (await disk.exists(draftPath(directories)))
    await moveFiles(
      disk,
      draftPath(directories),
      logDirectory(directories.dataDirectory, directories.walDirectory),
    );
}

export function clearDraft(disk: Disk, directories: MemberDirectories): Promise<void> {
  return removeFiles(disk, draftPath(directories));
}

async function removeFiles(disk: Disk, directory: string): Promise<void> {
  const names = (await namesIn(disk, directory)) ?? [];
  for (const name of names) await removeIfPresent(disk, `${directory}/${name}`);
  if (names.length > 0) await disk.syncDirectory(directory);
}

async function moveFiles(disk: Disk, from: string, to: string): Promise<void> {
  for (const name of await disk.list(from)) {
    if (
      (parseName(name) ?? parseCopyName(name)) !== undefined ||
      name === MANIFEST_NAME ||
      name === FLUSH_MARK_NAME ||
      witnessesIn([name]).length > 0
    )
      await disk.rename(`${from}/${name}`, `${to}/${name}`);
  }
  for (const directory of [to, from]) await disk.syncDirectory(directory);
}

/** Moves a set-aside log out of its slot, so that no later rebuild deletes it. Returns its new path. */
export async function keepLostWrites(
  disk: Disk,
  directories: MemberDirectories,
  slot: number,
): Promise<string> {
  const directory = setAsideDirectory(directories);
  let count = 1;
  while (await disk.exists(`${directory}/${count}-lost-writes`)) count++;
  const path = `${directory}/${count}-lost-writes`;
  await disk.rename(setAsidePath(directories, slot), path);
  await disk.syncDirectory(directory);
  return path;
}

/** Call when the new log is complete and durable. Deletes the set-aside logs that are obsolete. */
export async function cleanUpRebuild(
  disk: Disk,
  directories: MemberDirectories,
  isObsolete: (slot: number) => boolean,
): Promise<void> {
  for (const slot of SLOTS.filter(isObsolete))
    await removeFiles(disk, logDirectory(setAsidePath(directories, slot), ""));
  const directory = logDirectory(directories.dataDirectory, directories.walDirectory);
  for (const name of [WAITING_NAME, REBUILDING_NAME]) await removeIfPresent(disk, `${directory}/${name}`);
  await disk.syncDirectory(directory);
}
