// Connections to all endpoints of a client. Distributes calls in turn among the ready connections, and waits
// if none is ready.

import { canceled, deadlineExceeded, type RpcError } from "../errors.ts";
import { Connection, type ConnectionSettings } from "./connection.ts";
import { parseEndpoint } from "./endpoint.ts";

type Waiter = { ready(connection: Connection): void; gone(): void };

export class Channel {
  readonly #settings: ConnectionSettings;
  #connections: Connection[] = [];
  readonly #waiters = new Set<Waiter>();
  #next = 0;
  #closed = false;

  constructor(endpoints: readonly string[], settings: ConnectionSettings) {
    this.#settings = settings;
    this.setEndpoints(endpoints);
  }

  get endpoints(): string[] {
    return this.#connections.map((connection) => connection.endpoint.text);
  }

  /** Keeps the connections to endpoints that are also in the new list. */
  setEndpoints(endpoints: readonly string[]): void {
    const before = this.#connections;
    this.#connections = endpoints.map((text) => {
      const kept = before.find((connection) => connection.endpoint.text === text);
      return kept ?? new Connection(parseEndpoint(text), this.#settings, () => this.#changed());
    });
    for (const connection of before) if (!this.#connections.includes(connection)) connection.close();
    if (this.#waiters.size > 0) this.#wake();
  }

  #wake(): void {
    for (const connection of this.#connections) connection.wake();
  }

  #changed(): void {
    if (this.#closed) return;
    for (const waiter of [...this.#waiters]) {
      const connection = this.#pick();
      if (connection === undefined) break;
      this.#waiters.delete(waiter);
      waiter.ready(connection);
    }
    if (this.#waiters.size > 0) this.#wake();
  }

  #pick(): Connection | undefined {
    const count = this.#connections.length;
    for (let i = 0; i < count; i++) {
      const connection = this.#connections[this.#next++ % count]!;
      if (connection.ready) return connection;
    }
    return undefined;
  }

  /** Returns the reason why no connection is ready, in the words of grpc-go's balancer. */
  #lastError(): string {
    const failed = this.#connections.find((connection) => connection.lastError !== "");
    if (failed === undefined)
      return "received context error while waiting for new LB policy update: context deadline exceeded";
    return `latest balancer error: ${failed.lastError}`;
  }

  /**
   * Returns a ready connection, and waits for one until `deadline` (milliseconds as of Date.now). Also
   * connects the other endpoints, so that later calls are distributed.
   */
  ready(deadline: number, signal: AbortSignal | undefined): Promise<Connection> {
    if (this.#closed || signal?.aborted === true) return Promise.reject(canceled());
    this.#wake();
    const connection = this.#pick();
    if (connection !== undefined) return Promise.resolve(connection);
    return new Promise((resolve, reject) => {
      let timer: NodeJS.Timeout | undefined;
      const settle = (): void => {
        clearTimeout(timer);
        signal?.removeEventListener("abort", abort);
        this.#waiters.delete(waiter);
      };
      const refuse = (error: RpcError): void => {
        settle();
        reject(error);
      };
      const abort = (): void => refuse(canceled());
      const waiter: Waiter = {
        ready: (found) => {
          settle();
          resolve(found);
        },
        gone: abort,
      };
      // Set a timer even without a deadline: it keeps the process alive while it waits.
      const left = Number.isFinite(deadline) ? Math.max(0, deadline - Date.now()) : 2 ** 31 - 1;
      timer = setTimeout(() => refuse(deadlineExceeded(this.#lastError())), left);
      signal?.addEventListener("abort", abort);
      this.#waiters.add(waiter);
    });
  }

  close(): void {
    this.#closed = true;
    for (const connection of this.#connections) connection.close();
    for (const waiter of [...this.#waiters]) waiter.gone();
  }
}
