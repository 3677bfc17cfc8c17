// Verifies the checksum at the end of a snapshot file.
import * as fs from "node:fs";
import { Exit, fail, fileCall } from "../../cli/exit.ts";
import * as guarded from "../../node/guarded/files.ts";
import { checksumsOf, hasChecksum, SHA256_BYTES } from "../../node/snapshot-file.ts";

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
