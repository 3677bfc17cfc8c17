// Reads a member's flags from a command line, variables or a configuration file. It checks nothing: the member may be
// of any version, and invalid settings must be visible too.

import { basename, join, relative, resolve } from "node:path";
import { NOT_IN_FILE } from "../../../config/config-file.ts";
import { FLAG_BY_NAME } from "../../../config/flag-table.ts";
import { PROGRAM_FLAG } from "../../../node/process/executable-layout.ts";
import type { Flags, MemberFlagName, MemberFlags, MemberSettings } from "./member-settings.ts";

/** The command line and environment with which a member is started. */
export type Launch = {
  readonly origin: Omit<MemberSettings, "flags" | "dataDirectory" | "walDirectory" | "hostPath">;
  readonly args: readonly string[];
  readonly variables: Flags;
  /** Maps a path as the member sees it to the path on the host. */
  readonly hostPath: (path: string) => string;
};

/** The `hostPath` of a member that runs in `directory`, and sees some directories of the host elsewhere. */
export function hostPathOf(
  directory: string,
  mounts: readonly { readonly inside: string; readonly host: string }[],
): Launch["hostPath"] {
  const innermostFirst = mounts
    .map(({ inside, host }) => ({ inside: resolve("/", inside), host }))
    .sort((a, b) => b.inside.length - a.inside.length);
  return (given) => {
    const path = resolve("/", directory, given);
    const mount = innermostFirst.find(({ inside }) => `${path}/`.startsWith(`${inside}/`));
    return mount === undefined ? path : join(mount.host, relative(mount.inside, path));
  };
}

const TOOL =
  /^(audit|backup|cert|cluster|completion|dashboard|doctor|entry|export|inspect|journal|lab|member|restore(-keys)?|version)$/;

/**
 * The arguments of a server's command line: `etcd …`, `cairn …`, `node …/bin/etcd …`. Undefined for
 * everything else.
 */
export function serverArgs(all: readonly string[]): readonly string[] | undefined {
  if (all[1]?.startsWith(PROGRAM_FLAG))
    return serverArgs([all[1].slice(PROGRAM_FLAG.length), ...all.slice(2)]);
  const isServer = (word: string | undefined): boolean =>
    /^(etcd|cairn|cairnd)(-\d[\w.]*)?(\.js)?$/.test(basename(word ?? ""));
  // Only Node's script counts: the word "etcd" may also be an argument of another script.
  const isScript = (word: string, at: number): boolean =>
    at > 0 && !word.startsWith("-") && !["-r", "--require", "--import"].includes(all[at - 1]!);
  const at = /^node/.test(basename(all[0] ?? "")) ? all.findIndex(isScript) : 0;
  if (!isServer(all[at])) return undefined;
  const [first, ...rest] = all.slice(at + 1);
  // As in bin/cairn, flags may precede a tool. `cairn --data-dir DIR member stop` must not take itself for the member.
  const command = all.find((word, i) => i > at && !word.startsWith("-") && !/^-[^=]+$/.test(all[i - 1]!));
  if (basename(all[at]!).startsWith("cairn") && TOOL.test(command ?? "")) return undefined;
  if (first === "serve") return rest;
  if (/^--?(version|help|h)$/.test(first ?? "")) return undefined;
  return first === undefined || first.startsWith("-") ? all.slice(at + 1) : undefined;
}

/** `--name=a`, `--name a`, `-name a`, and `--client-cert-auth` alone. */
export function flagsIn(args: readonly string[]): Record<string, string> {
  const flags: Record<string, string> = {};
  for (let at = 0; at < args.length; at++) {
    const [, name, value] = /^--?([a-z][\w-]*)(?:=(.*))?$/s.exec(args[at]!) ?? [];
    if (name === undefined) continue;
    const [next, kind] = [args[at + 1], FLAG_BY_NAME.get(name)?.kind];
    // As in Go, the value of a flag may begin with a dash. That is not known of another program's flags.
    const takesNext =
      next !== undefined && (!next.startsWith("-") || (kind !== undefined && kind !== "bool"));
    flags[name] = value ?? (takesNext ? args[++at]! : "true");
  }
  return flags;
}

/** The names of all of a member's flags, including unknown ones. They serve to look the flags up again. */
export function flagNames(flags: MemberFlags): MemberFlagName[] {
  return Object.keys(flags) as MemberFlagName[];
}

/** `ETCD_DATA_DIR` → `data-dir`. Like etcd, it ignores an empty variable. */
export function flagsOfVariables(variables: Flags): Record<string, string> {
  return Object.fromEntries(
    Object.entries(variables)
      .filter(([name, value]) => name.startsWith("ETCD_") && value !== "")
      .map(([name, value]) => [
        name
          .replace(/^ETCD_/, "")
          .toLowerCase()
          .replaceAll("_", "-"),
        value,
      ]),
  );
}

/**
 * Converts a configuration file to flags. Its keys are the flags' names, except for the nested TLS settings. As in etcd,
 * the case of a key does not matter, and of two spellings the one that sorts last wins.
 */
export function flagsOfConfiguration(settings: unknown): Flags {
  const groups = new Map([
    ["client-transport-security", ""],
    ["peer-transport-security", "peer-"],
  ]);
  // etcd's sample file has keys without values, such as `wal-dir:`.
  const entriesOf = (map: unknown, name: string): [string, unknown][] => {
    if (typeof map !== "object" || Array.isArray(map))
      throw new Error(`${name} is not a map of keys and values`);
    return Object.entries(map ?? {})
      .filter(([, value]) => value !== null)
      .sort(([a], [b]) => (a < b ? -1 : 1))
      .map(([key, value]) => [key.toLowerCase(), value]);
  };
  const pairs = entriesOf(settings, "the file").flatMap(([name, value]): [string, unknown][] => {
    const prefix = groups.get(name);
    if (prefix === undefined) return NOT_IN_FILE.has(name) ? [] : [[name, value]];
    return entriesOf(value, name).map(([key, one]) => [prefix + key, one]);
  });
  return Object.fromEntries(pairs.map(([name, value]) => [name, String(value)]));
}
