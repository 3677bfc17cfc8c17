// An operator who brings a cluster back with nothing but what is printed: a member's last log line or the doctor's
// steps, and then the "Next" lines of each command. It must never look into a data directory or invent a command.

import { appendFileSync } from "node:fs";
import { dirname, join } from "node:path";
import { shellWords } from "../../src/base/shell.ts";
import { describing } from "../../test/framework/member-commands.ts";
import { nextLines } from "../../test/framework/next-lines.ts";
import { runCommand, tail } from "../../test/framework/process/command.ts";
import { ownProgram } from "../../test/framework/process/own-programs.ts";
import type { Server } from "../../test/framework/server.ts";
import { until } from "../../test/framework/until.ts";
import { readHistory } from "./history.ts";
import { succeeds, withClient } from "./members.ts";

/** How long running members get to recover by themselves. */
const RECOVERY_MILLIS = 45_000;
/** Each of three members may need its own repair, after a first attempt to start them. */
const ROUNDS_MAX = 4;
/** A longer chain of "Next" lines is a loop. */
const CHAIN_MAX = 10;
const LOGGED_COMMAND = /cairn (?:restore|member \w+)(?: --[\w-]+(?:=[^\s"]*[\w/])?)+/;

type Step = { readonly on?: string; readonly command?: string };

export class Operator {
  readonly #dir: string;
  readonly #servers: readonly Server[];
  /** Every step that was taken. A run of the doctor changes nothing, and does not count. */
  readonly commands: string[] = [];
  #collectedFiles = 0;

  constructor(dir: string, servers: readonly Server[]) {
    this.#dir = dir;
    this.#servers = servers;
  }

  /** Starts the members, and follows the advice until all of them serve. Throws if that does not happen. */
  async bringBack(): Promise<void> {
    for (const server of this.#servers) await start(server);
    for (let round = 0; ; round++) {
      const down = await this.#membersThatStayDown();
      const server = down.find(({ running }) => !running) ?? down[0];
      if (server === undefined) return;
      if (round === Math.min(ROUNDS_MAX, this.#servers.length + 1))
        throw new Error(`${server.options.name} does not serve: ${tail(server.log(), 1).slice(0, 400)}`);
      const logged = round === 0 ? loggedStep(server) : undefined;
      // The line that names the best member also says to stop all of them first.
      if (logged?.on !== undefined) await Promise.all(this.#servers.map((each) => each.stop()));
      const steps = logged === undefined ? await this.#doctorSteps(server) : [logged];
      for (const step of steps) await this.#follow(server, step);
    }
  }

  async #membersThatStayDown(): Promise<readonly Server[]> {
    let down = this.#servers;
    const isSettled = async (): Promise<boolean> => {
      const serving = await Promise.all(this.#servers.map(serves));
      down = this.#servers.filter((_, index) => !serving[index]);
      const isFirstStart = this.commands.length === 0;
      if (isFirstStart && down.length === serving.length && down.every((server) => loggedStep(server)?.on))
        return true;
      const exited = down.filter(({ running }) => !running).length;
      return exited === down.length || exited > this.#servers.length / 2;
    };
    await succeeds(until(isSettled, "members that serve or exit", RECOVERY_MILLIS, 300));
    return down;
  }

  /** Runs the doctor as on the member's node, and returns its output. */
  doctor(server: Server, words = ""): Promise<string> {
    const { clientUrl, options, logFile } = server;
    const flags = [`--endpoints=${clientUrl}`, `--data-dir=${options.dataDir}`, `--log-file=${logFile}`];
    return this.#run(`cairn doctor ${words} ${shellWords(flags)}`);
  }

  async #doctorSteps(server: Server): Promise<readonly Step[]> {
    const stepsOf = (report: string): Step[] => JSON.parse(report).findings[0]?.fix ?? [];
    const steps = stepsOf(await this.doctor(server, "--output=json"));
    if (!steps.some(({ command }) => command?.startsWith("cairn doctor collect"))) return steps;
    const files: string[] = [];
    for (const each of this.#servers) {
      files.push(`${each.options.name}-${++this.#collectedFiles}.json.gz`);
      await this.doctor(each, `collect ${files.at(-1)}`);
    }
    return stepsOf(await this.#run(`cairn doctor --output=json --from=${files.join(" --from=")}`));
  }

  /** Runs a step on its node, or else on that of `here`, and then the steps that it prints. */
  async #follow(here: Server, { on, command = "" }: Step, depth = 0): Promise<void> {
    const server = this.#servers.find(({ options }) => options.name === on) ?? here;
    if (/^(start |cairn member start)/.test(command)) {
      if (!server.running) this.commands.push(command);
      await start(server);
      await succeeds(until(async () => !server.running || serves(server), "the start", 10_000, 300));
      return;
    }
    if (!/^cairn (restore|member) /.test(command) || depth === CHAIN_MAX) return;
    // On a node of its own, a command finds the member and its peers in its unit or manifest.
    const location = describing(server).filter((flag) => !command.includes(flag.split("=")[0]!));
    if (command.startsWith("cairn member join") && !command.includes("--endpoints"))
      location.push(
        `--endpoints=${this.#servers.filter((other) => other !== server).map(({ clientUrl }) => clientUrl)}`,
      );
    this.commands.push(command);
    const output = await this.#run(
      [command, ...location.map((word) => shellWords([word]))].join(" "),
      "2>&1",
    );
    for (const next of nextLines(output)) {
      const on = /^m\d/.exec(next.on)?.[0];
      if (on !== undefined) await this.#follow(server, { ...next, on }, depth + 1);
    }
  }

  async #run(command: string, redirection = ""): Promise<string> {
    const env = { PATH: `${dirname(ownProgram("cairn"))}:${process.env["PATH"]}` };
    const options = { cwd: this.#dir, env, timeoutMs: 120_000 };
    const { stdout, stderr } = await runCommand(["sh", "-c", `exec ${command} ${redirection}`], options);
    appendFileSync(join(this.#dir, "operator.log"), `$ ${command}\n${stdout}${stderr}\n`);
    return stdout;
  }
}

/** A member that waits goes on logging its elections, so the last error counts. */
function loggedStep(server: Server): Step | undefined {
  const line =
    server
      .log()
      .split("\n")
      .findLast((each) => /^{"level":"(error|fatal)"/.test(each)) ?? "";
  const command = (LOGGED_COMMAND.exec(line) ?? /cairn member join/.exec(line))?.[0];
  return command === undefined ? undefined : { command, on: JSON.parse(line)["best-member"] };
}

async function start(server: Server): Promise<void> {
  if (server.running) return;
  await server.kill();
  server.spawn();
}

async function serves(server: Server): Promise<boolean> {
  if (!server.running || (await server.httpStatus("/health")) !== 200) return false;
  return succeeds(
    withClient(server, (client) => client.kv.put("/probe", "").then(() => readHistory(client)), 5000),
  );
}
