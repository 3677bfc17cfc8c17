// Batches the proposals of one turn into messages. While there is no leader, or during a leadership transfer, proposals
// are held until raft accepts them or their callers time out, and are then passed on in slices.

import type { OnLimit } from "../../base/limits.ts";
import { decodeConfChangeEntry } from "../../core/raft/conf-change-codec.ts";
import { EntryType, newEntry } from "../../core/raft/message.ts";
import type { Entry } from "../../storage/log/contract.ts";

/** Payload bytes in one message. */
const MESSAGE_BYTES_MAX = 1 << 20;
/** The maximum number of held entries forwarded by other members. */
const HELD_FORWARDED_MAX = 10_000;
/** The maximum size of held entries forwarded by other members. It equals the limit for a member's own clients. */
const HELD_FORWARDED_BYTES_MAX = 256 << 20;
/** One slice of held proposals ends at either limit. Its messages fill a small part of the queue of a peer's stream. */
const SLICE_MESSAGES_MAX = 128;
const SLICE_BYTES_MAX = 4 << 20;

/** The proposals of one turn, or of one message. */
type Held = { readonly entries: readonly Entry[]; readonly deadline: number };

export class ProposalBatch {
  /** Passes entries to raft. Returns false if raft did not accept them. */
  readonly #propose: (entries: readonly Entry[]) => boolean;
  readonly #timeoutMillis: number;
  readonly #onLimit: OnLimit | undefined;
  readonly #withdrawals = new WeakMap<Entry, () => boolean>();
  #batch: Entry[] = [];
  #held: Held[] = [];
  #heldEntries = 0;
  #heldBytes = 0;

  constructor(propose: (entries: readonly Entry[]) => boolean, timeoutMillis: number, onLimit?: OnLimit) {
    this.#onLimit = onLimit;
    this.#propose = propose;
    this.#timeoutMillis = timeoutMillis;
  }

  /** The leader assigns term and index. Until then, the index of a membership change says when it was checked. */
  add(type: EntryType, data: Uint8Array, isWithdrawn?: () => boolean, checkedIndex = 0): void {
    const entry = newEntry(0, checkedIndex, type, data);
    this.#batch.push(entry);
    if (isWithdrawn !== undefined) this.#withdrawals.set(entry, isWithdrawn);
  }

  /**
   * Holds a MsgProp of another member. Undecodable entries are dropped, because raft would reject the whole message.
   */
  holdForwarded(entries: readonly Entry[], now: number): void {
    if (
      this.#heldEntries + entries.length > HELD_FORWARDED_MAX ||
      this.#heldBytes + bytesOf(entries) > HELD_FORWARDED_BYTES_MAX
    ) {
      this.#onLimit?.("peer-entries");
      return;
    }
    const readable = entries.filter(
      ({ type, data }) => type === EntryType.Normal || decodeConfChangeEntry(type, data) !== undefined,
    );
    this.#hold({ entries: readable, deadline: now + this.#timeoutMillis });
  }

  /**
   * Called at the end of a turn: passes proposals to raft, or holds them if raft accepts none (`taken` is false).
   * Returns true if the next turn must call it again.
   */
  flush(taken: boolean, now: number): boolean {
    const hasMore = taken && this.#held.length > 0 && this.#releaseSlice();
    if (this.#batch.length === 0) return hasMore;
    const batch = { entries: this.#batch, deadline: now + this.#timeoutMillis };
    this.#batch = [];
    if (taken && !hasMore) this.#proposeAll(batch);
    else this.#hold(batch);
    return hasMore;
  }

  /** Returns true if raft has accepted something, and has not been offered everything yet. */
  #releaseSlice(): boolean {
    const held = this.#held;
    const entriesBefore = this.#heldEntries;
    this.#held = [];
    let count = 0;
    for (
      let bytes = 0;
      count < held.length && count < SLICE_MESSAGES_MAX && bytes < SLICE_BYTES_MAX;
      count++
    ) {
      const { entries, deadline } = held[count]!;
      const size = bytesOf(entries);
      bytes += size;
      this.#heldEntries -= entries.length;
      this.#heldBytes -= size;
      this.#proposeAll({ entries: entries.filter((entry) => !this.#withdrawals.get(entry)?.()), deadline });
    }
    const hasProgressed = this.#held.length === 0 || this.#heldEntries < entriesBefore;
    this.#held = this.#held.concat(held.slice(count));
    return count < held.length && hasProgressed;
  }

  /** Drops proposals whose callers have already timed out. */
  expire(now: number): void {
    const first = this.#held[0];
    if (first === undefined || first.deadline > now) return;
    const held = this.#held;
    this.#held = [];
    this.#heldEntries = 0;
    this.#heldBytes = 0;
    for (const one of held) if (one.deadline > now) this.#hold(one);
  }

  /** Splits the entries into messages of bounded size. */
  #proposeAll({ entries, deadline }: Held): void {
    for (let from = 0; from < entries.length; ) {
      let bytes = entries[from]!.data.length;
      let to = from + 1;
      for (; to < entries.length; to++) {
        bytes += entries[to]!.data.length;
        if (bytes > MESSAGE_BYTES_MAX) break;
      }
      const part = from === 0 && to === entries.length ? entries : entries.slice(from, to);
      if (!this.#propose(part)) this.#hold({ entries: part, deadline });
      from = to;
    }
  }

  #hold(held: Held): void {
    this.#held.push(held);
    this.#heldEntries += held.entries.length;
    this.#heldBytes += bytesOf(held.entries);
  }
}

function bytesOf(entries: readonly Entry[]): number {
  let bytes = 0;
  for (const { data } of entries) bytes += data.length;
  return bytes;
}
