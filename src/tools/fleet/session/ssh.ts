// Starts the agent as root on another machine, through the system's ssh with the user's configuration and host keys.
import type { ChildProcessWithoutNullStreams } from "node:child_process";
import { sh } from "../../../base/shell.ts";
import { userEnvironment } from "../../../node/process/node-variables.ts";
import { spawn, trustedProgram } from "../../../node/programs.ts";
import { ignoringHangUp } from "../../host/procedure/programs.ts";
import { BOOTSTRAP } from "./bootstrap.ts";

/** Several hosts are asked at once, so none may prompt. A connection that falls silent fails after half a minute. */
const OPTIONS = [
  ...["BatchMode=yes", "ConnectTimeout=15", "ServerAliveInterval=5", "ServerAliveCountMax=6"],
  // As scp does, this switches off what is meant for logins. Another terminal could keep a master connection open.
  ...["RemoteCommand=none", "PermitLocalCommand=no", "ClearAllForwardings=yes", "ControlMaster=no"],
];
const AS_ROOT = '[ "$(id -u)" = 0 ] && exec sh -c "$1"; exec sudo -n sh -c "$1"';

export function ssh(destination: string): ChildProcessWithoutNullStreams {
  const command = sh`sh -c ${AS_ROOT} sh ${BOOTSTRAP}`;
  const words = [...OPTIONS.flatMap((option) => ["-o", option]), "-T", "--", destination, command];
  const env = userEnvironment();
  const path = trustedProgram("ssh", env);
  // The error of a missing program must not be taken for the exit code of the agent.
  const [program, ...all] = path === undefined ? ["ssh", ...words] : ignoringHangUp([path, ...words]);
  return spawn(program!, all, { env });
}
