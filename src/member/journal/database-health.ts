// Tracks whether the database is available to this replica, from the results of the engine's normal calls. Also raises
// the alarm that stops the cluster when the database contradicts this replica's state.
import { type Journal, JournalError } from "../../ports/journal.ts";
import { advice, CannotContinueError } from "../membership/advice.ts";
import type { Replica } from "../replica.ts";
import type { DivergenceError } from "./chain.ts";

const STOPPED = "the journal contradicts acknowledged writes; this cluster is stopped";
const WAY_OUT = [
  "keep every replica's data directory: it may be the newest copy",
  "check that --journal-url points to the current primary, and correct it if it does not",
  "run cairn journal status to find the most up-to-date replica",
  "stop that replica and run cairn journal recover --data-dir DIR; if no directory is left, follow cairn journal status",
];
/** A persistent failure is logged this often. */
const LOG_INTERVAL_MILLIS = 10_000;

type Host = Pick<Replica, "clock" | "engine" | "logger" | "options" | "stopped" | "store">;
export type HealthEvents = {
  failed(): void;
  /** Reports, piece by piece, the time that a call takes beyond an election timeout. */
  overdue(millis: number): void;
};

export class DatabaseHealth {
  /** Why the cluster is stopped; undefined while it runs. */
  alarm: string | undefined;
  readonly #replica: Host;
  readonly #events: HealthEvents;
  /** Read and append failures are tracked separately, because a database without its standby still serves reads. */
  readonly #failures = new Map<"read" | "append", string>();
  #failingSince: number | undefined;
  /** From when on the running call is overdue, and up to when that has been reported. */
  #call: { readonly dueAt: number; reportedUntil: number } | undefined;
  #loggedAt: number | undefined;
  #loggedRestored = { rows: 0, entries: 0 };

  constructor(replica: Host, events: HealthEvents) {
    this.#replica = replica;
    this.#events = events;
  }

  get problem(): string | undefined {
    const failure = this.#failures.get("read") ?? this.#failures.get("append");
    return failure ?? (this.#isOverdue ? "the database does not respond" : undefined);
  }

  /** For how long calls have been failing. */
  get outageMillis(): number {
    return this.#failingSince === undefined ? 0 : this.#replica.clock.now() - this.#failingSince;
  }

  get canRead(): boolean {
    return !this.#failures.has("read") && !this.#isOverdue;
  }

  /** Monitors a database call; only one may run at a time. The promise never resolves after the replica has stopped. */
  async watch<T>(kind: "read" | "append", call: Promise<T>): Promise<T> {
    const dueAt = this.#replica.clock.now() + this.#replica.options.electionMillis;
    this.#call = { dueAt, reportedUntil: dueAt };
    try {
      const result = await call;
      if (this.#replica.stopped) throw new JournalError("unreachable", "the replica has stopped");
      this.tick();
      return result;
    } catch (error) {
      if (error instanceof JournalError && kind === "append") this.failed(kind, error);
      throw error;
    } finally {
      this.#call = undefined;
    }
  }

  tick(): void {
    const call = this.#call;
    const now = this.#replica.clock.now();
    if (call === undefined || now <= call.reportedUntil) return;
    this.#events.overdue(now - call.reportedUntil);
    call.reportedUntil = now;
  }

  failed(kind: "read" | "append", error: Error): void {
    const { clock, logger, stopped } = this.#replica;
    if (stopped) return;
    this.#failures.set(kind, error.message);
    this.#failingSince ??= clock.now();
    this.#events.failed();
    if (this.#loggedAt !== undefined && clock.now() - this.#loggedAt < LOG_INTERVAL_MILLIS) return;
    this.#loggedAt = clock.now();
    logger.warn("the journal is unavailable; retrying", { error: error.message });
  }

  /**
   * Records a success. "append" means that a row of any leader was acknowledged; "read" that the database matches this
   * replica.
   */
  worked(kind: "read" | "append"): void {
    if (kind === "read") this.alarm = undefined;
    if (!this.#failures.delete(kind) || this.#failures.size > 0) return;
    this.#loggedAt = undefined;
    this.#failingSince = undefined;
    this.#replica.logger.info("the journal is available again");
  }

  /** Logs what has been appended again since the last call. The arguments are totals. */
  repaired({ rows, entries }: { readonly rows: number; readonly entries: number }): void {
    const logged = this.#loggedRestored;
    if (rows === logged.rows) return;
    this.#loggedRestored = { rows, entries };
    this.#replica.logger.warn("the database had lost acknowledged rows; appended them again", {
      rows: rows - logged.rows,
      entries: entries - logged.entries,
    });
  }

  /**
   * Handles a database that contradicts this replica's state. The cluster stops only once the alarm is committed to the
   * database. This rules out a former primary, which is also missing rows but cannot commit without its standby. The
   * next read tries another host. Rejects with a JournalError, or with a CannotContinueError if this replica has no
   * data to serve.
   */
  async diverged(
    { message, page, isOwnFinding, missed }: DivergenceError,
    journal: Journal,
    serves: boolean,
  ): Promise<void> {
    const { options, engine, store, logger } = this.#replica;
    const isRaised = this.alarm === message && page?.alarms.some(({ replica }) => replica === options.name);
    if (page !== undefined && !isRaised) {
      const position = { index: engine.appliedIndex, revision: store.currentRevision };
      const alarm = { replica: options.name, ...position, problem: isOwnFinding ? message : "" };
      if (!(await journal.raiseAlarm(alarm, page.identity.generation, missed)))
        throw new JournalError(
          "unreachable",
          "a read returned stale rows; a former primary may still be serving",
        );
    }
    journal.reconnect();
    if (!serves) throw new CannotContinueError(STOPPED, advice(message, WAY_OUT));
    if (this.alarm === undefined) logger.error(STOPPED, advice(message, WAY_OUT));
    this.alarm = message;
  }

  get #isOverdue(): boolean {
    return this.#call !== undefined && this.#replica.clock.now() > this.#call.dueAt;
  }
}
