// Helpers for cluster cases: a temporary cluster and a background load.
import { errorText } from "../../src/base/error-text.ts";
import { Cluster, type ClusterOptions } from "./cluster.ts";
import { ClusterLoad } from "./load/cluster-load.ts";
import { makeRunDir, removeRunDir } from "./paths.ts";
import type { ServerCommand } from "./server.ts";
import { until } from "./until.ts";

/** Runs `body` with a new cluster, then stops it and deletes its data. */
export async function withCluster<T>(
  commands: readonly ServerCommand[],
  body: (cluster: Cluster) => Promise<T>,
  options: ClusterOptions = {},
): Promise<T> {
  const dir = makeRunDir("cluster");
  const cluster = await Cluster.start(dir, commands, options);
  try {
    return await body(cluster);
  } catch (error) {
    throw new Error(`${errorText(error)}\n${cluster.logs()}`);
  } finally {
    await cluster.stop();
    removeRunDir(dir);
  }
}

/** Runs `body` under a background load, which must not detect any error. */
export async function underLoad(
  cluster: Pick<Cluster, "exec" | "endpoints">,
  flags: readonly string[],
  body: (load: ClusterLoad) => Promise<void>,
): Promise<void> {
  const load = await ClusterLoad.start(cluster, flags);
  try {
    // Waits for the load to start, because a short `body` could finish before the first response.
    await until(async () => {
      const { puts, gets, events } = await load.report();
      return puts > 0 && gets > 0 && events > 0;
    }, "the load's first calls");
    await body(load);
    const { puts, gets, retries, events } = await load.finish();
    console.log(`        ${puts} puts, ${gets} gets, ${events} events, ${retries} retries, no errors`);
  } finally {
    load.kill();
  }
}

export function times<T>(count: number, one: T): T[] {
  return Array.from({ length: count }, () => one);
}

/** Compares the data of all members while the load is paused. */
export async function compareHashes(cluster: Cluster, load: ClusterLoad): Promise<void> {
  await load.pause();
  await cluster.equalHashes();
  cluster.checkUndamaged();
  await load.resume();
}
