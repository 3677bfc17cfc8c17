// `cairn lab run`: tests the doctor with every lesson. Causes the fault, expects the doctor to rank its cause
// first, runs the printed commands unchanged, and expects the cluster to be healthy again.
import { execFile } from "node:child_process";
import { mkdirSync, rmSync } from "node:fs";
import { dirname, join } from "node:path";
import { setTimeout as pause } from "node:timers/promises";
import { errorText } from "../../base/error-text.ts";
import { RUN_VARIABLE } from "./engine/environment.ts";
import { Lab } from "./engine/lab.ts";
import type { Lesson } from "./lesson.ts";
import { checkHealth, type Health, type PlayOptions, prepare } from "./play.ts";

const DIAGNOSE_MILLIS = 30_000;
const HEAL_MILLIS = 25_000;
/** Maximum number of diagnoses for one fault, because a fix may reveal another fault. */
const ROUNDS_MAX = 3;
const SETTLE_MILLIS = 10_000;
const COMMAND_MILLIS = 60_000;

export type Outcome = {
  readonly lesson: string;
  readonly result: "passed" | "failed" | "impossible";
  readonly reason?: string;
  /** The finding that the doctor ranked first, if it was an expected one. */
  readonly finding?: string;
  readonly startSeconds: number;
  /** Seconds until the fault was made. */
  readonly injectSeconds: number;
  /** Seconds from the fault to the correct diagnosis. */
  readonly diagnoseSeconds: number;
  /** Seconds from the diagnosis until the cluster was healthy. */
  readonly healSeconds: number;
  readonly writes: number;
  readonly commands: readonly string[];
  readonly byHand?: string;
  /** The cause that each look ranked first, until it was the right one, with the seconds since the fault. */
  readonly looks: readonly string[];
  /** What the doctor saw of a fault that it missed or did not heal, for `cairn doctor --from`. */
  readonly seen?: string;
};

type Step = { readonly text: string; readonly command?: string };
type Reported = {
  readonly id: string;
  readonly summary: string;
  readonly fix: readonly Step[];
  readonly verify: string;
};

/** `keepIn`: the directory for what the doctor saw of a fault that it missed; "" = nothing is kept. */
export async function runUnattended(lesson: Lesson, options: PlayOptions, keepIn: string): Promise<Outcome> {
  const trial = new Trial(lesson);
  const why = lesson.impossible?.(options.etcd);
  if (why !== undefined) return trial.outcome("impossible", why);
  const failed = (error: unknown): Outcome => trial.outcome("failed", errorText(error));
  try {
    const lab = await prepare(lesson, options);
    const outcome = await attempt(lab, lesson, trial).catch(failed);
    if (outcome.result === "passed" || keepIn === "") return outcome;
    return { ...outcome, seen: await keepSeen(lab, join(keepIn, `${lesson.name}.json.gz`)) };
  } catch (error) {
    return failed(error);
  } finally {
    await Lab.stop(options.directory);
  }
}

async function attempt(lab: Lab, lesson: Lesson, trial: Trial): Promise<Outcome> {
  trial.started();
  await lesson.inject(lab);
  trial.injected();
  const first = await trial.diagnose(lab);
  return await trial.repair(lab, first);
}

async function keepSeen(lab: Lab, path: string): Promise<string> {
  mkdirSync(dirname(path), { recursive: true });
  rmSync(path, { force: true });
  const failure = await shell(`cairn doctor collect '${path}'`, lab);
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
  #writes = 0;

  constructor(lesson: Lesson) {
    this.#lesson = lesson;
  }

  started(): void {
    this.#seconds.start = this.#lap();
  }

  injected(): void {
    this.#seconds.inject = this.#lap();
  }

  /** Repeats the diagnosis until an expected finding is ranked first. */
  async diagnose(lab: Lab): Promise<Reported> {
    const end = performance.now() + DIAGNOSE_MILLIS;
    let said = "nothing";
    while (performance.now() < end) {
      const [first] = await runDoctor(lab);
      const isInTime = performance.now() < end;
      const seconds = Math.round((performance.now() - this.#at) / 1000);
      this.#looks.push(`${seconds} s: ${first?.id ?? "nothing"}`);
      if (first !== undefined && this.#lesson.expected.includes(first.id) && isInTime) {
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

  async repair(lab: Lab, first: Reported): Promise<Outcome> {
    let finding: Reported | undefined = first;
    let health: Health = { isHealed: false, why: "nothing was tried", writes: 0 };
    for (let round = 0; round < ROUNDS_MAX; round++) {
      if (finding !== undefined) await this.#follow(lab, finding.fix);
      health = await this.#healed(lab);
      if (health.isHealed) break;
      [finding] = await runDoctor(lab);
    }
    this.#seconds.heal = this.#lap();
    this.#writes = health.writes;
    return health.isHealed
      ? this.outcome("passed")
      : this.outcome("failed", `diagnosed, but not healed: ${health.why}`);
  }

  /**
   * Runs the commands as printed. At the first manual step, or after the last step, makes the lesson's own
   * repair.
   */
  async #follow(lab: Lab, steps: readonly Step[]): Promise<void> {
    for (const { command } of steps) {
      if (command === undefined) {
        await this.#repairByHand(lab);
        continue;
      }
      const failure = await runUntilAccepted(command, lab);
      this.#commands.push(failure === "" ? command : `${command}   # failed: ${failure}`);
    }
    await this.#repairByHand(lab);
  }

  async #repairByHand(lab: Lab): Promise<void> {
    const { byHand } = this.#lesson;
    if (byHand === undefined || this.#byHand !== undefined) return;
    // The doctor's commands may have done all of it.
    if (await byHand.isDone(lab).catch(() => false)) return;
    this.#byHand = byHand.what;
    await byHand.do(lab);
  }

  async #healed(lab: Lab): Promise<Health> {
    const end = performance.now() + HEAL_MILLIS / ROUNDS_MAX;
    let health = await checkHealth(lab, this.#lesson);
    while (!health.isHealed && performance.now() < end) {
      await pause(200);
      health = await checkHealth(lab, this.#lesson);
    }
    return health;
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
      writes: this.#writes,
      commands: this.#commands,
      looks: this.#looks,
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
async function runDoctor(lab: Lab): Promise<readonly Reported[]> {
  const { text, error } = await execute("cairn doctor --output json", lab);
  try {
    return (JSON.parse(text) as { findings: readonly Reported[] }).findings;
  } catch {
    throw new Error(`cairn doctor gave no report: ${lastLine(error) || lastLine(text) || "no output"}`);
  }
}

/**
 * Repeats a command, because etcd refuses membership changes until the members have been connected for some
 * seconds.
 */
async function runUntilAccepted(command: string, lab: Lab): Promise<string> {
  const end = performance.now() + SETTLE_MILLIS;
  for (;;) {
    const failure = await shell(command, lab);
    if (performance.now() > end || !/unhealthy cluster|not enough started members/.test(failure))
      return failure;
    await pause(1000);
  }
}

/** Returns the last line of the error output; "" if the command succeeded. */
async function shell(command: string, lab: Lab): Promise<string> {
  const { code, error, text } = await execute(command, lab);
  return code === 0 ? "" : lastLine(error) || lastLine(text) || `exit code ${code}`;
}

function lastLine(text: string): string {
  return text.trimEnd().split("\n").at(-1) ?? "";
}

function execute(command: string, lab: Lab): Promise<{ code: number; text: string; error: string }> {
  const options = {
    env: { ...process.env, ...lab.environment(), [RUN_VARIABLE]: String(process.pid) },
    cwd: lab.directory,
    timeout: COMMAND_MILLIS,
    maxBuffer: 64 * 1024 * 1024,
  };
  return new Promise((resolve) => {
    execFile("/bin/sh", ["-c", command], options, (failure, text, error) => {
      resolve({
        code: failure === null ? 0 : typeof failure.code === "number" ? failure.code : 1,
        text,
        error,
      });
    });
  });
}
