// Imports keys into a server that has just started with a CPU limit, from workers that each wait for their last call. The
// import is short and the server gets no warm-up, so the time in which its code is cold counts in full.
import { Cgroup } from "../../test/framework/cgroup.ts";
import { withCluster } from "../../test/framework/cluster-case.ts";
import { type Offered, withOffer } from "../../test/framework/load/offer.ts";
import type { ServerCommand } from "../../test/framework/server.ts";
import { clusterOf, DEADLINE_SECONDS, type Task } from "./measure.ts";

export interface Import {
  readonly millicores: number;
  readonly workers: number;
}

export const MILLICORES: readonly number[] = [100, 200, 500];
export const CALLS_PER_WORKER = 5;

export async function measureImport(
  command: ServerCommand,
  { millicores, workers }: Import,
  tls: Task["tls"],
): Promise<Offered> {
  const { commands, options } = clusterOf(command, tls);
  const cgroups = commands.map(() => Cgroup.temporary("cpu"));
  const phase = {
    workers,
    calls: CALLS_PER_WORKER * workers,
    deadline: DEADLINE_SECONDS,
    // The import ends by itself before this, even if every call times out.
    seconds: (CALLS_PER_WORKER + 2) * DEADLINE_SECONDS,
  };
  try {
    return await withCluster(
      commands,
      (cluster) =>
        withOffer(cluster.clientFlags, "imports", async (offer) => {
          for (const [n, cgroup] of cgroups.entries()) {
            cgroup.add(cluster.members[n]!.server.pid);
            cgroup.limitCpu(millicores);
          }
          const offered = await offer(phase);
          for (const cgroup of cgroups) cgroup.unthrottle();
          return offered;
        }),
      options,
    );
  } finally {
    for (const cgroup of cgroups) await cgroup.remove();
  }
}
