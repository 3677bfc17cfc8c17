// Runs a script as root on another machine, through the system's ssh with the user's configuration and host keys. A
// secret goes to the script's stdin, and never into a command line.
import { spawn } from "node:child_process";
import { createInterface } from "node:readline";
import { Readable } from "node:stream";
import { pipeline } from "node:stream/promises";
import { type Shell, sh } from "../../base/shell.ts";
import { findProgram } from "../../node/host/installed-program.ts";
import { userEnvironment } from "../../node/process/node-variables.ts";
import { type Line, parseLine } from "../host/procedure/lines.ts";
import { ignoringHangUp } from "../host/procedure/programs.ts";

export type Script = {
  /** One line for sh, which finds `args` in "$@". */
  readonly text: string;
  readonly args?: readonly Shell[];
  readonly input?: AsyncIterable<Uint8Array> | string | undefined;
  /** Called for each line of stderr, as it arrives. */
  readonly onLine?: ((line: Line) => void) | undefined;
};

/** `problem` is the end of stderr. The code is 255 if the connection has failed, and the script may then still run. */
export type Ending = { readonly code: number; readonly stdout: string; readonly problem: string };

/** Never rejects. */
export type Transport = (destination: string, script: Script) => Promise<Ending>;

export const SSH_FAILED = 255;

/** Several hosts are asked at once, so none may prompt. A connection that falls silent fails after half a minute. */
const OPTIONS = [
  ...["BatchMode=yes", "ConnectTimeout=15", "ServerAliveInterval=5", "ServerAliveCountMax=6"],
  // As scp does, this switches off what is meant for logins. Another terminal could keep a master connection open.
  ...["RemoteCommand=none", "PermitLocalCommand=no", "ClearAllForwardings=yes", "ControlMaster=no"],
];
const AS_ROOT = '[ "$(id -u)" = 0 ] && exec sh -c "$@"; exec sudo -n sh -c "$@"';
/** Neither sshd nor sudo reads the profile that would add these. */
const PATH = "PATH=$PATH:/usr/local/bin:/opt/cairn/bin";
/** ssh follows the reason for a changed host key with a line that does not name it. */
const PROBLEM_LINES = 2;

export const ssh: Transport = (destination, { text, args = [], input = "", onLine }) => {
  const command = sh`sh -c ${AS_ROOT} sh ${`${PATH}; ${text}`} sh ${args}`;
  const words = [...OPTIONS.flatMap((option) => ["-o", option]), "-T", "--", destination, command];
  const env = userEnvironment();
  // The error of a missing program must not be taken for the exit code of the script.
  const [program, ...all] = findProgram("ssh", env) ? ignoringHangUp(["ssh", ...words]) : ["ssh", ...words];
  const child = spawn(program!, all, { env });
  // The script's exit code says whether it has missed its input.
  pipeline(Readable.from(input), child.stdin).catch(() => {});
  const chunks: Buffer[] = [];
  let last: string[] = [];
  child.stdout.on("data", (chunk: Buffer) => chunks.push(chunk));
  createInterface({ input: child.stderr }).on("line", (raw: string) => {
    const line = parseLine(raw);
    if (line.text !== "") last = [...last, line.text].slice(-PROBLEM_LINES);
    onLine?.(line);
  });
  return new Promise((resolve) => {
    child.on("error", ({ message }) =>
      resolve({ code: SSH_FAILED, stdout: "", problem: `ssh cannot be started (${message})` }),
    );
    child.on("close", (code, signal) =>
      resolve({
        code: code ?? SSH_FAILED,
        stdout: Buffer.concat(chunks).toString(),
        problem: last.join(" ") || `ssh has ended with ${code ?? signal}`,
      }),
    );
  });
};
