// Writes a backup store from a random history, without a cluster, and remembers what each restore point must contain.

import type { SeededRandom } from "../../../sim/random.ts";
import { bytesSource } from "../../../storage/bbolt/reader.ts";
import { History } from "../../host/testing/history.ts";
import { Catalog } from "../catalog.ts";
import { type Delta, encodeRows, rowOfEvent } from "../format/delta.ts";
import type { FullSnapshot, Stored } from "../format/records.ts";
import { steadyCount } from "../take/accidents.ts";
import { HOUR, MemoryStore, WORK } from "./memory-store.ts";
import { randomChanges, snapshotOf, ttlOf } from "./model.ts";

export const NEWEST = { timeline: 0, full: 0, revision: 0, time: 0 };

/** A revision, and when it reached the backup. */
export type Arrival = { readonly timeline: number; readonly revision: number; readonly time: number };

export class GeneratedStore {
  readonly store = new MemoryStore();
  /** The history of timeline n is at index n - 1. */
  readonly histories: History[] = [];
  readonly arrivals: Arrival[] = [];
  /** All that were ever written. */
  readonly fullSnapshots: Stored<FullSnapshot>[] = [];
  time = Date.UTC(2020, 0, 1);
  readonly #random: SeededRandom;
  #previous = "";

  constructor(random: SeededRandom) {
    this.#random = random;
  }

  get history(): History {
    return this.histories.at(-1)!;
  }

  catalog(): Promise<Catalog> {
    return Catalog.load(this.store.repository);
  }

  /** Adds deltas, full snapshots and timelines, with pauses of minutes to days between them. */
  async grow(steps: number): Promise<this> {
    const random = this.#random;
    for (let step = 0; step < steps; step++) {
      this.time += random.pick([HOUR / 6, HOUR / 6, HOUR, 7 * HOUR, 50 * HOUR]);
      if (this.histories.length === 0 || random.once(10)) await this.addTimeline();
      // A snapshot is taken while changes arrive, so its revision may lie inside a delta.
      await this.addDelta(1 + random.below(3));
      if (random.once(2)) {
        const lowest = this.fullSnapshots.at(-1)!.revision;
        await this.addFullSnapshot(Math.max(lowest, this.history.revision - random.below(3)));
      }
    }
    return this;
  }

  /** The cluster was rolled back by a few revisions, or by none. */
  async addTimeline(): Promise<void> {
    const old = this.histories.at(-1) ?? new History();
    const history = old.copy(Math.max(1, old.revision - this.#random.below(5)));
    const number = this.histories.push(history);
    const { revision } = history;
    this.#previous = `origin ${number}`;
    await this.store.repository.writeRecord("timelines", {
      ...{ number, time: this.time, clusterId: "c", revision, keys: history.keysAt(revision).size },
      ...{ origin: this.#previous, reason: "generated" },
    });
    await this.addFullSnapshot();
  }

  async addDelta(revisions: number, more: Partial<Delta> = {}): Promise<void> {
    const { history } = this;
    const timeline = this.histories.length;
    const first = history.revision + 1;
    const times = Array.from({ length: revisions }, () => {
      const revision = history.write(...randomChanges(this.#random, history));
      this.time += 1000;
      this.arrivals.push({ timeline, revision, time: this.time });
      return [revision, this.time] as const;
    });
    const last = history.revision;
    const leases = history.between(first, last).flatMap(({ kv }) => kv!.lease || []);
    this.#previous = await this.store.repository.writeDelta(timeline, {
      ...{
        first,
        last,
        times,
        previous: this.#previous,
        count: steadyCount(history.keysAt(last).size, last),
      },
      leases: Object.fromEntries(leases.map((id) => [id, ttlOf(id)])),
      rows: encodeRows(times.flatMap(([revision]) => history.between(revision, revision).map(rowOfEvent))),
      ...more,
    });
  }

  async addFullSnapshot(revision = this.history.revision, users: readonly string[] = []): Promise<void> {
    const { repository } = this.store;
    const number = this.fullSnapshots.length + 1;
    this.time += 1000;
    const { time } = this;
    const file = snapshotOf(this.history.copy(revision), users);
    const record = await repository.writeRecord("bases", {
      ...(await repository.writeSnapshot(number, bytesSource(file), WORK)),
      ...{ number, time, timeline: this.histories.length, revision, lastRowsSha256: "" },
      ...{ authState: `${users}`, watchId: `watch ${number}` },
      elapsedMillis: time - (this.fullSnapshots.at(-1)?.time ?? time),
    });
    this.fullSnapshots.push(record);
  }
}
