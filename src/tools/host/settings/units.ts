// Finds the systemd units that start a member. A unit that cannot be read with certainty gives no member, but a line in
// `MachineFiles.unread`: a guess would end in etcd's defaults, and so in the wrong data directory.

import { totalmem } from "node:os";
import { basename } from "node:path";
import { sh } from "../../../base/shell.ts";
import { NotUnderstood } from "./doubts.ts";
import { flagsIn, hostPathOf, type Launch, serverArgs } from "./flags.ts";
import type { MachineFiles } from "./machine-files.ts";
import type { Defect, Flags, MemberSettings } from "./member-settings.ts";
import { scriptedProgram, scriptPathOf } from "./program-script.ts";
import { type Answers, askSystemd, NO_ANSWERS } from "./systemd/ask.ts";
import { Service } from "./systemd/service.ts";
import { nameSpecifiers, withSpecifiers } from "./systemd/specifiers.ts";
import { UnitFiles } from "./systemd/unit-files.ts";
import { type Start, scriptAt, Wrappers } from "./wrappers.ts";

/** A unit of this name is meant to run a member, whatever its command is. */
const MEMBER_UNIT = /^(etcd|cairn)(\d*|-member|-server|@.*)\.service$/;
/** The server with one of its flags, or in a directory of programs and without a subcommand. */
const SERVER_CALL =
  /\betcd["' \\\n]{1,80}--(?:name|data-dir|config-file|listen-|initial-|advertise-)|bin\/etcd["']?(?:$| {1,80}(?!--?version)[-$"\\])/m;

/** Asks systemd, if the machine is this host. `hasOther` means that Kubernetes runs a member here. */
export async function unitLaunches(units: UnitFiles, hasOther = false): Promise<Launch[]> {
  const names = candidatesOf(units);
  const answers = units.files.root === "" ? await askSystemd(names) : NO_ANSWERS;
  const launchOf = (name: string, mayBlock?: boolean) => launchOfUnit(name, units, answers, mayBlock) ?? [];
  const enabled = new Map(
    names.filter((name) => units.isEnabled(name)).map((name) => [name, launchOf(name)]),
  );
  // Systems such as Flatcar ship a unit that nobody uses.
  const hasMember = hasOther || [...enabled.values()].flat().length > 0;
  return names.flatMap((name) => enabled.get(name) ?? launchOf(name, !hasMember));
}

function candidatesOf(units: UnitFiles): string[] {
  return units.services().filter(
    (name) =>
      // The temporary units of `cairn member switch` are no members.
      !name.startsWith("cairn-trial-") &&
      /etcd|cairn|-(client|peer)-urls/i.test(name + new Service(name, units).list("ExecStart").at(-1)?.value),
  );
}

/** Undefined if the unit starts no member, or is not understood. Unless it `mayBlock`, that is not recorded. */
export function launchOfUnit(
  name: string,
  units: UnitFiles,
  answers: Answers = NO_ANSWERS,
  mayBlock = true,
): Launch | undefined {
  const service = new Service(name, units, answers);
  const line = service.list("ExecStart").at(-1);
  if (line === undefined) return undefined;
  const { files } = units;
  const wrappers = new Wrappers(files, service.doubts, (variable, place) =>
    service.variable(variable, {}, place),
  );
  const isMeant = (): boolean => {
    const named = /^[-@:+!]*(\/\S+)/.exec(line.value)?.[1];
    const scripts = [named ?? "", ...wrappers.scripts].map((path) => scriptAt(path, files) ?? "");
    const calls = [line.value, ...scripts].some((text) => SERVER_CALL.test(text));
    return service.value("Type") !== "oneshot" && (MEMBER_UNIT.test(name) || calls);
  };
  let start: Start | undefined;
  try {
    const variables = service.environment();
    const words = service.command(variables);
    start = wrappers.serverOf({ words, variables, directory: service.workingDirectory(), place: line.place });
    if (start === undefined)
      throw new NotUnderstood(line.place, "it is not known with which flags this command starts the member");
    return launchOf(service, units, start, { program: words[0]!, scripts: wrappers.scripts });
  } catch (error) {
    if (!(error instanceof NotUnderstood)) throw error;
    if (mayBlock && (start !== undefined || isMeant())) files.refuse(error.message);
    return undefined;
  }
}

/** `way` has the program that systemd runs, and the scripts that lead from it to the server. */
function launchOf(
  service: Service,
  units: UnitFiles,
  start: Start,
  way: { readonly program: string; readonly scripts: readonly string[] },
): Launch {
  const { name, paths, doubts } = service;
  const { files } = units;
  const line = service.list("ExecStart").at(-1)!;
  const user = service.value("User");
  const settings = Object.entries(start.variables).flatMap(([key, value]) =>
    key.startsWith("ETCD_") ? value : [],
  );
  const doubt = doubts.firstIn([...start.words, ...settings, start.directory, user ?? ""]);
  if (doubt !== undefined) throw doubt;
  const environmentFiles = service.environmentFiles();
  const flagFiles = [...environmentFiles.map(({ path }) => path), ...way.scripts];
  const edited = flagFiles.findLast((path) => files.exists(path));
  const hasFlags = / --(name|initial-cluster)[= ][^$\\"]/.test(line.value);
  // The variables of such a file could replace any of the others.
  const isAssumed = environmentFiles.some(
    ({ path, isOptional }) => files.utf8(path) === undefined && (!isOptional || files.exists(path)),
  );
  const program = start.words.find((word) => serverArgs([word]) !== undefined) ?? start.words[0]!;
  const launcher = launcherOf(service, program, files);
  return {
    origin: {
      kind: "unit",
      source: paths[0]!,
      user,
      log: { kind: "unit", name },
      distribution: "systemd",
      unit: name,
      launcher,
      ...(!units.isEnabled(name) && { isDisabled: true }),
      file:
        edited === undefined || hasFlags
          ? { path: line.path, form: "unit" }
          : { path: edited, form: "environment" },
      definitions: launcher.isSwitched ? [...paths, scriptPathOf(name)] : paths,
      flagFiles,
      memoryLimitBytes: memoryLimitOf(service),
      defects: defectsOf(service, launcher.isSwitched ? launcher.program : way.program, units),
      ...(isAssumed && { isAssumed }),
    },
    args: serverArgs(start.words) ?? start.words.slice(1),
    variables: Object.fromEntries(
      Object.entries(start.variables).map(([key, value]) => [key, doubts.asWritten(value)]),
    ),
    hostPath: hostPathOf(start.directory, service.mounts()),
  };
}

function launcherOf(
  service: Service,
  named: string,
  files: MachineFiles,
): NonNullable<MemberSettings["launcher"]> {
  const covered = service
    .mounts()
    .flatMap(({ host, inside }) => (host === scriptPathOf(service.name) ? inside : []));
  if (covered.length === 0) return { program: named };
  const isCovered = covered.some((path) => path === named || basename(path) === named);
  const program = (isCovered && scriptedProgram(service.name, files)) || named;
  return { program, isSwitched: isCovered || scriptedProgram(service.name, files) === named };
}

/** The reasons for which systemd cannot start the unit. */
function defectsOf(service: Service, program: string, units: UnitFiles): Defect[] {
  const { name } = service;
  const needed = service.environmentFiles().flatMap(({ path, isOptional }) => (isOptional ? [] : path));
  // systemd creates the directories that the unit declares.
  const isCreated = service.settings.some(({ key }) => /^(State|Runtime)Directory$/.test(key));
  const defects = [program, ...needed, (!isCreated && service.value("WorkingDirectory")) || ""]
    .filter((path) => /^\/[^\0$]*$/.test(path) && !units.files.exists(path))
    .map(
      (path): Defect => ({
        reason: path === program ? "program" : "file",
        text: `${path}, which ${name} refers to, does not exist`,
      }),
    );
  const [, second] = service.value("Type") === "oneshot" ? [] : service.list("ExecStart");
  if (second !== undefined)
    defects.push({
      reason: "settings",
      text: `${second.place} is a second ExecStart=, which needs an empty ExecStart= before it`,
    });
  if (units.isMasked(name))
    defects.push({ reason: "masked", text: name, command: sh`systemctl unmask ${name}` });
  return defects;
}

/** systemd's sizes are powers of 1024, or a percentage of the host's memory. MemoryLimit= is the old name of MemoryMax=. */
function memoryLimitOf(service: Service): number | undefined {
  const limits = [
    service.value("MemoryMax") ?? service.value("MemoryLimit"),
    service.value("MemoryHigh"),
  ].flatMap((text) => {
    const [, number, unit] = /^([\d.]+)([KMGT%]?)$/.exec(text ?? "") ?? [];
    if (unit === undefined) return [];
    return Number(number) * (unit === "%" ? totalmem() / 100 : 1024 ** ["", ..."KMGT"].indexOf(unit));
  });
  return limits.length === 0 ? undefined : Math.min(...limits);
}

export type Unit = {
  /** The unit's file, then its drop-ins. */
  readonly paths: readonly string[];
  readonly words: readonly string[];
  readonly variables: Flags;
  readonly user: string | undefined;
  readonly memoryLimit: string | undefined;
  readonly defects: readonly Defect[];
};

/**
 * Reads the files of a unit that need not be a member's. What is not known stays as it is written. Undefined if the unit
 * does not exist, or is not understood, which `MachineFiles.problems` then says.
 */
export function readUnit(name: string, units: UnitFiles): Unit | undefined {
  const service = new Service(name, units);
  const { paths, doubts } = service;
  try {
    const variables = service.environment();
    const words = service.command(variables).map((word) => doubts.asWritten(word));
    if (words.length === 0) return undefined;
    return {
      paths,
      words,
      variables: Object.fromEntries(
        Object.entries(variables).map(([key, value]) => [key, doubts.asWritten(value)]),
      ),
      user: service.value("User"),
      memoryLimit: service.value("MemoryMax") ?? service.value("MemoryLimit"),
      defects: defectsOf(service, words[0]!, units),
    };
  } catch (error) {
    if (!(error instanceof NotUnderstood)) throw error;
    if (paths.length > 0) units.files.problems.push(error.message);
    return undefined;
  }
}

/** The --data-dir in the unit of a distribution. */
export function unitDataDirectory(name: string, units: UnitFiles): string | undefined {
  const words = readUnit(name, units)?.words ?? [];
  return serverArgs(words) === undefined ? flagsIn(words)["data-dir"] : undefined;
}

/** The milliseconds that systemd waits before it restarts the unit; 0 if it does not, or uses its short default. */
export function restartDelayOf(name: string, files: MachineFiles): number {
  const service = new Service(name, new UnitFiles(files));
  if ((service.value("Restart") ?? "no") === "no") return 0;
  const span = service.value("RestartSec") ?? "";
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

export type Setting = readonly [key: string, value: string];

/** The [Service] sections of a unit and its drop-ins, in order, in a form that means the same in a unit of another name. */
export function serviceSettings(name: string, files: MachineFiles): Setting[] {
  const { settings, paths } = new Service(name, new UnitFiles(files));
  return settings.map(({ key, value }) => [
    key,
    withSpecifiers(value, nameSpecifiers(name, paths[0]!), String),
  ]);
}
