// Simulated replicas for the quick tests. Their election timeout has few ticks, because each tick is an event to simulate.
import type { JournalSettings, Machine } from "../../../sim/machine.ts";
import { type Replicas, replicas } from "../../../sim/testing/replicas.ts";

export const ELECTION_MILLIS = 500;

export function quickReplicas(count: number, journal: Partial<JournalSettings> = {}): Promise<Replicas> {
  return replicas(count, journal, { electionMillis: ELECTION_MILLIS });
}

export function restart(
  { cluster }: Replicas,
  machine: Machine,
  disk: "kept" | "wiped" = "kept",
): Promise<boolean> {
  machine.kill();
  if (disk === "wiped") machine.disk.wipe();
  return cluster.finish("a start", machine.start());
}

/** Sets "k" to "new" in each of `rows` rows. The returned function promotes a standby that has none of them. */
export async function writeAhead({ cluster, database, leader }: Replicas, rows = 1): Promise<() => void> {
  const lagging = database.primary.tables;
  for (let n = 0; n < rows; n++) await cluster.put(leader, "k", "new");
  await cluster.pass(200);
  return () => {
    database.promote(lagging).state = "down";
  };
}
