// One connection to one PostgreSQL server, using `pg`. It handles login, cancellation, and one exchange (round trip) at
// a time, which times out when it stalls. It keeps no session state on the server, because a pooler may route each
// exchange to a different backend.
import { connect, Socket } from "node:net";
import type { Client, Connection as Protocol } from "pg";
import { JournalError } from "../../ports/journal.ts";
import { SocketProgress, watchStall } from "../net/stall.ts";
import { passwordFor, tlsOptions } from "./credentials.ts";
import { failureOf } from "./failure.ts";
import { LoginCheck } from "./login-check.ts";
import type { Host, Target } from "./url.ts";

const CANCEL_REQUEST_CODE = 80877102;
/** Timeout of a Terminate message or a cancel request. */
const CLOSE_MILLIS = 1000;
/** Below the idle limits of common firewalls and load balancers. */
const KEEPALIVE_SECONDS = 30;
/** A proxy such as PgBouncer hides the progress of an upload. It is then assumed to move at 1 Mbit/s. */
const HIDDEN_BYTES_PER_MILLI = 125;
/** The signature, flags and empty extension that precede the first row of a binary COPY. */
const COPY_HEADER = "PGCOPY\n\xff\r\n\0\0\0\0\0\0\0\0\0";

export type Value = string | number | bigint | boolean | Uint8Array | undefined;
export type Statement = { readonly text: string; readonly values?: readonly Value[] };
/** In PostgreSQL's text format. A binary COPY returns the bytes of each column as a latin1 string. */
export type Columns = readonly (string | null)[];
export type QueryResult = { readonly rows: Columns[]; warning: string | undefined };
export type Address = { readonly path: string } | { readonly host: string; readonly port: number };

export class Connection {
  /** The server's name in messages. */
  readonly server: string;
  readonly #address: Address;
  readonly #socket = new Socket();
  #client: Client | undefined;
  #isLoggedIn = false;
  /** The rows received so far in the running exchange; undefined once the server has finished it. */
  #result: QueryResult | undefined;
  #fail: ((error: unknown) => void) | undefined;
  #closed: Promise<void> | undefined;

  constructor(address: Address, server: string) {
    this.#address = address;
    this.server = server;
  }

  get isOpen(): boolean {
    return this.#closed === undefined;
  }

  async login(
    pg: typeof Client,
    how: { target: Target; host: Host; usesTls: boolean },
    millis: number,
  ): Promise<void> {
    await this.#within(
      millis,
      (resolve, reject) => void this.#login(pg, how.target, how.host, how.usesTls).then(resolve, reject),
    );
    this.#isLoggedIn = true;
  }

  /**
   * Runs the statements in one round trip and returns all their rows. A string is sent as a script, and byte
   * parameters in binary format. Fails after `millis` without progress. Any failure closes the connection.
   */
  exchange(statements: string | readonly Statement[], millis: number): Promise<QueryResult> {
    return this.#within(millis, (resolve, reject) => {
      const result: QueryResult = { rows: [], warning: undefined };
      this.#result = result;
      this.#client!.query({
        submit: (protocol: Protocol) => send(protocol, statements),
        handleRowDescription: ignore,
        handleCommandComplete: ignore,
        handleEmptyQuery: ignore,
        handleDataRow: ({ fields }: { fields: Columns }) => result.rows.push(fields),
        handleCopyData: ({ chunk }: { chunk: Buffer }) => {
          try {
            result.rows.push(...copiedRows(chunk));
          } catch (error) {
            reject(error);
          }
        },
        handleError: (error: Error) => {
          // Only an error sent by the server means that the statement has finished. After a socket error, the backend
          // may still be waiting.
          if ("severity" in error) this.#result = undefined;
          reject(error);
        },
        handleReadyForQuery: () => {
          this.#result = undefined;
          resolve(result);
        },
      });
    });
  }

  close(): Promise<void> {
    this.#closed ??= this.#close();
    this.#fail?.(new Error("the connection was closed"));
    return this.#closed;
  }

  async #login(pg: typeof Client, target: Target, host: Host, usesTls: boolean): Promise<void> {
    const { parameters } = target;
    const ssl = usesTls && (await tlsOptions(target));
    if (!this.isOpen) return;
    const socket = this.#socket;
    // `pg` needs the host name to verify the certificate, but must connect to the address that was already resolved.
    const dial = socket.connect.bind(socket);
    socket.connect = () => dial(this.#address);
    const isServerKnown = "path" in this.#address || (ssl !== false && ssl.rejectUnauthorized === true);
    const check = new LoginCheck(target, usesTls, isServerKnown);
    const options = {
      stream: () => socket,
      host: host.name,
      port: host.port,
      user: parameters["user"],
      database: parameters["dbname"],
      options: parameters["options"],
      application_name: parameters["application_name"] || parameters["fallback_application_name"] || "cairn",
      password: () => {
        check.requireAllowed();
        return passwordFor(target, host);
      },
      ssl,
      sslnegotiation: usesTls && parameters["sslnegotiation"] === "direct" ? "direct" : "postgres",
      enableChannelBinding: usesTls && parameters["channel_binding"] !== "disable",
      keepAlive: parameters["keepalives"] !== "0",
      keepAliveInitialDelayMillis: 1000 * (Number(parameters["keepalives_idle"]) || KEEPALIVE_SECONDS),
    } as const;
    const client = new pg(options);
    this.#client = client;
    const broke = (error: unknown): void => {
      this.#fail?.(error);
      void this.close();
    };
    client.on("error", broke).on("notice", ({ code, message }) => {
      // Classify by the SQLSTATE class, because the severity is localized.
      if (this.#result !== undefined && !code?.startsWith("00")) this.#result.warning = message ?? "";
    });
    check.watch(client.connection, broke);
    await client.connect();
    check.requireCompleted();
  }

  /**
   * The client enforces the timeout, because PostgreSQL's timeouts do not cover a wait for the standby or a server
   * failure.
   */
  #within<T>(
    millis: number,
    start: (resolve: (value: T) => void, reject: (error: unknown) => void) => void,
  ): Promise<T> {
    return new Promise((resolve, reject) => {
      const fail = (error: unknown): void => {
        timer.cancel();
        this.#fail = undefined;
        reject(failureOf(error, this.server));
        void this.close();
      };
      const progress = new SocketProgress(this.#socket);
      const written = this.#socket.bytesWritten;
      const began = performance.now();
      let hiddenMoves = 0;
      const sample = (): number => {
        const hiddenMillis = (this.#socket.bytesWritten - written) / HIDDEN_BYTES_PER_MILLI;
        if (!progress.isSending && performance.now() - began < hiddenMillis) hiddenMoves++;
        return progress.sample() + hiddenMoves;
      };
      const timer = watchStall(millis, sample, () =>
        fail(new JournalError("timeout", `no response within ${millis / 1000} s`)),
      );
      if (!this.isOpen) return fail(new Error("the connection was closed"));
      this.#fail = fail;
      start((value) => {
        timer.cancel();
        this.#fail = undefined;
        resolve(value);
      }, fail);
    });
  }

  async #close(): Promise<void> {
    // Cancel before closing: a backend that waits for a standby or a lock does not notice a closed socket, and
    // PgBouncer forwards a cancel request only while its client is connected.
    if (this.#result !== undefined) await this.#cancel();
    else if (this.#isLoggedIn && !this.#socket.destroyed) {
      const timer = setTimeout(() => this.#socket.destroy(), CLOSE_MILLIS);
      await this.#client!.end();
      clearTimeout(timer);
    }
    this.#socket.destroy();
  }

  #cancel(): Promise<void> {
    const { processID, secretKey } = this.#client as Client & { processID: number; secretKey: number };
    const request = Buffer.alloc(16);
    for (const [at, word] of [16, CANCEL_REQUEST_CODE, processID, secretKey].entries())
      request.writeInt32BE(word, 4 * at);
    return new Promise((resolve) => {
      const socket = connect({ ...this.#address, signal: AbortSignal.timeout(CLOSE_MILLIS) });
      socket
        .on("error", ignore)
        .on("close", () => resolve())
        .resume()
        .write(request);
    });
  }
}

function send(protocol: Protocol, statements: string | readonly Statement[]): void {
  if (typeof statements === "string") {
    protocol.query(statements);
    return;
  }
  protocol.stream.cork();
  for (const { text, values = [] } of statements) {
    protocol.parse({ name: "", text, types: [] }, true);
    protocol.bind({ values: values.map(parameter) }, true);
    protocol.execute({}, true);
  }
  protocol.sync();
  protocol.stream.uncork();
}

/** PostgreSQL never splits a row between two CopyData messages. */
function* copiedRows(chunk: Buffer): Generator<Columns> {
  let at = chunk.toString("latin1", 0, COPY_HEADER.length) === COPY_HEADER ? COPY_HEADER.length : 0;
  while (at < chunk.length) {
    const count = chunk.readInt16BE(at);
    at += 2;
    if (count < 0) return;
    yield Array.from({ length: count }, () => {
      const length = chunk.readInt32BE(at);
      at += 4 + Math.max(0, length);
      if (at > chunk.length) throw new Error("a row of the response is truncated");
      return length < 0 ? null : chunk.toString("latin1", at - length, at);
    });
  }
}

function parameter(value: Value): Buffer | string | null {
  if (value instanceof Uint8Array) return Buffer.from(value.buffer, value.byteOffset, value.length);
  return value === undefined ? null : String(value);
}

function ignore(): void {}
