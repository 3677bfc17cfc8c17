// One replica's view of the hash chain of journal rows. A readable row may still be lost in a database failover, so a
// row is applied only with proof that it is durable. There are three proofs: this process committed the row or a later
// row, the row's writer sent it, or a later row records it as acknowledged. Every read also checks that the database
// still has all acknowledged rows, and appends them again if it can (docs/design/journal.md).
import type { MemberId } from "../../base/brand.ts";
import { hexId } from "../../core/cluster/ids.ts";
import {
  type Journal,
  type JournalAlarm,
  type JournalIdentity,
  type JournalPage,
  type JournalRow,
  type MissedRow,
  SHORT_HASH_BYTES,
} from "../../ports/journal.ts";
import { advice, CannotContinueError } from "../membership/advice.ts";
import { type LocalLog, type Position, positionOf } from "./local-log.ts";
import type { RecentRows } from "./recent-rows.ts";
import { ANNOUNCED_ROWS_MAX, announceRepair } from "./repair-marks.ts";
import {
  decodeRow,
  follows,
  HASH_BYTES,
  type Hasher,
  isSameRow,
  type Row,
  shortHash,
  shortHashBytes,
} from "./row.ts";
import { BadSnapshotError } from "./snapshot-transfer.ts";
import type { JournalSnapshots } from "./snapshots.ts";

const PAGE_ROWS_MAX = 1024;
/**
 * Limits on the buffer of rows that arrived out of order. Beyond them, the oldest rows are dropped and later read from
 * the database.
 */
const INBOX_ROWS_MAX = 4096;
const INBOX_BYTES_MAX = 32 << 20;
const REPORTS_MAX = 256;
const RESTART = "restart this replica: it moves its data aside and rebuilds it from the journal";

/** Thrown when the database contradicts this replica's state, or another replica has reported a contradiction. */
export class DivergenceError extends Error {
  override readonly name = "DivergenceError";
  /** Undefined if the database holds no journal of this cluster, and so must not be written to. */
  readonly page: JournalPage | undefined;
  readonly isOwnFinding: boolean;
  readonly missed: MissedRow | undefined;

  constructor(message: string, page: JournalPage | undefined, isOwnFinding = true, missed?: MissedRow) {
    super(message);
    this.page = page;
    this.isOwnFinding = isOwnFinding;
    this.missed = missed;
  }
}

/** Thrown when the database ends before an acknowledged row. Another replica may still append the missing rows. */
export class MissingRowsError extends DivergenceError {
  declare readonly page: JournalPage;
}

export type ChainOptions = {
  readonly journal: Pick<Journal, "read" | "append" | "addMark" | "snapshots">;
  readonly identity: JournalIdentity;
  readonly hasher: Hasher;
  readonly local: LocalLog;
  readonly recent: RecentRows;
  readonly snapshots: Pick<JournalSnapshots, "install">;
  /** Called when the newest applied row (`head`) has changed, except through `committed`. */
  readonly onFollowed: () => void;
};

export class Chain {
  /** The newest applied row. Undefined until it is found in the journal, and while a snapshot is installed. */
  head: Row | undefined;
  /** What this process has appended again after the database had lost it. */
  readonly restored = { rows: 0, entries: 0 };
  readonly #options: ChainOptions;
  readonly #inbox = new Map<number, Row>();
  #inboxBytes = 0;
  /**
   * By replica: an acknowledged row with entries that it has reported. The database must have that row. A report is
   * checked once the row is known to be in the same chain as the head.
   */
  readonly #reports = new Map<MemberId, Position & { isChecked: boolean }>();
  #isStale = false;
  #acknowledged = 0;

  constructor(options: ChainOptions) {
    this.#options = options;
  }

  /** True while this replica can only advance by reading the database (`read`). */
  get needsRead(): boolean {
    return this.head === undefined || this.#isStale;
  }

  /** Demands a read, because the database may have lost rows. */
  recheck(): void {
    this.#isStale = true;
  }

  /** Takes note of a row with entries that another replica has applied. */
  reported(from: MemberId, position: Position): void {
    const known = this.#reports.get(from);
    if (isAt(position, this.#options.recent.at(position.seq))) return;
    if (known === undefined ? !this.#makeRoomForReport() : known.hash === position.hash) return;
    // A replica that has lost its disk must not take back what it has reported.
    if (known?.isChecked === false && known.seq > position.seq) return;
    this.#reports.set(from, { ...position, isChecked: false });
    this.#isStale = true;
  }

  /** A checked report only saves a second check, so it may go. Returns false if all reports still await their check. */
  #makeRoomForReport(): boolean {
    if (this.#reports.size < REPORTS_MAX) return true;
    for (const [id, { isChecked }] of this.#reports) if (isChecked) this.#reports.delete(id);
    return this.#reports.size < REPORTS_MAX;
  }

  get lagRows(): number {
    return Math.max(0, this.#acknowledged - (this.head?.seq ?? 0));
  }

  /** Called when this process has cleanly committed the last of `rows`, which directly follow the head. */
  committed(rows: readonly Row[]): void {
    for (const row of rows) this.#apply(row);
  }

  /** Receives an acknowledged row from its writer. */
  received(row: Row): void {
    const { head } = this;
    this.#acknowledged = Math.max(this.#acknowledged, row.seq);
    if (head !== undefined && row.seq <= head.seq) {
      if (row.mark !== head.mark || row.epoch !== head.epoch) this.#unmatched(row);
      return;
    }
    this.#forget(row.seq);
    this.#inbox.set(row.seq, row);
    this.#inboxBytes += row.body.length;
    this.#drain();
    if (!isSameRow(row, this.head)) this.#unmatched(row);
    for (const seq of this.#inbox.keys()) {
      if (this.#inbox.size <= INBOX_ROWS_MAX && this.#inboxBytes <= INBOX_BYTES_MAX) break;
      this.#forget(seq);
    }
  }

  /**
   * Reads the journal and applies the rows that are proven to be acknowledged. Returns the remaining rows, which a
   * failover may still remove, or undefined if the read did not reach the end of the journal. Rejects with a
   * JournalError or a DivergenceError.
   */
  async read(): Promise<Row[] | undefined> {
    this.#isStale = false;
    try {
      const tail = await this.#read();
      // A follower that receives rows faster than it reads them has no need to reach the end.
      if (tail === undefined && this.#uncheckedReports().length > 0) this.#isStale = true;
      return tail;
    } catch (error) {
      this.#isStale = true;
      throw error;
    }
  }

  /** Returns a page that proves that the database lacks this row, or undefined. */
  async pageWithout(position: Position): Promise<JournalPage | undefined> {
    const page = await this.#page(position.seq, 1);
    return rowStatus(position, page) === "lost" ? page : undefined;
  }

  async #read(): Promise<Row[] | undefined> {
    if (this.head === undefined) await this.#findHead();
    await this.#checkReports(this.head!.seq, []);
    // Rows that the leader has sent need not be downloaded, even if they did not fit into one turn.
    while (this.#drain() && !this.#options.local.hasTime())
      if (!(await this.#options.local.nextTurn())) return undefined;
    const tail: Row[] = [];
    while (this.head !== undefined && this.#options.local.hasRoom) {
      const head: Row = this.head;
      const from = tail.at(-1) ?? head;
      const page = await this.#page(from.seq, PAGE_ROWS_MAX);
      const isThere = isSameRow(from, page.rows[0]);
      if (!isThere && from === head && page.first <= from.seq) {
        this.#isStale = true;
        if (!(await this.#appendAgain(page))) await this.#rewind(head, page);
        return undefined;
      }
      if (page.alarms.length > 0) throw new DivergenceError(describeAlarms(page.alarms), page, false);
      if (!isThere && (this.head !== head || from !== head)) return undefined;
      if (!isThere) {
        await this.#restore(page);
        continue;
      }
      this.#acknowledged = Math.max(this.#acknowledged, page.last - 1);
      if (!(await this.#applyPage(page, head, tail)) || this.#drain()) return undefined;
      if (page.rows.at(-1)!.seq < page.last) continue;
      this.#acknowledged = this.head.seq;
      const reached = this.head;
      await this.#checkReports(Number.POSITIVE_INFINITY, tail);
      return this.head === reached ? tail : undefined;
    }
    return undefined;
  }

  /**
   * Works through a page that continues `head` and `tail`, over several turns if necessary, so that no row is downloaded
   * twice. Returns false if the replica has stopped, or if rows from the leader have moved the head meanwhile.
   */
  async #applyPage(page: JournalPage, head: Row, tail: Row[]): Promise<boolean> {
    const { local } = this.#options;
    let reached = head;
    let isOvertaken = false;
    for (let at = 1; at < page.rows.length; at++) {
      if (!local.hasTime() && !(await local.nextTurn())) return false;
      if (this.head !== reached) {
        isOvertaken = true;
        tail.length = 0;
        at = page.rows.findIndex((row) => isSameRow(row, this.head));
        if (at < 0) return false;
      } else this.#extend(tail, page.rows[at]!, page);
      reached = this.head!;
    }
    return !isOvertaken && this.head === reached;
  }

  #extend(tail: Row[], stored: JournalRow, page: JournalPage): void {
    const previous = tail.at(-1) ?? this.head!;
    const row = decodeRow(stored);
    if (row === undefined || !follows(previous, row, this.#options.hasher))
      throw broken(previous.seq + 1, page);
    tail.push(row);
    const proven = isSameRow(row, this.#inbox.get(row.seq)) ? row.seq : row.acknowledged;
    while (tail.length > 0 && tail[0]!.seq <= proven) {
      this.#apply(tail.shift()!);
      this.#options.onFollowed();
    }
  }

  /** Returns whether any row was applied. */
  #drain(): boolean {
    const { local, hasher, onFollowed } = this.#options;
    const before = this.head;
    while (this.head !== undefined && local.hasRoom) {
      const row = this.#inbox.get(this.head.seq + 1);
      if (row === undefined || !follows(this.head, row, hasher) || !this.#hasTime()) break;
      this.#apply(row);
      onFollowed();
    }
    return this.head !== before;
  }

  /** Once the turn's time is used up, the next read continues with the remaining rows. */
  #hasTime(): boolean {
    const hasTime = this.#options.local.hasTime();
    if (!hasTime) this.#isStale = true;
    return hasTime;
  }

  #apply(row: Row): void {
    this.#forget(row.seq);
    this.head = row;
    this.#options.recent.add(row);
    this.#options.local.append(row);
  }

  #forget(seq: number): void {
    this.#inboxBytes -= this.#inbox.get(seq)?.body.length ?? 0;
    this.#inbox.delete(seq);
  }

  /** Lost rows without entries are no loss, so such a row proves nothing against the database. */
  #unmatched(row: Row): void {
    this.#isStale = true;
    if (row.entries.length > 0) this.reported(row.writer, positionOf(row));
  }

  #uncheckedReports(): (Position & { isChecked: boolean })[] {
    const { recent } = this.#options;
    return [...this.#reports.values()].filter((each) => !each.isChecked && !isAt(each, recent.at(each.seq)));
  }

  /** Checks the reports up to row `last`. One of a row in `tail` stays unchecked, because a failover may remove it. */
  async #checkReports(last: number, tail: readonly Row[]): Promise<void> {
    for (const report of this.#reports.values()) {
      if (isAt(report, this.#options.recent.at(report.seq))) report.isChecked = true;
      if (report.isChecked || report.seq > last || tail.some((row) => isAt(report, row))) continue;
      const page = await this.pageWithout(report);
      if (page !== undefined) throw lost(report, page);
      if (report.seq <= this.head!.seq) report.isChecked = true;
      else this.#isStale = true;
    }
  }

  /**
   * Appends the rows after the end of the database, if this replica has them all and nothing else has taken their
   * place. They are the same rows byte for byte, so several replicas may do this at once. Returns false if it cannot.
   */
  async #appendAgain({ last, alarms }: JournalPage): Promise<boolean> {
    const { journal, recent, hasher } = this.#options;
    const first = recent.at(last + 1);
    if (first === undefined || alarms.length > 0) return false;
    const [stored] = (await this.#page(last, 1)).rows;
    const end = stored && decodeRow(stored);
    if (end === undefined || !follows(end, decodeRow(first)!, hasher)) return false;
    let previous: JournalRow = end;
    let announced = last;
    for (let row: JournalRow | undefined = first; row !== undefined; row = recent.at(row.seq + 1)) {
      if (row.seq > announced) {
        announced = Math.min(row.seq + ANNOUNCED_ROWS_MAX - 1, this.head!.seq);
        await announceRepair(journal, announced);
      }
      if ((await journal.append(row, previous.hash)) === "refused") break;
      this.restored.rows++;
      this.restored.entries += decodeRow(row)!.entries.length;
      previous = row;
    }
    return true;
  }

  /** Goes back to the newest row with entries, if the database has lost only the rows after it. */
  async #rewind(head: Row, found: JournalPage): Promise<void> {
    const position = this.#options.local.position ?? positionOf(head);
    const page = position.seq < head.seq ? await this.#page(position.seq, 1) : found;
    if (this.head !== head) return;
    if (rowStatus(position, page) === "lost") throw lost(position, page);
    this.head = undefined;
    await this.#findHead();
  }

  async #findHead(): Promise<void> {
    const { local } = this.#options;
    await local.replay();
    const { position } = local;
    const page = await this.#page(position?.seq ?? 0, 1);
    if (position === undefined || page.first > position.seq) return this.#restore(page);
    const stored = page.rows[0];
    if (stored?.seq !== position.seq) throw lost(position, page);
    const row = decodeRow(stored);
    if (row !== undefined && shortHash(row) !== position.hash) throw lost(position, page);
    if (row?.index !== local.appliedIndex) throw broken(position.seq, page);
    this.#begin(row);
  }

  /** Continues from the newest usable snapshot or, if no row has been trimmed yet, from the first row of `oldest`. */
  async #restore(oldest: JournalPage): Promise<void> {
    const { journal, local, snapshots } = this.#options;
    this.head = undefined;
    await this.#requireContained();
    let problem = "it has no snapshot that covers its oldest row";
    for (const snapshot of await journal.snapshots.list()) {
      // A snapshot whose row has been trimmed can only come from a former primary.
      if (snapshot.seq < oldest.first) continue;
      const page = await this.#page(snapshot.seq, 1);
      const row = isSameRow(snapshot, page.rows[0]) ? decodeRow(page.rows[0]!) : undefined;
      if (row === undefined) continue;
      if (row.index < local.appliedIndex)
        throw new DivergenceError(describeLoss(local.position!.seq, page), page);
      try {
        await snapshots.install(snapshot, row, () => local.restored(row));
        return this.#begin(row);
      } catch (error) {
        if (!(error instanceof BadSnapshotError)) throw error;
        problem = error.message;
      }
    }
    const first = oldest.first === 0 ? decodeRow(oldest.rows[0]!) : undefined;
    if (first?.index !== 0) throw new BadSnapshotError(`cannot rebuild from the journal: ${problem}`);
    this.#begin(first);
  }

  /** A snapshot overwrites the local data, which may be the only copy of rows that the database has lost. */
  async #requireContained(): Promise<void> {
    const { position, appliedIndex } = this.#options.local;
    if (position === undefined) return;
    const page = await this.#page(position.seq, 1);
    const fate = rowStatus(position, page);
    if (fate === "lost") throw lost(position, page);
    if (fate === "kept") return;
    if (hasFewerEntries(page, appliedIndex))
      throw new DivergenceError(describeLoss(position.seq, page), page);
    throw new CannotContinueError(
      "this replica is too far behind to compare its data with the journal",
      advice(`the journal no longer has the hash of row ${position.seq}`, [RESTART]),
    );
  }

  #begin(row: Row): void {
    this.head = row;
    this.#options.recent.add(row);
    for (const seq of this.#inbox.keys()) if (seq <= row.seq) this.#forget(seq);
    this.#options.onFollowed();
  }

  async #page(seq: number, rowsMax: number): Promise<JournalPage> {
    const { journal, identity } = this.#options;
    const page = await journal.read(seq, rowsMax);
    if (page === undefined) throw new DivergenceError("the database no longer contains a journal", undefined);
    const { clusterId, generation } = page.identity;
    if (clusterId !== identity.clusterId)
      throw new DivergenceError(
        `the database contains the journal of another cluster, ${hexId(clusterId)}`,
        undefined,
      );
    if (generation < identity.generation)
      throw new DivergenceError(
        "the database has been rolled back to before the last import or recovery",
        page,
      );
    if (generation === identity.generation) return page;
    throw new CannotContinueError(
      "the content of the journal was replaced",
      advice("cairn journal import or cairn journal recover was run", [RESTART]),
    );
  }
}

/** Whether the journal's history contains a row. `page` must have been read from that row's number. */
export function rowStatus(position: Position, page: JournalPage): "kept" | "lost" | "unknown" {
  if (page.first <= position.seq) return isAt(position, page.rows[0]) ? "kept" : "lost";
  if (page.trimmedHash?.length !== SHORT_HASH_BYTES) return "unknown";
  return shortHash({ hash: page.trimmedHash }) === position.hash ? "kept" : "lost";
}

/** If a later row ends before a replica's last entry, that proves a loss even without a hash. */
export function hasFewerEntries({ rows: [stored] }: JournalPage, index: number): boolean {
  const row = stored && decodeRow(stored);
  return row !== undefined && row.index < index;
}

function isAt({ seq, hash }: Position, row: JournalRow | undefined): boolean {
  return row?.seq === seq && row.hash.length === HASH_BYTES && shortHash(row) === hash;
}

function lost({ seq, hash }: Position, page: JournalPage): DivergenceError {
  const Kind = page.last < seq && page.alarms.length === 0 ? MissingRowsError : DivergenceError;
  return new Kind(describeLoss(seq, page), page, true, { seq, hash: shortHashBytes(hash) });
}

function describeLoss(seq: number, page: JournalPage): string {
  const found = page.last < seq ? `ends at row ${page.last}` : "has a different row with that number";
  return `acknowledged rows are missing: row ${seq} was acknowledged, and the database ${found}`;
}

function broken(seq: number, page: JournalPage): DivergenceError {
  return new DivergenceError(`the hash chain is broken: row ${seq} is missing or damaged`, page);
}

function describeAlarms(alarms: readonly JournalAlarm[]): string {
  const { replica, problem } = alarms.find((alarm) => alarm.problem !== "") ?? alarms[0]!;
  return `replica ${replica} has raised an alarm: ${problem}`;
}
