// Copies a stopped member's data before a server opens it, if that data was not shown to exist elsewhere. A leader can
// overwrite a member's log, so this copy is what is left if a command has judged the cluster wrongly. It deletes only
// its own unfinished copies.
import * as fs from "node:fs";
import { dirname, join } from "node:path";
import { fileCall } from "../../../cli/exit.ts";
import { bool } from "../../../cli/specs.ts";
import * as guarded from "../../../node/guarded/files.ts";
import { isWithin } from "../../../node/host/same-path.ts";
import { isLockSocket } from "../../../node/socket-lock.ts";
import type { MemberDirectories } from "../data-directory/facts.ts";
import { ownerOf } from "../data-directory/inspect.ts";
import { type Next, Refusal, type Step } from "./plan.ts";
import { LOG_BYTES, lackOfRoom } from "./room.ts";

export const NO_COPY = bool("no-copy", "skip the safety copy, even if no other member has this data");
const LABEL = "before-start-";
/** The files of a --wal-dir that belong to a member, and not to an earlier repair. */
const LOG_FILE = /^cairn(\/|$)|^[^/]+\.wal$/;

/** The files below `from` are copied to a directory whose path begins with `prefix`. */
type Part = { readonly from: string; readonly prefix: string; readonly files: readonly string[] };

/** Returns no step if an earlier copy is still current. Throws a Refusal that names `without` if there is no room. */
export function safetyCopySteps(directories: MemberDirectories, without: Next): Step[] {
  const parts = partsOf(directories);
  if (parts.every(hasCurrentCopy)) return [];
  const [data = 0, log = 0] = parts.map(({ from, files }) =>
    files.reduce((sum, name) => sum + fs.statSync(join(from, name)).size, 0),
  );
  // The member must still be able to allocate its next log file.
  const lack = lackOfRoom(directories, { data, log: log + LOG_BYTES / 2 });
  if (lack !== undefined)
    throw new Refusal(
      `no other member was seen to have this data, and a leader could overwrite it. There is no room for a copy: ${lack}. Free some space, or copy ${directories.dataDirectory} to another disk and add --no-copy`,
      without,
    );
  const run: Step["run"] = async (report) => {
    const stamp = new Date().toISOString().replaceAll(":", "");
    for (const part of partsOf(directories)) {
      const to = part.prefix + stamp;
      fileCall("copy", part.from, () => guarded.asOwner(ownerOf(directories), () => copy(part, to)));
      report(
        `Kept ${to}. To go back to it, stop the member, and put its files in place of those in ${part.from}.`,
      );
    }
  };
  return [{ text: "Keep a copy of the data, because no other member was seen to have it.", run }];
}

function partsOf({ dataDirectory, walDirectory }: MemberDirectories): Part[] {
  const member = join(dataDirectory, "member");
  const data = { from: member, prefix: `${member}.${LABEL}`, files: filesIn(member) };
  if (walDirectory === "" || isWithin(member, walDirectory)) return [data];
  const files = filesIn(walDirectory).filter((name) => LOG_FILE.test(name));
  return [data, { from: walDirectory, prefix: join(walDirectory, LABEL), files }];
}

/** The paths of the files, relative to `directory`. A file system's lost+found is readable only by root. */
function filesIn(directory: string, below = ""): string[] {
  const path = join(directory, below);
  if (!fs.existsSync(path)) return [];
  return fileCall("open", path, () => guarded.readdirSync(path)).flatMap((name) => {
    const file = join(below, name);
    if (name === "lost+found" || name.endsWith(".tmp") || isLockSocket(name)) return [];
    const stats = fileCall("stat", join(path, name), () => guarded.statSync(join(path, name)));
    if (stats.isDirectory()) return filesIn(directory, file);
    return stats.isFile() ? [file] : [];
  });
}

/** A member that refuses to start changes no file, so repeated attempts must not fill the disk with copies. */
function hasCurrentCopy({ from, prefix, files }: Part): boolean {
  if (files.length === 0) return true;
  const parent = dirname(prefix);
  const copies = guarded.readdirSync(parent).map((name) => join(parent, name));
  return copies.some(
    (path) =>
      path.startsWith(prefix) &&
      !path.endsWith(".part") &&
      files.every((name) => {
        const [own, kept] = [
          fs.statSync(join(from, name)),
          fs.statSync(join(path, name), { throwIfNoEntry: false }),
        ];
        return kept?.size === own.size && Math.abs(kept.mtimeMs - own.mtimeMs) < 0.01;
      }),
  );
}

function copy({ from, prefix, files }: Part, to: string): void {
  const part = `${prefix}.part`;
  guarded.rmSync(part, { recursive: true, force: true });
  guarded.createDirectories(part);
  for (const name of files) {
    const [source, target] = [join(from, name), join(part, name)];
    guarded.createDirectories(dirname(target));
    guarded.copyFileSync(source, target);
  }
  for (const directory of new Set([part, ...files.map((name) => dirname(join(part, name)))]))
    guarded.syncDirectory(directory);
  guarded.renameSync(part, to);
  guarded.syncDirectory(dirname(to));
}
