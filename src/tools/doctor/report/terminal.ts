// The diagnosis for a terminal: the verdict, the evidence and the steps of the first fault, and one line for each
// further one. A report that is too long gives up context first and its last steps last. It must never show a part of
// a step, or a step without those before it. Only uses colours if the caller enables them.

import { countOf } from "../../../base/count-of.ts";
import { replaceWords, type Shell, sh, shellWords } from "../../../base/shell.ts";
import { wrapText } from "../../../base/wrap-text.ts";
import type { Problem } from "../causes/chains.ts";
import type { Diagnosis } from "../causes/diagnose.ts";
import { isFault } from "../causes/links.ts";
import type { Severity } from "../model/finding.ts";
import type { Gap, Target } from "../model/observation.ts";
import { sentence, warningOf } from "../model/sentence.ts";
import { barLines, charts } from "./bars.ts";
import { onePerReason } from "./gaps.ts";
import { presentSteps, type Selection, selectFindings } from "./selection.ts";
import { effectsText, escaped, headingOf, machineOf } from "./text.ts";

export type Look = {
  readonly width: number;
  readonly colours: boolean;
  /** Also shows the steps of every finding, the notes, and the undecided checks. */
  readonly all: boolean;
  /** The member on the machine on which the report is read. */
  readonly here?: string | undefined;
  /** The target's flags for etcdctl are printed only once. */
  readonly target?: Target;
};

const STYLES = {
  critical: "1;31",
  warning: "1;33",
  info: "36",
  healthy: "1;32",
  unknown: "1;33",
  destructive: "31",
  dim: "2",
  bold: "1",
  command: "32",
} as const;
type Paint = (style: keyof typeof STYLES, text: string) => string;
const UNSEEN = "Could not look at";
const IF_NO_START =
  "If one does not start, run the doctor on its machine; if that is off for good, add `--gone NAME` here.";
const MARKS: Readonly<Record<Severity, string>> = { critical: "✖", warning: "▲", info: "•" };
/** Context is added only up to the usual length. The maximum holds from 80 columns on, if the first step fits. */
const REPORT_LINES = { usual: 20, max: 40 } as const;
/** A stack trace is removed, because it would push the error message off the screen. The JSON output keeps it. */
const STACK_TRACE = /,"stacktrace":"[^"]*"?/g;

/** The number of steps, and of rows of evidence, and the lines that a text other than a step may take. */
type Room = { readonly steps: number; readonly rows: number; readonly lines: number };
const UNLIMITED: Room = { steps: Infinity, rows: Infinity, lines: Infinity };
type Page = Look & { readonly diagnosis: Diagnosis; readonly paint: Paint };

export function terminalReport(found: Diagnosis, look: Look): string {
  const paint: Paint = (style, text) => (look.colours ? `\u001b[${STYLES[style]}m${text}\u001b[0m` : text);
  const page = { ...look, diagnosis: escaped(found), paint };
  return `${look.all ? fullReport(page) : briefReport(page)}\n`;
}

function fullReport(page: Page): string {
  const { diagnosis, paint, width } = page;
  const { verdict, status, problems, advisories, gaps, undecided, healthy, releases, waited } = diagnosis;
  return paragraphs([
    paint(status, wrapText(verdict, width)),
    symptomLines(page, charts(diagnosis)),
    ...[...problems, ...advisories].map((one) => problemLines(page, one, UNLIMITED)),
    section(page, "What stands out", [...diagnosis.standsOut, ...diagnosis.changes]),
    ...[releases, waited].map((text) => text && wrapText(text, width)),
    gapLines(page, gaps),
    paint("dim", `${healthy} checks are fine, and ${undecided.length} could not be decided`) +
      undecided.map(({ id, missing }) => paint("dim", `\n  ${id}: ${missing.join("; ")}`)).join(""),
  ]);
}

function briefReport(page: Page): string {
  const selection = selectFindings(page.diagnosis);
  const fits = (text: string, lines: number): boolean => text.split("\n").length <= lines;
  const steps = selection.first?.occurrence.fix.length ?? 0;
  const rooms: Room[] = [
    ...[8, 4, 3, 2].map((rows) => ({ steps, rows, lines: rows > 4 ? 5 : 3 })),
    ...Array.from({ length: steps }, (_, cut) => ({ steps: steps - cut, rows: 1, lines: 2 })),
  ];
  const room = rooms.find((one) => fits(layout(page, selection, one, []), REPORT_LINES.max)) ?? rooms.at(-1)!;
  const context: string[] = [];
  for (const [text, lines] of contextOf(page, selection))
    if (text && fits(layout(page, selection, room, [...context, text]), lines)) context.push(text);
  return layout(page, selection, room, context);
}

/** The paragraphs that a report can do without, the most useful first, and the length up to which each is added. */
function contextOf(page: Page, { first, isOpen }: Selection): [text: string | undefined, lines: number][] {
  const { diagnosis, width } = page;
  const { status, symptoms, standsOut, changes, releases, waited, gaps } = diagnosis;
  const { usual, max } = REPORT_LINES;
  const drawn = charts(diagnosis)
    .filter((_, at) => isOpen || symptoms[at] === first?.delay?.symptom)
    .map((one) => ({ ...one, bars: one.bars.slice(0, 4) }));
  const isWell = status === "healthy";
  // Advice on how to give the doctor access is the next action only if no fault gives a better one.
  const needsAccess = first === undefined || isOpen || gaps.some(({ isSkipped }) => isSkipped);
  return [
    [gapLines(page, needsAccess ? onePerReason(gaps) : [], 4), max],
    [waited && wrapText(waited, width), needsAccess || first?.stage === "slowness" ? max : usual],
    [symptomLines(page, drawn.slice(0, 3)), isOpen ? max : usual],
    [section(page, "What stands out", [...standsOut, ...(isWell ? [] : changes)], 2), isOpen ? max : usual],
    // During an incident the releases are left out: if they differ, a finding says so.
    [isWell ? releases && wrapText(releases, width) : undefined, max],
  ];
}

function layout(
  page: Page,
  { first, listed, omitted }: Selection,
  room: Room,
  context: readonly string[],
): string {
  const { diagnosis, paint, width } = page;
  const { verdict, status, gaps } = diagnosis;
  // Step 1 follows in full, so the verdict quotes only its first sentence, and none if the room is short.
  const now = ` Now: ${first?.occurrence.fix[0]?.text.replace(/\.$/, "")}.`;
  const said = verdict.replace(now, () => (room.rows > 2 ? now.replace(/\. [A-Z].*/, ".") : ""));
  const hasFault = first !== undefined && isFault(first);
  const further = listed.map((one) => listedLines(page, one, !hasFault));
  const areGapsNamed = gaps.length === 0 || context.some((text) => text.startsWith(paint("bold", UNSEEN)));
  const unread = onePerReason(gaps).map(({ what }) => what);
  const unseen = `${UNSEEN}: ${unread.join(", ")}.`;
  const more = omitted === 0 ? "" : `${countOf(omitted, "more finding")}, `;
  return paragraphs([
    paint(status, clipped(said, width, "", 3 * room.lines)),
    first && problemLines(page, first, room),
    titled(page, hasFault ? "Also found" : "Advisories and notes", further),
    ...context,
    (areGapsNamed ? "" : `${clipped(unseen, width, "", 1)}\n`) +
      paint("dim", `--all shows ${more}all evidence and steps, and the notes.`),
  ]);
}

function titled({ paint }: Page, title: string, lines: readonly string[]): string {
  return lines.length === 0 ? "" : [paint("bold", title), ...lines].join("\n");
}

function paragraphs(texts: readonly (string | false | undefined)[]): string {
  return texts.filter(Boolean).join("\n\n");
}

/** Wraps the text, and marks the cut if it needs more lines. */
function clipped(text: string, width: number, indent: string, linesMax: number): string {
  const lines = wrapText(text, width, indent).split("\n");
  if (lines.length <= linesMax) return lines.join("\n");
  const kept = wrapText(text, width - 2, indent)
    .split("\n", linesMax)
    .join("\n");
  // The first words of a quoted command would be a different command.
  return `${kept.split("`").length % 2 === 0 ? kept.slice(0, kept.lastIndexOf("`")).trimEnd() : kept} …`;
}

function section(page: Page, title: string, texts: readonly string[], lines = Infinity): string {
  const entries = texts.map((text) => clipped(sentence(text, page.diagnosis.names), page.width, "  ", lines));
  return titled(page, title, entries);
}

function gapLines(page: Page, gaps: readonly Gap[], countMax = Infinity): string {
  const texts = gaps.map(({ what, why, advice }) => `${what}: ${why}. ${sentence(advice)}`);
  if (gaps.length > countMax) texts.splice(countMax, Infinity, `… and ${gaps.length - countMax} more.`);
  const entries = texts.map((text) => wrapText(text, page.width, "  "));
  return titled(page, UNSEEN, entries);
}

/**
 * No advice, because it depends on the state after the first repair. A summary that is too long yields to the title.
 * In a report without a fault, it may take three lines.
 */
function listedLines(
  { width, diagnosis: { names, verdict } }: Page,
  problem: Problem,
  isAlone: boolean,
): string {
  const { finding, occurrence } = problem;
  const past = occurrence.isPast && !isFault(problem) ? "Over now: " : "";
  const entry = (text: string, lines: number): string =>
    `  ${MARKS[isAlone ? "info" : occurrence.severity]} ${clipped(past + text, width - finding.id.length - 3, "    ", lines).trimStart()} (${finding.id})`;
  const summary = entry(sentence(occurrence.summary, names), Infinity);
  // The title of a load does not name its client.
  const isWhole = summary.split("\n").length <= (isAlone || problem.kind === "load" ? 3 : 1);
  return isWhole && !verdict.includes(occurrence.summary) ? summary : entry(headingOf(problem, names), 1);
}

function symptomLines(page: Page, shown: ReturnType<typeof charts>): string {
  const labelColumns = Math.max(...shown.flatMap(({ bars }) => bars.map(({ label }) => label.length)));
  const lines = shown.flatMap(({ summary, bars }) => [
    wrapText(sentence(summary, page.diagnosis.names), page.width, "  "),
    ...barLines(bars, labelColumns).map((line) => `    ${line}`),
  ]);
  return titled(page, "Symptoms", lines);
}

function problemLines(page: Page, problem: Problem, room: Room): string {
  const { width, here, target, paint } = page;
  const { names, verdict } = page.diagnosis;
  const { severity, summary, evidence, against = [], fix: all, verify, machine } = problem.occurrence;
  const fix = page.all ? all : presentSteps(all);
  const lines = [
    `${paint(severity, `${MARKS[severity]} ${headingOf(problem, names)}`)}  ${paint("dim", problem.finding.id)}`,
  ];
  // The summary is omitted if the verdict already contains it.
  if (!verdict.toLowerCase().includes(summary.toLowerCase()))
    lines.push(clipped(sentence(summary, names), width, "  ", 2 * room.lines));
  for (const { what, value, threshold, span } of evidence.slice(0, room.rows)) {
    const limit = threshold === undefined ? "" : `, expected ${threshold}`;
    const text = `${what}: ${value.replace(STACK_TRACE, "")}${limit} (${span})`;
    lines.push(clipped(text, width, "    ", room.lines));
  }
  if (problem.effects.length > 0 && room.rows > 4)
    lines.push(wrapText(effectsText(problem.effects), width, "    "));
  const steps = fix.slice(0, room.steps);
  const isWhole = steps.length === fix.length;
  // The caveats are shown only before a step that cannot be undone.
  if (against.length > 0 && steps.some(({ destructive }) => destructive))
    lines.push(wrapText(`Against it: ${against.join("; ")}.`, width, "  "));
  const { definition, shorten } = etcdctlFunction(target, [
    ...steps.flatMap(({ command }) => command ?? []),
    ...(isWhole ? [verify] : []),
  ]);
  if (definition !== undefined)
    lines.push("  Define this in the shell first:", paint("command", `       ${definition}`));
  steps.forEach((step, at) => {
    const { text, command, on = step.onControlPlane ? "a control-plane node" : undefined } = step;
    const place =
      on === undefined || step.isOverSsh || text.includes(`on ${on}`)
        ? ""
        : ` (on ${on === here ? "this machine" : machineOf(on)})`;
    const caution = warningOf(step) ? `${warningOf(step)} ` : "";
    lines.push(wrapText(`${at + 1}. ${caution}${sentence(text, names)}${place}`, width, "  "));
    for (const item of step.items ?? []) lines.push(`     - ${item}`);
    // Commands are never wrapped, so that they can be pasted.
    if (command !== undefined)
      lines.push(paint(caution ? "destructive" : "command", `       ${shorten(command)}`));
  });
  if (isWhole && fix.length < all.length) lines.push(wrapText(IF_NO_START, width, "  "));
  // A later run would plan for the state that these steps leave, and may not continue this procedure.
  const rest = `This is not the whole repair. Before you begin, run the doctor with --all for the ${countOf(fix.length - steps.length, "remaining step")}.`;
  lines.push(
    isWhole
      ? `  Then check${machine === undefined ? "" : ` on ${machine}`}: ${paint("command", shorten(verify))}`
      : wrapText(rest, width, "  "),
  );
  return lines.join("\n");
}

/**
 * A shell function that holds the flags, if several commands have them. Variables would not do: etcdctl refuses a flag
 * together with its variable, so they would break the reader's later commands.
 */
function etcdctlFunction(target: Target | undefined, commands: readonly Shell[]) {
  const { endpoints = [], etcdctlFlags = [] } = target ?? {};
  const [all, flags] = [endpoints.join(","), etcdctlFlags.map((flag) => shellWords([flag]))];
  const shorten = (command: Shell): Shell =>
    [all, ...endpoints].reduce<Shell>(
      (rest, at) =>
        replaceWords(rest, sh`etcdctl ${[sh`--endpoints=${at}`, ...flags]} `, () =>
          at === all ? sh`ctl ` : sh`AT=${at} ctl `,
        ),
      command,
    );
  // Shell quoting works differently inside `${…}`, so endpoints that need quotes get no function.
  if (sh`${all}` !== all || commands.filter((command) => shorten(command) !== command).length < 2)
    return { shorten: (command: Shell) => command };
  return { definition: sh`ctl() { etcdctl ${[sh`--endpoints="\${AT:-${all}}"`, ...flags]} "$@"; }`, shorten };
}
