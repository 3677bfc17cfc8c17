// Raises and clears this member's own alarms through the log, so that all members know them. Logs every alarm
// in the cluster that is raised or cleared.

import type { MemberId } from "../../base/brand.ts";
import { errors } from "../../base/errors.ts";
import { humanBytes } from "../../base/go/human-bytes.ts";
import { memoryQuotaBytes } from "../../core/apply/memory-quota.ts";
import { mayLiftCorruptAlarm } from "../../core/apply/older-versions.ts";
import { announcesCompaction, type StoredValues, type Write } from "../../core/apply/put-effect.ts";
import { databaseBytes, exceedsQuota, RESERVE_SHARES } from "../../core/apply/quota.ts";
import { type Alarm, AlarmType, alarmName, STOP_GROWTH_ACTION } from "../../core/cluster/alarms.ts";
import { hexId } from "../../core/cluster/ids.ts";
import type { Fields } from "../../ports/logger.ts";
import { AlarmAction, encodeAlarmRequest } from "../../wire/generated/etcdserverpb.ts";
import { requestTimeoutMillis } from "../options.ts";
import type { Replica } from "../replica.ts";
import { RequestField } from "../requests/request.ts";
import type { GrowthTracker } from "./growth-tracker.ts";
import type { PrefixQuotas } from "./prefix-quotas.ts";

/**
 * A NOSPACE alarm is cleared when the database and the rejected request together need no more than this share of the
 * quota.
 */
export const QUOTA_CLEAR_SHARE = 0.95;
/**
 * The lower limit of the size at which the alarm is cleared, as a share of the quota. Without it, one huge request
 * could keep the alarm raised forever.
 */
const QUOTA_CLEAR_SHARE_MIN = 0.5;
/**
 * This many request timeouts after a start, all proposals of the previous process have been applied or lost.
 */
const FROM_BEFORE_TIMEOUTS = 3;
/**
 * At this share of its memory quota a member stops all writes of the cluster. Members with more memory, and members of
 * etcd, would otherwise keep admitting them.
 */
const MEMORY_STOP_SHARE = 1.15;
/** Between two compactions, kube-apiserver may announce one this often beyond the reserve. That takes 8 kB. */
const ANNOUNCEMENTS_MAX = 100;

/**
 * What the other voters have reported about their memory:
 * - quorum: a quorum of them has ample headroom, so this member's memory is no reason for an alarm
 * - absent: they had, but some have stopped responding while this member is out of memory
 * - none: no quorum has headroom, or there are no other voters
 * - unknown: they have not been asked yet
 */
export type Headroom = "quorum" | "absent" | "none" | "unknown";

type Prefixes = Pick<PrefixQuotas, "admits" | "admitsToReserve" | "poll" | "memoryCharged">;
type Growth = Pick<GrowthTracker, "alarmFields" | "poll" | "report">;

export class AlarmRaiser {
  readonly growth: Growth;
  readonly #replica: Replica;
  readonly #headroom: () => Headroom;
  readonly #prefixes: Prefixes;
  #pending = false;
  #proposedInTerm = 0;
  /** True while no quorum has disk space. What remains is reserved for deletes, compactions and the alarm itself. */
  #isClusterFull = false;
  /** True while a proposed alarm is not applied yet. */
  #raising = false;
  /** True once it has proposed an alarm whose entry it may apply at any later time. */
  #hasAnnounced = false;
  /** True if an operator raised this member's alarm. Only an operator can then disarm it. */
  #byHand = false;
  /** The database size at which the rejected request would fit within the quota. */
  #clearAtBytes = Number.POSITIVE_INFINITY;
  readonly #started: number;
  #announcements = { compactedRevision: 0, count: 0 };
  #whenRaised: (() => void)[] = [];

  #logged: readonly Alarm[];

  constructor(replica: Replica, headroom: () => Headroom, prefixes: Prefixes, growth: Growth) {
    this.growth = growth;
    this.#prefixes = prefixes;
    this.#replica = replica;
    this.#headroom = headroom;
    this.#logged = [...replica.applyContext.alarms.get(AlarmType.None)];
    this.#started = replica.clock.now();
  }

  /** Called when the device becomes full or has space again. */
  spaceChanged(full: boolean): void {
    this.#isClusterFull = full;
    if (full) this.raise(AlarmType.NoSpace);
    else this.clearNoSpace();
  }

  raise(alarm: number): void {
    const own = this.#own(alarm);
    // A full device also blocks the updates that a full quota allows.
    if (this.#pending || this.#isDeferred || (own !== undefined && own.stopsGrowthOnly !== true)) return;
    this.#replica.logger.warn("raising an alarm", { alarm: alarmName(alarm) });
    if (alarm === AlarmType.NoSpace) this.#clearAtBytes = Number.POSITIVE_INFINITY;
    this.#raising = true;
    this.#propose(AlarmAction.ACTIVATE, alarm);
  }

  /**
   * Checks a client request against the quota. The first request that exceeds the quota raises the alarm through the
   * log. After that, there is only a reserve, which the prefixes share. `write` is undefined for a lease, and `seen`
   * is the part of the store that its caller may read.
   */
  admits(cost: number, write?: Write, seen: StoredValues = this.#replica.store): boolean {
    if (cost === 0) return true;
    if (write !== undefined && !this.#isClusterFull && !this.#prefixes.admits(write, cost, seen))
      return false;
    if (this.admitsBelowQuota(cost)) return true;
    if (this.#isClusterFull || this.#replica.applyContext.alarms.stopsWrites) return false;
    return (
      (this.#memoryUsed < 1 + RESERVE_SHARES.memoryBytes &&
        this.#prefixes.admitsToReserve(write, cost, seen)) ||
      (announcesCompaction(write) && this.#admitsAnnouncement())
    );
  }

  /** etcd's rule, which has no reserve. It depends only on the alarms and on the size of the whole database. */
  admitsBelowQuota(cost: number): boolean {
    const { options, applyContext } = this.#replica;
    if (this.#isClusterFull) this.raise(AlarmType.NoSpace);
    else if (exceedsQuota(this.#replica, cost, options.quotaBytes)) this.refused(cost);
    else if (this.#memoryUsed >= 1) this.#memoryExceeded();
    else return !this.#isUnderWay && !applyContext.alarms.stopsGrowth;
    return false;
  }

  /** The tombstones of a large deletion can use up the reserve of memory, and only a compaction frees them. */
  #admitsAnnouncement(): boolean {
    const { compactedRevision } = this.#replica.store;
    if (this.#announcements.compactedRevision !== compactedRevision)
      this.#announcements = { compactedRevision, count: 0 };
    return this.#announcements.count++ < ANNOUNCEMENTS_MAX;
  }

  /** Call it once per heartbeat. */
  poll(): void {
    const {
      applyContext: { alarms },
      conditions,
    } = this.#replica;
    if (!conditions.has("starting")) this.#prefixes.poll(this.#isUnderWay || alarms.stopsGrowth);
    if (!conditions.has("starting")) this.growth.poll(this.#isUnderWay || alarms.has(AlarmType.NoSpace));
    this.checkMemory();
    if (alarms.has(AlarmType.NoSpace)) this.clearNoSpace();
  }

  /**
   * Calls back once any proposed quota alarm is committed, so that a client whose write was rejected can see the alarm,
   * as in etcd.
   */
  whenRaised(callback: () => void): void {
    if (this.#isUnderWay && !this.#isClusterFull) this.#whenRaised.push(callback);
    else callback();
  }

  /**
   * Called when a request of this cost exceeds the quota. `cost` is 0 if the request was applied anyway, because
   * another member had admitted it.
   */
  refused(cost: number): void {
    if (this.#pending || this.#isRaised(AlarmType.NoSpace)) return;
    const { logger, options } = this.#replica;
    const { quotaBytes } = options;
    logger.warn("message exceeded backend quota; raising alarm", {
      "quota-size-bytes": quotaBytes,
      "quota-size": humanBytes(quotaBytes),
      ...this.growth.alarmFields(),
      error: errors.noSpace.message,
    });
    // The alarm stays until space is freed, because the same request would otherwise be rejected again.
    const fitsAt = Math.max(QUOTA_CLEAR_SHARE * quotaBytes - cost, QUOTA_CLEAR_SHARE_MIN * quotaBytes);
    this.#clearAtBytes = Math.min(fitsAt, databaseBytes(this.#replica) - 1);
    this.#raising = true;
    this.#propose(STOP_GROWTH_ACTION, AlarmType.NoSpace);
  }

  /** Call periodically, because the writes that other members admit also take this member's memory. */
  checkMemory(): void {
    const { conditions, store, engine } = this.#replica;
    const used = this.#memoryUsed;
    if (
      used < 1 ||
      conditions.has("starting") ||
      engine.leader === 0n ||
      engine.raft?.applyState === "awaitingMemory"
    )
      return;
    this.#memoryExceeded();
    // A member that is out of memory protects itself, by not applying.
    if (conditions.has("outOfMemory")) return;
    const isFreeing = store.compactionPending && !store.compactionHeld;
    if (used >= MEMORY_STOP_SHARE && !isFreeing) this.raise(AlarmType.NoSpace);
  }

  /** The used share of the memory quota, by which the alarm is raised and cleared. */
  get memoryCharged(): number {
    return this.#prefixes.memoryCharged;
  }

  /** The used share of the memory quota, or 0 if it is reached but is no reason for an alarm. */
  get #memoryUsed(): number {
    const used = this.memoryCharged;
    if (used < 1) return used;
    const headroom = this.#headroom();
    return headroom === "none" || headroom === "absent" ? used : 0;
  }

  /** Raises or clears the alarm of a member that has stopped applying, and so does not know which alarms there are. */
  announce(isRaised: boolean): void {
    if (this.#byHand || this.#isDeferred) return;
    const forMemory = isRaised ? STOP_GROWTH_ACTION : AlarmAction.DEACTIVATE;
    const action = this.#isClusterFull ? AlarmAction.ACTIVATE : forMemory;
    const body = encodeAlarmRequest({ action, memberId: this.#replica.localId, alarm: AlarmType.NoSpace });
    this.#replica.proposer.proposeUnconfirmed(RequestField.Alarm, body);
    // If it applies this entry later, it must not take the alarm for an operator's.
    if (action !== AlarmAction.DEACTIVATE) this.#hasAnnounced = true;
  }

  #memoryExceeded(): void {
    if (this.#pending || this.#isRaised(AlarmType.NoSpace)) return;
    const { logger, options, store, lessor } = this.#replica;
    const { limitBytes } = options.memory!;
    logger.warn("keys, revisions and leases exceeded the memory quota; raising alarm", {
      "memory-limit": humanBytes(limitBytes),
      "memory-quota": humanBytes(memoryQuotaBytes(limitBytes)),
      keys: store.keysAlive,
      revisions: store.rows,
      leases: lessor.size,
      ...this.growth.alarmFields(),
      advice: "delete keys or revoke leases, and compact; or raise this member's memory limit",
    });
    this.#clearAtBytes = Number.POSITIVE_INFINITY;
    this.#raising = true;
    this.#propose(STOP_GROWTH_ACTION, AlarmType.NoSpace);
  }

  /** Raises CORRUPT for a member whose data differs; `memberId` is 0 if that member is unknown. */
  raiseCorrupt(memberId: MemberId): void {
    const body = encodeAlarmRequest({ action: AlarmAction.ACTIVATE, memberId, alarm: AlarmType.Corrupt });
    this.#replica.proposer.propose(RequestField.Alarm, body, { applied() {}, failed() {} });
  }

  /** When there is enough space again, clears the alarm that this member raised, or a removed member's quota alarm. */
  clearNoSpace(): void {
    if (this.#pending || this.#byHand || this.#isClusterFull || this.#isDeferred) return;
    const { options, logger, engine } = this.#replica;
    const own = this.#own(AlarmType.NoSpace);
    const alarm = own ?? this.#ofRemovedMember();
    if (alarm === undefined || engine.raft?.applyState === "awaitingMemory") return;
    const clearAtBytes = own === undefined ? Number.POSITIVE_INFINITY : this.#clearAtBytes;
    if (databaseBytes(this.#replica) > Math.min(QUOTA_CLEAR_SHARE * options.quotaBytes, clearAtBytes)) return;
    if (this.memoryCharged > QUOTA_CLEAR_SHARE && this.#headroom() !== "quorum") return;
    logger.info(
      `space is available again; disarming the NOSPACE alarm of ${own ? "this" : "a removed"} member`,
    );
    this.#propose(AlarmAction.DEACTIVATE, AlarmType.NoSpace, alarm.memberId);
  }

  /** An alarm that stops all writes is left out, because an operator may have raised it. */
  #ofRemovedMember(): Alarm | undefined {
    const { applyContext, membership } = this.#replica;
    return applyContext.alarms
      .get(AlarmType.NoSpace)
      .find(({ memberId, stopsGrowthOnly }) => stopsGrowthOnly === true && membership.isRemoved(memberId));
  }

  /** Call after an Alarm request was applied. */
  logChanges(): void {
    const { logger, applyContext } = this.#replica;
    const before = this.#logged;
    const now = [...applyContext.alarms.get(AlarmType.None)];
    this.#logged = now;
    this.#attribute(before.some((each) => each.alarm === AlarmType.NoSpace && this.#isOurs(each)));
    for (const each of now) if (!before.includes(each)) logger.warn("alarm raised", fieldsOf(each));
    for (const each of before) if (!now.includes(each)) logger.info("alarm disarmed", fieldsOf(each));
  }

  /**
   * Decides whether an operator raised the alarm. An alarm that appears soon after a start probably comes from the
   * previous process instead.
   */
  #attribute(was: boolean): void {
    const is = this.#isRaised(AlarmType.NoSpace);
    if (!is) this.#byHand = false;
    if (!is || was) return;
    const { clock, options, conditions } = this.#replica;
    const isFromBefore =
      conditions.has("starting") ||
      clock.now() - this.#started < FROM_BEFORE_TIMEOUTS * requestTimeoutMillis(options);
    this.#byHand = !this.#raising && !this.#hasAnnounced && !isFromBefore;
    this.#raising = false;
  }

  /** A proposal of an earlier term may have been lost with its leader, and must not affect clients until it times out. */
  get #isUnderWay(): boolean {
    return this.#pending && this.#proposedInTerm === this.#replica.engine.term;
  }

  /** Waiting costs nothing, because CORRUPT rejects all writes, and the next write or periodic check tries again. */
  get #isDeferred(): boolean {
    return mayLiftCorruptAlarm(this.#replica.membership, this.#replica.applyContext.alarms);
  }

  #isRaised(alarm: number): boolean {
    return this.#own(alarm) !== undefined;
  }

  #own(alarm: number): Alarm | undefined {
    return this.#replica.applyContext.alarms.get(alarm).find((each) => this.#isOurs(each));
  }

  #isOurs({ memberId }: Alarm): boolean {
    return memberId === this.#replica.localId;
  }

  #propose(action: number, alarm: number, memberId = this.#replica.localId): void {
    if (this.#pending) return;
    this.#pending = true;
    this.#proposedInTerm = this.#replica.engine.term;
    const done = (): void => {
      this.#pending = false;
      for (const callback of this.#whenRaised.splice(0)) callback();
    };
    const body = encodeAlarmRequest({ action, memberId, alarm });
    this.#replica.proposer.propose(RequestField.Alarm, body, { applied: done, failed: done });
  }
}

function fieldsOf({ memberId, alarm }: Alarm): Fields {
  return { alarm: alarmName(alarm), from: hexId(memberId) };
}
