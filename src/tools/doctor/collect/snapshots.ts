// Finds backups on this machine: files of `etcdctl snapshot save`, k3s and RKE2 in the usual directories.
import { createHash } from "node:crypto";
import { closeSync, readdirSync, readSync, statSync } from "node:fs";
import { dirname, join } from "node:path";
import * as guarded from "../../../node/guarded/files.ts";
import { unlessRefused } from "../../../node/host/unless-refused.ts";
import { BoltFile } from "../../../storage/bbolt/reader.ts";
import { KeyCursor } from "../../../storage/etcdfile/key-cursor.ts";
import { RESCUE_DIRECTORY } from "../advice/member-commands.ts";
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
const PAGE_BYTES = 512;
const HASH_BYTES = 32;
const CHUNK_BYTES = 1 << 20;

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
  return newestFirst.map(({ path, stat }, at) => {
    const intact = unlessRefused(() => isIntact(path, stat.size, at === 0));
    return {
      path,
      modified: stat.mtime.toISOString(),
      bytes: stat.size,
      sameDevice: stat.dev === device,
      ...(intact === undefined ? {} : { intact }),
      ...(intact === true ? revisionOf(path, stat.size) : {}),
    };
  });
}

function snapshotFiles(directory: string): string[] {
  return (unlessRefused(() => readdirSync(directory)) ?? [])
    .filter((name) => /\.(db|snapshot|snap)(\.part)?$|^etcd-snapshot-/.test(name))
    .map((name) => join(directory, name));
}

/** A snapshot consists of a database in whole pages and its SHA-256. Undefined if the file was not read. */
function isIntact(path: string, bytes: number, isNewest: boolean): boolean | undefined {
  if (path.endsWith(".part") || bytes % PAGE_BYTES !== HASH_BYTES) return false;
  if (!isNewest || bytes > HASHED_BYTES_MAX) return undefined;
  const file = guarded.openSync(path, "r");
  try {
    const hash = createHash("sha256");
    const chunk = Buffer.alloc(CHUNK_BYTES);
    const end = bytes - HASH_BYTES;
    for (let at = 0; at < end; ) {
      const read = readSync(file, chunk, 0, Math.min(CHUNK_BYTES, end - at), at);
      if (read === 0) return false;
      hash.update(chunk.subarray(0, read));
      at += read;
    }
    const trailer = Buffer.alloc(HASH_BYTES);
    readSync(file, trailer, 0, HASH_BYTES, end);
    return hash.digest().equals(trailer);
  } finally {
    closeSync(file);
  }
}

/** Lets the planner compare a backup with a member that was behind. */
function revisionOf(path: string, size: number): { revision?: number } {
  let file: number | undefined;
  try {
    file = guarded.openSync(path, "r");
    const read = (offset: number, length: number): Uint8Array => {
      const bytes = Buffer.alloc(length);
      return bytes.subarray(0, readSync(file!, bytes, 0, length, offset));
    };
    const rows = new KeyCursor(new BoltFile({ size: size - HASH_BYTES, read }));
    let revision = 1;
    while (rows.next()) revision = rows.revision.main;
    return { revision };
  } catch {
    return {};
  } finally {
    if (file !== undefined) closeSync(file);
  }
}
