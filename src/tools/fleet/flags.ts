// The flag --ssh, which runs a command for a whole cluster. The driver is loaded only if it is given.
import type { Invocation } from "../../cli/command.ts";
import type { FlagSpec } from "../../cli/flag.ts";
import { string, strings } from "../../cli/specs.ts";

type Run = (invocation: Invocation) => Promise<void>;

export const SSH: FlagSpec = strings(
  "ssh",
  "run on these hosts of the cluster, through ssh and sudo: cp1,admin@cp2",
);

export const EXECUTABLE: FlagSpec = string(
  "executable",
  "with --ssh: Cairn's executable or the folder of a release, for hosts that lack this release (default: this program)",
);

export const SSH_FLAGS: readonly FlagSpec[] = [SSH, EXECUTABLE];

const onEachHost = async (): Promise<Run> => (await import("./each.ts")).eachCommand;

export function orOverSsh(local: Run, driver: () => Promise<Run> = onEachHost): Run {
  return async (invocation) => (invocation.flags.changed(SSH.name) ? await driver() : local)(invocation);
}
