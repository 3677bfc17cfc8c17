// The diagnosis for a terminal, on one screen: the verdict, the faults in the order of repair, and the evidence and the
// commands of the first. Only uses colours if the caller enables them.
import { replaceWords, type Shell, sh, shellWords } from "../../../base/shell.ts";
import type { Diagnosis } from "../diagnose.ts";
import type { Severity } from "../finding.ts";
import type { Target } from "../observation.ts";
import type { Problem } from "../order.ts";
import { barLines, charts } from "./bars.ts";
import { onePerReason } from "./gaps.ts";
import { escaped, headingOf, machineOf, sentence, warningOf, wrapText } from "./text.ts";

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
const PAST_MAX = 3;
const MARKS: Readonly<Record<Severity, string>> = { critical: "✖", warning: "▲", info: "•" };

/** Longer errors are shown in full when their finding is the first, and with --all. */
const LATER_CHARACTERS_MAX = 280;
/** A stack trace is removed, because it would push the error message off the screen. The JSON output keeps it. */
const STACK_TRACE = /,"stacktrace":"[^"]*"?/g;

export function terminalReport(found: Diagnosis, look: Look): string {
  const diagnosis = escaped(found);
  const { verdict, status, problems, advisories, gaps, undecided, healthy, names, releases } = diagnosis;
  const paint: Paint = (style, text) => (look.colours ? `\u001b[${STYLES[style]}m${text}\u001b[0m` : text);
  const wrap = (text: string): string => wrapText(text, look.width, "  ");
  const section = (title: string, lines: readonly string[]): string[] =>
    lines.length === 0 ? [] : [[paint("bold", title), ...lines].join("\n")];
  const isFault = ({ occurrence }: Problem): boolean => occurrence.severity !== "info";
  const faults = problems.filter(isFault);
  const notes = look.all ? [] : problems.filter((one) => !isFault(one));
  const detailed = look.all ? [...problems, ...advisories] : faults.slice(0, 1);
  const summaryOf = ({ occurrence }: Problem): string => wrap(sentence(occurrence.summary, names));
  const differences = notes.filter(({ finding }) => finding.id === "config.differs").map(summaryOf);
  const ended =
    faults.length > 0 ? [] : notes.filter(({ occurrence }) => occurrence.isPast).slice(0, PAST_MAX);
  const unseen = (look.all ? gaps : onePerReason(gaps)).map(({ what, why, advice }) =>
    wrap(`${what}: ${why}. ${sentence(advice)}`),
  );
  const advised = look.all ? [] : advisories.filter(isFault);
  const later = laterFaults(look.all ? [] : faults, look, names);
  const standsOut = [...diagnosis.standsOut, ...later.brief].map((text) => wrap(sentence(text, names)));
  const parts = [
    paint(status, wrapText(verdict, look.width)),
    ...section("Then, in this order, if the doctor still finds them", later.lines),
    ...section("Symptoms", symptomLines(diagnosis, look)),
    ...detailed.map((one) => problemLines(one, look, paint, diagnosis).join("\n")),
    ...section("What stands out", standsOut),
    ...section(
      "Differences and changes",
      status === "healthy" ? [] : [...differences, ...diagnosis.changes.map((text) => wrap(sentence(text)))],
    ),
    // During an incident the releases are left out: if they differ, a finding above says so.
    ...(releases !== undefined && (look.all || status === "healthy") ? [wrapText(releases, look.width)] : []),
    ...section("Over now", ended.map(summaryOf)),
    ...(diagnosis.waited === undefined ? [] : [wrapText(diagnosis.waited, look.width)]),
    ...section("Could not look at", unseen),
    // During an incident the advisories are left out, because they would push the faults off the screen.
    ...section(
      "Advisories",
      faults.length > 0
        ? []
        : advised.map(({ finding, occurrence }) => wrap(`${finding.id}: ${occurrence.summary}.`)),
    ),
    paint(
      "dim",
      look.all
        ? [
            `${healthy} checks are fine, and ${undecided.length} could not be decided`,
            ...undecided.map(({ id, missing }) => `  ${id}: ${missing.join("; ")}`),
          ].join("\n")
        : "--all shows the steps of every finding, the notes, the advisories and the checks that lacked data.",
    ),
  ];
  return `${parts.join("\n\n")}\n`;
}

/** The commands of later faults depend on the state after the first repair, so only --all shows them now. */
function laterFaults(
  [first, ...later]: readonly Problem[],
  { width }: Look,
  names: readonly string[],
): { lines: string[]; brief: string[] } {
  const short = (text: string): string =>
    text.length > LATER_CHARACTERS_MAX
      ? `${text.slice(0, text.lastIndexOf(" ", LATER_CHARACTERS_MAX))} …`
      : text;
  const isBrief = (one: Problem, at: number): boolean =>
    one.isSign ||
    (one.stage === "risk" && first?.stage !== "risk") ||
    [first, ...later.slice(0, at)].some((other) =>
      // member.down adds nothing to a finding that says why this member is down.
      other?.finding === one.finding
        ? one.finding.id !== "config.differs"
        : one.finding.id === "member.down" && other?.occurrence.subject === one.occurrence.subject,
    );
  const lines = later
    .filter((one, at) => !isBrief(one, at))
    .map(({ finding, occurrence, isCause }) => {
      const [step] = occurrence.fix;
      const repair = step === undefined ? "" : ` ${[warningOf(step), sentence(step.text, names)].join(" ")}`;
      const link =
        isCause && !first?.isCause && !finding.id.startsWith("request.")
          ? " It is linked to the request that fails or is slow."
          : "";
      const text = `${MARKS[occurrence.severity]} ${sentence(short(occurrence.summary), names)}${link}${repair} (${finding.id})`;
      return wrapText(text, width, "    ").slice(2);
    });
  const brief = new Set(later.filter(isBrief).map(({ occurrence }) => short(occurrence.summary)));
  return { lines, brief: [...brief] };
}

/** A failure is listed only if no fault was found, because the findings say the same and more. */
function symptomLines({ symptoms, problems, names, verdict }: Diagnosis, { width, all }: Look): string[] {
  const drawn = charts({ symptoms, problems });
  const felt = drawn.find((_, at) => symptoms[at] === problems[0]?.delay?.symptom);
  const charted = felt ? [felt] : drawn.filter(({ bars }) => bars.length > 0).slice(0, 1);
  const shown = all || verdict.includes("No check explains it") ? drawn : charted;
  const labelColumns = Math.max(...shown.flatMap(({ bars }) => bars.map(({ label }) => label.length)));
  return shown.flatMap(({ summary, bars }) => [
    wrapText(sentence(summary, names), width, "  "),
    ...barLines(bars, labelColumns).map((line) => `    ${line}`),
  ]);
}

function problemLines(
  { finding, occurrence }: Problem,
  { width, here, target }: Look,
  paint: Paint,
  { names, verdict }: Diagnosis,
): string[] {
  const { severity, summary, evidence, against = [], fix, verify } = occurrence;
  const lines = [
    `${paint(severity, `${MARKS[severity]} ${headingOf({ finding, occurrence }, names)}`)}  ${paint("dim", finding.id)}`,
  ];
  // The summary is omitted if the verdict already contains it.
  if (!verdict.toLowerCase().includes(summary.toLowerCase()))
    lines.push(wrapText(sentence(summary, names), width, "  "));
  for (const { what, value, threshold, span } of evidence) {
    const limit = threshold === undefined ? "" : `, expected ${threshold}`;
    lines.push(wrapText(`${what}: ${value.replace(STACK_TRACE, "")}${limit} (${span})`, width, "    "));
  }
  // The caveats are shown only before a step that cannot be undone.
  if (against.length > 0 && fix.some(({ destructive }) => destructive))
    lines.push(wrapText(`Against it: ${against.join("; ")}.`, width, "  "));
  const { definition, shorten } = etcdctlFunction(target, [
    ...fix.flatMap(({ command }) => command ?? []),
    verify,
  ]);
  if (definition !== undefined)
    lines.push("  Define this in the shell first:", paint("command", `       ${definition}`));
  fix.forEach((step, at) => {
    const { text, command, on = step.onControlPlane ? "a control-plane node" : undefined } = step;
    const place =
      on === undefined || text.includes(`on ${on}`)
        ? ""
        : ` (on ${on === here ? "this machine" : machineOf(on)})`;
    const caution = warningOf(step) ? `${warningOf(step)} ` : "";
    lines.push(wrapText(`${at + 1}. ${caution}${sentence(text, names)}${place}`, width, "  "));
    // Commands are never wrapped, so that they can be pasted.
    if (command !== undefined)
      lines.push(paint(caution ? "destructive" : "command", `       ${shorten(command)}`));
  });
  return [...lines, `  Then check: ${paint("command", shorten(verify))}`];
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
