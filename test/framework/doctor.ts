// Runs this checkout's `cairn doctor`, which must inspect only the cluster that its flags name.
import { type CommandOptions, type CommandResult, runCommand } from "./process/command.ts";
import { ownProgram } from "./process/own-programs.ts";

/** A finding of `--output=json`. */
export interface Finding {
  readonly id: string;
  readonly severity: string;
  readonly stage: string;
  readonly summary: string;
  readonly evidence: readonly unknown[];
  readonly fix: readonly { readonly command?: string; readonly on?: string }[];
}

/** Clears environment variables that could point to another cluster. */
const NO_CLUSTER = {
  ...Object.fromEntries(
    ["ENDPOINTS", "CACERT", "CERT", "KEY", "USER", "PASSWORD"].map((name) => [`ETCDCTL_${name}`, ""]),
  ),
  CAIRN_LAB_KUBECONFIG: "",
};

/** `launcher` is a command that runs its arguments. */
export function doctor(
  args: readonly string[],
  { launcher = [], ...options }: Omit<CommandOptions, "env"> & { readonly launcher?: readonly string[] } = {},
): Promise<CommandResult> {
  const argv = [...launcher, ownProgram("cairn"), "doctor", ...args];
  return runCommand(argv, { ...options, env: NO_CLUSTER });
}
