// The file calls of the tools, named as in node:fs. Under root, no link of another user leads them anywhere that this user
// could not go (walk.ts), and `asOwner` creates files with their owner's rights. They never wait for a FIFO or a device.

import * as fs from "node:fs";
import { basename, dirname, join, resolve } from "node:path";
import { syncName } from "../durable-files.ts";
import { FILE_BYTES_MAX } from "../read-text.ts";
import { fsyncDirectoryBlocking } from "../sync-directory.ts";
import { fileError, O_PATH } from "./trace.ts";
import { asUser, isRoot, type User } from "./user.ts";
import { codeOf, descriptorPath, type Goal, reach } from "./walk.ts";

const {
  O_RDONLY,
  O_WRONLY,
  O_RDWR,
  O_CREAT,
  O_EXCL,
  O_DIRECTORY,
  O_NONBLOCK = 0,
  O_NOCTTY = 0,
} = fs.constants;
const FLAGS = { r: O_RDONLY, wx: O_WRONLY | O_CREAT | O_EXCL, "wx+": O_RDWR | O_CREAT | O_EXCL };
/** These flags have no effect on a regular file. */
export const NO_WAIT: number = O_NONBLOCK | O_NOCTTY;
/** A link may lead to a whole file system. */
const ENTRIES_MAX = 100_000;
/** Disk images begin with up to 64 KiB of zeros. */
const HEAD_BYTES = 128 << 10;

/** Set only during a call of `asOwner`. */
let creator: User | undefined;

/** What the synchronous `work` creates through this module belongs to `owner`. Without root, it changes nothing. */
export function asOwner<T>(owner: User | undefined, work: () => T extends Promise<unknown> ? never : T): T {
  const outer = creator;
  creator = isRoot() ? owner : undefined;
  try {
    return work();
  } finally {
    creator = outer;
  }
}

function at<T>(path: string, goal: Goal, call: (path: string) => T): T {
  return reach(path, goal, (reached) => asUser(reached.user, () => call(reached.path)));
}

/** `make` must fail if the name exists. */
function create<T>(given: string, make: (path: string) => T): T {
  return reach(given, "entry", ({ path, user }) => {
    const owner = creator;
    if (user !== undefined || owner === undefined || owner.uid === 0) return asUser(user, () => make(path));
    // The owner may not be allowed to enter the parents of the directory.
    return closing(fs.openSync(dirname(path), O_RDONLY | O_DIRECTORY), (directory) => {
      const entry = `${descriptorPath(directory) ?? dirname(path)}/${basename(path)}`;
      const { uid, gid, mode } = fs.fstatSync(directory);
      if (uid === 0 && (mode & 0o022) === 0) {
        // Only root can add a name here, as on a new volume, so no other user can replace it before the chown.
        const made = make(path);
        giveTo(owner, path);
        return made;
      }
      try {
        // A volume is often writable through its group, which gives no other right during this one call.
        return asUser(
          { uid: owner.uid, gid: owner.gid, groups: [gid] },
          () => make(entry),
          () => make(entry),
        );
      } catch (error) {
        if (codeOf(error) === "EACCES")
          throw fileError(
            "ENOTOWNER",
            `user ${owner.uid}, who owns the data, cannot create ${given}: make ${dirname(given)} writable for that user`,
          );
        if (error instanceof Error) error.message = error.message.replace(entry, () => given);
        throw error;
      }
    });
  });
}

/** Root cannot change owners on NFS with root_squash, or in a container without capabilities. */
function giveTo({ uid, gid }: User, path: string): void {
  try {
    fs.lchownSync(path, uid, gid);
  } catch (error) {
    if (!["EPERM", "EINVAL", "ENOTSUP"].includes(codeOf(error))) throw error;
  }
}

function closing<T>(fd: number, use: (fd: number) => T): T {
  try {
    return use(fd);
  } finally {
    fs.closeSync(fd);
  }
}

export function refuseSpecial(path: string, stats: fs.Stats | undefined): void {
  if (stats !== undefined && !stats.isFile() && !stats.isDirectory())
    throw fileError("ENOTREGULAR", `${path} is not a regular file`);
}

/** Opens a regular file or a directory. It creates no file through a link. */
export function openSync(path: string, how: keyof typeof FLAGS | number, mode = 0o600): number {
  const flags = typeof how === "number" ? how : FLAGS[how];
  if (flags & O_CREAT) {
    try {
      return create(path, (entry) => fs.openSync(entry, flags | O_EXCL, mode));
    } catch (error) {
      if (flags & O_EXCL || codeOf(error) !== "EEXIST") throw error;
    }
  }
  return at(path, "target", (target) => {
    // Merely opening a device can have an effect.
    if (fs.existsSync(target)) refuseSpecial(path, fs.statSync(target));
    return fs.openSync(target, (flags & ~O_CREAT) | NO_WAIT);
  });
}

export function readFileSync(path: string, bytesMax: number = FILE_BYTES_MAX): Buffer {
  return closing(openSync(path, "r"), (fd) => {
    if (fs.fstatSync(fd).size > bytesMax) throw fileError("EFBIG", `${path} has more than ${bytesMax} bytes`);
    return fs.readFileSync(fd);
  });
}

/** `isPipe` is for a pipe that the operator has named. */
export function readStream(
  path: string,
  isPipe: boolean,
  range?: { start: number; end: number },
): fs.ReadStream {
  return fs.createReadStream(path, isPipe ? {} : { fd: openSync(path, "r"), ...range });
}

/** The content of a small file; "" if it does not exist or cannot be read. */
export function readRecord(path: string): string {
  try {
    return readFileSync(path).toString();
  } catch {
    return "";
  }
}

/** Creates a file that must not exist, and fsyncs it. */
export function writeNewFile(path: string, data: Uint8Array | string, mode: number): void {
  closing(openSync(path, "wx", mode), (fd) => {
    fs.writeFileSync(fd, data);
    fs.fsyncSync(fd);
  });
}

/** The copy is fsynced, and keeps the times. It is given to the owner only if the original is that user's too. */
export function copyFileSync(from: string, to: string): void {
  closing(openSync(from, "r"), (source) => {
    const stats = fs.fstatSync(source);
    closing(
      asOwner(stats.uid === creator?.uid ? creator : undefined, () => openSync(to, "wx")),
      (target) => {
        if (isRoot() && ![0, stats.uid].includes(fs.fstatSync(target).uid))
          throw fileError("EACCES", `${to} would show ${from} to another user`);
        // Node gives the copy the mode of the original, which could make it readable or setuid for a moment.
        if ((stats.mode & 0o7177) !== 0) copyBytes(source, target);
        else
          fs.copyFileSync(
            descriptorPath(source) ?? from,
            descriptorPath(target) ?? to,
            fs.constants.COPYFILE_FICLONE,
          );

        fs.futimesSync(target, stats.atimeMs / 1000, stats.mtimeMs / 1000);
        fs.fsyncSync(target);
      },
    );
  });
}

function copyBytes(source: number, target: number): void {
  const chunk = Buffer.allocUnsafe(1 << 20);
  for (let count = fs.readSync(source, chunk); count > 0; count = fs.readSync(source, chunk))
    fs.writeFileSync(target, chunk.subarray(0, count));
}

/** The regular files below a directory, by relative path. */
export function filesBelow(directory: string): Map<string, fs.Stats> {
  return new Map(
    [...entriesBelow(directory)].flatMap(([name, stats]) => (stats?.isFile() ? [[name, stats]] : [])),
  );
}

/** Includes the directory itself as "". A dangling link has no status. Node's recursive readdir would go round in a loop of links. */
export function entriesBelow(directory: string): Map<string, fs.Stats | undefined> {
  const [found, seen, names] = [new Map<string, fs.Stats | undefined>(), new Set<string>(), [""]];
  for (const name of names) {
    const path = join(directory, name);
    const stats = fs.existsSync(path) ? statSync(path) : undefined;
    found.set(name, stats);
    if (!stats?.isDirectory() || seen.has(`${stats.dev} ${stats.ino}`)) continue;
    seen.add(`${stats.dev} ${stats.ino}`);
    for (const each of readdirSync(path)) names.push(join(name, each));
    if (names.length > ENTRIES_MAX)
      throw fileError("ETOOMANY", `${directory} has more than ${ENTRIES_MAX} entries`);
  }
  return found;
}

/** Gives a directory of root, such as a new volume, to `owner`, but nothing that is in it. */
export function giveDirectory(path: string, owner: User | undefined): void {
  if (owner === undefined || !isRoot()) return;
  at(path, "target", (target) => {
    const { uid, dev } = fs.statSync(target);
    // Where another user can rename it, it could be any directory of root, unless it is a mount point.
    const isMeant = target === path || dev !== fs.statSync(`${target}/..`).dev;
    if (uid === 0 && (isMeant || fs.readdirSync(target).length === 0)) giveTo(owner, `${target}/.`);
  });
}

export type Gift = {
  readonly isMeant: (names: readonly string[]) => boolean;
  readonly isRecursive: boolean;
  /** Judges a file that the owner may have moved into the tree. It gets no `name` if the owner may have chosen that too. */
  readonly isMeantFile: (head: Buffer, name?: string) => boolean;
};

/**
 * Gives a directory to `owner`, if `isMeant` accepts the names in it, and with `isRecursive` all that is below it. It follows
 * no link below the directory, and through another user's link it gives nothing. Each entry is changed by its descriptor.
 */
export function giveTree(path: string, owner: User, { isMeant, isRecursive, isMeantFile }: Gift): void {
  let count = 0;
  const isOpen = ({ uid, mode }: fs.Stats): boolean => uid === owner.uid || (mode & 0o022) !== 0;
  const give = (entry: string, shown: string, isExposed: boolean, directory?: fs.Stats): void =>
    closing(fs.openSync(entry, O_PATH | (directory ? fs.constants.O_NOFOLLOW : 0)), (fd) => {
      const [held, stats] = [descriptorPath(fd), fs.fstatSync(fd)];
      if (held === undefined) throw fileError("ENOPROC", "owners can be changed safely only with /proc");
      if (++count > ENTRIES_MAX) throw fileError("ETOOMANY", `${path} has more than ${ENTRIES_MAX} entries`);
      if (stats.isDirectory()) {
        const names = fs.readdirSync(held);
        if (directory === undefined && stats.uid !== owner.uid && !isMeant(names))
          throw fileError("ENOTMEANT", `${shown} does not look like a member's directory`);
        // A directory that the owner may have put here would reveal what is in it, so that is always judged.
        const isEntered = isRecursive || (isExposed && stats.uid !== owner.uid);
        // The content comes first, while the new owner cannot yet add to it.
        for (const name of isEntered ? names : [])
          give(`${held}/${name}`, join(shown, name), isExposed || isOpen(stats), stats);
      } else if (!stats.isFile() || directory === undefined) return;
      if (stats.uid === owner.uid) return;
      // A name that was removed after the file was opened no longer counts in nlink.
      const hasOtherName =
        stats.isFile() && (stats.nlink > 1 || fs.readlinkSync(held).endsWith(" (deleted)"));
      if (hasOtherName && (directory!.uid !== 0 || (directory!.mode & 0o022) !== 0))
        throw fileError(
          "EFOREIGNLINK",
          `${shown} is a hard link that another user may have made: replace it with a copy`,
        );
      // The owner can already read such a file, and replace it with a copy.
      const isPublic = directory?.uid === owner.uid && (stats.mode & 0o044) === 0o044;
      if (stats.isFile() && isExposed && !isPublic)
        if (!isMeantFile(headOf(held), isOpen(directory!) ? undefined : basename(shown)))
          throw fileError(
            "ENOTMEANT",
            `${shown} does not look like a member's file, and user ${owner.uid} may have put it there: move it away`,
          );
      fs.chownSync(held, owner.uid, owner.gid);
    });
  reach(path, "target", (reached) =>
    asUser(reached.user, () => give(reached.path, path, reached.isExposed === true)),
  );
}

function headOf(path: string): Buffer {
  const head = Buffer.alloc(HEAD_BYTES);
  return closing(fs.openSync(path, O_RDONLY), (fd) => head.subarray(0, fs.readSync(fd, head)));
}

export function statSync(path: string): fs.Stats {
  return at(path, "target", (target) => fs.statSync(target));
}

/** The result no longer shows the links, so this fails if one has led out of its owner's files. */
export function realpathSync(path: string): string {
  return reach(path, "target", ({ path: target, user }) => {
    const real = fs.realpathSync.native(target);
    if (user !== undefined && asUser(user, () => fs.statSync(real).uid) !== user.uid)
      throw fileError("EACCES", `${real} belongs to another user`);
    return real;
  });
}

export function lstatSync(path: string): fs.Stats {
  return at(path, "entry", (entry) => fs.lstatSync(entry));
}

export function readdirSync(path: string): string[] {
  return at(path, "target", (target) => fs.readdirSync(target));
}

export function unlinkSync(path: string): void {
  at(path, "entry", (entry) => fs.unlinkSync(entry));
}

export function rmdirSync(path: string): void {
  at(path, "entry", (entry) => fs.rmdirSync(entry));
}

/** Removes a link itself, never its target. */
export function rmSync(path: string, options: { recursive?: boolean; force?: boolean } = {}): void {
  try {
    if (options.recursive && lstatSync(path).isDirectory()) {
      for (const name of readdirSync(path)) rmSync(join(path, name), options);
      rmdirSync(path);
    } else unlinkSync(path);
  } catch (error) {
    if (!options.force || codeOf(error) !== "ENOENT") throw error;
  }
}

function between(from: string, to: string, call: (from: string, to: string) => void): void {
  reach(from, "entry", (source) =>
    reach(to, "entry", (target) => {
      if (source.user && target.user && source.user.uid !== target.user.uid)
        throw fileError("EACCES", `${from} and ${to} are behind links of different users`);
      asUser(source.user ?? target.user, () => call(source.path, target.path));
    }),
  );
}

export function renameSync(from: string, to: string): void {
  between(from, to, fs.renameSync);
}

export function linkSync(from: string, to: string): void {
  between(from, to, fs.linkSync);
}

/** Windows needs no privilege for a junction, and other systems ignore that type. */
export function linkDirectory(target: string, path: string): void {
  at(path, "entry", (entry) => fs.symlinkSync(resolve(target), entry, "junction"));
}

export function syncDirectory(path: string): void {
  at(path, "target", fsyncDirectoryBlocking);
}

/** Creates a directory with its missing parents, durably. Returns the absolute paths of the new ones, innermost first. */
export function createDirectories(given: string, mode = 0o700): string[] {
  const path = resolve(given);
  if (fs.existsSync(path) && statSync(path).isDirectory()) return [];
  const parent = dirname(path);
  const parents = parent === path || fs.existsSync(parent) ? [] : createDirectories(parent, mode);
  try {
    create(path, (entry) => fs.mkdirSync(entry, { mode }));
  } catch (error) {
    if (codeOf(error) === "EEXIST" && statSync(path).isDirectory()) return parents;
    throw error;
  }
  at(path, "entry", syncName);
  return [path, ...parents];
}
