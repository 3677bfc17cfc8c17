// An operator at a rig, who types only what docs/recovery.md, the doctor or an earlier command has printed. A case
// must have no copy of those commands, and the operator never repeats one unless it is told to.

import {
  followLines,
  nextLines,
  type Reported,
  type Result,
  taskOf,
} from "../../../src/tools/lab/follower.ts";
import { check } from "../case.ts";
import { documentedProcedures } from "../documented.ts";
import type { NodeName } from "./layout.ts";
import type { Nodes } from "./nodes.ts";

export interface Typed {
  readonly on: NodeName;
  readonly command: string;
}

export interface Outcome extends Typed {
  readonly ok: boolean;
  /** Standard output and standard error, as a terminal shows them. */
  readonly output: string;
  readonly seconds: number;
}

/** Returns the commands of a recovery procedure, with each key of `values` replaced by its value. */
export function recoveryPage(heading: string, values: Readonly<Record<string, string>> = {}): Typed[] {
  const lines = documentedProcedures().get(heading);
  if (lines === undefined) throw new Error(`no page has the procedure "${heading}"`);
  const filled = (text: string): string =>
    Object.entries(values).reduce((rest, [example, value]) => rest.replaceAll(example, value), text);
  return lines.map(({ on, command }) => ({ on: filled(on) as NodeName, command: filled(command) }));
}

/** The `Next` lines that are commands, and not sentences. */
function nextOf({ output }: Result): Typed[] {
  return nextLines(output).flatMap(({ on, command }) => {
    const node = /^(cp\d)(?: or its replacement)?$/.exec(on)?.[1];
    return node !== undefined && /^(cairn|kubectl|etcdctl) /.test(command)
      ? [{ on: node as NodeName, command }]
      : [];
  });
}

export class Operator {
  readonly #nodes: Nodes;
  readonly #log: (text: string) => void;

  /** `log` receives every command with its output. */
  constructor(nodes: Nodes, log: (text: string) => void) {
    this.#nodes = nodes;
    this.#log = log;
  }

  /** Runs one command, which may fail. */
  async try({ on, command }: Typed): Promise<Outcome> {
    const start = performance.now();
    const { code, stdout: output } = await this.#nodes.try(on, `${command} 2>&1`);
    const seconds = Math.round((performance.now() - start) / 1000);
    this.#log(`${on}# ${command}\n${output}(exit code ${code} after ${seconds} s)\n`);
    return { on, command, ok: code === 0, output, seconds };
  }

  /** Runs the commands in order. Each must succeed. */
  async run(commands: readonly Typed[]): Promise<Outcome[]> {
    const outcomes: Outcome[] = [];
    for (const typed of commands) {
      outcomes.push(await this.try(typed));
      check(outcomes.at(-1)!.ok, `${typed.command} failed on ${typed.on}`);
    }
    return outcomes;
  }

  /**
   * Runs the commands, and after each one those that it names as the next, until none is left. A command may refuse, if
   * it names the way forward. One that has been carried out is not run again.
   */
  async follow(first: readonly Typed[]): Promise<Outcome[]> {
    const outcomes: Outcome[] = [];
    const done = new Set<string>();
    const ending = await followLines(first, {
      type: async (typed) => {
        const outcome = await this.try(typed);
        outcomes.push(outcome);
        if (outcome.ok && typed.command.includes("--apply")) done.add(taskOf(typed));
        return { code: outcome.ok ? 0 : 1, output: outcome.output };
      },
      read: (result, { on, command }) => {
        const named = nextOf(result).map((next) => ({
          on: next.on,
          command: next.command.replace("ITS-NEW-ADDRESS", this.#nodes.address(next.on)),
        }));
        const isStuck = named.every((next) => next.command === command || next.command === "cairn doctor");
        check(result.code === 0 || !isStuck, `${command} failed on ${on}`);
        return named.filter((typed) => !done.has(taskOf(typed)) && this.#nodes.running.includes(typed.on));
      },
    });
    check(ending === "done" || ending === "refused", `the Next lines lead to ${ending}`);
    return outcomes;
  }

  /**
   * Runs the doctor. `advice` has the `cairn member` and `cairn restore` commands of the first finding that has any, and
   * `first` has all commands of the first finding.
   */
  async doctor(
    on: NodeName,
  ): Promise<{ verdict: string; findings: Reported[]; ids: string[]; advice: Typed[]; first: Typed[] }> {
    const command = "cairn doctor --output=json";
    const { stdout } = await this.#nodes.try(on, command);
    const { verdict, findings } = JSON.parse(stdout) as { verdict: string; findings: Reported[] };
    this.#log(
      `${on}# ${command}\n${verdict}\n${findings.map(({ id, fix }) => `${id} ${JSON.stringify(fix)}\n`).join("")}`,
    );
    const advice =
      findings.map(({ fix }) => fix.filter(({ verb }) => verb)).find(({ length }) => length > 0) ?? [];
    return {
      verdict,
      findings,
      ids: findings.map(({ id }) => id),
      advice: advice.map((step) => ({ on: (step.on ?? on) as NodeName, command: step.command! })),
      first: (findings[0]?.fix ?? []).flatMap((step) => (step.command ? { on, command: step.command } : [])),
    };
  }
}

/** Runs `body` with a new operator. If it fails, the error has everything that the operator has seen. */
export async function withOperator(nodes: Nodes, body: (operator: Operator) => Promise<void>): Promise<void> {
  const transcript: string[] = [];
  try {
    await body(new Operator(nodes, (text) => transcript.push(text)));
  } catch (error) {
    throw new Error(`${(error as Error).message}\n\n${transcript.join("\n")}`);
  }
}
