// Recognizes and reads one copy of the data: a snapshot file, or a data directory. It never changes either.

import { createHash } from "node:crypto";
import { closeSync, readSync, statSync } from "node:fs";
import { basename } from "node:path";
import { crc32, inflateRawSync } from "node:zlib";
import { equalBytes } from "../../../base/bytes.ts";
import { FormatError } from "../../../base/format-error.ts";
import * as guarded from "../../../node/guarded/files.ts";
import { codeOf } from "../../../node/guarded/walk.ts";
import { findOnlyEntry, isZlibError } from "../../../node/guarded/zip.ts";
import { checksumsOf, hasChecksum, readOnlyFile, SHA256_BYTES } from "../../../node/snapshot-file.ts";
import { BoltFile, type ByteSource, bucketName, bytesSource } from "../../../storage/bbolt/reader.ts";
import { BucketName } from "../../../storage/etcdfile/backend.ts";
import { FileSource } from "../../../storage/etcdfile/file-source.ts";
import type { DirectoryFacts, MemberDirectories } from "../data-directory/facts.ts";
import { inspectDirectory } from "../data-directory/inspect.ts";
import { withDataDirectory } from "../data-directory/member-folder.ts";
import { type Salvaged, withSalvaged } from "../data-directory/salvage.ts";
import { useOf } from "../data-directory/use.ts";
import type { Candidate } from "./choice.ts";
import { UNPACKED_BYTES_MAX } from "./choice.ts";
import { type History, historyOf, historyOfFile, historyOfStore } from "./history.ts";
import { gunzipped, isBolt, isCompressed, isTar, PARTIAL, type Packing, packingIn } from "./packing.ts";

const HEAD_BYTES = 8192;
const READ_BYTES = 1 << 20;
const SCANNED_BYTES_MAX = 16 << 20;
/** bbolt's magic number, and the names of a member's folder and of a compressed snapshot. */
const DATA_MARKS = ["\xed\xda\x0c\xed", "member/", ".db."];
const ENCRYPTED_SUFFIX = /\.(enc|gpg|pgp|age)$/;
/** Only for files whose header does not show what they hold. */
const SNAPSHOT_NAME = /\.(db|snapshot|snap)(\.part)?$|^etcd-snapshot-/;
const PACKED_SUFFIX = /\.(gz|tgz|bz2|xz|zst|zip|tar)$/;

/**
 * What the header of a file shows; undefined if it is another program's. `name` is its path on its machine, and `isAtTop`
 * means that it lies directly in a place for backups. Unless `isBrief`, a file that hides its contents counts too.
 */
export function snapshotKind(
  path: string,
  {
    name,
    bytes,
    isAtTop,
    isBrief,
  }: Readonly<{ name: string; bytes: number; isAtTop: boolean; isBrief: boolean }>,
): Pick<Candidate, "intact" | "isPacked"> | undefined {
  const hasUsualName = SNAPSHOT_NAME.test(basename(path).replace(PACKED_SUFFIX, ""));
  const isOfEtcd = /etcd/i.test(name);
  const isExpected = hasUsualName && (isOfEtcd || isAtTop || hasChecksum(bytes));
  try {
    return withFile(path, (file) => {
      const head = headIn(file);
      if (isBolt(head))
        return hasKeys(path, file) ? { ...(!hasChecksum(bytes) && { intact: false }) } : undefined;
      const packing = packingOf(path, head);
      if (packing === "gzip" || packing === "zip") return {};
      if (packing === undefined && ENCRYPTED_SUFFIX.test(name))
        return !isBrief || isOfEtcd ? { isPacked: true } : undefined;
      if (packing === undefined)
        return isExpected && !head.includes("SQLite format") ? { intact: false } : undefined;
      const isKept = isExpected || isOfEtcd || (!isBrief && mayHoldData(path, head, bytes));
      return isKept ? { isPacked: true } : undefined;
    });
  } catch {
    return isExpected ? {} : undefined;
  }
}

export function packingOf(path: string, head: Buffer = withFile(path, headIn)): Packing {
  const packing = packingIn(head);
  if (packing !== "zip") return packing;
  try {
    // With several entries, the first may not be the one that the operator means.
    return findOnlyEntry(path) === undefined ? "other" : "zip";
  } catch (error) {
    // Reading the snapshot reports the damage.
    if (isZlibError(error)) return "zip";
    throw error;
  }
}

/** False only for a small tar or gzip file that was seen to hold neither a database nor a member. */
function mayHoldData(path: string, head: Buffer, bytes: number): boolean {
  const inner = gunzipped(head, PARTIAL) ?? head;
  if (!isTar(inner)) return inner === head || isCompressed(inner);
  if (bytes > SCANNED_BYTES_MAX) return true;
  const stored = guarded.readFileSync(path, SCANNED_BYTES_MAX);
  const archive = inner === head ? stored : gunzipped(stored, { maxOutputLength: UNPACKED_BYTES_MAX });
  return archive === undefined || DATA_MARKS.some((mark) => archive.includes(mark, 0, "latin1"));
}

function headIn(file: number): Buffer {
  const buffer = Buffer.alloc(HEAD_BYTES);
  return buffer.subarray(0, readSync(file, buffer, 0, HEAD_BYTES, 0));
}

/** Whether the bytes end in the SHA-256 of all before them, as a snapshot does. */
export function hasSoundChecksum(source: ByteSource): boolean {
  const [hash, end] = [createHash("sha256"), source.size - SHA256_BYTES];
  if (!hasChecksum(source.size)) return false;
  for (let at = 0; at < end; at += READ_BYTES) hash.update(source.read(at, Math.min(READ_BYTES, end - at)));
  return hash.digest().equals(source.read(end, SHA256_BYTES));
}

/** False only for a sound database without etcd's buckets, such as containerd's. */
function hasKeys(path: string, file: number): boolean {
  const buckets = unlessDamaged(() => boltFileOf(path, file).buckets().map(bucketName));
  return buckets?.includes(BucketName.Key) !== false;
}

export function readSnapshotFile({ path, bytes = 0, intact }: Candidate): Partial<Candidate> {
  const packing = packingOf(path);
  if (packing === "gzip" || packing === "zip") {
    if (bytes > UNPACKED_BYTES_MAX) return {};
    const plain = packing === "zip" ? unzippedFile(path) : gunzippedFile(path);
    if (plain === undefined) return {};
    if (plain === "damaged") return { intact: false };
    const history = unlessDamaged(() => historyOfFile(new BoltFile(bytesSource(plain))));
    return { ...history, intact: history !== undefined && hasSoundChecksum(bytesSource(plain)) };
  }
  return withFile(path, (file) => {
    const history = unlessDamaged(() => historyOfFile(boltFileOf(path, file)));
    const sums = history && intact !== false ? checksumsOf(file, bytes) : undefined;
    return { ...history, intact: sums !== undefined && equalBytes(sums.actual, sums.expected) };
  });
}

/** A stream that is cut off yields its beginning, so only one that is too large or damaged stays unread. */
function gunzippedFile(path: string): Buffer | undefined {
  const packed = guarded.readFileSync(path, UNPACKED_BYTES_MAX);
  return gunzipped(packed, { ...PARTIAL, maxOutputLength: UNPACKED_BYTES_MAX });
}

/** Undefined if the entry is too large. */
function unzippedFile(path: string): Buffer | "damaged" | undefined {
  try {
    const entry = findOnlyEntry(path);
    if (entry === undefined || Math.max(entry.size, statSync(path).size) > UNPACKED_BYTES_MAX)
      return undefined;
    const packed = guarded
      .readFileSync(path, UNPACKED_BYTES_MAX)
      .subarray(entry.start, entry.start + entry.compressedSize);
    const bytes = entry.compressed ? inflateRawSync(packed, { maxOutputLength: entry.size + 1 }) : packed;
    return crc32(bytes) === entry.crc32 ? bytes : "damaged";
  } catch (error) {
    if (isZlibError(error) || codeOf(error) === "ERR_BUFFER_TOO_LARGE") return "damaged";
    throw error;
  }
}

export function readDirectoryCopy(path: string, walDirectory: string): Promise<Partial<Candidate>> {
  return withDataDirectory(path, async (dataDirectory) => {
    const alone = { dataDirectory, walDirectory: "" };
    if ((await useOf(alone)).state === "in-use") return { isInUse: true };
    let read = await readHistory(alone);
    // A data directory that was moved has left its log in the member's --wal-dir.
    if (read.facts.isLogMissing && walDirectory !== "") {
      const joined = await readHistory({ dataDirectory, walDirectory });
      if (joined.facts.condition === "whole" && joined.facts.use.state === "free") read = joined;
    }
    const { facts, history, salvaged } = read;
    if (facts.condition === "unreadable" && salvaged === undefined) return {};
    const intact =
      facts.condition === "whole" && facts.members?.some(({ id }) => id === facts.memberId) === true;
    return { ...history, intact, ...(facts.walDirectory && { walDirectory: facts.walDirectory }) };
  });
}

export type DirectoryHistory = {
  readonly facts: DirectoryFacts;
  /** That of a damaged directory has the highest revision that a salvage could reach, also across a gap. */
  readonly history: History;
  readonly salvaged?: (Salvaged & { readonly needsLaterWrites: boolean }) | undefined;
};

/** Reads a data directory, and salvages it if it is damaged. */
export async function readHistory(directories: MemberDirectories): Promise<DirectoryHistory> {
  let rows: History = {};
  const facts = await inspectDirectory(directories, ({ store, values }) => {
    rows = values === undefined ? {} : historyOfStore(store, values);
  });
  if (!facts.isSalvageable) return { facts, history: { ...historyOf(facts), ...rows } };
  const attempt = (keepsLaterWrites: boolean) =>
    withSalvaged({ ...facts, keepsLaterWrites }, async ({ store, reader }, { loss }) => {
      // The salvage's own deletions and guesses are not part of the history.
      rows = loss.gap?.isCrossed ? {} : historyOfStore(store, reader, loss.revision);
    }).catch(() => undefined);
  const exact = await attempt(false);
  // If the log's beginning is lost, only the writes after the gap are left.
  const needsLaterWrites = !exact?.contents.keys;
  const salvaged = needsLaterWrites ? await attempt(true) : exact;
  const contents = {
    ...facts,
    ...salvaged?.contents,
    revision:
      (salvaged?.loss.gap ? salvaged.loss.highestRevision : salvaged?.loss.revision) ?? facts.revision,
  };
  return {
    facts,
    history: { ...historyOf(contents), ...rows },
    salvaged: salvaged && { ...salvaged, needsLaterWrites },
  };
}

function boltFileOf(path: string, file: number): BoltFile {
  return new BoltFile(new FileSource(readOnlyFile(path, file)));
}

function withFile<T>(path: string, use: (file: number) => T): T {
  const file = guarded.openSync(path, "r");
  try {
    return use(file);
  } finally {
    closeSync(file);
  }
}

function unlessDamaged<T>(read: () => T): T | undefined {
  try {
    return read();
  } catch (error) {
    if (error instanceof FormatError) return undefined;
    throw error;
  }
}
