// The exit codes of etcd's command-line tools (pkg/cobrautl), and the errors that carry them.
import { goFileError } from "../node/go-file-error.ts";

/** Ends a command with an exit code. The message is printed to stderr after "Error: ". */
export class ExitError extends Error {
  override readonly name = "ExitError";
  readonly code: number;
  constructor(code: number, message: string) {
    super(message);
    this.code = code;
  }
}

/** Exits with the given code and prints nothing. */
export class SilentExit extends Error {
  override readonly name = "SilentExit";
  readonly code: number;
  constructor(code: number) {
    super(`exit ${code}`);
    this.code = code;
  }
}

export const Exit = {
  Error: 1,
  BadConnection: 2,
  /** Go's exit code for a panic. etcdutl exits with it on a corrupt database. */
  Panic: 2,
  InvalidInput: 3,
  BadFeature: 4,
  Interrupted: 5,
  /** An invalid command line. In `cairn`, which shares code with etcdctl, `execute` turns it into `Usage`. */
  BadArgs: 128,
  /** The exit code of every usage error of `cairn`, as in Go's flag package. 1 would mean an unhealthy cluster. */
  Usage: 2,
} as const;

export function fail(code: number, message: string): never {
  throw new ExitError(code, message);
}

/** Returns the value, or exits if it is an error message. */
export function orFail<T>(
  value: T | string,
  code: number,
  wrap: (text: string) => string = (text) => text,
): T {
  if (typeof value === "string") return fail(code, wrap(value));
  return value;
}

/**
 * Runs a call of node:fs. On error the command fails with Go's message, such as `stat x: no such file or directory`.
 */
export function fileCall<T>(operation: string, path: string, call: () => T): T {
  try {
    return call();
  } catch (error) {
    throw new ExitError(Exit.Error, `${operation} ${path}: ${goFileError(error)}`);
  }
}
