// The diagnosis as Markdown, for tickets: the same content as on the terminal, with commands in code blocks.
import type { Diagnosis, Problem } from "../diagnose.ts";
import type { Observation } from "../observation.ts";
import { sentence } from "./text.ts";

export function markdownReport({ verdict, problems, gaps }: Diagnosis, { takenAt }: Observation): string {
  const parts = [`**${verdict}**`, `Seen at ${takenAt}.`, ...problems.map(section)];
  if (gaps.length > 0) {
    const rows = gaps.map(({ what, why, advice }) => `- ${what}: ${why} (${advice})`);
    parts.push(`### Could not look at\n\n${rows.join("\n")}`);
  }
  return `${parts.join("\n\n")}\n`;
}

function section({ finding, occurrence, follows }: Problem): string {
  const { severity, subject, summary, evidence, against, fix, verify } = occurrence;
  const where = subject === undefined ? "" : ` on ${subject}`;
  const rows = evidence.map(
    ({ what, value, threshold = "", span }) => `| ${what} | ${value} | ${threshold} | ${span} |`,
  );
  const steps = fix.map(({ text, command, on }, at) => {
    const place = on === undefined ? "" : ` (on ${on})`;
    const block = command === undefined ? "" : `\n\n   \`\`\`\n   ${command}\n   \`\`\``;
    return `${at + 1}. ${sentence(text)}${place}${block}`;
  });
  return [
    `### ${finding.title}${where} (${severity}, \`${finding.id}\`)`,
    sentence(summary),
    ["| Evidence | Value | Expected | When |", "|---|---|---|---|", ...rows].join("\n"),
    ...(against.length > 0 ? [`Against it: ${against.join("; ")}.`] : []),
    `Effect: ${finding.effect}`,
    steps.join("\n"),
    `Then check: \`${verify}\``,
    ...(follows.length > 0
      ? [
          `Follows from it:\n${follows.map((one) => `- ${one.finding.title}: ${one.occurrence.summary}`).join("\n")}`,
        ]
      : []),
  ].join("\n\n");
}
