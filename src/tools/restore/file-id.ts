// Identifies a snapshot file by its content, so that a restore recognizes it under any name, time and host.
import { createHash } from "node:crypto";
import { closeSync, fstatSync, readSync, type Stats } from "node:fs";
import { fileCall } from "../../cli/exit.ts";
import * as guarded from "../../node/guarded/files.ts";

/** A database begins with the id of its last transaction. A snapshot, and a packed file, ends with a checksum of the rest. */
const END_BYTES = 64 << 10;

/** The first is the file's id. The second matches the ids in receipts of 0.2.0, which had the path, the size and the time. */
export function fileIds(path: string): [id: string, stored: RegExp] {
  const fd = fileCall("open", path, () => guarded.openSync(path, "r"));
  try {
    const stats = fstatSync(fd);
    const [hash, end] = [createHash("sha256"), Buffer.alloc(END_BYTES)];
    for (const at of [0, Math.max(0, stats.size - END_BYTES)])
      hash.update(
        end.subarray(
          0,
          fileCall("read", path, () => readSync(fd, end, 0, END_BYTES, at)),
        ),
      );
    return [`file ${stats.size} ${hash.digest("hex")}`, storedId(stats)];
  } finally {
    closeSync(fd);
  }
}

function storedId({ size, mtimeMs }: Stats): RegExp {
  return RegExp(`^file /.* ${size} ${mtimeMs}$`, "s");
}
