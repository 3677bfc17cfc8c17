// The outages after which a cluster of three must recover, for the benchmark of recovery and the case with API servers.
// None of them waits for the recovery, because that is what their callers measure.
import { setTimeout as delay } from "node:timers/promises";
import type { Server } from "./server.ts";

export interface Outage {
  readonly name: string;
  readonly title: string;
  /** Resolves at the end of the fault. A member may stay dead. */
  inject(leader: Server, followers: readonly Server[]): Promise<void>;
}

async function freeze(servers: readonly Server[], millis: number): Promise<void> {
  for (const server of servers) server.signal("SIGSTOP");
  await delay(millis);
  for (const server of servers) server.signal("SIGCONT");
}

async function restart(servers: readonly Server[]): Promise<void> {
  await Promise.all(servers.map((server) => server.kill()));
  for (const server of servers) server.spawn();
}

/** Each needs one election. They can follow each other on one cluster, because only the last leaves a member dead. */
export const OUTAGES: readonly Outage[] = [
  { name: "pause", title: "leader paused for 8 s", inject: (leader) => freeze([leader], 8000) },
  { name: "quorum", title: "10 s without a quorum", inject: (_, followers) => freeze(followers, 10_000) },
  {
    name: "restart",
    title: "restart of all",
    inject: (leader, followers) => restart([leader, ...followers]),
  },
  { name: "kill", title: "leader killed", inject: (leader) => leader.kill() },
];
