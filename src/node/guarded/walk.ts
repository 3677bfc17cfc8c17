// Resolves a path for root's file calls, one name at a time: an entry that another user could replace is held
// by a descriptor, and another user's link is followed with that user's rights, never with root's.

import * as fs from "node:fs";
import { readText } from "../read-text.ts";
import { accountOf } from "./account.ts";
import { fileError, O_PATH, STICKY, type Turn, walkPath } from "./trace.ts";
import { asUser, isRoot, NOBODY, type User } from "./user.ts";

const PROC_MAGIC = 0x9fa0;
const TICK_MILLIS_MAX = 20;

/** `path` leads to the same entry for as long as the walk is open. */
type Held = { readonly path: string; readonly stats: fs.Stats };

export type Reached = {
  /** The path to give to the system call. */
  readonly path: string;
  /** Set if a link has led out of its owner's directories. The call must then be made with these rights. */
  readonly user?: User | undefined;
  /** True if another user may have put the entry there, or one on the way to it. */
  readonly isExposed?: boolean;
};

/** "entry" is for calls that do not follow a link in the last name: lstat, mkdir, rename, unlink, open with O_EXCL. */
export type Goal = "entry" | "target";

/** The path of an open file, if this system has one. Elsewhere links are still checked, but a race can be lost. */
export function descriptorPath(fd: number): string | undefined {
  return hasDescriptorPaths() ? `/proc/self/fd/${fd}` : undefined;
}

function hasDescriptorPaths(): boolean {
  return process.platform === "linux" && fs.existsSync("/proc/self/fd");
}

export function codeOf(error: unknown): string {
  return (error as NodeJS.ErrnoException).code ?? "";
}

/** Calls `use` with a path that no other user can redirect. Errors name `path`. Without root, it changes nothing. */
export function reach<T>(path: string, goal: Goal, use: (reached: Reached) => T): T {
  if (!isRoot() || path === "") return use({ path });
  const walk = new Walk(path);
  try {
    return use(walk.to(goal));
  } catch (error) {
    throw walk.explained(error);
  } finally {
    walk.close();
  }
}

class Walk {
  readonly #path: string;
  readonly #descriptors: number[] = [];
  /** False while only root could have changed the way, so that the path can be used as it was given. */
  #isExposed = false;
  #link: { readonly name: string; readonly user: User } | undefined;
  #lastPath = "";

  constructor(path: string) {
    this.#path = path;
  }

  to(goal: Goal): Reached {
    try {
      const reached = this.#resolve(goal);
      this.#lastPath = reached.path;
      if (this.#isExposed) return { ...reached, isExposed: true };
    } catch (error) {
      // The call itself reports a missing file best.
      if (this.#isExposed || !["ENOENT", "ENOTDIR"].includes(codeOf(error))) throw error;
    }
    return { path: this.#path };
  }

  explained(error: unknown): unknown {
    if (this.#link !== undefined && ["EACCES", "EPERM"].includes(codeOf(error))) {
      const { name, user } = this.#link;
      return fileError(
        "EFOREIGNLINK",
        `user ${user.uid} controls the link "${name}" in ${this.#path}, but has no access to its target. Remove the link; or, if it is yours, create it again as root with an absolute target`,
      );
    }
    if (error instanceof Error)
      error.message = error.message.replace(`'${this.#lastPath}'`, () => `'${this.#path}'`);
    return error;
  }

  close(): void {
    for (const fd of this.#descriptors) fs.closeSync(fd);
  }

  #resolve(goal: Goal): Reached {
    let isEntry = false;
    const { at, rest } = walkPath(this.#path, startOf, (directory, name, isLast) => {
      const path = `${directory.path === "/" ? "" : directory.path}/${name}`;
      this.#lastPath = path;
      isEntry = goal === "entry" && isLast;
      if (isEntry) return { at: { ...directory, path } };
      const turn = this.#enter(directory, name, path);
      return { ...turn, isEnd: this.#link !== undefined };
    });
    if (this.#link !== undefined) return { path: [at.path, ...rest].join("/"), user: this.#link.user };
    return { path: at.path + (!isEntry && this.#path.endsWith("/") ? "/" : "") };
  }

  #enter(at: Held, name: string, path: string): Turn<Held> {
    const isExposed = isReplaceable(at.stats, path);
    this.#isExposed ||= isExposed;
    const next = isExposed ? this.#hold(path, "entry") : { path, stats: fs.lstatSync(path) };
    if (!next.stats.isSymbolicLink()) {
      // Without fs.protected_hardlinks, a user can give any file a second name in a directory of that user.
      const isSecondName = next.stats.isFile() && next.stats.nlink > 1 && next.stats.uid !== at.stats.uid;
      if (isSecondName && isOtherUser(at.stats) && readText("/proc/sys/fs/protected_hardlinks") !== "1\n")
        this.#link = { name, user: accountOf(at.stats) };
      return { at: next };
    }
    // A link such as /proc/PID/root is the kernel's, and its text does not say where it leads.
    if (fs.statfsSync(at.path).type === PROC_MAGIC) return { at: this.#hold(path, "target") };
    const target = fs.readlinkSync(path);
    const author = authorOf(next.stats, isExposed ? at.stats : undefined, target);
    if (author !== undefined) return { at: this.#follow(at, name, accountOf(author)) };
    if (isExposed) requireSettled(path, next.stats, target);
    return { target };
  }

  #follow(directory: Held, name: string, user: User): Held {
    this.#isExposed = true;
    // The user may not be allowed to enter the parents of the directory.
    this.#lastPath = `${this.#hold(directory.path, "target").path}/${name}`;
    this.#link = { name, user };
    const target = asUser(user, () => this.#hold(this.#lastPath, "target"));
    if (target.stats.isDirectory() && target.stats.uid === user.uid) this.#link = undefined;
    return target;
  }

  #hold(path: string, goal: Goal): Held {
    if (!hasDescriptorPaths())
      return { path, stats: goal === "entry" ? fs.lstatSync(path) : fs.statSync(path) };
    const fd = fs.openSync(path, O_PATH | (goal === "entry" ? fs.constants.O_NOFOLLOW : 0));
    this.#descriptors.push(fd);
    return { path: `/proc/self/fd/${fd}`, stats: fs.fstatSync(fd) };
  }
}

function startOf(whole: string): Held {
  const path = whole.startsWith("/") ? "/" : ".";
  return { path, stats: fs.statSync(path) };
}

function isReplaceable(directory: fs.Stats, entry: string): boolean {
  if (isOtherUser(directory)) return true;
  if ((directory.mode & 0o022) === 0) return false;
  return (directory.mode & STICKY) === 0 || fs.lstatSync(entry, { throwIfNoEntry: false })?.uid !== 0;
}

/** In a user namespace, the files of the host's root appear to be nobody's. */
function isOtherUser({ uid }: fs.Stats): boolean {
  return uid !== 0 && (uid !== NOBODY || /^$|4294967295/.test(readText("/proc/self/uid_map")));
}

/**
 * Returns undefined for root. `directory` is set if others can write it. Root's link is theirs once they have renamed it,
 * which sets its ctime but not its mtime. A relative link also changes its meaning if they move its directory.
 */
function authorOf(link: fs.Stats, directory: fs.Stats | undefined, target: string): User | undefined {
  if (isOtherUser(link)) return link;
  if (directory === undefined) return undefined;
  const isMoved = link.ctimeMs !== link.mtimeMs || link.nlink > 1;
  if (isOtherUser(directory)) return isMoved || !target.startsWith("/") ? directory : undefined;
  return isMoved ? { uid: NOBODY, gid: directory.gid } : undefined;
}

/**
 * Node reads a link only by its name, so another link could have been swapped in for that moment. A rename changes the
 * ctime, but only once the kernel's clock has ticked.
 */
function requireSettled(path: string, before: fs.Stats, target: string): void {
  if (Math.abs(Date.now() - before.ctimeMs) < TICK_MILLIS_MAX)
    Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, TICK_MILLIS_MAX);
  const isInPlace = (): boolean => {
    const { ino, ctimeMs } = fs.lstatSync(path);
    return ino === before.ino && ctimeMs === before.ctimeMs;
  };
  if (!(isInPlace() && fs.readlinkSync(path) === target && isInPlace()))
    throw fileError("ESTALE", `a link in '${path}' was replaced while it was read`);
}
