// Limits the CPU time and the disk reads of one process, and evicts its page cache, with cgroup v1 or v2. It needs root.
// A limit must never outlast the run, because even a killed process can wait for a throttled read.
import { existsSync, mkdirSync, readdirSync, readFileSync, rmdirSync, writeFileSync } from "node:fs";
import { writeFile } from "node:fs/promises";
import { join } from "node:path";
import type { Degree } from "./cells.ts";

const ROOT = "/sys/fs/cgroup";
const IS_V2 = existsSync(join(ROOT, "cgroup.controllers"));
const HIERARCHIES = IS_V2 ? [ROOT] : ["cpu", "memory", "blkio"].map((name) => join(ROOT, name));
const [READ_IOPS, READ_BYTES] = ["blkio.throttle.read_iops_device", "blkio.throttle.read_bps_device"];
/** The kernel's smallest quota, and the period that Kubernetes uses. */
const [QUOTA_MICROS_MIN, PERIOD_MICROS] = [1000, 100_000];
const EXIT_MILLIS_MAX = 10_000;

export class Cgroup {
  readonly #name: string;

  constructor(name: string) {
    this.#name = name;
  }

  add(pid: number): void {
    if (IS_V2) writeFileSync(join(ROOT, "cgroup.subtree_control"), "+cpu +memory +io");
    for (const hierarchy of HIERARCHIES) {
      mkdirSync(join(hierarchy, this.#name));
      writeFileSync(join(hierarchy, this.#name, "cgroup.procs"), `${pid}`);
    }
  }

  limitCpu(thousandths: number): void {
    const quota = Math.max(QUOTA_MICROS_MIN, (PERIOD_MICROS * thousandths) / 1000);
    const period = Math.round((quota * 1000) / thousandths);
    if (IS_V2) this.#write("cpu.max", `${quota} ${period}`);
    else {
      this.#write("cpu.cfs_period_us", `${period}`);
      this.#write("cpu.cfs_quota_us", `${quota}`);
    }
  }

  /** The periods in which the process ran under a limit, and those in which it reached the limit. */
  cpuPeriods(): { limited: number; throttled: number } {
    const text = readFileSync(this.#path("cpu.stat"), "utf8");
    return {
      limited: Number(/nr_periods (\d+)/.exec(text)![1]),
      throttled: Number(/nr_throttled (\d+)/.exec(text)![1]),
    };
  }

  /** `device` is MAJOR:MINOR. A hung disk delivers two bytes a second, so a page takes half an hour. */
  limitReads(device: string, perSecond: Degree): void {
    if (IS_V2) this.#write("io.max", `${device} ${perSecond === "hung" ? "rbps=2" : `riops=${perSecond}`}`);
    else if (perSecond === "hung") this.#write(READ_BYTES, `${device} 2`);
    else this.#write(READ_IOPS, `${device} ${perSecond}`);
  }

  /** Unlike drop_caches, this also evicts mapped pages, such as those of etcd's database. */
  async evictPageCache(): Promise<void> {
    try {
      await writeFile(this.#path(IS_V2 ? "memory.reclaim" : "memory.force_empty"), "1G");
    } catch (error) {
      // Version 2 reports that it has found less to reclaim.
      if ((error as NodeJS.ErrnoException).code !== "EAGAIN") throw error;
    }
  }

  removeLimits(): void {
    this.#write(IS_V2 ? "cpu.max" : "cpu.cfs_quota_us", IS_V2 ? "max" : "-1");
    for (const file of IS_V2 ? ["io.max"] : [READ_IOPS, READ_BYTES]) {
      if (!existsSync(this.#path(file))) continue;
      for (const device of readFileSync(this.#path(file), "utf8").match(/^\d+:\d+/gm) ?? [])
        this.#write(file, `${device} ${IS_V2 ? "rbps=max riops=max" : "0"}`);
    }
  }

  #path(file: string): string {
    return join(ROOT, IS_V2 ? "" : file.split(".")[0]!, this.#name, file);
  }

  #write(file: string, text: string): void {
    writeFileSync(this.#path(file), text);
  }
}

/** Removes the cgroups with this prefix, whose processes must have been killed. It blocks, so it also works on exit. */
export function removeCgroups(prefix: string): void {
  const names = readdirSync(HIERARCHIES[0]!).filter((name) => name.startsWith(prefix));
  for (const name of names) new Cgroup(name).removeLimits();
  const end = performance.now() + EXIT_MILLIS_MAX;
  for (const path of names.flatMap((name) => HIERARCHIES.map((hierarchy) => join(hierarchy, name)))) {
    while (existsSync(path)) {
      try {
        rmdirSync(path);
      } catch (error) {
        if (performance.now() > end) throw error;
        Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 20);
      }
    }
  }
}
