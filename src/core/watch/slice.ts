// Historical events of a range of revisions, collected for unsynced watchers over one or more turns. Watchers that get
// the same events share them, because a revision may have a million events and there may be hundreds of watchers.
import { concatBytes } from "../../base/bytes.ts";
import type { ColdDataError } from "../../base/cold-data.ts";
import type { Pin } from "../mvcc/pins.ts";
import { WatcherGroups, type WatchRange } from "./watcher-group.ts";

type Watching = {
  readonly range: WatchRange;
  readonly filters: number;
  readonly prevKv: boolean;
  readonly minRevision: number;
};
/** See EventBatch. */
type Batch = {
  readonly revision: number;
  readonly parts: readonly Uint8Array[];
  readonly bytes: Uint8Array | readonly Uint8Array[];
};

/**
 * At the end of a turn, encoded events are concatenated into parts of up to this size, which use less memory than many
 * small arrays. A part must fit into one fragment of a watch response.
 */
const JOINED_BYTES_MAX = 256 << 10;
/** Concatenating more than this would hold the thread, and need the memory of the events twice. */
const WHOLE_BYTES_MAX = 4 << 20;

/**
 * Watchers that need different events each get their own copy of those events. When the copies exceed this total size,
 * the last watchers are postponed to a later slice. A small member does that at a quarter of its limit for one revision.
 */
const COLLECTED_BYTES_MAX = 32 << 20;

/** A watcher's events of one revision do not fit into the member's memory. */
export class RevisionTooLargeError extends Error {
  override readonly name = "RevisionTooLargeError";
  /** The first revision whose events the watcher could get. */
  readonly nextRevision: number;

  constructor(nextRevision: number) {
    super("the events of a revision do not fit into the memory");
    this.nextRevision = nextRevision;
  }
}

type Collected = {
  bytes: number;
  readonly parts: Uint8Array[];
  events: number;
  /** The number of parts at the end of the last turn. */
  settled: number;
  batch: Batch | undefined;
};

export type SliceResult = { readonly batch: Batch; readonly events: number };

export class Slice<W extends Watching> {
  readonly chosen: readonly W[];
  readonly from: number;
  readonly until: number;
  /** The watchers to collect events for: one representative of each set that gets the same events. */
  readonly groups = new WatcherGroups<W>();
  /** The next row to encode, and the compaction hold that keeps the rows valid between turns. */
  next = 0;
  hold: Pin | undefined;
  /** True for a revision that is too large for one turn. */
  readonly isLong: boolean;
  /** The read that the watchers with cold events wait for. */
  cold: ColdDataError | undefined;
  readonly #twins = new Map<W, W>();
  readonly #collected = new Map<W, Collected | Error>();
  readonly #postponed = new Set<W>();
  readonly #revisionBytesMax: number;
  #bytes = 0;

  constructor(
    chosen: readonly W[],
    from: number,
    until: number,
    isLong: boolean,
    revisionBytesMax: number = Number.POSITIVE_INFINITY,
  ) {
    this.#revisionBytesMax = revisionBytesMax;
    this.isLong = isLong;
    this.chosen = chosen;
    this.from = from;
    this.until = until;
    for (const watcher of chosen) if (watcher.minRevision < until) this.#include(watcher);
  }

  add(watcher: W, part: Uint8Array | Error): void {
    const collected = this.#collected.get(watcher);
    if (part instanceof Error) this.#collected.set(watcher, part);
    else if (collected === undefined)
      this.#collected.set(watcher, {
        bytes: part.length,
        parts: [part],
        events: 1,
        settled: 0,
        batch: undefined,
      });
    else if (!(collected instanceof Error)) {
      collected.parts.push(part);
      collected.events++;
      collected.bytes += part.length;
      // Count the first event only once a second one arrives, because a single event is shared instead of copied.
      this.#bytes += collected.events === 2 ? collected.bytes : part.length;
      if (collected.bytes <= this.#revisionBytesMax) return;
      this.#bytes -= collected.bytes;
      this.#collected.set(watcher, new RevisionTooLargeError(this.until));
    }
  }

  /** Postpones watchers until the collected events are within the size limit. Call it between rows. */
  limitSize(): void {
    const bytesMax = Math.min(COLLECTED_BYTES_MAX, this.#revisionBytesMax / 4);
    if (this.#bytes <= bytesMax || this.#collected.size <= 1) return;
    const collecting = this.chosen.filter((watcher) => this.#collected.has(watcher));
    // The first watcher is never postponed, so that every slice makes progress.
    for (const watcher of collecting.slice(1).reverse()) {
      if (this.#bytes <= bytesMax / 2) return;
      const collected = this.#collected.get(watcher)!;
      if (collected instanceof Error) continue;
      if (collected.events > 1) this.#bytes -= collected.bytes;
      this.#collected.delete(watcher);
      this.#postponed.add(watcher);
      this.groups.remove(watcher);
    }
  }

  hasFailed(watcher: W): boolean {
    return this.#collected.get(watcher) instanceof Error;
  }

  isPostponed(watcher: W): boolean {
    return this.#postponed.has(this.#twins.get(watcher) ?? watcher);
  }

  /** Called at the end of a turn if more events follow. */
  pause(): void {
    for (const collected of this.#collected.values()) {
      if (collected instanceof Error) continue;
      const { parts, settled } = collected;
      parts.push(...joined(parts.splice(settled)));
      collected.settled = parts.length;
    }
  }

  /** Returns the watcher's events, the error that cancels it, or undefined if it has no events. */
  resultFor(watcher: W, revision: number): SliceResult | Error | undefined {
    const collected = this.#collected.get(this.#twins.get(watcher) ?? watcher);
    if (collected === undefined || collected instanceof Error) return collected;
    const { parts, events } = collected;
    const isHuge = this.isLong && collected.bytes > WHOLE_BYTES_MAX;
    collected.batch ??= { revision, parts, bytes: isHuge ? parts : whole(parts) };
    return { batch: collected.batch, events };
  }

  #include(watcher: W): void {
    for (const other of this.groups.add(watcher).watchers) {
      if (other === watcher || !getSameEvents(other, watcher)) continue;
      this.groups.remove(watcher);
      this.#twins.set(watcher, other);
      return;
    }
  }
}

function whole(parts: readonly Uint8Array[]): Uint8Array {
  return parts.length === 1 ? parts[0]! : concatBytes(parts);
}

/** Concatenates neighbours as far as JOINED_BYTES_MAX allows. */
function joined(parts: readonly Uint8Array[]): Uint8Array[] {
  const out: Uint8Array[] = [];
  for (let from = 0, to = 1; from < parts.length; from = to++) {
    let bytes = parts[from]!.length;
    while (to < parts.length && bytes + parts[to]!.length <= JOINED_BYTES_MAX) bytes += parts[to++]!.length;
    out.push(whole(parts.slice(from, to)));
  }
  return out;
}

/** Whether two watchers of the same group get the same events. */
function getSameEvents(one: Watching, other: Watching): boolean {
  return (
    one.minRevision === other.minRevision && one.filters === other.filters && one.prevKv === other.prevKv
  );
}
