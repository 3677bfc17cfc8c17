// `cairn doctor --ssh`: the observations of all hosts. A host that cannot be asked is a gap in each, and says
// nothing about its member.

import { ExitError } from "../../../cli/exit.ts";
import type { FlagSet } from "../../../cli/flag-set.ts";
import { withHosts } from "../../fleet/driver.ts";
import type { Host } from "../../fleet/host.ts";
import { objectIn } from "../../fleet/session/session.ts";
import { argv } from "../../host/command.ts";
import { typedFlags } from "../../host/procedure/typed-flags.ts";
import { DoctorExit } from "../model/exit.ts";
import type { Gap, Observation } from "../model/observation.ts";

/** These shape the report, or are the driver's. All others select what each host observes. */
const NOT_FORWARDED = ["ssh", "user", "error", "strict", "all", "gone", "keep", "keep-text", "interval"];

export function observeHosts(flags: FlagSet): Promise<Observation[]> {
  return withHosts(flags, (hosts) => observeAll(hosts, flags));
}

async function observeAll(hosts: readonly Host[], flags: FlagSet): Promise<Observation[]> {
  const forwarded = typedFlags(flags)((name) => !NOT_FORWARDED.includes(name));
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
    else observations.push(answer);
  }
  if (observations.length === 0)
    throw new ExitError(DoctorExit.CouldNotLook, gaps.map(({ why }) => why).join("\n"));
  return observations.map((one) => ({ ...one, gaps: [...gaps, ...one.gaps] }));
}
