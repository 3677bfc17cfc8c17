// `npm run generate:docs`: writes docs/runbook.md from the texts of the doctor's findings. The commands of a
// finding depend on the cluster, so they are taken from the findings' tests: each fault in a test is an
// example. With --check nothing is written, and the exit code says whether the file is up to date.
// --examples=FILE also writes what all tests showed, for the tests of the commands and the metrics.
// --hostile adds what the doctor prints when their strings are hostile.

import { readdirSync, readFileSync, writeFileSync } from "node:fs";
import { extname, join } from "node:path";
import { fileURLToPath } from "node:url";
import { packageRoot } from "../../src/node/process/package-root.ts";
import { fuzzRuns } from "../../src/node/testing/fuzz-runs.ts";
import { withPremises } from "../../src/tools/doctor/advice/premises.ts";
import { type Finding, type Occurrence, SEVERITIES } from "../../src/tools/doctor/model/finding.ts";
import type { MetricsView, Observation } from "../../src/tools/doctor/model/observation.ts";
import { sentence, warningOf } from "../../src/tools/doctor/model/sentence.ts";
import { allFindings } from "../../src/tools/doctor/rules/findings/all.ts";
import { checkReports } from "../../src/tools/doctor/testing/attempts.ts";
import type { Examples, PrintedCommand } from "../../src/tools/doctor/testing/examples.ts";
import { hostileReports } from "../../src/tools/doctor/testing/hostile-reports.ts";
import { asRealMembers, claimsWithLessEvidence } from "../../src/tools/doctor/testing/less-evidence.ts";

const RUNBOOK = join(packageRoot(), "docs/runbook.md");
const FINDINGS = new URL("../../src/tools/doctor/rules/findings/", import.meta.url);

const AREAS: readonly (readonly [title: string, areas: readonly string[]])[] = [
  ["Your own request", ["request"]],
  ["Members and quorum", ["quorum", "member", "leader", "learner"]],
  ["Replicas on PostgreSQL", ["journal"]],
  ["Disk", ["disk"]],
  ["Database size", ["db", "req"]],
  ["Network between members", ["net", "snapshot"]],
  ["Load", ["load", "cpu", "mem", "read", "watch", "lease", "fd", "client", "events", "probe", "writes"]],
  ["Settings, data and versions", ["config", "data", "ver"]],
  ["Certificates and access", ["tls", "auth"]],
  ["Backups", ["backup"]],
  ["Kubernetes API server", ["api", "apiserver", "process"]],
  ["Amazon EKS", ["eks"]],
];

const HEAD = `# Runbook

For people on call. Each section goes from what you see to the cause, the commands that fix it, and the one that shows that it is fixed.

1. Run \`cairn doctor\` (on a control-plane node as root, or with \`--endpoints\`, \`--cacert\`, \`--cert\` and \`--key\`). It changes nothing. Its first sentence says what is wrong and what to do now.
2. Follow the commands that it prints: names and paths are filled in for your cluster. Below they are those of an example with members a, b and c on 10.0.0.1 to 10.0.0.3.
3. Run it again. Exit code 0 means healthy.

Where the doctor cannot run, look up what you see in the table. This file is made by \`npm run generate:docs\` from the doctor's own texts; \`cairn doctor explain ID\` shows one of them.
`;

const examples = new Map<string, Occurrence>();
const commands = new Map<string, PrintedCommand>();
const [memberSeries, apiSeries] = [new Set<string>(), new Set<string>()];
const incidents = new Set<Observation>();
let isRecording = true;
const recorded = new WeakSet<MetricsView>();

function recordSeries(views: readonly { readonly metrics?: MetricsView }[], series: Set<string>): void {
  for (const { metrics } of views) {
    if (metrics === undefined || recorded.has(metrics)) continue;
    recorded.add(metrics);
    for (const name of Object.keys(metrics.last)) series.add(name);
  }
}

/** Wraps the finding's check, to record the most severe occurrence that it reports during its tests. */
function record(finding: Finding): void {
  const { check } = finding;
  const weight = (one: Occurrence): number => SEVERITIES.indexOf(one.severity);
  (finding as { check: Finding["check"] }).check = (observation) => {
    const verdict = check(observation);
    if (!isRecording) return verdict;
    recordSeries(observation.members, memberSeries);
    recordSeries(observation.kubernetes?.replicas ?? [], apiSeries);
    for (const whole of verdict.occurrences) {
      incidents.add(observation);
      const occurrence = withPremises(observation, whole);
      for (const { command, ...step } of [
        ...whole.fix,
        ...occurrence.fix,
        { text: "", command: occurrence.verify },
      ])
        if (command !== undefined)
          commands.set(`${finding.id} ${command}`, { ...step, command, id: finding.id });
      const known = examples.get(finding.id);
      if (known === undefined || weight(occurrence) < weight(known)) examples.set(finding.id, occurrence);
    }
    return verdict;
  };
}

function runbook(findings: readonly Finding[]): string {
  const areaOf = ({ id }: Finding): string => id.split(".")[0]!;
  const known = new Set(AREAS.flatMap(([, areas]) => areas));
  const rest = findings.filter((finding) => !known.has(areaOf(finding)));
  const groups = [
    ...AREAS.map(([title, areas]) => [title, findings.filter((one) => areas.includes(areaOf(one)))] as const),
    ["Other", rest] as const,
  ].filter(([, members]) => members.length > 0);
  // Findings without a symptom are omitted, because only the doctor detects them.
  const isSeen = ({ symptom }: Finding): boolean => !symptom.startsWith("Nothing");
  const rows = groups.flatMap(([, members]) =>
    members
      .filter(isSeen)
      .map(({ id, title, symptom }) => `| ${cell(symptom)} | [${title}](#${anchor(id)}) |`),
  );
  const table = ["| You see | It may be |", "|---|---|", ...rows].join("\n");
  const sections = groups.map(([title, members]) => `## ${title}\n\n${members.map(section).join("\n\n")}`);
  return `${[HEAD, table, ...sections].join("\n\n").replace(/\n{3,}/g, "\n\n")}\n`;
}

function section({ id, title, symptom, cause }: Finding): string {
  const example = examples.get(id);
  const lines = [
    `<a id="${anchor(id)}"></a>\n### ${title}`,
    `**You see**: ${symptom}`,
    `**The doctor says** (\`${id}\`): ${example === undefined ? title : sentence(example.summary, [example.subject ?? "", "b", "c"])}`,
    `**Cause**: ${cause}`,
  ];
  if (example === undefined) return [...lines, "**Fix**: `cairn doctor` prints the commands."].join("\n\n");
  const steps = example.fix.map((step, at) => {
    const { text, command, on } = step;
    const place = on === undefined ? "" : ` (on ${on})`;
    const items = (step.items ?? []).map((item) => `\n   - ${item}`).join("");
    const warning = warningOf(step) ? `**${warningOf(step)}** ` : "";
    const block =
      command === undefined ? "" : `\n   \`\`\`\n   ${command.replaceAll("\n", "\n   ")}\n   \`\`\``;
    return `${at + 1}. ${warning}${withLinks(sentence(text))}${place}${items}${block}`;
  });
  return [...lines, `**Fix**:\n${steps.join("\n")}`, `**Verify**:\n\`\`\`\n${example.verify}\n\`\`\``].join(
    "\n\n",
  );
}

function withLinks(text: string): string {
  return text.replace(/\bdocs\/([\w-]+\.md)(#[\w-]+)?/g, "[$1]($1$2)");
}

function anchor(id: string): string {
  return id.replaceAll(".", "-");
}

function cell(text: string): string {
  return text.replaceAll("|", "\\|");
}

const findings = allFindings();
findings.forEach(record);
const tests = readdirSync(fileURLToPath(FINDINGS), { recursive: true, encoding: "utf8" })
  .filter((name) => name.endsWith(`.test${extname(import.meta.url)}`) && !name.startsWith("healthy"))
  // The cases at the limits make odd examples, and the first of equally severe ones is kept.
  .sort((a, b) => Number(a.startsWith("limits")) - Number(b.startsWith("limits")) || (a < b ? -1 : 1));
for (const name of tests) await import(new URL(name, FINDINGS).href);

// The tests run after this module has been loaded, and the process exits after them.
process.once("exit", () => {
  const path = process.argv.find((word) => word.startsWith("--examples="))?.slice("--examples=".length);
  const text = runbook(findings);
  const seen = [...incidents];
  isRecording = false;
  const shown: Examples = {
    fired: [...examples.keys()],
    commands: [...commands.values()],
    memberSeries: [...memberSeries],
    apiSeries: [...apiSeries],
    reports: checkReports(path === undefined ? [] : seen),
    claims: claimsWithLessEvidence(
      path === undefined ? [] : seen.map((one, at) => [`incident ${at}`, asRealMembers(one)]),
      fuzzRuns({ short: 2, long: 40 }),
    ),
    ...(process.argv.includes("--hostile") && { hostile: hostileReports(seen) }),
  };
  if (path !== undefined) writeFileSync(path, JSON.stringify(shown));
  if (!process.argv.includes("--check")) writeFileSync(RUNBOOK, text);
  else if (readFileSync(RUNBOOK, "utf8") !== text) {
    process.stderr.write("docs/runbook.md is not up to date. Run: npm run generate:docs\n");
    process.exitCode = 3;
  }
});
