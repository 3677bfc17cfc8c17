// Degrades one resource of one member. The evidence that a fault was in effect must come from the kernel, and never from
// the server under test.
import { mkdirSync, readdirSync, readFileSync, writeFileSync } from "node:fs";
import { setTimeout as delay } from "node:timers/promises";
import { readText } from "../../src/node/read-text.ts";
import type { Cgroup } from "../../test/framework/cgroup.ts";
import { delayFsyncs } from "../../test/framework/degraded-disk.ts";
import { mustRun } from "../../test/framework/process/command.ts";
import type { Server } from "../../test/framework/server.ts";
import type { Degree, Resource } from "./cells.ts";

export type Member = {
  readonly name: string;
  readonly server: Server;
  readonly pid: number;
  readonly cgroup: Cgroup;
  /** MAJOR:MINOR of the member's own disk, which it has only where reads are limited. */
  readonly device: string | undefined;
};

/** Describes the effect of a fault so far, and throws if the fault was not in effect, unless that `isOptional`. */
type Evidence = (isOptional?: boolean) => string;
export type Fault = { readonly evidence: Evidence; readonly end: () => void };

/** The store is small, so the usual read-ahead of 128 KiB would cache all of it within a few dozen reads. */
const READ_AHEAD_KIB = 16;
/** The page cache is evicted again and again, as beside a neighbour that needs the memory. */
const EVICTION_MILLIS = 5000;
const HUNG_MILLIS = 500;
export const NOT_BLOCKED = "nothing was seen blocked";

/** Mounts a new ext4 file system on a loop device, which disappears with the sandbox. Returns MAJOR:MINOR. */
export async function mountDisk(dir: string): Promise<string> {
  mkdirSync(dir);
  await mustRun(["mkfs.ext4", "-qF", "-b4096", "-Elazy_journal_init,nodiscard", `${dir}.image`, "1G"]);
  await mustRun(["mount", "-o", "loop,noinit_itable", `${dir}.image`, dir]);
  const device = (await mustRun(["mountpoint", "--fs-devno", dir])).trim();
  const setting = `/sys/dev/block/${device}/queue/read_ahead_kb`;
  const before = readFileSync(setting);
  process.prependListener("exit", () => writeFileSync(setting, before));
  writeFileSync(setting, `${READ_AHEAD_KIB}`);
  return device;
}

export async function makeCold({ server, cgroup }: Member): Promise<void> {
  await mustRun(["sync", "--file-system", server.options.dataDir]);
  // The first pass only deactivates the pages that were used recently.
  await cgroup.evictPageCache();
  await cgroup.evictPageCache();
}

/** Looks for a thread that sleeps in a matching kernel function for `millis`, without running in between. */
function observeBlocking(
  { pid, server }: Member,
  kernelFunction: RegExp,
  millis: number,
  what: string,
): Evidence {
  const tasks = `/proc/${pid}/task`;
  const sleepers = (): string[] =>
    readdirSync(tasks)
      .filter((id) => kernelFunction.test(readText(`${tasks}/${id}/wchan`) ?? ""))
      .map((id) => `${id} ${readText(`${tasks}/${id}/schedstat`)}`);
  let wasBlocked = false;
  const observe = async (): Promise<void> => {
    while (!wasBlocked && server.running) {
      const before = sleepers();
      await delay(millis);
      wasBlocked = sleepers().some((sleeper) => before.includes(sleeper));
    }
  };
  observe().catch(() => {
    // The member has been killed.
  });
  return (isOptional) => {
    if (!wasBlocked && isOptional) return NOT_BLOCKED;
    if (!wasBlocked) throw new Error(`the fault had no effect: no ${what} was blocked for ${millis} ms`);
    return `one ${what} was seen blocked for ${millis} ms`;
  };
}

function slowFsyncs(member: Member, millis: Degree): Fault {
  delayFsyncs(member.server, millis === "hung" ? "stall" : millis);
  const blockedMillis = millis === "hung" ? HUNG_MILLIS : Math.min(HUNG_MILLIS, millis / 2);
  const evidence = observeBlocking(member, /seccomp/, blockedMillis, "fsync");
  return { evidence, end: () => delayFsyncs(member.server, 0) };
}

function slowReads(member: Member, perSecond: Degree): Fault {
  const { cgroup } = member;
  cgroup.limitReads(member.device!, perSecond);
  if (perSecond === "hung") {
    const evidence = observeBlocking(member, /folio|page|buffer/, HUNG_MILLIS, "read");
    return { evidence, end: () => cgroup.unthrottle() };
  }
  const evictions = setInterval(() => void cgroup.evictPageCache(), EVICTION_MILLIS);
  const end = (): void => {
    clearInterval(evictions);
    cgroup.unthrottle();
  };
  const countReads = () => Number.parseInt(readFileSync(`/sys/dev/block/${member.device}/stat`, "utf8"), 10);
  const [before, began] = [countReads(), performance.now()];
  const evidence = (): string => {
    const rate = ((countReads() - before) * 1000) / (performance.now() - began);
    const seen = `the disk served ${rate.toFixed(1)} reads a second`;
    // Too few reads mean that the values were cached, and too many that the limit did not apply.
    if (rate < Math.min(2, perSecond / 4) || rate > 1.5 * perSecond + 1)
      throw new Error(`the fault had no effect: ${seen}`);
    return seen;
  };
  return { evidence, end };
}

function limitCpu({ cgroup }: Member, thousandths: Degree): Fault {
  cgroup.limitCpu(Number(thousandths));
  const evidence = (): string => {
    const { limited, throttled } = cgroup.cpuPeriods();
    // An empty cgroup counts two periods. A server that needs less than a mild limit is rightly never throttled.
    if (throttled === 0 && limited <= 2)
      throw new Error("the fault had no effect: nothing ran under the CPU limit");
    return `it was throttled in ${throttled} of ${limited} periods`;
  };
  return { evidence, end: () => cgroup.unthrottle() };
}

export const FAULTS: Readonly<Record<Resource, (member: Member, degree: Degree) => Fault>> = {
  fsync: slowFsyncs,
  reads: slowReads,
  cpu: limitCpu,
};
