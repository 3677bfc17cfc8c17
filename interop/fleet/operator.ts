// Plays an operator who types only what the manual and the `Next` lines print, and whose commands may be interrupted.
import { readFileSync } from "node:fs";
import { check } from "../../test/framework/case.ts";
import type { Job, Machine } from "./machine.ts";
import { PASSWORD, type Site } from "./site.ts";

export const INTERRUPTIONS = ["Ctrl-C", "a kill", "a cut connection", "a hang-up under nohup"] as const;

/** It strikes at the line of progress with this index. */
export type Interruption = { readonly kind: (typeof INTERRUPTIONS)[number]; readonly line: number };

export type Typed = { readonly command: string; readonly code: number | null; readonly output: string };

export const LOGINS = ["flag", "prompt", "variable"] as const;

/** A step of the driver, or of a host's command. */
const PROGRESS = /^Copying |\[\d+\/\d+\] /gm;
const LINES_MAX = 8;

export class Operator {
  /** Called after each command. */
  onTyped: (typed: Typed) => void = () => {};
  readonly #site: Site;
  readonly #login: (typeof LOGINS)[number];

  constructor(site: Site, login: (typeof LOGINS)[number]) {
    this.#site = site;
    this.#login = login;
  }

  /** A line of the manual, with the login that this operator adds to it. */
  withLogin(command: string): string {
    if (!this.#site.hasLogins || this.#login === "variable") return command;
    return `${command} --user ${this.#login === "flag" ? `root:${PASSWORD}` : "root"}`;
  }

  async type(
    command: string,
    on?: Machine,
    { interruption, forgetsLogin }: { interruption?: Interruption | undefined; forgetsLogin?: boolean } = {},
  ): Promise<Typed> {
    const hasVariable = this.#site.hasLogins && this.#login === "variable" && !forgetsLogin;
    const line = interruption?.kind === "a hang-up under nohup" ? `nohup ${command}` : command;
    const job = this.#site.start(line, on, hasVariable ? { ETCDCTL_USER: `root:${PASSWORD}` } : {});
    let hasStruck = interruption === undefined;
    job.onOutput(() => {
      if (hasStruck || (job.output.match(PROGRESS)?.length ?? 0) <= interruption!.line) return;
      hasStruck = true;
      strike(job, interruption!);
    });
    const typed = { command, code: await job.ended, output: job.output };
    this.onTyped(typed);
    return typed;
  }

  /** Sound input must not be refused. Returns the last command, after which nothing is left to type. */
  async carryOut(command: string, on?: Machine): Promise<Typed> {
    const typed = await this.type(command, on);
    check(typed.code === 0, `sound input was refused: ${command}: ${errorOf(typed)}`);
    return await this.follow(typed);
  }

  /** Types the `Next` lines that are commands, and those that they print. */
  async follow(typed: Typed, left = LINES_MAX): Promise<Typed> {
    const [next] = this.nextLines(typed);
    if (next === undefined) return typed;
    check(left > 0, `the Next lines do not end: ${next.command}`);
    const done = await this.type(next.command, next.on);
    check(done.code === 0, `a Next line does not run: ${next.command}: ${errorOf(done)}`);
    const rest = this.nextLines(typed).slice(1);
    const hasOwn = this.nextLines(done).length > 0 || rest.length === 0;
    const output = rest.map(({ on, command }) => `Next, on ${on.name}: ${command}\n`).join("");
    return await this.follow(hasOwn ? done : { ...done, output }, left - 1);
  }

  nextLines({ output }: Typed): { readonly on: Machine; readonly command: string }[] {
    const machines = [this.#site.operator, ...this.#site.nodes.map(({ machine }) => machine)];
    return [...output.matchAll(/^Next, on (.*?): (cairn (?!doctor).*)$/gm)].map(([line, name, command]) => {
      const on = machines.find((one) => one.name === name);
      check(on !== undefined, `a Next line does not run, because it names no machine: ${line}`);
      return { on: on!, command: command! };
    });
  }

  /** Returns the last command. The manual says to run an interrupted command again. */
  async carryOutInterrupted(command: string, interruption: Interruption, on?: Machine): Promise<Typed> {
    const typed = await this.type(command, on, { interruption });
    if (interruption.kind === "a hang-up under nohup")
      check(
        /^Done/m.test(typed.output) || typed.code === 0,
        `a hang-up under nohup has ended ${command}: ${errorOf(typed)}`,
      );
    const hasWay = typed.code === 0 || this.nextLines(typed).length > 0;
    return await (hasWay ? this.follow(typed) : this.carryOut(command, on));
  }
}

export function errorOf({ output, code }: Typed): string {
  return /^Error: .*(\n .*)*/m.exec(output)?.[0] ?? `exit code ${code}`;
}

function childrenOf(pid: number): number[] {
  return readFileSync(`/proc/${pid}/task/${pid}/children`, "utf8").split(" ").filter(Boolean).map(Number);
}

/** The job's first process only enters the machine, and the command is its child. */
function strike({ pid }: Job, { kind }: Interruption): void {
  try {
    const [command] = childrenOf(pid) as [number];
    const ssh = childrenOf(command);
    const signals = {
      "Ctrl-C": "SIGINT",
      "a hang-up under nohup": "SIGHUP",
      "a kill": "SIGKILL",
      "a cut connection": "SIGKILL",
    };
    // The kernel closes the connection of an ssh that is killed. A terminal signals all processes of its job.
    const struck = kind === "a kill" ? [command] : kind === "a cut connection" ? ssh : [command, ...ssh];
    for (const one of struck) process.kill(one, signals[kind]);
  } catch {
    // The command has just ended.
  }
}
