// Opens a snapshot file as people keep it: plain, in gzip, or in zip, as k3s and RKE2 write it. The unpacked data has the
// cluster's secrets, so its file has no name and cannot outlive the process.
import { randomBytes } from "node:crypto";
import * as fs from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { crc32, createGunzip, createInflateRaw } from "node:zlib";
import { errorText } from "../../base/error-text.ts";
import { FormatError, malformed } from "../../base/format-error.ts";
import { Exit, fail } from "../../cli/exit.ts";
import * as guarded from "../../node/guarded/files.ts";
import { unlessRefused } from "../../node/host/unless-refused.ts";
import { type Ends, packingIn, zipDirectory, zipStart } from "../host/copies/packing.ts";
import { endsOf } from "../host/copies/read-copy.ts";
import { databaseAt, type OpenDatabase, writeAll } from "./database.ts";

const CHUNK_BYTES = 1 << 20;

/** Undefined if the file is not compressed, or cannot be opened. Exits if it is damaged, or in another compression. */
export async function openPacked(path: string): Promise<OpenDatabase | undefined> {
  const ends = unlessRefused(() => endsOf(path));
  const packing = ends && packingIn(ends);
  if (ends === undefined || packing === undefined) return undefined;
  if (packing === "other")
    fail(Exit.Error, `${path} is compressed or an archive. Unpack it, and name the snapshot file in it`);
  const name = join(tmpdir(), `cairn-snapshot-${randomBytes(8).toString("hex")}`);
  const fd = inTemporaryFile(() => guarded.openSync(name, "wx+", 0o600));
  const close = async (): Promise<void> => fs.closeSync(fd);
  try {
    guarded.unlinkSync(name);
    await unpack(path, ends, fd);
    return databaseAt(path, fd, close);
  } catch (error) {
    await close();
    if (error instanceof FormatError || `${(error as NodeJS.ErrnoException).code}`.startsWith("Z_"))
      fail(Exit.Error, `${path} is damaged: ${errorText(error)}. Use another snapshot`);
    throw error;
  }
}

async function unpack(path: string, { head, tail }: Ends, fd: number): Promise<void> {
  const start = zipStart(head);
  const packed = guarded.readStream(path, false, start);
  const inflater = (start === undefined ? createGunzip : createInflateRaw)({ chunkSize: CHUNK_BYTES });
  let crc = 0;
  // `pipeline` would take the directory behind the DEFLATE stream for a reader that has left early.
  packed.on("error", (error) => inflater.destroy(error)).pipe(inflater);
  try {
    for await (const chunk of inflater as AsyncIterable<Buffer>) {
      inTemporaryFile(() => writeAll(fd, chunk));
      // zlib checks that of gzip itself.
      if (start !== undefined) crc = crc32(chunk, crc);
    }
  } finally {
    packed.destroy();
  }
  if (start !== undefined && crc !== zipDirectory(tail)?.crc)
    malformed(0, "the zip file's checksum is wrong or missing");
}

function inTemporaryFile<T>(call: () => T): T {
  try {
    return call();
  } catch (error) {
    const advice = "set TMPDIR to a directory with free space for the unpacked snapshot";
    return fail(Exit.Error, `cannot write a temporary file in ${tmpdir()}: ${errorText(error)}; ${advice}`);
  }
}
