// Checks the rule that the serving thread does not wait for a disk, apart from the exceptions in ARCHITECTURE.md.
import { RaftEngine } from "../member/consensus/raft-engine.ts";
import type { Member } from "../member/member.ts";
import { BLOCKED_MILLIS_MAX } from "../storage/log/files/read-pace.ts";

/** Twice the share of the time that a member allows itself. */
const BLOCKED_SHARE_MAX = 0.1;

export class ThreadWaits {
  /** The first violation. */
  problem: string | undefined;
  /** The synchronous reads of a serving member that have missed the page cache. */
  slowReads = 0;
  #member: Member | undefined;
  #blockedMillis = 0;
  #slowestMillis = 0;
  #lastRead = 0;

  /** `member` is undefined while the process starts or stops. */
  wrote(member: Member | undefined, kind: string): void {
    const engine = member?.replica.engine;
    if (engine instanceof RaftEngine && engine.confState.voters.length > 1)
      this.problem ??= `a member of a cluster has waited for a ${kind}`;
  }

  read(member: Member | undefined, now: number, millis: number): void {
    if (member === undefined) return;
    this.slowReads++;
    if (member.replica.log.values.mayBlock) return;
    const repaid =
      member === this.#member ? BLOCKED_SHARE_MAX * (now - this.#lastRead) : Number.POSITIVE_INFINITY;
    this.#blockedMillis = Math.max(0, this.#blockedMillis - repaid) + millis;
    this.#slowestMillis = Math.max(this.#slowestMillis, millis);
    [this.#member, this.#lastRead] = [member, now];
    if (this.#blockedMillis > 2 * BLOCKED_MILLIS_MAX + this.#slowestMillis)
      this.problem ??= `a member has waited for reads for ${this.#blockedMillis.toFixed(0)} ms`;
  }
}
