// Batches the proposals of one turn into messages. While there is no leader, or during a leadership transfer, proposals
// are held until raft accepts them or their callers time out, and are then passed on in slices.

import type { OnLimit } from "../../base/limits.ts";
import { decodeConfChangeEntry } from "../../core/raft/conf-change-codec.ts";
import { EntryType, newEntry } from "../../core/raft/message.ts";
import { ALLOWANCES } from "../../ports/time-budget.ts";
import { type QueueClock, type QueueNode, WaitQueue } from "../../ports/wait-queue.ts";
import type { Entry } from "../../storage/log/contract.ts";
import type { Withdrawal } from "./engine.ts";

/** Payload bytes in one message. */
const MESSAGE_BYTES_MAX = 1 << 20;
/** The maximum number of held entries forwarded by other members. */
const HELD_FORWARDED_MAX = 10_000;
/** The maximum size of held entries forwarded by other members. It equals the limit for a member's own clients. */
const HELD_FORWARDED_BYTES_MAX = 256 << 20;

/** Entries with the same `message` are offered together. It is a number, so that a withdrawn entry is freed. */
type Held = { readonly entry: Entry; readonly message: number; readonly withdrawal: Withdrawal | undefined };

export class ProposalBatch {
  /** Passes entries to raft. Returns false if raft did not accept them. */
  readonly #propose: (entries: readonly Entry[]) => boolean;
  readonly #timeoutMillis: number;
  readonly #onLimit: OnLimit | undefined;
  /** See MemoryLimits. It lowers HELD_FORWARDED_BYTES_MAX. */
  readonly #entryBytesMax: () => number;
  readonly #withdrawals = new WeakMap<Entry, Withdrawal>();
  #batch: Entry[] = [];
  readonly #held: WaitQueue<Held>;
  #heldMessages = 0;

  constructor(
    clock: QueueClock,
    propose: (entries: readonly Entry[]) => boolean,
    timeoutMillis: number,
    onLimit?: OnLimit,
    entryBytesMax = (): number => HELD_FORWARDED_BYTES_MAX,
  ) {
    this.#entryBytesMax = entryBytesMax;
    this.#onLimit = onLimit;
    this.#propose = propose;
    this.#timeoutMillis = timeoutMillis;
    this.#held = new WaitQueue<Held>("heldProposals", clock, { failed: reportIfWithdrawn });
  }

  /** The leader assigns term and index. Until then, the index of a membership change says when it was checked. */
  add(type: EntryType, data: Uint8Array, withdrawal?: Withdrawal, checkedIndex = 0): void {
    const entry = newEntry(0, checkedIndex, type, data);
    this.#batch.push(entry);
    if (withdrawal !== undefined) this.#withdrawals.set(entry, withdrawal);
  }

  /**
   * Holds a MsgProp of another member. Undecodable entries are dropped, because raft would reject the whole message.
   */
  holdForwarded(entries: readonly Entry[], now: number): void {
    if (
      this.#held.size + entries.length > HELD_FORWARDED_MAX ||
      this.#held.bytes + bytesOf(entries) > Math.min(HELD_FORWARDED_BYTES_MAX, this.#entryBytesMax())
    ) {
      this.#onLimit?.("peer-entries");
      return;
    }
    const readable = entries.filter(
      ({ type, data }) => type === EntryType.Normal || decodeConfChangeEntry(type, data) !== undefined,
    );
    this.#proposeAll(readable, false, now);
  }

  /**
   * Called at the end of a turn: passes proposals to raft, or holds them if raft accepts none (`taken` is false).
   * Returns true if the next turn must call it again.
   */
  flush(taken: boolean, now: number): boolean {
    const hasMore = taken && this.#held.first !== undefined && this.#releaseSlice();
    if (this.#batch.length === 0) return hasMore;
    const batch = this.#batch;
    this.#batch = [];
    this.#proposeAll(batch, taken && !hasMore, now);
    return hasMore;
  }

  /** Returns true if raft has accepted something, and has not been offered everything yet. What it refuses stays. */
  #releaseSlice(): boolean {
    const { sliceItems, sliceBytes } = ALLOWANCES.heldProposals;
    const sizeBefore = this.#held.size;
    let [messages, bytes] = [0, 0];
    let nodes: QueueNode<Held>[] = [];
    for (const node of this.#held) {
      if (messages === sliceItems || bytes >= sliceBytes) return this.#held.size < sizeBefore;
      nodes.push(node);
      if (node.newer?.item.message === node.item.message) continue;
      const entries = nodes.map(({ item }) => item.entry);
      if (this.#propose(entries)) for (const each of nodes) this.#held.remove(each);
      messages++;
      bytes += bytesOf(entries);
      nodes = [];
    }
    return false;
  }

  /** Drops proposals whose callers have already timed out. */
  expire(now: number): void {
    this.#held.expire(now);
  }

  /** Splits the entries into messages of bounded size, and holds those that raft does not get or accept. */
  #proposeAll(entries: readonly Entry[], isOffered: boolean, now: number): void {
    for (let from = 0; from < entries.length;) {
      let bytes = entries[from]!.data.length;
      let to = from + 1;
      for (; to < entries.length; to++) {
        bytes += entries[to]!.data.length;
        if (bytes > MESSAGE_BYTES_MAX) break;
      }
      const part = from === 0 && to === entries.length ? entries : entries.slice(from, to);
      if (!isOffered || !this.#propose(part)) this.#hold(part, now);
      from = to;
    }
  }

  #hold(entries: readonly Entry[], now: number): void {
    const message = this.#heldMessages++;
    for (const entry of entries) {
      const withdrawal = this.#withdrawals.get(entry);
      this.#held.add(
        { entry, message, withdrawal },
        now + this.#timeoutMillis,
        withdrawal?.cancellation,
        entry.data.length,
      );
    }
  }
}

/** The caller of a proposal that has expired has a timeout of its own. */
export function reportIfWithdrawn({ withdrawal }: { readonly withdrawal: Withdrawal | undefined }): void {
  if (withdrawal?.cancellation.isCanceled === true) withdrawal.withdrawn();
}

function bytesOf(entries: readonly Entry[]): number {
  let bytes = 0;
  for (const { data } of entries) bytes += data.length;
  return bytes;
}
