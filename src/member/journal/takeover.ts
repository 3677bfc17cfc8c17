// Decides when a replica tries to become the leader. Safety does not depend on it: the database accepts only one of two
// rows with the same number.
import { NONE } from "../../core/raft/message.ts";
import type { Replica } from "../replica.ts";
import type { Registry } from "./registry.ts";
import { isSameRow, type Row } from "./row.ts";

/** A leader is replaced after this many election timeouts without a new row. */
export const TAKEOVER_ELECTIONS = 3;

type Local = Pick<Replica, "localId" | "clock" | "options" | "conditions">;

export class TakeoverRule {
  readonly #local: Local;
  readonly #mark: bigint;
  readonly #registry: Registry;
  /** The newest row seen, and since when the database has been available without returning a newer row. */
  #quiet: { readonly row: Row; since: number } | undefined;
  /** When this process had first read the whole journal, and its last row number then. */
  #start: { readonly at: number; readonly seq: number } | undefined;

  constructor(local: Local, mark: bigint, registry: Registry) {
    this.#local = local;
    this.#mark = mark;
    this.#registry = registry;
  }

  /** `newest` is the database's last row, which has just been read. */
  isDue(newest: Row): boolean {
    const { localId, clock, options, conditions } = this.#local;
    const registry = this.#registry;
    if (!isSameRow(newest, this.#quiet?.row)) this.saw(newest);
    this.#start ??= { at: clock.now(), seq: newest.seq };
    // Replicas with free disk space try to take over first.
    const quietMillis = TAKEOVER_ELECTIONS * options.electionMillis * (conditions.has("diskFull") ? 2 : 1);
    if (clock.now() - this.#quiet!.since >= quietMillis) return true;
    if (newest.successor !== NONE) return newest.successor === localId;
    if (newest.writer === NONE || newest.mark === this.#mark) return true;
    if (registry.hasRegistered) return false;
    // No registration can reach a leader at this replica's own address. Taking over lets a rolling update of pods finish.
    // A leader on another port of localhost may be in this pod or in another, which only an attempt can show.
    if (newest.writer !== localId)
      return (
        registry.hasOwnUrl(newest.writer) ||
        (registry.hasDefaultUrl(newest.writer) && clock.now() - this.#start.at >= quietMillis)
      );
    // The leader is an older process with this replica's name. If that process still appends, take over: nothing else
    // can stop it. If it is dead, wait, so that other replicas can put back any rows that the database has lost.
    return newest.seq > this.#start.seq || registry.listed.length === 0;
  }

  saw(row: Row): void {
    this.#quiet = { row, since: this.#local.clock.now() };
  }

  /** Called when the database has failed, which excuses the leader's silence. */
  restart(): void {
    this.#quiet = undefined;
  }

  postpone(millis: number): void {
    if (this.#quiet !== undefined) this.#quiet.since += millis;
  }
}
