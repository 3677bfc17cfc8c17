// A listing of a backup store: its records, and the deltas of each timeline. A damaged record is reported and skipped,
// so that everything else can still be restored.
import { BackupError, DamageError, isStoreError, KeyError, unlessDamaged } from "./errors.ts";
import {
  DELTA_NAME,
  deltaName,
  type FullSnapshot,
  type Heartbeat,
  type Kind,
  type Pin,
  RECORD_NAME,
  type Records,
  recordName,
  type Stored,
  type Users,
} from "./format/records.ts";
import type { HashedDelta, Repository } from "./repository.ts";

/** Maximum number of concurrent requests to the store. */
export const PARALLEL_MAX = 8;

/** Only the newest heartbeat matters. A few more are kept for a reader whose listing is a minute old. */
export const HEARTBEATS_KEPT = 6;

export class Catalog {
  readonly repository: Repository;
  /** The records of each kind, oldest first. */
  readonly records: { [K in Kind]: Stored<Records[K]>[] } = {
    timelines: [],
    bases: [],
    users: [],
    heartbeats: [],
    windows: [],
    proofs: [],
    restores: [],
    pins: [],
    releases: [],
  };
  /** The size of every object, by name. */
  readonly sizes = new Map<string, number>();
  readonly damage: string[] = [];
  /** The first revision of each delta, ascending, by timeline. */
  readonly deltas = new Map<number, number[]>();
  readonly #highest = new Map<Kind, number>();
  readonly #heartbeats: number[] = [];
  #hasKeyError = false;

  private constructor(repository: Repository) {
    this.repository = repository;
  }

  /** Rejects if the encryption key is wrong. */
  static async load(repository: Repository): Promise<Catalog> {
    const catalog = new Catalog(repository);
    const objects = await repository.store.list();
    for (let at = 0; at < objects.length; at += PARALLEL_MAX)
      await Promise.all(
        objects.slice(at, at + PARALLEL_MAX).map(({ name, size }) => catalog.#add(name, size)),
      );
    const heartbeats = catalog.#heartbeats.sort((a, b) => a - b).slice(-HEARTBEATS_KEPT);
    await Promise.all(heartbeats.map((number) => catalog.#addRecord("heartbeats", number)));
    if (catalog.#hasKeyError && Object.values(catalog.records).flat().length === 0)
      throw new BackupError(
        `the encryption key cannot decrypt ${repository.store.url}: use the --encryption-key-file with which this backup was made`,
      );
    for (const records of Object.values(catalog.records)) records.sort((a, b) => a.number - b.number);
    for (const firsts of catalog.deltas.values()) firsts.sort((a, b) => a - b);
    return catalog;
  }

  /** Like `load`, but rejects if the store holds no backup. */
  static async existing(repository: Repository): Promise<Catalog> {
    const catalog = await Catalog.load(repository);
    if (catalog.isBackup) return catalog;
    throw new BackupError(
      `${repository.store.url} contains no backup: check --store, or start one with cairn backup run`,
    );
  }

  get isBackup(): boolean {
    return this.#highest.size > 0 || this.deltas.size > 0;
  }

  nextNumber(kind: Kind): number {
    return Math.max(this.#highest.get(kind) ?? 0, ...(kind === "timelines" ? this.deltas.keys() : [])) + 1;
  }

  /** False for a full snapshot outside the retention window, which is kept without deltas. */
  hasLog(full: Stored<FullSnapshot>): boolean {
    return full.number >= (this.records.windows.at(-1)?.from ?? 0);
  }

  /** The pins that have not been released. */
  get pins(): Stored<Pin>[] {
    return this.records.pins.filter(({ number }) => !this.isReleased(number));
  }

  isReleased(pin: number): boolean {
    return this.sizes.has(recordName("releases", pin));
  }

  /** Returns the last revision that stays restorable from a full snapshot outside the retention window. */
  keptUntil(full: Stored<FullSnapshot>): number {
    return Math.max(
      full.revision,
      ...this.pins
        .filter((pin) => pin.timeline === full.timeline && pin.base <= full.number)
        .map(({ until }) => until),
    );
  }

  /**
   * Reads the deltas after a full snapshot. Returns the last restorable point, stopping at the end of the log or at the
   * first damaged delta.
   */
  async reach(full: Stored<FullSnapshot>): Promise<{ revision: number; time: number; damage?: string }> {
    let { revision, time } = full;
    try {
      for await (const delta of this.log(
        full.timeline,
        full.revision,
        this.hasLog(full) ? undefined : this.keptUntil(full),
      ))
        if (delta.last > revision) [revision, time] = [delta.last, delta.times.at(-1)![1]];
    } catch (error) {
      if (!(error instanceof DamageError)) throw error;
      return { revision, time, damage: error.message };
    }
    return { revision, time };
  }

  fullSnapshotsOf(timeline: number): Stored<FullSnapshot>[] {
    return this.records.bases.filter((full) => full.timeline === timeline);
  }

  usersOf(timeline: number): Stored<Users>[] {
    return this.records.users.filter((each) => each.timeline === timeline);
  }

  heartbeatOf(timeline: number): Stored<Heartbeat> | undefined {
    return this.records.heartbeats.findLast((each) => each.timeline === timeline);
  }

  /** The time up to which the timeline is known to have every write. Damage is ignored. */
  async completeUntil(timeline: number): Promise<number> {
    const delta = await this.lastDelta(timeline).catch(unlessDamaged);
    const [, arrived = 0, since = arrived] = delta?.times.at(-1) ?? [];
    const full = this.fullSnapshotsOf(timeline).at(-1);
    return Math.max(since, full?.time ?? 0, this.heartbeatOf(timeline)?.time ?? 0);
  }

  /** The first full snapshot of each timeline from which every later revision can be restored. */
  get windowStarts(): Stored<FullSnapshot>[] {
    const fullSnapshots = this.records.bases.filter((full) => this.hasLog(full));
    return fullSnapshots.filter(
      (full) => full === fullSnapshots.find(({ timeline }) => timeline === full.timeline),
    );
  }

  /**
   * The highest revision that a timeline's records and object names mention. The timeline's log must reach at least
   * this revision.
   */
  witnessed(timeline: number): number {
    const records = [...this.records.bases, ...this.records.proofs].filter(
      (each) => each.timeline === timeline,
    );
    return Math.max(this.deltas.get(timeline)?.at(-1) ?? 0, ...records.map(({ revision }) => revision));
  }

  async lastDelta(timeline: number): Promise<HashedDelta | undefined> {
    const first = this.deltas.get(timeline)?.at(-1);
    return first === undefined ? undefined : await this.repository.readDelta(timeline, first);
  }

  /**
   * Yields the deltas from revision `after` (exclusive) to `until` or the end. Throws a DamageError where the hash
   * chain breaks. Follows the hash chain, because the store's listing may miss recently written deltas.
   */
  async *log(timeline: number, after: number, until?: number): AsyncGenerator<HashedDelta> {
    if (until !== undefined && until <= after) return;
    const end = until ?? this.witnessed(timeline);
    const firsts = (this.deltas.get(timeline) ?? []).filter((first) => first <= end);
    let ahead = firsts.findLastIndex((first) => first <= after + 1);
    let next = firsts[ahead] ?? after + 1;
    const record = this.records.timelines.find(({ number }) => number === timeline);
    let previous = record?.revision === next - 1 ? record.origin : undefined;
    const reading = new Map<number, Promise<HashedDelta>>();
    while (next <= end) {
      while (reading.size < PARALLEL_MAX && ++ahead < firsts.length) {
        const read = this.repository.readDelta(timeline, firsts[ahead]!);
        read.catch(() => {});
        reading.set(firsts[ahead]!, read);
      }
      const delta = await (reading.get(next) ?? this.repository.readDelta(timeline, next));
      reading.delete(next);
      if (previous !== undefined && delta.previous !== previous)
        throw new DamageError(`${deltaName(timeline, next)} does not follow the previous delta`);
      yield delta;
      previous = delta.sha256;
      next = delta.last + 1;
    }
  }

  /** Returns the names of the records and snapshots that should exist but are missing. */
  missing(): string[] {
    const { from = 1, kept = [] } = this.records.windows.at(-1) ?? {};
    const last = Math.max(this.nextNumber("bases") - 1, this.records.proofs.at(-1)?.base ?? 0);
    const numbers = [...kept, ...Array.from({ length: last - from + 1 }, (_, at) => from + at)];
    return [
      ...numbers.map((number) => recordName("bases", number)),
      ...this.windowStarts.map(({ timeline }) => recordName("timelines", timeline)),
      ...this.windowStarts.flatMap(({ timeline, users = 0 }) => {
        const last = Math.max(
          this.usersOf(timeline).at(-1)?.number ?? 0,
          this.heartbeatOf(timeline)?.users?.users ?? 0,
        );
        const first = users === 0 ? (this.usersOf(timeline)[0]?.number ?? last) : users;
        return Array.from({ length: last - first }, (_, at) => recordName("users", first + 1 + at));
      }),
      ...this.records.bases.map(({ snapshot }) => snapshot),
    ].filter((name) => !this.sizes.has(name));
  }

  async #add(name: string, size: number): Promise<void> {
    this.sizes.set(name, size);
    const delta = DELTA_NAME.exec(name);
    if (delta !== null) {
      const timeline = Number(delta[1]);
      if (!this.deltas.has(timeline)) this.deltas.set(timeline, []);
      this.deltas.get(timeline)!.push(Number(delta[2]));
    }
    const record = RECORD_NAME.exec(name);
    if (record?.[1] === "heartbeats") this.#heartbeats.push(Number(record[2]));
    else if (record !== null) await this.#addRecord(record[1] as Kind, Number(record[2]));
  }

  async #addRecord<K extends Kind>(kind: K, number: number): Promise<void> {
    this.#highest.set(kind, Math.max(number, this.#highest.get(kind) ?? 0));
    try {
      this.records[kind].push(await this.repository.readRecord(kind, number));
    } catch (error) {
      this.#hasKeyError ||= error instanceof KeyError;
      if (error instanceof DamageError) this.damage.push(error.message);
      // A clean-up may have deleted the object since the listing.
      else if (!isStoreError(error, "missing")) throw error;
    }
  }
}
