// Verifies the checksum at the end of a snapshot file.
import * as fs from "node:fs";
import { equalBytes } from "../../base/bytes.ts";
import { Exit, fail, fileCall } from "../../cli/exit.ts";
import * as guarded from "../../node/guarded/files.ts";
import { type Checksums, checksumsOf, hasChecksum, SHA256_BYTES } from "../../node/snapshot-file.ts";

/** Receives advice for the operator, before the command fails with etcd's error message. */
export type Advise = (step: string) => void;

/** Checks that the last 32 bytes are the SHA-256 of everything before them. */
export function verifySnapshot(path: string, skipHashCheck: boolean, advise: Advise): void {
  const fd = fileCall("open", path, () => guarded.openSync(path, "r"));
  try {
    const stats = fs.fstatSync(fd);
    if (stats.isDirectory()) fail(Exit.Error, `read ${path}: is a directory`);
    const { size } = stats;
    if (size < SHA256_BYTES) fail(Exit.Error, `seek ${path}: invalid argument`);
    if (skipHashCheck) return;
    requireChecksum(size, advise);
    requireMatch(path, checksumsOf(fd, size), advise);
  } finally {
    fs.closeSync(fd);
  }
}

export function requireChecksum(fileBytes: number, advise: Advise): void {
  if (hasChecksum(fileBytes)) return;
  advise("The file is truncated, or is a copy of member/snap/db: use another snapshot, or --skip-hash-check");
  fail(Exit.Error, "snapshot missing hash but --skip-hash-check=false");
}

export function requireMatch(path: string, sums: Checksums | undefined, advise: Advise): void {
  const { expected, actual } = sums ?? fail(Exit.Error, `${path} was truncated while it was being read`);
  if (equalBytes(expected, actual)) return;
  advise("The file is damaged, and nothing was restored: use another copy of it, or an older snapshot");
  fail(Exit.Error, `expected sha256 [${[...expected].join(" ")}], got [${[...actual].join(" ")}]`);
}
