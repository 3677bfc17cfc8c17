// Records that the store is complete up to a moment. Without that, an idle cluster would look like a stopped backup.
import { pause } from "../../../client/background.ts";
import { systemClock } from "../../../client/clock.ts";
import { HEARTBEATS_KEPT } from "../catalog.ts";
import { isExpected } from "../errors.ts";
import { type Heartbeat, recordName } from "../format/records.ts";
import type { Repository } from "../repository.ts";
import type { BackupSettings } from "./settings.ts";
import type { Shipper } from "./shipper.ts";
import type { UserTracker } from "./users.ts";

/** A store that forbids deletion keeps every heartbeat, so it gets fewer. */
const UNPRUNED_FACTOR = 6;

type Parts = { readonly timeline: number; readonly shipper: Shipper; readonly users: UserTracker };

export class Heartbeats {
  readonly #repository: Repository;
  readonly #parts: Parts;
  readonly #settings: BackupSettings;
  readonly #millis: number;
  #number: number;
  #time = 0;

  constructor(repository: Repository, nextNumber: number, parts: Parts, settings: BackupSettings) {
    this.#repository = repository;
    this.#number = nextNumber;
    this.#parts = parts;
    this.#settings = settings;
    const millis = settings.checkMillis * (settings.retention === undefined ? UNPRUNED_FACTOR : 1);
    this.#millis = Math.max(millis, settings.flushMillis);
  }

  async run(signal: AbortSignal): Promise<void> {
    await this.#parts.shipper.caughtUp(signal);
    while (!signal.aborted) {
      if (!this.#settings.once) await this.write();
      await pause(systemClock, this.#millis, signal);
    }
  }

  /** A failure only makes the newest point look older than it is, and the next delta raises the alarm. */
  async write(): Promise<void> {
    const { timeline, shipper, users } = this.#parts;
    const { once, retention } = this.#settings;
    if (shipper.safe === undefined) return;
    const time = Math.min(shipper.safe.time, users.seen?.time ?? Number.POSITIVE_INFINITY);
    if (time === this.#time) return;
    const number = this.#number++;
    const heartbeat: Heartbeat = { timeline, users: users.seen, intervalMillis: once ? 0 : this.#millis };
    try {
      await this.#repository.writeRecord("heartbeats", { ...heartbeat, number, time });
      this.#time = time;
      if (retention !== undefined && number > HEARTBEATS_KEPT)
        await this.#repository.store.delete(recordName("heartbeats", number - HEARTBEATS_KEPT));
    } catch (error) {
      if (!isExpected(error)) throw error;
    }
  }
}
