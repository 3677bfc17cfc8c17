// The drop-in with which `cairn member switch` makes a unit run another program. It survives an upgrade of the package
// that owns the unit.
import { Refusal } from "../host/procedure/plan.ts";
import type { MemberSettings } from "../host/settings/member-settings.ts";

/** The rest of the ExecStart= line is copied as it is written, so that its prefixes, quotes and specifiers keep their meaning. */
export function programDropIn(
  { unit, launcher }: Pick<MemberSettings, "unit" | "launcher">,
  program: string,
  isCairn: boolean,
): { readonly path: string; readonly text: string } {
  const { around, program: current } = launcher!;
  if (around === undefined)
    throw new Refusal(
      `${unit} runs ${current} through a script or a variable: put ${program} in its place there, and repeat this command`,
    );
  // Debian's unit has Type=notify, and Cairn notifies systemd from a child process.
  const notify = isCairn ? "NotifyAccess=all\n" : "";
  const line = around.join(program.replaceAll("%", "%%"));
  return {
    path: `/etc/systemd/system/${unit}.d/zz-program.conf`,
    text: `# Written by cairn member switch.\n[Service]\n${notify}ExecStart=\nExecStart=${line}\n`,
  };
}
