// Keeps SIGHUP and SIGINT ignored if the caller has ignored them, as Go's runtime does for these two. Node resets them
// before any script runs, so the shell line in bin/ passes on what it saw.
import { isTerminal } from "../host/standard-streams.ts";

export type InheritedSignal = "SIGHUP" | "SIGINT";

/** The start-up step and the programs are separate bundles, so they cannot share a variable of this module. */
const IGNORED = Symbol.for("cairn.ignoredSignals");
/** The position of `sigignore` in /proc/PID/stat, counted from the field after the command's name. */
const MASK_FIELD = 30;
const SIGPIPE_STATUS = 141;

/**
 * `stat` is the launching shell's /proc/PID/stat. Without it, a program counts as started by nohup if none of its output
 * goes to a terminal, which is how nohup leaves it.
 */
export function signalsToIgnore(stat: string, writesToTerminal: () => boolean): InheritedSignal[] {
  const mask = stat.slice(stat.lastIndexOf(")") + 2).split(" ")[MASK_FIELD] ?? "";
  if (!/^\d+$/.test(mask)) return writesToTerminal() ? [] : ["SIGHUP"];
  return (["SIGHUP", "SIGINT"] as const).filter((_, bit) => (BigInt(mask) >> BigInt(bit)) & 1n);
}

export function ignoreInheritedSignals(): void {
  const signals = signalsToIgnore(process.env["CAIRN_SAVED_STAT"] ?? "", () => [1, 2].some(isTerminal));
  delete process.env["CAIRN_SAVED_STAT"];
  for (const signal of signals) process.on(signal, () => {});
  Reflect.set(globalThis, IGNORED, signals);
}

/** Returns the signals that are still ignored. As in Go, a command that handles a signal no longer ignores it. */
export function ignoredSignals(): InheritedSignal[] {
  const signals: InheritedSignal[] = Reflect.get(globalThis, IGNORED) ?? [];
  return signals.filter((signal) => signal === "SIGHUP" || process.listenerCount(signal) === 1);
}

/** libuv gives a signal its default action when the last listener is removed. */
export function restoreDefaultAction(signal: NodeJS.Signals): void {
  process.on(signal, () => {}).removeAllListeners(signal);
}

/** Ends the process as Go does when the reader of stdout or stderr has gone. Process 1 can only exit with that status. */
export function endByClosedPipe(): never {
  if (process.platform !== "win32")
    process.once("exit", () => {
      restoreDefaultAction("SIGPIPE");
      process.kill(process.pid, "SIGPIPE");
    });
  process.exit(SIGPIPE_STATUS);
}
