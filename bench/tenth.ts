// Gives members a tenth of a core each, like pods with a CPU limit of 100m. It needs root.
import { Cgroup } from "../test/framework/cgroup.ts";
import { day } from "./day.ts";
import type { Measures, Session } from "./session.ts";

/** Throws if this user cannot create a cgroup. */
export function tenthOfCore(): Cgroup {
  const cgroup = Cgroup.temporary("cpu");
  cgroup.limitCpu(100);
  return cgroup;
}

/** The small day. The limit begins after the fill. */
export async function smallDayWithTenth(session: Session): Promise<Measures> {
  const limits = session.cluster.members.map(({ server }) => ({ pid: server.pid, cgroup: tenthOfCore() }));
  const ready = async (): Promise<void> => {
    await session.ready();
    for (const { cgroup, pid } of limits) cgroup.add(pid);
  };
  try {
    return await day({ ...session, ready, hasSpareCpu: false }, "small");
  } finally {
    // The members still have to stop cleanly, so their cgroups stay until the benchmark exits.
    for (const { cgroup } of limits) cgroup.unthrottle();
  }
}
