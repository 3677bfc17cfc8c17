// Names the file in which any advice says to save a member's data. The doctor searches for these files, so a snapshot
// that the member's log or a command has asked for is found by a later run.
import { type Shell, sh } from "./shell.ts";

export const RESCUE_DIRECTORY = "/var/backups";

/** `time` is in ISO 8601. It keeps a second rescue, which may be of an empty store, from replacing the first. */
export function rescueFile(time: string): string {
  return `${RESCUE_DIRECTORY}/rescued-${time.replace(/\D/g, "")}.db`;
}

/** The file may have been moved to another directory or machine. */
export function isRescueFile(path: string): boolean {
  return /\/rescued-\d+\.db$/.test(path);
}

/** `save` writes a snapshot to the file that is appended to it. */
export function saveCommand(save: Shell, file: string): Shell {
  return sh`mkdir -p ${RESCUE_DIRECTORY} && ${[save]} ${file}`;
}
