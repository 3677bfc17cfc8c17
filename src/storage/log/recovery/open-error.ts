// Converts errors of opening a data directory into messages that an operator can act on.
import { errorText } from "../../../base/error-text.ts";
import type { Disk } from "../../../ports/disk.ts";
import { diskStep, isDiskErrorCode, LogOpenError } from "../errors.ts";
import { LOCK_NAME } from "../files/paths.ts";

export async function lockDirectory(disk: Disk, directory: string): Promise<{ unlock(): Promise<void> }> {
  try {
    await disk.makeDirectory(directory);
    return await disk.lock(`${directory}/${LOCK_NAME}`);
  } catch (error) {
    if (!isDiskErrorCode(error, "EAGAIN")) throw asOpenError(error, directory);
    throw new LogOpenError(
      "locked",
      directory,
      `${directory} is in use by another process; stop that process, or use another directory for this member`,
      error,
    );
  }
}

function text(directory: string, error: Error): string {
  return `${directory} cannot be opened: ${errorText(error)}; ${diskStep(error)}, then start again`;
}

/** Converts corruption and disk errors into a LogOpenError. Other errors are returned unchanged. */
export function asOpenError(error: unknown, directory: string): unknown {
  if (error instanceof LogOpenError) return error;
  if (error instanceof Error && error.name === "CorruptionError") {
    return new LogOpenError("corrupt", directory, error.message, error);
  }
  if (isDiskErrorCode(error, "EACCES") || isDiskErrorCode(error, "EPERM")) {
    const text = `${directory} cannot be read: ${errorText(error)}; check owner and mode (files 0600, directories 0700)`;
    return new LogOpenError("unreadable", directory, text, error);
  }
  if (isDiskErrorCode(error, "ENOSPC")) {
    return new LogOpenError(
      "no-space",
      directory,
      `no space left for ${directory}: ${errorText(error)}; free some space and start again`,
      error,
    );
  }
  return error instanceof Error && error.name === "DiskError"
    ? new LogOpenError("failed", directory, text(directory, error), error)
    : error;
}
