// Detects a leader on another database primary after this replica has restarted (docs/design/journal.md). That leader
// cannot find the new process's mark and treats this replica as a copy, but still sends it rows. So only this replica
// can detect the split. It stops itself, and never the leader, because it may really be running on a copy.
import type { Clock } from "../../ports/clock.ts";
import { type Chain, DivergenceError } from "./chain.ts";
import { positionOf } from "./local-log.ts";
import type { Row } from "./row.ts";
import { TAKEOVER_ELECTIONS } from "./takeover.ts";

/**
 * One missing row may be an empty one that a failover has lost, or this replica may have read a former primary. So the
 * alarm needs new rows for this many election timeouts, which is enough to try the next host.
 */
const ALARM_ELECTIONS = 5;

export const TWO_PRIMARIES: string =
  "another replica commits rows that this database lacks: there are two primaries, or this replica runs on a copy " +
  "of the database with a peer URL of the original";

export class SplitBrainDetector {
  readonly #clock: Pick<Clock, "now">;
  readonly #electionMillis: number;
  readonly #chain: Chain;
  #unchecked: { readonly row: Row; readonly heardAt: number } | undefined;
  /** The first row that the database lacked, when that was found, and when it last lacked one. */
  #missed: { readonly seq: number; readonly since: number; lastAt: number } | undefined;

  constructor(clock: Pick<Clock, "now">, electionMillis: number, chain: Chain) {
    this.#clock = clock;
    this.#electionMillis = electionMillis;
    this.#chain = chain;
  }

  get needsCheck(): boolean {
    return this.#unchecked !== undefined;
  }

  /** While this is true, the replica must not append. */
  get isSuspected(): boolean {
    return this.#missed !== undefined;
  }

  /** Takes an acknowledged row of a leader that this database knows, and that has not admitted this process. */
  heard(row: Row): void {
    if (row.entries.length > 0 || !this.#unchecked?.row.entries.length)
      this.#unchecked = { row, heardAt: this.#clock.now() };
  }

  /** Looks for that row in the database. Rejects with a JournalError or a DivergenceError. */
  async check(): Promise<void> {
    if (this.#unchecked === undefined) return;
    const { row, heardAt } = this.#unchecked;
    this.#unchecked = undefined;
    const page = await this.#chain.pageWithout(positionOf(row));
    if (page === undefined) {
      this.#missed = undefined;
      return;
    }
    if (row.entries.length > 0) this.#chain.reported(row.writer, positionOf(row));
    const now = this.#clock.now();
    this.#missed ??= { seq: row.seq, since: now, lastAt: now };
    this.#missed.lastAt = now;
    if (row.seq > this.#missed.seq && heardAt - this.#missed.since >= ALARM_ELECTIONS * this.#electionMillis)
      throw new DivergenceError(TWO_PRIMARIES, page, true, row);
  }

  /** Forgets a rival that has fallen silent. Call it only after a read that found no loss and no alarm. */
  expire(): void {
    if (this.#missed === undefined || this.needsCheck) return;
    if (this.#clock.now() - this.#missed.lastAt >= TAKEOVER_ELECTIONS * this.#electionMillis)
      this.#missed = undefined;
  }
}
