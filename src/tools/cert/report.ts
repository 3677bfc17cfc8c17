// What the commands print: names and dates, the plan, and the next command.

import { printable } from "../../base/printable.ts";
import type { Invocation } from "../../cli/command.ts";
import type { Certificate } from "../../node/x509/certificate.ts";
import { commandOn } from "../host/command.ts";
import { type Plan, runPlan, type Step } from "../host/procedure/plan.ts";
import type { Recording } from "../host/procedure/result.ts";
import { type CertificateFile, keptPath, replaceFile } from "./files.ts";

export type Change = { readonly file: CertificateFile; readonly text: string; readonly summary: string };

export function nameOf({ commonName, organization }: Certificate): string {
  return printable(commonName || organization || "(no name)");
}

export function dateOf(millis: number): string {
  return new Date(millis).toISOString().slice(0, 10);
}

/** Returns those of the named flags that were given, as they are written on a command line. */
export function givenFlags({ flags }: Invocation, names: readonly string[]): string[] {
  return names
    .filter((name) => flags.changed(name))
    .flatMap((name) => {
      const { kind } = flags.lookup(name)!.spec;
      if (kind === "bool") return flags.bool(name) ? [`--${name}`] : [];
      if (kind === "stringSlice") return [`--${name}`, flags.strings(name).join(",")];
      return [`--${name}`, kind === "string" ? flags.string(name) : String(flags.number(name))];
    });
}

/** Prints the changes, and makes them with --apply. `next` is called once the files are as they should be. */
export function runChanges(
  invocation: Recording,
  changes: readonly Change[],
  node: string,
  next: Plan["next"],
): Promise<void> {
  const { command, args, flags, print, record } = invocation;
  const steps = changes.map(
    ({ file, text, summary }): Step => ({
      text: `Replace ${file.path}: ${summary} The current file is kept as ${keptPath(file)}.`,
      run: async () => replaceFile(file, text),
    }),
  );
  const typed = [
    ...command.path().split(" "),
    ...args,
    ...givenFlags(
      invocation,
      flags
        .all()
        .flatMap(({ spec }) =>
          ["output", "user", "password", "driver-keys", "signed"].includes(spec.name) ? [] : spec.name,
        ),
    ),
  ];
  return runPlan(
    { steps, next },
    {
      print,
      record,
      applies: flags.bool("apply"),
      acceptsLoss: false,
      onStep: () => {},
      again: (...more) => commandOn(node, [...typed, ...more.flat()]),
    },
  );
}
