// Measures how one server recovers from each outage under one crowd. The outages share a cluster, but none may begin
// before the last one is over. After a collapse, the next one gets a new cluster.
import { spawn } from "node:child_process";
import { copyFileSync } from "node:fs";
import { createInterface } from "node:readline";
import { errorText } from "../../src/base/error-text.ts";
import type { Certificates } from "../../test/framework/certificates.ts";
import type { Cluster } from "../../test/framework/cluster.ts";
import { times, withCluster } from "../../test/framework/cluster-case.ts";
import type { Outage } from "../../test/framework/outages.ts";
import { peer } from "../../test/framework/peers/go-programs.ts";
import { killOnExit } from "../../test/framework/process/children.ts";
import type { ServerCommand } from "../../test/framework/server.ts";
import { highestTerm } from "../grid/terms.ts";

/** From interop/go/crowd. Seconds count from the end of the fault, and are null if the limit came first. */
interface Observation {
  readonly writeSeconds: number | null;
  readonly crowdSeconds: number | null;
  readonly lostLeases: number;
  readonly failedCalls: number;
}

export type Measurement = Observation & { readonly extraElections: number };
export type Outcome = Measurement | { readonly error: string };
export type Settings = { readonly percent: number; readonly limitSeconds: number };

export interface Task {
  readonly command: ServerCommand;
  readonly crowd: string;
  readonly settings: Settings;
  readonly tls: Certificates;
  /** The name of the cluster's last outage and of each member are appended to this. */
  readonly logPrefix: string;
  report(outage: Outage, outcome: Outcome): void;
}

const CALM_SECONDS_MAX = 20;
/** Ends a crowd whose setup hangs. */
const SETUP_SECONDS_MAX = 60;

async function startCrowd(cluster: Cluster, { crowd, settings }: Task) {
  const flags = [...cluster.clientFlags, "--crowd", crowd, "--percent", `${settings.percent}`];
  const child = spawn(await peer("crowd"), flags, { stdio: ["pipe", "pipe", "inherit"] });
  killOnExit(child);
  // If the crowd has exited, the missing response reports it.
  child.stdin.on("error", () => undefined);
  const lines = createInterface({ input: child.stdout })[Symbol.asyncIterator]();
  const stop = () => child.kill("SIGKILL");
  const ask = async (line: string, seconds = 0): Promise<Observation> => {
    child.stdin.write(`${line}\n`);
    const timer = setTimeout(stop, 1000 * (seconds + SETUP_SECONDS_MAX));
    const { done, value } = await lines.next().finally(() => clearTimeout(timer));
    if (done === true) throw new Error("the crowd has exited, or has not responded");
    return JSON.parse(value) as Observation;
  };
  const observe = (seconds: number, dead = -1) => ask(`observe ${seconds} ${dead}`, seconds);
  return { stop, observe, announceFault: () => ask("fault") };
}

/** Removes each outage that it has measured from `pending`, and returns early after a collapse. */
async function runOutages(cluster: Cluster, task: Task, pending: Outage[]): Promise<void> {
  const servers = cluster.members.map(({ server }) => server);
  const crowd = await startCrowd(cluster, task);
  let outage = pending[0]!;
  try {
    if ((await crowd.observe(CALM_SECONDS_MAX)).writeSeconds === null) {
      const error = "the cluster does not carry the crowd even without a fault";
      for (const each of pending.splice(0)) task.report(each, { error });
    }
    while (pending.length > 0) {
      outage = pending[0]!;
      const leader = (await cluster.leader()).server;
      const firstTerm = highestTerm(cluster.members);
      // The lists that the announcement causes must meet the fault, so it comes second.
      const followers = servers.filter((server) => server !== leader);
      await Promise.all([outage.inject(leader, followers), crowd.announceFault()]);
      const dead = servers.findIndex((server) => !server.running);
      const found = await crowd.observe(task.settings.limitSeconds, dead);
      if (servers.some((server, n) => !server.running && n !== dead))
        throw new Error("a member has exited by itself");
      const extraElections = Math.max(0, highestTerm(cluster.members) - firstTerm - 1);
      task.report(pending.shift()!, { ...found, extraElections });
      if (found.writeSeconds === null) return;
    }
  } finally {
    crowd.stop();
    for (const { name, server } of cluster.members)
      copyFileSync(server.logFile, `${task.logPrefix}${outage.name}-${name}.log`);
  }
}

export async function measure(task: Task, outages: readonly Outage[]): Promise<void> {
  const { command, tls } = task;
  const options = { tls, peerTls: () => tls, hasHttpPort: true, logLevel: "info" };
  const pending = [...outages];
  while (pending.length > 0) {
    await withCluster(times(3, command), (cluster) => runOutages(cluster, task, pending), options).catch(
      (error) => task.report(pending.shift()!, { error: errorText(error) }),
    );
  }
}
