// Runs calls one at a time on one connection, and finds a suitable server whenever it is disconnected. It must never
// retry a call: only the caller knows how to resolve a write whose outcome is unknown.
import { existsSync } from "node:fs";
import type { Client } from "pg";
import { JournalError } from "../../ports/journal.ts";
import { nameResolver, STALE_AFTER_MILLIS } from "../dns/resolver.ts";
import { type Address, Connection } from "./connection.ts";
import { SOCKET_DIRECTORIES } from "./credentials.ts";
import { failureOf } from "./failure.ts";
import type { Host, Target } from "./url.ts";

/** How long a statement, or the queue of calls, may make no progress. */
export const DEADLINE_MILLIS = 5000;
/** Connection timeout per address, unless connect_timeout is set. */
const CONNECT_SECONDS = 3;
/** Whether each attempt uses TLS, by sslmode. */
const ATTEMPTS: Readonly<Record<string, readonly boolean[]>> = {
  disable: [false],
  allow: [false, true],
  prefer: [true, false],
};

export type SessionOptions = {
  readonly pg: typeof Client;
  readonly target: Target;
  /** Rejects with a JournalError if the server is not suitable. */
  admit(connection: Connection, millis: number): Promise<void>;
  /** If set, this is a secondary session: it first tries the server that `main` uses, and disconnects when idle. */
  readonly side?: { readonly main: Session; readonly idleMillis: number };
};

/** Indexes of a host and of one of its addresses. */
type ServerIndexes = { readonly host: number; readonly address: number };

export class Session {
  readonly #options: SessionOptions;
  readonly #connectMillis: number;
  #connection: Connection | undefined;
  /** The host and address indexes of the last suitable server. */
  #lastServer: ServerIndexes | undefined;
  #queue: Promise<unknown> = Promise.resolve();
  #idleTimer: NodeJS.Timeout | undefined;
  #succeededAt = 0;
  #isStale = false;
  #isClosed = false;

  constructor(options: SessionOptions) {
    this.#options = options;
    const seconds = Number(options.target.parameters["connect_timeout"]);
    this.#connectMillis = 1000 * (seconds > 0 ? seconds : CONNECT_SECONDS);
  }

  run<T>(call: (connection: Connection) => Promise<T>): Promise<T> {
    const deadline = performance.now() + DEADLINE_MILLIS;
    const result = this.#queue.then(() => this.#run(call, deadline));
    this.#queue = result.catch(() => undefined);
    return result;
  }

  reconnect(): void {
    this.#isStale = true;
  }

  async close(): Promise<void> {
    this.#isClosed = true;
    clearTimeout(this.#idleTimer);
    await this.#connection?.close();
  }

  async #run<T>(call: (connection: Connection) => Promise<T>, deadline: number): Promise<T> {
    this.#requireOpen();
    if (performance.now() > Math.max(deadline, this.#succeededAt + DEADLINE_MILLIS))
      throw new JournalError("timeout", "timed out waiting for an earlier database request to complete");
    clearTimeout(this.#idleTimer);
    if (this.#isStale || this.#connection?.isOpen !== true) await this.#connect();
    const connection = this.#connection!;
    try {
      const result = await call(connection);
      this.#succeededAt = performance.now();
      const { side } = this.#options;
      if (side !== undefined)
        this.#idleTimer = setTimeout(() => void connection.close(), side.idleMillis).unref();
      return result;
    } catch (error) {
      void connection.close();
      throw error instanceof JournalError ? error : failureOf(error, connection.server);
    }
  }

  async #connect(): Promise<void> {
    this.#isStale = false;
    await this.#connection?.close();
    const { target, side } = this.#options;
    const last = (side === undefined ? undefined : side.main.#lastServer) ?? this.#lastServer;
    const step = side === undefined ? 1 : 0;
    const failures: JournalError[] = [];
    for (const [hostAt, host] of rotated(target.hosts, last === undefined ? 0 : last.host + step)) {
      const addresses = await addressesOf(host, this.#connectMillis).catch((error: unknown) => {
        failures.push(failureOf(error, host.name));
        return [];
      });
      for (const [at, address] of rotated(addresses, last?.host === hostAt ? last.address + step : 0)) {
        if (!(await this.#try(host, address, failures))) continue;
        this.#lastServer = { host: hostAt, address: at };
        return;
      }
    }
    const refusal = failures.find(({ reason }) => reason !== "unreachable" && reason !== "timeout");
    const messages = new Set(failures.map(({ message }) => message));
    throw new JournalError(refusal?.reason ?? "unreachable", [...messages].join("; "));
  }

  async #try(host: Host, address: Address, failures: JournalError[]): Promise<boolean> {
    const { pg, target, admit } = this.#options;
    const name = host.name.includes(":") ? `[${host.name}]` : host.name;
    const attempts = "path" in address ? [false] : (ATTEMPTS[target.parameters["sslmode"]!] ?? [true]);
    const refusals: JournalError[] = [];
    for (const usesTls of attempts) {
      this.#requireOpen();
      const connection = new Connection(address, "path" in address ? address.path : `${name}:${host.port}`);
      this.#connection = connection;
      try {
        await connection.login(pg, { target, host, usesTls }, this.#connectMillis);
        await admit(connection, this.#connectMillis);
        return true;
      } catch (error) {
        await connection.close();
        const failure = error instanceof JournalError ? error : failureOf(error, connection.server);
        if (failure.reason !== "denied") {
          failures.push(failure);
          return false;
        }
        if (attempts.length === 1 || !failure.message.includes("not support SSL")) refusals.push(failure);
      }
    }
    failures.push(...refusals);
    return false;
  }

  #requireOpen(): void {
    if (this.#isClosed) throw new JournalError("unreachable", "the connection to the database was closed");
  }
}

function rotated<T>(items: readonly T[], first: number): [number, T][] {
  return items.map((_, n) => [(first + n) % items.length, items[(first + n) % items.length]!]);
}

/** The host name is resolved on every attempt, because a failover may change its address. */
async function addressesOf({ name, address, port }: Host, millis: number): Promise<Address[]> {
  if (address !== "") return [{ host: address, port }];
  if (name === "" || name.startsWith("/"))
    return [{ path: `${name || SOCKET_DIRECTORIES.find((path) => existsSync(path))}/.s.PGSQL.${port}` }];
  return new Promise((resolve, reject) => {
    const timer = setTimeout(() => reject(new Error("the DNS lookup timed out")), millis);
    const staleAfterMillis = Math.min(STALE_AFTER_MILLIS, 0.9 * millis);
    void nameResolver
      .addresses(name, { staleAfterMillis, ref: false })
      .then((found) => resolve(found.map((host) => ({ host, port }))), reject)
      .finally(() => clearTimeout(timer));
  });
}
