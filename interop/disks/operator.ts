// An operator who brings a cluster back with nothing but what is printed: a member's last log line or the doctor's
// steps, and then the "Next" lines of each command. It must never look into a data directory or invent a command.

import { appendFileSync } from "node:fs";
import { dirname, join } from "node:path";
import { shellWords } from "../../src/base/shell.ts";
import { LiteralOperator, type Terminal } from "../../test/framework/literal-operator.ts";
import { describing } from "../../test/framework/member-commands.ts";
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
const LOGGED_COMMAND = /cairn (?:restore|member \w+)(?: --[\w-]+(?:=[^\s"]*[\w/])?)+/;

export class Operator {
  readonly #dir: string;
  readonly #servers: readonly Server[];
  /** Every step that was taken. A run of the doctor changes nothing, and does not count. */
  readonly commands: string[] = [];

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
      const operator = this.#operatorAt(server);
      if (logged === undefined) await operator.work(async () => true);
      else await operator.follow({ ...logged, on: logged.on ?? server.options.name! });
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
  async doctor(server: Server): Promise<string> {
    return (await this.#type(server, "cairn doctor")).output;
  }

  #operatorAt(here: Server): LiteralOperator {
    return new LiteralOperator({
      terminals: [...new Set([here, ...this.#servers])].map((server) => ({
        // A damaged directory may have lost the member's name.
        names: [server.options.name!, ...(server === here ? ["", "default"] : [])],
        run: (command) => this.#type(server, command),
      })),
      sharesFiles: true,
      works: async () => (await Promise.all(this.#servers.map(serves))).every(Boolean),
      byHand: async ({ on, command }) => {
        const server = this.#servers.find(({ options }) => options.name === on);
        if (server !== undefined && command.startsWith("start ")) await this.#start(server, command);
      },
    });
  }

  async #start(server: Server, command: string): ReturnType<Terminal["run"]> {
    if (!server.running) this.commands.push(command);
    await start(server);
    await succeeds(until(async () => !server.running || serves(server), "the start", 10_000, 300));
    return { code: server.running ? 0 : 1, output: "" };
  }

  /** On a node of its own, a command finds the member and its peers in its unit or manifest. Here it gets flags. */
  async #type(server: Server, command: string): ReturnType<Terminal["run"]> {
    if (command.startsWith("cairn member start")) return await this.#start(server, command);
    const { clientUrl, options, logFile } = server;
    const flags: string[] = [];
    if (/^cairn (restore|member) /.test(command)) {
      this.commands.push(command);
      flags.push(...describing(server));
      const others = this.#servers.filter((other) => other !== server).map((other) => other.clientUrl);
      if (command.startsWith("cairn member join")) flags.push(`--endpoints=${others}`);
    } else if (!command.startsWith("cairn doctor")) return { code: 0, output: "" };
    else if (!command.includes("--from"))
      flags.push(`--endpoints=${clientUrl}`, `--data-dir=${options.dataDir}`, `--log-file=${logFile}`);
    const line = `${command} ${shellWords(flags.filter((flag) => !command.includes(flag.split("=")[0]!)))}`;
    const env = { PATH: `${dirname(ownProgram("cairn"))}:${process.env["PATH"]}` };
    const settings = { cwd: this.#dir, env, timeoutMs: 120_000 };
    const { code, stdout } = await runCommand(["sh", "-c", `exec ${line} 2>&1`], settings);
    appendFileSync(join(this.#dir, "operator.log"), `$ ${line}\n${stdout}\n`);
    return { code, output: stdout };
  }
}

/** A member that waits goes on logging its elections, so the last error counts. */
function loggedStep(server: Server): { command: string; on?: string } | undefined {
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
