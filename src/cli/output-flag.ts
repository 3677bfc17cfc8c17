// The one flag with which every command of `cairn` chooses its output format. It is spelled as in kubectl.
import { Exit, fail } from "./exit.ts";
import type { FlagSpec } from "./flag.ts";
import type { FlagSet } from "./flag-set.ts";
import { choice } from "./specs.ts";

const FORMATS = ["text", "json"];

export function outputFlag(formats: readonly string[] = FORMATS): FlagSpec {
  return { ...choice("output", `the output format: ${formats.join(", ")}`, formats, "text"), short: "o" };
}

/** @throws ExitError for a format other than text and json. */
export function wantsJson(flags: FlagSet): boolean {
  const format = flags.string("output");
  if (!FORMATS.includes(format)) fail(Exit.BadArgs, `--output must be one of: ${FORMATS.join(", ")}`);
  return format === "json";
}
