// What a store holds at one moment: its records, and the pieces of each timeline's log. A damaged record is noted and
// left out, so that everything else can still be restored.
import { BackupError, DamageError, isStoreError, KeyError } from "./errors.ts";
import {
  type Base,
  type Kind,
  PIECE_NAME,
  type Pin,
  pieceName,
  RECORD_NAME,
  type Records,
  recordName,
  type Stored,
} from "./format/records.ts";
import type { HashedPiece, Repository } from "./repository.ts";

/** Requests to the store at the same time. */
export const PARALLEL_MAX = 8;

export class Catalog {
  readonly repository: Repository;
  /** Each kind with the oldest first. */
  readonly records: { [K in Kind]: Stored<Records[K]>[] } = {
    timelines: [],
    bases: [],
    windows: [],
    proofs: [],
    restores: [],
    pins: [],
    releases: [],
  };
  /** Of all objects, by name. */
  readonly sizes = new Map<string, number>();
  readonly damage: string[] = [];
  /** The first revision of each piece, ascending, by timeline. */
  readonly pieces = new Map<number, number[]>();
  readonly #highest = new Map<Kind, number>();
  #hasKeyError = false;

  private constructor(repository: Repository) {
    this.repository = repository;
  }

  /** Rejects if the key does not fit. */
  static async load(repository: Repository): Promise<Catalog> {
    const catalog = new Catalog(repository);
    const objects = await repository.store.list();
    for (let at = 0; at < objects.length; at += PARALLEL_MAX)
      await Promise.all(
        objects.slice(at, at + PARALLEL_MAX).map(({ name, size }) => catalog.#add(name, size)),
      );
    if (catalog.#hasKeyError && Object.values(catalog.records).flat().length === 0)
      throw new BackupError(
        `the key does not open ${repository.store.url}: use the --encryption-key-file that made this backup`,
      );
    for (const records of Object.values(catalog.records)) records.sort((a, b) => a.number - b.number);
    for (const firsts of catalog.pieces.values()) firsts.sort((a, b) => a - b);
    return catalog;
  }

  /** Like `load`, but rejects if the store holds no backup. */
  static async existing(repository: Repository): Promise<Catalog> {
    const catalog = await Catalog.load(repository);
    if (catalog.isBackup) return catalog;
    throw new BackupError(
      `${repository.store.url} holds no backup: check --store, or start one with cairn backup run`,
    );
  }

  get isBackup(): boolean {
    return this.#highest.size > 0 || this.pieces.size > 0;
  }

  nextNumber(kind: Kind): number {
    return Math.max(this.#highest.get(kind) ?? 0, ...(kind === "timelines" ? this.pieces.keys() : [])) + 1;
  }

  /** False for a base that is only kept by the grid. */
  hasLog(base: Stored<Base>): boolean {
    return base.number >= (this.records.windows.at(-1)?.from ?? 0);
  }

  /** Those that are not released. */
  get pins(): Stored<Pin>[] {
    return this.records.pins.filter(({ number }) => !this.isReleased(number));
  }

  isReleased(pin: number): boolean {
    return this.sizes.has(recordName("releases", pin));
  }

  /** The last revision that a base restores once it has left the window. */
  keptUntil(base: Stored<Base>): number {
    return Math.max(
      base.revision,
      ...this.pins
        .filter((pin) => pin.timeline === base.timeline && pin.base <= base.number)
        .map(({ until }) => until),
    );
  }

  /** Reads the log behind a base. Returns the last point before its end, or before damage. */
  async reach(base: Stored<Base>): Promise<{ revision: number; time: number; damage?: string }> {
    let { revision, time } = base;
    try {
      for await (const piece of this.log(
        base.timeline,
        base.revision,
        this.hasLog(base) ? undefined : this.keptUntil(base),
      ))
        if (piece.last > revision) [revision, time] = [piece.last, piece.times.at(-1)![1]];
    } catch (error) {
      if (!(error instanceof DamageError)) throw error;
      return { revision, time, damage: error.message };
    }
    return { revision, time };
  }

  basesOf(timeline: number): Stored<Base>[] {
    return this.records.bases.filter((base) => base.timeline === timeline);
  }

  /** The first base of each timeline from which every later revision can be restored. */
  get windowStarts(): Stored<Base>[] {
    const bases = this.records.bases.filter((base) => this.hasLog(base));
    return bases.filter((base) => base === bases.find(({ timeline }) => timeline === base.timeline));
  }

  /** The highest revision that the records and names of a timeline show. Its log reaches at least that far. */
  witnessed(timeline: number): number {
    const records = [...this.records.bases, ...this.records.proofs].filter(
      (each) => each.timeline === timeline,
    );
    return Math.max(this.pieces.get(timeline)?.at(-1) ?? 0, ...records.map(({ revision }) => revision));
  }

  async lastPiece(timeline: number): Promise<HashedPiece | undefined> {
    const first = this.pieces.get(timeline)?.at(-1);
    return first === undefined ? undefined : await this.repository.readPiece(timeline, first);
  }

  /**
   * The pieces with the revisions after `after`, until one reaches `until`, or to the end. Throws a DamageError where
   * the chain breaks. It follows the chain and not the listing, which may lack what was written meanwhile.
   */
  async *log(timeline: number, after: number, until?: number): AsyncGenerator<HashedPiece> {
    if (until !== undefined && until <= after) return;
    const end = until ?? this.witnessed(timeline);
    const firsts = (this.pieces.get(timeline) ?? []).filter((first) => first <= end);
    let ahead = firsts.findLastIndex((first) => first <= after + 1);
    let next = firsts[ahead] ?? after + 1;
    const record = this.records.timelines.find(({ number }) => number === timeline);
    let previous = record?.revision === next - 1 ? record.origin : undefined;
    const reading = new Map<number, Promise<HashedPiece>>();
    while (next <= end) {
      while (reading.size < PARALLEL_MAX && ++ahead < firsts.length) {
        const read = this.repository.readPiece(timeline, firsts[ahead]!);
        read.catch(() => {});
        reading.set(firsts[ahead]!, read);
      }
      const piece = await (reading.get(next) ?? this.repository.readPiece(timeline, next));
      reading.delete(next);
      if (previous !== undefined && piece.previous !== previous)
        throw new DamageError(`${pieceName(timeline, next)} does not continue what comes before it`);
      yield piece;
      previous = piece.sha256;
      next = piece.last + 1;
    }
  }

  /** The names of the records and snapshots that should exist, and do not. */
  missing(): string[] {
    const { from = 1, kept = [] } = this.records.windows.at(-1) ?? {};
    const last = Math.max(this.nextNumber("bases") - 1, this.records.proofs.at(-1)?.base ?? 0);
    const numbers = [...kept, ...Array.from({ length: last - from + 1 }, (_, at) => from + at)];
    return [
      ...numbers.map((number) => recordName("bases", number)),
      ...this.windowStarts.map(({ timeline }) => recordName("timelines", timeline)),
      ...this.records.bases.map(({ snapshot }) => snapshot),
    ].filter((name) => !this.sizes.has(name));
  }

  async #add(name: string, size: number): Promise<void> {
    this.sizes.set(name, size);
    const piece = PIECE_NAME.exec(name);
    if (piece !== null) {
      const timeline = Number(piece[1]);
      if (!this.pieces.has(timeline)) this.pieces.set(timeline, []);
      this.pieces.get(timeline)!.push(Number(piece[2]));
    }
    const record = RECORD_NAME.exec(name);
    if (record !== null) await this.#addRecord(record[1] as Kind, Number(record[2]));
  }

  async #addRecord<K extends Kind>(kind: K, number: number): Promise<void> {
    this.#highest.set(kind, Math.max(number, this.#highest.get(kind) ?? 0));
    try {
      this.records[kind].push(await this.repository.readRecord(kind, number));
    } catch (error) {
      this.#hasKeyError ||= error instanceof KeyError;
      if (error instanceof DamageError) this.damage.push(error.message);
      // A clean-up may have deleted it since the listing.
      else if (!isStoreError(error, "missing")) throw error;
    }
  }
}
