// The host's end of --ssh. It runs the driver's commands, and all that it starts or stores belongs to the connection:
// when the driver has gone, each command ends at its next safe point, and the files are deleted.

import { existsSync } from "node:fs";
import { machine } from "node:os";
import { createInterface } from "node:readline";
import type { Readable } from "node:stream";
import { errorText } from "../../../base/error-text.ts";
import { CAIRN_RELEASE } from "../../../base/version.ts";
import { userEnvironment } from "../../../node/process/node-variables.ts";
import { IS_EXECUTABLE, OWN_IMAGE, ownCommand } from "../../../node/process/own-files.ts";
import { programsNamed, spawn } from "../../../node/programs.ts";
import { outliveTerminal } from "../../host/procedure/hang-up.ts";
import { KUBECONFIGS, kubectl } from "../../host/procedure/kubernetes.ts";
import { type Line, MARK_VARIABLE, parseLine } from "../../host/procedure/lines.ts";
import { tryProgram } from "../../host/procedure/programs.ts";
import { HostLock } from "./host-lock.ts";
import { LentFiles } from "./lent-files.ts";
import {
  type Ending,
  framesOf,
  HEARTBEAT_MILLIS,
  REPLY_MARK,
  type Reply,
  type Request,
  SILENT_HEARTBEATS_MAX,
} from "./protocol.ts";

/** Another user may be able to write to a directory of backups, or for temporary files, but not to these. */
const PLACES = { lock: "/run/cairn-ssh.lock", folder: "/var/lib/cairn-ssh" };
const PROBLEM_LINES = 2;

export async function agentCommand(): Promise<void> {
  outliveTerminal();
  process.on("SIGTERM", () => process.stdin.destroy());
  await serve(process.stdin, (text) => process.stdout.write(text), PLACES);
}

/** Resolves when the input has ended, and nothing of the session is left. */
export async function serve(
  input: Readable,
  write: (text: string) => void,
  places: typeof PLACES,
): Promise<void> {
  const reply = (one: Reply): void => write(`\n${REPLY_MARK}${JSON.stringify(one)}\n`);
  const [files, lock, gone] = [
    new LentFiles(places.folder),
    new HostLock(places.lock),
    new AbortController(),
  ];
  const respond = async (request: Request, onLine: (line: Line) => void): Promise<Ending> => {
    if ("file" in request) return { code: 0, stdout: await files.receive(request.file), problem: "" };
    if ("kubectl" in request) {
      const outcome = await tryProgram(kubectl(...request.kubectl));
      return outcome.ok
        ? { code: 0, stdout: outcome.output, problem: "" }
        : { code: 1, stdout: "", problem: outcome.problem };
    }
    const run = (): Promise<Ending> => runCairn(request, onLine, gone.signal);
    if (request.holder === undefined) return await run();
    files.removeAbandoned();
    return await lock.with(request.holder, gone.signal, (text) => onLine({ kind: "waiting", text }), run);
  };
  const hasKubectl = KUBECONFIGS.some(existsSync) && programsNamed("kubectl", process.env).length > 0;
  reply({ cairn: CAIRN_RELEASE, hasKubectl, machine: machine(), isExecutable: IS_EXECUTABLE });
  const running: Promise<void>[] = [];
  let silent = 0;
  const timer = setInterval(
    () => ++silent > SILENT_HEARTBEATS_MAX && input.destroy(),
    HEARTBEAT_MILLIS,
  ).unref();
  try {
    for await (const frame of framesOf(input)) {
      silent = 0;
      if (frame instanceof Uint8Array) files.append(frame);
      else
        running.push(
          respond(frame, (line) => reply({ id: frame.id, line }))
            .catch((error: unknown) => ({ code: 1, stdout: "", problem: errorText(error) }))
            .then((ending) => reply({ id: frame.id, ending })),
        );
    }
  } catch {
    // A connection that breaks has ended too.
  }
  clearInterval(timer);
  gone.abort();
  files.cutShort();
  await Promise.all(running);
  files.remove();
}

function runCairn(
  { args, input = "" }: Extract<Request, { args: unknown }>,
  onLine: (line: Line) => void,
  gone: AbortSignal,
): Promise<Ending> {
  gone.throwIfAborted();
  const [program, ...words] = [...ownCommand("cairn"), ...args];
  const env = { ...userEnvironment(), [MARK_VARIABLE]: "1" };
  // An upgrade replaces the file that this agent was started from.
  const child = spawn(IS_EXECUTABLE ? OWN_IMAGE : program, words, { env, argv0: program });
  // That ends a command which has not begun its plan, and tells any other that nobody waits for it.
  const hangUp = (): void => void child.kill("SIGHUP");
  gone.addEventListener("abort", hangUp);
  child.stdin.on("error", () => {}).end(input);
  const chunks: Buffer[] = [];
  let last: string[] = [];
  child.stdout.on("data", (chunk: Buffer) => chunks.push(chunk));
  createInterface({ input: child.stderr }).on("line", (raw: string) => {
    const line = parseLine(raw);
    if (line.text !== "") last = [...last, line.text].slice(-PROBLEM_LINES);
    onLine(line);
  });
  return new Promise<Ending>((resolve, reject) => {
    child.on("error", reject).on("close", (code, signal) =>
      resolve({
        code: code ?? 1,
        stdout: Buffer.concat(chunks).toString(),
        problem: last.join(" ") || `cairn has ended with ${code ?? signal}`,
      }),
    );
  }).finally(() => gone.removeEventListener("abort", hangUp));
}
