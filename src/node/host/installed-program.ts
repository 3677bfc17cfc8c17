// Finds another program that a tool wants to ask, such as systemctl or kubectl. The tools often run as root, so they must
// never start one that a less privileged user can replace.
import { statSync } from "node:fs";
import { delimiter, resolve } from "node:path";
import { operators, otherWriters } from "./file-trust.ts";
import { unlessRefused } from "./unless-refused.ts";

export type Environment = Readonly<Record<string, string | undefined>>;

/** The file that a shell would start for `name`, which may also be a path. */
export function findProgram(name: string, environment: Environment): string | undefined {
  const folders = name.includes("/") ? [""] : (environment["PATH"]?.split(delimiter) ?? []);
  const isProgram = (path: string): boolean => {
    const status = statSync(path);
    return status.isFile() && (status.mode & 0o111) !== 0;
  };
  return folders.map((folder) => resolve(folder, name)).find((path) => unlessRefused(() => isProgram(path)));
}

/** Undefined if the program is not installed, or if another user can change it. */
export function trustedProgram(name: string, environment: Environment): string | undefined {
  const path = findProgram(name, environment);
  return path !== undefined && otherWriters(path, operators()).length === 0 ? path : undefined;
}

/** The last line of a program's error output, without anything that could be a secret. */
export function lastLine(text: string): string {
  const line = text.trim().split("\n").at(-1) ?? "";
  return line.replace(/[\w+/=.~-]{32,}/g, "…").slice(0, 300);
}
