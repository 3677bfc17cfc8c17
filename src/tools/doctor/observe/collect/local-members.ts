// Chooses the members of this machine that the doctor looks at: those of a lab, running ones, and stopped ones.

import { resolve } from "node:path";
import { isSamePath } from "../../../../node/host/same-path.ts";
import { readText } from "../../../../node/read-text.ts";
import { isAt } from "../../../host/settings/client-access.ts";
import { findMembers, merged, settingsOfCommand } from "../../../host/settings/discovery.ts";
import type {
  FoundMembers,
  IgnoredProcess,
  MemberFlags,
  MemberSettings,
} from "../../../host/settings/member-settings.ts";
import { defaultDirectory, memberPaths, readState } from "../../../lab-state/layout.ts";
import { parseFlags } from "../../../lab-state/member-flags.ts";
import type { MemberView } from "../../model/observation.ts";

export type LocalMember = Pick<MemberSettings, "flags"> & Partial<MemberSettings>;

export type Processes = Pick<FoundMembers, "members" | "ignored">;
export const NO_PROCESSES: Processes = { members: [], ignored: [] };

export type Named = {
  readonly configFile?: string;
  readonly dataDirectory?: string;
  readonly walDirectory?: string;
};

/** The members of the machine, including a process of any user that runs the member that the flags name. */
export async function findWithNamed(
  root: string,
  { configFile, dataDirectory, walDirectory }: Named,
): Promise<FoundMembers> {
  return findMembers(root, [
    ...(configFile ? [await settingsOfFile(configFile)] : []),
    ...(dataDirectory
      ? [{ dataDirectory: root + dataDirectory, walDirectory: walDirectory ? root + walDirectory : "" }]
      : []),
  ]);
}

/** `root` is the directory in which the machine's file system is mounted; "" = this one. */
export async function localMembers(
  root: string,
  named: Named = {},
): Promise<{ members: readonly LocalMember[]; problems: readonly string[]; processes: Processes }> {
  const found = await findWithNamed(root, named);
  const chosen = named.configFile
    ? [await configuredMember(named.configFile, found.members)]
    : labMembers(found.members.filter(({ kind }) => kind === "process"));
  // A lab's nodes see the processes of the real machine.
  const processes = chosen && !named.configFile ? NO_PROCESSES : found;
  return { members: chosen ?? merged(found.members), problems: chosen ? [] : found.problems, processes };
}

/** The etcd processes of the machine that are not believed, or that are neither examined nor at a responding address. */
export function skippedProcesses(
  { members, ignored }: Processes,
  examined: readonly LocalMember[],
  views: readonly MemberView[],
): IgnoredProcess[] {
  const responding = views.filter(({ reachable }) => reachable).map(({ endpoint }) => endpoint);
  const others = members.flatMap(({ pid, flags }) =>
    pid === undefined || examined.some((one) => one.pid === pid) || isAt(flags, responding)
      ? []
      : { pid, text: `process ${pid} is not at an address of this cluster` },
  );
  return [...ignored, ...others];
}

function settingsOfFile(path: string): Promise<MemberSettings> {
  return settingsOfCommand(path, [`--config-file=${resolve(path)}`], {});
}

/** The member of --config-file, with its unit and its process if they are found. */
export async function configuredMember(
  path: string,
  found: readonly MemberSettings[],
): Promise<MemberSettings> {
  const named = await settingsOfFile(path);
  return (
    merged([...found, named]).find(
      ({ kind, dataDirectory }) => kind !== "process" && dataDirectory === named.dataDirectory,
    ) ?? named
  );
}

/** Whether --data-dir names this member, by any path. */
export function usesDirectory({ flags, dataDirectory }: LocalMember, path: string): boolean {
  return (
    path !== "" &&
    (flags["data-dir"] === path || (dataDirectory !== undefined && isSamePath(dataDirectory, path)))
  );
}

/** The member with these flags, as it was seen over the network. */
export function viewOf(flags: MemberFlags, members: readonly MemberView[]): MemberView | undefined {
  const views = members.filter(({ endpoint, name }) => name === flags["name"] || isAt(flags, [endpoint]));
  return views.find(({ reachable }) => reachable) ?? views[0];
}

/** A lab without namespaces names the one member that counts as local. */
function labMembers(running: readonly LocalMember[]): LocalMember[] | undefined {
  const command = process.env["CAIRN_LAB_COMMAND"];
  if (command === undefined) return undefined;
  const directory = /--dir (\S+)/.exec(command)?.[1] ?? defaultDirectory();
  const state = readState(directory);
  return state?.members
    .filter(({ name }) => name === process.env["CAIRN_LAB_MEMBER"])
    .map(({ name }) => {
      const paths = memberPaths(directory, name);
      const flags = parseFlags(readText(paths.flags));
      const pid = running.find((one) => one.flags["data-dir"] === paths.data)?.pid;
      return { flags, ...(pid === undefined ? {} : { pid }), log: { kind: "file", path: paths.log } };
    });
}
