// The leader's view of one member's log, and the state of replication to it: probing for the index where the logs
// match, replicating ahead of acknowledgements, or waiting for a snapshot. This file sends no messages.
import { assert } from "../../../base/assert.ts";
import type { MemberId } from "../../../base/brand.ts";
import type { Inflights } from "./inflights.ts";

export const ProgressState = { Probe: 0, Replicate: 1, Snapshot: 2 } as const;
export type ProgressState = (typeof ProgressState)[keyof typeof ProgressState];

/**
 * Each heartbeat response repeats an unanswered probe. Once probes have carried this many bytes, further ones are empty,
 * because on a thin link the first is still on its way. etcd repeats the entries every time.
 */
const PROBE_BYTES_MAX = 16 << 10;

const STATE_NAMES = ["StateProbe", "StateReplicate", "StateSnapshot"] as const;

export function describeProgressState(state: ProgressState): string {
  return STATE_NAMES[state];
}

export class Progress {
  readonly id: MemberId;
  /** The follower's log matches ours up to this index. Invariant: match < next. */
  match = 0;
  /** Next index to send. Entries between match and next are in flight. In state Snapshot it is pendingSnapshot + 1. */
  next: number;
  /** In state Replicate, the last entry that the member has reported as received. It may lose it, so this commits nothing. */
  received = 0;
  /** The highest commit index sent to the member. It is lowered if the message that carried it may have been lost. */
  #sentCommit = 0;
  /** The size of the entries in all probes at the current index. */
  #probeBytes = 0;
  state: ProgressState = ProgressState.Probe;
  /** The index of the snapshot that was sent, in state Snapshot. Nothing else is sent in this state. */
  pendingSnapshot = 0;
  /** True if the member has responded since the last quorum check. Always true for the leader itself. */
  recentActive = false;
  /** True while the next MsgApp must wait for a response, because a probe was sent or the window is full. */
  msgAppFlowPaused = false;
  inflights: Inflights;
  isLearner: boolean;

  constructor(id: MemberId, next: number, inflights: Inflights, isLearner: boolean) {
    this.id = id;
    this.next = next;
    this.inflights = inflights;
    this.isLearner = isLearner;
  }

  /** Resets the progress, as at the start of a term. */
  restart(match: number, next: number, inflights: Inflights): void {
    this.match = match;
    this.received = 0;
    this.next = next;
    this.#sentCommit = 0;
    this.#probeBytes = 0;
    this.state = ProgressState.Probe;
    this.pendingSnapshot = 0;
    this.recentActive = false;
    this.msgAppFlowPaused = false;
    this.inflights = inflights;
  }

  /**
   * Discards the in-flight messages, and makes the next MsgApp probe whether the member has the leader's entry at
   * `guess`.
   */
  probeAt(guess: number): void {
    this.#continueAfter(Math.max(guess, this.match), ProgressState.Probe);
    this.#sentCommit = Math.min(this.#sentCommit, this.next - 1);
  }

  becomeReplicate(): void {
    this.#continueAfter(this.match, ProgressState.Replicate);
  }

  /** Records that the member has the entries up to `index` in memory. That ends a probe, and frees the window. */
  noteReceived(index: number): void {
    if (this.state === ProgressState.Snapshot || index <= this.match) return;
    if (this.state === ProgressState.Probe || index >= this.next)
      this.#continueAfter(index, ProgressState.Replicate);
    else this.inflights.freeTo(index);
    this.received = Math.max(this.received, index);
  }

  becomeSnapshot(index: number): void {
    this.#continueAfter(index, ProgressState.Snapshot);
    this.#sentCommit = index;
  }

  /** Records that a MsgApp with `count` entries from `next` on was sent. */
  sentEntries(count: number, bytes: number): void {
    if (this.state === ProgressState.Replicate) {
      if (count > 0) {
        this.next += count;
        this.inflights.add(this.next - 1, bytes);
      }
      // Pause if this message filled the in-flight window. The message then also serves as a probe.
      this.msgAppFlowPaused = this.inflights.full;
      return;
    }
    assert(this.state === ProgressState.Probe, "sending append in unhandled state StateSnapshot");
    this.#probeBytes += bytes;
    if (count > 0 || this.isSaturated) this.msgAppFlowPaused = true;
  }

  /** Whether so much is in flight that the next MsgApp must be empty. */
  get isSaturated(): boolean {
    return this.inflights.full || (this.#probeBytes >= PROBE_BYTES_MAX && this.inflights.limitsBytes);
  }

  sentCommit(commit: number): void {
    this.#sentCommit = commit;
  }

  /**
   * Whether sending `commit` could advance the follower's commit index. It cannot if an earlier message's commit index
   * already covers every entry sent.
   */
  canBumpCommit(commit: number): boolean {
    return commit > this.#sentCommit && this.#sentCommit < this.next - 1;
  }

  /** Records that the follower acknowledged up to `index`. Returns false when that was already known. */
  maybeUpdate(index: number): boolean {
    if (index <= this.match) return false;
    this.match = index;
    if (this.next <= index) this.next = index + 1;
    this.msgAppFlowPaused = false;
    return true;
  }

  /**
   * Whether a MsgApp with previous index `index` may still be in flight. If not, a rejection at that index is stale or
   * a duplicate.
   */
  awaitsResponseAt(index: number): boolean {
    if (this.state === ProgressState.Probe) return index === this.next - 1;
    return this.state === ProgressState.Replicate && index > this.match;
  }

  get paused(): boolean {
    return this.state === ProgressState.Snapshot || this.msgAppFlowPaused;
  }

  /** A copy that shares the in-flight window, for a configuration change that may still be rejected. */
  fork(): Progress {
    return this.#copy(this.inflights);
  }

  /** A copy that shares nothing, for status requests. */
  clone(): Progress {
    return this.#copy(this.inflights.clone());
  }

  describe(): string {
    let text = `${describeProgressState(this.state)} match=${this.match} next=${this.next}`;
    if (this.isLearner) text += " learner";
    if (this.paused) text += " paused";
    if (this.pendingSnapshot > 0) text += ` pendingSnap=${this.pendingSnapshot}`;
    if (!this.recentActive) text += " inactive";
    if (this.inflights.count > 0) text += ` inflight=${this.inflights.count}`;
    if (this.inflights.count > 0 && this.inflights.full) text += "[full]";
    return text;
  }

  #continueAfter(index: number, state: ProgressState): void {
    this.state = state;
    this.next = index + 1;
    this.received = 0;
    this.pendingSnapshot = state === ProgressState.Snapshot ? index : 0;
    this.msgAppFlowPaused = false;
    this.#probeBytes = 0;
    this.inflights.reset();
  }

  #copy(inflights: Inflights): Progress {
    const copy = new Progress(this.id, this.next, inflights, this.isLearner);
    copy.match = this.match;
    copy.received = this.received;
    copy.#sentCommit = this.#sentCommit;
    copy.#probeBytes = this.#probeBytes;
    copy.state = this.state;
    copy.pendingSnapshot = this.pendingSnapshot;
    copy.recentActive = this.recentActive;
    copy.msgAppFlowPaused = this.msgAppFlowPaused;
    return copy;
  }
}

export type ProgressMap = ReadonlyMap<MemberId, Progress>;
