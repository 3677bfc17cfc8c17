// A temporary file without a name, for data that may not fit in memory. It holds the cluster's secrets, so it must not
// outlive the process, even after a crash.
import { randomBytes } from "node:crypto";
import * as fs from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { errorText } from "../../base/error-text.ts";
import * as guarded from "../../node/guarded/files.ts";
import { readOnlyFile } from "../../node/snapshot-file.ts";
import type { ByteSource } from "../../storage/bbolt/reader.ts";
import { FileSource } from "../../storage/etcdfile/file-source.ts";
import { writeAll } from "../datafile/database.ts";
import { BackupError } from "./errors.ts";

export class ScratchFile {
  readonly #path = join(tmpdir(), `cairn-backup-${randomBytes(8).toString("hex")}`);
  readonly #fd = explained(() => guarded.openSync(this.#path, "wx+", 0o600));

  private constructor() {
    guarded.unlinkSync(this.#path);
  }

  /** The file exists while `use` runs. */
  static async with<T>(use: (file: ScratchFile) => Promise<T>): Promise<T> {
    const file = new ScratchFile();
    return await use(file).finally(() => fs.closeSync(file.#fd));
  }

  append(bytes: Uint8Array): void {
    explained(() => writeAll(this.#fd, bytes));
  }

  /** What was appended so far. */
  content(): ByteSource {
    return new FileSource(readOnlyFile(this.#path, this.#fd));
  }
}

function explained<T>(call: () => T): T {
  try {
    return call();
  } catch (error) {
    const advice = "set TMPDIR to a directory with free space for three times the database size";
    throw new BackupError(`cannot write a temporary file in ${tmpdir()}: ${errorText(error)}; ${advice}`);
  }
}
