// Puts the readable rows of etcd's database and the readable entries of its WAL together. A sound database is only
// continued from its consistent index. For a damaged one, replays fill in what is missing. A replay is never used if it
// contradicts a readable row, unless that row is proven to be wrong.
import type { LeaseId, Revision } from "../../../../base/brand.ts";
import { EMPTY, latin1FromBytes, latin1ToBytes } from "../../../../base/bytes.ts";
import { malformed } from "../../../../base/format-error.ts";
import type { FileNumber, Slot, ValueReader } from "../../../../core/mvcc/contract.ts";
import { Importer } from "../../../../core/mvcc/importer.ts";
import { newSlotList } from "../../../../core/mvcc/slot-list.ts";
import type { Store } from "../../../../core/mvcc/store.ts";
import type { Tables } from "../../../../member/checkpoint/tables.ts";
import {
  attachLeases,
  newSmallTables,
  type SmallTablesOptions,
  smallTables,
} from "../../../../member/snapshot/small-tables.ts";
import { nodeRandom } from "../../../../node/random.ts";
import type { ByteSource } from "../../../../storage/bbolt/reader.ts";
import {
  changesRules,
  type RowCheck,
  requestOf,
  sumOf,
  writesOf,
} from "../../../../storage/etcdfile/logged-writes.ts";
import type { Entry } from "../../../../storage/log/contract.ts";
import { EntryType } from "../../../../wire/generated/raftpb.ts";
import { etcdReplayer, valuesOf } from "../etcd-contents.ts";
import { byRevision, type ReadableDatabase, type Row, readDatabase, type Version } from "./database.ts";
import type { LoggedEntry } from "./entry-table.ts";
import type { DamagedFile } from "./files.ts";
import type { ReadableLog } from "./log.ts";
import { AMBIGUOUS, LoggedSums } from "./logged-sums.ts";

/** The segments have the file numbers from this one on, above those of the database. */
const SEGMENT_FILE = 10_000;
/** The TTL for a lease whose record is lost. Kubernetes uses the same TTL for its events. */
export const LEASE_SECONDS = 3600;
/** Each replay indexes all rows again. */
const REPLAYS_MAX = 16;
/**
 * An older, exact state is preferred to a newer one from a damaged tree if it has at least this share of the revisions.
 */
const EARLY_SHARE_MIN = 0.9;

/** The store had `revision` after the entry `index`. The tables are those of `version`, or empty. */
type Start = { readonly revision: number; readonly index: number; readonly version?: Version | undefined };
/** Both ends are included. */
export type Span = { readonly first: number; readonly last: number };

export class History {
  readonly path: string;
  readonly log: ReadableLog;
  readonly database: ReadableDatabase;
  readonly values: ValueReader;
  rows: readonly Row[];
  /** The revisions that came from the WAL, in full. */
  readonly replayed: Span[] = [];
  /** The revisions of the stored rows whose content is wrong, whether or not the WAL has replaced them. */
  readonly wrong: Set<number> = new Set();
  /** The tables, and the last entry that they include. */
  end!: { tables: Tables; index: number; version: Version | undefined; start?: Start };
  /** The readable rows that `rollBack` has given up. */
  later: readonly Row[] = [];
  #limit = Infinity;
  /** A replay from an empty store that has ended before the database's compaction. */
  #early: { rows: Row[]; revision: number; end: History["end"] } | undefined;
  readonly #options: SmallTablesOptions;
  readonly #isSound: boolean;
  readonly #rowCheck: RowCheck | undefined;
  /** The revision at the consistent index. */
  #appliedRevision: number;
  /** The entry of each logged put, by its sum. */
  readonly #sums = new LoggedSums();

  constructor(file: DamagedFile, log: ReadableLog, options: SmallTablesOptions, isSound: boolean) {
    this.path = file.path;
    this.log = log;
    this.database = readDatabase(file, isSound);
    this.#isSound = isSound;
    this.rows = this.database.rows;
    this.#options = options;
    this.values = valuesWithLog(file.source, log);
    this.#matchWithLog();
    if (!isSound && this.database.holes.length + this.gaps().length === 0) this.#checkVersions();
    const tables = this.database.versions[0]?.tables;
    this.#rowCheck = tables && log.rowCheck(tables);
    for (const row of this.rows) this.#rowCheck?.addRow({ ...row, key: latin1ToBytes(row.key) });
    this.#appliedRevision = this.revision;
    for (const { main, trust } of this.rows) if (trust === "damaged") this.wrong.add(main);
  }

  get revision(): number {
    return Math.min(this.#limit, Math.max(1, this.database.compacted, this.rows.at(-1)?.main ?? 0));
  }

  /** The index of the one readable entry that has this row's content, or 0. An older entry may have written it instead. */
  entryOf(row: Row): number {
    return row.tombstone ? AMBIGUOUS : (this.#sums.entryOf(row.sum) ?? AMBIGUOUS);
  }

  isVerified(row: Row): boolean {
    return row.trust === "replayed" || this.#sums.entryOf(row.sum) !== undefined;
  }

  /** Whether the row shows a sign of damage, which the WAL does not refute. */
  isSuspect(row: Row): boolean {
    return (row.trust === "damaged" || row.isOdd === true) && !this.isVerified(row);
  }

  #matchWithLog(): void {
    for (const entry of this.log.entries.between())
      for (const { sum } of writesOf(requestOf(entry)))
        if (sum !== undefined) this.#sums.add(sum, entry.index);
    const seen = new Set<number>();
    for (const row of this.rows.filter((one) => this.isVerified(one))) {
      if (seen.has(row.sum)) this.#sums.add(row.sum, AMBIGUOUS);
      seen.add(row.sum);
      if (row.trust === "damaged") row.trust = "stored";
    }
  }

  /** A row that does not continue the version of its key may have been written for another key. */
  #checkVersions(): void {
    const versions = new Map<string, number>();
    for (const row of this.rows) {
      const isNext = row.tombstone || row.version === (versions.get(row.key) ?? 0) + 1;
      if (row.main > this.database.compacted && !isNext) row.isOdd = true;
      versions.set(row.key, row.tombstone ? 0 : row.version);
    }
  }

  /** The stored rows that no entry has written, although the WAL certainly covers their revisions. */
  contradicted(): Row[] {
    const [check, first] = [this.#rowCheck, this.#rowCheck?.firstLogged(this.#appliedRevision) ?? Infinity];
    return this.rows.filter(
      (row) =>
        row.main >= first &&
        !this.isVerified(row) &&
        check!.isUnverified({ ...row, key: latin1ToBytes(row.key) }),
    );
  }

  /** The revisions after the compaction of which rows are missing. */
  gaps(): Span[] {
    const { compacted, holes } = this.database;
    const gaps: Span[] = [];
    let last = { main: Math.max(1, compacted), sub: 0, tombstone: false };
    for (const row of this.rows) {
      if (row.main <= compacted) continue;
      const isNext =
        row.main === last.main ? row.sub === last.sub + 1 : row.main === last.main + 1 && row.sub === 0;
      // Only the parent page shows that the last rows of a transaction are missing.
      const isCut =
        holes.some(
          ({ from }) => from.main === last.main && from.sub > last.sub && byRevision(from, row) < 0,
        ) && !this.isReplayed({ first: last.main, last: last.main });
      // `--bump-revision` skips revisions, and leaves a row without a key.
      if ((!isNext || isCut) && row.key !== "")
        gaps.push({
          first: Math.min(row.main, last.main + Number(!isCut)),
          last: row.main - Number(row.sub === 0),
        });
      last = row;
    }
    return gaps;
  }

  /** The revisions up to the compaction of which rows may be missing. */
  holes(): Span[] {
    const compacted = Math.min(this.database.compacted, this.revision);
    return this.database.holes
      .map(({ from, to }) => ({ first: Math.max(2, from.main), last: Math.min(to.main, compacted) }))
      .filter((span) => span.first <= span.last && !this.isReplayed(span));
  }

  /**
   * Where both files have lost the same recent writes, returns to the last state before them. Damage that is older than
   * the WAL is left as it is, because that would give up nearly everything.
   */
  rollBack(): void {
    if (this.#isSound) return;
    const [early, all] = [this.#early, this.rows];
    if (
      early !== undefined &&
      this.database.damage.length > 0 &&
      early.revision >= EARLY_SHARE_MIN * this.revision
    ) {
      [this.rows, this.#limit, this.end] = [early.rows, early.revision, early.end];
      this.replayed.push({ first: 2, last: early.revision });
    } else if (this.replayed.length > 0) {
      const ends = this.replayed.map(({ last }) => last);
      const gap = this.gaps().find(({ first }) => first > Math.min(...ends))?.first ?? Infinity;
      const isTorn = gap < Infinity || this.database.damage.length + this.wrong.size > 0;
      this.#limit = Math.min(gap, (isTorn ? this.unconfirmed()[0]?.main : undefined) ?? Infinity) - 1;
      this.rows = all.filter(({ main }) => main <= this.#limit);
    }
    this.later = all.filter(({ main }) => main > this.#limit);
  }

  /**
   * Returns the rows that the WAL cannot confirm, because they follow its first hole or its end, and whose values are
   * wrong or may be stale.
   */
  unconfirmed(): Row[] {
    const { log, rows, database } = this;
    const beforeHole = log.entries.endAfter(log.entries.after(0) ?? 0);
    const isLogWhole = beforeHole >= (database.versions[0]?.tables.consistentIndex ?? 0);
    const matched = rows.findLast(
      (row) => this.entryOf(row) !== AMBIGUOUS && this.entryOf(row) <= beforeHole,
    );
    // A replay behind the hole proves nothing about the rows inside it.
    const logged = Math.min(matched?.main ?? Infinity, ...this.replayed.map(({ last }) => last));
    return rows.filter(
      (row) =>
        row.main > Math.max(logged, database.compacted) &&
        (row.trust === "damaged" || (!isLogWhole && row.overflows && !this.isVerified(row))),
    );
  }

  isReplayed({ first, last }: Span): boolean {
    return this.replayed.some((span) => span.first <= first && last <= span.last);
  }

  /** Replays as much of the WAL as fits the rows, and sets `end`. */
  async complete(): Promise<void> {
    const { versions } = this.database;
    const applied = versions[0]?.tables.consistentIndex;
    const version =
      versions.find(
        ({ tables, lostBuckets }) =>
          lostBuckets.length === 0 && this.log.reaches(tables.consistentIndex, applied!),
      ) ?? versions[0];
    this.end = {
      tables: await this.#tablesOf(version),
      index: version?.tables.consistentIndex ?? 0,
      version,
    };
    for (const start of this.#starts(version)) {
      await this.#replay(start);
      if (this.end.start === start && this.replayed.at(-1)!.last >= this.revision) return;
    }
  }

  /** The best first. Each is chosen after the previous replay has added its rows. */
  *#starts(version: Version | undefined): Generator<Start> {
    if (!this.#isSound) yield* this.#earlierStarts(version);
    for (const one of this.database.versions.toReversed())
      if (one.revision !== undefined && one.revision >= this.database.compacted && !this.#hasLostEnd(one))
        yield { revision: one.revision, index: one.tables.consistentIndex, version: one };
  }

  /** Only the empty store is a known state. The others are guesses, which `#agrees` tests against all later rows. */
  *#earlierStarts(version: Version | undefined): Generator<Start> {
    const { log, database } = this;
    if (!log.isRestored && log.entries.has(1)) yield { revision: 1, index: 0 };
    const applied = version?.tables.consistentIndex ?? log.last;
    // A replay must start after the last entry that changed which requests are accepted, because the stored tables
    // already include that change.
    let oldest = 0;
    for (const entry of log.entries.between())
      if (entry.index <= applied && changesRules(requestOf(entry))) oldest = entry.index;
    const before = (limit: number): Start[] => {
      const row = this.rows.findLast(
        (one) => one.main < limit && this.entryOf(one) > oldest && this.entryOf(one) <= applied,
      );
      return row && row.main > database.compacted
        ? [{ revision: row.main - 1, index: this.entryOf(row) - 1, version }]
        : [];
    };
    for (let tried = database.compacted, left = REPLAYS_MAX; left > 0; left--) {
      const wrong = [...this.contradicted(), ...this.rows.filter((row) => this.isSuspect(row))];
      const places = [...this.gaps().map(({ first }) => first), ...wrong.map(({ main }) => main)];
      tried = places.reduce((next, main) => (main > tried ? Math.min(next, main) : next), Infinity);
      if (tried === Infinity) break;
      yield* before(tried);
    }
    yield* before(Infinity);
  }

  /** Whether a damaged tree ends at its compaction, although the last applied entries put keys after that. */
  #hasLostEnd({ revision, tables }: Version): boolean {
    const { log, database } = this;
    if (revision !== database.compacted || database.holes.length === 0) return false;
    for (let index = tables.consistentIndex; log.entries.has(index); index--) {
      const request = requestOf(log.entries.get(index));
      if (request.compaction !== undefined) break;
      if (writesOf(request).some(({ isPut }) => isPut)) return true;
    }
    return false;
  }

  async #tablesOf(version: Version | undefined): Promise<Tables> {
    if (version === undefined) return newSmallTables(this.#options);
    return await smallTables(
      hasLostAuth(version) ? { ...version.tables, authEnabled: false } : version.tables,
      this.#options,
    );
  }

  async #replay(start: Start): Promise<void> {
    const { version, revision } = start;
    const { consistentIndex: applied = 0, term = 0 } = version?.tables ?? {};
    const entries = [...this.log.entries.between(start.index, this.log.entries.endAfter(start.index))];
    // Such entries are older than a snapshot that has replaced them.
    if (!this.log.isRestored && entries.some((entry) => entry.index > applied && entry.term < term)) return;
    const base = this.rows.filter(({ main }) => main <= revision);
    const store = storeOfRows(base, revision, Math.min(revision, this.database.compacted));
    const tables = await this.#tablesOf(version);
    for (const entry of entries) {
      const id = entry.index <= applied ? requestOf(entry).leaseRevoke?.id : undefined;
      if (id !== undefined) ensureLease(tables, id as LeaseId);
    }
    if (start.index > 0 && version?.lostBuckets.length !== 0)
      for (const { lease } of this.rows) ensureLease(tables, lease);
    await attachLeases(tables.lessor, store, this.#options.clock);
    const apply = loggedReplayer(tables, store, this.values);
    let appliedRevision = this.#appliedRevision;
    for (const entry of entries) {
      if (entry.index > applied || entry.type === EntryType.EntryNormal) apply(entry);
      if (entry.index === this.database.versions[0]?.tables.consistentIndex)
        appliedRevision = Math.max(appliedRevision, store.currentRevision);
    }
    const index = start.index + entries.length;
    const written = rowsAfter(store, this.values, revision);
    const later = this.rows.filter(({ main }) => main > store.currentRevision);
    // A database that was put under a new WAL has more revisions than that WAL makes.
    const isFromEmpty = start.index === 0 && (later.length === 0 || !this.log.reaches(0, this.end.index));
    const judged = isFromEmpty ? 0 : (this.#rowCheck?.firstLogged(appliedRevision) ?? Infinity);
    if (!this.#agrees(written, { first: revision + 1, last: store.currentRevision }, judged)) return;
    // From a right start, the entries that the database has applied lead to all of its rows.
    const isShort = later.some((row) => this.entryOf(row) !== AMBIGUOUS && this.entryOf(row) <= index);
    if (start.index > 0 && (isShort || (later.length > 0 && start.index < applied && applied <= index)))
      return;
    // The rows that would supersede these are compacted, so a replay that ends before that would revive old values.
    if (store.currentRevision < this.database.compacted) {
      if (start.index === 0)
        this.#early = {
          rows: written,
          revision: store.currentRevision,
          end: { tables, index, version, start },
        };
      return;
    }
    const sums = new Set(written.map(({ sum }) => sum));
    for (const { main, sum, tombstone } of this.rows)
      if (main > revision && main <= store.currentRevision && !tombstone && !sums.has(sum))
        this.wrong.add(main);
    this.rows = [...base, ...written, ...later];
    this.#appliedRevision = appliedRevision;
    this.replayed.push({ first: revision + 1, last: store.currentRevision });
    // Without stored tables, only a replay from the first entry has the members, leases and users.
    const losesTables = version === undefined && this.end.start?.index === 0;
    if (index >= this.end.index && !losesTables) this.end = { tables, index, version, start };
  }

  /** Whether a replay reproduces every readable row. From the revision `judged` on, it may correct one that the WAL lacks. */
  #agrees(written: readonly Row[], { first, last }: Span, judged: number): boolean {
    let [at, balance] = [0, 0];
    for (const row of this.rows) {
      if (row.main < first || row.main > last) continue;
      while (at < written.length && byRevision(written[at]!, row) < 0) at++;
      const other = written[at];
      if (other === undefined || byRevision(other, row) !== 0 || other.tombstone !== row.tombstone)
        return false;
      const mayBeWrong = this.isSuspect(row) || (row.main >= judged && !this.isVerified(row));
      if (other.sum !== row.sum && !mayBeWrong) return false;
      // Damage changes a few rows. Another history changes most of them.
      balance += other.sum === row.sum ? 1 : -1;
    }
    return balance >= 0;
  }
}

/** The rows of `store` after a revision that is not compacted. */
export function rowsAfter(store: Store, values: ValueReader, revision: number): Row[] {
  const slots = newSlotList();
  store.revisionsSince((revision + 1) as Revision, Number.MAX_SAFE_INTEGER, slots);
  return Array.from({ length: slots.length }, (_, at) => {
    const slot = slots.slots[at] as Slot;
    const [key, lease] = [store.keyOf(slot), store.leaseOf(slot)];
    const [file, offset, length] = [store.fileOf(slot), store.offsetOf(slot), store.valueLengthOf(slot)];
    return {
      main: store.mainOf(slot),
      sub: store.subOf(slot),
      tombstone: store.isTombstone(slot),
      create: store.createRevisionOf(slot),
      version: store.versionOf(slot),
      trust: "replayed",
      sum: sumOf({ key, lease, value: length === 0 ? EMPTY : values.readValue(file, offset, length) }),
      key: latin1FromBytes(key),
      lease,
      length,
      file,
      offset,
    };
  });
}

/** Reads the values of a database, and those that `loggedReplayer` has written. */
export function valuesWithLog(database: ByteSource, log: ReadableLog): ValueReader {
  const stored = valuesOf(database);
  const readValue: ValueReader["readValue"] = (number, offset, length) =>
    log.segments[number - SEGMENT_FILE]?.read(offset, length) ?? stored.readValue(number, offset, length);
  return {
    readValue,
    copyValue: (number, offset, length, into, at) => into.set(readValue(number, offset, length), at),
  };
}

export function loggedReplayer(
  tables: Tables,
  store: Store,
  values: ValueReader,
): (entry: LoggedEntry) => void {
  const apply = etcdReplayer(tables, store, values);
  return (entry) =>
    apply(entry as unknown as Entry, (SEGMENT_FILE + entry.segment) as FileNumber, entry.offset);
}

export function hasLostAuth({ lostBuckets }: Version): boolean {
  return lostBuckets.some((name) => name.startsWith("auth"));
}

/** Returns whether the lease had to be created. */
export function ensureLease({ lessor }: Tables, id: LeaseId): boolean {
  const isMissing = id !== 0n && lessor.lookup(id) === undefined;
  if (isMissing) lessor.restore(id, LEASE_SECONDS, 0, 0);
  return isMissing;
}

/** Throws a FormatError. A store whose last rows are missing counts as compacted at `revision`. */
export function storeOfRows(rows: readonly Row[], revision: number, compacted: number): Store {
  const importer = new Importer({ seed: nodeRandom().below(2 ** 31) });
  for (const row of rows) {
    const problem = importer.add({ ...row, key: latin1ToBytes(row.key) });
    if (problem !== undefined) malformed(0, problem);
  }
  const finished = (rows.at(-1)?.main ?? 1) < revision ? revision : compacted || -1;
  return importer.finish({ finished, scheduled: finished });
}
