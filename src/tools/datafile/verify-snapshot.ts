// Verifies the checksum at the end of a snapshot file.
import { createHash } from "node:crypto";
import * as fs from "node:fs";
import { Exit, fail, fileCall } from "../../cli/exit.ts";
import * as guarded from "../../node/guarded/files.ts";

const SHA256_BYTES = 32;
/** A database file consists of whole sectors; a further 32 bytes are its checksum. */
const SECTOR_BYTES = 512;
const READ_BYTES = 1 << 20;

/**
 * Checks that the last 32 bytes are the SHA-256 of everything before them. Passes on advice for the operator, and then fails
 * with etcd's error message.
 */
export function verifySnapshot(path: string, skipHashCheck: boolean, advise: (step: string) => void): void {
  const fd = fileCall("open", path, () => guarded.openSync(path, "r"));
  try {
    const stats = fs.fstatSync(fd);
    if (stats.isDirectory()) fail(Exit.Error, `read ${path}: is a directory`);
    const { size } = stats;
    if (size < SHA256_BYTES) fail(Exit.Error, `seek ${path}: invalid argument`);
    if (skipHashCheck) return;
    if (!hasChecksum(size)) {
      advise(
        "The file is truncated, or is a copy of member/snap/db: use another snapshot, or --skip-hash-check",
      );
      fail(Exit.Error, "snapshot missing hash but --skip-hash-check=false");
    }
    const { expected, actual } =
      checksumsOf(fd, size) ?? fail(Exit.Error, `${path} was truncated while it was being read`);
    if (!expected.equals(actual)) {
      advise("The file is damaged, and nothing was restored: use another copy of it, or an older snapshot");
      fail(Exit.Error, `expected sha256 [${[...expected].join(" ")}], got [${[...actual].join(" ")}]`);
    }
  } finally {
    fs.closeSync(fd);
  }
}

export function hasChecksum(fileBytes: number): boolean {
  return fileBytes % SECTOR_BYTES === SHA256_BYTES;
}

/** Returns the stored and the computed checksum, or undefined if the file ends before `size`. */
export function checksumsOf(fd: number, size: number): { expected: Buffer; actual: Buffer } | undefined {
  const hash = createHash("sha256");
  const end = size - SHA256_BYTES;
  const buffer = new Uint8Array(READ_BYTES);
  for (let at = 0; at < end; ) {
    const got = fs.readSync(fd, buffer, 0, Math.min(buffer.length, end - at), at);
    if (got === 0) return undefined;
    hash.update(buffer.subarray(0, got));
    at += got;
  }
  const expected = Buffer.alloc(SHA256_BYTES);
  fs.readSync(fd, expected, 0, SHA256_BYTES, end);
  return { expected, actual: hash.digest() };
}
