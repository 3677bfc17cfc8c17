// What all recovery and membership commands have in common (decision 221): a command looks at the node and the cluster,
// prints its plan and what would be lost, acts only with --apply, and ends by naming the next command and its node.

import { errorText } from "../../../base/error-text.ts";
import { sleep, systemClock } from "../../../client/clock.ts";
import { type Command, commandOn, type Next, type Words } from "../command.ts";
import { hasDriverGone, outliveTerminal } from "./hang-up.ts";
import type { Print } from "./lines.ts";
import { printNext, type Recorder } from "./result.ts";

export type { Next, Print };

export type Step = {
  /** A sentence in the imperative: "Stop the member." */
  readonly text: string;
  /** The steps of another command that this one runs. */
  readonly details?: readonly string[];
  /** Must be safe to repeat after an interruption. `report` prints a line of progress. */
  readonly run: (report: Print) => Promise<void>;
  /** Takes the step back, if it or a later one fails. It must be safe after only a part of the step. */
  readonly undo?: ((report: Print) => Promise<void>) | undefined;
  /** From the beginning or the end of this step on, no earlier step is taken back. */
  readonly pointOfNoReturn?: "before" | "after";
  /** True for a step that only checks or waits, or that records its changes itself. */
  readonly changesNothing?: boolean;
  /** After the run: why the result may not be what the operator wanted. It completes the sentence "Done, but ". */
  readonly caveat?: () => string | undefined;
};

export type Plan = {
  readonly steps: readonly Step[];
  /** What the steps give up, in whole sentences. If it is set, --apply needs --accept-loss. */
  readonly loss?: string | undefined;
  /** The keys of that loss, and the lines that list them. */
  readonly lostKeys?: readonly string[];
  readonly lossLines?: Iterable<string>;
  /** What may be lost with copies that cannot be read, in whole sentences. It needs no --accept-loss. */
  readonly unknownLoss?: string | undefined;
  /** True if a comparison has shown that the data which the steps give up exists elsewhere. */
  readonly isLossless?: boolean;
  /** Further flags without which --apply would be refused. */
  readonly confirmations?: Words;
  /** What a dry run has tolerated, and must be done before --apply. */
  readonly beforeApply?: readonly Next[];
  /** The lines that end a dry run whose loss cannot be accepted yet, because it still grows. */
  readonly insteadOfApply?: readonly Next[] | undefined;
  /** Lines about a way to lose less. They are printed until the loss is accepted. */
  readonly alternative?: readonly string[] | undefined;
  /** Why the steps cannot do what the command is for. With --apply, it fails with this message before it prints `next`. */
  readonly shortfall?: string | undefined;
  /** Like the `caveat` of a step. */
  readonly warning?: string;
  /** Returns a sentence about what is still to be done some day, when `next` is empty. */
  readonly reminder?: () => string | undefined;
  /** Called after the last step. */
  readonly next: () => readonly Next[] | Promise<readonly Next[]>;
};

/** One run of a command. */
export type Run = {
  readonly print: Print;
  readonly record: Recorder;
  readonly applies: boolean;
  readonly acceptsLoss: boolean;
  /** Called before each step. Until then a refusal says that nothing was changed. */
  readonly onStep: () => void;
  /** This command as it was typed, on this node, with the given flags added, or in the place of the typed ones. */
  readonly again: (...flags: readonly Words[]) => Command;
  /** Corrects lines whose command would refuse on this node as it is now. */
  readonly checked?: (next: readonly Next[]) => Promise<readonly Next[]>;
};

/** The command cannot begin, or cannot go on. It exits with code 1, after the message and `next`. */
export class Refusal extends Error {
  override readonly name = "Refusal";
  readonly next: readonly Next[];

  constructor(message: string, ...next: readonly Next[]) {
    super(message);
    this.next = next;
  }
}

/** A refusal after which the member must stay stopped, because a start could overwrite its data. */
export class FinalRefusal extends Refusal {}

/** The same command without the flags that make it act. */
export function asDryRun({ on, words }: Command): Command {
  return commandOn(
    on,
    words.filter((word) => word !== "--apply" && word !== "--accept-loss"),
  );
}

/** Throws the result of a check, if it has refused. */
export function enforce(refusal: Refusal | undefined): void {
  if (refusal !== undefined) throw refusal;
}

/** Prints the plan, and with --apply carries it out, to its end even if the terminal goes away. */
export async function runPlan(
  {
    steps,
    loss,
    lostKeys = [],
    lossLines = [],
    unknownLoss,
    isLossless,
    confirmations = [],
    beforeApply = [],
    insteadOfApply,
    alternative = [],
    shortfall,
    warning,
    reminder,
    next,
  }: Plan,
  { print, record, applies, acceptsLoss, again, onStep, checked }: Run,
): Promise<void> {
  if (steps.length > 0) {
    const plan = steps.map(({ text }) => text);
    record({ plan, loss: loss ?? null, lostKeys, possibleLoss: unknownLoss ?? null });
    const show = (line: string): void => print(line, "plan");
    show("\nPlan:");
    if (alternative.length > 0) record({ alternative });
    for (const [at, text] of plan.entries()) {
      show(`  ${at + 1}. ${text}`);
      for (const line of steps[at]!.details ?? []) show(`       ${line}`);
    }
    if (loss !== undefined) print(`Lost: ${loss}`, "loss");
    for (const line of lossLines) show(line);
    if (unknownLoss !== undefined) show(`May be lost: ${unknownLoss}`);
    if (isLossless) show("Nothing will be lost.");
    if (!(applies && acceptsLoss)) for (const line of alternative) show(line);
    const confirmed = again(confirmations, loss === undefined ? [] : ["--accept-loss"], ["--apply"]);
    if (!applies) {
      show("\nThis was a dry run. Nothing was changed.");
      return printNext(insteadOfApply ?? [...beforeApply, confirmed], { print, record });
    }
    if (loss !== undefined && !acceptsLoss)
      throw new Refusal("this plan gives up data, and needs --accept-loss", confirmed);
    outliveTerminal();
    print("");
  }
  await runSteps(steps, { print, record, onStep });
  const left = await next();
  if (applies && shortfall !== undefined) throw new Refusal(shortfall, ...left);
  const [caveat = warning] = steps.flatMap((step) => step.caveat?.() ?? []);
  if (caveat !== undefined) record({ warning: caveat });
  if (caveat !== undefined) print(`\n${left.length === 0 ? "Done, but" : "Warning:"} ${caveat}`, "warning");
  else if (left.length > 0) print("");
  else {
    const someDay = reminder?.();
    print(`\nDone. ${someDay ?? "Nothing is left to do."}`, someDay === undefined ? "next" : "progress");
  }
  printNext((await checked?.(left)) ?? left, { print, record });
}

async function runSteps(
  steps: readonly Step[],
  { print, record, onStep }: Pick<Run, "print" | "record" | "onStep">,
): Promise<void> {
  const report: Print = (line) => print(`      ${line}`, "progress");
  let undos: NonNullable<Step["undo"]>[] = [];
  try {
    for (const [at, { text, run, undo, pointOfNoReturn, changesNothing }] of steps.entries()) {
      print(`[${at + 1}/${steps.length}] ${text}`, "progress");
      onStep();
      if (!changesNothing) record({ changed: true });
      if (pointOfNoReturn === "before") undos = [];
      if (undo !== undefined) undos.unshift(undo);
      await run(report);
      if (pointOfNoReturn === "after") undos = [];
    }
  } catch (error) {
    try {
      if (!(error instanceof FinalRefusal)) for (const undo of undos) await undo(report);
    } catch (second) {
      report(`The earlier steps could not be taken back: ${errorText(second)}.`);
    }
    throw error;
  }
}

/** Most waits are short, so the pause grows with the wait. */
const [POLL_MILLIS_MIN, POLL_MILLIS_MAX] = [25, 250];
const REPORT_MILLIS = 5000;

/**
 * Calls `obstacle` until it returns undefined. Otherwise it returns what is still missing, such as "the member does not
 * respond", which is reported every few seconds. Throws a Refusal after `seconds`.
 */
export async function waitUntil(
  obstacle: (waitedMillis: number) => Promise<string | undefined>,
  seconds: number,
  report: Print,
): Promise<void> {
  const start = systemClock.now();
  for (let reported = 0; ;) {
    const missing = await obstacle(systemClock.now() - start);
    if (missing === undefined) return;
    const waited = systemClock.now() - start;
    if (waited > seconds * 1000) throw new Refusal(`after ${Math.round(waited / 1000)} s, ${missing}`);
    if (waited - reported > REPORT_MILLIS) {
      report(`Waiting (${Math.round(waited / 1000)} s): ${missing}.`, "waiting");
      reported = waited;
    }
    await sleep(Math.min(Math.max(POLL_MILLIS_MIN, waited / 8), POLL_MILLIS_MAX));
  }
}

/** A healthy member needs less, so most abandoned plans still finish. */
const ABANDONED_MILLIS = 10_000;

/** Like `waitUntil`, for a long wait that a repeated command takes up again. It gives up soon if the driver has gone. */
export function waitAtSafePoint(...[obstacle, seconds, report]: Parameters<typeof waitUntil>): Promise<void> {
  const watched: typeof obstacle = async (waitedMillis) => {
    const missing = await obstacle(waitedMillis);
    if (missing !== undefined && hasDriverGone() && waitedMillis > ABANDONED_MILLIS)
      throw new Refusal(`${missing}, and the command with --ssh has gone`);
    return missing;
  };
  return waitUntil(watched, seconds, report);
}
