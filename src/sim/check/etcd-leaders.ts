// Checks what an etcd leader relies on. It renews leases without asking anybody until it steps down, which can take two
// election timeouts. Its successor adds one to each lease, so its followers must wait for the other.

import { type Message, MessageType } from "../../core/raft/message.ts";
import { isLikeEtcd } from "../etcd-member.ts";
import type { History } from "../history.ts";
import type { Machine } from "../machine.ts";

/** A member counts ticks, of which the first can come at once. Another one allows for a fast clock. */
const TICKS_SHORT = 2;

type Heartbeat = {
  readonly from: Machine;
  readonly term: number;
  readonly process: string;
  readonly at: number;
};

export class EtcdLeaders {
  readonly #history: Pick<History, "violation">;
  readonly #machines: readonly Machine[];
  /** The newest heartbeat of an etcd leader that each member has answered. */
  readonly #heard = new Map<Machine, Heartbeat>();
  /** When the etcd leader of a term was first seen beside a later leader. Infinite if a follower has not waited. */
  readonly #replacedAt = new Map<number, number>();
  #uncoveredAt = Number.NEGATIVE_INFINITY;

  constructor(history: Pick<History, "violation">, machines: readonly Machine[]) {
    this.#history = history;
    this.#machines = machines;
  }

  /**
   * Whether a renewal that began at this time may have come from an etcd leader that was replaced more than an election
   * timeout before. A transfer, a restart, a pause or a slow link lets that happen among etcd members too, so it is no promise.
   */
  mayBeUncovered(began: number): boolean {
    return this.#uncoveredAt >= began;
  }

  /** Call after the machine has taken the message. */
  received(machine: Machine, { type, from, term }: Message): void {
    if (type !== MessageType.MsgHeartbeat || machine.memberIfAny?.replica.engine.leader !== from) return;
    const leader = this.#machines.find(({ id }) => id === from);
    if (leader !== undefined && isLikeEtcd(leader))
      this.#heard.set(machine, { from: leader, term, process: machine.process, at: machine.clock.now() });
  }

  /** Call after every event. */
  look(): void {
    for (const [machine, heartbeat] of this.#heard) this.#checkFollower(machine, heartbeat);
    for (const machine of this.#machines)
      if (isLikeEtcd(machine) && machine.leadsTerm > 0) this.#noteLeader(machine);
  }

  #checkFollower(machine: Machine, { from, term, process, at }: Heartbeat): void {
    const { name, electionMillis, heartbeatMillis } = machine.memberOptions;
    const engine = machine.memberIfAny?.replica.engine;
    const millis = machine.clock.now() - at;
    const mustWait = from.leadsTerm === term && millis < electionMillis - TICKS_SHORT * heartbeatMillis;
    if (!mustWait || machine.process !== process || engine?.term !== term) this.#heard.delete(machine);
    else if (engine.leader !== from.id) {
      this.#heard.delete(machine);
      this.#replacedAt.set(term, Number.POSITIVE_INFINITY);
      this.#history.violation(
        `${name} has given up its etcd leader ${millis.toFixed(0)} ms after a heartbeat, while that renews leases`,
      );
    }
  }

  #noteLeader({ leadsTerm: term, clock, memberOptions }: Machine): void {
    const now = clock.now();
    if (!this.#replacedAt.has(term) && this.#machines.some(({ leadsTerm }) => leadsTerm > term))
      this.#replacedAt.set(term, now);
    if (now > (this.#replacedAt.get(term) ?? now) + memberOptions.electionMillis) this.#uncoveredAt = now;
  }
}
