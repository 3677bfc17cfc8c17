// Changes a configuration file of the node. The old version is kept beside it, under a name that begins with a dot,
// because the kubelet would run any other file in its directory of manifests.
import * as fs from "node:fs";
import { basename, dirname, join } from "node:path";
import { fileCall } from "../../cli/exit.ts";
import { decodeText } from "../../node/decode-text.ts";
import { createDirectories, renameSync, rmSync, writeNewFile } from "../../node/guarded/files.ts";
import { inPinnedDirectory, resolveLinks } from "../../node/host/file-trust.ts";
import { readRegularFile } from "../../node/read-text.ts";
import { syncDirectory } from "../datafile/database.ts";
import type { Print, Step } from "../host/procedure/plan.ts";
import { unusedName } from "../host/procedure/static-pod.ts";
import type { MemberSettings } from "../host/settings/member-settings.ts";

/** Replaces the file atomically, and keeps its owner and mode. Creates it with `mode` if it is missing. */
export function editFile(given: string, edit: (text: string) => string, report: Print, mode = 0o644): void {
  // The directory may belong to the member's user, who could put a link in the place of any name.
  const replace = (path: string, shown: string): void => {
    const old = fs.existsSync(path) ? readRegularFile(path, fs.constants.O_NOFOLLOW) : undefined;
    const before = old === undefined ? "" : decodeText(old.bytes);
    const text = edit(before);
    if (text === before) return;
    const hidden = join(dirname(path), `.${basename(path)}`);
    const temporary = `${hidden}.part`;
    fs.rmSync(temporary, { force: true });
    const fd = fs.openSync(temporary, "wx", 0o600);
    try {
      // systemd ignores the first line of an environment file with a byte order mark, and must go on doing so.
      fs.writeFileSync(fd, old?.bytes.toString().startsWith("\ufeff") ? `\ufeff${text}` : text);
      if (old !== undefined) fs.fchownSync(fd, old.status.uid, old.status.gid);
      fs.fchmodSync(fd, (old?.status.mode ?? mode) & 0o777);
      fs.fsyncSync(fd);
    } finally {
      fs.closeSync(fd);
    }
    const kept = unusedName(hidden);
    if (old !== undefined) fs.linkSync(path, kept);
    fs.renameSync(temporary, path);
    syncDirectory(dirname(path));
    const copy = join(dirname(shown), basename(kept));
    report(old === undefined ? `Wrote ${shown}.` : `Changed ${shown}; the old version is ${copy}.`);
  };
  fileCall("write", given, () => {
    if (!fs.existsSync(given) && edit("") === "") return;
    createDirectories(dirname(resolveLinks(given)), 0o755);
    inPinnedDirectory(given, replace);
  });
}

/** A step that changes a file, and puts its text back if the plan gives up. */
export function editStep(
  text: string,
  path: () => string,
  edit: (text: string) => string,
  mode?: number,
): Step {
  let before: string | undefined;
  const remembering = (old: string): string => {
    before = old;
    return edit(old);
  };
  return {
    text,
    run: async (report) => editFile(path(), remembering, report, mode),
    undo: async (report) => editFile(path(), (now) => before ?? now, report),
  };
}

/** A step that puts a script in the place of a symbolic link. The script starts what the link leads to. */
export function replaceLinkStep(link: string, script: string): Step {
  const part = join(dirname(link), `.${basename(link)}.part`);
  return {
    text: `Replace the link ${link} with a script that starts the same program.`,
    run: async () =>
      fileCall("write", link, () => {
        rmSync(part, { force: true });
        writeNewFile(part, script, 0o755);
        renameSync(part, link);
        syncDirectory(dirname(link));
      }),
  };
}

/** The files that hold the member's flags. A static pod's manifest is moved while the member is stopped. */
export function settingsFiles({ pod, file, source, kind }: MemberSettings): string[] {
  if (pod !== undefined) return [fs.existsSync(pod.manifest) ? pod.manifest : pod.aside];
  return [...new Set([...(kind === "unit" ? [source] : []), ...(file === undefined ? [] : [file.path])])];
}
