// One connection of a process to the simulated database. Statements run one at a time. A request in transit is
// independent of its sender, so it may arrive after the call has failed or the process has died. A response is held
// while the process is paused.
import type { Clock } from "../../ports/clock.ts";
import { JournalError, type JournalFailure } from "../../ports/journal.ts";
import type { DatabaseServer, SimDatabase } from "./database.ts";
import type { Tables } from "./tables.ts";

export type Link = {
  readonly database: SimDatabase;
  readonly replica: string;
  readonly trueClock: Clock;
  readonly processClock: Clock;
  readonly timeoutMillis: number;
};

/** Returns the new tables and the response. */
type Statement<T> = (server: DatabaseServer) => readonly [Tables, T];
type Outcome<T> = { readonly value: T } | JournalFailure;

export class Connection {
  readonly #link: Link;
  #host: number;
  #server: DatabaseServer | undefined;
  #last: Promise<unknown> = Promise.resolve();
  #abort: (() => void) | undefined;
  #closed = false;

  constructor(link: Link) {
    this.#link = link;
    this.#host = link.database.random.below(link.database.hosts.length);
  }

  run<T>(statement: Statement<T>): Promise<T> {
    const call = (): Promise<T> => this.#call(statement);
    const result = this.#last.then(call, call);
    this.#last = result;
    return result;
  }

  disconnect(): void {
    this.#server = undefined;
  }

  close(): void {
    this.#closed = true;
    this.#abort?.();
  }

  async #call<T>(statement: Statement<T>): Promise<T> {
    const { processClock, timeoutMillis } = this.#link;
    if (this.#closed) throw new JournalError("unreachable", "the journal is closed");
    const outcome = await new Promise<Outcome<T>>((resolve) => {
      const timer = processClock.after(timeoutMillis, () => resolve("timeout"));
      this.#abort = () => resolve("unreachable");
      this.#send(this.#connect(), statement, (respond) =>
        processClock.after(this.#delay(), () => {
          timer.cancel();
          resolve(respond);
        }),
      );
    });
    if (typeof outcome !== "string") return outcome.value;
    this.disconnect();
    throw new JournalError(outcome, `the simulated database failed: ${outcome}`);
  }

  #connect(): DatabaseServer {
    const { hosts, conditions } = this.#link.database;
    if (this.#server !== undefined && !this.#happens(conditions.otherHostOneIn)) return this.#server;
    for (let tried = 0; tried < hosts.length; tried++) {
      this.#host = (this.#host + 1) % hosts.length;
      if (hosts[this.#host]!.state !== "down") break;
    }
    this.#server = hosts[this.#host]!;
    return this.#server;
  }

  #send<T>(server: DatabaseServer, statement: Statement<T>, respond: (outcome: Outcome<T>) => void): void {
    const { database, replica, trueClock, timeoutMillis } = this.#link;
    const { conditions, random } = database;
    if (database.cutOff.has(replica)) return;
    const isLate = this.#happens(conditions.lateRequestOneIn);
    if (!isLate && !this.#happens(conditions.lostResponseOneIn)) {
      trueClock.after(this.#delay(), () => this.#execute(server, statement, respond));
      return;
    }
    const delay = isLate ? random.below(random.pick([20, 200, 3 * timeoutMillis])) : this.#delay();
    // If the connection is not reset, the caller waits until its deadline.
    const reset = random.once(8) ? undefined : (): void => respond("unreachable");
    if (isLate) reset?.();
    trueClock.after(delay, () => {
      const before = server.tables;
      this.#execute(server, statement, () => {});
      if (server.tables !== before) database.count(isLate ? "writes landed late" : "writes unanswered");
      if (!isLate) reset?.();
    });
  }

  #execute<T>(server: DatabaseServer, statement: Statement<T>, respond: (outcome: Outcome<T>) => void): void {
    const { database } = this.#link;
    if (server.state === "silent") return;
    if (server.state === "down" || server.state === "not durable") {
      respond(server.state === "down" ? "unreachable" : "durability");
      return;
    }
    if (server !== database.primary) database.count("calls to a former primary");
    const [tables, value] = statement(server);
    // A statement that changes nothing does not wait for the standby.
    if (tables === server.tables) respond({ value });
    else if (server.state === "full") respond("full");
    else if (this.#happens(database.conditions.warningOneIn)) {
      server.commit(tables);
      database.count("warnings");
      respond("unconfirmed");
    } else server.commit(tables, () => respond({ value }));
  }

  #happens(oneIn: number): boolean {
    return oneIn > 0 && this.#link.database.random.once(oneIn);
  }

  #delay(): number {
    const { random, conditions } = this.#link.database;
    return (random.between(10, 100) * conditions.delayMillisMax) / 100;
  }
}
