// Follows a path as the kernel does, and reports the way. It opens nothing.
import * as fs from "node:fs";
import { isAbsolute, join } from "node:path";

/** Linux's flag for a descriptor that holds an entry without opening it. Node does not export it. */
export const O_PATH = 0o1000_0000;
export const STICKY = 0o1000;
/** MAXSYMLINKS in Linux. */
const LINKS_MAX = 40;
export const THROUGH_PROCESS: RegExp = /^\/proc\/\d+\/(root|cwd)(?=\/|$)/;

export function fileError(code: string, message: string): Error {
  return Object.assign(new Error(message), { code });
}

/** What an entry turns out to be: a place to go on from, a link whose text leads on, or the end of the walk. */
export type Turn<Place> = { readonly at: Place; readonly isEnd?: boolean } | { readonly target: string };

/** Follows a path as the kernel does. Returns the place where it ends, and the names that were not entered. */
export function walkPath<Place>(
  path: string,
  startOf: (path: string) => Place,
  enter: (at: Place, name: string, isLast: boolean) => Turn<Place>,
): { at: Place; rest: string[] } {
  const rest = namesIn(path);
  let at = startOf(path);
  for (let links = 0; rest.length > 0;) {
    const turn = enter(at, rest.shift()!, rest.length === 0);
    if ("at" in turn) {
      at = turn.at;
      if (turn.isEnd) break;
    } else {
      if (++links > LINKS_MAX) throw fileError("ELOOP", `${path} has too many symbolic links`);
      rest.unshift(...namesIn(turn.target));
      if (turn.target.startsWith("/")) at = startOf(turn.target);
    }
  }
  return { at, rest };
}

export type Entry = { readonly path: string; readonly status: fs.Stats };

/**
 * Resolves a path, also through dangling links, and returns every existing entry on the way. A path into a container stays
 * in that container, where it is `inside`. The result is a report: a file call that relies on it must still use `reach`.
 */
export function trace(given: string): { real: string; inside: string; entries: Entry[] } {
  const path = isAbsolute(given) ? given : `${process.cwd()}/${given}`;
  const prefix = THROUGH_PROCESS.exec(path)?.[0];
  const root = prefix?.replace(/cwd$/, "root") ?? "/";
  const start = prefix?.endsWith("cwd") ? fs.readlinkSync(prefix) : "";
  const entries: Entry[] = [];
  const enter = (directory: string, name: string): Turn<string> => {
    const at = join(directory, name);
    const status = at === "/" ? undefined : statusOf(join(root, at));
    if (status !== undefined) entries.push({ path: join(root, at), status });
    return status?.isSymbolicLink() ? { target: fs.readlinkSync(join(root, at)) } : { at };
  };
  const inside = walkPath(start + path.slice(prefix?.length), () => "/", enter).at;
  return { real: join(root, inside), inside, entries };
}

/** Undefined if the entry is missing, or hidden from this user. */
function statusOf(path: string): fs.Stats | undefined {
  try {
    return fs.lstatSync(path);
  } catch {
    return undefined;
  }
}

function namesIn(path: string): string[] {
  return path.split("/").filter((name) => name !== "");
}
