// Finds the files that `cairn audit` reads. Each is read once, however often it is named.
import { existsSync, lstatSync, readdirSync, statSync } from "node:fs";
import { basename, dirname, join } from "node:path";
import { errorText } from "../../base/error-text.ts";
import { Exit, fail } from "../../cli/exit.ts";
import { filesBelow, realpathSync } from "../../node/guarded/files.ts";
import { backupsAmong } from "../../node/logger/rotation.ts";
import { findMembers } from "../host/settings/discovery.ts";
import type { MemberSettings } from "../host/settings/member-settings.ts";

export const STANDARD_INPUT = "-";

/** The settings of the member on this machine that has an audit log, unless there are several or none. */
export async function localMember(): Promise<MemberSettings | undefined> {
  const { members } = process.platform === "linux" ? await findMembers() : { members: [] };
  const audited = members.filter(({ flags }) => flags["audit-log-path"]);
  // A running member is listed first, and again with its manifest or unit.
  return new Set(audited.map(({ flags }) => flags["audit-log-path"])).size === 1 ? audited[0] : undefined;
}

export function auditFiles(given: readonly string[], member: MemberSettings | undefined): string[] {
  const paths = given.length > 0 ? given : [pathOf(member)];
  try {
    const files = new Set(new Map(paths.flatMap(filesAt).map((file) => [identityOf(file), file])).values());
    // A compressed file is incomplete as long as its original exists.
    return [...files].filter((file) => !(file.endsWith(".gz") && files.has(file.slice(0, -3))));
  } catch (error) {
    return fail(
      Exit.Error,
      `${errorText(error)}. Name a member's --audit-log-path, and use sudo if necessary`,
    );
  }
}

function pathOf(member: MemberSettings | undefined): string {
  const path = member?.flags["audit-log-path"];
  if (path === undefined)
    fail(
      Exit.Error,
      "name the audit files, because this machine does not have exactly one member with --audit-log-path",
    );
  if (path === "-")
    fail(Exit.Error, "the member writes its audit log to standard output: pipe its log into cairn audit -");
  const found = member!.hostPath(path);
  // The files of /proc look regular, but some never end.
  if (existsSync(found) && (!statSync(found).isFile() || statSync(found).dev === statSync("/proc").dev))
    fail(Exit.Error, `the member's audit log ${found} is not a regular file: name the files to read`);
  return found;
}

function filesAt(path: string): string[] {
  if (path === STANDARD_INPUT) return [path];
  const status = statSync(path);
  if (!status.isFile() && !status.isDirectory()) return [path];
  const own = lstatSync(path).isSymbolicLink() ? realpathSync(path) : path;
  const directory = status.isDirectory() ? path : dirname(own);
  const all = (status.isDirectory() ? [...filesBelow(directory).keys()] : readdirSync(directory)).sort();
  const backups = new Set(backupsAmong(own, all).map(({ name }) => name));
  // logrotate appends a number or a date.
  const isPart = (name: string): boolean =>
    backups.has(name) ||
    (name.startsWith(basename(own)) && /^(?:[.-]\d|$)/.test(name.slice(basename(own).length)));
  const names = status.isDirectory() ? all : all.filter(isPart);
  return names
    .map((name) => join(directory, name))
    .filter((file) => existsSync(file) && statSync(file).isFile());
}

/** Equal for all names of one file. */
function identityOf(file: string): string {
  if (file === STANDARD_INPUT) return file;
  const { dev, ino } = statSync(file, { bigint: true });
  return `${dev} ${ino}`;
}
