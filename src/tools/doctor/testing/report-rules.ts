// The rules that keep a report short, and from contradicting itself. They read only the documented JSON and the printed
// text, and must never import the code that they check.

export type Report = {
  readonly verdict: string;
  readonly status: string;
  readonly attempt?: {
    readonly source: string;
    readonly outcome: string;
    readonly command?: string;
    readonly error?: string;
    readonly isDryRun?: boolean;
    readonly millis?: number;
  };
  readonly symptoms?: readonly {
    readonly summary: string;
    readonly portions: readonly { readonly seconds: number }[];
  }[];
  readonly findings: readonly {
    readonly id?: string;
    readonly isShown?: boolean;
    readonly title?: string;
    readonly measuredSeconds?: number;
    readonly severity: string;
    readonly summary: string;
    readonly isCause: boolean;
    readonly verify: string;
    readonly isPast?: boolean;
    readonly evidence?: readonly unknown[];
    readonly fix: readonly {
      readonly text?: string;
      readonly items?: readonly string[];
      readonly command?: string;
      readonly caution?: string;
      readonly unless?: string;
      readonly destructive?: boolean;
      readonly losesData?: boolean;
    }[];
  }[];
};

const BYPASS = /"Ignore"|delete (validating|mutating)webhook|insecure-skip-tls-verify|AlwaysAllow/;

/**
 * A tenant who is denied the default request, which lists nodes, has not asked for that request, so it is not a
 * failure.
 */
function fails({ attempt }: Report): boolean {
  if (attempt === undefined || !["fails", "timeout"].includes(attempt.outcome)) return false;
  return ["given", "pasted"].includes(attempt.source) || !/nodes is forbidden/.test(attempt.error ?? "");
}

function soundsHealthy({ status, verdict }: Report): boolean {
  return status === "healthy" || /No problem|shows no fault/.test(verdict);
}

/** The time of the request that the verdict begins with. */
function explainedSeconds({ verdict, attempt, symptoms = [] }: Report): number {
  const symptom = symptoms.find(({ summary }) => verdict.startsWith(summary.slice(1), 1));
  return symptom?.portions.reduce((sum, { seconds }) => sum + seconds, 0) ?? (attempt?.millis ?? 0) / 1000;
}

/** Everything that the report says in words. */
function sentencesOf({ verdict, symptoms = [], findings }: Report): string {
  const texts = findings.flatMap(({ summary, evidence = [], fix }) => [
    summary,
    JSON.stringify(evidence),
    ...fix.map(({ text }) => text),
  ]);
  return [verdict, ...symptoms.map(({ summary }) => summary), ...texts].join("\n");
}

/** "1 revisions" and "1 old revisions", but not "1 member fails", "10.0.0.1 responds" or "1 of 3 members". */
const ONE_OF_MANY =
  /(?<![\w.,:/-])1 (?:(?:old|newer|more|log|committed|voting) )?(?:entries|(?:attempt|byte|check|client|connection|day|event|failure|file|hour|inode|key|lease|line|member|minute|object|request|revision|row|sample|seat|second|segment|snapshot|time|watcher|write)s)\b/;

function wordsOf(text: string): string {
  return text.toLowerCase().replace(/\b(a|an|the)\b|\W/g, "");
}

/** Each rule returns true if the report obeys it. */
export const RULES = {
  "a failing request is a fault": (report) =>
    !fails(report) || (!soundsHealthy(report) && report.status !== "unknown"),
  "a request that was not run proves no health": ({ attempt, status, verdict }) =>
    attempt?.outcome !== "not run" ||
    (!verdict.includes("No problem") && (status !== "healthy" || attempt.source !== "given")),
  "a slow command is a symptom": (report) =>
    report.attempt?.outcome !== "works" || (report.attempt.millis ?? 0) < 3000 || !soundsHealthy(report),
  "a healthy verdict names the request": ({ status, verdict, attempt }) =>
    status !== "healthy" || verdict.includes(attempt?.command ?? ""),
  "the verdict names the first finding": ({ verdict, findings }) =>
    verdict.includes("No check explains it") ||
    verdict.includes(findings.find(({ severity }) => severity !== "info")?.summary.slice(1) ?? ""),
  "only a linked finding is called the cause": ({ verdict, findings }) =>
    !verdict.includes("The cause:") || findings[0]?.isCause === true,
  "a measured cause is at least a tenth of the time that it explains": (report) =>
    !report.verdict.includes("The cause:") ||
    10 * (report.findings[0]?.measuredSeconds ?? Infinity) >= explainedSeconds(report),
  "an unknown cause has no remedy": ({ verdict }) => !/cause is unknown.* Now: /.test(verdict),
  "a member that runs is not said to be down": ({ findings }) =>
    findings.every(
      ({ title = "", summary }) => !/ (runs|responds), but/.test(summary) || !/not start/.test(title),
    ),
  "one thing is counted in the singular": (report) => !ONE_OF_MANY.test(sentencesOf(report)),
  "what happened once is not said to repeat": ({ findings }) =>
    findings.every(
      ({ title = "", summary }) =>
        !/again and again|repeated|\bkeeps\b/.test(title) || !/\bonce\b/.test(summary),
    ),
  "what has happened is not announced": ({ findings }) =>
    findings.every(({ title = "", summary }) => !/will expire$/.test(title) || !/expired/.test(summary)),
  "a summary says more than its title": ({ findings }) =>
    findings.every(({ title, summary }) => title === undefined || wordsOf(title) !== wordsOf(summary)),
  "only a setting is called a setting": ({ findings }) =>
    findings.every(({ title, summary }) => title !== "A setting differs" || /--[a-z]|quota/.test(summary)),
  "a TLS alert from the other side is not a refusal by this side": ({ findings }) =>
    findings.every(
      ({ summary, evidence }) =>
        !/refuses a client/.test(summary) || !/remote error: tls/.test(JSON.stringify(evidence ?? [])),
    ),
  "AWS is not blamed for the client's own path": ({ findings }) =>
    findings.every(
      ({ evidence = [], fix }) =>
        !/EAI_AGAIN|ENOTFOUND|ENETUNREACH|proxyconnect/.test(JSON.stringify(evidence)) ||
        !fix.some(({ text = "" }) => text.includes("support case")),
    ),
  "a full database is not nearly full": ({ findings }) =>
    !["db.nospace", "db.quota"].every((id) => findings.some((one) => one.id === id && !one.isPast)),
  "no step presumes a firewall rule": ({ findings }) =>
    findings.every(({ fix }) =>
      fix.every(({ text = "" }) => !/(delete|remove) [^.,]*firewall rule/i.test(text)),
    ),
  "no step has a placeholder for a prefix": ({ findings }) =>
    !/--prefix PREFIX/.test(JSON.stringify(findings)),
  "nothing is called not the cause": (report) => !/not the cause/i.test(JSON.stringify(report)),
  "no time is 0 ms": ({ verdict, findings }) => !/(?<![\d.])0 ms/.test(verdict + JSON.stringify(findings)),
  "a dry run proves no health": ({ attempt, status }) =>
    !attempt?.isDryRun || attempt.outcome !== "works" || status !== "healthy",
  "the check of the cause is the user's command": (report) =>
    !fails(report) ||
    report.attempt?.source !== "given" ||
    report.findings.every(({ isCause, verify }) => !isCause || verify === report.attempt?.command),
  "a repair comes before a bypass": ({ findings }) =>
    findings.every(({ fix }) => fix[0]?.caution === undefined),
  "a destructive step is never the headline": ({ verdict, findings }) =>
    !verdict.includes(" Now: ") || !findings.find(({ severity }) => severity !== "info")?.fix[0]?.destructive,
  "a step that loses data needs present evidence of a fault": ({ findings }) =>
    findings.every(
      ({ fix, severity, isPast, evidence = [] }) =>
        !fix.some(({ losesData, caution }) => losesData && !caution) ||
        (severity !== "info" && !isPast && evidence.length > 0),
    ),
  "a warning does not begin with a step that loses data": ({ findings }) =>
    findings.every(({ fix, severity }) => severity === "critical" || !fix[0]?.losesData),
  "only a dry run offers to accept a loss": (report) => !JSON.stringify(report).includes("--accept-loss"),
  "a bypass has a caution": ({ findings }) =>
    findings.every(({ fix }) => fix.every(({ command = "", caution }) => caution || !BYPASS.test(command))),
} satisfies Record<string, (report: Report) => boolean>;

export function brokenRules(report: Report): string[] {
  return Object.entries(RULES).flatMap(([name, isKept]) => (isKept(report) ? [] : name));
}

/** The rules that the default report `text` breaks, at 80 columns or more. */
export function brokenLayout({ findings }: Report, text: string): string[] {
  const plain = (words = ""): string => words.toLowerCase().replace(/\s+/g, " ").trim();
  const [entry = ""] = /^[✖▲] .*?\n\n/ms.exec(text) ?? [];
  const steps = entry.split(/^ {2}\d+\. /m).slice(1);
  const { fix = [] } = findings.find(({ severity }) => severity !== "info") ?? {};
  const isNamed = (id = ""): boolean => text.includes(`  ${id}\n`) || text.includes(` (${id})\n`);
  const rules = {
    "a report has at most 40 lines": text.trimEnd().split("\n").length <= 40,
    "the first step is shown": steps.length > 0 || fix.length === 0,
    "steps are shown in order, with their whole text, list, warning and command": steps.every((shown, at) => {
      const { text: words, items = [], command, destructive, caution } = fix[at]!;
      // The flags of etcdctl may have moved into a shell function.
      const parts = command?.split(/etcdctl(?: --(?:endpoints|cacert|cert|key|user|insecure)\S*)*/) ?? [];
      return (
        plain(shown).includes(plain(words)) &&
        [...parts, ...items].every((part) => shown.includes(part)) &&
        /^(CAUTION|DANGER)/.test(shown) === Boolean(destructive || caution)
      );
    }),
    "a repair that is cut says so":
      steps.length < fix.length ===
      (entry.includes("not the whole repair") ||
        (fix[steps.length]?.unless !== undefined && entry.includes("run the doctor on its machine"))),
    "JSON says which findings are shown": findings.every(
      ({ id }) => isNamed(id) === findings.some((one) => one.id === id && one.isShown),
    ),
  };
  return Object.entries(rules).flatMap(([name, isKept]) => (isKept ? [] : name));
}
