// Reads the user's request from the doctor's command line: the command after "--", and --error.
import { errorText } from "../../../../base/error-text.ts";
import { ExitError } from "../../../../cli/exit.ts";
import type { FlagSet } from "../../../../cli/flag-set.ts";
import type { Attempt } from "../../model/attempt.ts";
import { DoctorExit } from "../../model/exit.ts";
import { known } from "../collect/known.ts";
import { textOf } from "../saved/files.ts";
import { type CommandLine, parseCommand } from "./command-line.ts";
import { errorIn } from "./error-output.ts";

export type Request = {
  /** The doctor's own arguments, before "--". */
  readonly args: readonly string[];
  readonly line: CommandLine | undefined;
  /** The error that was given with --error. If it is set, no command is run. */
  readonly pasted: Attempt | undefined;
};

/** The flags that mean the same to the doctor and to the program. */
const SHARED = {
  kubectl: ["kubeconfig", "context"],
  etcdctl: ["endpoints", "cacert", "cert", "key", "insecure-skip-tls-verify", "user", "password"],
};

/**
 * Also adds the command's connection flags to `flags`. Rejects with an ExitError if the text of --error contains no
 * error.
 */
export async function readRequest(flags: FlagSet): Promise<Request> {
  const args = flags.args.slice(0, flags.argsLengthAtDash < 0 ? undefined : flags.argsLengthAtDash);
  const words = flags.args.slice(args.length);
  const line = words.length === 0 ? undefined : shareFlags(words, flags);
  if (!flags.changed("error")) return { args, line, pasted: undefined };
  const refuse = (why: string): never => {
    throw new ExitError(DoctorExit.CouldNotLook, `--error: ${why}`);
  };
  if (flags.changed("watch")) refuse("a pasted error never changes; use it without --watch");
  const given = flags.string("error");
  const text = given === "-" ? await textOf(process.stdin).catch((cause) => refuse(errorText(cause))) : given;
  const error =
    errorIn(text, line?.secrets) ||
    refuse("it contains no error; try COMMAND 2>&1 >/dev/null | cairn doctor --error -");
  const pasted = known<Attempt>({
    source: "pasted",
    program: line?.program,
    command: line?.shown,
    outcome: "fails",
    error,
  });
  return { args, line, pasted };
}

/** A flag that only the doctor or only the command has applies to both, so that they reach the same cluster. */
function shareFlags(words: readonly string[], flags: FlagSet): CommandLine {
  const { program, flags: own } = parseCommand(words);
  const added: string[] = [];
  for (const name of program === undefined ? ["kubeconfig"] : SHARED[program]) {
    if (own.has(name) && !flags.changed(name)) flags.parse([`--${name}=${own.get(name)}`]);
    else if (program && !own.has(name) && flags.changed(name))
      added.push(`--${name}=${flags.lookup(name)!.value}`);
  }
  return parseCommand(words.toSpliced(1, 0, ...added));
}
