// Floods one warm server that has a part of a core, and counts what it answers in time from the first call to the last.
// The rates are fixed, because a measured capacity varies several times over.
import { setTimeout as delay } from "node:timers/promises";
import type { Certificates } from "../../test/framework/certificates.ts";
import { Cgroup } from "../../test/framework/cgroup.ts";
import { times, withCluster } from "../../test/framework/cluster-case.ts";
import { type Calls, type Offered, withOffer } from "../../test/framework/load/offer.ts";
import type { ServerCommand } from "../../test/framework/server.ts";
import { highestTerm } from "../grid/terms.ts";

export interface Flood {
  readonly calls: Calls;
  /** Per second. */
  readonly rate: number;
  /** Enough of them to keep a server busy while it warms up. */
  readonly workers: number;
}

export const FLOODS: readonly Flood[] = [
  { calls: "puts", rate: 6000, workers: 500 },
  { calls: "updates", rate: 4000, workers: 500 },
  { calls: "lists", rate: 500, workers: 16 },
];

export interface Task {
  readonly command: ServerCommand;
  readonly flood: Flood;
  readonly seconds: number;
  readonly millicores: number;
  /** With certificates there are three members with mutual TLS, and otherwise one without. */
  readonly tls: Certificates | undefined;
}

export type Measurement = Offered & { readonly elections: number };

/** A pod's period of 100 ms would by itself stop a member for longer than many calls take. */
const PERIOD_MICROS = 20_000;
const [WARM_UP_SECONDS, REST_MILLIS] = [4, 2000];
export const DEADLINE_SECONDS = 5;

export function clusterOf(
  command: ServerCommand,
  tls: Task["tls"],
): { commands: ServerCommand[]; options: NonNullable<Parameters<typeof withCluster>[2]> } {
  return {
    commands: times(tls === undefined ? 1 : 3, command),
    options: { logLevel: "info", ...(tls && { tls, peerTls: () => tls, hasHttpPort: true }) },
  };
}

export async function measure({ command, flood, seconds, millicores, tls }: Task): Promise<Measurement> {
  const { commands, options } = clusterOf(command, tls);
  const cgroups = commands.map(() => Cgroup.temporary("cpu"));
  const warmUp = { workers: flood.workers, deadline: 60, seconds: WARM_UP_SECONDS };
  try {
    return await withCluster(
      commands,
      (cluster) =>
        withOffer(cluster.clientFlags, flood.calls, async (offer) => {
          // V8 would take minutes to optimize the code within the quota.
          await offer(warmUp);
          for (const [n, cgroup] of cgroups.entries()) {
            cgroup.add(cluster.members[n]!.server.pid);
            cgroup.setCpuQuota((millicores * PERIOD_MICROS) / 1000, PERIOD_MICROS);
          }
          await offer(warmUp);
          await delay(REST_MILLIS);
          const term = highestTerm(cluster.members);
          const offered = await offer({ rate: flood.rate, deadline: DEADLINE_SECONDS, seconds });
          for (const cgroup of cgroups) cgroup.unthrottle();
          return { ...offered, elections: highestTerm(cluster.members) - term };
        }),
      options,
    );
  } finally {
    for (const cgroup of cgroups) await cgroup.remove();
  }
}
