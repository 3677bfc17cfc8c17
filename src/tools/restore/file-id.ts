// Identifies a snapshot file by its content, so that a restore recognizes it under any name, time, host and compression.
import { createHash } from "node:crypto";
import { closeSync, fstatSync, readSync } from "node:fs";
import { fileCall } from "../../cli/exit.ts";
import * as guarded from "../../node/guarded/files.ts";
import type { ByteSource } from "../../storage/bbolt/reader.ts";

/** A database begins with the id of its last transaction, and a snapshot ends with a checksum of the rest. */
const END_BYTES = 64 << 10;

export function contentId(source: ByteSource): string {
  const [hash, length] = [createHash("sha256"), Math.min(END_BYTES, source.size)];
  for (const at of [0, source.size - length]) hash.update(source.read(at, length));
  return `file ${source.size} ${hash.digest("hex")}`;
}

/** The first is the id of a plain file. The second matches the ids in receipts of 0.2.0, which had the path, the size and the time. */
export function fileIds(path: string): [id: string, stored: RegExp] {
  const fd = fileCall("open", path, () => guarded.openSync(path, "r"));
  try {
    const { size, mtimeMs } = fstatSync(fd);
    const read = (at: number, length: number): Uint8Array => {
      const bytes = Buffer.alloc(length);
      fileCall("read", path, () => readSync(fd, bytes, 0, length, at));
      return bytes;
    };
    return [contentId({ size, read }), RegExp(`^file /.* ${size} ${mtimeMs}$`, "s")];
  } finally {
    closeSync(fd);
  }
}
