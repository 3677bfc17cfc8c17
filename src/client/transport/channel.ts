// Connections to all endpoints of a client. Distributes calls round-robin over the ready connections, and waits if none
// is ready.

import { Code } from "../../base/errors.ts";
import { type ClientClock, systemClock } from "../clock.ts";
import { canceled, clientClosed, deadlineExceeded, RpcError } from "../errors.ts";
import { AbortListeners } from "./abort-listeners.ts";
import { Connection, type ConnectionSettings } from "./connection.ts";
import { parseEndpoint } from "./endpoint.ts";
import type { Session } from "./http2/session.ts";
import { LearntEndpoints } from "./learnt-endpoints.ts";
import { unreachable } from "./plain-errors.ts";

type Waiter = {
  /** The required connection, if the call names an endpoint. */
  readonly only: Connection | undefined;
  settle(result: Connection | RpcError): void;
};

/** Maximum number of idle connections to unlisted endpoints. It exceeds the size of any cluster. */
const UNLISTED_MAX = 32;

export class Channel {
  readonly #settings: ConnectionSettings;
  readonly #clock: ClientClock;
  #given: Connection[] = [];
  readonly #learnt: LearntEndpoints;
  readonly #unlisted = new Map<string, Connection>();
  /** Every connection that may still have a socket. */
  readonly #open = new Set<Connection>();
  readonly #waiters = new Set<Waiter>();
  readonly #aborts = new AbortListeners();
  #next = 0;
  #closed = false;

  constructor(endpoints: readonly string[], settings: ConnectionSettings) {
    this.#settings = settings;
    this.#clock = settings.clock ?? systemClock;
    this.#learnt = new LearntEndpoints({
      clock: this.#clock,
      given: () => this.#given,
      connect: (text) => this.#connect(text),
      drop: (connection) => this.#drop(connection),
      changed: () => this.#changed(),
    });
    this.setEndpoints(endpoints);
  }

  /** The configured endpoints, followed by the discovered ones that are verified to belong to the cluster. */
  get endpoints(): string[] {
    return this.#listed.map((connection) => connection.endpoint.text);
  }

  get #listed(): Connection[] {
    return [...this.#given, ...this.#learnt.proven];
  }

  /** Keeps the connections to endpoints that are also in the new list. Discards the discovered endpoints. */
  setEndpoints(endpoints: readonly string[]): void {
    if (this.#closed) return;
    const before = this.#given;
    this.#given = endpoints.map((text) => this.#find(text) ?? this.#connect(text));
    this.#learnt.forget();
    for (const connection of before) if (!this.#given.includes(connection)) this.#drop(connection);
    this.#changed();
  }

  /**
   * Replaces the discovered endpoints with the URLs that members advertise. The configured endpoints stay. Resolves
   * when each URL has been tried, or after two seconds; never rejects.
   */
  learnEndpoints(urls: readonly string[]): Promise<void> {
    return this.#closed ? Promise.resolve() : this.#learnt.learn(urls);
  }

  #find(text: string): Connection | undefined {
    return this.#given.find((connection) => connection.endpoint.text === text);
  }

  #connect(text: string): Connection {
    const connection = new Connection(parseEndpoint(text), this.#settings, () => this.#changed());
    this.#open.add(connection);
    return connection;
  }

  #drop(connection: Connection): void {
    void connection.close().then(() => this.#open.delete(connection));
  }

  #named(text: string): Connection {
    const known = this.#find(text) ?? this.#unlisted.get(text);
    if (known !== undefined) return known;
    for (const [name, old] of this.#unlisted) {
      if (this.#unlisted.size < UNLISTED_MAX) break;
      if (old.hasCalls || [...this.#waiters].some(({ only }) => only === old)) continue;
      this.#unlisted.delete(name);
      this.#drop(old);
    }
    const connection = this.#connect(text);
    this.#unlisted.set(text, connection);
    return connection;
  }

  #changed(): void {
    if (this.#closed) return;
    this.#learnt.check();
    for (const waiter of [...this.#waiters]) {
      const connection = this.pick(waiter.only?.endpoint.text);
      if (connection === undefined) this.#hurry(waiter);
      else waiter.settle(connection);
    }
  }

  #hurry({ only }: Waiter): void {
    for (const connection of only === undefined ? this.#listed : [only]) connection.hurry();
  }

  /**
   * Returns a ready connection, preferring members that have not failed recently. Also starts connecting to the other
   * endpoints, so that later calls are distributed.
   */
  pick(endpoint?: string): Connection | undefined {
    if (this.#closed) return undefined;
    if (endpoint !== undefined) {
      const named = this.#named(endpoint);
      named.wake();
      return named.ready ? named : undefined;
    }
    const given = this.#given;
    const learnt = this.#learnt.connections;
    for (const connection of given) connection.wake();
    for (const connection of learnt) connection.wake();
    const count = given.length + learnt.length;
    let avoided: Connection | undefined;
    for (let i = 0; i < count; i++) {
      const at = this.#next % count;
      this.#next = at + 1;
      const connection = at < given.length ? given[at]! : learnt[at - given.length]!;
      if (!connection.ready || (at >= given.length && !this.#learnt.trusts(connection))) continue;
      if (connection.avoidedUntil === 0 || connection.avoidedUntil <= this.#clock.now()) return connection;
      if (avoided === undefined || connection.avoidedUntil < avoided.avoidedUntil) avoided = connection;
    }
    return avoided;
  }

  /** True if there is more than one endpoint or address. */
  get hasAlternatives(): boolean {
    return (
      this.#given.length + this.#learnt.connections.length > 1 || this.#given[0]?.hasOtherAddresses === true
    );
  }

  /** Returns the ready connection with the earliest `avoidedUntil`, skipping those whose session is in `used`. */
  pickOther(used: readonly (Session | undefined)[]): Connection | undefined {
    const trusted = this.#learnt.connections.filter((each) => each.ready && this.#learnt.trusts(each));
    return [...this.#given, ...trusted]
      .filter(({ session }) => session !== undefined && !used.includes(session))
      .sort((a, b) => a.avoidedUntil - b.avoidedUntil)[0];
  }

  /** Explains why no connection is ready, with our own message or that of grpc-go's balancer. */
  #notReady({ only }: Waiter, code: number, waitedMillis: number): RpcError {
    const connections = only === undefined ? this.#listed : [only];
    if (this.#settings.plainErrors === true) return unreachable(code, connections, waitedMillis);
    const failure = connections.find((connection) => connection.failure !== undefined)?.failure;
    const text =
      failure === undefined
        ? "received context error while waiting for new LB policy update: context deadline exceeded"
        : `latest balancer error: ${failure.goText}`;
    const error = code === Code.Unavailable ? new RpcError(code, text) : deadlineExceeded(text);
    error.systemCode = failure?.systemCode;
    // A deadline's message hides the reason, such as a certificate that was refused.
    error.attempts = connections.flatMap((one) =>
      one.failure ? { endpoint: one.endpoint.text, error: one.failure.goText } : [],
    );
    return error;
  }

  /** The error of calls that fail because the channel is closed. */
  closedError(): RpcError {
    return this.#settings.plainErrors === true ? clientClosed() : canceled();
  }

  /**
   * Returns a ready connection. Waits until `deadline`, an absolute time on the client's clock, or until the connect
   * timeout.
   */
  ready(deadline: number, signal: AbortSignal | undefined, endpoint?: string): Promise<Connection> {
    if (this.#closed) return Promise.reject(this.closedError());
    if (signal?.aborted === true) return Promise.reject(canceled());
    const connection = this.pick(endpoint);
    if (connection !== undefined) return Promise.resolve(connection);
    return new Promise((resolve, reject) => {
      const abort = { cancel: (): void => waiter.settle(canceled()) };
      const waiter: Waiter = {
        only: endpoint === undefined ? undefined : this.#named(endpoint),
        settle: (result) => {
          timer.cancel();
          this.#aborts.delete(abort, signal);
          this.#waiters.delete(waiter);
          if (result instanceof RpcError) reject(result);
          else resolve(result);
        },
      };
      const left = Math.max(0, deadline - this.#clock.now());
      const millis = Math.min(left, this.#settings.connectTimeoutMillis || Number.POSITIVE_INFINITY);
      const code = millis < left ? Code.Unavailable : Code.DeadlineExceeded;
      // Set a timer even without a deadline: it keeps the process alive during the wait.
      const timer = this.#clock.after(millis, () => waiter.settle(this.#notReady(waiter, code, millis)));
      this.#aborts.add(abort, signal);
      this.#waiters.add(waiter);
      this.#hurry(waiter);
    });
  }

  /** Fails all calls immediately. Resolves when the sockets are closed. */
  async close(): Promise<void> {
    this.#closed = true;
    const reason = this.#settings.plainErrors === true ? clientClosed : undefined;
    const closing = [...this.#open].map((connection) => connection.close(reason));
    this.#learnt.forget();
    for (const waiter of [...this.#waiters]) waiter.settle(this.closedError());
    await Promise.all(closing);
  }
}
