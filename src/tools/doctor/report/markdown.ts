// The diagnosis as Markdown, for tickets: the same content as with --all, with commands in code blocks. Every text of
// the diagnosis may quote a user, so none may reach the output unescaped.

import type { Problem } from "../causes/chains.ts";
import type { Diagnosis } from "../causes/diagnose.ts";
import type { Observation } from "../model/observation.ts";
import { sentence, warningOf } from "../model/sentence.ts";
import { barLines, charts } from "./bars.ts";
import { onePerReason } from "./gaps.ts";
import { effectsText, escaped, headingOf, machineOf } from "./text.ts";

/** What begins markup anywhere in a line of CommonMark or GitHub's Markdown. An underscore inside a word does not. */
const INLINE = /[\\`*[\]<>|&~$]|(?<![\p{L}\p{N}])_|_(?![\p{L}\p{N}])/gu;
/** A command or a flag in a sentence. It has no character that is markup, so a user's text of this form is harmless too. */
const CODE = /(?<!`)(`(?:cairn|etcdctl|etcdutl|kubectl|kubeadm|systemctl|aws|df|--)[\w ./:=,-]*`)(?!`)/;

export function markdownReport(diagnosis: Diagnosis, { takenAt }: Observation): string {
  const { verdict, changes, standsOut, symptoms, problems, advisories, names, gaps, waited, releases } =
    escaped(diagnosis);
  const notes = [
    `Observed at ${escaped(takenAt)}.`,
    releases,
    ...[...standsOut, ...changes].map((text) => sentence(text)),
    waited,
  ];
  const parts = [`**${plain(verdict)}**`, ...notes.flatMap((text) => (text ? plain(text) : []))];
  for (const { summary, bars } of charts({ symptoms, problems })) {
    const lines = barLines(bars, Math.max(...bars.map(({ label }) => label.length)));
    parts.push(plain(`Symptom: ${summary}.`), ...(bars.length === 0 ? [] : [codeBlock(lines)]));
  }
  parts.push(...problems.map((one) => section(one, names)));
  if (gaps.length > 0) {
    const rows = onePerReason(gaps).map(
      ({ what, why, advice }) => `- ${plain(`${what}: ${why} (${advice})`)}`,
    );
    parts.push(`### Could not look at\n\n${rows.join("\n")}`);
  }
  if (advisories.length > 0) parts.push("## Advisories", ...advisories.map((one) => section(one, names)));
  return `${parts.join("\n\n")}\n`;
}

function section({ finding, occurrence, effects }: Problem, names: readonly string[]): string {
  const { severity, summary, evidence, against = [], fix, verify, machine } = occurrence;
  const rows = evidence.map(
    ({ what, value, threshold = "", span }) => `| ${[what, value, threshold, span].map(plain).join(" | ")} |`,
  );
  const steps = fix.map((step, at) => {
    const { text, command, on } = step;
    const [number, place] = [
      `${at + 1}. `,
      on === undefined || step.isOverSsh ? "" : ` (on ${machineOf(on)})`,
    ];
    const indent = " ".repeat(number.length);
    const items = (step.items ?? []).map((item) => `\n${indent}- ${plain(item)}`).join("");
    const block = command === undefined ? "" : `\n\n${codeBlock([command], indent)}`;
    const caution = warningOf(step) ? `**${plain(warningOf(step)!)}** ` : "";
    return `${number}${caution}${plain(sentence(text, names) + place)}${items}${block}`;
  });
  return [
    `### ${plain(headingOf({ finding, occurrence }, names))} (${severity}, \`${finding.id}\`)`,
    plain(`${sentence(summary, names)} ${effectsText(effects)}`),
    ["| Evidence | Value | Expected | When |", "|---|---|---|---|", ...rows].join("\n"),
    ...(against.length > 0 ? [plain(`Against it: ${against.join("; ")}.`)] : []),
    steps.join("\n"),
    `Then check${machine === undefined ? "" : ` on ${plain(machine)}`}:\n\n${codeBlock([verify])}`,
  ].join("\n\n");
}

/** Also escapes what would begin a heading or a list, because a sentence may begin with a name. */
function plain(text: string): string {
  return text
    .trim()
    .split(CODE)
    .map((part, at) => (at % 2 === 0 ? part.replace(INLINE, "\\$&") : part))
    .join("")
    .replace(/^[#+-]/, "\\$&")
    .replace(/^(\d{1,9})([.)] )/, "$1\\$2");
}

function codeBlock(lines: readonly string[], indent = ""): string {
  const longest = Math.max(2, ...(lines.join(" ").match(/`+/g) ?? []).map(({ length }) => length));
  const fence = "`".repeat(longest + 1);
  return [fence, ...lines, fence].map((line) => indent + line).join("\n");
}
