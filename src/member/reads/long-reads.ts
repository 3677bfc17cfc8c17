// Tracks the reads that last as long as a client or a peer takes to receive them. Such a read can block compaction, so
// it is aborted before the retained rows fill a quota (decision 312). A read that blocks nothing is never aborted,
// however slow it is.
import type { Revision } from "../../base/brand.ts";
import { Code, type EtcdError, errors, etcdError } from "../../base/errors.ts";
import { type HeldMemory, PROMPT_RESPONSE_BYTES_MAX } from "../../base/held-memory.ts";
import type { ApplyContext } from "../../core/apply/context.ts";
import { memoryQuotaUsed } from "../../core/apply/memory-quota.ts";
import { databaseBytes } from "../../core/apply/quota.ts";
import { AlarmType } from "../../core/cluster/alarms.ts";
import { NO_SLOT, type Slot } from "../../core/mvcc/contract.ts";
import { newSlotList } from "../../core/mvcc/slot-list.ts";
import type { Store } from "../../core/mvcc/store.ts";
import type { MessageSource, ServerCall } from "../../ports/call.ts";
import type { Clock } from "../../ports/clock.ts";
import { WaitQueue } from "../../ports/wait-queue.ts";
import type { Counters } from "../observe/counters.ts";
import type { MemberOptions } from "../options.ts";
import type { ResponseRoom } from "./response-room.ts";

export const READ_ABORTED: EtcdError = etcdError(
  Code.Aborted,
  "etcdserver: the read was aborted because it kept compaction from freeing space; retry, and read the response faster",
);

/** A read that has made no progress for this long is stalled. */
const STALL_MILLIS = 5000;
/** The share of the free space that writes may use up while a stalled read, or any other, holds back compaction. */
const STALLED_SPACE_SHARE = 0.5;
const SPACE_SHARE = 0.9;
/** Less growth than this share of the quota aborts no read that progresses, so that a full store can be backed up. */
const GROWTH_MIN = 0.02;
/** How long a read may hold back compaction if it is stalled, or if the space is needed now. */
const HELD_MILLIS_MAX = 600_000;
/** Reads that together keep less than this share of the store are harmless. */
const PINNED_SHARE_MIN = 0.01;
/** The rows that one check examines to find out what a blocked compaction would free. */
const SCAN_ROWS = 16_384;
/** The estimate of a response's first part, which is at least one row. Later estimates follow the parts. */
const PART_BYTES = 1 << 20;

export type LongRead = {
  readonly store: Store;
  /** The oldest revision that the read pins. Without it, the read blocks compaction altogether (Store.hold). */
  readonly pinned?: number;
  readonly remoteAddress?: string;
  /** Returns a number that changes when the read advances. Omitted if the read waits for nobody. */
  readonly progress?: () => number;
  /** Must release the pin or hold before it returns. */
  abort(): void;
};

type Tracked = {
  /** The used share of the quota when the read began. */
  readonly used: number;
  progress: number | undefined;
  progressAt: number;
  heldSince: number | undefined;
};

/** A compaction that waits for reads. It outlasts them, because short reads that overlap can block it forever. */
type Blocked = {
  readonly revision: number;
  readonly used: number;
  readonly since: number;
  hasPriority: boolean;
  /** The rows and bytes that it would free, counted over the changes before revision `next`. */
  readonly garbage: { next: Revision; rows: number; bytes: number };
};

type ReplicaState = Pick<ApplyContext, "store" | "lessor"> & {
  readonly applyContext: Pick<ApplyContext, "alarms">;
  readonly clock: Clock;
  readonly memory: HeldMemory;
  readonly responseRoom: ResponseRoom;
  readonly counters: Counters;
  readonly options: MemberOptions;
  readonly conditions: { has(name: "diskFull"): boolean };
};

export class LongReads {
  /** How long the open reads have held back compaction, as of the last check. */
  heldMillis = 0;
  /** The same for those reads that block it altogether. */
  blockedMillis = 0;
  readonly #replica: ReplicaState;
  readonly #reads = new Map<LongRead, Tracked>();
  readonly #waiting: WaitQueue<() => void>;
  #blocked: Blocked | undefined;

  constructor(replica: ReplicaState) {
    this.#replica = replica;
    this.#waiting = new WaitQueue("calculation", replica.clock, { ready: (begin) => begin() });
  }

  /** Returns the function to call when the read has ended. It returns false if the read is no longer tracked. */
  add(read: LongRead): () => boolean {
    const progressAt = this.#replica.clock.now();
    this.#reads.set(read, { used: this.#used(), progress: undefined, progressAt, heldSince: undefined });
    return () => this.#reads.delete(read);
  }

  /**
   * Sends a response whose source pins revision `pinned` of `store`. Its parts are encoded only while there is memory for
   * them. If it is aborted, the stream is reset.
   */
  send(call: ServerCall, source: MessageSource, store: Store, pinned: number): void {
    const { memory, responseRoom } = this.#replica;
    let parts = 0;
    let isAborted = false;
    let isWaiting = false;
    let hasTurn = false;
    let partBytes = Math.min(source.totalBytes, PART_BYTES);
    const remove = this.add({
      store,
      pinned,
      remoteAddress: call.peer.remoteAddress,
      progress: () => parts - call.bufferedBytes,
      abort: () => {
        isAborted = true;
        source.release();
      },
    });
    call.sendFrom({
      totalBytes: source.totalBytes,
      next: (bytesMax, wake) => {
        parts++;
        if (isAborted) return store.retired ? errors.compacted : READ_ABORTED;
        // A connection asks whenever it has room, and each question would read the same cold values again.
        if (isWaiting) return undefined;
        const resume = (): void => {
          isWaiting = false;
          wake();
        };
        isWaiting = !hasTurn && !memory.hasRoom && source.totalBytes > PROMPT_RESPONSE_BYTES_MAX;
        hasTurn = isWaiting;
        if (isWaiting) {
          responseRoom.wait({ bytes: partBytes, call, wake: resume });
          return undefined;
        }
        const part = source.next(bytesMax, resume);
        isWaiting = part === undefined;
        if (part instanceof Uint8Array) partBytes = Math.max(partBytes / 2, part.length);
        return part;
      },
      release: () => {
        if (remove()) source.release();
      },
    });
  }

  /** Begins a call that blocks compaction: now, or after the compaction for which other reads were aborted. */
  admit(call: ServerCall, begin: () => void): void {
    if (this.#blocked?.hasPriority === true) this.#waiting.add(begin, undefined, call.cancellation);
    else begin();
  }

  /** Call periodically. */
  check(): void {
    const { store, clock, counters } = this.#replica;
    if (!store.compactionPending || store.finishedCompaction >= (this.#blocked?.revision ?? 0))
      this.#blocked = undefined;
    if (this.#blocked !== undefined) this.#countGarbage(this.#blocked);
    this.heldMillis = 0;
    this.blockedMillis = 0;
    const now = clock.now();
    for (const [read, tracked] of this.#reads) {
      if (!this.#isHarmful(read, tracked, now)) continue;
      this.#reads.delete(read);
      read.abort();
      counters.onLimit("long-reads", read.remoteAddress);
    }
    // A slow read that was spared must not make all new ones wait for it.
    if (this.#blocked?.hasPriority !== true || this.blockedMillis > 0) this.#waiting.release();
  }

  /** Also records the read's progress, and how long it has held back compaction. */
  #isHarmful(read: LongRead, tracked: Tracked, now: number): boolean {
    const { store, applyContext } = this.#replica;
    const progress = read.progress?.() ?? now;
    if (progress !== tracked.progress) tracked.progressAt = now;
    tracked.progress = progress;
    if (!this.#holdsBack(read)) return false;
    tracked.heldSince ??= now;
    const used = this.#used();
    const blocked = read.pinned === undefined && read.store === store ? this.#block(used, now) : undefined;
    const heldMillis = now - (blocked?.since ?? tracked.heldSince);
    const idleMillis = now - tracked.progressAt;
    const before = Math.min(tracked.used, blocked?.used ?? used);
    const [growth, free] = [used - before, 1 - before];
    const isNeeded = read.store.retired || applyContext.alarms.has(AlarmType.NoSpace);
    const isShortOfSpace =
      growth >= Math.max(GROWTH_MIN, SPACE_SHARE * free) ||
      (idleMillis >= STALL_MILLIS && (isNeeded || growth >= STALLED_SPACE_SHARE * free));
    const isHarmful =
      (isShortOfSpace && (blocked === undefined || this.#freesSpace(blocked))) ||
      (heldMillis >= HELD_MILLIS_MAX && (isNeeded || idleMillis >= HELD_MILLIS_MAX));
    this.heldMillis = Math.max(this.heldMillis, heldMillis);
    if (blocked !== undefined && isHarmful) blocked.hasPriority = true;
    else if (blocked !== undefined) this.blockedMillis = heldMillis;
    return isHarmful;
  }

  #block(used: number, since: number): Blocked {
    const { compactedRevision, finishedCompaction } = this.#replica.store;
    // A pass that only removes formerly pinned rows finishes no compaction, and ends when nothing is pending.
    const revision = Math.max(compactedRevision, finishedCompaction + 1);
    if (this.#blocked === undefined) {
      const garbage = { next: finishedCompaction, rows: 0, bytes: 0 };
      this.#blocked = { revision, used, since, hasPriority: false, garbage };
      this.#countGarbage(this.#blocked);
    }
    return this.#blocked;
  }

  /** Continues the count. A compaction removes tombstones, and the row that each compacted change has superseded. */
  #countGarbage(blocked: Blocked): void {
    const { store } = this.#replica;
    const { garbage } = blocked;
    const end = store.compactedRevision + 1;
    if (garbage.next >= end || this.#freesSpace(blocked)) return;
    const count = (slot: Slot): void => {
      if (slot === NO_SLOT) return;
      garbage.rows++;
      garbage.bytes += store.keyLengthOf(slot) + store.valueLengthOf(slot);
    };
    const changes = newSlotList();
    garbage.next = Math.min(end, store.revisionsSince(garbage.next, SCAN_ROWS, changes)) as Revision;
    for (let at = 0; at < changes.length; at++) {
      const slot = changes.slots[at] as Slot;
      if (store.mainOf(slot) >= end) break;
      count(store.previousOf(slot));
      if (store.isTombstone(slot)) count(slot);
    }
  }

  #freesSpace({ garbage }: Blocked): boolean {
    const { rows, liveBytes, pinnedShare } = this.#replica.store;
    return (
      Math.max(garbage.rows / (rows || 1), garbage.bytes / (liveBytes || 1), pinnedShare) >= PINNED_SHARE_MIN
    );
  }

  #holdsBack({ store, pinned }: LongRead): boolean {
    // A store that a snapshot has replaced stays in memory, and its files on disk, for as long as it is read.
    if (store !== this.#replica.store) return true;
    if (pinned === undefined) return store.compactionPending;
    return pinned < store.compactedRevision && store.pinnedShare >= PINNED_SHARE_MIN;
  }

  /** The used share of the storage quota or of the memory quota, whichever is larger, and 1 on a full disk. */
  #used(): number {
    const replica = this.#replica;
    const stored = databaseBytes(replica) / replica.options.quotaBytes;
    return Math.max(stored, memoryQuotaUsed(replica), replica.conditions.has("diskFull") ? 1 : 0);
  }
}
