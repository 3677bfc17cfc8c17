// Raft's clock: one tick per heartbeat interval. A leader steps down if its process or disk was stalled for an election
// timeout, because the other members may not notice the stall (decision 018). Applying an entry with very many keys is
// not a stall: all members apply that entry at the same time, and extend their timeouts (decision 046).
import type { Clock } from "../../ports/clock.ts";
import type { Logger } from "../../ports/logger.ts";
import type { Metronome, PeriodicTimer } from "../../ports/metronome.ts";

/** A tick that is later than this many heartbeats counts as a stall. */
const TICKS_LATE_MAX = 2;
/**
 * Heartbeats count as late when they are more than this many intervals apart, as in etcd (server/etcdserver/raft.go).
 */
const HEARTBEATS_APART_MAX = 2;
/**
 * After a long uninterrupted apply, a member assumes that the others may need up to this many times as long for the
 * same entries: their hosts may be slower, and only some members encode events for watchers.
 */
const APPLY_TIME_RATIO_MAX = 3;

export type TickerOptions = {
  readonly clock: Clock;
  readonly logger: Logger;
  readonly heartbeatMillis: number;
  readonly electionTicks: number;
  readonly isLeader: () => boolean;
  /** True when no other member could lead: a stalled leader then keeps its leadership. */
  readonly isSoleVoter: () => boolean;
  /** When the fsync in progress started; undefined if there is none. */
  readonly flushingSince: () => number | undefined;
  /** `canWork` is false while the disk is stalled: raft then sends no heartbeats and does not campaign. */
  readonly onTick: (canWork: boolean) => void;
  /** Requests a leadership transfer to another member. */
  readonly transferLeadership: () => void;
  readonly stepDown: () => void;
  /** Called when the leader's heartbeats were further apart than allowed. */
  readonly onHeartbeatLate: () => void;
  /** See RawNode. */
  readonly extendElectionTimeout: (ticks: number) => void;
};

export class Ticker {
  readonly #options: TickerOptions;
  readonly #electionMillis: number;
  #timer: PeriodicTimer | undefined;
  #inTime = false;
  /** When this member last sent heartbeats as the leader; undefined if it is not the leader. */
  #heartbeatAt: number | undefined;
  /** Time spent on applying entries since the last tick. */
  #applyingMillis = 0;
  /** Until this time, a leader does not step down for lack of a quorum. */
  #extendedUntil = 0;
  /** The extension is repeated at the next ticks, because messages from before the long apply would end it. */
  #extension = { ticks: 0, repeats: 0 };
  /** True once this leader has asked another member to take over because its disk is stalled. */
  #transferRequested = false;

  constructor(options: TickerOptions) {
    this.#options = options;
    this.#electionMillis = options.electionTicks * options.heartbeatMillis;
  }

  start(metronome: Metronome): void {
    const { heartbeatMillis } = this.#options;
    this.#timer = metronome.every(heartbeatMillis, () => this.#tick());
  }

  stop(): void {
    this.#timer?.cancel();
  }

  /**
   * True while ticks are on time (etcd's isActive). An active leader may serve lease requests without contacting other
   * members: if it loses its quorum, it steps down within the grace period that a new leader adds to every lease.
   */
  get isActive(): boolean {
    const { clock, heartbeatMillis } = this.#options;
    const now = clock.now();
    return this.#inTime && now >= this.#extendedUntil && now <= this.#due + TICKS_LATE_MAX * heartbeatMillis;
  }

  /** Call after each applied batch, with the time that the batch blocked the event loop. */
  applied(millis: number): void {
    this.#applyingMillis += millis;
    const { clock, heartbeatMillis, extendElectionTimeout } = this.#options;
    if (millis <= heartbeatMillis) return;
    const ticks = Math.ceil((APPLY_TIME_RATIO_MAX * millis) / heartbeatMillis);
    this.#extendedUntil = Math.max(this.#extendedUntil, clock.now() + (ticks + 1) * heartbeatMillis);
    extendElectionTimeout(ticks);
    this.#extension = { ticks, repeats: 2 };
  }

  get #due(): number {
    return this.#timer?.due ?? 0;
  }

  #tick(): void {
    const { clock } = this.#options;
    if (clock.jumps === true) this.#heartbeatAt = undefined;
    const late = clock.jumps === true ? 0 : clock.now() - this.#due;
    this.#checkHeartbeat();
    if (this.#extension.repeats > 0) {
      this.#extension.repeats--;
      if (!this.#options.isLeader()) this.#options.extendElectionTimeout(this.#extension.ticks);
    }
    const applying = this.#applyingMillis;
    this.#applyingMillis = 0;
    const stalled = late - applying;
    // After a stall this long the others have elected another leader. Proposals must wait for that leader.
    if (stalled > this.#electionMillis) this.#stepDown(`no tick for ${Math.round(stalled)} ms`);
    const canWork = !this.#isDiskStalled(applying);
    this.#inTime = late <= TICKS_LATE_MAX * this.#options.heartbeatMillis && canWork;
    this.#options.onTick(canWork);
  }

  /** A late heartbeat is reported once, whereas etcd reports it for each follower. */
  #checkHeartbeat(): void {
    const { clock, logger, heartbeatMillis, isLeader, isSoleVoter, onHeartbeatLate } = this.#options;
    const now = clock.now();
    const exceeded = now - (this.#heartbeatAt ?? now) - HEARTBEATS_APART_MAX * heartbeatMillis;
    this.#heartbeatAt = isLeader() && !isSoleVoter() ? now : undefined;
    if (exceeded <= 0) return;
    onHeartbeatLate();
    logger.warn(
      "leader failed to send out heartbeat on time; took too long, leader is overloaded likely from slow disk",
      {
        "heartbeat-interval": `${heartbeatMillis}ms`,
        "expected-duration": `${HEARTBEATS_APART_MAX * heartbeatMillis}ms`,
        "exceeded-duration": `${Math.round(exceeded)}ms`,
      },
    );
  }

  /**
   * Checks whether an fsync has taken longer than an election timeout. Such a member does not campaign. A leader
   * transfers leadership to a connected, up-to-date member, and steps down if that fails for another election timeout.
   * `applying` is the time spent applying entries, during which a completed fsync could not be noticed.
   */
  #isDiskStalled(applying: number): boolean {
    const { clock, isLeader, isSoleVoter, flushingSince, transferLeadership } = this.#options;
    const since = isSoleVoter() ? undefined : flushingSince();
    const stalled = since === undefined ? 0 : clock.now() - since - applying;
    if (stalled <= this.#electionMillis) {
      this.#transferRequested = false;
      return false;
    }
    if (!isLeader()) return true;
    if (stalled > 2 * this.#electionMillis) this.#stepDown(`an fsync has taken ${Math.round(stalled)} ms`);
    else if (!this.#transferRequested) {
      this.#transferRequested = true;
      transferLeadership();
    }
    return !isLeader();
  }

  #stepDown(why: string): void {
    const { logger, isLeader, isSoleVoter, stepDown } = this.#options;
    if (!isLeader() || isSoleVoter()) return;
    logger.warn("stepping down: the leader was stalled for an election timeout", {
      reason: why,
      "election-timeout": `${this.#electionMillis}ms`,
    });
    stepDown();
  }
}
