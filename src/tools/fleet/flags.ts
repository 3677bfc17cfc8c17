// The flag --ssh, which runs a command for a whole cluster. The driver is loaded only if it is given.
import type { Invocation } from "../../cli/command.ts";
import { Exit, fail } from "../../cli/exit.ts";
import type { FlagSpec } from "../../cli/flag.ts";
import type { FlagSet } from "../../cli/flag-set.ts";
import { strings } from "../../cli/specs.ts";

type Run = (invocation: Invocation) => Promise<void>;

export const SSH: FlagSpec = strings(
  "ssh",
  "run on these hosts of the cluster, through ssh and sudo: cp1,admin@cp2",
);

export function orOverSsh(local: Run, driver: () => Promise<Run>): Run {
  return async (invocation) => (invocation.flags.changed(SSH.name) ? await driver() : local)(invocation);
}

/** @throws ExitError unless the flag has different destinations, none of which ssh could take for an option. */
export function destinationsOf(flags: FlagSet): string[] {
  const names = flags.strings(SSH.name).map((name) => name.trim());
  const wrong = names.find((name) => !/^\w[\w.@:%/[\]-]*$/.test(name));
  if (names.length === 0 || wrong !== undefined)
    fail(
      Exit.BadArgs,
      `--ssh needs hosts as ssh takes them, separated by commas${wrong ? `, and not "${wrong}"` : ""}`,
    );
  const twice = names.find((name, at) => names.indexOf(name) !== at);
  if (twice !== undefined) fail(Exit.BadArgs, `--ssh names ${twice} twice`);
  return names;
}
