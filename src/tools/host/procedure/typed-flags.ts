// The flags of a command as they were typed, for the commands that it names or runs. A password is never among them.
import { formatDuration } from "../../../base/go/duration.ts";
import type { FlagSet } from "../../../cli/flag-set.ts";

const NEVER = ["password", "auth-jwt-token", "output", "evidence"];

/** Call it before the ETCDCTL_ variables are applied. The result returns the flags whose names are wanted. */
export function typedFlags(flags: FlagSet): (isWanted: (name: string) => boolean) => string[] {
  const typed = flags.all().filter(({ changed, spec }) => changed && !NEVER.includes(spec.name));
  return (isWanted) =>
    typed
      .filter(({ spec }) => isWanted(spec.name))
      .map(({ spec: { name, kind }, value }) => {
        if (value === true) return `--${name}`;
        const text = kind === "duration" ? formatDuration(value as bigint) : String(value);
        return `--${name}=${name === "user" ? text.split(":")[0]! : text}`;
      });
}
