// Applies committed entries in order: their rows go to the watch hub, and their results to the waiting
// callers. Nothing here waits, and no other code applies entries.

import { assert } from "../../base/assert.ts";
import { leaseId } from "../../base/brand.ts";
import { ColdDataError } from "../../base/cold-data.ts";
import { type EtcdError, errors } from "../../base/errors.ts";
import { InapplicableError } from "../../base/inapplicable.ts";
import { type Applied, Applier } from "../../core/apply/applier.ts";
import type { CurrentEntry } from "../../core/apply/context.ts";
import { mayBeAppliedByOlder, mayHaveOlderMembers } from "../../core/apply/older-versions.ts";
import { afterApplied } from "../../core/apply/response-budget.ts";
import { AlarmType } from "../../core/cluster/alarms.ts";
import type { MemberChange } from "../../core/cluster/membership.ts";
import { convertV2EntryData } from "../../storage/etcdfile/v2-request.ts";
import { type Entry, EntryType } from "../../storage/log/contract.ts";
import { CorruptionError } from "../../storage/log/errors.ts";
import { decodeEntryRequest, PUT_TAG } from "../../wire/entry-request.ts";
import type { ApplyControl } from "../consensus/engine.ts";
import type { AppliedChange, ChangeApplier } from "../membership/member-change.ts";
import type { VersionMonitor } from "../membership/version-monitor.ts";
import { ApplyTimer } from "../observe/apply-timer.ts";
import type { Replica } from "../replica.ts";
import type { Pending } from "../requests/proposals.ts";
import type { AlarmRaiser } from "../upkeep/alarm-raiser.ts";
import type { Compaction } from "../upkeep/compaction.ts";
import type { LeaseKeeper } from "../upkeep/lease-keeper.ts";
import { mayBeSkipped, type SkippedEntry } from "./skipped-entries.ts";

/**
 * When the pending replies reach this size, they are sent before the rest of the batch is applied. Only then do they count
 * as unread responses, so a small member sends them sooner.
 */
const REPLY_BYTES_MAX = 16 << 20;

/** The member's components that react to applied entries. */
type ApplyParts = {
  readonly alarms: Pick<AlarmRaiser, "logChanges" | "refused">;
  readonly compaction: Pick<Compaction, "begin">;
  readonly leases: Pick<LeaseKeeper, "revoked">;
  readonly versions: Pick<VersionMonitor, "versionSet">;
  readonly changes: () => ChangeApplier;
  readonly memberChanged: (change: MemberChange) => void;
  readonly skippedEntries: readonly SkippedEntry[];
};

export class ApplyLoop {
  readonly #replica: Replica;
  readonly #parts: ApplyParts;
  readonly #applier: Applier;
  readonly #timer: ApplyTimer;
  /** True once an entry could not be applied. The process is then exiting, and later entries must not be applied. */
  #halted = false;
  #control: ApplyControl | undefined;
  /** Size of the replies that are not sent yet. */
  #replyBytes = 0;
  readonly #replies: { readonly pending: Pending; readonly result: Applied }[] = [];

  constructor(replica: Replica, parts: ApplyParts) {
    this.#replica = replica;
    this.#parts = parts;
    this.#applier = new Applier(replica.applyContext, (id) => replica.proposals.has(id));
    this.#timer = new ApplyTimer(
      replica.clock,
      replica.timings.applied,
      replica.options.warningApplyMillis,
      (entry, result, millis) => replica.slowLog.slowEntry(entry, result, millis),
    );
  }

  /** See EngineEvents.committed. */
  run(entries: readonly Entry[], until: number, control?: ApplyControl): number {
    this.#control = control;
    const { clock, timings, appliedWaits } = this.#replica;
    const now = clock.now();
    this.#timer.begin(now);
    const replyBytesMax = Math.min(REPLY_BYTES_MAX, this.#replica.memory.limits.replyBytesMax / 4);
    let count = 0;
    while (count < entries.length && (count === 0 || this.#timer.lastReading <= until)) {
      const entry = entries[count++]!;
      if (this.#halted) return entries.length;
      if (entry.type !== EntryType.Normal) this.#applyMemberChange(entry);
      else if (entry.data[0] === V2_TAG) this.#applyEntry(convertV2Entry(entry), now);
      else if (entry.data.length > 0 && !this.#applyEntry(entry, now)) {
        count--;
        break;
      }
      const isAwaited = !this.#halted && appliedWaits.reached(entry.index);
      if (isAwaited || this.#replyBytes > replyBytesMax) {
        this.#flushEvents(clock.now());
        this.#sendReplies(clock.now());
      }
      if (isAwaited) appliedWaits.release();
    }
    const applied = this.#timer.end();
    timings.commit.observe((applied - now) / 1000);
    this.#flushEvents(applied);
    this.#sendReplies(applied);
    return count;
  }

  /** Delivers the batch's events to the watchers, and records the duration if there were any. */
  #flushEvents(started: number): void {
    const { clock, hub, timings } = this.#replica;
    const before = hub.eventsTotal;
    hub.flush();
    const events = hub.eventsTotal - before;
    if (events > 0) timings.watched(events, clock.now() - started);
  }

  /** Returns false, and changes nothing, if the entry compares a value that is cold or being repaired. */
  #applyEntry(entry: Entry, now: number): boolean {
    if (!isPut(entry)) this.#timer.separate();
    const replica = this.#replica;
    const { file, offset } = replica.log.writer.locationOf(entry.index);
    const current: CurrentEntry = {
      term: entry.term,
      index: entry.index,
      data: entry.data,
      file,
      offset,
      now,
    };
    const result = this.#tryEntry(entry, current);
    if (result === undefined || result === "later") return result === undefined;
    const { changed, budget, store } = replica.applyContext;
    if (changed.length > 0) {
      assert(
        result.response?.header?.revision === store.currentRevision,
        "a write reports the revision that it has created",
      );
      replica.hub.notify(changed);
    }
    this.#count(result, entry);
    const { error } = result;
    const success = error === undefined || error === errors.compacted;
    this.#timer.applied(entry, result, success);
    if (!success) replica.slowLog.refused(entry, error, replica.clock.now() - now);
    if (error !== undefined && mayHaveOlderMembers(replica.membership)) this.#warnIfDisputed(entry, error);
    const pending = replica.proposals.take(result.id);
    if (pending === undefined) {
      replica.proposals.takeOverdue(result.id)?.applied(result);
      return true;
    }
    pending.observer?.applied(result);
    this.#replyBytes += budget.bytes;
    this.#replies.push({
      pending,
      result: budget.refused === undefined ? result : oversizedReply(result, budget.refused),
    });
    return true;
  }

  #warnIfDisputed({ index, data }: Entry, error: EtcdError): void {
    const { applyContext, logger } = this.#replica;
    if (!mayBeAppliedByOlder(applyContext, decodeEntryRequest(data), error)) return;
    this.#replica.counters.disputedEntries++;
    logger.warn(
      "rejected a request that etcd 3.5 or 3.6 may have applied; the members' data may differ now",
      {
        index,
        error: error.message,
        advice: "compare the members with `etcdctl endpoint hashkv --cluster`, or run `cairn doctor`",
      },
    );
  }

  #tryMemberChange(entry: Entry): AppliedChange | undefined {
    try {
      return this.#parts.changes().apply(entry, this.#parts.memberChanged);
    } catch (error) {
      if (!(error instanceof InapplicableError)) throw error;
      if (this.#skips(entry, error)) this.#parts.changes().skipped?.();
      return undefined;
    }
  }

  /** Returns undefined if the entry cannot be applied: either it is skipped, or the process is exiting. */
  #tryEntry(entry: Entry, current: CurrentEntry): Applied | "later" | undefined {
    try {
      return this.#applier.apply(current);
    } catch (error) {
      if (error instanceof ColdDataError) return this.#awaitValue(error, entry, current);
      if (!(error instanceof InapplicableError) && !(error instanceof CorruptionError)) throw error;
      const { ownDamage } = this.#replica;
      if (error instanceof CorruptionError && this.#control && ownDamage.statusOf(error) !== "lost") {
        this.#control.awaitRepair();
        return "later";
      }
      this.#skips(entry, error);
      return undefined;
    }
  }

  #awaitValue(cold: ColdDataError, entry: Entry, current: CurrentEntry): Applied | "later" | undefined {
    if (this.#control === undefined)
      return this.#replica.log.values.blocking(() => this.#tryEntry(entry, current));
    this.#control.awaitRead(cold);
    return "later";
  }

  /** Halts unless an operator has allowed this entry to be skipped. */
  #skips(entry: Entry, error: InapplicableError | CorruptionError): boolean {
    this.#halted = !mayBeSkipped(this.#replica, this.#parts.skippedEntries, entry, error);
    if (this.#halted) this.#control?.halt();
    return !this.#halted;
  }

  #applyMemberChange(entry: Entry): void {
    const change = this.#tryMemberChange(entry);
    if (change === undefined) return;
    const { id, error } = change;
    const pending = this.#replica.proposals.take(id);
    if (pending !== undefined)
      this.#replies.push({ pending, result: { id, op: "ConfChange", response: undefined, error } });
  }

  /**
   * Events are flushed first, so that the events of a revision are already queued when a client sees that revision in a
   * reply.
   */
  #sendReplies(now: number): void {
    const replies = this.#replies;
    const { timings, counters } = this.#replica;
    const { requests } = timings;
    for (let i = 0; i < replies.length; i++) {
      const { pending, result } = replies[i]!;
      if (pending.type !== "") requests.observe(pending.type, true, (now - pending.started) / 1000);
      // etcd counts a proposal as failed when its client stops waiting, whatever becomes of the entry.
      if (pending.call?.done === true) counters.proposalsFailed++;
      pending.waiter.applied(result);
    }
    replies.length = 0;
    this.#replyBytes = 0;
  }

  #count(result: Applied, { data }: Entry): void {
    const { counters, applyContext } = this.#replica;
    const { alarms, compaction, leases, versions } = this.#parts;
    switch (result.op) {
      case "Compaction":
        if (result.error === undefined) compaction.begin();
        break;
      case "Alarm":
        alarms.logChanges();
        break;
      case "LeaseGrant":
        this.#countLease(result);
        break;
      case "LeaseRevoke":
        if (result.error === undefined) counters.leasesRevoked++;
        leases.revoked(leaseId(decodeEntryRequest(data).leaseRevoke!.id));
        break;
      case "ClusterVersionSet":
        versions.versionSet();
        break;
    }
    if (result.error !== errors.noSpace && !this.#applier.hasOutgrownQuota) return;
    this.#applier.hasOutgrownQuota = false;
    if (!applyContext.alarms.has(AlarmType.NoSpace)) alarms.refused(0);
  }

  #countLease({ response }: Applied): void {
    if (response === undefined || !("ttl" in response)) return;
    this.#replica.counters.leasesGranted++;
    this.#replica.timings.leaseTtl.observe(response.ttl);
  }
}

/** Builds the result for a request that was applied but whose reply is too large. */
function oversizedReply({ id, op, error }: Applied, refusal: EtcdError): Applied {
  return { id, op, response: undefined, error: error ?? afterApplied(refusal) };
}

/** First byte of a request of the v2 API, in a log that etcd 3.5 started. No current entry starts with it. */
const V2_TAG = 0x08;

function convertV2Entry(entry: Entry): Entry {
  return { ...entry, data: convertV2EntryData(entry.data) };
}

function isPut(entry: Entry): boolean {
  return entry.data[0] === PUT_TAG;
}
