// Makes the entries of a directory durable. Every fsync of a directory must go through here, because Windows differs.
import * as fs from "node:fs";
import { promisify } from "node:util";

/**
 * On Windows, these mean that the directory may not be opened for writing, or that its file system cannot fsync it.
 * PostgreSQL's fsync_fname_ext ignores such errors too. An I/O error is never ignored.
 */
const UNSUPPORTED_ON_WINDOWS = new Set(["EPERM", "EACCES", "EISDIR", "EINVAL", "ENOTSUP"]);

/** Windows flushes only handles that may write, so etcd's fileutil/dir_windows.go also opens directories for writing. */
const openMode = (): string | number => (process.platform === "win32" ? "r+" : fs.constants.O_DIRECTORY);

function throwUnlessUnsupported(error: unknown): void {
  const { code = "" } = error as NodeJS.ErrnoException;
  if (process.platform !== "win32" || !UNSUPPORTED_ON_WINDOWS.has(code)) throw error;
}

export async function fsyncDirectory(path: string): Promise<void> {
  try {
    const fd = await promisify(fs.open)(path, openMode());
    await promisify(fs.fsync)(fd).finally(() => promisify(fs.close)(fd));
  } catch (error) {
    throwUnlessUnsupported(error);
  }
}

export function fsyncDirectoryBlocking(path: string): void {
  try {
    const fd = fs.openSync(path, openMode());
    try {
      fs.fsyncSync(fd);
    } finally {
      fs.closeSync(fd);
    }
  } catch (error) {
    throwUnlessUnsupported(error);
  }
}
