// Reads the lines with which a command says what the operator must do next.
import type { Shell } from "../../src/base/shell.ts";
import type { Next } from "../../src/tools/host/procedure/plan.ts";

/** `on` may be a phrase, such as "any node", and `command` may be a sentence. */
export function nextLines(output: string): Next[] {
  return [...output.matchAll(/^Next, on (.+?): (.+)$/gm)].map(([, on, command]) => ({
    on: on!,
    command: command as Shell,
  }));
}
