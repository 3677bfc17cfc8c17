// An in-memory Disk port that injects errors, delays and damage. After a power loss (crash), synced data survives,
// while unsynced sectors and directory entries survive at random. It must never be safer than a real disk: a directory
// entry is durable only after syncDirectory, and file contents only after sync.
import { type Clock, sleep } from "../ports/clock.ts";
import { type Disk, DiskError, type DiskFile, type NameState } from "../ports/disk.ts";
import type { Random } from "../ports/random.ts";
import { Inode } from "./disk-inode.ts";
import { DiskNames, directoryOf } from "./disk-names.ts";

/** In the message of every error that the code of a dead process gets, which runs on in a simulation. */
export const PROCESS_IS_DEAD = "the process is dead";

export type OperationKind =
  "open" | "read" | "write" | "sync" | "truncate" | "allocate" | "rename" | "remove" | "syncDirectory";

/**
 * The result of a fault hook: nothing, an errno, or a power loss (the operation may or may not have taken
 * effect).
 */
export type Fault = undefined | "crash" | { readonly code: string };

/** Totals over all processes. The files of a process that has died still count as open. */
export type DiskCounts = { readBytes: number; writtenBytes: number; openFiles: number };

export type SimDiskOptions = {
  readonly counts?: DiskCounts | undefined;
  readonly random: Random;
  readonly capacityBytes?: number;
  /** Called before each operation; `count` numbers them from 1. */
  readonly fault?: (kind: OperationKind, path: string, count: number) => Fault;
  /** How long an asynchronous operation takes; requires `clock`. If unset, operations finish in the same turn. */
  readonly delay?: (kind: OperationKind, path: string) => number;
  readonly clock?: Clock;
  /** Called for each synchronous write and fsync, to simulate the time for which the operation blocks. */
  readonly busy?: (kind: OperationKind) => void;
  /** Called for each read that the page cache does not serve, to simulate its additional time. */
  readonly coldReads?: ColdReads;
};

/** `hit` is called instead of `block` for a synchronous read that the page cache serves. */
type ColdReads = { wait(): Promise<void>; block(): void; hit?(): void };

export class SimDisk implements Disk {
  readonly #options: SimDiskOptions;
  fault: SimDiskOptions["fault"];
  capacityBytes: number;
  readonly names = new DiskNames();
  /** Counts crashes and kills: handles and locks from an earlier generation are invalid. */
  #generation = 0;
  #crashed = false;
  #operations = 0;
  readonly #locks = new Map<string, number>();

  constructor(options: SimDiskOptions) {
    this.#options = options;
    this.fault = options.fault;
    this.capacityBytes = options.capacityBytes ?? Number.POSITIVE_INFINITY;
  }

  get operations(): number {
    return this.#operations;
  }

  get crashed(): boolean {
    return this.#crashed;
  }

  get usedBytes(): number {
    let used = 0;
    for (const inode of new Set(this.names.current.values())) used += inode.size;
    return used;
  }

  /** Cuts the power: all handles become invalid, and every call fails until restart(). */
  crash(): void {
    if (this.#crashed) return;
    this.#crashed = true;
    const { random } = this.#options;
    const inodes = this.names.crash(random);
    const keepNone = random.below(4) === 0;
    for (const inode of inodes) inode.crash(random, keepNone);
    this.#locks.clear();
    this.#generation++;
  }

  /** Turns the machine on again, with the contents that survived the crash. */
  restart(): void {
    this.#crashed = false;
  }

  /** Kills the process but not the machine (kill -9): written data stays, handles and locks are gone. */
  killProcess(): void {
    this.#generation++;
    this.#locks.clear();
  }

  /**
   * The disk as one process sees it. After a crash or kill its calls fail, even if code of the dead process
   * still runs.
   */
  attach(): Disk {
    const generation = this.#generation;
    const alive = <T>(path: string, call: () => Promise<T>): Promise<T> =>
      this.isCurrent(generation) ? call() : Promise.reject(new DiskError("EIO", path, PROCESS_IS_DEAD));
    return {
      parallelReads: 4,
      open: (path, mode) => alive(path, () => this.open(path, mode, generation)),
      exists: (path) => alive(path, () => this.exists(path)),
      list: (path) => alive(path, () => this.list(path)),
      rename: (from, to) => alive(from, () => this.rename(from, to, generation)),
      remove: (path) => alive(path, () => this.remove(path, generation)),
      makeDirectory: (path) => alive(path, () => this.makeDirectory(path)),
      syncDirectory: (path) => alive(path, () => this.syncDirectory(path, generation)),
      lock: (path) => alive(path, () => this.lock(path)),
      freeBytes: (path) => alive(path, () => this.freeBytes(path)),
    };
  }

  /** Replaces the disk of a machine that is off with an empty one. */
  wipe(): void {
    this.names.wipe();
  }

  /** Empties the page cache. */
  evict(): void {
    for (const inode of this.names.current.values()) inode.evict();
  }

  flipBit(path: string, offset: number, bit: number): void {
    this.#inode(path).flip(offset, bit);
  }

  /** All files by path, also while the machine is off. */
  get inodes(): ReadonlyMap<string, Inode> {
    return this.names.current;
  }

  sizeOf(path: string): number {
    return this.#inode(path).size;
  }

  bytesOf(path: string): Uint8Array {
    const inode = this.#inode(path);
    return inode.data.slice(0, inode.size);
  }

  /** Creates a durable file, for tests that prepare or damage one. */
  place(path: string, bytes: Uint8Array): void {
    const inode = new Inode();
    inode.write(bytes, 0);
    inode.sync();
    this.names.place(path, inode);
  }

  async open(
    path: string,
    mode: "read" | "write" | "create",
    generation: number = this.#generation,
  ): Promise<DiskFile> {
    await this.step("open", path);
    this.#checkProcess(generation, path);
    let inode = this.names.current.get(path);
    if (inode !== undefined && mode === "create") throw new DiskError("EEXIST", path, `${path} exists`);
    if (inode === undefined) {
      if (mode === "read") throw new DiskError("ENOENT", path, `${path} does not exist`);
      if (!this.names.directories.has(directoryOf(path)))
        throw new DiskError("ENOENT", path, `no directory for ${path}`);
      inode = new Inode();
      this.names.change(path, inode);
    }
    return new SimFile(this, path, inode, this.#generation, this.#options);
  }

  async exists(path: string): Promise<boolean> {
    return this.names.current.has(path) || this.names.directories.has(path);
  }

  async list(directory: string): Promise<string[]> {
    this.#checkPower(directory);
    if (!this.names.directories.has(directory))
      throw new DiskError("ENOENT", directory, `${directory} does not exist`);
    const names: string[] = [];
    for (const path of this.names.current.keys()) {
      if (directoryOf(path) === directory) names.push(path.slice(directory.length + 1));
    }
    return names.sort();
  }

  async rename(from: string, to: string, generation: number = this.#generation): Promise<void> {
    await this.step("rename", from);
    this.#checkProcess(generation, from);
    this.names.rename(from, to, this.names.directories.has(from) ? undefined : this.#inode(from));
  }

  async remove(path: string, generation: number = this.#generation): Promise<void> {
    await this.step("remove", path);
    this.#checkProcess(generation, path);
    this.#inode(path);
    this.names.change(path, undefined);
  }

  async makeDirectory(directory: string): Promise<void> {
    this.#checkPower(directory);
    this.names.addDirectories(directory);
  }

  async syncDirectory(directory: string, generation: number = this.#generation): Promise<void> {
    await this.step("syncDirectory", directory);
    this.#checkProcess(generation, directory);
    this.names.sync(directory);
  }

  async lock(path: string): Promise<{ unlock(): Promise<void> }> {
    this.#checkPower(path);
    if (this.#locks.has(path)) throw new DiskError("EAGAIN", path, `${path} is locked`);
    const generation = this.#generation;
    this.#locks.set(path, generation);
    return {
      unlock: async () => {
        if (this.#locks.get(path) === generation) this.#locks.delete(path);
      },
    };
  }

  async freeBytes(path: string): Promise<number> {
    this.#checkPower(path);
    return Math.max(0, this.capacityBytes - this.usedBytes);
  }

  /** Runs before each operation of a file: counts it, injects faults and waits for the delay. */
  async step(kind: OperationKind, path: string): Promise<void> {
    this.stepNow(kind, path);
    const { delay, clock } = this.#options;
    if (delay === undefined || clock === undefined) return;
    const wait = delay(kind, path);
    if (wait > 0) await sleep(clock, wait);
    this.#checkPower(path);
  }

  stepNow(kind: OperationKind, path: string): void {
    this.#checkPower(path);
    this.#operations++;
    const fault = this.fault?.(kind, path, this.#operations);
    if (fault === undefined) return;
    if (fault !== "crash") throw new DiskError(fault.code, path, `${fault.code}: injected at ${kind}`);
    this.crash();
    this.#checkPower(path);
  }

  /** Throws ENOSPC when `inode` may not grow to `size`. */
  checkSpace(path: string, inode: Inode, size: number): void {
    const more = size - inode.size;
    // Summing up all sizes is slow and only needed when there is a capacity.
    if (this.capacityBytes === Number.POSITIVE_INFINITY || more <= 0) return;
    if (this.usedBytes + more > this.capacityBytes) {
      throw new DiskError("ENOSPC", path, `no space left for ${path}`);
    }
  }

  isCurrent(generation: number): boolean {
    return generation === this.#generation && !this.#crashed;
  }

  /** An operation that a dead process had started must not take effect later. */
  #checkProcess(generation: number, path: string): void {
    if (!this.isCurrent(generation)) throw new DiskError("EIO", path, PROCESS_IS_DEAD);
  }

  #checkPower(path: string): void {
    if (this.#crashed) throw new DiskError("EIO", path, PROCESS_IS_DEAD);
  }

  #inode(path: string): Inode {
    const inode = this.names.current.get(path);
    if (inode === undefined) throw new DiskError("ENOENT", path, `${path} does not exist`);
    return inode;
  }
}

class SimFile implements DiskFile {
  readonly path: string;
  readonly #disk: SimDisk;
  readonly #inode: Inode;
  readonly #generation: number;
  readonly #busy: SimDiskOptions["busy"];
  readonly #coldReads: ColdReads | undefined;
  readonly #counts: DiskCounts;
  #closed = false;

  constructor(
    disk: SimDisk,
    path: string,
    inode: Inode,
    generation: number,
    { busy, coldReads, counts }: SimDiskOptions,
  ) {
    this.#counts = counts ?? { readBytes: 0, writtenBytes: 0, openFiles: 0 };
    this.#counts.openFiles++;
    this.#busy = busy;
    this.#coldReads = coldReads;
    this.#disk = disk;
    this.path = path;
    this.#inode = inode;
    this.#generation = generation;
  }

  async write(chunks: readonly Uint8Array[], position: number): Promise<void> {
    await this.#step("write");
    this.#check();
    this.#put(chunks, position);
  }

  writeSync(chunks: readonly Uint8Array[], position: number): void {
    this.#check();
    this.#stepBlocking("write");
    this.#put(chunks, position);
  }

  async sync(): Promise<void> {
    const begun = this.#inode.dirty();
    try {
      await this.#step("sync");
    } catch (error) {
      this.#failSync(error);
    }
    this.#check();
    this.#inode.sync(begun);
  }

  fsyncBlocking(): void {
    this.#check();
    try {
      this.#stepBlocking("sync");
    } catch (error) {
      this.#failSync(error);
    }
    this.#inode.sync();
  }

  #failSync(error: unknown): never {
    if (!this.#closed && this.#disk.isCurrent(this.#generation)) this.#inode.failSync();
    throw error;
  }

  async name(): Promise<NameState> {
    return this.nameSync();
  }

  nameSync(): NameState {
    if (this.#closed) return "moved";
    const { inodes } = this.#disk;
    if (inodes.get(this.path) === this.#inode) return "kept";
    return [...inodes.values()].includes(this.#inode) ? "moved" : "deleted";
  }

  async read(into: Uint8Array, position: number): Promise<number> {
    await this.#step("read");
    const cold = this.#inode.coldPages(position, position + into.length);
    if (cold.length > 0) await this.#coldReads?.wait();
    this.#inode.cache(cold);
    this.#check();
    return this.#get(into, position);
  }

  readSync(into: Uint8Array, position: number): number {
    this.#check();
    this.#disk.stepNow("read", this.path);
    const cold = this.#inode.coldPages(position, position + into.length);
    if (cold.length > 0) this.#coldReads?.block();
    else this.#coldReads?.hit?.();
    this.#inode.cache(cold);
    return this.#get(into, position);
  }

  async size(): Promise<number> {
    return this.sizeSync();
  }

  sizeSync(): number {
    this.#check();
    return this.#inode.size;
  }

  async truncate(size: number): Promise<void> {
    await this.#step("truncate");
    this.#check();
    this.#inode.truncate(size);
  }

  async allocate(size: number): Promise<void> {
    await this.#step("allocate");
    this.#check();
    this.#disk.checkSpace(this.path, this.#inode, size);
    this.#inode.extend(size);
  }

  async close(): Promise<void> {
    if (!this.#closed) this.#counts.openFiles--;
    this.#closed = true;
  }

  #put(chunks: readonly Uint8Array[], position: number): void {
    let at = position;
    for (const chunk of chunks) {
      this.#disk.checkSpace(this.path, this.#inode, at + chunk.length);
      this.#inode.write(chunk, at);
      this.#counts.writtenBytes += chunk.length;
      at += chunk.length;
    }
  }

  #get(into: Uint8Array, position: number): number {
    const count = Math.max(0, Math.min(into.length, this.#inode.size - position));
    if (!this.#inode.read(position, position + count))
      throw new DiskError("EIO", this.path, "EIO: bad sector");
    into.set(this.#inode.data.subarray(position, position + count));
    this.#counts.readBytes += count;
    return count;
  }

  /**
   * The machine may lose power during the wait, so the caller must check that its process is alive before changing
   * anything.
   */
  async #step(kind: OperationKind): Promise<void> {
    this.#check();
    await this.#disk.step(kind, this.path);
  }

  /** Blocks the process for as long as an asynchronous operation would take. */
  #stepBlocking(kind: OperationKind): void {
    this.#disk.stepNow(kind, this.path);
    this.#busy?.(kind);
  }

  #check(): void {
    if (this.#closed) throw new DiskError("EBADF", this.path, `${this.path} is closed`);
    if (!this.#disk.isCurrent(this.#generation)) throw new DiskError("EIO", this.path, PROCESS_IS_DEAD);
  }
}
