// The checks that every command makes before it changes a data directory.
import { resolve } from "node:path";
import { isRoot } from "../../../node/guarded/user.ts";
import { operators, otherWriters } from "../../../node/host/file-trust.ts";
import { isSamePath } from "../../../node/host/same-path.ts";
import { isOwnDirectory } from "../settings/chosen-paths.ts";
import { settingsOf } from "../settings/discovery.ts";
import type { MemberSettings } from "../settings/member-settings.ts";
import type { DirectoryFacts, MemberDirectories } from "./facts.ts";
import { inspectDirectory, isReplica } from "./inspect.ts";

/** Thrown if a directory must not be changed. The message names the next step. */
export class DirectoryRefusal extends Error {
  override readonly name = "DirectoryRefusal";
}

export type Located = MemberDirectories & { readonly settings: MemberSettings | undefined };

/** Completes the user's flags with the member's own settings. Rejects a --wal-dir that contradicts the settings. */
export async function locate(typed: MemberDirectories, root = ""): Promise<Located> {
  const { dataDirectory } = typed;
  const settings = await settingsOf(dataDirectory, root);
  const configured = settings?.walDirectory ?? "";
  if (typed.walDirectory !== "" && configured !== "" && !isSamePath(typed.walDirectory, configured)) {
    refuse(
      `--wal-dir is ${resolve(typed.walDirectory)}, but ${settings?.source} sets it to ${configured}: ` +
        "omit the flag, or correct the member's settings first",
    );
  }
  return { dataDirectory, walDirectory: typed.walDirectory || configured, settings };
}

/** Locates and reads a directory, and makes all checks below. Continue with the result's `walDirectory`. */
export async function inspectBeforeChange(typed: MemberDirectories): Promise<DirectoryFacts & Located> {
  const located = await locate(typed);
  // Check the process too: a running member whose files were moved away holds no lock in this directory.
  const pid = located.settings?.pid;
  if (pid !== undefined) requireStopped({ ...located, use: { state: "in-use", pids: [pid] } });
  const facts = await inspectDirectory(located);
  requireStopped(facts);
  requireKnownFormat(facts);
  requireOwner(facts);
  if (facts.isRestoring) refuse(`${facts.dataDirectory}: ${facts.problem}`);
  requireRightDirectory(facts);
  requireLogDirectory(facts);
  return { ...located, ...facts };
}

export function requireStopped({ dataDirectory, use }: Pick<DirectoryFacts, "dataDirectory" | "use">): void {
  if (use.doubt !== undefined) refuse(use.doubt);
  if (use.state !== "in-use") return;
  const who = use.pids.length === 0 ? "" : ` (process ${use.pids.join(", ")})`;
  refuse(`${dataDirectory} is in use: stop this member first${who}`);
}

export function requireKnownFormat({ hasOtherFormat, problem }: DirectoryFacts): void {
  if (hasOtherFormat) refuse(`${problem}`);
}

/** Requires the directory's owner, or root. The member could not open files written by another user. */
export function requireOwner({ dataDirectory, owner, condition, problem }: DirectoryFacts): void {
  const uid = process.geteuid?.() ?? 0;
  // Allow an empty directory owned by root: a volume often belongs to root, but is writable for the member's group.
  if (owner !== undefined && uid !== 0 && owner.uid !== uid && (owner.uid !== 0 || condition !== "empty"))
    refuse(`${dataDirectory} belongs to user ${owner.uid}: run this command as that user, or with sudo`);
  if (condition === "unreadable")
    refuse(
      `${dataDirectory} may contain the newest data, but cannot be read: ${problem}. Check --data-dir and its disk, or use sudo`,
    );
}

/**
 * Rejects a replica's directory: it may hold rows that PostgreSQL has lost, and changes to it would not reach the
 * journal.
 */
export function refuseReplica(located: Located, instead: string): void {
  if (isReplica(located))
    refuse(`${located.dataDirectory} belongs to a replica, whose data is in PostgreSQL. ${instead}`);
}

export function requireRightDirectory({ isMisplaced, problem }: DirectoryFacts): void {
  if (isMisplaced) refuse(`${problem}`);
}

/**
 * Requires the log's location to be known. An overlooked log would later be replayed on top of the command's result.
 */
export function requireLogDirectory({ dataDirectory, logDirectory, isLogMissing }: DirectoryFacts): void {
  if (!isLogMissing) return;
  refuse(
    `${dataDirectory} was used by a member, but its log is not in ${logDirectory}: specify the member's --wal-dir. ` +
      `If the log is lost, move ${dataDirectory}/member away and run this command again`,
  );
}

/**
 * Returns a WAL directory that is named only by the file `record`. Under root, it must belong to
 * every user who could have written that file.
 */
export function recordedWalDirectory(record: string, walDirectory: string): string {
  if (walDirectory === "" || !isRoot()) return walDirectory;
  const writers = otherWriters(record, operators());
  if (writers.every(({ by, status }) => by === "owner" && isOwnDirectory(status.uid, walDirectory)))
    return walDirectory;
  return refuse(
    `${record} names the WAL directory ${walDirectory}, but another user can write that file and does not own that directory. ` +
      "If the member's log really is there, specify it with --wal-dir (for etcdutl, make a snapshot with cairn export first)",
  );
}

function refuse(reason: string): never {
  throw new DirectoryRefusal(`${reason}. Nothing was changed`);
}
