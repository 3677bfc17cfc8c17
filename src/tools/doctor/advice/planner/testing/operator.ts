// An operator who does what the doctor prints, and judges nothing: every command is run, and so is the one that a dry
// run prints, until a step asks for a choice. The result is then compared with the truth.
import { renameSync } from "node:fs";
import { join } from "node:path";
import type { Step } from "../../../model/finding.ts";
import type { Observation } from "../../../model/observation.ts";
import { rootOf } from "./files.ts";
import { type Copy, DATA, type Life } from "./life.ts";
import { adviceFor, collect, keysOfMember, runCommand, wordsOf } from "./product.ts";
import { logAfter, readableIn, type Truth, truthOf } from "./truth.ts";

export type Outcome = {
  readonly end: "proposal" | "question" | "no data" | "failure";
  /** For a failure, its kind. */
  readonly why?: string;
  readonly hasRunCommands?: boolean;
  /** The steps, and the output of the commands that were run. */
  readonly transcript: readonly string[];
};

type Verdict = Omit<Outcome, "transcript">;

/** A dry run whose text has one of these leaves the choice to the operator. Any other is followed to its end. */
const ASKS = /\bchoose\b|\bonly if\b|\binstead\b/;
/** A dry run may ask for another flag before it prints the command that applies it. */
const COMMANDS_MAX = 4;

/** Unless `runsCommands`, the commands are run only where the model cannot say that their result is right. */
export async function follow(life: Life, directory: string, runsCommands: boolean): Promise<Outcome> {
  const observations: Observation[] = [await collect(life, directory, 0)];
  let steps = stepsToTake(observations);
  // The doctor asks for the files of the other machines, at once or when this member finds no quorum.
  if (life.machines.length > 1 && !steps.some(({ verb }) => verb === "restore" || verb === "join")) {
    for (let machine = 1; machine < life.machines.length; machine++)
      observations.push(await collect(life, directory, machine));
    steps = stepsToTake(observations);
  }
  const sendsAround = steps.some(({ text }) => text.includes("run the doctor on each"));
  for (let machine = 1; sendsAround && machine < life.machines.length; machine++)
    steps.push(...stepsToTake([await collect(life, directory, machine)]));
  const operator = new Operator(life, directory, steps);
  return { ...(await operator.follow(runsCommands)), transcript: operator.transcript };
}

/** A start gives no data up, so after a problem that needs no more than that, the operator goes on with the next. */
function stepsToTake(observations: readonly Observation[]): Step[] {
  const problems = adviceFor(observations);
  const last = problems.findIndex((steps) => steps.some(({ verb }) => verb !== "start"));
  return problems.slice(0, last < 0 ? undefined : last + 1).flat();
}

class Operator {
  readonly transcript: string[];
  readonly #life: Life;
  readonly #directory: string;
  readonly #steps: readonly Step[];
  readonly #truth: Truth;

  constructor(life: Life, directory: string, steps: readonly Step[]) {
    this.#life = life;
    this.#directory = directory;
    this.#steps = steps;
    this.#truth = truthOf(life);
    this.transcript = steps.flatMap(({ on, text, items = [], command }) => [
      `${on ?? "anywhere"}: ${text}`,
      ...[...items, ...(command ? [`$ ${command}`] : [])].map((line) => `    ${line}`),
    ]);
  }

  async follow(runsCommands: boolean): Promise<Verdict> {
    if (this.#truth.copies.length === 0) return { end: "no data" };
    const steps = this.#steps;
    if (steps.length === 0) return this.#failure("no problem is reported");
    const restore = steps.find(({ verb }) => verb === "restore");
    if (restore === undefined) return this.#withoutRestore();
    const words = wordsOf(restore.command!);
    const isOwn = words.includes("--from-member") || words.includes("export");
    if (!words.includes("--apply") && ASKS.test(restore.text))
      return this.#question(this.transcript, isOwn ? [restore.on!] : []);
    const exported = steps.find((step) => step !== restore && step.command?.includes("cairn export"));
    const named = [...wordsOf(exported?.command ?? ""), ...words];
    const source = isOwn
      ? this.#ownCopy(restore.on)
      : this.#life.copies.find(
          (copy) => copy.path !== DATA && named.some((word) => this.#isPathOf(copy, word)),
        );
    const isRight =
      source !== undefined && !source.damage && !logAfter(source, this.#life) && this.#truth.accepts(source);
    if (isRight && !runsCommands && source.form !== "gzip" && source.form !== "database")
      return { end: "proposal" };
    return { ...(await this.#run(exported, restore, source)), hasRunCommands: true };
  }

  /** The members that are started elect the one with the longest log, and the others get its data. */
  #withoutRestore(): Verdict {
    const named = (...verbs: string[]) =>
      this.#steps.filter(({ verb = "" }) => verbs.includes(verb)).map(({ on }) => on);
    const kept = [...new Set(named("start"))].flatMap((name) => this.#ownCopy(name) ?? []).filter(readableIn);
    if (named("join").length === 0 && 2 * kept.length <= this.#life.machines.length) {
      const offered = this.#steps.flatMap(({ askAgainWith }) =>
        askAgainWith?.isChoice ? askAgainWith.values : [],
      );
      return this.#question(this.transcript, offered);
    }
    const [leader] = kept.sort((a, b) => b.count - a.count);
    return leader && this.#truth.accepts(leader)
      ? { end: "proposal" }
      : this.#failure("the members go on without the newest data");
  }

  async #run(exported: Step | undefined, restore: Step, source: Copy | undefined): Promise<Verdict> {
    const root = rootOf(this.#directory, this.#life, this.#machineOf(restore.on));
    const run = async (command: string) => {
      const result = await runCommand(command, root);
      this.transcript.push(`$ ${command}`, result.text);
      return result;
    };
    if (exported && (await run(exported.command!)).code !== 0)
      return this.#failure("the printed export fails");
    let command: string | undefined = restore.command!;
    // A member without its log is exported and moved away first.
    const [, own, then, file = ""] = /Move (\S+) away .*`(cairn restore (\S+).*)`/.exec(restore.text) ?? [];
    if (own !== undefined) {
      const inRoot = (line: string): string => line.replace(file, join(root, file));
      const save = /run: (cairn export .*)$/m.exec((await run(inRoot(command))).text)?.[1];
      if (save === undefined || (await run(save)).code !== 0)
        return this.#failure("the printed export fails");
      renameSync(own, join(root, "moved-away"));
      command = inRoot(then!);
    }
    for (let count = 0; count < COMMANDS_MAX && command !== undefined; count++) {
      const { code, text } = await run(command);
      if (wordsOf(command).includes("--apply")) {
        if (code === 0)
          return this.#truth.acceptsKeys(await keysOfMember(root))
            ? { end: "proposal" }
            : this.#failure(this.#kindOf(source));
        // A refusal to pass over another copy is a question. The operator accepts any other loss.
        const offered = command.includes("--from-member") ? [restore.on!] : [];
        if (text.includes("that are only in")) return this.#question(text.split("\n"), offered);
      }
      const member = /move (\S+\/member) away/.exec(text)?.[1];
      if (member === undefined) {
        command = /^Next, .*?: (cairn restore .*)$/m.exec(text)?.[1];
        continue;
      }
      // A snapshot is not restored over a member without its log.
      renameSync(member, join(root, "moved-away"));
    }
    return this.#failure("the printed restore fails");
  }

  #kindOf(source: Copy | undefined): string {
    const [best] = this.#truth.copies as [Copy];
    if (source === undefined) return "an unknown file is restored";
    if (source.run.role !== "own") return `the data of the ${source.run.role} is restored`;
    if (this.#truth.copies.includes(source) && !logAfter(source, this.#life))
      return "the right copy is restored with other keys";
    if (logAfter(best, this.#life)) return "the WAL is not replayed onto the snapshot";
    if (readableIn(source) === undefined) return "a part of the keys is restored";
    return source.run === best.run ? "an older copy is restored" : "the data of an earlier run is restored";
  }

  /** `members` are those whose own data the question offers by name. */
  #question(lines: readonly string[], members: readonly string[]): Verdict {
    const isListed = (copy: Copy): boolean => {
      const path = RegExp.escape(this.#pathOf(copy));
      const pattern = new RegExp(`${path}(/member)?([\\s:,']|$)`);
      // Every command and many sentences name the data directory, which does not offer its data.
      const offers = copy.path === DATA ? lines.filter((line) => /^( {4}(?!\$)|Found)/.test(line)) : lines;
      const isOffered = copy.path === DATA && members.includes(this.#life.machines[copy.machine]!.name);
      return isOffered || offers.some((line) => pattern.test(line));
    };
    if (this.#truth.copies.some(isListed)) return { end: "question" };
    return this.#failure(
      this.#life.serving
        ? "an empty cluster serves, and its data is not listed"
        : "a question does not list the newest data",
    );
  }

  #failure(why: string): Verdict {
    this.transcript.push(
      `The newest data is in ${this.#truth.copies.map((copy) => this.#pathOf(copy)).join(" and ")}.`,
    );
    return { end: "failure", why };
  }

  #machineOf(name: string | undefined): number {
    return this.#life.machines.findIndex((machine) => machine.name === name);
  }

  #ownCopy(name: string | undefined): Copy | undefined {
    return this.#life.copies.find(({ path, machine }) => path === DATA && machine === this.#machineOf(name));
  }

  #pathOf({ machine, path }: Copy): string {
    return join(rootOf(this.#directory, this.#life, machine), path);
  }

  #isPathOf(copy: Copy, word: string): boolean {
    const path = word.replace(/^--data-dir=/, "");
    return path === this.#pathOf(copy) || path === `${this.#pathOf(copy)}/member`;
  }
}
