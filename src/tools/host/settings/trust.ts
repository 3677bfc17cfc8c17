// Decides which processes and files may describe a member of this node (decision 385). Of any other process, only the
// command line is read, and only to tell the operator about it.

import { statSync } from "node:fs";
import { basename, join, resolve } from "node:path";
import { entriesBelow } from "../../../node/guarded/files.ts";
import { NOBODY } from "../../../node/guarded/user.ts";
import { isShared, operators, otherWriters, writerText } from "../../../node/host/file-trust.ts";
import {
  type Expected,
  evidenceOf,
  isInStaticPod,
  systemUnitsOf,
  whyForeign,
} from "../../../node/host/process-trust.ts";
import { filesOpenForWriting, isOnOurMount, unverifiedProcesses } from "../../../node/host/processes.ts";
import { isSamePath } from "../../../node/host/same-path.ts";
import { unlessRefused } from "../../../node/host/unless-refused.ts";
import { wordsOfTitle } from "../../../node/process/title.ts";
import { LOCK_NAME, logDirectory } from "../../../storage/log/files/paths.ts";
import { serverArgs } from "./flags.ts";
import { MachineFiles } from "./machine-files.ts";
import type { IgnoredProcess, MemberSettings } from "./member-settings.ts";
import { areServerArgs } from "./server-program.ts";

/** A member that the node's files declare, or that the operator has named. */
export type Known = Pick<
  MemberSettings,
  "dataDirectory" | "walDirectory" | "user" | "unit" | "file" | "launcher"
>;

export type MemberProcess = { readonly pid: number; readonly uid: number; readonly args: readonly string[] };

/** The account that packages, k0s and RKE2 create for the member. */
const SERVICE_USER = "etcd";

/** A process that holds a known directory comes before one that only has the right user. */
export function memberProcesses(
  known: readonly Known[],
  files: MachineFiles,
): { believed: MemberProcess[]; ignored: IgnoredProcess[] } {
  const expected = expectedOf(known, files);
  const holders: MemberProcess[] = [];
  const others: MemberProcess[] = [];
  const ignored: IgnoredProcess[] = [];
  for (const { pid, words } of unverifiedProcesses()) {
    // Cairn sets its process title to the command line, which makes it a single argument.
    const all = words.length === 1 ? wordsOfTitle(words[0]!) : words;
    const isDeclared = known.some(({ launcher }) => launcher !== undefined && launcher.program === all[0]);
    const isRenamed =
      (isDeclared || areServerArgs(all.slice(1))) && serverArgs(all.slice(0, 1)) === undefined;
    const args = serverArgs(all) ?? (isRenamed ? serverArgs(["etcd", ...all.slice(1)]) : undefined);
    const evidence = args && evidenceOf(pid);
    if (args === undefined || evidence === undefined) continue;
    const why = whyForeign(evidence, expected);
    const found = { pid, uid: evidence.uids[0]!, args };
    if (holdsAny(pid, known)) holders.push(found);
    else if (why === undefined) others.push(found);
    else ignored.push({ pid, text: `process ${pid} ${why}` });
  }
  return { believed: [...holders, ...others], ignored };
}

export function expectedOf(known: readonly Known[], files = new MachineFiles("")): Expected {
  return {
    users: [...files.userIds(SERVICE_USER), ...known.flatMap((member) => usersOf(member, files))],
    // A unit that starts the member through a script is recognized only by its name.
    isUnit: (name) => /^[^@]*(etcd|cairn)/.test(name) || known.some(({ unit }) => unit === name),
  };
}

/** The owner of the data controls the member anyway, unless any user could have created the directory. */
function usersOf({ user, unit, dataDirectory }: Known, files: MachineFiles): number[] {
  const [own, parent] = [dataDirectory, `${dataDirectory}/..`].map((path) =>
    unlessRefused(() => statSync(path)),
  );
  const isOpen = unit !== undefined && ((parent?.mode ?? 0) & 0o002) !== 0;
  return [...files.userIds(user), ...(own === undefined || isOpen ? [] : [own.uid])];
}

/**
 * Why a snapshot file, or a directory with everything in it, is no source of data for this member. Undefined if only the
 * operators and the member's user can have written it or put it there, so that nobody else can replace it later either.
 */
export function whyUntrustedSource(
  path: string,
  member: Known,
  files = new MachineFiles(""),
): string | undefined {
  const users = [...operators(files.root), ...files.userIds(SERVICE_USER), ...usersOf(member, files)];
  const group = unlessRefused(() => statSync(member.dataDirectory).gid);
  const names = unlessRefused(() => [...entriesBelow(path).keys()]);
  const stranger = (names ?? [""])
    .flatMap((name) => otherWriters(`${path}/${name}`, users))
    .find(({ by, status }) => by !== "group" || status.gid !== group);
  return stranger ? writerText(stranger) : names ? undefined : `${path} cannot be read`;
}

/**
 * The user of the member's process, if that process may decide who owns the data: it has the member's files open for
 * writing, or its unit or the kubelet has started it. Running as an expected user proves nothing about that same user.
 */
export function provenUserOf(member: Known & Pick<MemberSettings, "pid" | "pod">): number | undefined {
  const { pid, pod, unit } = member;
  const evidence = pid === undefined ? undefined : evidenceOf(pid);
  if (pid === undefined || evidence === undefined) return undefined;
  const isSupervised =
    pod === undefined ? systemUnitsOf(evidence).some((name) => name === unit) : isInStaticPod(evidence);
  const holdsDeleted = filesOpenForWriting(pid).some(
    ({ link, path }) =>
      locksOf(member).some((lock) => path === `${resolve(lock)} (deleted)`) && isOnOurMount(link),
  );
  return isSupervised || holdsDeleted || holdsAny(pid, [member]) ? evidence.uids[1] : undefined;
}

function locksOf({ dataDirectory, walDirectory }: Known): string[] {
  return [`${dataDirectory}/member/snap/db`, join(logDirectory(dataDirectory, walDirectory), LOCK_NAME)];
}

/** Compares inodes, because a process with a mount namespace can give its files any path. */
function holdsAny(pid: number, known: readonly Known[]): boolean {
  const locks = known.flatMap(locksOf);
  return (
    locks.length > 0 &&
    filesOpenForWriting(pid).some(({ link, path }) =>
      locks.some((lock) => basename(lock) === basename(path) && isSamePath(link, lock)),
    )
  );
}

/** A busy node may have hundreds of pods with an etcd. */
const MENTIONED_MAX = 3;

export function ignoredText(ignored: readonly IgnoredProcess[]): string {
  const texts = ignored.slice(0, MENTIONED_MAX).map(({ text }) => text);
  return [...texts, ...(ignored.length > MENTIONED_MAX ? ["there are more"] : [])].join("; ");
}

/**
 * Adds who else can change the member's settings. Its own user may write its flags, but not its unit or manifest, which
 * decide what root runs. `uid` is the user of its process, if the settings are those of a process.
 */
export function withWriters(
  member: MemberSettings,
  files: MachineFiles,
  named: readonly Known[],
  uid?: number,
): MemberSettings {
  const { definitions = [], flagFiles = [], source, pod } = member;
  const writersOf = (paths: readonly string[], users: readonly number[]) =>
    paths.flatMap((path) => otherWriters(files.root + path, [...operators(files.root), ...users]));
  const own = uid === undefined ? [...files.userIds(SERVICE_USER), ...usersOf(member, files)] : [uid];
  const unnamed = flagFiles.filter((path) => !named.some(({ file }) => file && isSamePath(file.path, path)));
  // Write access for a group is an administrator's decision, as in MicroK8s. That does not hold for the directories
  // in which a moved manifest is only looked for.
  const [stranger] = [...writersOf(definitions, []), ...writersOf(unnamed, own)].filter(
    ({ by, path }) => by !== "group" || (source === pod?.aside && !path.startsWith(`${files.root}/etc/`)),
  );
  // A group may include the member's user, and an access control list shows only as the group's write permission.
  const [user = NOBODY] = member.user ? files.userIds(member.user) : [0];
  const authorOf = (path: string): number | undefined =>
    writersOf([path], []).find(({ by }) => by === "owner")?.status.uid ??
    (user !== 0 && isShared(files.root + path) ? user : undefined);
  const authored = flagFiles.find((path) => authorOf(path) !== undefined);
  const author =
    uid !== undefined && !operators().includes(uid)
      ? uid
      : authored === undefined
        ? undefined
        : authorOf(authored);
  return {
    ...member,
    ...(stranger && { distrust: writerText(stranger) }),
    ...(author !== undefined && { author }),
    ...(authored !== undefined && { authored }),
  };
}

export const DISTRUST_ADVICE = "check the content, then make root the only user who can change that path";
