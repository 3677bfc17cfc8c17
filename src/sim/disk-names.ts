// The directory entries of the simulated disk: the current ones, and those that would survive a power loss.
import type { Random } from "../ports/random.ts";
import type { Inode } from "./disk-inode.ts";

type NameChange = { readonly directory: string; readonly path: string; readonly inode: Inode | undefined };

export function directoryOf(path: string): string {
  const slash = path.lastIndexOf("/");
  return slash <= 0 ? "/" : path.slice(0, slash);
}

export class DiskNames {
  readonly current = new Map<string, Inode>();
  readonly durable = new Map<string, Inode>();
  readonly directories = new Set<string>(["/", "."]);
  /** Rises whenever `current` or `durable` changes. */
  changes = 0;
  /** True once a test or a fault has wiped the disk, or put a file on it. */
  wasReplaced = false;
  /** Called after each `change` and `rename`, before an fsync can follow. */
  onChange: (() => void) | undefined;
  /** Changes that syncDirectory has not yet made durable, in order. */
  #pending: NameChange[] = [];

  /** Creates a name, or without `inode` removes it. */
  change(path: string, inode: Inode | undefined): void {
    this.changes++;
    if (inode === undefined) this.current.delete(path);
    else this.current.set(path, inode);
    this.#pending.push({ directory: directoryOf(path), path, inode });
    this.onChange?.();
  }

  /** Without `inode`, renames a directory with all its files. It is one change, because a real rename is atomic too. */
  rename(from: string, to: string, inode: Inode | undefined): void {
    this.changes++;
    if (inode === undefined) {
      moveNames(this.current, from, to);
      this.#moveDirectories(from, to);
    } else {
      this.current.delete(from);
      this.current.set(to, inode);
    }
    this.#pending.push({ directory: directoryOf(to), path: `${from}\0${to}`, inode });
    this.onChange?.();
  }

  addDirectories(directory: string): void {
    for (let path = directory; !this.directories.has(path); path = directoryOf(path))
      this.directories.add(path);
  }

  sync(directory: string): void {
    const rest: NameChange[] = [];
    for (const change of this.#pending) {
      if (change.directory === directory) this.#makeDurable(change);
      else rest.push(change);
    }
    this.#pending = rest;
  }

  /** Keeps the unsynced changes up to a random one. Returns the files that had a name before or have one now. */
  crash(random: Random): ReadonlySet<Inode> {
    this.changes++;
    const kept = random.below(this.#pending.length + 1);
    for (const change of this.#pending.slice(0, kept)) this.#makeDurable(change);
    for (const { path, inode } of this.#pending.slice(kept).reverse()) {
      const [from, to] = path.split("\0");
      if (to !== undefined && inode === undefined) this.#moveDirectories(to, from!);
    }
    this.#pending = [];
    const inodes = new Set([...this.durable.values(), ...this.current.values()]);
    this.current.clear();
    for (const [path, inode] of this.durable) this.current.set(path, inode);
    return inodes;
  }

  wipe(): void {
    this.wasReplaced = true;
    this.changes++;
    this.current.clear();
    this.durable.clear();
    this.#pending = [];
    this.directories.clear();
    this.directories.add("/").add(".");
  }

  /** Creates a name that is durable at once. */
  place(path: string, inode: Inode): void {
    this.wasReplaced = true;
    this.changes++;
    this.addDirectories(directoryOf(path));
    this.current.set(path, inode);
    this.durable.set(path, inode);
  }

  #moveDirectories(from: string, to: string): void {
    for (const path of [...this.directories]) {
      if (path !== from && !path.startsWith(`${from}/`)) continue;
      this.directories.delete(path);
      this.directories.add(to + path.slice(from.length));
    }
  }

  #makeDurable(change: NameChange): void {
    this.changes++;
    const [first, second] = change.path.split("\0");
    if (second !== undefined && change.inode === undefined) moveNames(this.durable, first!, second);
    else if (second !== undefined) {
      this.durable.delete(first!);
      this.durable.set(second, change.inode!);
    } else if (change.inode === undefined) this.durable.delete(first!);
    else this.durable.set(first!, change.inode);
  }
}

function moveNames(names: Map<string, Inode>, from: string, to: string): void {
  for (const [path, inode] of [...names]) {
    if (!path.startsWith(`${from}/`)) continue;
    names.delete(path);
    names.set(to + path.slice(from.length), inode);
  }
}
