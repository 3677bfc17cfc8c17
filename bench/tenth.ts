// Gives members a tenth of a core each, like pods with a CPU limit of 100m. It needs root.
import { existsSync, mkdirSync, readFileSync, rmdirSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { day } from "./day.ts";
import type { Measures, Session } from "./session.ts";

export type CpuLimit = {
  /** A process joins by writing its ID into this file. */
  readonly members: string;
  /** Frees the processes that are still limited. */
  remove(): void;
};

/** Throws if this user cannot create a cgroup. */
export function tenthOfCore(): CpuLimit {
  const isUnified = existsSync("/sys/fs/cgroup/cgroup.controllers");
  const root = `/sys/fs/cgroup${isUnified ? "" : "/cpu"}`;
  const group = join(root, `cairn-${crypto.randomUUID()}`);
  const members = join(group, "cgroup.procs");
  mkdirSync(group);
  // The default period is 100,000 microseconds.
  writeFileSync(join(group, isUnified ? "cpu.max" : "cpu.cfs_quota_us"), "10000");
  const remove = (): void => {
    for (const pid of readFileSync(members, "utf8").match(/\d+/g) ?? [])
      writeFileSync(join(root, "cgroup.procs"), pid);
    rmdirSync(group);
  };
  return { members, remove };
}

/** The small day. The limit begins after the fill. */
export async function smallDayWithTenth(session: Session): Promise<Measures> {
  const limits = session.cluster.members.map(({ server }) => ({ pid: server.pid, ...tenthOfCore() }));
  const ready = async (): Promise<void> => {
    await session.ready();
    for (const { members, pid } of limits) writeFileSync(members, `${pid}`);
  };
  try {
    return await day({ ...session, ready, hasSpareCpu: false }, "small");
  } finally {
    for (const { remove } of limits) remove();
  }
}
