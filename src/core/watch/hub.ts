// Delivers each event to every matching watcher, once and in order. Synced watchers get events as they happen. A
// watcher whose sink is full becomes unsynced: it holds no events in memory, and later catches up by reading the store
// in slices, starting at the first revision that it has not seen. No event may be dropped.

import { assert } from "../../base/assert.ts";
import type { Revision } from "../../base/brand.ts";
import { concatBytes } from "../../base/bytes.ts";
import { ColdDataError } from "../../base/cold-data.ts";
import { type HeldMemory, MEMORY_LIMITS } from "../../base/held-memory.ts";
import { type Key, keyFromBytes } from "../../base/key.ts";
import { RoundRobin } from "../../base/round-robin.ts";
import { addRow } from "../mvcc/cold-rows.ts";
import { NO_SLOT, type ReadView, type Slot, type SlotList } from "../mvcc/contract.ts";
import { clearSlots } from "../mvcc/slot-list.ts";
import { CompactionHold } from "./compaction-hold.ts";
import { Slice, type SliceResult } from "./slice.ts";
import { type Group, WatcherGroups, type WatchRange } from "./watcher-group.ts";

/** Bits of `Watcher.filters`. */
export const Filter = { NoPut: 1, NoDelete: 2 } as const;

/** Receives a watcher's events: one stream of the watch service. Its methods must not change the hub. */
export interface WatchSink {
  /** True while the client is not reading. No events are queued meanwhile; they are read from the store later. */
  readonly full: boolean;
  /** True if it is full only because `unreadable` has returned true. */
  readonly awaitsData?: boolean;
  events(watcher: Watcher, batch: EventBatch): void;
  /** Called when a synced watcher becomes unsynced. */
  fellBehind?(watcher: Watcher): void;
  /** Called once after each slice that may have advanced some of its watchers. */
  advanced?(): void;
  /** The watcher's next revision has been compacted. The hub has already removed the watcher. */
  compacted(watcher: Watcher, compactedRevision: number): void;
  /**
   * An event cannot be read from disk. Returns true if the sink is full until the data is read or repaired. Otherwise the
   * hub removes the watcher, because it must not miss an event.
   */
  unreadable(watcher: Watcher, error: Error): boolean;
}

/** Events for one watcher; a revision is never split. */
export type EventBatch = {
  /**
   * The revision for the response header: the watcher has all events up to it, so a client may resume from there. As in
   * etcd, it is the store's current revision for a watcher that is more than REVISIONS_PER_SLICE behind.
   */
  readonly revision: number;
  /**
   * Events encoded as `events` fields of a WatchResponse. A part holds one event or many small ones. Parts are shared
   * between watchers and must not be modified.
   */
  readonly parts: readonly Uint8Array[];
  /** All parts concatenated, and also shared between watchers. Those of a very large revision are left as they are. */
  readonly bytes: Uint8Array | readonly Uint8Array[];
};

export type Watcher = {
  readonly id: bigint;
  readonly sink: WatchSink;
  readonly range: WatchRange;
  /** Combined bits of Filter. */
  readonly filters: number;
  readonly prevKv: boolean;
  /** The requested start revision; 0 means the next revision. */
  readonly startRevision: number;
  state: "synced" | "unsynced" | "gone";
  /** The first revision that the watcher has not seen. */
  minRevision: number;
};

/**
 * Encodes a row as the `events` field of a WatchResponse, with the previous row when requested. The caller
 * owns the bytes. Returns an Error when a value is damaged or cold. A previous row from before the revision `compacted`
 * is left out.
 */
export type EventEncoder = (slot: Slot, withPrevious: boolean, compacted: number) => Uint8Array | Error;

type PendingEvent = {
  readonly revision: number;
  readonly filterBit: number;
  plain: Uint8Array | undefined;
  withPrevious: Uint8Array | undefined;
};
/**
 * The events queued for one group of watchers. `unreadable` is set if an event could not be encoded. The group's
 * watchers then become unsynced, and each watcher that needs the event gets the error when it reads the event from the
 * store.
 */
type Pending = {
  readonly group: Group<Watcher>;
  readonly events: PendingEvent[];
  readonly forms: number;
  readonly budget: Budget;
  unreadable: boolean;
};
/** Bits of `Pending.forms`: the forms of an event that the watchers of a group need. */
const Form = { Plain: 1, WithPrevious: 2 } as const;

/** Watchers served in one slice (etcd's maxWatchersPerSync). */
const WATCHERS_PER_SLICE = 512;
/** Revisions in one response to an unsynced watcher (etcd's watchBatchMaxRevs). */
export const REVISIONS_PER_SLICE = 1000;
/** Event bytes in one slice, so that large values neither block the event loop nor exceed a client's receive limit. */
const SLICE_BYTES_MAX = 1 << 20;
/** Only a single revision can make a slice this large. */
const LONG_SLICE_BYTES = 4 * SLICE_BYTES_MAX;
/** The approximate size of an encoded key-value pair without its key and value. */
const ROW_BYTES = 32;
/**
 * Live revisions share a response only up to this size. etcd sends each in its own response, so merging them must not
 * exceed what a client accepts.
 */
const MERGED_BYTES_MAX = 32 << 10;
/**
 * The maximum number of events encoded in one turn, which takes a few milliseconds. A revision with a million events is
 * encoded over many turns, and delivered only when it is complete.
 */
const EVENTS_PER_TURN = 2000;
/** If a txn has more changes than this, watchers read its events from the store. */
const CHANGES_AT_ONCE_MAX = 8192;
/**
 * Limits on the work for one batch of txns. They bound the matches of events to groups or watchers, the event bytes
 * encoded or copied, and the watchers served. A group counts as one more watcher, because it needs its own event list.
 * A group that exceeds a limit reads its events from the store.
 */
const MATCHES_PER_TURN = 1 << 18;
const BYTES_PER_FLUSH = 64 << 20;
const WATCHERS_PER_FLUSH = 1 << 15;
/**
 * A group of up to this many watchers, of a key that matches up to this many groups, has a separate budget. So a crowd
 * of watchers cannot make an ordinary watcher fall behind.
 */
const FEW = 16;
type Budget = { matches: number; watchers: number };
/** One of many overlapping ranges counts as this many watchers, to leave time for deferring the others. */
const OVERLAPPING_GROUP_WEIGHT = 8;
/** Beyond this many matches with overlapping ranges, even finding the groups of a batch would block the event loop. */
const OVERLAPS_PER_FLUSH = 1 << 20;
/** The number of watchers that are made unsynced in one turn. */
const BACKLOG_WATCHERS_PER_TURN = 2048;

/**
 * The watchers that were synced when a batch of txns exceeded OVERLAPS_PER_FLUSH. They get no live events
 * from revision `from` on, and are made unsynced a few at a time, so that they catch up from the store.
 */
type Backlog = {
  readonly groups: WatcherGroups<Watcher>;
  readonly rest: Iterator<Watcher>;
  readonly from: number;
};

type Limited = Pick<HeldMemory, "limits">;

export class WatchHub {
  readonly #memory: Limited;
  #view: ReadView;
  #encode: EventEncoder;
  #synced = new WatcherGroups<Watcher>();
  /** No watcher becomes synced while a backlog exists. */
  #backlog: Backlog | undefined;
  /** Streams take turns, so one with thousands of watchers never keeps another out of a slice. */
  readonly #unsynced = new RoundRobin<Watcher, WatchSink>();
  /**
   * Groups that get no live events from the given revision on, because a batch had no time for them. Their watchers are
   * made unsynced a few at a time.
   */
  readonly #deferred = new Map<Group<Watcher>, number>();
  #pending = new Map<Group<Watcher>, Pending>();
  readonly #matched: Group<Watcher>[] = [];
  /** Rows of the current slice. */
  readonly #rows: SlotList;
  #unfinished: Slice<Watcher> | undefined;
  /**
   * For a watcher whose slice has met an unreadable value, the end of that slice. If the retry also took the revisions
   * that were written meanwhile, it would meet the next cold value, and deliver nothing for as long as writes continue.
   */
  readonly #retryUntil = new Map<Watcher, number>();
  #compactionHold: CompactionHold<Watcher>;
  /** True from when an event was cold until no watcher is behind. */
  #hasMetCold = false;
  #slices = 0;
  #eventsTotal = 0;
  /** The remaining budgets for the current batch of txns. */
  readonly #ofFew: Budget = { matches: MATCHES_PER_TURN, watchers: WATCHERS_PER_FLUSH };
  readonly #ofMany: Budget = { matches: MATCHES_PER_TURN, watchers: WATCHERS_PER_FLUSH };
  #bytesLeft = BYTES_PER_FLUSH;
  #unsyncsLeft = BACKLOG_WATCHERS_PER_TURN;
  #overlapsLeft = OVERLAPS_PER_FLUSH;
  /** The first revision whose events may be queued; 0 if there is none. */
  #queuedFrom = 0;

  constructor(
    view: ReadView,
    encode: EventEncoder,
    scratch: SlotList,
    memory: Limited = { limits: MEMORY_LIMITS },
  ) {
    this.#memory = memory;
    this.#refillBudgets();
    this.#view = view;
    this.#encode = encode;
    this.#rows = scratch;
    this.#compactionHold = new CompactionHold(view);
  }

  get watcherCount(): number {
    return this.#synced.size + this.slowWatcherCount;
  }

  get slowWatcherCount(): number {
    return this.#unsynced.size + (this.#backlog?.groups.size ?? 0);
  }

  /** If true, a watcher may have missed events although its state is still "synced". */
  get hasBacklog(): boolean {
    return this.#backlog !== undefined || this.#deferred.size > 0;
  }

  /** Whether the watcher has been sent all events so far. */
  isUpToDate({ state, range }: Watcher): boolean {
    if (state !== "synced" || this.#backlog !== undefined) return false;
    return this.#deferred.size === 0 || !this.#deferred.has(this.#synced.find(range)!);
  }

  /** Events delivered since the start, counted once per watcher. */
  get eventsTotal(): number {
    return this.#eventsTotal;
  }

  /** Adds a watcher. It starts unsynced when its start revision is in the past, else synced. */
  add(sink: WatchSink, id: bigint, range: WatchRange, options: WatchOptions): Watcher {
    const next = this.#view.currentRevision + 1;
    const synced =
      this.#backlog === undefined && (options.startRevision === 0 || options.startRevision >= next);
    const watcher: Watcher = {
      id,
      sink,
      range,
      filters: options.filters,
      prevKv: options.prevKv,
      startRevision: options.startRevision,
      state: synced ? "synced" : "unsynced",
      minRevision: options.startRevision === 0 ? next : options.startRevision,
    };
    if (synced) this.#synced.add(watcher);
    else this.#unsynced.add(watcher.sink, watcher);
    return watcher;
  }

  remove(watcher: Watcher): void {
    if (watcher.state === "synced") (this.#backlog?.groups ?? this.#synced).remove(watcher);
    else this.#dequeue(watcher);
    watcher.state = "gone";
    this.#retryUntil.delete(watcher);
    this.#compactionHold.remove(watcher);
  }

  /** Whether a change of this key would make a synced watcher read its previous value. */
  wantsPrevious(key: Uint8Array): boolean {
    const groups: Group<Watcher>[] = [];
    this.#synced.match(keyFromBytes(key), groups);
    return groups.slice(0, FEW).some((group) => (formsOf(group) & Form.WithPrevious) !== 0);
  }

  #dequeue(watcher: Watcher): void {
    if (this.#unsynced.delete(watcher.sink, watcher)) this.#unsynced.moveToEnd(watcher.sink);
  }

  /** Queues the rows of a finished txn for the synced watchers. `slots` may be reused afterwards. */
  notify(slots: SlotList): void {
    if (this.#synced.size === 0 || slots.length === 0) return;
    const revision = this.#view.mainOf(slots.slots[0]! as Slot);
    assert(
      revision === this.#view.currentRevision,
      "the events of a revision are queued before the next write",
    );
    if (slots.length > CHANGES_AT_ONCE_MAX) {
      this.#leaveToStore(slots);
      return;
    }
    this.#queuedFrom ||= revision;
    for (let i = 0; i < slots.length; i++) {
      const slot = slots.slots[i]! as Slot;
      const matched = this.#matchSynced(slot);
      if (matched.length > 0) this.#queue(slot, matched);
    }
  }

  #matchSynced(slot: Slot): readonly Group<Watcher>[] {
    const matched = this.#matched;
    matched.length = 0;
    this.#synced.match(keyFromBytes(this.#view.keyOf(slot)), matched);
    if (matched.length > FEW) this.#overlapsLeft -= matched.length;
    if (this.#overlapsLeft >= 0 || this.#backlog !== undefined) return matched;
    this.#backlog = { groups: this.#synced, rest: this.#synced.watchers(), from: this.#queuedFrom };
    this.#synced = new WatcherGroups();
    this.#pending.clear();
    return [];
  }

  /** Makes the watchers of these rows unsynced, so that they read the events from the store in slices. */
  #leaveToStore(slots: SlotList): void {
    this.flush();
    const revision = this.#view.mainOf(slots.slots[0]! as Slot);
    this.#queuedFrom = revision;
    for (let i = 0; i < slots.length && this.#synced.size > 0; i++)
      for (const group of this.#matchSynced(slots.slots[i]! as Slot)) this.#unsyncGroup(group, revision);
  }

  #unsyncGroup(group: Group<Watcher>, revision: number): void {
    if (this.#deferred.has(group)) return;
    if (group.watchers.size > this.#unsyncsLeft) {
      this.#deferred.set(group, revision);
      return;
    }
    this.#unsyncsLeft -= group.watchers.size;
    for (const watcher of group.watchers) this.#unsync(watcher, Math.max(revision, watcher.minRevision));
  }

  /** The deferred groups come first, because they may have missed events before the backlog began. */
  #shortenBacklog(watchersMax: number): void {
    let left = watchersMax;
    for (const [group, from] of this.#deferred) {
      for (const watcher of group.watchers) {
        if (left-- <= 0) return;
        this.#unsync(watcher, Math.max(from, watcher.minRevision));
      }
      this.#deferred.delete(group);
    }
    while (this.#backlog !== undefined && left-- > 0) {
      const next = this.#backlog.rest.next();
      if (next.done === true) this.#backlog = undefined;
      else this.#unsync(next.value, Math.max(this.#backlog.from, next.value.minRevision));
    }
  }

  /** Delivers the queued events. Call it once after each batch of txns. */
  flush(): void {
    if (this.#pending.size > 0) {
      const pending = this.#pending;
      this.#pending = new Map();
      this.#refillBudgets();
      for (const each of pending.values()) this.#flushGroup(each);
    }
    this.#refillBudgets();
    this.#queuedFrom = 0;
    if (!this.#hasMetCold) {
      this.#compactionHold.update(nobody);
      return;
    }
    this.#compactionHold.update(() => this.#unsynced.peek(Number.POSITIVE_INFINITY, isReading));
    this.#compactionHold.removeStalled(({ sink }) => !isReading(sink));
    this.#hasMetCold = this.#unsynced.size > 0 || this.hasBacklog;
  }

  #refillBudgets(): void {
    this.#ofFew.matches = this.#ofMany.matches = MATCHES_PER_TURN;
    this.#ofFew.watchers = this.#ofMany.watchers = WATCHERS_PER_FLUSH;
    this.#bytesLeft = Math.min(BYTES_PER_FLUSH, this.#memory.limits.revisionBytesMax / 4);
    this.#unsyncsLeft = BACKLOG_WATCHERS_PER_TURN;
    this.#overlapsLeft = OVERLAPS_PER_FLUSH;
  }

  /** Whether catchUp would serve a watcher now. */
  get hasWork(): boolean {
    return this.hasBacklog || this.#unsynced.peek(1, hasRoom).length > 0;
  }

  /**
   * Serves one slice of events to unsynced watchers. Must not run between notify and flush. Returns false
   * when there was nothing to do. Returns a ColdDataError if the slice must continue when its values have been read.
   */
  catchUp(): boolean | ColdDataError {
    assert(this.#pending.size === 0, "nothing is queued while watchers catch up");
    if (this.hasBacklog) {
      this.#shortenBacklog(BACKLOG_WATCHERS_PER_TURN);
      return true;
    }
    const slice = this.#unfinished ?? this.#beginSlice();
    if (slice === undefined) return this.hasWork;
    const isCollected = this.#collect(slice);
    if (isCollected !== true) {
      slice.pause();
      slice.hold ??= this.#view.hold();
      this.#unfinished = slice;
      return isCollected || true;
    }
    this.#unfinished = undefined;
    slice.hold?.release();
    clearSlots(this.#rows);
    const isFull = slice.until - slice.from >= REVISIONS_PER_SLICE;
    const revision = isFull ? this.#view.currentRevision : slice.until - 1;
    for (const watcher of slice.chosen) {
      // A watcher may have been removed since the slice began.
      if (watcher.state === "gone" || slice.isPostponed(watcher)) continue;
      const result = slice.resultFor(watcher, revision);
      if (!(result instanceof Error)) this.#advance(watcher, slice, result);
      else if (!watcher.sink.unreadable(watcher, result)) this.remove(watcher);
      else this.#retryUntil.set(watcher, slice.until);
    }
    for (const sink of new Set(slice.chosen.map(({ sink }) => sink))) sink.advanced?.();
    return true;
  }

  /**
   * Switches to the store of a snapshot. Every watcher becomes unsynced and continues from the first revision that it
   * has not seen, or is canceled if that revision has been compacted.
   */
  replaceView(view: ReadView, encode: EventEncoder): void {
    assert(this.#pending.size === 0, "nothing is queued while the store is replaced");
    const next = this.#view.currentRevision + 1;
    this.#unfinished?.hold?.release();
    this.#unfinished = undefined;
    this.#view = view;
    this.#encode = encode;
    this.#compactionHold.removeStalled(() => true);
    this.#compactionHold = new CompactionHold(view);
    this.#shortenBacklog(Number.POSITIVE_INFINITY);
    // A synced watcher is up to date even if none of the events matched it.
    for (const watcher of this.#synced.watchers()) this.#unsync(watcher, Math.max(watcher.minRevision, next));
  }

  describe(): string {
    return `watch hub: ${this.#synced.size} synced, ${this.#unsynced.size} unsynced`;
  }

  #queue(slot: Slot, groups: readonly Group<Watcher>[]): void {
    const event: PendingEvent = {
      revision: this.#view.mainOf(slot),
      filterBit: this.#view.isTombstone(slot) ? Filter.NoDelete : Filter.NoPut,
      plain: undefined,
      withPrevious: undefined,
    };
    for (const group of groups) {
      if (this.#deferred.has(group)) continue;
      let pending = this.#pending.get(group);
      const { size } = group.watchers;
      const budget = size <= FEW && groups.length <= FEW ? this.#ofFew : this.#ofMany;
      if (--budget.matches < 0 || this.#bytesLeft < 0 || (pending === undefined && size >= budget.watchers)) {
        this.#pending.delete(group);
        this.#unsyncGroup(group, (pending?.events[0] ?? event).revision);
        continue;
      }
      if (pending === undefined) {
        budget.watchers -= size + (groups.length <= FEW ? 1 : OVERLAPPING_GROUP_WEIGHT);
        pending = { group, events: [event], forms: formsOf(group), budget, unreadable: false };
        this.#pending.set(group, pending);
      } else pending.events.push(event);
      if ((pending.forms & Form.Plain) !== 0) event.plain ??= this.#encodeFor(pending, slot, false);
      if ((pending.forms & Form.WithPrevious) !== 0)
        event.withPrevious ??= this.#encodeFor(pending, slot, true);
    }
  }

  /** Returns undefined when the event cannot be read from disk. */
  #encodeFor(pending: Pending, slot: Slot, withPrevious: boolean): Uint8Array | undefined {
    if (pending.unreadable) return undefined;
    const bytes = this.#encode(slot, withPrevious, this.#view.compactedRevision);
    if (bytes instanceof Error) {
      this.#hasMetCold ||= bytes instanceof ColdDataError;
      pending.unreadable = true;
      return undefined;
    }
    this.#bytesLeft -= bytes.length;
    return bytes;
  }

  #flushGroup({ group, events, unreadable, budget }: Pending): void {
    const first = events[0]!.revision;
    const last = events[events.length - 1]!.revision;
    /** Batches cached by filters and form, for watchers whose start revision precedes these events. */
    const shared: (EventBatch[] | undefined)[] = [];
    for (const watcher of group.watchers) {
      if (watcher.minRevision > last) continue;
      const kind = watcher.minRevision > first ? undefined : 2 * watcher.filters + Number(watcher.prevKv);
      let batches = kind === undefined ? undefined : shared[kind];
      const isOverLimit = events.length > 1 && (budget.matches < 0 || this.#bytesLeft < 0);
      if (unreadable || watcher.sink.full || budget.watchers < 0 || (batches === undefined && isOverLimit)) {
        if (this.#unsyncsLeft <= 0) {
          this.#deferred.set(group, first);
          return;
        }
        this.#unsyncsLeft--;
        this.#unsync(watcher, Math.max(first, watcher.minRevision));
        continue;
      }
      if (batches === undefined) {
        batches = batchesFor(watcher, events, last);
        if (kind !== undefined) shared[kind] = batches;
        budget.matches -= events.length;
        if (events.length > 1) for (const { bytes } of batches) this.#bytesLeft -= bytes.length;
      }
      watcher.minRevision = last + 1;
      // Each further response costs as much as serving another watcher.
      if (batches.length > 1) budget.watchers -= batches.length - 1;
      for (const batch of batches) {
        this.#eventsTotal += batch.parts.length;
        watcher.sink.events(watcher, batch);
      }
    }
  }

  /**
   * Makes a synced watcher unsynced, because its sink is full or an event is damaged. The watcher later catches up from
   * the store, starting at revision `at`.
   */
  #unsync(watcher: Watcher, at: number): void {
    assert(watcher.state === "synced", "only a synced watcher becomes unsynced");
    assert(at >= watcher.minRevision, "a watcher never returns to an earlier revision");
    (this.#backlog?.groups ?? this.#synced).remove(watcher);
    watcher.state = "unsynced";
    watcher.minRevision = at;
    this.#unsynced.add(watcher.sink, watcher);
    watcher.sink.fellBehind?.(watcher);
  }

  /**
   * Chooses unsynced watchers whose sink has space. Cancels those whose next revision has been compacted.
   * `#advance` moves those that were served to the end of the queue.
   */
  #choose(): Watcher[] {
    const chosen: Watcher[] = [];
    for (const watcher of this.#unsynced.peek(WATCHERS_PER_SLICE, hasRoom)) {
      if (watcher.minRevision < this.#view.compactedRevision && !this.#compactionHold.has(watcher)) {
        this.remove(watcher);
        watcher.sink.compacted(watcher, this.#view.compactedRevision);
        continue;
      }
      assert(
        watcher.minRevision >= this.#compactionHold.floor,
        "no watcher catches up from a compacted revision",
      );
      chosen.push(watcher);
    }
    return chosen;
  }

  /**
   * Returns the revision at which the slice starts: in turn that of the most advanced watcher, of the one that is
   * furthest behind, and of the one that has waited longest, so that none starves.
   */
  #startOfSlice(chosen: readonly Watcher[]): number {
    const revisions = chosen.map(({ minRevision }) => minRevision);
    return [Math.max(...revisions), Math.min(...revisions), revisions[0]!][this.#slices++ % 3]!;
  }

  /** Returns the slice to repeat that ends first. It precedes new slices, whose reads could displace its values. */
  #retryOf(chosen: readonly Watcher[]): { from: number; until: number } | undefined {
    let from = Number.POSITIVE_INFINITY;
    let until = Number.POSITIVE_INFINITY;
    for (const watcher of chosen) {
      const end = this.#retryUntil.get(watcher);
      if (end === undefined || end > until) continue;
      from = end < until ? watcher.minRevision : Math.min(from, watcher.minRevision);
      until = end;
    }
    return from < until ? { from, until } : undefined;
  }

  #beginSlice(): Slice<Watcher> | undefined {
    const chosen = this.#choose();
    if (chosen.length === 0) return undefined;
    const retry = this.#retryOf(chosen);
    const from = retry?.from ?? this.#startOfSlice(chosen);
    const withPrevious = chosen.some(({ prevKv }) => prevKv);
    const until = from > this.#view.currentRevision ? from : this.#readRows(from, withPrevious, retry?.until);
    if (from >= until) this.#rows.length = 0;
    return new Slice(chosen, from, until, this.#isLong(), this.#memory.limits.revisionBytesMax);
  }

  /** Whether the rows take more than one turn. */
  #isLong(): boolean {
    const [view, rows] = [this.#view, this.#rows];
    if (rows.length > EVENTS_PER_TURN) return true;
    let bytes = 0;
    for (let i = 0; i < rows.length; i++) {
      const [slot, previous] = [rows.slots[i]! as Slot, view.previousOf(rows.slots[i]! as Slot)];
      bytes += view.valueLengthOf(slot) + (previous === NO_SLOT ? 0 : view.valueLengthOf(previous));
    }
    return bytes > LONG_SLICE_BYTES;
  }

  /** Reads whole revisions of [from, end) into #rows. Returns the first revision that is not included. */
  #readRows(from: number, withPrevious: boolean, end = Number.POSITIVE_INFINITY): number {
    const view = this.#view;
    const rows = this.#rows;
    rows.length = 0;
    const until = view.revisionsSince(from as Revision, REVISIONS_PER_SLICE, rows);
    let bytes = 0;
    for (let i = 0; i < rows.length; i++) {
      const slot = rows.slots[i]! as Slot;
      const keyBytes = ROW_BYTES + view.keyLengthOf(slot);
      const previous = withPrevious ? view.previousOf(slot) : NO_SLOT;
      bytes += keyBytes + view.valueLengthOf(slot);
      if (previous !== NO_SLOT) bytes += keyBytes + view.valueLengthOf(previous);
      const cut = view.mainOf(slot);
      if (bytes <= SLICE_BYTES_MAX && cut < end) continue;
      if (cut === view.mainOf(rows.slots[0]! as Slot)) continue;
      while (i > 0 && view.mainOf(rows.slots[i - 1]! as Slot) === cut) i--;
      rows.length = i;
      return cut;
    }
    return until;
  }

  /**
   * Encodes the slice's events for each watcher, or records the error that cancels the watcher. Returns false if the
   * work must continue in the next turn, or the error that it must wait for.
   *
   * If a value is cold, only the watchers that need it wait, and they then repeat the slice. A revision that takes
   * several turns may not fit into memory, so there the slice itself waits.
   */
  #collect(slice: Slice<Watcher>): boolean | ColdDataError {
    const view = this.#view;
    const rows = this.#rows;
    const matched: Group<Watcher>[] = [];
    const end = Math.min(rows.length, slice.next + EVENTS_PER_TURN);
    let matches = 0;
    for (
      let bytes = 0;
      slice.next < end && bytes <= SLICE_BYTES_MAX && matches < MATCHES_PER_TURN;
      slice.next++
    ) {
      const slot = rows.slots[slice.next]! as Slot;
      bytes += view.keyLengthOf(slot) + view.valueLengthOf(slot);
      matched.length = 0;
      slice.groups.match(keyFromBytes(view.keyOf(slot)), matched);
      if (matched.length === 0) continue;
      for (const { watchers } of matched) matches += watchers.size;
      const previousBytes = this.#collectRow(slot, matched, slice);
      if (previousBytes instanceof ColdDataError) return this.#withRest(previousBytes, slice);
      bytes += previousBytes;
      slice.limitSize();
    }
    return slice.next === rows.length;
  }

  /** Adds the values of the slice's next events, so that they are read together. */
  #withRest(cold: ColdDataError, slice: Slice<Watcher>): ColdDataError {
    const view = this.#view;
    const matched: Group<Watcher>[] = [];
    // A short slice starts again.
    const from = slice.isLong ? slice.next : 0;
    for (let i = from; i < Math.min(this.#rows.length, from + EVENTS_PER_TURN); i++) {
      const slot = this.#rows.slots[i]! as Slot;
      matched.length = 0;
      slice.groups.match(keyFromBytes(view.keyOf(slot)), matched);
      if (matched.length === 0) continue;
      const withPrevious = matched.some((group) => (formsOf(group) & Form.WithPrevious) !== 0);
      const previous = withPrevious ? view.previousOf(slot) : NO_SLOT;
      if (!addRow(cold, view, slot) || (previous !== NO_SLOT && !addRow(cold, view, previous))) break;
    }
    return cold;
  }

  /**
   * Collects one row's event for the watchers of `groups`. Returns the size of the key's previous value, if that value
   * was read. In a long slice it returns the error of a cold value, and has then collected nothing.
   */
  #collectRow(slot: Slot, groups: readonly Group<Watcher>[], slice: Slice<Watcher>): number | ColdDataError {
    const revision = this.#view.mainOf(slot);
    const filterBit = this.#view.isTombstone(slot) ? Filter.NoDelete : Filter.NoPut;
    const watchers: Watcher[] = [];
    let plain: Uint8Array | Error | undefined;
    let withPrevious: Uint8Array | Error | undefined;
    for (const group of groups) {
      for (const watcher of group.watchers) {
        // A watcher that is behind the start of this slice must not see later events before the earlier ones.
        if (watcher.minRevision > revision || watcher.minRevision < slice.from) continue;
        if ((watcher.filters & filterBit) !== 0 || slice.hasFailed(watcher)) continue;
        watchers.push(watcher);
        if (watcher.prevKv) withPrevious ??= this.#encodePast(slot, true, slice);
        else plain ??= this.#encodePast(slot, false, slice);
      }
    }
    if (slice.isLong)
      for (const part of [plain, withPrevious]) if (part instanceof ColdDataError) return part;
    for (const watcher of watchers) slice.add(watcher, watcher.prevKv ? withPrevious! : plain!);
    const previous = withPrevious === undefined ? NO_SLOT : this.#view.previousOf(slot);
    return previous === NO_SLOT ? 0 : this.#view.valueLengthOf(previous);
  }

  /** All watchers of a short slice wait for the same read. */
  #encodePast(slot: Slot, withPrevious: boolean, slice: Slice<Watcher>): Uint8Array | Error {
    const part = this.#encode(slot, withPrevious, this.#compactionHold.floor);
    if (!(part instanceof ColdDataError)) return part;
    this.#hasMetCold = true;
    if (slice.isLong) return part;
    slice.cold ??= this.#withRest(part, slice);
    return slice.cold;
  }

  #advance(watcher: Watcher, { from, until }: Slice<Watcher>, result: SliceResult | undefined): void {
    if (watcher.minRevision < from || watcher.minRevision > until) return;
    this.#dequeue(watcher);
    watcher.minRevision = until;
    if (until >= (this.#retryUntil.get(watcher) ?? 0)) this.#retryUntil.delete(watcher);
    this.#compactionHold.advanced(watcher);
    if (until > this.#view.currentRevision) {
      watcher.state = "synced";
      this.#synced.add(watcher);
    } else {
      this.#unsynced.add(watcher.sink, watcher);
    }
    if (result === undefined) return;
    this.#eventsTotal += result.events;
    watcher.sink.events(watcher, result.batch);
  }
}

export type WatchOptions = {
  /** 0 means the next revision. */
  readonly startRevision: number;
  readonly filters: number;
  readonly prevKv: boolean;
};

function hasRoom(sink: WatchSink): boolean {
  return !sink.full;
}

function isReading(sink: WatchSink): boolean {
  return !sink.full || sink.awaitsData === true;
}

const nobody = (): readonly Watcher[] => [];

function formsOf({ watchers }: Group<Watcher>): number {
  let forms = 0;
  for (const { prevKv } of watchers) forms |= prevKv ? Form.WithPrevious : Form.Plain;
  return forms;
}

/** The responses with the events that pass the watcher's filters, from its next revision on. There may be none. */
function batchesFor(watcher: Watcher, events: readonly PendingEvent[], last: number): EventBatch[] {
  const batches: EventBatch[] = [];
  const parts: Uint8Array[] = [];
  let bytes = 0;
  for (let i = 0; i < events.length;) {
    const { revision } = events[i]!;
    const earlierParts = parts.length;
    const earlierBytes = bytes;
    for (; i < events.length && events[i]!.revision === revision; i++) {
      const event = events[i]!;
      if (revision < watcher.minRevision || (event.filterBit & watcher.filters) !== 0) continue;
      const part = watcher.prevKv ? event.withPrevious! : event.plain!;
      parts.push(part);
      bytes += part.length;
    }
    if (bytes <= MERGED_BYTES_MAX || earlierParts === 0) continue;
    batches.push(batchOf(parts.splice(0, earlierParts), revision - 1));
    bytes -= earlierBytes;
  }
  if (parts.length > 0) batches.push(batchOf(parts, last));
  return batches;
}

function batchOf(parts: readonly Uint8Array[], revision: number): EventBatch {
  return { revision, parts, bytes: parts.length === 1 ? parts[0]! : concatBytes(parts) };
}

/**
 * Converts the key and end of a watch request. An empty key means the smallest key; an end of one zero byte
 * means no upper bound.
 */
export function watchRange(key: Uint8Array, end: Uint8Array): WatchRange {
  const start = key.length === 0 ? ("\0" as Key) : keyFromBytes(key);
  return { start, end: end.length === 0 ? undefined : keyFromBytes(end) };
}
