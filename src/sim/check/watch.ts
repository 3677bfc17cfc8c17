// Checks etcd's watch guarantees: events are ordered, unique, complete, atomic per revision, and continue after a lost
// stream; progress notifications are accurate and previous values are correct.
import { type History, type Row, showChanges, showRow } from "../history.ts";
import { byRevision } from "../watch-client.ts";
import type { Delivered, WatchRecord } from "../watch-record.ts";

/** Checks every watcher against the known revisions. */
export function checkWatches(history: History, watches: readonly WatchRecord[]): number {
  const previous = previousRows(history);
  let events = 0;
  for (const [at, watch] of watches.entries()) events += new WatchCheck(history, watch, at, previous).run();
  return events;
}

/** Returns the previous row for each change of a key, indexed by `${revision}/${key}`. */
function previousRows(history: History): Map<string, Row | undefined> {
  const found = new Map<string, Row | undefined>();
  const rows = new Map<string, Row | undefined>();
  for (let revision = 2; revision <= history.newestRevision; revision++) {
    for (const { key, row } of history.revisions.get(revision) ?? []) {
      found.set(`${revision}/${key}`, rows.get(key));
      rows.set(key, row);
    }
  }
  return found;
}

class WatchCheck {
  readonly #history: History;
  readonly #watch: WatchRecord;
  readonly #name: string;
  readonly #previous: ReadonlyMap<string, Row | undefined>;
  /** The last revision that has been checked. */
  #at: number;

  constructor(
    history: History,
    watch: WatchRecord,
    number: number,
    previous: ReadonlyMap<string, Row | undefined>,
  ) {
    this.#history = history;
    this.#watch = watch;
    const { key, end } = watch.options;
    this.#name = `watch ${number} of ${key}..${end} from ${watch.options.startRevision}`;
    this.#previous = previous;
    this.#at = watch.from - 1;
  }

  run(): number {
    const { deliveries, progress, from } = this.#watch;
    if (from === 0) return 0;
    let events = 0;
    let notices = 0;
    for (let i = 0; i <= deliveries.length; i++) {
      for (; notices < progress.length && progress[notices]!.after === i; notices++)
        this.#requireUpTo(progress[notices]!.revision, "although a progress notification covered it");
      const response = deliveries[i];
      if (response === undefined) break;
      events += response.length;
      for (const [revision, changes] of byRevision(response)) this.#revision(revision, showChanges(changes));
      if (this.#watch.options.prevKv) for (const event of response) this.#checkPrevious(event);
    }
    if (!this.#watch.closed && !this.#history.isCutShort)
      this.#requireUpTo(this.#history.newestRevision, "although the watch stayed open until the end");
    return events;
  }

  #revision(revision: number, shown: string): void {
    if (this.#isUnknown(revision)) return;
    if (revision <= this.#at) {
      this.#violation(`saw revision ${revision} after ${this.#at}`);
      return;
    }
    this.#requireUpTo(revision - 1, `and then saw ${revision}`);
    const expected = this.#expected(revision);
    if (shown !== expected) this.#violation(`saw ${shown} at revision ${revision} instead of ${expected}`);
    this.#at = revision;
  }

  /** Every matching event up to `revision` must have arrived. */
  #requireUpTo(revision: number, why: string): void {
    for (let each = this.#at + 1; each <= revision; each++) {
      const expected = this.#expected(each);
      if (expected !== "" && each > this.#watch.skippedTo) {
        this.#violation(`missed ${expected} at revision ${each}, ${why}`);
        break;
      }
    }
    this.#at = Math.max(this.#at, revision);
  }

  #expected(revision: number): string {
    const { key: start, end, noPut, noDelete } = this.#watch.options;
    const matching = (this.#history.revisions.get(revision) ?? []).filter(({ key, row }) => {
      if (row === undefined ? noDelete : noPut) return false;
      return end === "" ? key === start : key >= start && (end === "\0" || key < end);
    });
    return showChanges(matching);
  }

  #checkPrevious({ revision, change: { key }, previous: shown, compacted }: Delivered): void {
    if (this.#isUnknown(revision)) return;
    const expected = this.#previous.get(`${revision}/${key}`);
    if (shown === undefined && revision <= compacted) return;
    if (showRow(shown) !== showRow(expected))
      this.#violation(
        `received ${showRow(shown)} as the value of ${key} before ${revision}, expected ${showRow(expected)}`,
      );
  }

  #isUnknown(revision: number): boolean {
    return this.#history.isCutShort && revision > this.#history.newestRevision;
  }

  #violation(text: string): void {
    this.#history.violation(`${this.#name} ${text}`);
  }
}
