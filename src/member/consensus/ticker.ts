// Raft's clock: one tick per heartbeat interval. A pause of the process counts as one tick, because the messages of
// that time are still in the sockets. A leader cannot know whether it still leads after a pause, so it waits until a
// quorum has confirmed that. Applying an entry with very many keys is not a pause: all members apply that entry at the
// same time, and extend their timeouts.
import type { Clock } from "../../ports/clock.ts";
import type { Logger } from "../../ports/logger.ts";
import type { Metronome, PeriodicTimer } from "../../ports/metronome.ts";

/** The rest of the election timeout allows for clocks that run at different speeds. */
const ACTIVE_SHARE = 0.8;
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
  /** True when no other member could lead. */
  readonly isSoleVoter: () => boolean;
  /** `ticks` is how far raft's clock must advance. */
  readonly onTick: (ticks: number) => void;
  /** See Responses. */
  readonly confirmedAt: () => number;
  /** Called when a leader that has other voters finds that it was paused for `millis`. */
  readonly onPaused: (millis: number) => void;
  /** Called when the leader's heartbeats were further apart than allowed. */
  readonly onHeartbeatLate: () => void;
  /** See RawNode. */
  readonly extendElectionTimeout: (ticks: number) => void;
};

export type Ticks = Pick<Ticker, keyof Ticker>;

export class Ticker {
  readonly #options: TickerOptions;
  readonly #electionMillis: number;
  #timer: PeriodicTimer | undefined;
  /** When this member last sent heartbeats as the leader; undefined if it is not the leader. */
  #heartbeatAt: number | undefined;
  /** Time spent on applying entries since the last tick. */
  #applyingMillis = 0;
  /** The extension is repeated at the next ticks, because messages from before the long apply would end it. */
  #extension = { ticks: 0, repeats: 0 };
  /** After a pause, a quorum must respond to a heartbeat of this time or later; undefined if there is no doubt. */
  #doubtSince: number | undefined;
  /** When the leader's last pause ended. */
  #resumedAt = Number.NEGATIVE_INFINITY;
  /** The total time for which ticks were held up, up to the tick that was due at #countedDue. */
  #pausedMillis = 0;
  #countedDue = 0;

  constructor(options: TickerOptions) {
    this.#options = options;
    this.#electionMillis = options.electionTicks * options.heartbeatMillis;
  }

  start(metronome: Metronome): void {
    this.#timer = metronome.every(this.#options.heartbeatMillis, () => this.#tick());
  }

  stop(): void {
    this.#timer?.cancel();
  }

  /**
   * True if a quorum has responded to a heartbeat of the last election timeout. An active leader may renew leases without
   * contacting other members: a later leader is elected after that heartbeat, and adds an election timeout to every lease.
   */
  get isActive(): boolean {
    const { clock, confirmedAt } = this.#options;
    return clock.now() - confirmedAt() < ACTIVE_SHARE * this.#electionMillis;
  }

  /** True on a leader from a pause until a quorum has responded to a later heartbeat. Sockets are read before the tick. */
  get isInDoubt(): boolean {
    return (this.#isUnconfirmed || this.#late > this.#electionMillis / 2) && this.#leadsOthers;
  }

  get #isUnconfirmed(): boolean {
    return this.#doubtSince !== undefined && this.#options.confirmedAt() < this.#doubtSince;
  }

  roleChanged(): void {
    this.#doubtSince = undefined;
  }

  /** A clock that stands still while the process is paused or blocked, so that this time is not blamed on the disk. */
  get runningMillis(): number {
    return this.#options.clock.now() - this.#pausedMillis - this.#newPauseMillis;
  }

  /** Call after each applied batch, with the time that the batch blocked the event loop. */
  applied(millis: number): void {
    this.#applyingMillis += millis;
    const { heartbeatMillis, extendElectionTimeout } = this.#options;
    if (millis <= heartbeatMillis) return;
    const ticks = Math.ceil((APPLY_TIME_RATIO_MAX * millis) / heartbeatMillis);
    extendElectionTimeout(ticks);
    this.#extension = { ticks, repeats: 2 };
  }

  get #due(): number {
    return this.#timer?.due ?? 0;
  }

  /** By how much the next tick is overdue. */
  get #late(): number {
    const { clock } = this.#options;
    if (clock.jumps === true || this.#due === this.#countedDue) return 0;
    return clock.now() - this.#due;
  }

  get #newPauseMillis(): number {
    return Math.max(0, this.#late - this.#options.heartbeatMillis);
  }

  get #leadsOthers(): boolean {
    return this.#options.isLeader() && !this.#options.isSoleVoter();
  }

  #tick(): void {
    const { clock, electionTicks, onTick } = this.#options;
    if (clock.jumps === true) this.#heartbeatAt = undefined;
    const late = this.#late;
    this.#pausedMillis += this.#newPauseMillis;
    this.#countedDue = this.#due;
    this.#checkHeartbeat();
    if (this.#extension.repeats > 0) {
      this.#extension.repeats--;
      if (!this.#options.isLeader()) this.#options.extendElectionTimeout(this.#extension.ticks);
    }
    const isPaused = late - this.#applyingMillis > this.#electionMillis / 2;
    this.#applyingMillis = 0;
    if (!this.#isUnconfirmed) this.#doubtSince = undefined;
    // A leader that pauses again and again without hearing from a quorum must still reach its quorum check.
    const ticks = isPaused && this.#isUnconfirmed ? Math.ceil(electionTicks / 2) : 1;
    if (late > this.#electionMillis / 2 && this.#leadsOthers) {
      const now = Math.floor(clock.now());
      // A leader that runs in bursts may get its responses only in the next one, and would never propose anything.
      const isBurst = now - late - this.#resumedAt < this.#electionMillis / 2;
      this.#doubtSince = isBurst ? (this.#doubtSince ?? this.#resumedAt) : now;
      this.#resumedAt = now;
    }
    if (isPaused && this.#leadsOthers) this.#options.onPaused(late);
    onTick(ticks);
  }

  /** A late heartbeat is logged once, whereas etcd logs it for each follower. */
  #checkHeartbeat(): void {
    const { clock, logger, heartbeatMillis, onHeartbeatLate } = this.#options;
    const now = clock.now();
    const exceeded = now - (this.#heartbeatAt ?? now) - HEARTBEATS_APART_MAX * heartbeatMillis;
    this.#heartbeatAt = this.#leadsOthers ? now : undefined;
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
}
