// Refuses a command that would start the local member with settings that are dangerous, or that differ from what runs.

import { existsSync, lstatSync } from "node:fs";
import { basename, join, resolve } from "node:path";
import { sh } from "../../../base/shell.ts";
import type { FlagSet } from "../../../cli/flag-set.ts";
import { isRoot } from "../../../node/guarded/user.ts";
import { filesOpenForWriting } from "../../../node/host/processes.ts";
import { isSamePath } from "../../../node/host/same-path.ts";
import { unlessRefused } from "../../../node/host/unless-refused.ts";
import { verbOf } from "../command.ts";
import { deletedFileOf, useOf } from "../data-directory/use.ts";
import { isOwnDirectory } from "../settings/chosen-paths.ts";
import { startBlockersOf } from "../settings/hazards.ts";
import { installationOf } from "../settings/installation.ts";
import { MachineFiles } from "../settings/machine-files.ts";
import type { Caller } from "./caller.ts";
import type { LocalMember } from "./local-member.ts";
import { type Next, Refusal } from "./plan.ts";
import { type NodeState, unmetFor, type Way } from "./preconditions.ts";

/** The file that etcd, and the one that Cairn, keeps open for as long as it runs. */
const MAIN_FILES = ["db", "LOCK"];

/** Describes the next start, whose settings may have been edited since the member started. */
export function stateOf({ name, settings, dataDirectory, walDirectory }: LocalMember): NodeState {
  const flags = settings.nextFlags ?? settings.flags;
  return {
    name,
    flags,
    source: settings.file?.path ?? settings.source,
    blockers: [dataDirectory, walDirectory]
      .filter((directory) => directory !== "")
      .flatMap((directory) => startBlockersOf({ ...settings, flags }, directory, "")),
    installation: installationOf(settings, dataDirectory, new MachineFiles("")),
  };
}

export function requireSafeSettings(
  local: LocalMember,
  verb: string | undefined,
  here: Caller["here"],
): void {
  const dangling = linksIn(local).find((link) => !existsSync(link));
  if (dangling !== undefined)
    throw new Refusal(
      `${dangling} is a symbolic link to a directory that does not exist: mount its volume, or remove the link`,
    );
  const unmet = unmetFor(verb, stateOf(local));
  if (unmet !== undefined)
    throw new Refusal(unmet.message, ...(unmet.instead ? linesOf(unmet.instead, here) : []));
}

export function linesOf({ preparation, words }: Way, here: Caller["here"]): Next[] {
  const line = here(words);
  return preparation === undefined ? [line] : [{ on: line.on, command: preparation }, line];
}

/** Checks the first of the lines for this node. Later ones depend on what that one does. */
export function checkedLines(next: readonly Next[], state: NodeState, here: Caller["here"]): readonly Next[] {
  const at = next.findIndex(({ on }) => on === state.name);
  const unmet = unmetFor(verbOf(next[at]?.words), state);
  if (unmet === undefined) return next;
  // That command ends by naming what the other nodes need.
  if (unmet.instead !== undefined) return [...next.slice(0, at), ...linesOf(unmet.instead, here)];
  return next.toSpliced(at, 0, { on: state.name, command: sh`resolve this first:`, details: unmet.message });
}

/** The parts of the data directory that an operator has moved to another volume, and replaced with a symbolic link. */
export function linksIn({ dataDirectory }: Pick<LocalMember, "dataDirectory">): string[] {
  // The inspection of the directory reports a part that is missing or unreadable.
  return ["member", "member/wal", "member/snap"]
    .map((part) => join(dataDirectory, part))
    .filter((path) => unlessRefused(() => lstatSync(path).isSymbolicLink()));
}

/** A member whose files were moved or whose --data-dir was edited would come back with other data than it serves. */
export async function requireSameDirectory(local: LocalMember): Promise<void> {
  const { pid, flags, nextFlags = flags } = local.settings;
  if (pid === undefined) return;
  const refusal = (now: string, next: string): Refusal =>
    new Refusal(
      `${local.name} (process ${pid}) has ${now}, but its next start would use ${next}. Correct its settings, or stop it with "cairn member stop" if that change is intended`,
    );
  const open = filesOpenForWriting(pid).find(({ path }) => MAIN_FILES.includes(basename(path)));
  // Ignore the --wal-dir here: etcd may have the right WAL open, and still use a database in another --data-dir.
  const directories = open?.path.endsWith("/db") ? { ...local, walDirectory: "" } : local;
  if (open !== undefined && !(await useOf(directories)).pids.includes(pid))
    throw refusal(`${open.path} open`, local.dataDirectory);
  // With a --wal-dir, Cairn has no file of its --data-dir open.
  const data = flags["data-dir"] ?? "";
  if (
    local.walDirectory !== "" &&
    data !== (nextFlags["data-dir"] ?? "") &&
    !isSamePath(local.settings.hostPath(data), local.dataDirectory)
  )
    throw refusal(`its data in ${data}`, local.dataDirectory);
  // etcd takes a missing log for a first start, and then skips as many writes as its database has applied.
  const logOf = (wal = ""): string =>
    wal === "" ? join(local.dataDirectory, "member/wal") : local.settings.hostPath(wal);
  const [log, nextLog] = [logOf(flags["wal-dir"]), logOf(nextFlags["wal-dir"])];
  if (!isSamePath(log, nextLog)) throw refusal(`its log in ${log}`, nextLog);
}

/** True if the member runs on files that were deleted. They exist only until it stops. */
export async function runsOnDeletedFiles(local: LocalMember): Promise<boolean> {
  const { pid } = local.settings;
  const pids = pid === undefined ? (await useOf(local)).pids : [pid];
  return pids.some((one) => deletedFileOf(one) !== undefined);
}

/** Root creates directories for the member's user. If that user has chosen their paths, they could be anywhere, as in /etc. */
export function requireOwnDirectories(
  { settings, dataDirectory, walDirectory }: LocalMember,
  flags: FlagSet,
): void {
  const { author, authored, source } = settings;
  if (author === undefined || !isRoot()) return;
  for (const [flag, path] of [
    ["data-dir", dataDirectory],
    ["wal-dir", walDirectory],
  ] as const) {
    const typed = flags.string(flag);
    if (path === "" || (typed !== "" && resolve(typed) === path) || isOwnDirectory(author, path)) continue;
    throw new Refusal(
      `user ${author} controls ${authored ?? source}, which names ${path}, but does not own that directory. If it is really meant for the member, confirm it with --${flag}`,
    );
  }
}
