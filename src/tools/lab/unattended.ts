// `cairn lab run`: tests the doctor with every lesson. Injects the fault, expects the doctor to rank the right cause
// first, runs the doctor's commands unchanged, and expects the cluster to be healthy again.
import { copyFileSync, mkdirSync, renameSync } from "node:fs";
import { dirname, join } from "node:path";
import { setTimeout as pause } from "node:timers/promises";
import { errorText } from "../../base/error-text.ts";
import { bytesBelow } from "../lab-state/files.ts";
import { MEMBER_NAMES, memberPaths } from "../lab-state/layout.ts";
import { markUsed, wake } from "./engine/idle.ts";
import { Lab } from "./engine/lab.ts";
import {
  collectedFile,
  followLines,
  followSteps,
  type Line,
  nextLines,
  type Reported,
  type Step,
} from "./follower.ts";
import type { Lesson } from "./lesson.ts";
import {
  AFTER_REPAIR,
  awaitHealth,
  causeFault,
  checkHealth,
  type Health,
  nodeOf,
  type PlayOptions,
  prepare,
  solveLesson,
  whyImpossible,
} from "./play.ts";

/** The doctor waits up to 45 s for a slow cluster, and a fault may need a second run to show. */
const DIAGNOSE_MILLIS = 90_000;
const HEAL_MILLIS = 25_000;
/** Maximum number of diagnoses for one fault, because a fix may reveal another fault. */
const ROUNDS_MAX = 3;

export type Outcome = {
  readonly lesson: string;
  readonly result: "passed" | "failed" | "impossible";
  readonly reason?: string;
  /** The finding that the doctor ranked first, if it was an expected one. */
  readonly finding?: string;
  readonly startSeconds: number;
  /** Seconds until the fault was injected. */
  readonly injectSeconds: number;
  /** Seconds from the fault to the correct diagnosis. */
  readonly diagnoseSeconds: number;
  /** Seconds from the diagnosis until the cluster was healthy. */
  readonly healSeconds: number;
  readonly writes: number;
  readonly destroyed: number;
  readonly commands: readonly string[];
  readonly byHand?: string;
  /** After a wait: the size of the lab's directory, and its growth in the last sixth of the wait. */
  readonly disk?: { readonly bytes: number; readonly grownBytes: number };
  /** The top-ranked cause of each doctor run, until the correct diagnosis, with the seconds since the fault. */
  readonly looks: readonly string[];
  /** The doctor's observations of a fault that it missed or did not heal, for `cairn doctor --from`. */
  readonly seen?: string;
};

export type RunOptions = PlayOptions & {
  /** The directory for the doctor's observations of a missed fault; "" to keep nothing. */
  readonly keepIn: string;
  /** How long the lab is left alone between the fault and the diagnosis. */
  readonly waitMillis: number;
};

export async function runUnattended(lesson: Lesson, options: RunOptions): Promise<Outcome> {
  const { keepIn, waitMillis } = options;
  const trial = new Trial(lesson);
  const why = whyImpossible(lesson, options);
  if (why !== undefined) return trial.outcome("impossible", why);
  const failed = (error: unknown): Outcome => trial.outcome("failed", errorText(error));
  try {
    const lab = await prepare(lesson, options);
    const outcome = await attempt(lab, lesson, trial, waitMillis).catch(failed);
    if (outcome.result === "passed" || keepIn === "") return outcome;
    return { ...outcome, seen: await keepSeen(lab, nodeOf(lesson), join(keepIn, `${lesson.name}.json.gz`)) };
  } catch (error) {
    return failed(error);
  } finally {
    await Lab.stop(options.directory);
  }
}

async function attempt(lab: Lab, lesson: Lesson, trial: Trial, waitMillis: number): Promise<Outcome> {
  trial.started();
  await causeFault(lab, lesson);
  trial.injected();
  if (waitMillis > 0) await trial.wait(lab, waitMillis);
  if (lesson.expected.length === 0) return await trial.solve(lab);
  const first = await trial.diagnose(lab);
  return await trial.repair(lab, first);
}

async function keepSeen(lab: Lab, node: string, path: string): Promise<string> {
  mkdirSync(dirname(path), { recursive: true });
  const failure = failureOf(await lab.execute(node, "cairn doctor collect missed.json.gz"));
  if (failure === "") copyFileSync(join(memberPaths(lab.directory, node).home, "missed.json.gz"), path);
  return failure === "" ? path : failure;
}

class Trial {
  readonly #lesson: Lesson;
  readonly #commands: string[] = [];
  readonly #looks: string[] = [];
  #at = performance.now();
  #seconds = { start: 0, inject: 0, diagnose: 0, heal: 0 };
  #finding: string | undefined;
  #byHand: string | undefined;
  #disk: Outcome["disk"];
  #health: Health = { isHealed: false, why: "nothing was tried", writes: 0, destroyed: 0 };

  constructor(lesson: Lesson) {
    this.#lesson = lesson;
  }

  started(): void {
    this.#seconds.start = this.#lap();
  }

  injected(): void {
    this.#seconds.inject = this.#lap();
  }

  /** Leaves the lab alone, as a learner does who reads or takes a break. */
  async wait({ directory }: Lab, millis: number): Promise<void> {
    markUsed(directory);
    await pause((millis * 5) / 6);
    const before = bytesBelow(directory);
    await pause(millis / 6);
    const bytes = bytesBelow(directory);
    this.#disk = { bytes, grownBytes: bytes - before };
    await wake(directory);
    this.#lap();
  }

  /** Repeats the diagnosis until an expected finding is ranked first. */
  async diagnose(lab: Lab): Promise<Reported> {
    const end = performance.now() + DIAGNOSE_MILLIS;
    let said = "nothing";
    while (performance.now() < end) {
      const [first] = await runDoctor(lab, nodeOf(this.#lesson));
      const isInTime = performance.now() < end;
      const seconds = Math.round((performance.now() - this.#at) / 1000);
      this.#looks.push(`${seconds} s: ${first?.id ?? "nothing"}`);
      if (first !== undefined && this.#lesson.expected.some((id) => id === first.id) && isInTime) {
        this.#seconds.diagnose = this.#lap();
        this.#finding = first.id;
        return first;
      }
      said = first === undefined ? "no problem" : `${first.id} (${first.summary})`;
      await pause(200);
    }
    this.#seconds.diagnose = this.#lap();
    throw new Error(
      `after ${DIAGNOSE_MILLIS / 1000} s the doctor ranks first: ${said}; expected ${this.#lesson.expected.join(" or ")}`,
    );
  }

  /** For a lesson in which the doctor has nothing to find. */
  async solve(lab: Lab): Promise<Outcome> {
    if ((await checkHealth(lab, this.#lesson)).isHealed) throw new Error("the fault has had no effect");
    await solveLesson(lab, this.#lesson);
    this.#finding = "the lesson's own diagnosis";
    this.#health = await this.#healed(lab);
    this.#seconds.heal = this.#lap();
    return this.outcome("passed");
  }

  async repair(lab: Lab, first: Reported): Promise<Outcome> {
    let finding: Reported | undefined = first;
    let health = this.#health;
    for (let round = 0; round < ROUNDS_MAX; round++) {
      const flags = finding && (await this.#follow(lab, finding.fix));
      health = await this.#healed(lab);
      if (health.isHealed) break;
      [finding] = await runDoctor(
        lab,
        nodeOf(this.#lesson),
        ` ${this.#lesson.decision ?? ""} ${flags ?? ""}`,
      );
    }
    this.#seconds.heal = this.#lap();
    this.#health = health;
    return health.isHealed
      ? this.outcome("passed")
      : this.outcome("failed", `diagnosed, but not healed: ${health.why}`);
  }

  /**
   * Runs the doctor's commands as printed, each on its node. After a failure it changes nothing more, and only collects
   * the files that the doctor asks for. Applies the lesson's own repair at the first manual step, or else at the end.
   * Returns the flags for the next run of the doctor.
   */
  async #follow(lab: Lab, steps: readonly Step[]): Promise<string | undefined> {
    if (!lab.state.isIsolated) {
      this.#byHand = "the lesson's own solution";
      await solveLesson(lab, this.#lesson);
      return undefined;
    }
    const flags = await followSteps(steps, {
      machines: MEMBER_NAMES,
      isCautious: true,
      allServe: () => lab.isHealthy(),
      // The lesson's decision is given to every later run.
      choose: () => undefined,
      take: async ({ command, on = nodeOf(this.#lesson), isDryRun = false }) => {
        if (command !== undefined) return await this.#type(lab, { on, command }, isDryRun);
        await this.#repairByHand(lab);
        return true;
      },
    });
    await this.#repairByHand(lab);
    return flags;
  }

  /** After a dry run each command names the next ones. Otherwise the doctor's steps do. */
  async #type(lab: Lab, first: Line, isDryRun: boolean): Promise<boolean> {
    const home = (name: string): string => memberPaths(lab.directory, name).home;
    const ending = await followLines([first], {
      isForgetful: true,
      type: async ({ on, command }) => {
        const executed = await lab.execute(on, command);
        const failure = failureOf(executed);
        this.#commands.push(`[${on}] ${command}${failure === "" ? "" : `   # failed: ${failure}`}`);
        const file = failure === "" ? collectedFile(command) : undefined;
        if (file !== undefined) renameSync(join(home(on), file), join(home(nodeOf(this.#lesson)), file));
        return { code: executed.code, output: executed.text + executed.error };
      },
      read: ({ output }) =>
        nextLines(isDryRun ? output : "").filter(
          ({ on, command }) => /^m\d+$/.test(on) && /^cairn (restore|member) /.test(command),
        ),
    });
    return ending === "done";
  }

  async #repairByHand(lab: Lab): Promise<void> {
    const { byHand } = this.#lesson;
    if (byHand === undefined || this.#byHand !== undefined) return;
    // The doctor's commands may have made the repair already.
    if (await byHand.isDone(lab).catch(() => false)) return;
    this.#byHand = byHand.what;
    await byHand.do(lab);
  }

  async #healed(lab: Lab): Promise<Health> {
    const millis = HEAL_MILLIS / ROUNDS_MAX;
    return await awaitHealth(lab, this.#lesson, { ...AFTER_REPAIR, fault: millis, unavailable: millis });
  }

  outcome(result: Outcome["result"], reason?: string): Outcome {
    const round = (seconds: number): number => Math.round(seconds * 10) / 10;
    return {
      lesson: this.#lesson.name,
      result,
      ...(reason === undefined ? {} : { reason }),
      ...(this.#finding === undefined ? {} : { finding: this.#finding }),
      startSeconds: round(this.#seconds.start),
      injectSeconds: round(this.#seconds.inject),
      diagnoseSeconds: round(this.#seconds.diagnose),
      healSeconds: round(this.#seconds.heal),
      writes: this.#health.writes,
      destroyed: this.#health.destroyed,
      commands: this.#commands,
      looks: this.#looks,
      ...(this.#disk === undefined ? {} : { disk: this.#disk }),
      ...(this.#byHand === undefined ? {} : { byHand: this.#byHand }),
    };
  }

  #lap(): number {
    const now = performance.now();
    const seconds = (now - this.#at) / 1000;
    this.#at = now;
    return seconds;
  }
}

/** Returns the findings in the doctor's order. */
async function runDoctor(lab: Lab, node: string, from = ""): Promise<readonly Reported[]> {
  const { text, error } = await lab.execute(node, `cairn doctor --output json${from}`);
  try {
    return (JSON.parse(text) as { findings: readonly Reported[] }).findings;
  } catch {
    throw new Error(`cairn doctor produced no report: ${lastLine(error) || lastLine(text) || "no output"}`);
  }
}

/** Returns the last line of the error output; "" if the command succeeded. */
function failureOf({ code, error, text }: Awaited<ReturnType<Lab["execute"]>>): string {
  return code === 0 ? "" : lastLine(error) || lastLine(text) || `exit code ${code}`;
}

function lastLine(text: string): string {
  return text.trimEnd().split("\n").at(-1) ?? "";
}
