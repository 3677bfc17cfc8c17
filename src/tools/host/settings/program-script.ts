// How `cairn member switch` makes a unit run another program: systemd mounts a script over the unit's own program, for
// that unit alone. So ExecStart= stays with the owner of the unit, and all later changes to it apply.
import { sh } from "../../../base/shell.ts";
import type { MachineFiles } from "./machine-files.ts";

export const PROGRAM_DROP_IN = "zz-program.conf";

/** A directory that is mounted without the right to execute, as /run and /var often are, would keep it from running. */
export function scriptPathOf(unit: string): string {
  return `/etc/cairn/${unit}.sh`;
}

/** `program` needs no quotes. The mount follows links, so a link to the program would make the script start itself. */
export function scriptText(program: string): string {
  const loop = sh`echo "$0 is a link to ${program}. Run cairn member switch again." >&2`;
  return `#!/bin/sh\n# Written by cairn member switch.\n[ ! ${program} -ef "$0" ] || { ${loop}; exit 1; }\nexec ${program} "$@"\n`;
}

/** The program that the script of this unit starts. */
export function scriptedProgram(unit: string, files: MachineFiles): string | undefined {
  return /^exec (\/\S+) "\$@"$/m.exec(files.text(scriptPathOf(unit)) ?? "")?.[1];
}
