// Detects that this member's disk, or the commits of its cluster, have stalled. Reads can succeed in both cases
// (decision 381), whereas on etcd they fail, so a health check must also wait for the log. A pause of the process is
// never a stall.
import { requestTimeoutMillis } from "../options.ts";
import type { Replica } from "../replica.ts";
import { LIST_ALARMS, RequestField } from "../requests/request.ts";
import { stalledMillis } from "./problems.ts";

/** A write can wait for two fsyncs, so with longer ones it no longer fits into etcdctl's timeout of five seconds. */
const STALLED_MILLIS = 2500;
/** Further checks fail at once. */
const WAITING_MAX = 10_000;

export type Stall = "diskStalled" | "commitStalled";
type Waiter = {
  readonly stall: Stall;
  readonly index: number;
  readonly deadline: number;
  readonly done: (hasPassed: boolean) => void;
};

export class Stalls {
  readonly #replica: Replica;
  readonly #limitMillis: number;
  readonly #waiting = new Set<Waiter>();
  #lastFlushMillis = 0;
  #committed = 0;
  #uncommittedMillis = 0;
  #testAt = 0;

  constructor(replica: Replica) {
    this.#replica = replica;
    this.#limitMillis = Math.max(STALLED_MILLIS, replica.options.electionMillis);
  }

  /**
   * Calls `done` with true when the entries that this member has now are flushed, or committed, and with false if that
   * does not happen in time. So a check fails from the first moment of a stall, and passes on a slow disk.
   */
  ruleOut(stall: Stall, done: Waiter["done"]): void {
    const { log, clock, options } = this.#replica;
    const waiter = {
      stall,
      index: log.raft.lastIndex(),
      deadline: clock.now() + requestTimeoutMillis(options),
      done,
    };
    const verdict = this.#judge(waiter);
    if (verdict === undefined && this.#waiting.size < WAITING_MAX) this.#waiting.add(waiter);
    else done(verdict ?? false);
  }

  flushed(millis: number): void {
    this.#lastFlushMillis = millis;
    // Raft learns of the flush later in this turn.
    if (this.#waiting.size > 0) this.#replica.clock.endOfTurn(() => this.poll());
  }

  /** Call when entries were applied, and when the member has stopped. */
  poll(): void {
    if (this.#waiting.size === 0) return;
    for (const waiter of this.#waiting) {
      const verdict = this.#judge(waiter);
      if (verdict !== undefined && this.#waiting.delete(waiter)) waiter.done(verdict);
    }
  }

  /** Call once per heartbeat interval. */
  tick(): void {
    const { engine, conditions, slowLog } = this.#replica;
    const running = stalledMillis(this.#replica);
    slowLog.stalled(running);
    if (engine.flushingSince === undefined) this.#lastFlushMillis = 0;
    // The condition does not end between two fsyncs that both take too long.
    const millis = Math.max(running, conditions.has("diskStalled") ? this.#lastFlushMillis : 0);
    conditions.set(
      "diskStalled",
      millis >= this.#limitMillis &&
        `a disk write of this member has been stalled for ${Math.floor(millis / 1000)}s`,
    );
    if (engine.raft !== undefined) this.#checkCommits(running);
    this.poll();
  }

  #checkCommits(stalledMillis: number): void {
    const { engine, conditions, log, options, clock } = this.#replica;
    const isPending = log.raft.lastIndex() > engine.committedIndex;
    // A follower that stores nothing does not learn of commits either.
    const isInformed =
      engine.isLeader ||
      (engine.leader !== 0n && engine.flushingSince === undefined && conditions.refusal === undefined);
    const isWaiting = isPending && isInformed && engine.committedIndex === this.#committed;
    this.#uncommittedMillis = isWaiting ? this.#uncommittedMillis + options.heartbeatMillis : 0;
    this.#committed = engine.committedIndex;
    conditions.set("commitStalled", this.#uncommittedMillis >= 2 * this.#limitMillis);
    // This member still responds to heartbeats, so an idle cluster would not notice that it has lost its quorum.
    const isUseless = stalledMillis >= 2 * this.#limitMillis || conditions.has("filesLost");
    if (!isUseless || engine.leader === 0n || clock.now() < this.#testAt || (isPending && engine.isLeader))
      return;
    this.#testAt = clock.now() + this.#limitMillis;
    this.#replica.proposeUnconfirmed(RequestField.Alarm, LIST_ALARMS);
  }

  /** Undefined while the check must wait. */
  #judge({ stall, index, deadline }: Waiter): boolean | undefined {
    const { engine, conditions, log, clock, stopped } = this.#replica;
    if (stopped || conditions.has(stall)) return false;
    // Another check reports these, and can be excluded.
    if (engine.leader === 0n || conditions.active.some(({ check }) => check !== undefined)) return true;
    const replication = engine.raft?.replication;
    if (replication === undefined) return true;
    const reached = stall === "diskStalled" ? replication.flushedIndex : engine.committedIndex;
    if (reached >= Math.min(index, log.raft.lastIndex())) return true;
    return clock.now() < deadline ? undefined : false;
  }
}
