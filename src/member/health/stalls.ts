// Detects that this member's disk, or the commits of its cluster, have stalled. Reads can succeed in both cases,
// whereas on etcd they fail, so a health check must also wait for the log. A pause of the process is never a stall.
// stall-policy.ts has the rules.
import { requestTimeoutMillis } from "../options.ts";
import type { Replica } from "../replica.ts";
import type { Perform } from "./actions.ts";
import { stalledMillis } from "./problems.ts";
import { decideCommits, diskStall, FIRST_COMMIT_STATE, judgeCheck, type Verdict } from "./stall-policy.ts";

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
  readonly #perform: Perform;
  readonly #waiting = new Set<Waiter>();
  #lastFlushMillis = 0;
  #commits = FIRST_COMMIT_STATE;

  constructor(replica: Replica, perform: Perform) {
    this.#replica = replica;
    this.#perform = perform;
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
    if (verdict === "waiting" && this.#waiting.size < WAITING_MAX) this.#waiting.add(waiter);
    else done(verdict === "passed");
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
      if (verdict !== "waiting" && this.#waiting.delete(waiter)) waiter.done(verdict === "passed");
    }
  }

  /** Call once per heartbeat interval. */
  tick(): void {
    const { engine, conditions, slowLog, options } = this.#replica;
    const running = stalledMillis(this.#replica);
    slowLog.stalled(running);
    if (engine.flushingSince === undefined) this.#lastFlushMillis = 0;
    const stall = diskStall({
      stalledMillis: running,
      previousMillis: this.#lastFlushMillis,
      wasStalled: conditions.has("diskStalled"),
      electionMillis: options.electionMillis,
    });
    conditions.set("diskStalled", stall);
    if (engine.raft !== undefined) this.#checkCommits(running);
    this.poll();
  }

  #checkCommits(stalledMillis: number): void {
    const { engine, conditions, log, options, clock } = this.#replica;
    const { state, actions } = decideCommits(this.#commits, {
      now: clock.now(),
      electionMillis: options.electionMillis,
      heartbeatMillis: options.heartbeatMillis,
      stalledMillis,
      lastIndex: log.raft.lastIndex(),
      committed: engine.committedIndex,
      isLeader: engine.isLeader,
      hasLeader: engine.leader !== 0n,
      isFlushing: engine.flushingSince !== undefined,
      refusesRequests: conditions.refusal !== undefined,
      hasLostFiles: conditions.has("filesLost"),
    });
    this.#commits = state;
    this.#perform(actions);
  }

  #judge({ stall, index, deadline }: Waiter): Verdict {
    const { engine, conditions, log, clock, stopped } = this.#replica;
    const { raft } = engine;
    return judgeCheck({
      hasFailed: stopped || conditions.has(stall),
      hasOtherProblem: engine.leader === 0n || conditions.active.some(({ check }) => check !== undefined),
      reached: raft && (stall === "diskStalled" ? raft.replication.flushedIndex : engine.committedIndex),
      awaited: Math.min(index, log.raft.lastIndex()),
      isOverdue: clock.now() >= deadline,
    });
  }
}
