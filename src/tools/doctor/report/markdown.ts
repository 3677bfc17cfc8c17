// The diagnosis as Markdown, for tickets: the same content as with --all, with commands in code blocks.

import type { Problem } from "../causes/chains.ts";
import type { Diagnosis } from "../diagnose.ts";
import type { Observation } from "../observation.ts";
import { barLines, charts } from "./bars.ts";
import { onePerReason } from "./gaps.ts";
import { effectsText, escaped, headingOf, machineOf, sentence, warningOf } from "./text.ts";

export function markdownReport(diagnosis: Diagnosis, { takenAt }: Observation): string {
  const { verdict, changes, standsOut, symptoms, problems, advisories, names, gaps, waited, releases } =
    escaped(diagnosis);
  const parts = [
    `**${verdict}**`,
    `Observed at ${escaped(takenAt)}.`,
    ...(releases ? [releases] : []),
    ...[...standsOut, ...changes].map((text) => sentence(text)),
    ...(waited ? [waited] : []),
  ];
  for (const { summary, bars } of charts({ symptoms, problems })) {
    const lines = barLines(bars, Math.max(...bars.map(({ label }) => label.length)));
    parts.push(`Symptom: ${summary}.`, ...(bars.length === 0 ? [] : [["```", ...lines, "```"].join("\n")]));
  }
  parts.push(...problems.map((one) => section(one, names)));
  if (gaps.length > 0) {
    const rows = onePerReason(gaps).map(({ what, why, advice }) => `- ${what}: ${why} (${advice})`);
    parts.push(`### Could not look at\n\n${rows.join("\n")}`);
  }
  if (advisories.length > 0) parts.push("## Advisories", ...advisories.map((one) => section(one, names)));
  return `${parts.join("\n\n")}\n`;
}

function section({ finding, occurrence, effects }: Problem, names: readonly string[]): string {
  const { severity, summary, evidence, against = [], fix, verify } = occurrence;
  const rows = evidence.map(
    ({ what, value, threshold = "", span }) => `| ${what} | ${value} | ${threshold} | ${span} |`,
  );
  const steps = fix.map((step, at) => {
    const { text, command, on } = step;
    const place = on === undefined ? "" : ` (on ${machineOf(on)})`;
    const items = (step.items ?? []).map((item) => `\n   - ${item}`).join("");
    const block = command === undefined ? "" : `\n\n   \`\`\`\n   ${command}\n   \`\`\``;
    const caution = warningOf(step) ? `**${warningOf(step)}** ` : "";
    return `${at + 1}. ${caution}${sentence(text, names)}${place}${items}${block}`;
  });
  return [
    `### ${headingOf({ finding, occurrence }, names)} (${severity}, \`${finding.id}\`)`,
    `${sentence(summary, names)} ${effectsText(effects)}`.trimEnd(),
    ["| Evidence | Value | Expected | When |", "|---|---|---|---|", ...rows].join("\n"),
    ...(against.length > 0 ? [`Against it: ${against.join("; ")}.`] : []),
    steps.join("\n"),
    `Then check: \`${verify}\``,
  ].join("\n\n");
}
