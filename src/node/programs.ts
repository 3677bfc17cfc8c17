// Finds and starts every outside program. The tools often run as root, so they must never start one that a less
// privileged user can replace, or hand that user's folders on in PATH.

import * as childProcess from "node:child_process";
import { statSync } from "node:fs";
import { delimiter, dirname, resolve } from "node:path";
import { promisify } from "node:util";
import { printable } from "../base/printable.ts";
import { isRoot } from "./guarded/user.ts";
import { operators, otherWriters, type Writer, writerText } from "./host/file-trust.ts";
import { unlessRefused } from "./host/unless-refused.ts";
import { NODE_FOLDER } from "./process/own-files.ts";
import { readText } from "./read-text.ts";

export type Environment = Readonly<Record<string, string | undefined>>;

export type Located =
  | { readonly state: "found"; readonly path: string }
  | { readonly state: "missing" }
  | { readonly state: "distrusted"; readonly reason: string };

/** The files that a shell would consider for `name`, which may also be a path. It would start the first. */
export function programsNamed(name: string, environment: Environment): string[] {
  const folders = name.includes("/") ? [""] : (environment["PATH"]?.split(delimiter) ?? []);
  const isProgram = (path: string): boolean => {
    const status = statSync(path, { throwIfNoEntry: false });
    return status?.isFile() === true && (status.mode & 0o111) !== 0;
  };
  return folders
    .map((folder) => resolve(folder, name))
    .filter((path) => unlessRefused(() => isProgram(path)));
}

/** Passes over each program that another user can change, and tells the user of it. */
export function locateProgram(name: string, environment: Environment = process.env): Located {
  let located: Located = { state: "missing" };
  for (const path of programsNamed(name, environment)) {
    const [writer] = strangersTo(path);
    if (writer === undefined) return { state: "found", path };
    located = { state: "distrusted", reason: writerText(writer) };
    if (!reported.has(path)) report(path, located.reason);
    reported.set(path, located.reason);
  }
  return located;
}

/** Undefined if the program is missing or distrusted. */
export function trustedProgram(name: string, environment: Environment): string | undefined {
  const located = locateProgram(name, environment);
  return located.state === "found" ? located.path : undefined;
}

/** Who can change the file although this process must not obey them. The folder of Node itself is obeyed already. */
export function strangersTo(path: string, users?: readonly number[]): Writer[] {
  if (!isRoot() || [path, dirname(path)].includes(NODE_FOLDER)) return [];
  const trusted = users ?? operators();
  return otherWriters(path, trusted).filter(
    ({ by, status }) => by !== "group" || hasOthers(status.gid, trusted),
  );
}

/** Debian gives /usr/local to the group staff, which has no members. Those of a group that is not listed are unknown. */
function hasOthers(gid: number, users: readonly number[]): boolean {
  const [groups, accounts] = ["group", "passwd"].map((file) =>
    readText(`/etc/${file}`)
      .split("\n")
      .map((line) => line.split(":")),
  );
  const entries = groups!.filter(([, , id]) => id === `${gid}`);
  const members = [
    ...entries.flatMap(([, , , names = ""]) => names.split(",").filter(Boolean)),
    ...accounts!.flatMap(([name, , , id]) => (id === `${gid}` ? name! : [])),
  ];
  const uidOf = (member: string): number => Number(accounts!.find(([name]) => name === member)?.[2]);
  return entries.length === 0 || members.some((member) => !users.includes(uidOf(member)));
}

const reported = new Map<string, string>();

/** The reason for each program that was passed over so far. */
export const distrustedPrograms: ReadonlyMap<string, string> = reported;

let report = (path: string, reason: string): void =>
  void process.stderr.write(`${distrustText(path, reason)}\n`);

export function distrustText(path: string, reason: string): string {
  return printable(`Warning: ${path} is not run, because ${reason}.`);
}

/** Replaces the line on stderr, with which the user is told once of each distrusted program. */
export function onDistrust(listener: typeof report): void {
  report = listener;
}

/** No program is found in this folder. An empty PATH would mean the current one. */
const NOWHERE = "/nonexistent";

/** A name is looked up. A path is our own, or the caller has judged it. */
function trusting<Start extends (...all: never[]) => unknown>(method: () => Start): Start {
  const start = (
    file: string,
    args: readonly string[],
    options: childProcess.CommonOptions = {},
    ...more: unknown[]
  ) => {
    const call = (...all: unknown[]): unknown => Reflect.apply(method(), undefined, [...all, ...more]);
    if (!isRoot()) return call(file, args, options);
    const { env = process.env } = options;
    const PATH = env["PATH"] ?? "/usr/bin:/bin";
    const path = file.includes("/") ? file : trustedProgram(file, { PATH });
    const users = operators();
    const folders = PATH.split(delimiter).filter(
      (one) => path && strangersTo(resolve(one), users).length === 0,
    );
    const kept = folders.join(delimiter) || NOWHERE;
    return call(path ?? file, args, kept === PATH ? options : { ...options, env: { ...env, PATH: kept } });
  };
  return start as unknown as Start;
}

/** These are Node's functions, but the array of arguments cannot be left out. A distrusted program is not found. */
export const spawn: typeof childProcess.spawn = trusting(() => childProcess.spawn);
export const spawnSync: typeof childProcess.spawnSync = trusting(() => childProcess.spawnSync);
export const execFile: typeof childProcess.execFile = trusting(() => childProcess.execFile);
// Without this, `promisify` would give the output alone, although its type promises an object.
Object.assign(execFile, { [promisify.custom]: trusting(() => promisify(childProcess.execFile)) });
export const execFileSync: typeof childProcess.execFileSync = trusting(() => childProcess.execFileSync);

/** The last line of a program's error output, without anything that could be a secret. */
export function lastLine(text: string): string {
  const line = text.trim().split("\n").at(-1) ?? "";
  return line.replace(/[\w+/=.~-]{32,}/g, "…").slice(0, 300);
}
