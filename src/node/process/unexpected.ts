// Reports unexpected errors of the command line programs in one line, with how to report them. The stack is
// only shown with CAIRN_DEBUG or etcdctl's --debug. The server logs such errors instead; see signals.ts.

import { writeSync } from "node:fs";
import { errorText } from "../../base/error-text.ts";
import { printableLines } from "../../base/printable.ts";
import { preventExitDeadlock } from "./exit-deadlock.ts";
import { endByClosedPipe } from "./inherited-signals.ts";

/** Exit code of a panic in Go. */
const PANIC_EXIT_CODE = 2;

/** From now on, any uncaught error terminates the process. Every program begins with this call. */
export function reportUnexpected(program: string): void {
  preventExitDeadlock();
  const end = (error: unknown): never => endUnexpected(program, error);
  process.on("uncaughtException", end);
  process.on("unhandledRejection", end);
}

export function endUnexpected(program: string, error: unknown): never {
  // The reader of the output has closed the pipe, which is not an error.
  if (error instanceof Error && "code" in error && error.code === "EPIPE") endByClosedPipe();
  const isDebug = (process.env["CAIRN_DEBUG"] ?? "") !== "" || process.argv.includes("--debug");
  try {
    writeSync(2, printableLines(unexpectedText(program, error, isDebug)));
  } catch {
    // Standard error is closed.
  }
  process.exit(PANIC_EXIT_CODE);
}

export function unexpectedText(program: string, error: unknown, isDebug: boolean): string {
  const text = errorText(error).replace(/(?<!\s)\s*\n\s*/g, "; ");
  if (isDebug) return `${program}: unexpected error: ${(error instanceof Error && error.stack) || text}\n`;
  if (error instanceof Error && "syscall" in error)
    return `${program}: a call to the operating system failed: ${text}. Check this process's permissions, limits and sandbox.\n`;
  return (
    `${program}: unexpected error: ${text}. This is a bug in ${program}: ` +
    "please report the command line, this message, and the output with CAIRN_DEBUG=1.\n"
  );
}
