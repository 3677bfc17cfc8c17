// An operator who knows nothing. They run the repair of the doctor's first finding as printed, take the first choice,
// follow each "Next" line, and ask again. They must never use knowledge of the fault to choose or change a command.
import { nextLines } from "../../../test/framework/next-lines.ts";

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
  readonly run: (command: string) => Promise<{ readonly code?: number | null; readonly output: string }>;
};

export type Workplace = {
  /** The machines that are switched on. The doctor runs on the first, until a step sends it to another. */
  readonly terminals: readonly Terminal[];
  /** The user's command that fails, which is passed to the doctor. */
  readonly complaint?: string;
  readonly remedy?: Remedy | undefined;
  /** Whether the cluster serves its clients now. */
  readonly works: () => Promise<boolean>;
};

type Step = { readonly text: string; readonly command?: string; readonly on?: string };
type Report = { readonly findings: readonly { id: string; subject?: string; fix: readonly Step[] }[] };

/** The first question, and three more. A run with --from, --gone or --keep counts too. */
const QUESTIONS_MAX = 4;
/** Five members need two commands each, and a refusal may add a few. */
const NEXT_LINES_MAX = 20;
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

  async #ask(flags: string): Promise<Report["findings"][number] | undefined> {
    if (flags === "") this.#home = this.#referral ?? this.#home;
    const { complaint } = this.#place;
    const end = complaint === undefined || flags.includes("--from") ? "" : ` -- ${complaint}`;
    const { output } = await this.#home.run(`cairn doctor --output json${flags}${end}`);
    const json = /^\{.*\}$/ms.exec(output)?.[0];
    const [first] = json === undefined ? [] : (JSON.parse(json) as Report).findings;
    this.findings.push(first?.id ?? "no finding");
    this.transcript.push(
      `${this.#home.names[0]}$ cairn doctor${flags}${end}`,
      JSON.stringify(first) ?? output,
    );
    return first;
  }

  /** Returns the flags with which a step says to run the doctor again. */
  async #repair(finding: Report["findings"][number] | undefined): Promise<string | undefined> {
    const { fix = [], subject = "" } = finding ?? {};
    const stopsAtFailure = fix.some(({ text }) => text.includes("stop at the first that fails"));
    for (const { text, command, on } of fix) {
      if (text.startsWith("unless all members serve") && (await this.#place.works())) return undefined;
      this.#read.push(...text.split(/(?<=\.) /).filter((sentence) => /\blos(e|es|s|t)\b/.test(sentence)));
      if (on !== undefined && /run (`cairn doctor`|the doctor) (there|on its machine)/.test(text))
        this.#referral = this.#terminal(on);
      const hasFailed = command !== undefined && !(await this.#follow(on, command));
      if (hasFailed && stopsAtFailure) return undefined;
      // A step's command may only show the thing on which its words say to act.
      await this.#doByHand(text, on ?? subject);
      const flags = this.#flagsIn(text);
      if (flags !== undefined) return flags;
    }
    return undefined;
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

  #flagsIn(text: string): string | undefined {
    const flags = (/`(?:cairn doctor )?(--(?:from|gone|keep) [^`]+)`/.exec(text) ??
      /the doctor again with (--timeout \w+)/.exec(text))?.[1];
    // Anybody can tell that a machine on which they can log in is not off for good.
    const gone = /--gone (\S+)/.exec(flags ?? "")?.[1]?.split(",") ?? [];
    if (gone.some((name) => this.#terminal(name) !== undefined)) return undefined;
    const firstChoice = text.split(/[^\w-]+/).find((word) => this.#terminal(word) !== undefined);
    return flags?.replace("NAME", firstChoice ?? "NAME");
  }

  #terminal(name: string | undefined): Terminal | undefined {
    if (name === undefined || /^(any|this) /.test(name)) return this.#home;
    return this.#place.terminals.find(({ names }) => names.includes(name));
  }

  /** Types a command, and those of the "Next" lines that follow from it. Returns whether the last one has succeeded. */
  async #follow(on: string | undefined, command: string): Promise<boolean> {
    let queue = [{ on, command }];
    let isSuccess = false;
    const refusals = new Set<string>();
    for (let count = 0; queue.length > 0 && count < NEXT_LINES_MAX; count++) {
      const step = queue.shift()!;
      const terminal = this.#terminal(step.on);
      if (terminal === undefined) continue;
      // A line that leads back to the doctor is the next question.
      if (step.command === "cairn doctor") {
        this.#referral = terminal;
        continue;
      }
      const { code, output } = await this.#type(terminal, step.command);
      isSuccess = code === 0;
      if (!isSuccess && refusals.has(JSON.stringify(step))) break;
      if (!isSuccess) refusals.add(JSON.stringify(step));
      const named: typeof queue = [];
      for (const next of nextLines(output)) {
        if (!/^(cairn|etcdctl|etcdutl|kubectl|mkdir|systemctl) /.test(next.command))
          await this.#doByHand(next.command, next.on);
        else if (!PLACEHOLDER.test(next.command)) named.push(next);
      }
      queue = [
        ...named,
        ...queue.filter((old) => !named.some((next) => next.on === old.on && next.command === old.command)),
      ];
    }
    return isSuccess;
  }

  async #type(terminal: Terminal, command: string): ReturnType<Terminal["run"]> {
    const { code, output } = await terminal.run(command);
    this.transcript.push(`${terminal.names[0]}$ ${command} → ${code}`, output);
    // A loss that a command prints while it already acts comes too late.
    if (/This was a dry run|needs --accept-loss/.test(output))
      this.#read.push(...(output.match(/^(Lost|May be lost):.*(\n[ \t].*)*/gm) ?? []));
    else this.warnings = this.#read.join("\n");
    const fullList = /^To see every key, run: (.*)/m.exec(output)?.[1];
    if (fullList !== undefined && fullList !== command && !command.includes("--accept-loss"))
      await this.#type(terminal, fullList);
    const file = /^cairn doctor collect (\S+)$/.exec(command)?.[1];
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
