// The result of a command that has a plan, which --output=json prints (docs/automation.md). The text is printed from the
// same values, and goes to stderr then, so that stdout has one JSON object and nothing else.

import { hostname } from "node:os";
import { errorText } from "../../../base/error-text.ts";
import { indented, printableLine } from "../../../base/printable.ts";
import type { Invocation } from "../../../cli/command.ts";
import { SilentExit } from "../../../cli/exit.ts";
import { wantsJson } from "../../../cli/output-flag.ts";
import { distrustText, onDistrust } from "../../../node/programs.ts";
import type { Next } from "../command.ts";
import { followDriver } from "./hang-up.ts";
import { type LineKind, MARK_VARIABLE, marked, type Print } from "./lines.ts";

/** `args` is null for a sentence, for a line that needs a shell, and for a command that still needs `inputs`. */
export type NextJson = {
  readonly node: string;
  readonly args: readonly string[] | null;
  readonly text: string;
  /** The names that stand in the text for values which only the operator knows. */
  readonly inputs: readonly string[];
};

export type Result = {
  /** True once a step that changes something has begun, even if it has then failed. */
  readonly changed: boolean;
  readonly plan: readonly string[];
  /** What the plan gives up. If it is not null, --apply needs --accept-loss. */
  readonly loss: string | null;
  /** The keys of that loss. */
  readonly lostKeys: readonly string[];
  /** What may be lost with copies that were not read. */
  readonly possibleLoss: string | null;
  readonly next: readonly NextJson[];
  readonly error: string | null;
};

/** Sets fields of the result. A command may add its own. */
export type Recorder = (fields: Partial<Result> & { readonly [own: string]: unknown }) => void;

export type Recording = Invocation & {
  readonly record: Recorder;
  readonly print: Print;
  /** Writes text that is already laid out to stderr. */
  readonly err: (text: string, kind: LineKind) => void;
};

export const NO_RESULT: Result = {
  changed: false,
  plan: [],
  loss: null,
  lostKeys: [],
  possibleLoss: null,
  next: [],
  error: null,
};

/** An invocation that prints only text. */
export function withoutResult(invocation: Invocation): Recording {
  const { output } = invocation;
  const print: Print = (line) => output.out(printableLine(line));
  return { ...invocation, record: () => {}, print, err: (text) => output.err(text) };
}

/** Wraps the body of a command that has `outputFlag()`. The object is also printed if the body fails. */
export function withResult(
  body: (invocation: Recording) => void | Promise<void>,
): (invocation: Invocation) => Promise<void> {
  return async (invocation) => {
    const { flags, output } = invocation;
    if (!wantsJson(flags)) return await body(withoutResult(invocation));
    const isMarked = process.env[MARK_VARIABLE] !== undefined;
    if (isMarked) followDriver();
    // The programs that this command starts do not print for the driver.
    delete process.env[MARK_VARIABLE];
    const err: Recording["err"] = (text, kind) => output.err(isMarked ? marked(text, kind) : text);
    const print: Print = (line, kind = "note") => err(printableLine(line), kind);
    onDistrust((path, reason) => print(distrustText(path, reason), "warning"));
    const result = { ...NO_RESULT };
    const record: Recorder = (fields) => void Object.assign(result, fields);
    try {
      await body({ ...invocation, output: { ...output, out: output.err }, record, print, err });
    } catch (error) {
      result.error ??= error instanceof SilentExit ? "the command has failed: see stderr" : errorText(error);
      throw error;
    } finally {
      output.out(`${JSON.stringify(result, undefined, 2)}\n`);
    }
  };
}

/** A member without --name is called "default". That is the local one here, because the others go through `otherNode`. */
export function nextJson({ on, command, words, inputs = [], details }: Next): NextJson {
  return {
    node: on === "default" ? hostname() : on,
    args: words?.every((word) => typeof word === "string") ? words : null,
    text: [command, details].filter(Boolean).join(" "),
    inputs,
  };
}

/** For a failure that is followed by `printNext` and a SilentExit. */
export function printError(error: string, { err, record }: Pick<Recording, "err" | "record">): void {
  record({ error });
  err(`Error: ${indented(error)}\n`, "next");
}

/** Prints and records the lines with which a command ends. */
export function printNext(
  next: readonly (Next | NextJson)[],
  { print, record }: Pick<Recording, "print" | "record">,
): void {
  const lines = next.map((one) => ("node" in one ? one : nextJson(one)));
  record({ next: lines });
  for (const { node, text } of lines) print(`Next, on ${node}: ${text}`, "next");
}

/** Prints the lines after a refusal. The command `refused` is no step by itself, because it would refuse again. */
export function printNextAfterRefusal(
  next: readonly Next[],
  refused: Next | undefined,
  out: Pick<Recording, "print" | "record">,
): void {
  const hasStep = next.some(({ on, command }) => on !== refused?.on || command !== refused.command);
  if (!hasStep && refused !== undefined)
    out.print("Once that is resolved, the same command continues.", "next");
  printNext(hasStep ? next : [], out);
}
