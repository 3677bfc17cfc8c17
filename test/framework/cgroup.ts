// Limits the CPU time, memory, disk reads and threads of processes, with cgroup v1 or v2. It needs root. A limit must
// never outlast the run, because even a killed process can wait for a throttled read.
import * as fs from "node:fs";
import { writeFile } from "node:fs/promises";
import { dirname, join } from "node:path";
import { errorText } from "../../src/base/error-text.ts";
import { readText } from "../../src/node/read-text.ts";
import { until } from "./until.ts";

/** These are the names of version 1. In version 2, every cgroup has all of them. */
const CONTROLLERS = ["cpu", "memory", "blkio", "pids"] as const;
export type Controller = (typeof CONTROLLERS)[number];
const V2_CONTROLLERS = ["cpu", "memory", "io", "pids"];
/** What systemd and the kubelet of a node need. */
const NODE_HIERARCHIES = ["cpu", "cpuacct", "cpuset", "memory", "devices", "freezer", "pids", "systemd"];

const ROOT = "/sys/fs/cgroup";
export const IS_V2 = fs.existsSync(join(ROOT, "cgroup.controllers"));
const [READ_IOPS, READ_BYTES] = ["blkio.throttle.read_iops_device", "blkio.throttle.read_bps_device"];
/** The kernel's smallest quota, and the period that Kubernetes uses. */
const [QUOTA_MICROS_MIN, PERIOD_MICROS] = [1000, 100_000];
const REMOVAL_MILLIS_MAX = 120_000;
const POLL_MILLIS = 20;

/** Returns the reason why this process cannot create cgroups of either version, if there is one. */
export function whyNoCgroups(): string | undefined {
  const available = readText(join(ROOT, "cgroup.controllers")).split(/\s/);
  const missing = IS_V2 ? V2_CONTROLLERS.find((name) => !available.includes(name)) : undefined;
  return missing === undefined ? whyNotWritable(CONTROLLERS) : `needs the cgroup controller ${missing}`;
}

/** Like `whyNoCgroups`, for the kubeadm nodes, which mount the host's hierarchies of version 1. */
export function whyNoCgroupV1(): string | undefined {
  return IS_V2 ? "needs cgroup v1, and this host has only cgroup v2" : whyNotWritable(NODE_HIERARCHIES);
}

function whyNotWritable(controllers: readonly string[]): string | undefined {
  try {
    for (const parent of parentsFor(controllers)) fs.accessSync(parent, fs.constants.W_OK);
    return undefined;
  } catch (error) {
    return `needs root and writable cgroups (${errorText(error)})`;
  }
}

/**
 * The directories in which new cgroups are created. In version 1 they are the caller's cgroups, so that its limits still
 * hold. Version 2 does not allow that, because a cgroup with processes cannot pass controllers on to children.
 */
function parentsFor(controllers: readonly string[] | "all"): string[] {
  if (IS_V2) return [ROOT];
  const rows = [...readText("/proc/self/cgroup").matchAll(/^\d+:(?:name=)?([^:]*):(.*)$/gm)];
  const rowOf = (controller: string): RegExpExecArray => {
    const row = rows.find(([, names]) => names!.split(",").includes(controller));
    if (row === undefined) throw new Error(`the controller ${controller} is not mounted`);
    return row;
  };
  return (controllers === "all" ? rows : controllers.map(rowOf)).map(([, names, path]) => {
    const mount = join(ROOT, names || "unified");
    // A container without a cgroup namespace has its own cgroup mounted there, but sees the host's path.
    return fs.existsSync(join(mount, path!)) ? join(mount, path!) : mount;
  });
}

/** Enables the controllers of version 2 for the children of `parent`. */
function delegate(parent: string): void {
  // Only the host's root, which has no type, may keep its processes. Those in the root of a container's cgroup namespace
  // move to a child, as for Docker in Docker.
  if (parent === ROOT && fs.existsSync(join(ROOT, "cgroup.type"))) {
    fs.mkdirSync(join(ROOT, "init"), { recursive: true });
    for (const pid of processesIn(ROOT)) unlessGone(() => new Cgroup([join(ROOT, "init")]).add(pid));
  }
  const change = V2_CONTROLLERS.map((name) => `+${name}`).join(" ");
  fs.writeFileSync(join(parent, "cgroup.subtree_control"), change);
}

function processesIn(directory: string): number[] {
  // Version 2 lists a process of another PID namespace as 0, and a signal to 0 would reach the caller's process group.
  return (readText(join(directory, "cgroup.procs")).match(/^[1-9]\d*/gm) ?? []).map(Number);
}

/** Runs `action` on a process or a cgroup that may disappear at any time. */
function unlessGone(action: () => void): void {
  try {
    action();
  } catch (error) {
    if (!["ESRCH", "ENOENT", "ENODEV"].includes((error as NodeJS.ErrnoException).code!)) throw error;
  }
}

const temporary = new Set<Cgroup>();

export class Cgroup {
  /** One for each hierarchy. Another process can pass them to the constructor. */
  readonly directories: readonly string[];

  constructor(directories: readonly string[]) {
    this.directories = directories;
  }

  /** Returns a cgroup that does not exist until `create` is called. "all" includes hierarchies without a controller. */
  static named(name: string, controllers: readonly Controller[] | "all"): Cgroup {
    return new Cgroup(parentsFor(controllers).map((parent) => join(parent, name)));
  }

  /** Creates a cgroup that is removed when this process exits, at the latest. */
  static temporary(...controllers: Controller[]): Cgroup {
    const cgroup = Cgroup.named(`cairn-${crypto.randomUUID()}`, controllers);
    if (!process.listeners("exit").includes(Cgroup.#removeTemporary))
      process.on("exit", Cgroup.#removeTemporary);
    temporary.add(cgroup);
    return cgroup.create();
  }

  static #removeTemporary(): void {
    const end = performance.now() + REMOVAL_MILLIS_MAX;
    while (![...temporary].map((cgroup) => cgroup.#tryRemove()).every(Boolean) && performance.now() < end)
      Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, POLL_MILLIS);
  }

  /** Does nothing if the cgroup exists. */
  create(): this {
    for (const directory of this.directories.filter((each) => !fs.existsSync(each))) {
      if (IS_V2) delegate(dirname(directory));
      fs.mkdirSync(directory);
      // A new cpuset of version 1 is empty, and accepts no process.
      for (const file of IS_V2 ? [] : ["cpuset.cpus", "cpuset.mems"])
        if (fs.existsSync(join(directory, file)))
          fs.writeFileSync(join(directory, file), fs.readFileSync(join(dirname(directory), file)));
    }
    return this;
  }

  /** Creates the child if necessary. A cgroup that has children must have no processes. */
  child(name: string): Cgroup {
    return new Cgroup(this.directories.map((directory) => join(directory, name))).create();
  }

  add(pid: number): void {
    for (const directory of this.directories) fs.writeFileSync(join(directory, "cgroup.procs"), `${pid}`);
  }

  /** A prefix for a command line, with which the program runs in this cgroup from its start. */
  get launcher(): string[] {
    const joins = this.directories.map((_, n) => `echo $$ > "\${${n + 1}}/cgroup.procs"`);
    return ["sh", "-ec", `${joins.join("; ")}; shift ${joins.length}; exec "$@"`, "sh", ...this.directories];
  }

  /** Like the CPU limit of a pod. Below 10 millicores, the period is longer than a pod's. */
  limitCpu(millicores: number): void {
    const quotaMicros = Math.max(QUOTA_MICROS_MIN, (PERIOD_MICROS * millicores) / 1000);
    this.setCpuQuota(quotaMicros, Math.round((quotaMicros * 1000) / millicores));
  }

  setCpuQuota(quotaMicros: number, periodMicros: number): void {
    if (IS_V2) this.#write("cpu.max", `${quotaMicros} ${periodMicros}`);
    else {
      this.#write("cpu.cfs_period_us", periodMicros);
      this.#write("cpu.cfs_quota_us", quotaMicros);
    }
  }

  /** `weight` is a multiple of the default, up to 100. Zero gives the lowest weight that the kernel allows. */
  setCpuWeight(weight: number): void {
    if (IS_V2) this.#write("cpu.weight", Math.max(1, 100 * weight));
    else this.#write("cpu.shares", Math.max(2, 1024 * weight));
  }

  /** The periods in which the processes ran under a limit, and those in which they reached the limit. */
  cpuPeriods(): { limited: number; throttled: number } {
    const text = fs.readFileSync(this.#path("cpu.stat"), "utf8");
    return {
      limited: Number(/nr_periods (\d+)/.exec(text)![1]),
      throttled: Number(/nr_throttled (\d+)/.exec(text)![1]),
    };
  }

  /** The kernel kills a process that needs more, even if the host has swap. */
  limitMemory(bytes: number): void {
    this.#forbidSwap();
    this.#write(IS_V2 ? "memory.max" : "memory.limit_in_bytes", bytes);
  }

  /** Unlike drop_caches, this also evicts mapped pages, such as those of etcd's database. Version 2 needs Linux 5.19. */
  async evictPageCache(): Promise<void> {
    this.#forbidSwap();
    try {
      await writeFile(this.#path(IS_V2 ? "memory.reclaim" : "memory.force_empty"), "1G");
    } catch (error) {
      // Version 2 reports that it has found less to reclaim.
      if ((error as NodeJS.ErrnoException).code !== "EAGAIN") throw error;
    }
  }

  /** `device` is the MAJOR:MINOR of a whole disk. A hung disk delivers two bytes a second, so a page takes half an hour. */
  limitReads(device: string, perSecond: number | "hung"): void {
    if (IS_V2) this.#write("io.max", `${device} ${perSecond === "hung" ? "rbps=2" : `riops=${perSecond}`}`);
    else if (perSecond === "hung") this.#write(READ_BYTES, `${device} 2`);
    else this.#write(READ_IOPS, `${device} ${perSecond}`);
  }

  /** Limits the number of threads and processes to that which the cgroup has now, or lifts that limit. */
  limitTasks(limit: "current" | "max"): void {
    this.#write("pids.max", limit === "max" ? limit : fs.readFileSync(this.#path("pids.current"), "utf8"));
  }

  /** Lifts the limits on CPU time and on reads. */
  unthrottle(): void {
    const quota = IS_V2 ? "cpu.max" : "cpu.cfs_quota_us";
    if (this.#has(quota)) this.#write(quota, IS_V2 ? "max" : -1);
    for (const file of (IS_V2 ? ["io.max"] : [READ_IOPS, READ_BYTES]).filter((each) => this.#has(each)))
      for (const device of readText(this.#path(file)).match(/^\d+:\d+/gm) ?? [])
        this.#write(file, `${device} ${IS_V2 ? "rbps=max riops=max" : "0"}`);
  }

  /** Kills the processes of the cgroup and of its descendants, and removes them all. Throws if one does not exit. */
  async remove(): Promise<void> {
    await until(
      () => this.#tryRemove(),
      `the removal of ${this.directories[0]}`,
      REMOVAL_MILLIS_MAX,
      POLL_MILLIS,
    );
    temporary.delete(this);
  }

  #tryRemove(): boolean {
    for (const directory of this.directories) unlessGone(() => new Cgroup([directory]).#killAndRemove());
    return !this.directories.some((directory) => fs.existsSync(directory));
  }

  /** For a cgroup with one directory. */
  #killAndRemove(): void {
    const directory = this.directories[0]!;
    for (const pid of processesIn(directory)) unlessGone(() => process.kill(pid, "SIGKILL"));
    this.unthrottle();
    // runc freezes a container while it updates it, and in version 1 a frozen process does not die.
    if (this.#has("freezer.state")) this.#write("freezer.state", "THAWED");
    for (const entry of fs.readdirSync(directory, { withFileTypes: true }))
      if (entry.isDirectory()) new Cgroup([join(directory, entry.name)]).#tryRemove();
    try {
      fs.rmdirSync(directory);
    } catch (error) {
      if ((error as NodeJS.ErrnoException).code !== "EBUSY") throw error;
    }
  }

  #forbidSwap(): void {
    // A kernel without swap lacks the file of version 2.
    const file = IS_V2 ? "memory.swap.max" : "memory.swappiness";
    if (this.#has(file)) this.#write(file, 0);
  }

  #has(file: string): boolean {
    return fs.existsSync(this.#path(file));
  }

  /** Looks for the file in every hierarchy. */
  #path(file: string): string {
    const paths = this.directories.map((directory) => join(directory, file));
    return paths.find((path) => fs.existsSync(path)) ?? paths[0]!;
  }

  #write(file: string, value: string | number): void {
    // Without O_CREAT, the error for a missing file is ENOENT instead of EACCES.
    fs.writeFileSync(this.#path(file), `${value}`, { flag: "r+" });
  }
}

/** Runs `body` with a new cgroup, and then removes it with all processes that are still in it. */
export async function withCgroup<T>(
  controllers: readonly Controller[],
  body: (cgroup: Cgroup) => Promise<T>,
): Promise<T> {
  const cgroup = Cgroup.temporary(...controllers);
  try {
    return await body(cgroup);
  } finally {
    await cgroup.remove();
  }
}
