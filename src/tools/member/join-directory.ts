// Prepares a data directory so that its next start joins a cluster under a new id, whatever the member's
// --initial-cluster flags say. Cairn follows a marker file, and etcd an empty log. Both are written, so the command
// need not know which server will start. The old data is renamed, never deleted.
import { hexId } from "../../core/cluster/ids.ts";
import { namesIn } from "../../member/directory/layout.ts";
import { type JoinMarker, writeJoinMarker } from "../../member/membership/join-marker.ts";
import type { Disk } from "../../ports/disk.ts";
import { WalEncoder } from "../../storage/etcdfile/wal-encoder.ts";
import { walName } from "../../storage/etcdfile/wal-reader.ts";
import { isDiskErrorCode } from "../../storage/log/errors.ts";
import { LOCK_NAME, logDirectory } from "../../storage/log/files/paths.ts";
import { replaceFile } from "../../storage/log/files/replace-file.ts";
import { type Print, Refusal } from "../host/procedure/plan.ts";

/**
 * Can be repeated after a crash at any point. Until it has finished, Cairn refuses to start on the directory. Returns the
 * new places of the old data.
 */
export async function prepareDirectory(
  disk: Disk,
  dataDirectory: string,
  marker: Omit<JoinMarker, "step">,
  report: Print,
): Promise<string[]> {
  const { clusterId, newId, walDirectory } = marker;
  await disk.makeDirectory(dataDirectory);
  const lock = await lockStopped(disk, logDirectory(dataDirectory, walDirectory));
  try {
    await writeJoinMarker(disk, dataDirectory, { ...marker, step: "begun" });
    const moved = await moveAway(disk, dataDirectory, marker, report);
    const wal = new WalEncoder({ nodeId: newId, clusterId });
    wal.snapshot({ index: 0, term: 0, confState: undefined });
    const directory = walDirectory || `${dataDirectory}/member/wal`;
    for (const each of [`${dataDirectory}/member`, directory]) await disk.makeDirectory(each);
    await replaceFile(disk, directory, walName(0, 0), wal.bytes());
    await writeJoinMarker(disk, dataDirectory, { ...marker, step: "ready" });
    return moved;
  } finally {
    await lock?.unlock();
  }
}

async function moveAway(
  disk: Disk,
  dataDirectory: string,
  { oldId, walDirectory }: Omit<JoinMarker, "step">,
  report: Print,
): Promise<string[]> {
  const moved: string[] = [];
  const suffix = `healed-${hexId(oldId)}`;
  const places = [[dataDirectory, "member"], ...(walDirectory === "" ? [] : [[walDirectory, "cairn"]])];
  for (const [parent, name] of places) {
    const from = `${parent}/${name}`;
    if (!(await disk.exists(from))) continue;
    const to = await freeName(disk, `${from}.${suffix}`);
    await disk.rename(from, to);
    await disk.syncDirectory(parent!);
    report(`Moved the old data to ${to}.`);
    moved.push(to);
  }
  // Move the files individually, because a --wal-dir is often a mount point.
  const names = walDirectory === "" ? [] : ((await namesIn(disk, walDirectory)) ?? []);
  const segments = names.filter((name) => name.endsWith(".wal"));
  if (segments.length === 0) return moved;
  const to = await freeName(disk, `${walDirectory}/wal.${suffix}`);
  await disk.makeDirectory(to);
  for (const name of segments) await disk.rename(`${walDirectory}/${name}`, `${to}/${name}`);
  for (const directory of [to, walDirectory]) await disk.syncDirectory(directory);
  report(`Moved etcd's old log to ${to}.`);
  return [...moved, to];
}

async function freeName(disk: Disk, name: string): Promise<string> {
  for (let n = 1; ; n++) {
    const tried = n === 1 ? name : `${name}.${n}`;
    if (!(await disk.exists(tried))) return tried;
  }
}

/** Returns undefined if there is no log. */
async function lockStopped(disk: Disk, log: string): Promise<{ unlock(): Promise<void> } | undefined> {
  if (!(await disk.exists(log))) return undefined;
  try {
    return await disk.lock(`${log}/${LOCK_NAME}`);
  } catch (error) {
    if (!isDiskErrorCode(error, "EAGAIN")) throw error;
    throw new Refusal(`${log} is in use: stop this member first`);
  }
}
