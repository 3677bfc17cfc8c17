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
