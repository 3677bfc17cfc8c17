// Reads the limits and the usage of a process's cgroup, in version 2 or 1, for the member and the tools. The limit of a
// parent, such as a pod or a systemd slice, binds as well. Nothing is cached, because limits change in place.
import { existsSync, readFileSync } from "node:fs";
import { posix } from "node:path";
import { unlessRefused } from "./unless-refused.ts";

/** Version 1 writes "no limit" as the largest number of pages. */
const NO_LIMIT_BYTES = 2 ** 62;

export type CgroupUsage = {
  /** What the cgroup with the lowest limit uses, without the caches that the kernel would reclaim. */
  readonly memoryBytes: number;
  /** 0 means no limit. */
  readonly memoryMax: number;
  readonly oomKills: number;
  /** Total microseconds for which the lowest CPU limit has throttled its cgroup. */
  readonly throttledMicros: number;
};

type Limit = { readonly directory: string; readonly limit: number };

/** Every method returns undefined if the process has no cgroup, has exited, or if the files cannot be read right now. */
export class Cgroup {
  readonly #pid: number | "self";
  readonly #root: string;

  /** Tests pass a `root` with their own /proc and /sys. */
  constructor(pid: number | "self", root = "") {
    this.#pid = pid;
    this.#root = root;
  }

  /** In bytes; Infinity if there is no limit. */
  memoryLimit(): number | undefined {
    return unlessRefused(() => this.#limits("memory", memoryLimitIn).sort(byLimit)[0]?.limit);
  }

  /** In cores; Infinity if there is no limit. */
  cpuLimit(): number | undefined {
    return unlessRefused(() => this.#limits("cpu", cpuLimitIn).sort(byLimit)[0]?.limit);
  }

  usage(): CgroupUsage | undefined {
    return unlessRefused(() => {
      const limits = this.#limits("memory", memoryLimitIn);
      const own = limits[0]?.directory;
      const [memory] = limits.sort(byLimit);
      if (memory === undefined) return undefined;
      const [cpu] = this.#limits("cpu", cpuLimitIn).sort(byLimit);
      const times = cpu === undefined ? "" : read(`${cpu.directory}/cpu.stat`);
      return {
        memoryBytes: memoryUsedIn(memory.directory),
        memoryMax: Number.isFinite(memory.limit) ? memory.limit : 0,
        oomKills: field(read(`${own}/memory.events`) || read(`${own}/memory.oom_control`), "oom_kill"),
        throttledMicros: field(times, "throttled_usec") || field(times, "throttled_time") / 1000,
      };
    });
  }

  /**
   * The limits from the process's own cgroup up to the root. A level is missing if the controller is not enabled for it,
   * or if a container has mounted its own cgroup as the root.
   */
  #limits(controller: string, limitIn: (directory: string, isRoot: boolean) => number | undefined): Limit[] {
    const rows = [...read(`${this.#root}/proc/${this.#pid}/cgroup`).matchAll(/^\d+:([^:\n]*):(\/.*)$/gm)];
    const first = rows.find(([, names]) => names!.split(",").includes(controller));
    const own = (first ?? rows.find(([, names]) => names === ""))?.[2];
    // Such a path leads out of this process's cgroup namespace.
    if (own === undefined || own.startsWith("/..")) return [];
    const mount = `${this.#root}/sys/fs/cgroup${first === undefined ? "" : `/${controller}`}`;
    const limits: Limit[] = [];
    for (let path = own; ; path = posix.dirname(path)) {
      const limit = limitIn(mount + path, path === "/");
      if (limit !== undefined) limits.push({ directory: mount + path, limit });
      if (path === "/") return limits;
    }
  }
}

/** Among equal limits the sort keeps the innermost first. */
const byLimit = (a: Limit, b: Limit): number => a.limit - b.limit || 0;

function memoryLimitIn(directory: string, isRoot: boolean): number | undefined {
  const max = read(`${directory}/memory.max`);
  const texts = max ? [max, read(`${directory}/memory.high`)] : [read(`${directory}/memory.limit_in_bytes`)];
  if (texts[0] === "") return undefined;
  const limits = texts.map(Number);
  // Version 1 also tells a container the limits of the parents that it cannot see. The host's root, which alone has a
  // release agent, has no parents, and its statistics are slow to read because they cover every cgroup.
  if (isRoot && !max && !existsSync(`${directory}/release_agent`))
    limits.push(field(read(`${directory}/memory.stat`), "hierarchical_memory_limit"));
  return Math.min(...limits.filter((bytes) => bytes > 0 && bytes < NO_LIMIT_BYTES));
}

function cpuLimitIn(directory: string): number | undefined {
  const text =
    read(`${directory}/cpu.max`) ||
    read(`${directory}/cpu.cfs_quota_us`) + read(`${directory}/cpu.cfs_period_us`);
  if (text === "") return undefined;
  const [quota = 0, period = 0] = text.split(/\s+/).map(Number);
  return quota > 0 && period > 0 ? quota / period : Number.POSITIVE_INFINITY;
}

/** Files in a tmpfs count as used: the kernel lists their pages with the anonymous ones, and cannot drop them. */
function memoryUsedIn(directory: string): number {
  const [current, statistics] = [read(`${directory}/memory.current`), read(`${directory}/memory.stat`)];
  const caches = current
    ? ["active_file", "inactive_file", "slab_reclaimable"]
    : ["total_active_file", "total_inactive_file"];
  const charged = Number(current || read(`${directory}/memory.usage_in_bytes`));
  return Math.max(
    0,
    caches.reduce((rest, name) => rest - field(statistics, name), charged),
  );
}

/** A missing file is empty. Any other error is thrown, so that a lack of descriptors is not taken for "no limit". */
function read(path: string): string {
  try {
    return readFileSync(path, "utf8");
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code === "ENOENT") return "";
    throw error;
  }
}

function field(text: string, name: string): number {
  return Number(new RegExp(`^${name} (\\d+)$`, "m").exec(text)?.[1] ?? 0);
}
