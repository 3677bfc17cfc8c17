// `doctor list` and `doctor explain ID`: the descriptions of findings, whether or not they apply.

import { wrapText } from "../../../base/wrap-text.ts";
import { ExitError } from "../../../cli/exit.ts";
import { DoctorExit } from "../model/exit.ts";
import type { Finding } from "../model/finding.ts";

export function listText(findings: readonly Finding[]): string {
  const width = Math.max(...findings.map(({ id }) => id.length));
  return findings.map(({ id, title }) => `${id.padEnd(width)}  ${title}\n`).join("");
}

export function explainText(id: string, findings: readonly Finding[], width: number): string {
  const finding = findings.find((one) => one.id === id);
  if (finding === undefined) {
    const alike = findings
      .map((one) => one.id)
      .filter((one) => one.includes(id) || id.startsWith(one.split(".")[0]!));
    const hint =
      alike.length === 0 ? "cairn doctor list shows all" : `did you mean ${alike.slice(0, 5).join(", ")}?`;
    throw new ExitError(DoctorExit.CouldNotLook, `no finding is called ${JSON.stringify(id)}; ${hint}`);
  }
  const rows = [
    ["What you see", finding.symptom],
    ["Cause", finding.cause],
  ];
  const paragraphs = rows.map(([head, text]) => `${head}\n${wrapText(text!, width, "  ")}\n`);
  return `${finding.title}  (${id})\n\n${paragraphs.join("\n")}\nThe commands that fix it depend on the cluster: cairn doctor prints them.\n`;
}
