// Tracks for how long damaged data has kept a member from applying or replicating an entry. A repair usually takes less
// than a tick. If it takes longer, a leader must not hold up the cluster.

/** Raft reads a damaged entry again on every tick or heartbeat response, so a longer pause means that it is repaired. */
const QUIET_TICKS_MAX = 2;

export class Blockage {
  readonly #electionTicks: number;
  #quietTicks = Number.POSITIVE_INFINITY;
  #ticksAsLeader = 0;

  constructor(electionTicks: number) {
    this.#electionTicks = electionTicks;
  }

  get isBlocked(): boolean {
    return this.#quietTicks <= QUIET_TICKS_MAX;
  }

  /** Call whenever an entry cannot be read or applied. */
  note(): void {
    this.#quietTicks = 0;
  }

  /** A transfer fails if its target needs the damaged entry, so the leader steps down after another election timeout. */
  tick(leadsOthers: boolean): "transfer" | "step down" | undefined {
    this.#quietTicks++;
    this.#ticksAsLeader = leadsOthers && this.isBlocked ? this.#ticksAsLeader + 1 : 0;
    if (this.#ticksAsLeader === this.#electionTicks) return "transfer";
    return this.#ticksAsLeader > 2 * this.#electionTicks ? "step down" : undefined;
  }
}
