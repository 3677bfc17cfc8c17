// Resolves a path for root, one name at a time. An entry that another user could replace is held by a descriptor, and is
// used only through it. Another user's link is followed by the kernel with that user's rights, never with root's.
import * as fs from "node:fs";
import { readText } from "../read-text.ts";
import { accountOf, asUser, isRoot, NOBODY, type User } from "./user.ts";

/** Linux's flag for a descriptor that holds an entry without opening it. Node does not export it. */
const O_PATH = 0o1000_0000;
const STICKY = 0o1000;
const PROC_MAGIC = 0x9fa0;
/** MAXSYMLINKS in Linux. */
const LINKS_MAX = 40;
const TICK_MILLIS_MAX = 20;

/** `path` leads to the same entry for as long as the walk is open. */
type Held = { readonly path: string; readonly stats: fs.Stats };

export type Reached = {
  /** The path to give to the system call. */
  readonly path: string;
  /** Set if a link has led out of its owner's directories. The call must then be made with these rights. */
  readonly user?: User | undefined;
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

export function fileError(code: string, message: string): Error {
  return Object.assign(new Error(message), { code });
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
      if (this.#isExposed) return reached;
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
    const names = namesIn(this.#path);
    let at = startOf(this.#path);
    for (let links = 0; names.length > 0; ) {
      const name = names.shift()!;
      const path = `${at.path === "/" ? "" : at.path}/${name}`;
      this.#lastPath = path;
      if (goal === "entry" && names.length === 0) return { path };
      const isExposed = isReplaceable(at.stats, path);
      this.#isExposed ||= isExposed;
      const next = isExposed ? this.#hold(path, "entry") : { path, stats: fs.lstatSync(path) };
      if (!next.stats.isSymbolicLink()) {
        // Without fs.protected_hardlinks, a user can give any file a second name in a directory of that user.
        const isSecondName = next.stats.isFile() && next.stats.nlink > 1 && next.stats.uid !== at.stats.uid;
        if (isSecondName && isOtherUser(at.stats) && readText("/proc/sys/fs/protected_hardlinks") !== "1\n")
          this.#link = { name, user: accountOf(at.stats) };
        at = next;
      } else if (++links > LINKS_MAX) throw fileError("ELOOP", `${this.#path} has too many symbolic links`);
      // A link such as /proc/PID/root is the kernel's, and its text does not say where it leads.
      else if (fs.statfsSync(at.path).type === PROC_MAGIC) at = this.#hold(path, "target");
      else {
        const target = fs.readlinkSync(path);
        const author = authorOf(next.stats, at.stats, target);
        if (author !== undefined) at = this.#follow(at, name, accountOf(author));
        else {
          if (isExposed) requireSettled(path, next.stats, target);
          names.unshift(...namesIn(target));
          if (target.startsWith("/")) at = startOf(target);
        }
      }
      if (this.#link !== undefined) return { path: [at.path, ...names].join("/"), user: this.#link.user };
    }
    return { path: at.path + (this.#path.endsWith("/") ? "/" : "") };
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

function namesIn(path: string): string[] {
  return path.split("/").filter((name) => name !== "");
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

/** Returns undefined for root. A relative link changes its meaning if the owner of its directory moves it. */
function authorOf(link: fs.Stats, directory: fs.Stats, target: string): User | undefined {
  if (isOtherUser(link)) return link;
  return isOtherUser(directory) && (!target.startsWith("/") || link.nlink > 1) ? directory : undefined;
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
