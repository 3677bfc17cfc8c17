// Asks the other replicas for their newest row with entries. A promoted standby may lack acknowledged rows, and a leader
// that appended to it would fork the history. So a replica asks as long as it has no leader, and appends only when the
// others have responded or cannot be reached. The chain checks each response against the database.
// A replica that misses rows waits only on another replica's word that they will return, never because the database grows.
import type { MemberId } from "../../base/brand.ts";
import type { Clock } from "../../ports/clock.ts";

/** Durations, in election timeouts. */
const Elections = {
  Ask: 0.2,
  /** A response counts for this long after its question was sent. */
  Valid: 1,
  /** A replica that has not responded for this long cannot be reached. */
  Silent: 1.5,
  /** Missing rows are given up after this long without a sign of their repair, or with other rows being appended. */
  Missing: 5,
} as const;
const NEVER = Number.NEGATIVE_INFINITY;

export type SurveyOptions = {
  readonly clock: Pick<Clock, "now">;
  readonly electionMillis: number;
  readonly others: () => readonly MemberId[];
  /** Sends a question. Its response must repeat `askedAt`, a whole number. */
  readonly ask: (to: MemberId, askedAt: number) => void;
};

export class Survey {
  readonly #options: SurveyOptions;
  /** By replica: since when it has been asked without interruption. */
  #since = new Map<MemberId, number>();
  #askedAt = NEVER;
  #heldAt = NEVER;
  /** By replica: when the newest question was sent that got a response, or that could not be delivered. */
  readonly #settledAt = new Map<MemberId, number>();
  /** While rows are missing: the database's last row, and the last sign that they may return. */
  #missing: { last: number; hopeAt: number } | undefined;
  /** The highest row that no repair has announced, and since when such rows have taken the numbers of missing ones. */
  #unannounced: { last: number; since: number | undefined } | undefined;

  constructor(options: SurveyOptions) {
    this.#options = options;
  }

  /** True if the last read lacked acknowledged rows that this replica could not append again. */
  get missesRows(): boolean {
    return this.#missing !== undefined;
  }

  get isWaitingForRows(): boolean {
    return this.missesRows || this.isHeld;
  }

  /** True while a replica that cannot be verified says that it has rows which the database lacks. */
  get isHeld(): boolean {
    return !this.#hasPassed(Elections.Valid, this.#heldAt);
  }

  /** Asks again if that is due. Call it regularly while the responses may be needed. */
  ask(): void {
    const { clock, others, ask } = this.#options;
    if (!this.#hasPassed(Elections.Ask, this.#askedAt)) return;
    if (this.#hasPassed(Elections.Valid, this.#askedAt)) {
      this.#since.clear();
      this.#settledAt.clear();
    }
    this.#askedAt = clock.now();
    this.#since = new Map(others().map((id) => [id, this.#since.get(id) ?? this.#askedAt]));
    for (const id of others()) ask(id, Math.floor(this.#askedAt));
  }

  /** Asks if that is due, and returns true if no response is worth waiting for. */
  isComplete(): boolean {
    this.ask();
    if (this.isHeld) return false;
    const isSettled = (id: MemberId): boolean =>
      !this.#hasPassed(Elections.Valid, this.#settledAt.get(id) ?? NEVER) ||
      this.#hasPassed(Elections.Silent, this.#since.get(id) ?? Number.POSITIVE_INFINITY);
    return this.#options.others().every(isSettled);
  }

  /** `canRestore` is true if that replica has the row that follows the database's last one. */
  responded(id: MemberId, askedAt: number, canRestore: boolean): void {
    if (askedAt > this.#askedAt || !this.#options.others().includes(id)) return;
    this.#settledAt.set(id, Math.max(askedAt, this.#settledAt.get(id) ?? NEVER));
    if (canRestore && this.#missing !== undefined) this.#missing.hopeAt = this.#options.clock.now();
  }

  /**
   * That replica may belong to a copy of the database, or may have lost its mark in the same failover as its rows. So it
   * can make this replica wait, but can never raise the alarm.
   */
  hold(id: MemberId): void {
    if (!this.#options.others().includes(id)) return;
    this.#heldAt = this.#options.clock.now();
    if (this.#missing !== undefined) this.#missing.hopeAt = this.#heldAt;
  }

  unreachable(id: MemberId): void {
    this.responded(id, this.#askedAt, false);
  }

  /**
   * Called after each read that lacks acknowledged rows after row `last`. `isAnnounced` is true if a repair has announced
   * that row. Returns false if the rows will not return.
   */
  expectsRowsAfter(last: number, isAnnounced: boolean): boolean {
    const now = this.#options.clock.now();
    this.#missing ??= { last, hopeAt: now };
    if (isAnnounced && last !== this.#missing.last) this.#missing.hopeAt = now;
    this.#missing.last = last;
    if (isAnnounced || this.#unannounced === undefined) this.#unannounced = { last, since: undefined };
    else if (last > this.#unannounced.last) {
      const since = this.#unannounced.since ?? now;
      this.#unannounced = { last, since };
      // A leader is appending to a fork. Rows that another replica still offers can no longer follow.
      if (this.#hasPassed(Elections.Missing, since)) return false;
    }
    return !this.#hasPassed(Elections.Missing, this.#missing.hopeAt);
  }

  /** Called after any other read. One that has failed or ended early excuses a repair's silence, but not a fork's rows. */
  stopWaiting(hasAllRows: boolean): void {
    this.#missing = undefined;
    if (hasAllRows) this.#unannounced = undefined;
  }

  #hasPassed(elections: number, since: number): boolean {
    const { clock, electionMillis } = this.#options;
    return clock.now() - since >= elections * electionMillis;
  }
}
