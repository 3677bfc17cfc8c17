// Reads ETCD_* environment variables: each sets a flag that the command line does not set. Setting both is a
// fatal conflict, as in etcd.

import { goQuote } from "../base/go/quote.ts";
import { byteOrder } from "../node/metrics/format.ts";
import { hidePassword } from "../node/process/hidden-passwords.ts";
import { storeFlag } from "./command-line.ts";
import { experimentalNames } from "./experimental-flags.ts";
import { FLAGS, IGNORED_FLAGS } from "./flag-table.ts";
import type { FlagValues } from "./flag-values.ts";
import type { LogLine } from "./log-line.ts";

export type Environment = Readonly<Record<string, string | undefined>>;

const SHADOWED =
  "conflicting environment variable is shadowed by corresponding command-line flag " +
  "(either unset environment variable or disable flag))";
const CALLER = "config/environment.ts";

export function environmentName(flag: string): string {
  return `ETCD_${flag.toUpperCase().replaceAll("-", "_")}`;
}

/** Whether etcd would run in FIPS 140 mode, which Cairn does not have. Go uses the last setting of a name. */
export function asksForFips(environment: Environment): boolean {
  const setting = environment["GODEBUG"]?.split(",").findLast((one) => one.startsWith("fips140="));
  return /=(on|only|debug)$/.test(setting ?? "");
}

export type EnvironmentResult = {
  /** The error of the last value that did not parse. */
  readonly problem: string | undefined;
  /** True if a flag and its variable are both set, which is fatal in etcd. */
  readonly conflict: boolean;
};

export function readEnvironment(
  environment: Environment,
  values: FlagValues,
  experimental: Map<string, string>,
  lines: LogLine[],
): EnvironmentResult {
  const special = environment["ETCD_VERSION"];
  if (special !== undefined && special !== "") {
    lines.push(
      line("warn", "cannot set special environment variable", { key: "ETCD_VERSION", value: special }),
    );
  }
  const flagOf = new Map(allFlags().map((flag) => [environmentName(flag), flag]));
  const given = new Set([...values.set, ...experimental.keys()]);
  const settings: { flag: string; variable: string; value: string }[] = [];
  const complaints: LogLine[] = [];
  for (const [variable, value] of Object.entries(environment)) {
    if (value === undefined || !variable.startsWith("ETCD_") || variable === "ETCD_VERSION") continue;
    const flag = flagOf.get(variable);
    if (flag !== undefined && given.has(flag))
      complaints.push(line("fatal", SHADOWED, { "environment-variable": variable }));
    else if (flag !== undefined && value !== "") settings.push({ flag, variable, value });
    else
      complaints.push(
        line("warn", "unrecognized environment variable", {
          "environment-variable": hidePassword(`${variable}=${value}`),
        }),
      );
  }
  let problem: string | undefined;
  for (const { flag, variable, value } of settings.sort((a, b) => byteOrder(a.flag, b.flag))) {
    const failure = storeFlag(flag, value, values, experimental);
    const fields = { "variable-name": variable, "variable-value": hidePassword(value, variable) };
    if (failure === undefined) lines.push(line("info", "recognized and used environment variable", fields));
    else problem = `invalid value ${goQuote(fields["variable-value"])} for ${variable}: ${failure}`;
  }
  // Nothing is logged after a fatal line.
  const fatal = complaints.findIndex(({ level }) => level === "fatal");
  lines.push(...(fatal < 0 ? complaints : complaints.slice(0, fatal + 1)));
  return { problem, conflict: fatal >= 0 };
}

function allFlags(): string[] {
  return [...FLAGS.map((flag) => flag.name), ...IGNORED_FLAGS, ...experimentalNames()];
}

function line(level: LogLine["level"], message: string, fields: LogLine["fields"]): LogLine {
  return { level, caller: CALLER, message, fields, standard: true };
}
