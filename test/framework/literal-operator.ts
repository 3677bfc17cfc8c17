// An operator who knows nothing. They run the repair of the doctor's first finding as printed, take the first choice,
// follow each "Next" line, and ask again. They must never use knowledge of the fault to choose or change a command.
import {
  collectedFile,
  followLines,
  followSteps,
  type Line,
  nextLines,
  type Reported,
  type Result,
  type Step,
} from "../../src/tools/lab/follower.ts";

/**
 * What removes a fault by hand. It is an answer key: it follows from what is injected, and must never be adapted to the
 * doctor's wording.
 */
export type Remedy = {
  readonly action: RegExp;
  /** The step must name all of these: the thing to act on, and its machine if that matters. */
  readonly objects: readonly RegExp[];
  readonly apply: () => Promise<unknown>;
};

export type Terminal = {
  /** The machine's name, and then anything else by which a command may refer to it. */
  readonly names: readonly string[];
  /** Runs a shell command. The output includes standard error. */
  readonly run: (command: string) => Promise<Result>;
};

export type Workplace = {
  /** The machines that are switched on. The doctor runs on the first, until a step sends it to another. */
  readonly terminals: readonly Terminal[];
  /** The user's command that fails, which is passed to the doctor. */
  readonly complaint?: string;
  readonly remedy?: Remedy | undefined;
  /** Does what a `Next` line says in words, such as to start a member that has no supervisor. */
  readonly byHand?: (line: Line) => Promise<void>;
  /** A person's decision, such as the copy to restore. Without one, each step is taken as the doctor proposes it. */
  readonly decide?: (step: Step) => Step;
  /** All terminals have one working directory, so that no file has to be copied. */
  readonly sharesFiles?: boolean;
  /** Whether the cluster serves its clients now. */
  readonly works: () => Promise<boolean>;
};

/** The first question, and three more. A run with --from, --gone or --keep counts too. */
const QUESTIONS_MAX = 4;
/** A `Next` line that begins otherwise is a sentence. */
const PROGRAM = /^(cairn|etcdctl|etcdutl|kubectl|mkdir|systemctl) /;
const PLACEHOLDER = /[= ][A-Z][A-Z-]{2,}( |$)/;

export class LiteralOperator {
  readonly transcript: string[] = [];
  /** The first finding of each report. */
  readonly findings: string[] = [];
  /** What the operator had read about losses when they last typed a command that could change something. */
  warnings = "";
  hasUsedRemedy = false;
  readonly #read: string[] = [];
  readonly #place: Workplace;
  /** Where the doctor was asked, and where it will be asked next. */
  #home: Terminal;
  #referral: Terminal | undefined;

  constructor(place: Workplace) {
    this.#place = place;
    this.#home = place.terminals[0]!;
  }

  /** `recovers` waits for the cluster to work. Returns its last result. */
  async work(recovers: () => Promise<boolean>): Promise<boolean> {
    let flags = "";
    for (let count = 1; count <= QUESTIONS_MAX; count++) {
      const more = await this.#repair(await this.#ask(flags));
      if (more === undefined ? await recovers() : await this.#isDone(count)) return true;
      // New files replace the old ones. A decision stands until a repair has run to its end.
      if (more?.includes("--from")) flags = flags.replace(/ --from \S+/g, "");
      flags = more === undefined ? "" : `${flags} ${more}`;
    }
    return false;
  }

  async #isDone(questions: number): Promise<boolean> {
    return questions === QUESTIONS_MAX && (await this.#place.works());
  }

  async #ask(flags: string): Promise<Reported | undefined> {
    if (flags === "") this.#home = this.#referral ?? this.#home;
    const { complaint } = this.#place;
    const end = complaint === undefined || flags.includes("--from") ? "" : ` -- ${complaint}`;
    const { output } = await this.#home.run(`cairn doctor --output json${flags}${end}`);
    const json = /^\{.*\}$/ms.exec(output)?.[0];
    const [first] = json === undefined ? [] : (JSON.parse(json) as { findings: Reported[] }).findings;
    this.findings.push(first?.id ?? "no finding");
    this.transcript.push(
      `${this.#home.names[0]}$ cairn doctor${flags}${end}`,
      JSON.stringify(first) ?? output,
    );
    return first;
  }

  /** Returns the flags with which a step says to run the doctor again. */
  #repair(finding: Reported | undefined): Promise<string | undefined> {
    const { terminals, works, decide = (step) => step } = this.#place;
    const machines = terminals.map(({ names }) => names[0]!);
    return followSteps(finding?.fix.map(decide) ?? [], {
      machines,
      allServe: works,
      take: (step) => this.#take(step, finding?.subject),
      choose: ({ values }) => values.find((name) => machines.includes(name)) ?? values[0],
    });
  }

  async #take({ text, command, on, askAgainOn, stopsOnFailure }: Step, subject = ""): Promise<boolean> {
    this.#read.push(...text.split(/(?<=\.) /).filter((sentence) => /\blos(e|es|s|t)\b/.test(sentence)));
    if (askAgainOn !== undefined) this.#referral = this.#terminal(askAgainOn);
    const isDone = command === undefined || (await this.follow({ on: on ?? "this machine", command }));
    // A step's command may only show the thing on which its words say to act.
    if (isDone || !stopsOnFailure) await this.#doByHand(text, on ?? subject);
    return isDone;
  }

  async #doByHand(text: string, where: string): Promise<void> {
    const { remedy } = this.#place;
    if (remedy === undefined || this.hasUsedRemedy || !remedy.action.test(text)) return;
    if (!remedy.objects.every((object) => object.test(`${text} ${where}`))) return;
    this.transcript.push(`By hand: ${text}`);
    this.hasUsedRemedy = true;
    this.warnings = this.#read.join("\n");
    await remedy.apply();
  }

  #terminal(name: string): Terminal | undefined {
    if (/^(any|this) /.test(name)) return this.#home;
    return this.#place.terminals.find(({ names }) => names.includes(name));
  }

  /** Types a command, and those of the "Next" lines that follow from it. Returns whether the last one has succeeded. */
  async follow(first: Line): Promise<boolean> {
    const ending = await followLines([first], {
      type: async (line) => {
        const terminal = this.#terminal(line.on);
        if (line !== first && !PROGRAM.test(line.command)) {
          await this.#place.byHand?.(line);
          await this.#doByHand(line.command, line.on);
        }
        // A line that leads back to the doctor is the next question.
        else if (line.command === "cairn doctor") this.#referral = terminal ?? this.#referral;
        else if (terminal !== undefined) return await this.#type(terminal, line.command);
        return undefined;
      },
      read: ({ output }) =>
        nextLines(output).filter(({ command }) => !(PROGRAM.test(command) && PLACEHOLDER.test(command))),
    });
    return ending === "done";
  }

  async #type(terminal: Terminal, command: string): Promise<Result> {
    const { code, output } = await terminal.run(command);
    this.transcript.push(`${terminal.names[0]}$ ${command} → ${code}`, output);
    // A loss that a command prints while it already acts comes too late.
    if (/This was a dry run|needs --accept-loss/.test(output))
      this.#read.push(...(output.match(/^(Lost|May be lost):.*(\n[ \t].*)*/gm) ?? []));
    else this.warnings = this.#read.join("\n");
    const fullList = /^To see every key, run: (.*)/m.exec(output)?.[1];
    if (fullList !== undefined && fullList !== command && !command.includes("--accept-loss"))
      await this.#type(terminal, fullList);
    const file = this.#place.sharesFiles ? undefined : collectedFile(command);
    if (file !== undefined && code === 0 && terminal !== this.#home) await this.#fetch(terminal, file);
    return { code: code ?? null, output };
  }

  /** Copies a file to the doctor's machine, in pieces that fit on a command line. */
  async #fetch(from: Terminal, file: string): Promise<void> {
    const { output } = await from.run(`base64 -w 100000 ${file}`);
    for (const [at, piece] of output.trim().split("\n").entries())
      await this.#home.run(`echo ${piece} | base64 -d ${at === 0 ? ">" : ">>"} ${file}`);
  }
}
