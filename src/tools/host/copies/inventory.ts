// Finds where a member's data could come from on this machine: snapshot files and copies of its directory, in and below the
// usual places and beside it, and what repairs have set aside. Each has its owner, its time and its
// history. It must never return the directory of another member.
import { closeSync, existsSync, lstatSync, readdirSync, realpathSync, statSync } from "node:fs";
import { basename, dirname, join } from "node:path";
import { revision } from "../../../base/brand.ts";
import { EMPTY } from "../../../base/bytes.ts";
import { crc32c } from "../../../base/crc32c.ts";
import { FormatError } from "../../../base/format-error.ts";
import { isRescueFile, RESCUE_DIRECTORY } from "../../../base/rescue-file.ts";
import { hexId } from "../../../core/cluster/ids.ts";
import type { Slot } from "../../../core/mvcc/contract.ts";
import { newSlotList } from "../../../core/mvcc/slot-list.ts";
import * as guarded from "../../../node/guarded/files.ts";
import { unlessRefused } from "../../../node/host/unless-refused.ts";
import { checksumsOf, hasChecksum, readOnlyFile } from "../../../node/snapshot-file.ts";
import { BoltFile } from "../../../storage/bbolt/reader.ts";
import { readTables } from "../../../storage/etcdfile/backend.ts";
import { FileSource } from "../../../storage/etcdfile/file-source.ts";
import { KeyCursor, lastRowRevision } from "../../../storage/etcdfile/key-cursor.ts";
import { sharesUrl } from "../cluster/peer.ts";
import type { Contents, MemberDirectories } from "../data-directory/facts.ts";
import { inspectDirectory } from "../data-directory/inspect.ts";
import { withDataDirectory } from "../data-directory/member-folder.ts";
import { oldCopiesOf } from "../data-directory/old-copies.ts";
import type { ReadKeys } from "../data-directory/replay.ts";
import { MachineFiles } from "../settings/machine-files.ts";
import { type Known, whyUntrustedSource } from "../settings/trust.ts";
import { type Candidate, type History, newestFirst } from "./choice.ts";

export type SnapshotFile = Candidate & { readonly bytes: number; readonly sameDevice: boolean };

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

const FILES_MAX = 200;
/** A place may be a shared volume of any size, so only this many folders of each are listed, down to this depth. */
const FOLDERS_MAX = 200;
const DEPTH_MAX = 3;
const SNAPSHOT_NAME = /\.(db|snapshot|snap)(\.part)?$|^etcd-snapshot-/;
const PACKED_NAME = /\.(gz|tgz|bz2|xz|zst|zip|tar)$/;
/** Each takes as long to read as the member's own directory. */
const DIRECTORIES_READ_MAX = 3;
const OLDEST_ROWS_MAX = 8;
const MEMBER_PARTS = ["snap", "wal", "cairn"];
/** Larger files are only checked by their length, because reading them would load the observed disk. */
const HASHED_BYTES_MAX = 256 << 20;

/** All that a command can find for its local member. */
export async function inventoryOf(
  local: Known & { readonly settings: Known; readonly peerUrls: readonly string[] },
): Promise<Candidate[]> {
  const member = { ...local.settings, ...local };
  return [...findSnapshots([], member, ""), ...(await findDirectories(member, local.peerUrls))];
}

/** Newest first. `root` is the directory in which the machine's file system is mounted; "" = this one. */
export function findSnapshots(directories: readonly string[], member: Known, root: string): SnapshotFile[] {
  const device = unlessRefused(() => statSync(member.dataDirectory))?.dev;
  const places = placesOf(member, directories, root);
  const paths = places
    .flatMap(pathsBelow)
    .filter((path) => SNAPSHOT_NAME.test(basename(path)) || PACKED_NAME.test(path));
  const files = [...new Set(paths)].flatMap((path) => {
    const stat = unlessRefused(() => statSync(path));
    if (!stat?.isFile()) return [];
    // Other programs keep their databases and archives in these places too.
    const isPlain = SNAPSHOT_NAME.test(basename(path).replace(PACKED_NAME, ""));
    const isExpected = isPlain && (hasChecksum(stat.size) || places.includes(join(path, "..")));
    if (!isExpected && !/etcd/i.test(path.slice(root.length))) return [];
    return { ...candidateAt(path, [path], member, root), bytes: stat.size, sameDevice: stat.dev === device };
  });
  return files
    .sort(trustedFirst)
    .slice(0, FILES_MAX)
    .map((one, at) => ({ ...one, ...unlessRefused(() => examine(one, at === 0 || isRescueFile(one.path))) }))
    .sort(newestFirst);
}

/** The unused copies of the member with these peer URLs: inside its data directory, beside it, and among the backups. */
export async function findDirectories(
  member: Known,
  peerUrls: readonly string[],
  directories: readonly string[] = [],
): Promise<Candidate[]> {
  const { setAside = [], linked = [] } = unlessRefused(() => oldCopiesOf(member)) ?? {};
  const repaired = [...setAside, ...linked];
  const own = join(member.dataDirectory, "member");
  const inside = pathsIn(member.dataDirectory).filter((path) => isCopyOf(own, path));
  const folders = [...inside, ...placesOf(member, directories, "").flatMap(pathsBelow)]
    .filter((path) => hasMemberParts(path) && realOf(path) !== realOf(own))
    .map((path) => (basename(path) === "member" ? dirname(path) : path));
  const all = [...new Map([...folders, ...repaired].map((path) => [realOf(path), path])).values()]
    .map((path) => ({ ...directoryAt(path, member), ...(repaired.includes(path) && { isSetAside: true }) }))
    .sort((a, b) => Number(a.isSetAside === true) - Number(b.isSetAside === true) || trustedFirst(a, b));
  const found: Candidate[] = [];
  let reads = 0;
  for (const one of all.slice(0, FILES_MAX)) {
    const isRead = one.distrust === undefined && reads++ < DIRECTORIES_READ_MAX;
    const read = isRead ? await readCopy(one.path, member.walDirectory).catch(() => undefined) : undefined;
    if (read === undefined) {
      found.push(one);
      continue;
    }
    const { facts, history } = read;
    const { walDirectory, condition, use } = facts;
    const urls = facts.members?.find(({ id }) => id === facts.memberId)?.peerUrls;
    if (use.state === "in-use" || (urls !== undefined && !sharesUrl(urls, peerUrls))) continue;
    const intact = condition === "whole" && use.state === "free" && urls !== undefined;
    found.push({ ...one, ...history, intact, ...(walDirectory && { walDirectory }) });
  }
  return found;
}

/** A data directory that was moved has left its log in the member's --wal-dir. */
function readCopy(path: string, walDirectory: string) {
  return withDataDirectory(path, async (dataDirectory) => {
    const alone = await readHistory({ dataDirectory, walDirectory: "" });
    if (!alone.facts.isLogMissing || walDirectory === "") return alone;
    const joined = await readHistory({ dataDirectory, walDirectory });
    return joined.facts.condition === "whole" && joined.facts.use.state === "free" ? joined : alone;
  });
}

export async function readHistory(directories: MemberDirectories) {
  let oldestRows: History["oldestRows"];
  const facts = await inspectDirectory(directories, (keys) => {
    oldestRows = oldestRowsOf(keys);
  });
  return { facts, history: { ...historyOf(facts), oldestRows } };
}

function oldestRowsOf({ store, values }: ReadKeys): History["oldestRows"] {
  if (values === undefined) return undefined;
  const [rows, checksums] = [newSlotList(), {} as Record<string, number>];
  store.revisionsSince(revision(0), OLDEST_ROWS_MAX, rows);
  for (let at = 0; at < Math.min(rows.length, OLDEST_ROWS_MAX); at++) {
    const slot = rows.slots[at] as Slot;
    const length = store.valueLengthOf(slot);
    const value = length === 0 ? EMPTY : values.readValue(store.fileOf(slot), store.offsetOf(slot), length);
    checksums[`${store.mainOf(slot)}.${store.subOf(slot)}`] = rowChecksum(store.keyOf(slot), value);
  }
  return checksums;
}

function rowChecksum(key: Uint8Array, value: Uint8Array): number {
  return crc32c(value, crc32c(key));
}

function placesOf(member: Known, directories: readonly string[], root: string): string[] {
  const usual = [
    ...USUAL_PLACES.map((path) => root + path),
    join(dirname(member.dataDirectory), "etcd-backup"),
  ];
  return [...new Set([...directories, ...usual, ...pathsBeside(member)].map((path) => join(path, ".")))];
}

/** The last names come first, because folders are often named by date. It enters no link, member or store of backups. */
function pathsBelow(place: string): string[] {
  if (hasMemberParts(place)) return [place];
  const [folders, paths] = [[{ folder: place, depth: 1 }], [] as string[]];
  for (const { folder, depth } of folders)
    for (const path of pathsIn(folder).sort().reverse()) {
      paths.push(path);
      if (depth === DEPTH_MAX || folders.length === FOLDERS_MAX) continue;
      if (!unlessRefused(() => lstatSync(path))?.isDirectory() || hasMemberParts(path)) continue;
      if (!existsSync(join(folder, "timelines"))) folders.push({ folder: path, depth: depth + 1 });
    }
  return paths;
}

function pathsBeside({ dataDirectory }: Known): string[] {
  const places = [dataDirectory, realOf(dataDirectory)];
  const paths = places.flatMap((own) => pathsIn(dirname(own)).filter((path) => isCopyOf(own, path)));
  return [...new Map(paths.map((path) => [realOf(path), path])).values()];
}

/** The data directories whose names begin like the member's, also at the end of its link. They are not read. */
export function directoriesBeside(member: Known): string[] {
  return pathsBeside(member).filter((path) => hasMemberParts(join(path, "member")));
}

export function historyOf({ members = [], removed = [], revision }: Contents): History {
  const memberIds = [...members.map(({ id }) => id), ...removed].map(hexId);
  return { memberIds, peerUrls: members.flatMap(({ peerUrls }) => peerUrls), revision };
}

/** Throws a FormatError if the file is damaged. */
export function historyOfFile(file: BoltFile): History {
  const tables = readTables(file);
  const oldestRows: Record<string, number> = {};
  for (let rows = new KeyCursor(file), count = 0; count < OLDEST_ROWS_MAX && rows.next(); count++)
    oldestRows[`${rows.revision.main}.${rows.revision.sub}`] = rowChecksum(
      rows.fields.key,
      rows.fields.value,
    );
  // A compaction may have removed the last rows, if they were deletions.
  const revision = Math.max(lastRowRevision(file), tables.finishedCompactRevision ?? 0);
  return { ...historyOf({ members: tables.members, removed: tables.removed, revision }), oldestRows };
}

/** `parts` hold the candidate's data. */
function candidateAt(path: string, parts: readonly string[], member: Known, root: string): Candidate {
  const times = parts.map((part) => unlessRefused(() => statSync(part))?.mtimeMs ?? 0);
  const distrust = whyUntrustedSource(path, member, new MachineFiles(root));
  return {
    path,
    modified: new Date(times.reduce((a, b) => Math.max(a, b), 0)).toISOString(),
    owner: unlessRefused(() => statSync(path))?.uid,
    ...(distrust && { distrust }),
  };
}

function directoryAt(path: string, member: Known): Candidate {
  const folder = hasMemberParts(path) ? path : join(path, "member");
  const files = MEMBER_PARTS.flatMap((part) => pathsIn(join(folder, part)));
  return { ...candidateAt(path, files.length > 0 ? files : [path], member, ""), isDirectory: true };
}

/** A stranger must not be able to crowd out the member's copies. */
function trustedFirst(a: Candidate, b: Candidate): number {
  return Number(a.distrust !== undefined) - Number(b.distrust !== undefined) || newestFirst(a, b);
}

function isCopyOf(own: string, path: string): boolean {
  return basename(path).startsWith(basename(own)) && realOf(path) !== realOf(own);
}

function hasMemberParts(folder: string): boolean {
  // A backup of a whole machine, or a store, may have other folders with these names.
  const isOfMember = (path: string): boolean =>
    /^(db|\.touch|[\da-f-]+\.(wal|segment))$/.test(basename(path));
  return MEMBER_PARTS.some((part) => pathsIn(join(folder, part)).some(isOfMember));
}

function realOf(path: string): string {
  return unlessRefused(() => realpathSync(path)) ?? path;
}

function pathsIn(directory: string): string[] {
  return (unlessRefused(() => readdirSync(directory)) ?? []).map((name) => join(directory, name));
}

function examine({ path, bytes }: SnapshotFile, isHashed: boolean): Partial<Candidate> {
  if (PACKED_NAME.test(path)) return { isPacked: true };
  if (path.endsWith(".part") || !hasChecksum(bytes)) return { intact: false };
  const file = guarded.openSync(path, "r");
  try {
    const sums = isHashed && bytes <= HASHED_BYTES_MAX ? checksumsOf(file, bytes) : undefined;
    const history = historyOfFile(new BoltFile(new FileSource(readOnlyFile(path, file))));
    return { ...(sums && { intact: sums.actual.equals(sums.expected) }), ...history };
  } catch (error) {
    if (error instanceof FormatError) return { intact: false };
    throw error;
  } finally {
    closeSync(file);
  }
}
