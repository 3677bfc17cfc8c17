// Checks the promises of members at the moment when they are made: in a message to a peer, in a response to a client, or
// by applying an entry. docs/design/invariants.md lists them. The checks only observe, so they never change a history.
import type { Message } from "../../core/raft/message.ts";
import type { Digest } from "../../ports/digest.ts";
import { isLikeEtcd } from "../etcd-member.ts";
import type { History } from "../history.ts";
import type { Machine, MachineObserver } from "../machine.ts";
import { EtcdLeaders } from "./etcd-leaders.ts";
import { FreshReads } from "./fresh-reads.ts";
import { LeasePromises } from "./lease-promises.ts";
import { RaftPromises } from "./raft-promises.ts";

export type PromiseOptions = {
  readonly digest: Digest;
  /** A journal's database keeps its entries durable, which durable.ts checks. */
  readonly isJournal: boolean;
  /** The speed of the fastest clock, relative to true time. */
  readonly clockRateMax: number;
};

export class PromiseChecks implements MachineObserver {
  readonly etcdLeaders: EtcdLeaders;
  readonly #machines: readonly Machine[];
  readonly #raft: RaftPromises | undefined;
  readonly #reads: FreshReads;
  readonly #leases: LeasePromises;
  /** The applied index of each machine after the last event. */
  readonly #applied: number[] = [];
  #isVoid = false;

  /** `machines` may grow later. */
  constructor(history: Pick<History, "violation">, machines: readonly Machine[], options: PromiseOptions) {
    this.#machines = machines;
    this.#raft = options.isJournal ? undefined : new RaftPromises(history, machines, options.digest);
    this.#reads = new FreshReads(history, options.isJournal);
    this.etcdLeaders = new EtcdLeaders(history, machines);
    this.#leases = new LeasePromises(history, machines, options.clockRateMax, this.etcdLeaders);
  }

  sending(machine: Machine, message: Message): void {
    if (this.#holds()) this.#raft?.sending(machine, message);
  }

  received(machine: Machine, message: Message): void {
    this.etcdLeaders.received(machine, message);
    // While it flushes, a member like etcd can commit without sending or applying anything, and then change its term.
    if (isLikeEtcd(machine) && this.#holds()) this.#raft?.checkCommitted(machine);
  }

  calling(machine: Machine, path: string, request: Uint8Array | undefined): (response: Uint8Array) => void {
    const check =
      (request && this.#reads.calling(machine, path, request)) ??
      this.#leases.calling(machine, path, request);
    return (response) => {
      if (!this.#holds()) return;
      this.#raft?.checkCommitted(machine);
      check?.(response);
    };
  }

  /** Call after every event. */
  look(): void {
    this.etcdLeaders.look();
    for (let i = 0; i < this.#machines.length; i++) {
      const machine = this.#machines[i]!;
      const applied = machine.memberIfAny?.replica.engine.appliedIndex;
      if (applied === undefined || applied === this.#applied[i] || !this.#holds()) continue;
      this.#applied[i] = applied;
      this.#raft?.checkCommitted(machine);
      this.#reads.applied(machine);
      this.#leases.applied(machine);
    }
    if (!this.#isVoid) this.#leases.eventEnded();
  }

  /** Raft promises nothing once an operator has rolled back a disk, or has forced a new cluster. */
  #holds(): boolean {
    this.#isVoid ||= this.#raft !== undefined && this.#machines.some(beginsNewHistory);
    return !this.#isVoid;
  }
}

function beginsNewHistory({ disk, memberOptions }: Machine): boolean {
  return disk.names.wasReplaced || memberOptions.forceNewCluster === true;
}
