// Asks the other voters at intervals while this member's disk is full. disk-policy.ts decides what follows.
import type { ClusterMember } from "../../core/cluster/membership.ts";
import { quorumOf } from "../../core/cluster/quorum.ts";
import type { Timer } from "../../ports/clock.ts";
import { nowAndEvery } from "../job.ts";
import { SHARED_MILLIS } from "../network/peer-reports.ts";
import type { Replica } from "../replica.ts";
import type { Perform } from "./actions.ts";
import { type DiskObservation, decideDisk, FIRST_DISK_STATE } from "./disk-policy.ts";
import { ASK_INTERVAL_MILLIS } from "./headroom.ts";
import type { Polling } from "./polling.ts";

type Host = Pick<Replica, "clock" | "conditions" | "engine" | "fatal" | "localId" | "membership" | "stopped">;
type Parts = { readonly polling: Polling; readonly perform: Perform };

export class DiskPressure {
  readonly #replica: Host;
  readonly #parts: Parts;
  #state = FIRST_DISK_STATE;
  #isAsking = false;
  #timer: Timer | undefined;

  constructor(replica: Host, parts: Parts) {
    this.#replica = replica;
    this.#parts = parts;
  }

  stop(): void {
    this.#timer?.cancel();
  }

  /** Call when the log runs out of space, or has space again. */
  changed(isFull: boolean): void {
    const replica = this.#replica;
    if (isFull === replica.conditions.has("diskFull")) return;
    this.#timer?.cancel();
    this.#decide({ kind: isFull ? "full" : "has space" });
    if (!isFull || replica.stopped) return;
    const fail = (error: unknown): void => replica.fatal(error);
    this.#timer = nowAndEvery(replica.clock, ASK_INTERVAL_MILLIS, () => this.#check(), fail);
  }

  #check(): void | Promise<void> {
    const { membership, localId } = this.#replica;
    const others = membership.voters.filter(({ id }) => id !== localId);
    if (others.length === 0) this.#decide({ kind: "alone" });
    else if (!this.#isAsking) return this.#ask(others);
  }

  async #ask(others: readonly ClusterMember[]): Promise<void> {
    this.#isAsking = true;
    const round = await this.#parts.polling.round(others, { ageMillisMax: SHARED_MILLIS });
    this.#isAsking = false;
    const { engine, membership, conditions, stopped } = this.#replica;
    if (!conditions.has("diskFull") || stopped) return;
    const quorum = engine.quorum ?? quorumOf(membership.voters.length);
    this.#decide({ kind: "round", ...round, quorum, leader: engine.leader, isLeader: engine.isLeader });
  }

  #decide(observation: DiskObservation): void {
    const { state, actions } = decideDisk(this.#state, observation);
    this.#state = state;
    this.#parts.perform(actions);
  }
}
