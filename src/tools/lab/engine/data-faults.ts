// Changes stored values in the files of a member of Cairn. Files are changed in place, because the member may be running.
import { closeSync, openSync, readdirSync, readFileSync, truncateSync, writeSync } from "node:fs";
import { join } from "node:path";
import type { FileNumber } from "../../../core/mvcc/contract.ts";
import { nodeDigest } from "../../../node/digest.ts";
import { FRAME_BYTES, frameLength, placeSeed } from "../../../storage/log/files/format.ts";

type FoundText = {
  readonly path: string;
  readonly file: FileNumber;
  readonly bytes: Buffer;
  readonly at: number;
};

/** Flips a bit in the first value that contains `text`, as a failing disk does. Returns the path of the file. */
export function flipValue(dataDirectory: string, text: string): string {
  const { path, bytes, at } = findText(dataDirectory, text);
  overwrite(path, at, Uint8Array.of(bytes[at]! ^ 1));
  return path;
}

/**
 * Also corrects the checksum of the value's record, so that only a comparison with other members finds the change. The
 * member must have been killed before its next checkpoint, which stores further checksums.
 */
export function forgeValue(dataDirectory: string, text: string): void {
  const { path, file, bytes, at } = findText(dataDirectory, text);
  bytes[at]! ^= 1;
  for (let start = at - FRAME_BYTES; start >= 0; start--) {
    const seed = placeSeed(file, start);
    const length = frameLength(bytes, start, seed);
    if (length <= 0) continue;
    const record = bytes.subarray(start, start + FRAME_BYTES + length);
    record.writeUInt32LE(nodeDigest().crc32(record.subarray(4), seed));
    overwrite(path, start, record);
    return;
  }
  throw new Error(`no record of ${path} contains ${text}`);
}

/** Cuts a file off inside the first record that contains `text`, as a disk that ignores flushes can. */
export function truncateAtValue(dataDirectory: string, text: string): void {
  const { path, at } = findText(dataDirectory, text);
  truncateSync(path, at);
}

function findText(dataDirectory: string, text: string): FoundText {
  const directory = join(dataDirectory, "member", "cairn");
  for (const name of readdirSync(directory).filter((each) => /\.(segment|run)$/.test(each))) {
    const path = join(directory, name);
    const bytes = readFileSync(path);
    const at = bytes.indexOf(text);
    if (at >= 0) return { path, file: Number.parseInt(name, 10) as FileNumber, bytes, at };
  }
  throw new Error(`no file in ${directory} contains ${text}`);
}

function overwrite(path: string, at: number, bytes: Uint8Array): void {
  const file = openSync(path, "r+");
  try {
    writeSync(file, bytes, 0, bytes.length, at);
  } finally {
    closeSync(file);
  }
}
