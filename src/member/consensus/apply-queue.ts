// The committed entries that a Raft member has yet to apply, and the reason if it cannot. It may run ahead of the member's
// disk, but never ahead of the commit index, and never with a membership change (decision 381).

import { assert } from "../../base/assert.ts";
import type { Index } from "../../base/brand.ts";
import { ColdDataError, urgentCall } from "../../base/cold-data.ts";
import { rethrowUnlessDamage } from "../../base/damaged-data.ts";
import { EntryType, type Message } from "../../core/raft/message.ts";
import type { RawNode } from "../../core/raft/raw-node.ts";
import type { Clock } from "../../ports/clock.ts";
import { ALLOWANCES } from "../../ports/time-budget.ts";
import type { Entry, RaftStorage } from "../../storage/log/contract.ts";
import type { Replica } from "../replica.ts";
import type { ApplyControl, ApplyState, MemoryPressure } from "./engine.ts";

/** Raft reads a damaged entry again on every tick or heartbeat response, so a longer pause means that it is repaired. */
const QUIET_TICKS_MAX = 2;

type Options = {
  readonly clock: Clock;
  readonly storage: RaftStorage;
  readonly memory: MemoryPressure;
  readonly conditions: Replica["conditions"];
  readonly applied: Index;
  readonly electionTicks: number;
};

type Host = {
  readonly log: () => RawNode["log"];
  /** See EngineEvents.committed. */
  readonly apply: (entries: readonly Entry[], until: number, control: ApplyControl) => number;
  readonly applied: (entries: readonly Entry[]) => void;
  readonly deliver: (responses: readonly Message[]) => void;
  readonly wake: () => void;
  /** Called when entries that were cold can be read. */
  readonly entriesRead: () => void;
};

export class ApplyQueue implements ApplyControl {
  readonly #options: Options;
  readonly #host: Host;
  readonly #coldCall = urgentCall("applying");
  #state: ApplyState = "running";
  /** The last applied entry. */
  index: number;
  term: number;
  /** Raft limits the size of the entries that it has handed out. */
  readonly #batches: { entries: readonly Entry[]; readonly responses: readonly Message[] }[] = [];
  /** The first index of each batch of entries that is being read from the disk. */
  readonly #coldEntries = new Set<number>();
  #hasAppliedInTurn = false;
  /** The end of the last slice, if it has left entries. */
  #behindAt = Number.POSITIVE_INFINITY;
  #ticksSinceDamage = Number.POSITIVE_INFINITY;
  #ticksBlockedAsLeader = 0;

  constructor(options: Options, host: Host) {
    this.#options = options;
    this.#host = host;
    const term = options.storage.term(options.applied);
    this.index = options.applied;
    this.term = typeof term === "number" ? term : 0;
  }

  get state(): ApplyState {
    return this.#state;
  }

  get hasWork(): boolean {
    return this.#batches.length > 0 && this.#state === "running";
  }

  /** Takes a MsgStorageApply. The assertions are claims 2, 6 and 7 of decision 381. */
  add({ entries, responses }: Message): void {
    const { committed, unstable } = this.#host.log();
    assert(entries.at(-1)!.index <= committed, "only committed entries are applied");
    for (let i = entries.length - 1; i >= 0 && entries[i]!.index >= unstable.offset; i--) {
      assert(entries[i]!.type === EntryType.Normal, "a membership change waits for the local flush");
      assert(!this.#options.conditions.has("rebuilding"), "a rebuilding member is never ahead of its disk");
    }
    this.#batches.push({ entries, responses });
  }

  restored(index: number, term: number): void {
    assert(index >= this.index, "a snapshot undoes nothing that was applied");
    this.index = index;
    this.term = term;
  }

  /**
   * Returns the time at which the turn's slice ends. Entries that are behind get a third of the thread: every call waits for
   * them, and a flood's input would otherwise leave them a tenth.
   */
  beginTurn(): number {
    this.#hasAppliedInTurn = false;
    const now = this.#options.clock.now();
    const waitedMillis = Math.min(now - this.#behindAt, ALLOWANCES.floodInput.sliceMillis);
    return now + Math.max(ALLOWANCES.entries.sliceMillis, waitedMillis / 2);
  }

  /** Applies at least one entry in each turn, even if sending and writing have used up its time. */
  run(until: number): void {
    const log = this.#host.log();
    while (this.#state !== "halted" && this.#batches.length > 0) {
      const batch = this.#batches[0]!;
      // A snapshot has these entries, and an old membership change must not be applied to its configuration.
      if (log.unstable.snapshot === undefined && batch.entries[0]!.index > this.index) {
        const count = this.#apply(batch.entries, until);
        if (count < batch.entries.length) {
          if (count > 0) batch.entries = batch.entries.slice(count);
          break;
        }
      }
      this.#batches.shift();
      this.#host.deliver(batch.responses);
    }
    this.#behindAt = this.hasWork ? this.#options.clock.now() : Number.POSITIVE_INFINITY;
    if (this.#state === "awaitingMemory" || this.#state === "awaitingRepair") log.dropRecent();
  }

  #apply(entries: readonly Entry[], until: number): number {
    const { clock, memory } = this.#options;
    if (this.#state === "running" && memory.holdsEntries) this.#state = "awaitingMemory";
    if (this.#state !== "running" || (this.#hasAppliedInTurn && clock.now() > until)) return 0;
    this.#hasAppliedInTurn = true;
    assert(entries[0]!.index === this.index + 1, "entries are applied without a gap");
    const count = this.#host.apply(entries, until, this);
    if (count === 0) return 0;
    this.index = entries[count - 1]!.index;
    this.term = entries[count - 1]!.term;
    this.#host.applied(count === entries.length ? entries : entries.slice(0, count));
    return count;
  }

  awaitRead(cold: ColdDataError): void {
    this.#enter("awaitingRead");
    cold.whenRead(() => {
      this.#enter("running");
      this.#host.wake();
    }, this.#coldCall);
  }

  awaitRepair(): void {
    this.#enter("awaitingRepair");
    this.#ticksSinceDamage = 0;
  }

  halt(): void {
    this.#state = "halted";
  }

  #enter(state: ApplyState): void {
    if (this.#state !== "halted") this.#state = state;
  }

  /**
   * Retries after damage or a lack of memory, and returns what a leader must do so as not to hold up the cluster. A
   * transfer fails if its target needs the damaged entry, so the leader steps down after another election timeout.
   */
  tick(leadsOthers: boolean): "transfer" | "step down" | undefined {
    const { memory, conditions, electionTicks } = this.#options;
    if (this.#state !== "awaitingRead") this.#enter(memory.isHolding ? "awaitingMemory" : "running");
    const isBlocked = ++this.#ticksSinceDamage <= QUIET_TICKS_MAX;
    conditions.set("applyBlocked", isBlocked && this.index < this.#host.log().committed);
    this.#ticksBlockedAsLeader = leadsOthers && isBlocked ? this.#ticksBlockedAsLeader + 1 : 0;
    if (this.#ticksBlockedAsLeader === electionTicks) return "transfer";
    return this.#ticksBlockedAsLeader > 2 * electionTicks ? "step down" : undefined;
  }

  /** Reads entries for raft, which does without cold or damaged ones, and asks again. */
  storedEntries(
    low: Index,
    high: Index,
    bytesMax: number,
  ): ReturnType<RaftStorage["entries"]> | "unreadable" {
    try {
      return this.#options.storage.entries(low, high, bytesMax);
    } catch (error) {
      if (error instanceof ColdDataError) this.#awaitEntries(error, low);
      else {
        rethrowUnlessDamage(error);
        // The repair drops applied entries, and a member that needs them then gets a snapshot.
        if (low > this.index) this.#ticksSinceDamage = 0;
      }
      return "unreadable";
    }
  }

  #awaitEntries(cold: ColdDataError, low: Index): void {
    if (this.#coldEntries.has(low)) return;
    this.#coldEntries.add(low);
    cold.whenRead(() => {
      this.#coldEntries.delete(low);
      if (this.#state === "halted") return;
      this.#host.log().retryUnreadable();
      this.#host.entriesRead();
      this.#host.wake();
    }, urgentCall("Raft"));
  }
}
