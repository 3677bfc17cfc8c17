// Checks, while etcd still serves, that Cairn runs under the member's unit. It never loosens the unit: it prints the
// drop-in that Cairn needs, and leaves the decision to the operator.

import { existsSync, realpathSync } from "node:fs";
import { basename } from "node:path";
import { hereDocument, type Shell, sh } from "../../../base/shell.ts";
import { standInFor } from "../../host/procedure/install.ts";
import { Refusal } from "../../host/procedure/plan.ts";
import type { Procedure } from "../../host/procedure/procedure.ts";
import { MachineFiles } from "../../host/settings/machine-files.ts";
import { scriptPathOf } from "../../host/settings/program-script.ts";
import { UnitFiles } from "../../host/settings/systemd/unit-files.ts";
import { readUnit, type Setting, serviceSettings } from "../../host/settings/units.ts";
import { coveredPaths } from "../program-drop-in.ts";
import { neededRelaxations, type Relaxation, relaxationsOf } from "./relaxations.ts";
import { RUNTIME_UNITS, removeAbandonedTrials, runTrial } from "./trial.ts";

const TRIAL_SECONDS = 60;
/** A package's `etcd` is a script that starts Node. */
const HELPERS = ["flock", "systemd-notify", "sh", "node"].flatMap((name) => [
  `/usr/bin/${name}`,
  `/usr/local/bin/${name}`,
]);

/** Throws a Refusal unless a temporary member serves under the unit. Does nothing for a member without a unit. */
export async function requireRunsUnderUnit({ local, invocation, print, again }: Procedure): Promise<void> {
  const { unit: name, launcher, flags } = local.settings;
  if (name === undefined || launcher === undefined) return;
  const files = new MachineFiles("");
  const unit = readUnit(name, new UnitFiles(files));
  if (unit === undefined || !existsSync(RUNTIME_UNITS))
    return print(`Cairn could not be tried under ${name}, because systemd does not run that unit here.`);
  if (process.getuid?.() !== 0)
    throw new Refusal(`only root can try Cairn under ${name}: run this command with sudo`);
  const named = invocation.flags.string("program") || launcher.program;
  const program = standInFor(named) ?? named;
  const script = `${scriptPathOf(name)}:`;
  const settings = serviceSettings(name, files).filter(([, value]) => !value.startsWith(script));
  // The switch sets these together with the program. Some containers do not let systemd mount anything.
  if (coveredPaths(local.settings, program, true).length > 0)
    settings.push(["NotifyAccess", "all"], ["BindReadOnlyPaths", program]);
  const dropIns = unit.paths.slice(1).map((path) => basename(path));
  const host = /\[(?!::\])/.test(flags["listen-client-urls"] ?? "") ? "::1" : "127.0.0.1";
  const failureWith = (added: readonly Relaxation[]): Promise<string | undefined> =>
    runTrial(
      { program, settings: [...settings, ...added.flat()], variables: Object.keys(unit.variables) },
      { host, dropIns, seconds: TRIAL_SECONDS },
    );
  await removeAbandonedTrials();
  print(`Trying Cairn with the user, sandbox and limits of ${name}, on temporary data.`);
  let failure = await failureWith([]);
  if (failure === undefined) return print("The trial succeeded.");
  print(`The trial failed: ${failure}`);
  print("Further trials look for the cause, which can take a few minutes.");
  const programs = [...new Set([program, existsSync(program) ? realpathSync(program) : program])];
  const needed = await neededRelaxations(
    relaxationsOf(settings, programs, HELPERS.filter(existsSync)),
    async (added) => {
      failure = await failureWith(added);
      return failure === undefined;
    },
  );
  if (needed === undefined)
    throw new Refusal(
      `Cairn does not run under ${name}, even with its sandbox and limits lifted (${failure}). Check that the user ${unit.user ?? "of the unit"} may run ${program}, and that no root directory or security policy hides it. "journalctl -u 'cairn-trial-*'" shows what systemd reported`,
      again(),
    );
  // The search assumes that the first failure was caused by the unit, and not by a moment of overload.
  if (needed.length === 1 && (await failureWith([])) === undefined)
    throw new Refusal(
      `Cairn failed one trial under ${name} and passed another: check the machine's load and the unit's limits`,
      again(),
    );
  print("\nA trial succeeded with this drop-in, and needs each of its changes:\n");
  for (const line of [...dropInCommands(name, dropIns, needed.flat()).split("\n"), ""]) print(line);
  throw new Refusal(
    `Cairn does not run under ${name} as it is. If you accept that the drop-in loosens the unit, run the commands above as root`,
    again(),
  );
}

/** The shell commands that add a drop-in. systemd applies drop-ins by name, so it is named to follow the sorted `dropIns`. */
export function dropInCommands(unit: string, dropIns: readonly string[], lines: readonly Setting[]): Shell {
  const folder = `/etc/systemd/system/${unit}.d`;
  const last = dropIns.at(-1) ?? "";
  const file = last < "zz-sandbox.conf" ? "zz-sandbox.conf" : last.replace(/\.conf$/, "_cairn.conf");
  const settings = hereDocument(["[Service]", ...lines.map((line) => line.join("="))]);
  return sh`mkdir -p ${folder}\ncat > ${folder}/${file} ${[settings]}\nsystemctl daemon-reload`;
}
