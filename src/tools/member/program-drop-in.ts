// The steps with which `cairn member switch` makes a unit run another program. They change no file that a package or a
// playbook owns, except for a link to that very program.
import { existsSync, lstatSync } from "node:fs";
import { isSamePath } from "../../node/host/same-path.ts";
import { programsNamed } from "../../node/programs.ts";
import { readText } from "../../node/read-text.ts";
import { Refusal, type Step } from "../host/procedure/plan.ts";
import { ETCD_PATHS, managedUnitOf } from "../host/settings/installation.ts";
import { MachineFiles } from "../host/settings/machine-files.ts";
import type { MemberSettings } from "../host/settings/member-settings.ts";
import { PROGRAM_DROP_IN, scriptPathOf, scriptText } from "../host/settings/program-script.ts";
import { UnitFiles } from "../host/settings/systemd/unit-files.ts";
import { launchOfUnit } from "../host/settings/units.ts";
import { editStep, replaceLinkStep } from "./configuration.ts";

const SYSTEMD_PATH = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin";

/** The paths over which the script is mounted. There are none if the unit names the program, and will go on doing so. */
export function coveredPaths(settings: MemberSettings, program: string, isCairn: boolean): string[] {
  const files = new MachineFiles("");
  const own = launchOfUnit(settings.unit!, new UnitFiles(files, PROGRAM_DROP_IN))?.origin ?? settings;
  const named = own.launcher!.program;
  const [path = named] = programsNamed(named, { PATH: SYSTEMD_PATH });
  if (!/^\/[\w./+@-]+$/.test(path))
    throw new Refusal(
      `${settings.unit} runs ${named}: put ${program} in its place there, and repeat this command`,
    );
  if (path !== program) return [path];
  // The owner of the unit will put one of etcd's usual paths back.
  const isManaged = isCairn && managedUnitOf(own, files) !== undefined;
  return isManaged ? ETCD_PATHS.filter((one) => existsSync(one) && !isSamePath(one, program)) : [];
}

export function dropInText(unit: string, covered: readonly string[], isCairn: boolean): string {
  const lines = [
    "# Written by cairn member switch.",
    "[Service]",
    // Debian's unit has Type=notify, and Cairn notifies systemd from a child process.
    ...(isCairn ? ["NotifyAccess=all"] : []),
    ...covered.map((path) => `BindReadOnlyPaths=${scriptPathOf(unit)}:${path}`),
  ];
  return `${lines.join("\n")}\n`;
}

/** Returns no steps if the unit runs this program already. */
export function programSteps(settings: MemberSettings, program: string, isCairn: boolean): Step[] {
  const unit = settings.unit!;
  const [path, script] = [`/etc/systemd/system/${unit}.d/${PROGRAM_DROP_IN}`, scriptPathOf(unit)];
  const covered = coveredPaths(settings, program, isCairn);
  if (covered.length === 0 && !existsSync(path)) return [];
  const text = dropInText(unit, covered, isCairn);
  const links = covered.filter((one) => isSamePath(one, program));
  if (links.some((one) => !lstatSync(one).isSymbolicLink()))
    throw new Refusal(
      `${unit} runs ${links[0]}, which is the same file as ${program}: give that path in --program`,
    );
  const isWritten = covered.length === 0 || readText(script) === scriptText(program);
  return [
    ...links.map((link) => replaceLinkStep(link, scriptText(program))),
    ...(isWritten
      ? []
      : [
          editStep(
            `Write ${script}, which starts ${program}.`,
            () => script,
            () => scriptText(program),
            0o755,
          ),
        ]),
    ...(readText(path) === text
      ? []
      : [
          editStep(
            `Let ${unit} run ${program}. Its flags stay as they are.`,
            () => path,
            () => text,
          ),
        ]),
  ];
}
