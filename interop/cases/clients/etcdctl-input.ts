// Compares our etcdctl with the real one for every command that reads input: the same keystrokes must give the same
// output and exit code. The input stays open, as on a terminal or an open pipe.
import { spawn } from "node:child_process";
import { once } from "node:events";
import type { Readable } from "node:stream";
import { type Case, equal, match, type Suite, withServer } from "../../../test/framework/case.ts";
import { programs } from "../../../test/framework/needs.ts";
import { realPeer } from "../../../test/framework/peers/go-programs.ts";
import { killOnExit } from "../../../test/framework/process/children.ts";
import { mustRun } from "../../../test/framework/process/command.ts";
import { ownProgram } from "../../../test/framework/process/own-programs.ts";
import type { ServerCommand } from "../../../test/framework/server.ts";

/** A command, followed by pairs of expected output and the keystrokes to send after that output. */
type Dialogue = readonly [command: string, ...steps: string[]];

const DIALOGUE_MILLIS_MAX = 30_000;
const ROOT = "--user=root:pw";

const EVERYWHERE: readonly Dialogue[] = [
  [`${ROOT} user add a --interactive=false`, "", "  one two\n"],
  ["--user=a:one user get a"],
  [`${ROOT} user passwd a --interactive=false`, "", "voilà\n"],
  ["--user=a user get a", "Password: ", "voilà\n"],
  [`${ROOT} user add empty --interactive=false`, "", "\n"],
  [`${ROOT} user add b`, "of b: ", " x y \n", "confirmation: ", "x y\n"],
  ["'--user=b:x y' user get b"],
  [`${ROOT} user passwd b`, "of b: ", "one\ntwo\n"],
  [`${ROOT} user passwd b`, "of b: ", "\n"],
  ["--user=root user passwd b --interactive=false", "", "new\n", "Password: ", "pw\n"],
  ["--user=root txn", "Password: ", "pw\n\nput k v\n\n\n"],
  [`${ROOT} txn -i`, "compares:", 'value("k") = "v"\n\n', "success", "get k\n\n", "failure", "\n"],
  [`${ROOT} txn -i`, "compares:", "wrong\n"],
  [`${ROOT} txn`, "", "\nwrong\n"],
  ["--user=root watch -i", "Password: ", "pw\nwatch k --rev=1\n", "\nv", "watch k --wrong\n"],
  ["--user=root lock l true", "Password: ", "pw\n"],
  [
    `${ROOT} make-mirror --dest-user=root --dest-prefix=a --no-dest-prefix $ETCDCTL_ENDPOINTS`,
    "Password: ",
    "pw\n",
  ],
];

/** Dialogues with terminal control keys: Ctrl-D ends the input, and Ctrl-U, Ctrl-W and DEL erase. */
const ON_TERMINAL: readonly Dialogue[] = [
  ["--user=root put k", "", "two\nlines\n\u0004", "Password: ", "pw\r"],
  ["--user=root get k", "Password: ", "no\u0015word\u0017px\u007fw\r"],
  [`${ROOT} put k`, "", "\u0004"],
  [`${ROOT} user add c`, "of c: ", "\u0004"],
  [`${ROOT} txn -i`, "compares:", "\u0004"],
  [`${ROOT} watch -i`, "", "\u0004"],
];

/**
 * The command writes to descriptor 3, which separates its output from the terminal's echo. The echo depends on timing,
 * because the real etcdctl disables it only after printing its prompt.
 */
async function converse(command: string, steps: readonly string[], isTerminal: boolean): Promise<string> {
  const argv = isTerminal ? ["script", "-qe", "-c", command, "/dev/null"] : ["sh", "-c", command];
  const child = spawn(argv[0]!, argv.slice(1), {
    stdio: ["pipe", "ignore", "ignore", "pipe"],
    timeout: DIALOGUE_MILLIS_MAX,
    killSignal: "SIGKILL",
  });
  killOnExit(child);
  child.stdin!.on("error", () => {});
  let output = "";
  let at = 0;
  const receive = (text: string): void => {
    output += text;
    for (; at < steps.length && output.includes(steps[at]!); at += 2) child.stdin!.write(steps[at + 1]!);
  };
  (child.stdio[3] as Readable).setEncoding("utf8").on("data", receive);
  receive("");
  const [code] = await once(child, "close");
  if (child.killed) throw new Error(`${command} did not exit:\n${output}`);
  return `${output}exit code ${code}`;
}

async function transcript(server: ServerCommand, etcdctl: string, isTerminal: boolean): Promise<string[]> {
  const outputs: string[] = [];
  await withServer(server, {}, async ({ clientUrl }) => {
    for (const args of ["user add root:pw", "auth enable"])
      await mustRun([etcdctl, "--endpoints", clientUrl, ...args.split(" ")]);
    for (const [args, ...steps] of isTerminal ? [...EVERYWHERE, ...ON_TERMINAL] : EVERYWHERE) {
      const command = `export ETCDCTL_ENDPOINTS=${clientUrl}; exec '${etcdctl}' ${args} >&3 2>&3`;
      outputs.push(`${args}: ${await converse(command, steps, isTerminal)}`);
    }
  });
  return outputs;
}

export const suite: Suite = {
  schedule: "weekly/api",
  needs: programs("script"),
  covers: ["src/cli/", "src/tools/etcdctl/"],
};
export const cases: readonly Case[] = [false, true].map((isTerminal) => ({
  name: `input: etcdctl reads ${isTerminal ? "a terminal" : "an open pipe"} like the real one`,
  longOnly: true,
  run: async ({ subject }) => {
    const real = await transcript(subject, await realPeer("etcdctl"), isTerminal);
    match(real.join("\n"), /User: a.*User: b.*SUCCESS/s, "the real etcdctl gets the input");
    const ours = await transcript(subject, ownProgram("etcdctl"), isTerminal);
    equal(
      ours.filter((each, at) => each !== real[at]),
      real.filter((each, at) => each !== ours[at]),
      "differences",
    );
  },
}));
