// Shuts down a member that was removed from its cluster. From then on, errors in its data directory are ignored,
// because the operator may delete it at any time.

import { errorText } from "../../base/error-text.ts";
import { Signal } from "../../base/signal.ts";
import type { MemberChange } from "../../core/cluster/membership.ts";
import type { Replica } from "../replica.ts";
import { logRemoved } from "./advice.ts";

/**
 * As in etcd, a removed member runs for this time after it has applied its removal, so that the other members also
 * learn of the removal.
 */
const DELAY_MILLIS = 1000;

type Host = Pick<Replica, "clock" | "localId" | "logger" | "membership" | "options">;

export class Departure {
  /** Emitted when the member must stop. */
  readonly announced = new Signal();
  readonly #replica: Host;
  #isAnnounced = false;

  constructor(replica: Host) {
    this.#replica = replica;
  }

  /** True when this member has applied its removal, or has learned of it from another member. */
  get begun(): boolean {
    return this.#isAnnounced || this.#replica.membership.isRemoved(this.#replica.localId);
  }

  /** Called after a membership change is applied. */
  changed(change: MemberChange): void {
    if (change.kind !== "remove" || change.id !== this.#replica.localId) return;
    this.#replica.clock.after(DELAY_MILLIS, () => this.announce());
  }

  /** Logs the removal and stops the member, once. */
  announce(): void {
    if (this.#isAnnounced) return;
    this.#isAnnounced = true;
    logRemoved(this.#replica);
    this.announced.emit();
  }

  /** Returns true when an error can be ignored because the member was removed. The member then stops immediately. */
  ignores(error: unknown): boolean {
    if (!this.begun) return false;
    this.#replica.logger.warn("ignored an error of a removed member", { error: errorText(error) });
    this.announce();
    return true;
  }

  /** Runs one step of closing the data directory, and ignores its errors if the member was removed. */
  async close(step: () => Promise<void>): Promise<void> {
    try {
      await step();
    } catch (error) {
      if (!this.ignores(error)) throw error;
    }
  }
}
