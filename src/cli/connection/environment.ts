// Reads ETCDCTL_* variables, which set global flags that the command line does not set. Setting both a flag
// and its variable is a fatal error; an unknown variable causes a warning.
import { byteProblem, givenVariable } from "../../node/process/given-bytes.ts";
import { Exit, fail, SilentExit } from "../exit.ts";
import type { Flag } from "../flag.ts";
import { setFlag } from "../flag.ts";
import type { FlagSet } from "../flag-set.ts";
import { logLine } from "../log.ts";

const PREFIX = "ETCDCTL";

export function variableName(flag: string): string {
  return `${PREFIX}_${flag.toUpperCase().replaceAll("-", "_")}`;
}

/** `silent` lists variables that have no flag but must not cause a warning. */
export function applyEnvironment(flags: FlagSet, globals: readonly Flag[], silent: readonly string[]): void {
  const onCommandLine = new Set<string>();
  const used = new Set<string>(
    silent.filter((name) => (process.env[variableName(name)] ?? "") !== "").map(variableName),
  );
  for (const { spec } of globals) {
    const flag = flags.lookup(spec.name);
    const name = variableName(spec.name);
    if (flag === undefined) continue;
    if (flag.changed) {
      onCommandLine.add(name);
      continue;
    }
    const value = givenVariable(name);
    if (value === "") continue;
    const problem = byteProblem(name, value);
    if (problem !== undefined) fail(Exit.BadArgs, problem);
    used.add(name);
    setFlag(flag, value);
  }
  for (const [name, value] of Object.entries(process.env)) {
    if (used.has(name)) continue;
    if (onCommandLine.has(name)) {
      const text =
        "conflicting environment variable is shadowed by corresponding command-line flag (either unset environment variable or disable flag))";
      logLine("fatal", "", "flags/flag.go:86", text, { "environment-variable": name });
      throw new SilentExit(1);
    }
    if (name.startsWith(`${PREFIX}_`)) {
      logLine("warn", "", "flags/flag.go:94", "unrecognized environment variable", {
        "environment-variable": `${name}=${value ?? ""}`,
      });
    }
  }
}
