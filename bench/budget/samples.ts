// How the cost of one operation is taken from a stepped cluster.
import { sum } from "../../test/framework/statistics.ts";
import { type Cost, combined, noCost } from "./counts.ts";
import type { SteppedCluster } from "./stepped-cluster.ts";

export const SAMPLES = 20;
/** The time that passes after a request. A timer this short counts as part of it; heartbeats meet few samples. */
const REQUEST_MILLIS = 5;

/** What all members do for one request. */
export async function costOf(cluster: SteppedCluster, request: () => Promise<void>): Promise<Cost> {
  for (const member of cluster.members) member.cost = noCost();
  await request();
  await cluster.settle(REQUEST_MILLIS);
  return combined(
    cluster.members.map(({ cost }) => cost),
    sum,
  );
}

/**
 * Takes the lower quartile of each count, and so leaves out what only some requests meet: code that runs for the first
 * time, a heartbeat, a new block of the log, a table that grows.
 */
export async function sample(
  cluster: SteppedCluster,
  request: (index: number) => Promise<void>,
): Promise<Cost> {
  const samples: Cost[] = [];
  for (let index = 0; index < SAMPLES; index++) samples.push(await costOf(cluster, () => request(index)));
  return combined(samples, (values) => values.sort((a, b) => a - b)[(SAMPLES >> 2) - 1]!);
}

export function expect(actual: number, expected: number, what: string): void {
  if (actual !== expected) throw new Error(`expected ${expected} ${what}, but got ${actual}`);
}
