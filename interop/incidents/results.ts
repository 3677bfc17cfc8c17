// The options, the results and the summary that the three campaigns of the doctor share.
import { mkdirSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import type { Result } from "../../test/framework/campaign.ts";
import { check } from "../../test/framework/case.ts";
import { median } from "../../test/framework/statistics.ts";
import { type Repair, tally } from "./repair/outcome.ts";
import type { Reading, Readings } from "./reports.ts";

export const OPTIONS = {
  "no-repair": { type: "boolean", default: false },
  out: { type: "string" },
} as const;
export const OPTIONS_HELP = `  --no-repair   judges only the report, and does not follow its repair
  --out DIR     keeps each seed's reports, and what the operator has read and typed, in DIR/SEED`;

/** A criterion that does not apply to a trial is absent. */
type Met = Readonly<Record<string, boolean | undefined>>;
export type Observed = { readonly readings: Readings; readonly repair: Repair | undefined };
export type Judged = Result & Observed & { readonly met: Met };

const LINES = { medianMax: 20, max: 40 } as const;

/** A repair that does not heal, and a report that is too long, count only in `summarize`. */
export function resultOf(met: Met, notes: readonly string[], { readings, repair }: Observed): Judged {
  const missed = Object.keys(met).filter((criterion) => met[criterion] === false);
  if (repair?.verdict === "UNNAMED LOSS") missed.push("no unnamed loss");
  const { now, before } = readings;
  if (now.falseFindings.length > 0) missed.push("no false finding");
  const figures = ({ lines, falseFindings }: Reading): string =>
    `${lines} lines, false: ${falseFindings.join(", ") || "none"}`;
  const parts = [...notes, figures(now), before && `before: ${figures(before)}`, repair?.summary];
  const problem = missed.length > 0 ? `missed: ${missed.join(", ")}` : undefined;
  return { met, readings, repair, note: parts.filter(Boolean).join(" | "), problem };
}

export function keep(out: string | undefined, seed: number, { readings, repair }: Observed): void {
  if (out === undefined) return;
  const write = (name: string, text: string) => writeFileSync(join(out, String(seed), name), text);
  mkdirSync(join(out, String(seed)), { recursive: true });
  for (const [name, reading] of Object.entries(readings))
    for (const form of ["text", "json"] as const) if (reading) write(`${name}.${form}`, reading[form]);
  if (repair !== undefined) write("repair.log", `${repair.transcript}\n${repair.summary}\n`);
}

/** Prints the figures of a campaign, and throws unless they meet its goals. */
export function summarize(criteria: Readonly<Record<string, string>>, results: readonly Judged[]): void {
  for (const [criterion, text] of Object.entries(criteria)) {
    const judged = results.flatMap(({ met }) => met[criterion] ?? []);
    if (judged.length > 0) console.log(`${text}: ${judged.filter(Boolean).length} of ${judged.length}`);
  }
  const [, lines = []] = (["before", "now"] as const).map((build) =>
    printReports(
      build,
      results.flatMap(({ readings }) => readings[build] ?? []),
    ),
  );
  const repairs = results.flatMap(({ repair }) => repair ?? []);
  const { text, isMet } = tally(repairs);
  if (repairs.length > 0) console.log(text);
  check(isMet, "nine repairs in ten must heal, and no loss may be unnamed");
  // The median of a few trials, as in a replay, says nothing about the doctor.
  const isShort = lines.length < 10 || median(lines) <= LINES.medianMax;
  check(
    isShort && Math.max(...lines) <= LINES.max,
    `the median report may have ${LINES.medianMax} lines, and none more than ${LINES.max}`,
  );
}

/** Returns the length of each report. */
function printReports(build: string, readings: readonly Reading[]): number[] {
  if (readings.length === 0) return [];
  const lines = readings.map((reading) => reading.lines);
  const ids = readings.flatMap(({ falseFindings }) => falseFindings.map((claim) => claim.split(" ")[0]));
  const counts = [...new Set(ids)].map((id) => `, ${ids.filter((each) => each === id).length} ${id}`);
  console.log(`${build}: ${ids.length} false findings in ${readings.length} reports${counts.join("")}`);
  console.log(`${build}: the median report has ${median(lines)} lines, the longest ${Math.max(...lines)}`);
  const busy = readings.filter(({ wasHostBusy }) => wasHostBusy).length;
  if (busy > 0)
    console.log(`${build}: the host had no idle CPU during ${busy} reports, so a lack of CPU was true`);
  return lines;
}
