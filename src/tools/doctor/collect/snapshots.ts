// Finds backups on this machine: files of `etcdctl snapshot save`, k3s and RKE2 in the usual directories.
import { closeSync, readdirSync, statSync } from "node:fs";
import { dirname, join } from "node:path";
import { isRescueFile, RESCUE_DIRECTORY } from "../../../base/rescue-file.ts";
import * as guarded from "../../../node/guarded/files.ts";
import { unlessRefused } from "../../../node/host/unless-refused.ts";
import { BoltFile } from "../../../storage/bbolt/reader.ts";
import { FileSource } from "../../../storage/etcdfile/file-source.ts";
import { lastRowRevision } from "../../../storage/etcdfile/key-cursor.ts";
import { readOnlyFile } from "../../datafile/database.ts";
import { checksumsOf, hasChecksum } from "../../datafile/verify-snapshot.ts";
import type { NodeView } from "../observation.ts";

export const USUAL_PLACES: readonly string[] = [
  "/backup",
  "/backups",
  "/etcd-backup",
  "/opt/etcd-backup",
  "/opt/backup",
  RESCUE_DIRECTORY,
  "/var/backups/etcd",
  "/var/lib/etcd-backup",
  "/var/lib/rancher/k3s/server/db/snapshots",
  "/var/lib/rancher/rke2/server/db/snapshots",
];

const FILES_MAX = 50;
/** Larger files are only checked by their length, because reading them would load the observed disk. */
const HASHED_BYTES_MAX = 256 << 20;

/** `root` is the directory in which the machine's file system is mounted; "" = this one. */
export function findSnapshots(
  directories: readonly string[],
  dataDirectory: string,
  root: string,
): NonNullable<NodeView["snapshots"]> {
  const device = unlessRefused(() => statSync(dataDirectory))?.dev;
  const usual = USUAL_PLACES.map((path) => root + path);
  const places = [...directories, ...usual, join(dirname(dataDirectory), "etcd-backup")];
  const paths = new Set(places.flatMap(snapshotFiles));
  const newestFirst = [...paths]
    .flatMap((path) => {
      const stat = unlessRefused(() => statSync(path));
      return stat?.isFile() === true ? [{ path, stat }] : [];
    })
    .sort((a, b) => b.stat.mtimeMs - a.stat.mtimeMs)
    .slice(0, FILES_MAX);
  return newestFirst.map(({ path, stat }, at) => ({
    path,
    modified: stat.mtime.toISOString(),
    bytes: stat.size,
    sameDevice: stat.dev === device,
    ...unlessRefused(() => examine(path, stat.size, at === 0 || isRescueFile(path))),
  }));
}

function snapshotFiles(directory: string): string[] {
  return (unlessRefused(() => readdirSync(directory)) ?? [])
    .filter((name) => /\.(db|snapshot|snap)(\.part)?$|^etcd-snapshot-/.test(name))
    .map((name) => join(directory, name));
}

/** The revision lets the planner compare a backup with the others, and with a member that was behind. */
function examine(path: string, size: number, isHashed: boolean): { intact?: boolean; revision?: number } {
  if (path.endsWith(".part") || !hasChecksum(size)) return { intact: false };
  const file = guarded.openSync(path, "r");
  try {
    const sums = isHashed && size <= HASHED_BYTES_MAX ? checksumsOf(file, size) : undefined;
    return { ...(sums && { intact: sums.actual.equals(sums.expected) }), ...revisionOf(path, file) };
  } finally {
    closeSync(file);
  }
}

function revisionOf(path: string, file: number): { revision?: number } {
  try {
    return { revision: lastRowRevision(new BoltFile(new FileSource(readOnlyFile(path, file)))) };
  } catch {
    return {};
  }
}
