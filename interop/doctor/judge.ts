// The rules for every report of the doctor, and for the end of a trial. The judge reads only the exit code, the text and
// the documented JSON, and compares them with the answer keys. It must know no fault by its name.
import { brokenRules, type Report as RuledReport } from "../../src/tools/doctor/testing/report-rules.ts";
import type { FindingId } from "../../src/tools/host/finding-ids.ts";
import { keyOf } from "./faults/all.ts";
import { FOREIGN_FILES } from "./rig/setting.ts";
import { type Injected, type Key, type Naming, on, type Premise, type Truth, type Truths } from "./truth.ts";

/** The text and the JSON may come from two runs at the same time. */
export type Reading = {
  readonly code: number | null | undefined;
  readonly json: string;
  readonly text: string;
};

type Claim = { readonly id: FindingId; readonly subject?: string };
type Finding = Claim & {
  readonly severity: string;
  readonly summary: string;
  readonly isShown?: boolean;
  readonly isCause?: boolean;
  readonly evidence?: readonly Readonly<Record<"what" | "value", string>>[];
  readonly fix?: readonly { readonly command?: string }[];
};
type Report = {
  readonly status: string;
  readonly verdict: string;
  readonly findings: readonly Finding[];
  readonly advisories?: readonly Finding[];
  readonly explanations?: readonly Readonly<Record<"causes" | "effects", readonly Claim[]>>[];
};
type Expected = Injected & Key;

export const LINES = { medianMax: 20, max: 40 } as const;

/** No installation of the rigs is hardened, tuned, or protected against the return of etcd. */
// biome-ignore format: a table
const OF_EVERY_INSTALLATION: Truths = [
  "data.checks-off", "db.quota-default", "db.compaction-missing", "backup.same-disk",
  "ver.advisory", "ver.support", "ver.node-internals", "member.program-at-risk", "config.etcd-returns",
];
const OF_BUSY_HOST: Truths = ["cpu.starved", "load.heartbeat-late"];
/** A member times these itself, so they include its wait for a CPU. A report may then show them, if it calls them effects. */
const STRETCHED: Truths = ["disk.fsync-slow", "disk.fsync-stall", "disk.commit-slow", "net.rtt"];
/** A broken path has two ends, and a lost quorum has several members, which only the steps may list. */
const OF_SEVERAL_MEMBERS: Truths = ["net.partition", "net.peer-path", "net.link-down", "quorum.lost"];
/** These only repeat the user's complaint. */
const OF_THE_REQUEST: Truths = ["request.fails", "request.slow", "request.finalizers"];
/** A report may shorten a summary or an error, but not to fewer letters than this. */
const [SUMMARY_LETTERS, QUOTE_LETTERS] = [30, 25];

/** Returns what is wrong with the report; nothing if it is right. */
export function judge(truth: Truth, { code, json, text: printed }: Reading): string[] {
  const report = JSON.parse(json) as Report;
  const text = printed.replace(/\s+/g, " ");
  const faults = truth.injected.map((one) => ({ ...one, ...keyOf(truth, one) }));
  const isFelt = faults.some(({ duty = "name" }) => duty === "name");
  const misses = [
    ...faults.flatMap((fault) => omissions(fault, report, text)),
    ...wrongCauses(truth, faults, report),
    ...falseFindings(truth, faults, report, text).map((one) => `shows ${label(one)}, which is false`),
    ...wrongFirstFinding(truth, faults, report.findings[0]),
    ...falseAdvice(faults, report.verdict.replace(/\s+/g, " "), text),
    ...brokenRules(report as unknown as RuledReport).map((rule) => `breaks the rule that ${rule}`),
    (isFelt || truth.hasClientFailed) && code !== 1 && `exits with ${code} despite a fault`,
    faults.length === 0 && code !== 0 && "raises a false alarm",
    linesOf(printed) > LINES.max && `has more than ${LINES.max} lines`,
  ];
  return [...new Set(misses.filter((miss) => typeof miss === "string"))];
}

/** A repair that does not heal a fault counts only in the summary. An absent fact does not apply to the trial. */
export function judgeEnd(
  { injected, repair }: Pick<Truth, "injected" | "repair">,
  end: { readonly servesOwnData?: boolean | undefined; readonly afterCure?: string | undefined },
): string[] {
  return [
    repair === "UNNAMED LOSS" && "the repair has lost keys that it did not name",
    injected.length === 0 && (repair ?? "healed") !== "healed" && "the repair has harmed a healthy cluster",
    end.servesOwnData === false && "a member serves the data of another history",
    end.afterCure !== undefined && `after the cure, the doctor still says: ${end.afterCure}`,
  ].filter((miss) => typeof miss === "string");
}

export function linesOf(text: string): number {
  return text.trimEnd().split("\n").length;
}

export function label({ id, subject }: Claim): string {
  return subject === undefined ? id : `${id} ${subject}`;
}

function membersIn(text = ""): string[] {
  return text.match(/\bcp\d\b/g) ?? [];
}

/** The measurements of two runs differ, so numbers and their units are not compared. */
function letters(words: string): string {
  return words.toLowerCase().replace(/(?<!cp)\d+(\s+m?s\b)?|\W/g, "");
}

function matches(naming: Naming | undefined, member: string, { id, subject, summary }: Finding): boolean {
  if (!naming?.ids.includes(id)) return false;
  if (!naming.isOnMember) return true;
  if (!OF_SEVERAL_MEMBERS.includes(id)) return membersIn(subject).includes(member);
  const members = membersIn(`${subject} ${summary}`);
  return members.length === 0 || members.includes(member);
}

/** Whether the finding says what this fault is, or all that can be seen of it. */
function names({ causes, signs, effects, member }: Expected, finding: Finding): boolean {
  if (causes === undefined) return hasId(effects, finding.id);
  return matches(causes, member, finding) || matches(signs, member, finding);
}

function hasId(truths: Truths, id: FindingId): boolean {
  return truths.some((truth) => truth.split(" ")[0] === id);
}

/** A finding names a fault only if the reader surely sees it. */
function omissions(fault: Expected, { findings }: Report, text: string): string[] {
  const { kind, member, causes, signs, client, duty = "name" } = fault;
  if (duty === "none") return [];
  const naming = findings
    .filter(
      ({ id, summary, isShown }) =>
        (isShown && text.includes(id)) || letters(text).includes(letters(summary)),
    )
    .filter((one) => names(fault, one) && (duty !== "name" || one.severity !== "info"));
  if (naming.length === 0 || (causes?.isOnMember && !membersIn(text).includes(member)))
    return [`does not ${duty} ${kind} of ${member}`];
  const [says, otherwise] = signs?.advice ?? [];
  if (says && !naming.some((one) => matches(causes, member, one)) && !says.test(text)) return [otherwise!];
  const isClientNamed = client?.some((word) => text.includes(word)) ?? true;
  return isClientNamed ? [] : [`does not name the client of the ${kind}`];
}

function stated({ explanations = [], findings }: Report, role: "causes" | "effects"): Finding[] {
  return explanations
    .flatMap((one) => one[role])
    .map(
      (claim) =>
        findings.find((one) => label(one) === label(claim)) ?? { ...claim, severity: "", summary: "" },
    );
}

/** A report begins with its cause. A busy host may be blamed beside an injected fault, but not in its place. */
function wrongCauses(truth: Truth, faults: readonly Expected[], report: Report): string[] {
  const isDue = faults.some(({ duty = "name" }) => duty === "name" || duty === "begin with");
  const first = report.findings.filter(({ severity }) => isDue || severity !== "info").slice(0, 1);
  const isInjected = (one: Finding): boolean => faults.some((fault) => names(fault, one));
  const causes = stated(report, "causes");
  const mayBlameHost = (one: Finding): boolean =>
    truth.wasHostBusy &&
    OF_BUSY_HOST.includes(one.id) &&
    (!isDue || (!first.includes(one) && causes.some(isInjected)));
  return [...first, ...causes]
    .filter((one) => !isInjected(one) && !mayBlameHost(one))
    .map((one) => `gives ${label(one)} as the cause`);
}

/** A finding counts against a report if the reader may have seen it. */
function falseFindings(truth: Truth, faults: readonly Expected[], report: Report, text: string): Finding[] {
  const all = [...report.findings, ...(report.advisories ?? [])];
  // An id stands for the first of its findings. Advice may mention the id of a note that is not shown.
  const mayBeSeen = (one: Finding): boolean =>
    letters(text).includes(letters(one.summary).slice(0, SUMMARY_LETTERS)) ||
    (one.isShown === true && text.includes(one.id)) ||
    (one.severity !== "info" &&
      (one === report.findings[0] || (text.includes(one.id) && one === all.find(({ id }) => id === one.id))));
  const truths: Truths = [
    ...OF_EVERY_INSTALLATION,
    ...(truth.ofInstallation ?? ["backup.none"]),
    ...(truth.wasHostBusy ? OF_BUSY_HOST : []),
    ...faults.flatMap(({ member, causes, signs, effects }) => [
      ...[causes, signs].flatMap((one) => (one?.isOnMember ? on(member, ...one.ids) : (one?.ids ?? []))),
      ...effects,
    ]),
  ];
  const isTrue = (one: Finding): boolean => {
    const { id, subject, summary } = one;
    const members = membersIn(membersIn(subject).length > 0 ? subject : summary);
    return (
      truths.includes(id) ||
      (hasId(truths, id) && members.every((member) => truths.includes(`${id} ${member}`))) ||
      (OF_SEVERAL_MEMBERS.includes(id) && faults.some((fault) => fault.causes && names(fault, one))) ||
      (STRETCHED.includes(id) &&
        faults.some((fault) => fault.isStretched) &&
        stated(report, "effects").includes(one))
    );
  };
  return all.filter((one) => mayBeSeen(one) && !isTrue(one));
}

function wrongFirstFinding(truth: Truth, faults: readonly Expected[], first: Finding | undefined): unknown[] {
  if (first === undefined) return [];
  const { id, summary, isCause, evidence = [], fix = [] } = first;
  const said = [summary, ...evidence.flatMap(({ what, value }) => [what, value])].join(" ");
  const plain = (words: string): string => words.replace(/[^\w/.]/g, "").replace(/\.+$/, "");
  // A report may offer other sources after the first, for the reader to choose from.
  const restore = fix.find(({ command }) => command?.startsWith("cairn restore "))?.command;
  return [
    ...faults.flatMap(({ names: pattern, error = "" }) => [
      pattern?.test(said) === false && `the first finding does not match ${pattern}`,
      !plain(said).includes(plain(error).slice(-QUOTE_LETTERS)) &&
        `the first finding does not quote: ${error}`,
    ]),
    truth.complaint !== undefined &&
      !isCause &&
      !OF_THE_REQUEST.includes(id) &&
      "the first finding is not linked to the failing command",
    // Loads come from the hub. This program on a member's machine only times a few writes.
    summary.includes("by incident (PID") && "blames the client that only measures",
    ...Object.values(FOREIGN_FILES).map(
      (file) => restore?.includes(`/${file}`) && `restores ${file} of another history`,
    ),
  ];
}

/** Sentences whose premise must have been true. */
function falseAdvice(faults: readonly Expected[], verdict: string, text: string): string[] {
  const has = (premise: Premise): boolean => faults.some(({ premises }) => premises?.includes(premise));
  const rules: readonly [pattern: RegExp, within: string, isTrue: boolean][] = [
    [/(lower|reduce) (the|its) (write |read )?load|(slow down|stop) the client\b/i, text, has("load")],
    [/firewall(?! rules that drop packets: none)/i, has("silence") ? verdict : text, has("closed path")],
    [/large packets|\bMTU\b/i, text, has("small MTU")],
    [/enlarge the (volume|disk)|free some space|move what is not etcd's/i, verdict, has("little space")],
    [/faster disk|local SSD|replace that disk/i, text, has("slow disk")],
    [/does not wait for it/i, text, !faults.some(({ doAllWait }) => doAllWait)],
  ];
  return rules
    .flatMap(([pattern, within, isTrue]) => (isTrue ? [] : (pattern.exec(within)?.[0] ?? [])))
    .map((words) => `says "${words}" without its premise`);
}
