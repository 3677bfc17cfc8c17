// Confines an exception to the connection that caused it: the connection is closed, and the exception is counted and
// logged. A failed assertion must never be contained, because it indicates that shared state is corrupt.
import type { EventEmitter } from "node:events";
import type { Server, Socket } from "node:net";
import { AssertionError } from "../../base/assert.ts";
import { errorText } from "../../base/error-text.ts";
import { type Fields, type Logger, silentLogger } from "../../ports/logger.ts";
import type { Counter, Metrics } from "../../ports/metrics.ts";
import { boundedLogger } from "../logger/bounded.ts";
import { remoteHostPort } from "./socket-address.ts";

/** Closes one connection, or rethrows the error if it must terminate the process. */
export type ExceptionHandler = (error: unknown, outermost?: Socket) => void;

const HANDLER = Symbol("exception handler");
const EMIT = Symbol("emit without containment");
type Contained = EventEmitter & { [HANDLER]?: ExceptionHandler; [EMIT]?: EventEmitter["emit"] };

/** Handles and counts the exceptions of one listener's connections. */
export class Containment {
  readonly #listener: string;
  readonly #logger: Logger;
  readonly #exceptions: Counter | undefined;

  constructor(listener: string, logger: Logger, metrics?: Metrics) {
    this.#listener = listener;
    this.#logger = boundedLogger(logger);
    this.#exceptions = metrics?.counter(
      "cairn_connection_exceptions_total",
      "Exceptions that closed the connection that caused them.",
      { listener },
    );
  }

  /** Catches exceptions thrown by `serve` or by any event handler of an accepted socket. */
  accept(socket: Socket, serve: () => void = () => {}): void {
    containEvents(socket, (error, outermost = socket) => {
      if (error instanceof AssertionError) throw error;
      this.#exceptions?.add(1);
      this.#logger.error("closed a connection after an exception; please report this line", {
        listener: this.#listener,
        "remote-addr": remoteHostPort(socket) ?? "",
        error: errorText(error),
        stacktrace: error instanceof Error ? error.stack : undefined,
      });
      outermost.destroy();
    });
    contain(socket, serve);
  }
}

/**
 * Returns the handler to call in a `catch` block. If no listener accepted the connection, as in a parser's unit test,
 * exceptions are rethrown.
 */
export function exceptionHandlerOf(source: Contained): ExceptionHandler {
  return source[HANDLER] ?? rethrow;
}

function rethrow(error: unknown): never {
  throw error;
}

/** Runs a connection's work from a timer or a queue, and catches exceptions as for the connection's own events. */
export function contain(source: Contained, work: () => void): void {
  try {
    work();
  } catch (error) {
    exceptionHandlerOf(source)(error);
  }
}

/** Catches exceptions thrown by any of the emitter's listeners, including listeners added later or by libraries. */
export function containEvents(emitter: Contained, handler: ExceptionHandler): void {
  emitter[HANDLER] = handler;
  emitter[EMIT] ??= emitter.emit;
  emitter.emit = containedEmit;
}

function containedEmit(this: Contained, ...event: Parameters<EventEmitter["emit"]>): boolean {
  try {
    return this[EMIT]!.apply(this, event);
  } catch (error) {
    this[HANDLER]!(error);
    return true;
  }
}

/** Applies a connection's exception handling to the TLS socket that wraps the connection. */
export function containTls(socket: Socket, below: Socket): void {
  // Node crashes if the underlying socket is destroyed during a TLS callback, so close only the TLS socket, which
  // closes the underlying socket later.
  containEvents(socket, (error) => exceptionHandlerOf(below)(error, socket));
}

/** Creates the containment for a command-line tool, which has no log and prints exceptions to standard error. */
export function commandContainment(listener: string, metrics?: Metrics): Containment {
  const error = (message: string, fields?: Fields): void =>
    void process.stderr.write(`${message}: ${JSON.stringify(fields)}\n`);
  return new Containment(listener, { ...silentLogger, error }, metrics);
}

/** Catches the exceptions of connections on a server that accepts them itself, without a Listener. */
export function containServer(server: Server, containment: Containment): void {
  server.prependListener("connection", (socket: Socket) => containment.accept(socket));
  // An accept that fails for lack of file descriptors affects only that connection.
  server.on("error", () => {});
}
