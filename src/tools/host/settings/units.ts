// Finds the systemd units that start a member, with their drop-ins and environment files, as systemd.unit(5) and
// systemd.exec(5) describe them. It reads files and never queries systemd, which may not be running.

import { existsSync, lstatSync, readlinkSync, statSync } from "node:fs";
import { hostname, totalmem } from "node:os";
import { basename, resolve } from "node:path";
import { sh } from "../../../base/shell.ts";
import { flagsIn, type Launch, serverArgs } from "./flags.ts";
import type { MachineFiles } from "./machine-files.ts";
import type { Defect, Flags } from "./member-settings.ts";

/** A file overrides files of the same name in later directories. */
const DIRECTORIES = [
  ...["/etc", "/run", "/usr/local/lib", "/usr/lib", "/lib"].map((top) => `${top}/systemd/system`),
  // These have only the drop-ins of `systemctl set-property`.
  ...["/etc", "/run"].map((top) => `${top}/systemd/system.control`),
];

export function unitLaunches(files: MachineFiles): Launch[] {
  const enabled = files.names(`${DIRECTORIES[0]}/multi-user.target.wants`);
  const names = new Set([...DIRECTORIES.flatMap((folder) => files.names(folder)), ...enabled]);
  return (
    [...names]
      .filter((name) => /[^@]\.service$/.test(name))
      // The temporary units of `cairn member switch` are no members.
      .filter((name) => !name.startsWith("cairn-trial-"))
      .filter((name) => !names.has(aliasTarget(name, files) ?? ""))
      .flatMap((name) => launchOf(name, files) ?? [])
  );
}

/**
 * Returns the unit for which `name` is an alias, as Debian's etcd2.service is for etcd.service. systemd loads that unit
 * once, and expands specifiers such as %p from its real name.
 */
function aliasTarget(name: string, files: MachineFiles): string | undefined {
  try {
    const paths = DIRECTORIES.map((folder) => `${files.root}${folder}/${name}`);
    const path = paths.find((each) => lstatSync(each, { throwIfNoEntry: false }) !== undefined);
    if (path === undefined) return undefined;
    const target = basename(readlinkSync(path));
    // A link from an instance to its template is no alias.
    return target === name || target.endsWith("@.service") ? undefined : target;
  } catch {
    // The file is not a link.
    return undefined;
  }
}

/** The --data-dir in the unit of a distribution. */
export function unitDataDirectory(name: string, files: MachineFiles): string | undefined {
  const args = splitArgs(lastSettings(name, files)["ExecStart"] ?? "");
  return serverArgs(args) === undefined ? flagsIn(args)["data-dir"] : undefined;
}

/** The milliseconds that systemd waits before it restarts the unit; 0 if it does not, or uses its short default. */
export function restartDelayOf(name: string, files: MachineFiles): number {
  const { Restart: policy = "no", RestartSec: span = "" } = lastSettings(name, files);
  if (policy === "no") return 0;
  const millisOf = (unit: string): number => TIME_UNITS.find(([pattern]) => pattern.test(unit))?.[1] ?? 1000;
  return [...span.matchAll(/([\d.]+) ?([a-z]*)/g)].reduce(
    (sum, [, count, unit]) => sum + (Number(count) || 0) * millisOf(unit!),
    0,
  );
}

/** From systemd.time(7). A number without a unit is in seconds. */
const TIME_UNITS: readonly (readonly [RegExp, number])[] = [
  [/^us/, 0.001],
  [/^ms/, 1],
  [/^m/, 60_000],
  [/^h/, 3_600_000],
];

function lastSettings(name: string, files: MachineFiles): Flags {
  const texts = unitFiles(name, files).map((path) => files.text(path) ?? "");
  return Object.fromEntries(assignments(texts.join("\n")));
}

export type Unit = {
  /** The unit's file, then its drop-ins. */
  readonly paths: readonly string[];
  /** The ExecStart= line, and its words with the variables expanded. */
  readonly command: string;
  readonly words: readonly string[];
  readonly variables: Flags;
  /** The values of a setting, such as EnvironmentFile. */
  readonly list: (key: string) => string[];
};

/** True if systemd starts the unit at boot. */
export function isEnabled(name: string, files: MachineFiles): boolean {
  return files.names(`${DIRECTORIES[0]}/multi-user.target.wants`).includes(name);
}

/** Undefined if the unit does not exist, or if `isWanted` rejects its ExecStart= line. */
export function readUnit(
  name: string,
  files: MachineFiles,
  isWanted: (command: string) => boolean = Boolean,
): Unit | undefined {
  const paths = unitFiles(name, files);
  const text = paths.map((path) => files.text(path) ?? "").join("\n");
  const settings = assignments(expanded(text, name, "%"));
  // An empty assignment resets a list.
  const list = (key: string): string[] => {
    const values = settings.filter(([each]) => each === key).map(([, value]) => value);
    return values.slice(values.lastIndexOf("") + 1);
  };
  const command =
    list("ExecStart")
      .at(-1)
      ?.replace(/^[-+!:]+/, "") ?? "";
  if (!isWanted(command)) return undefined;
  const variables = Object.fromEntries(list("Environment").flatMap(splitArgs).flatMap(assignments));
  for (const path of list("EnvironmentFile"))
    Object.assign(variables, variablesIn(files.text(path.replace(/^-/, "")) ?? ""));
  return { paths, command, words: commandArgs(command, variables), variables, list };
}

export type Setting = readonly [key: string, value: string];

/** The [Service] sections of a unit and its drop-ins, in order, in a form that means the same in a unit of another name. */
export function serviceSettings(name: string, files: MachineFiles): Setting[] {
  return unitFiles(name, files)
    .flatMap((path) => (files.text(path) ?? "").split(/^[ \t]*(?=\[[\w-]+\]\s*$)/m))
    .filter((section) => section.startsWith("[Service]"))
    .flatMap((section) => assignments(expanded(section, name, "%%")));
}

/** Replaces the specifiers that it knows, and %% with `percent`. */
function expanded(text: string, name: string, percent: string): string {
  const host = hostname();
  const instance = /^[^@]*@(.*)\.service$/.exec(name)?.[1] ?? "";
  const specifiers: Flags = {
    i: instance,
    H: host,
    l: host.split(".")[0]!,
    S: "/var/lib",
    E: "/etc",
    p: name.replace(/@.*|\.service$/, ""),
    I: instance.replaceAll("-", "/"),
    n: name,
    N: name.replace(/\.service$/, ""),
    "%": percent,
  };
  return text.replace(/%(.)/g, (all, letter: string) => specifiers[letter] ?? all);
}

/** The reasons for which systemd cannot start the unit. */
export function unitDefects(name: string, { command, list }: Unit, files: MachineFiles): Defect[] {
  const program = splitArgs(command)[0]!;
  const defects = [program, ...list("EnvironmentFile"), ...list("WorkingDirectory")]
    .filter((path) => /^\/[^*%$]*$/.test(path) && !files.exists(path))
    .map(
      (path): Defect => ({
        reason: path === program ? "program" : "file",
        text: `${path}, which ${name} refers to, does not exist`,
      }),
    );
  if (isMask(`${DIRECTORIES[0]}/${name}`, files))
    defects.push({ reason: "masked", text: name, command: sh`systemctl unmask ${name}` });
  return defects;
}

function launchOf(name: string, files: MachineFiles): Launch | undefined {
  const unit = readUnit(name, files, (line) => /etcd|cairn/i.test(line));
  const args = unit && serverArgs(unit.words);
  if (unit === undefined || args === undefined) return undefined;
  const { paths, command, variables, list } = unit;
  const directory = list("WorkingDirectory").at(-1)?.replace(/^-/, "") ?? "/";
  const program = splitArgs(command)[0]!;
  const flagFiles = list("EnvironmentFile").map((path) => path.replace(/^-/, ""));
  const environment = flagFiles.findLast((path) => files.exists(path));
  const file =
    environment === undefined || / --(name|initial-cluster)[= ][^$\\"]/.test(command)
      ? ({
          path: paths.findLast((path) => /^ExecStart=./m.test(files.text(path) ?? "")) ?? paths[0]!,
          form: "unit",
        } as const)
      : ({ path: environment, form: "environment" } as const);
  return {
    origin: {
      kind: "unit",
      source: paths[0]!,
      user: list("User").at(-1),
      log: { kind: "unit", name },
      distribution: "systemd",
      unit: name,
      launcher: {
        line: command,
        program: command.split(/[\s"']+/).find((word) => serverArgs([word]) !== undefined) ?? program,
      },
      file,
      definitions: paths,
      flagFiles,
      memoryLimitBytes: memoryLimitOf(unit),
      defects: unitDefects(name, unit, files),
    },
    args,
    variables,
    hostPath: (path) => resolve(directory, path),
  };
}

/** systemd's sizes are powers of 1024, or a percentage of the host's memory. MemoryLimit= is the old name of MemoryMax=. */
function memoryLimitOf({ list }: Unit): number | undefined {
  const limits = [list("MemoryMax").at(-1) ?? list("MemoryLimit").at(-1), list("MemoryHigh").at(-1)].flatMap(
    (text) => {
      const [, number, unit] = /^([\d.]+)([KMGT%]?)$/.exec(text ?? "") ?? [];
      if (unit === undefined) return [];
      return Number(number) * (unit === "%" ? totalmem() / 100 : 1024 ** ["", ..."KMGT"].indexOf(unit));
    },
  );
  return limits.length === 0 ? undefined : Math.min(...limits);
}

/** systemctl masks a unit with a link to /dev/null. */
function isMask(path: string, files: MachineFiles): boolean {
  return files.attempt(path, () => statSync(files.root + path).isCharacterDevice()) === true;
}

/** The unit's file or its template, then the drop-ins by name. */
function unitFiles(name: string, files: MachineFiles): string[] {
  const paths = [...new Set([name, name.replace(/@.*/, "@.service")])].flatMap((each) =>
    DIRECTORIES.map((folder) => `${folder}/${each}`),
  );
  const exists = (path: string): boolean => existsSync(files.root + path);
  // The drop-ins of an alias apply to the unit too.
  const aliases = files
    .names(DIRECTORIES[0]!)
    .filter((each) => each.endsWith(".service") && aliasTarget(each, files) === name)
    .flatMap((each) => DIRECTORIES.map((folder) => `${folder}/${each}`));
  // So do those of each prefix that ends with a dash, and those of all services.
  const prefixes = [...name.replace(/@.*/, "").matchAll(/-/g)].map(
    ({ index }) => `${name.slice(0, index)}-.service`,
  );
  const shared = [...prefixes.reverse(), "service"].flatMap((each) =>
    DIRECTORIES.map((folder) => `${folder}/${each}`),
  );
  const dropIns = new Map<string, string>();
  for (const folder of [...paths, ...aliases, ...shared]
    .map((path) => `${path}.d`)
    .filter(exists)
    .reverse())
    for (const file of files.names(folder))
      if (file.endsWith(".conf")) dropIns.set(file, `${folder}/${file}`);
  return [
    ...paths.filter((path) => exists(path) && !isMask(path, files)).slice(0, 1),
    ...[...dropIns.keys()].sort().map((file) => dropIns.get(file)!),
  ];
}

export function commandArgs(command: string, variables: Flags): string[] {
  const args = splitArgs(command);
  // Red Hat's unit: bash -c "GOMAXPROCS=$(nproc) /usr/bin/etcd …"
  if (args[1] === "-c") return commandArgs((args[2] ?? "").replace(/^(\w+=\S*\s+|exec\s+)*/, ""), variables);
  return args.flatMap((word) =>
    /^\$\w+$/.test(word)
      ? splitArgs(variables[word.slice(1)] ?? "")
      : word.replace(/\$\{(\w+)\}/g, (_, key: string) => variables[key] ?? ""),
  );
}

/** The variables of an environment file. */
export function variablesIn(text: string): Flags {
  return Object.fromEntries(
    assignments(text).map(([name, value]) => [name, value.replace(/^(["'])(.*)\1$/, "$2")]),
  );
}

function assignments(text: string): [string, string][] {
  const joined = text.replace(/^[ \t]*[#;].*\n?/gm, "").replaceAll("\\\n", " ");
  return [...joined.matchAll(/^[ \t]*(?:export +)?(\w+) *=(.*)$/gm)].map(([, name, value]) => [
    name!,
    value!.trim(),
  ]);
}

function splitArgs(line: string): string[] {
  return (line.match(/(?:"(?:\\.|[^"\\])*"|'[^']*'|[^\s"'])+/g) ?? []).map((word) =>
    word.replace(
      /(?<!\\)"((?:\\.|[^"\\])*)"|'([^']*)'/g,
      (_, double?: string, single?: string) => double?.replace(/\\(.)/g, "$1") ?? single ?? "",
    ),
  );
}
