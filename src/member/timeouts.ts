// Fails the requests that are past their deadline. It follows the changes of leader, to give each the most likely reason.

import { type EtcdError, errors } from "../base/errors.ts";
import { quorumOf } from "../core/cluster/quorum.ts";
import type { Peers } from "./network/peers.ts";
import type { Replica } from "./replica.ts";
import { countFailure, type Meters } from "./requests/proposals.ts";

type Host = Meters & Pick<Replica, "engine" | "proposals" | "appliedWaits" | "membership" | "options">;

export class Timeouts {
  readonly #replica: Host;
  /** When the current leader was elected. */
  #leaderSince = 0;
  /** The leader at the last change of role. */
  #leader = 0n;

  constructor(replica: Host) {
    this.#replica = replica;
  }

  roleChanged(): void {
    const { engine, counters, clock, proposals } = this.#replica;
    // Proposals made without a leader are held for the next one, and remain its backlog.
    if (this.#leader !== 0n && this.#leader !== engine.leader) proposals.leaderLost();
    // As in etcd, the same leader counts again after a time without one.
    if (engine.leader !== this.#leader && engine.leader !== 0n) counters.leaderChanges++;
    this.#leader = engine.leader;
    if (engine.leader !== 0n) this.#leaderSince = clock.now();
  }

  expire(now: number, peers: Peers | undefined): void {
    const { proposals, appliedWaits } = this.#replica;
    for (const pending of proposals.expire(now, (started) => this.#reason(started, peers)))
      countFailure(this.#replica, pending);
    appliedWaits.expire(now);
  }

  /** etcd's parseProposeCtxErr. */
  #reason(started: number, peers: Peers | undefined): EtcdError {
    const { engine, options, membership } = this.#replica;
    const lost = this.#leaderSince - 2 * options.electionMillis;
    if (started > lost && started < this.#leaderSince) return errors.timeoutDueToLeaderFail;
    if (peers === undefined || engine.leader === 0n) return errors.timeout;
    const connected = engine.isLeader
      ? peers.connectedSince(started) >= (engine.quorum ?? quorumOf(membership.members().length))
      : peers.isConnectedSince(engine.leader, started);
    return connected ? errors.timeout : errors.timeoutDueToConnectionLost;
  }
}
