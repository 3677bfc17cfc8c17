// Runs a tool of `cairn`, writing to this process's stdout and stderr. Control characters in its text must never get there.
import { printableLines } from "../base/printable.ts";
import { keepMemoryOutOfCores } from "../node/process/core-dumps.ts";
import { givenArguments } from "../node/process/given-bytes.ts";
import { hideOwnPasswords } from "../node/process/process-name.ts";
import { reportUnexpected } from "../node/process/unexpected.ts";
import type { CommandSpec } from "./command.ts";
import { commandTree, exitCodeOf } from "./execute.ts";

/** Returns the exit code. */
export async function runCommands(root: CommandSpec, args: readonly string[]): Promise<number> {
  reportUnexpected(`cairn ${args[0]}`);
  const given = givenArguments(args);
  hideOwnPasswords();
  keepMemoryOutOfCores();
  const tree = commandTree(root);
  const output = {
    out: (text: string | Uint8Array, isEscaped = false) =>
      void process.stdout.write(typeof text === "string" && !isEscaped ? printableLines(text) : text),
    // A command that has printed its own report fails with an empty error.
    err: (text: string) => void process.stderr.write(text === "Error: \n" ? "" : printableLines(text)),
  };
  return await exitCodeOf(tree, given, output);
}
