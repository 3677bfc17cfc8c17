// Handles process exit: SIGTERM and SIGINT stop the server gracefully, a second signal terminates it immediately, and
// an uncaught exception, which is a bug, exits with code 2. The process must never exit before all log lines are
// written. For process 1, start.ts covers the time before the server runs.

import { AssertionError } from "../../base/assert.ts";
import { errorText } from "../../base/error-text.ts";
import type { NodeLogger } from "../logger/logger.ts";
import { restoreDefaultAction } from "./inherited-signals.ts";

type StopSignal = "SIGTERM" | "SIGINT";

/** Go's names of the signals, as logged by etcd. */
const NAMES: Readonly<Record<StopSignal, string>> = { SIGTERM: "terminated", SIGINT: "interrupt" };
const NUMBERS: Readonly<Record<StopSignal, number>> = { SIGTERM: 15, SIGINT: 2 };

/** Less than the kubelet's grace period of 30 s. Everything acknowledged is on disk before the shutdown begins. */
const STOP_MILLIS = 25_000;

/** Exit code of a panic in Go; also used for failed assertions. */
const PANIC_EXIT_CODE = 2;

/**
 * Calls `stop` at the first signal. Afterwards the process terminates with the same signal, as etcd does, so that a
 * supervisor does not mistake it for a normal exit. Process 1 of a container cannot be killed by a signal and exits
 * with 0. It does not wait longer than `stopMillis`, because a disk may hang forever.
 */
export function handleSignals(
  logger: NodeLogger,
  stop: () => Promise<void>,
  stopMillis: number = STOP_MILLIS,
): void {
  let stopping = false;
  const receive = (signal: StopSignal): void => {
    if (stopping) {
      logger.warn("received another signal; exiting immediately", { signal: NAMES[signal] });
      logger.flushSync();
      process.exit(128 + NUMBERS[signal]);
    }
    stopping = true;
    logger.info("received signal; shutting down", { signal: NAMES[signal] });
    setTimeout(() => {
      logger.warn("graceful shutdown timed out; check this member's disk", {
        timeout: `${stopMillis / 1000}s`,
      });
      endWithSignal(signal, logger);
    }, stopMillis).unref();
    stop()
      .then(() => logger.flush())
      .then(
        () => endWithSignal(signal, logger),
        (error: unknown) => endOnBug(logger, "graceful shutdown failed", error),
      );
  };
  process.on("SIGTERM", receive);
  process.on("SIGINT", receive);
}

function endWithSignal(signal: StopSignal, logger: NodeLogger): void {
  logger.flushSync();
  if (process.pid === 1) process.exit(0);
  restoreDefaultAction(signal);
  process.kill(process.pid, signal);
}

/**
 * Exits on a failed assertion or any other uncaught error, because the state is then unknown. Node's warnings go to the
 * log too, because Node would write them to stderr on this thread.
 */
export function handleUncaught(logger: NodeLogger): void {
  // Replaces the handlers that were set before the log existed.
  process.removeAllListeners("uncaughtException");
  process.removeAllListeners("unhandledRejection");
  process.on("uncaughtException", (error) => endOnBug(logger, describeBug(error), error));
  process.on("unhandledRejection", (error) => endOnBug(logger, describeBug(error), error));
  // With --no-warnings, Node has no listener.
  if (process.listenerCount("warning") === 0) return;
  process.removeAllListeners("warning");
  process.on("warning", ({ name, message }) => logger.warn("Node reported a warning", { name, message }));
}

function describeBug(error: unknown): string {
  return error instanceof AssertionError ? "assertion failed" : "uncaught exception";
}

function endOnBug(logger: NodeLogger, message: string, error: unknown): never {
  const stacktrace = error instanceof Error ? error.stack : undefined;
  logger.write("fatal", message, {
    error: errorText(error),
    stacktrace,
  });
  logger.flushSync();
  process.exit(PANIC_EXIT_CODE);
}
