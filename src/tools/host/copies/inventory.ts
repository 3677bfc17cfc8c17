// Finds where a member's data could come from on this machine: snapshot files in the usual directories, copies of its
// data directory such as /var/lib/etcd.bak, and what repairs have set aside. Each has its owner, its time and its
// history. It must never return the directory of another member.
import { closeSync, existsSync, readdirSync, realpathSync, statSync } from "node:fs";
import { basename, dirname, join } from "node:path";
import { FormatError } from "../../../base/format-error.ts";
import { isRescueFile, RESCUE_DIRECTORY } from "../../../base/rescue-file.ts";
import { hexId } from "../../../core/cluster/ids.ts";
import * as guarded from "../../../node/guarded/files.ts";
import { unlessRefused } from "../../../node/host/unless-refused.ts";
import { checksumsOf, hasChecksum, readOnlyFile } from "../../../node/snapshot-file.ts";
import { BoltFile } from "../../../storage/bbolt/reader.ts";
import { readTables } from "../../../storage/etcdfile/backend.ts";
import { FileSource } from "../../../storage/etcdfile/file-source.ts";
import { KeyCursor, lastRowRevision } from "../../../storage/etcdfile/key-cursor.ts";
import { sharesUrl } from "../cluster/peer.ts";
import type { Contents } from "../data-directory/facts.ts";
import { inspectDirectory } from "../data-directory/inspect.ts";
import { oldCopiesOf } from "../data-directory/old-copies.ts";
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
  const usual = USUAL_PLACES.map((path) => root + path);
  const paths = [...directories, ...usual, join(dirname(member.dataDirectory), "etcd-backup")]
    .flatMap(pathsIn)
    .filter((path) => /\.(db|snapshot|snap)(\.part)?$|^etcd-snapshot-/.test(basename(path)));
  const files = [...new Set(paths)].flatMap((path) => {
    const stat = unlessRefused(() => statSync(path));
    if (!stat?.isFile()) return [];
    return { ...candidateAt(path, [path], member, root), bytes: stat.size, sameDevice: stat.dev === device };
  });
  return files
    .sort(trustedFirst)
    .slice(0, FILES_MAX)
    .map((one, at) => ({ ...one, ...unlessRefused(() => examine(one, at === 0 || isRescueFile(one.path))) }))
    .sort(newestFirst);
}

/** The unused copies of the member with these peer URLs, beside its data directory and inside it. */
export async function findDirectories(member: Known, peerUrls: readonly string[]): Promise<Candidate[]> {
  const { setAside = [], linked = [] } = unlessRefused(() => oldCopiesOf(member)) ?? {};
  const inside = pathsIn(member.dataDirectory).filter((path) =>
    isCopyOf(join(dirname(path), "member"), path),
  );
  const found: Candidate[] = [...new Set([...setAside, ...linked, ...inside.filter(hasMemberParts)])].map(
    (path) => ({ ...directoryAt(path, path, member), isSetAside: true }),
  );
  for (const [at, one] of directoriesBeside(member).entries()) {
    if (at >= DIRECTORIES_READ_MAX || one.distrust !== undefined) {
      found.push({ ...one, isSetAside: true });
      continue;
    }
    const facts = await inspectDirectory({ dataDirectory: one.path, walDirectory: "" });
    const urls = facts.members?.find(({ id }) => id === facts.memberId)?.peerUrls;
    if (facts.use.state === "in-use" || (urls !== undefined && !sharesUrl(urls, peerUrls))) continue;
    const intact = facts.condition === "whole" && facts.use.state === "free" && urls !== undefined;
    found.push({ ...one, ...historyOf(facts), intact });
  }
  return found;
}

/** The data directories whose names begin like the member's, also at the end of its link. They are not read. */
export function directoriesBeside(member: Known): Candidate[] {
  const places = [member.dataDirectory, realOf(member.dataDirectory)];
  const paths = places.flatMap((own) => pathsIn(dirname(own)).filter((path) => isCopyOf(own, path)));
  return [...new Map(paths.map((path) => [realOf(path), path])).values()]
    .filter((path) => hasMemberParts(join(path, "member")))
    .map((path) => directoryAt(path, join(path, "member"), member))
    .sort(trustedFirst);
}

export function historyOf({ members = [], removed = [], revision }: Contents): History {
  return { memberIds: [...members.map(({ id }) => id), ...removed].map(hexId), revision };
}

/** Throws a FormatError if the file is damaged. */
export function historyOfFile(file: BoltFile): History {
  const tables = readTables(file);
  const oldestRows: Record<string, number> = {};
  for (let rows = new KeyCursor(file), count = 0; count < OLDEST_ROWS_MAX && rows.next(); count++)
    oldestRows[`${rows.revision.main}.${rows.revision.sub}`] = rows.checksum(0);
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

function directoryAt(path: string, folder: string, member: Known): Candidate {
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
  return MEMBER_PARTS.some((part) => existsSync(join(folder, part)));
}

function realOf(path: string): string {
  return unlessRefused(() => realpathSync(path)) ?? path;
}

function pathsIn(directory: string): string[] {
  return (unlessRefused(() => readdirSync(directory)) ?? []).map((name) => join(directory, name));
}

function examine({ path, bytes }: SnapshotFile, isHashed: boolean): Partial<Candidate> {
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
