// Checks at short intervals that the backup store still has the objects for the newest restore point. Successful writes
// do not prove this: they also succeed in the empty mount point of an unmounted volume.
import { pause } from "../../../client/background.ts";
import { systemClock } from "../../../client/clock.ts";
import { DamageError, isExpected, isStoreError, StoreLostData } from "../errors.ts";
import { deltaName, recordName } from "../format/records.ts";
import type { Repository } from "../repository.ts";
import type { Store } from "../store/store.ts";
import type { Health } from "./health.ts";
import type { LogWriter } from "./log-writer.ts";
import type { UserTracker } from "./users.ts";

/** The number of objects in one S3 list request. A larger store is listed less often, with single reads in between. */
const LISTED_PER_CHECK = 1000;

export class StoreCheck {
  readonly #repository: Repository;
  readonly #log: LogWriter;
  readonly #users: UserTracker;
  readonly #health: Health;
  #checksUntilListing = 0;

  constructor(repository: Repository, log: LogWriter, users: UserTracker, health: Health) {
    this.#repository = repository;
    this.#log = log;
    this.#users = users;
    this.#health = health;
  }

  /**
   * Runs until the signal is aborted. Rejects with StoreLostData if objects are lost, so that a new timeline refills
   * the store.
   */
  async run(millis: number, signal: AbortSignal): Promise<void> {
    for (;;) {
      await pause(systemClock, millis, signal);
      if (signal.aborted) return;
      const { full } = this.#log;
      try {
        await this.#check();
        if (full !== undefined) this.#health.passed("contents");
      } catch (error) {
        if (!isExpected(error)) throw error;
        // Ignore the error if a newer full snapshot was taken meanwhile, because a clean-up may have deleted the older
        // one.
        if (full !== this.#log.full) continue;
        // Raise the alarm here, because the timeline ends only after its remaining deltas are stored.
        this.#health.failed("contents", error);
        if (error instanceof DamageError || isStoreError(error, "missing")) throw new StoreLostData(error);
      }
    }
  }

  async #check(): Promise<void> {
    const { store } = this.#repository;
    const { timeline, full } = this.#log;
    const deltas = this.#log.neededDeltas.map((first) => deltaName(timeline.number, first));
    if ((await this.#repository.readRecord("timelines", timeline.number)).origin !== timeline.origin)
      throw new DamageError(`${recordName("timelines", timeline.number)} belongs to another backup`);
    for (const { number } of this.#health.pins)
      if (await exists(store, recordName("releases", number)))
        this.#health.setPins(this.#health.pins.filter((pin) => pin.number !== number));
    if (full === undefined) return;
    await this.#repository.readRecord("bases", full.number);
    const users = this.#users.stored?.number ?? 0;
    if (users > (full.users ?? 0)) await this.#repository.readRecord("users", users);
    if (--this.#checksUntilListing > 0) {
      for (const name of [full.snapshot, ...deltas.slice(0, 1), ...deltas.slice(-1)])
        if (!(await exists(store, name))) throw new DamageError(`${name} is missing`);
      return;
    }
    const sizes = new Map((await store.list()).map(({ name, size }) => [name, size]));
    this.#checksUntilListing = sizes.size / LISTED_PER_CHECK;
    const lost = [full.snapshot, ...deltas].find((name) => !sizes.get(name));
    if (lost !== undefined) throw new DamageError(`${lost} is missing`);
    if (sizes.get(full.snapshot) !== full.size) throw new DamageError(`${full.snapshot} has the wrong size`);
  }
}

async function exists(store: Store, name: string): Promise<boolean> {
  try {
    for await (const _ of store.read(name)) return true;
  } catch (error) {
    if (!isStoreError(error, "missing")) throw error;
  }
  return false;
}
