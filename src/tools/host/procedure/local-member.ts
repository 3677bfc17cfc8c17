// Finds the member that a command works on: the one that the doctor finds on this node, or the one that the flags
// describe. It never guesses between several.

import { existsSync, realpathSync } from "node:fs";
import { hostname } from "node:os";
import { dirname, isAbsolute, resolve } from "node:path";
import { Exit, fail } from "../../../cli/exit.ts";
import type { FlagSpec } from "../../../cli/flag.ts";
import type { FlagSet } from "../../../cli/flag-set.ts";
import { string } from "../../../cli/specs.ts";
import { isSamePath } from "../../../node/host/same-path.ts";
import { unlessRefused } from "../../../node/host/unless-refused.ts";
import { readText } from "../../../node/read-text.ts";
import type { MemberDirectories } from "../data-directory/facts.ts";
import { inspectDirectory } from "../data-directory/inspect.ts";
import { dialable, urlsOf } from "../settings/client-access.ts";
import { findMembers, merged, rankOf, settingsOfCommand } from "../settings/discovery.ts";
import type { Flags, MemberSettings } from "../settings/member-settings.ts";
import { variablesIn } from "../settings/systemd/syntax.ts";
import { DISTRUST_ADVICE, ignoredText } from "../settings/trust.ts";
import { doctorOn } from "./caller.ts";
import { Refusal } from "./plan.ts";
import { commandService, type Service, serviceOf } from "./service.ts";

export type LocalMember = MemberDirectories & {
  readonly name: string;
  /** Empty only for a bare configuration whose flags and data do not name them. */
  readonly peerUrls: readonly string[];
  readonly clientUrls: readonly string[];
  /** For a bare configuration, they are made from the command's flags and ETCD_ variables. */
  readonly settings: MemberSettings;
  /** Undefined if the operator stops and starts the member. */
  readonly service: Service | undefined;
};

/** etcd's flags that describe a member that cannot be found, or select one of several. */
const DESCRIBING_FLAGS = [
  string("name", "the member's --name, if it is not detected or this node has several members"),
  string("data-dir", "the member's --data-dir, if it is not detected or this node has several members"),
  string("wal-dir", "the member's --wal-dir, if it is not detected"),
  string("initial-advertise-peer-urls", "the member's peer URLs, if they are not detected"),
  string("advertise-client-urls", "the member's client URLs, if they are not detected"),
  string("config-file", "the member's configuration file, if it is not detected"),
  // These are accepted because operators paste a member's command line.
  ...[
    "initial-cluster",
    "initial-cluster-state",
    "initial-cluster-token",
    "listen-peer-urls",
    "listen-client-urls",
  ].map((name) => ({ ...string(name, "never used as the membership"), hidden: true })),
];

export const LOCAL_MEMBER_FLAGS: readonly FlagSpec[] = [
  ...DESCRIBING_FLAGS,
  string("stop-command", "a shell command that stops the member, if neither the kubelet nor systemd runs it"),
  string("start-command", "a shell command that starts the member in the background; needs --stop-command"),
];

/**
 * Throws a Refusal if there is no such member, or more than one. `check` sees the settings first, and may throw. With
 * `isOptional`, a machine without exactly one member gets a member without URLs or data.
 */
export async function findLocalMember(
  flags: FlagSet,
  check: (settings: MemberSettings) => void,
  isOptional: boolean,
  root = "",
): Promise<LocalMember> {
  // Without /proc, a running member would look stopped.
  if (process.platform !== "linux")
    throw new Refusal("this command needs Linux, because it finds the member through /proc");
  const args = DESCRIBING_FLAGS.filter(({ name }) => flags.string(name) !== "").map(
    ({ name }) => `--${name}=${flags.string(name)}`,
  );
  const labFile = process.env["CAIRN_LAB_SETTINGS"];
  const variables = labFile === undefined ? (process.env as Flags) : variablesIn(readText(labFile));
  const described = await settingsOfCommand(
    labFile ?? (flags.string("config-file") || "the flags of this command"),
    args,
    variables,
  );
  const settings = labFile === undefined ? await select(described, flags, isOptional, root) : described;
  check(settings);
  if (settings.distrust !== undefined)
    throw new Refusal(
      `the member's settings are not trusted, because ${settings.distrust}: ${DISTRUST_ADVICE}`,
    );
  if (settings.isAssumed)
    throw new Refusal(
      `the member's settings cannot be read: ${settings.defects?.[0]?.text ?? `${settings.source} names a file that is not readable, so try sudo`}`,
      doctorOn(settings.flags["name"] ?? hostname()),
    );
  const directories = {
    dataDirectory: resolve(lastingPath(settings, settings.dataDirectory, described.dataDirectory)),
    walDirectory:
      lastingPath(settings, settings.walDirectory, described.walDirectory) || described.walDirectory,
  };
  const identity = await identityOf(settings, directories, settings === described);
  return { ...directories, ...identity, settings, service: chooseService(settings, directories, flags) };
}

/** A path that leads through a process's working or root directory disappears when a command stops that process. */
function lastingPath({ kind }: MemberSettings, path: string, typed: string): string {
  if (kind !== "process" || !existsSync(path)) return path;
  // The path may exist only in the process's container.
  const real = unlessRefused(() => realpathSync.native(path)) ?? "";
  return [typed, real].find((each) => each !== "" && isSamePath(each, path)) ?? path;
}

/** True if the flags or variables say where the data is. */
export function namesDirectory({ flags }: MemberSettings): boolean {
  return Boolean(flags["data-dir"] || flags["config-file"]);
}

async function select(
  described: MemberSettings,
  flags: FlagSet,
  isOptional: boolean,
  root: string,
): Promise<MemberSettings> {
  const { members, problems, unread, ignored } = await findMembers(
    root,
    namesDirectory(described) ? [described] : [],
  );
  const name = flags.string("name");
  const matching = merged(
    members,
    flags.lookup("endpoints")?.changed ? flags.strings("endpoints") : [],
  ).filter((member) =>
    namesDirectory(described)
      ? isSamePath(member.dataDirectory, described.dataDirectory) ||
        (member.file !== undefined &&
          described.file !== undefined &&
          isSamePath(member.file.path, described.file.path))
      : name === "" || (member.flags["name"] || "default") === name,
  );
  // Of two members that the node is set up to run, the command may be meant for the one that has stopped.
  const ranks = matching[0] === undefined ? [] : rankOf(matching[0]) === 0 ? [0, 2] : [rankOf(matching[0])];
  const [found, ...more] = matching.filter((member) => ranks.includes(rankOf(member)));
  if (more.length > 0 && isOptional) return described;
  if (more.length > 0) {
    const list = [found!, ...more].map(
      (member) => `\n  ${lastingPath(member, member.dataDirectory, "")} (${member.source})`,
    );
    throw new Refusal(
      `this node has several members. Select one with --data-dir or --config-file:${list.join("")}`,
    );
  }
  // A stopped member that was found may not be the one that is meant.
  if (
    unread.length > 0 &&
    found?.pid === undefined &&
    !namesDirectory(described) &&
    !(found && name) &&
    !isOptional
  )
    throw new Refusal(
      `the member's settings are not understood: ${unread.join("; ")}. Correct that, or describe the member with --config-file, ` +
        "or with --name, --data-dir and --initial-advertise-peer-urls",
    );
  if (found !== undefined) return refuseContradiction(found, described, flags);
  if (namesDirectory(described) || isOptional) return refuseUnknownDirectory(described);
  const foreign =
    ignored.length === 0
      ? "Run"
      : `A process that any user could have started is ignored: ${ignoredText(ignored)}. If that is your member, add its --data-dir. Otherwise run`;
  const unreadable = problems.length === 0 ? "" : ` These files could not be read: ${problems.join("; ")}.`;
  throw new Refusal(
    `no member${name && ` named ${name}`} was found on this node.${unreadable} ${foreign} this command with sudo on a member's node, or describe ` +
      "the member with --config-file, or with --name, --data-dir and --initial-advertise-peer-urls",
  );
}

/** A relative data-dir depends on the member's working directory, which is not known while the member is stopped. */
function refuseUnknownDirectory(settings: MemberSettings): MemberSettings {
  const { file, flags, dataDirectory, isAssumed } = settings;
  if (file === undefined || isAssumed || isAbsolute(flags["data-dir"] ?? "")) return settings;
  if (existsSync(dataDirectory) || isSamePath(dirname(file.path), process.cwd())) return settings;
  throw new Refusal(
    `the data-dir in ${file.path} is a relative path, and ${dataDirectory} does not exist. Run this command in the member's working directory, or make that path absolute`,
  );
}

/** The member will start with its own settings, so a flag that says something else is a mistake. */
function refuseContradiction(
  found: MemberSettings,
  described: MemberSettings,
  flags: FlagSet,
): MemberSettings {
  for (const name of ["name", "wal-dir", "initial-advertise-peer-urls"] as const) {
    const [typed, own] = [flags.string(name), found.flags[name] ?? ""];
    const isSame =
      name === "wal-dir" ? isSamePath(described.walDirectory, found.walDirectory) : typed === own;
    if (typed !== "" && own !== "" && !isSame)
      throw new Refusal(
        `--${name} is ${typed}, but ${found.source} sets it to ${own}: omit the flag, or correct the member's settings first`,
      );
  }
  return found;
}

async function identityOf(
  settings: MemberSettings,
  directories: MemberDirectories,
  isBare: boolean,
): Promise<Pick<LocalMember, "name" | "peerUrls" | "clientUrls">> {
  const { flags } = settings;
  const peerUrls = urlsOf(flags, "initial-advertise-peer-urls");
  const clientUrls = [
    ...new Set([
      ...urlsOf(flags, "advertise-client-urls"),
      ...urlsOf(flags, "listen-client-urls").map(dialable),
      ...(flags["listen-client-urls"]?.split(",") ?? []).filter((url) => url.startsWith("unix")),
      // A restart applies what was edited meanwhile, such as a change to TLS.
      ...urlsOf(settings.nextFlags ?? {}, "listen-client-urls").map(dialable),
    ]),
  ];
  // The command line of a bare member may be incomplete. Otherwise a missing flag means etcd's default.
  const facts =
    isBare && !flags["config-file"] && !(flags["name"] && peerUrls.length > 0 && clientUrls.length > 0)
      ? await inspectDirectory(directories)
      : undefined;
  const stored = facts?.members?.find(({ id }) => id === facts.memberId);
  const fallback =
    facts === undefined
      ? { peerUrls: ["http://localhost:2380"], clientUrls: ["http://localhost:2379"] }
      : stored;
  return {
    name: flags["name"] || stored?.name || (namesDirectory(settings) || !isBare ? "default" : hostname()),
    peerUrls: peerUrls.length > 0 ? peerUrls : (fallback?.peerUrls ?? []),
    clientUrls: clientUrls.length > 0 ? clientUrls : (fallback?.clientUrls ?? []),
  };
}

function chooseService(
  settings: MemberSettings,
  directories: MemberDirectories,
  flags: FlagSet,
): Service | undefined {
  const [stop, start] = [flags.string("stop-command"), flags.string("start-command")];
  if ((stop === "") !== (start === ""))
    fail(Exit.BadArgs, "--stop-command and --start-command are needed together");
  if (stop !== "") return commandService(stop, start, directories);
  const { CAIRN_LAB_COMMAND: lab, CAIRN_LAB_MEMBER: name } = process.env;
  if (lab !== undefined)
    return commandService(`${lab} member stop ${name}`, `${lab} member start ${name}`, directories);
  return serviceOf(settings, directories);
}
