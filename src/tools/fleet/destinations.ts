// The hosts that an operator names, as ssh takes them.
import { Exit, fail } from "../../cli/exit.ts";

/** @throws ExitError unless these are different destinations, none of which ssh could take for an option. */
export function destinationsOf(given: readonly string[], what = "--ssh"): string[] {
  const names = given.flatMap((list) => list.split(",")).map((name) => name.trim());
  const wrong = names.find((name) => !/^\w[\w.@:%/[\]-]*$/.test(name));
  if (names.length === 0 || wrong !== undefined)
    fail(
      Exit.BadArgs,
      `${what} needs hosts as ssh takes them, separated by commas${wrong ? `, and not "${wrong}"` : ""}`,
    );
  const twice = names.find((name, at) => names.indexOf(name) !== at);
  if (twice !== undefined) fail(Exit.BadArgs, `${what} names ${twice} twice`);
  return names;
}

/** A destination without its user. */
export function hostOf(destination: string): string {
  return destination.replace(/^(ssh:\/\/)?(.*@)?/, "");
}
