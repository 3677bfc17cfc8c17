// `cairn doctor --ssh`: the observations of all hosts. A host that cannot be asked is a gap in each, and says
// nothing about its member.

import { printableLine } from "../../../base/printable.ts";
import type { Invocation } from "../../../cli/command.ts";
import { ExitError } from "../../../cli/exit.ts";
import { withHosts } from "../../fleet/driver.ts";
import type { Host } from "../../fleet/host.ts";
import { objectIn } from "../../fleet/session/session.ts";
import { argv } from "../../host/command.ts";
import { typedFlags } from "../../host/procedure/typed-flags.ts";
import { DoctorExit } from "../model/exit.ts";
import type { Gap, Observation } from "../model/observation.ts";

/** These shape the report, or are the driver's. All others select what each host observes. */
const NOT_FORWARDED = [
  "ssh",
  "executable",
  "user",
  "error",
  "strict",
  "all",
  "gone",
  "keep",
  "keep-text",
  "interval",
];

export function observeHosts(invocation: Invocation): Promise<Observation[]> {
  const typed = typedFlags(invocation.flags);
  const print = (line: string): void => invocation.output.err(printableLine(line));
  return withHosts({ ...invocation, print }, ({ hosts }) =>
    observeAll(
      hosts,
      typed((name) => !NOT_FORWARDED.includes(name)),
      typed((name) => name === "executable"),
    ),
  );
}

/** `forwarded` are flags of `doctor collect`. `own` are those that a command with --ssh needs on this machine. */
export async function observeAll(
  hosts: readonly Host[],
  forwarded: readonly string[] = [],
  own: readonly string[] = [],
): Promise<Observation[]> {
  const observations: Observation[] = [];
  const gaps: Gap[] = [];
  const answers = await Promise.all(
    hosts.map(async (host) => {
      const unfit = await host.problem();
      if (unfit !== undefined) return unfit;
      // The observation is never stored, so it keeps the text that the doctor on that host would show.
      const { stdout, problem } = await host.look(argv`doctor collect - --keep-text ${forwarded}`);
      return objectIn<Observation>(stdout) ?? `${host.name}: ${problem}`;
    }),
  );
  for (const [at, answer] of answers.entries()) {
    const advice = "repair the access, or run cairn doctor on that host";
    if (typeof answer === "string")
      gaps.push({ what: `the host ${hosts[at]!.name}`, why: answer, advice, isNeeded: true });
    else if (!hosts[at]!.isBorrowing || answer.node === undefined) observations.push(answer);
    else {
      const others = hosts.filter((_, other) => other !== at && typeof answers[other] !== "string");
      const ssh = { hosts: [hosts[at]!, ...others].map(({ name }) => name), flags: own };
      observations.push({ ...answer, node: { ...answer.node, ssh } });
    }
  }
  if (observations.length === 0)
    throw new ExitError(DoctorExit.CouldNotLook, gaps.map(({ why }) => why).join("\n"));
  return observations.map((one) => ({ ...one, gaps: [...gaps, ...one.gaps] }));
}
