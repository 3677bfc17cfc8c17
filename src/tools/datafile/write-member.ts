// Writes the data directory of a new cluster's member from a database. Database, log and .snap file have
// etcd's formats, so both etcd and Cairn can start with them.
import { closeSync, fsyncSync } from "node:fs";
import { join } from "node:path";
import { latin1ToBytes, utf8FromBytes, utf8ToBytes } from "../../base/bytes.ts";
import { Exit, fail, fileCall } from "../../cli/exit.ts";
import { hexId } from "../../core/cluster/ids.ts";
import type { InitialCluster } from "../../member/membership/initial-cluster.ts";
import { createDirectories } from "../../node/guarded/files.ts";
import { amend, type Changes } from "../../storage/bbolt/amend.ts";
import type { BoltFile } from "../../storage/bbolt/reader.ts";
import type { Row } from "../../storage/bbolt/rows.ts";
import { BucketName, MetaKey } from "../../storage/etcdfile/backend.ts";
import { encodeUint64 } from "../../storage/etcdfile/backend-writer.ts";
import { FIRST_TERM, firstLog } from "../../storage/etcdfile/first-log.ts";
import { KeyCursor } from "../../storage/etcdfile/key-cursor.ts";
import { BUMPED_REVISION_MAX, encodeRevision } from "../../storage/etcdfile/key-row.ts";
import { encodeMember } from "../../storage/etcdfile/member-json.ts";
import { walName } from "../../storage/etcdfile/wal-reader.ts";
import { SEGMENT_BYTES } from "../../storage/etcdfile/wal-record.ts";
import type { ConsoleLog } from "./console-log.ts";
import { createDatabase, syncDirectory, writeAll, writeFile } from "./database.ts";

const CALLER = "tools/datafile/write-member.ts";
const DIRECTORY_MODE = 0o700;
const LOG_MODE = 0o600;
const SNAP_MODE = 0o666;
/**
 * Linux caches a write in pages as large as the write. Larger pages than this take up to ten times as long on a virtual
 * machine that returns its free memory to the host.
 */
const WRITE_BYTES = 64 << 10;

export type Target = {
  readonly walDirectory: string;
  readonly snapDirectory: string;
};

/** Exits if a bump to this revision would leave too few exact revisions. */
export function requireHeadroom(revision: number): void {
  if (revision > BUMPED_REVISION_MAX)
    fail(
      Exit.Error,
      "--bump-revision is too large: the maximum revision after a restore is 2^52. Pass a smaller one, such as 1000000000",
    );
}

/** Returns the row that raises the current revision: an empty key-value. */
function bumpRow(file: BoltFile, bump: number, log: ConsoleLog): { row: Row; revision: number } {
  const keys = new KeyCursor(file.forScan());
  let latest = 0;
  while (keys.next()) latest = keys.revision.main;
  const revision = latest + bump;
  requireHeadroom(revision);
  log("info", CALLER, "bumping latest revision", {
    "latest-revision": latest,
    "bump-amount": bump,
    "new-latest-revision": revision,
  });
  log("info", CALLER, "marking revision compacted", { revision });
  return { row: { key: encodeRevision(revision, 0), value: new Uint8Array(0) }, revision };
}

/** Returns the changes that turn the snapshot into the new member's database. */
function changesFor(file: BoltFile, cluster: InitialCluster, bump: number, log: ConsoleLog): Changes {
  const bumped = bump > 0 ? bumpRow(file, bump, log) : undefined;
  const fields = new Map<string, Uint8Array>([
    [MetaKey.ConsistentIndex, encodeUint64(cluster.members.length)],
    [MetaKey.Term, encodeUint64(FIRST_TERM)],
  ]);
  if (bumped !== undefined) fields.set(MetaKey.ScheduledCompact, encodeRevision(bumped.revision, 0));
  const meta = (rows: readonly Row[]): Row[] => [
    ...rows.filter((row) => !fields.has(utf8FromBytes(row.key))),
    ...[...fields].map(([name, value]) => ({ key: latin1ToBytes(name), value })),
  ];
  const members = (): Row[] =>
    cluster.members.map((member) => ({
      key: latin1ToBytes(hexId(member.id)),
      value: utf8ToBytes(encodeMember(member)),
    }));
  return {
    edit: new Map<string, (rows: readonly Row[]) => readonly Row[]>([
      [BucketName.Meta, meta],
      [BucketName.Members, members],
      [BucketName.MembersRemoved, () => []],
    ]),
    append: bumped === undefined ? new Map() : new Map([[BucketName.Key as string, bumped.row]]),
  };
}

function writeLog(target: Target, cluster: InitialCluster): void {
  const { wal, snap } = firstLog(cluster);
  writeFile(join(target.snapDirectory, snap.name), snap.bytes, SNAP_MODE);
  writeFile(join(target.walDirectory, walName(0, 0)), wal, LOG_MODE, SEGMENT_BYTES);
  syncDirectory(target.snapDirectory);
  syncDirectory(target.walDirectory);
}

type NewMember = Target & { readonly cluster: InitialCluster; readonly bump: number };

/** Writes the database and the log of a new cluster's member. The caller checks the database. */
export function writeMember(file: BoltFile, target: NewMember, log: ConsoleLog): void {
  const copy = beginMember(target);
  try {
    copyPages(file, copy);
    completeMember(file, copy, target, log);
  } finally {
    closeSync(copy.fd);
  }
}

/** The member's database file. Its creator closes it. */
export type NewDatabase = { readonly path: string; readonly fd: number };

/** Creates the directories and an empty database file, into which the caller copies a snapshot. */
export function beginMember(target: Target): NewDatabase {
  for (const directory of [target.snapDirectory, target.walDirectory])
    fileCall("mkdir", directory, () => createDirectories(directory, DIRECTORY_MODE));
  const path = join(target.snapDirectory, "db");
  return { path, fd: createDatabase(path) };
}

/** `onCopied` gets the number of bytes so far. */
export function copyPages(
  file: BoltFile,
  { path, fd }: NewDatabase,
  onCopied?: (bytes: number) => void,
): void {
  const { source } = file.forScan();
  for (let at = 0; at < file.size; at += WRITE_BYTES) {
    const bytes = source.read(at, Math.min(WRITE_BYTES, file.size - at));
    fileCall("write", path, () => writeAll(fd, bytes));
    onCopied?.(at + bytes.length);
  }
}

/** Turns a copy of `file` into the member's database, and writes the log. As in etcd, the other pages stay as they are. */
export function completeMember(
  file: BoltFile,
  { path, fd }: NewDatabase,
  target: NewMember,
  log: ConsoleLog,
): void {
  const { cluster, bump } = target;
  const { head, tail } = amend(file, changesFor(file, cluster, bump, log));
  fileCall("write", path, () => {
    writeAll(fd, tail, file.size);
    writeAll(fd, head, 0);
    fsyncSync(fd);
  });
  for (const member of cluster.members) {
    log("info", CALLER, "added member", {
      "cluster-id": hexId(cluster.clusterId),
      "local-member-id": "0",
      "added-peer-id": hexId(member.id),
      "added-peer-peer-urls": member.peerUrls,
      "added-peer-is-learner": false,
    });
  }
  writeLog(target, cluster);
}
