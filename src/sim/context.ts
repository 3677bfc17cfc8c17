// The context that every workload and fault receives: the machines, the clock, the history, and a flag that tells them
// when to stop. There is one context per simulation.
import type { InitialCluster } from "../member/membership/initial-cluster.ts";
import type { DamageCheck } from "./check/damage.ts";
import type { SimClock } from "./clock.ts";
import type { History } from "./history.ts";
import type { SimDatabase } from "./journal/database.ts";
import type { Machine } from "./machine.ts";
import type { SimNetwork } from "./network.ts";
import type { SeededRandom } from "./random.ts";
import type { WatchRecord } from "./watch-record.ts";

/** What the workload knows about one lease; the lease checker reads it. */
export type LeaseRecord = {
  readonly id: bigint;
  /** The lease must not expire before this virtual time, according to the acknowledged calls. */
  notBefore: number;
  /** True if a client has requested its revocation. */
  revoked: boolean;
};

export type SimContext = {
  readonly clock: SimClock;
  /** In a cluster, the machine that the current fault targets. */
  readonly machine: Machine;
  /** All machines that ever belonged to the cluster; removed ones are `gone`. */
  readonly machines: readonly Machine[];
  /** The machines that are not gone. */
  readonly members: readonly Machine[];
  /** Undefined for a single member. */
  readonly network: SimNetwork | undefined;
  /** Undefined if the members use Raft. */
  readonly database: SimDatabase | undefined;
  /** Undefined unless the history is one of damaged files. */
  readonly damage: DamageCheck | undefined;
  /** A random machine that is up; undefined when there is none. */
  serving(): Machine | undefined;
  readonly history: History;
  readonly watches: WatchRecord[];
  readonly leases: Map<bigint, LeaseRecord>;
  /** How often each fault was injected, by name. */
  readonly faults: Map<string, number>;
  /** Machines that the supervisor does not restart for now. */
  readonly held: Set<Machine>;
  /** Creates a machine with the same options and an empty disk. */
  newMachine(): Machine;
  /** Creates a machine outside the cluster, for a replica on another database. It shares the cluster's network. */
  newReplicaOn(database: SimDatabase, name: string): Machine;
  /**
   * Adds a machine for a member that was added to the cluster. The supervisor starts it, and restarts it
   * after each death.
   */
  join(name: string, peerUrl: string, initialCluster: InitialCluster): Machine;
  /**
   * The speed of the fastest clock among the members, relative to true time. A lease may expire that much
   * earlier.
   */
  readonly clockRateMax: number;
  /** False if a renewal that began at this time may have come from an etcd leader that was long since replaced. */
  isRenewalBinding(began: number): boolean;
  /** Draws a client's timeout in milliseconds, at random. */
  clientTimeout(): number;
  /** Calls without a response, including those whose client has timed out. */
  callsWaiting: number;
  /** False once workloads and faults should stop. */
  running: boolean;
  /** The newest revision seen by the watcher of all keys. Compactions stay below this revision. */
  observed: number;
};

export type Workload = {
  readonly name: string;
  run(sim: SimContext, random: SeededRandom): Promise<void>;
};

export type FaultKind = {
  readonly name: string;
  /**
   * Injects the fault once and resolves when it is over. The machine may be off afterwards: the supervisor
   * restarts it.
   */
  inject(sim: SimContext, random: SeededRandom): Promise<void>;
};

/** Returns a view of the simulation in which faults target `machine`. */
export function aimedAt(sim: SimContext, machine: Machine): SimContext {
  return Object.create(sim, { machine: { value: machine } }) as SimContext;
}

/** The running leader with the highest term. */
export function leading(sim: SimContext): Machine | undefined {
  let found: Machine | undefined;
  for (const machine of sim.machines) {
    if (!machine.up || !machine.member.replica.engine.isLeader) continue;
    if (found === undefined || machine.member.replica.engine.term > found.member.replica.engine.term)
      found = machine;
  }
  return found;
}

export function countFault(sim: SimContext, fault: string): void {
  sim.faults.set(fault, (sim.faults.get(fault) ?? 0) + 1);
}
