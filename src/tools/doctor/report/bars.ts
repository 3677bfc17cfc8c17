// The parts of a slow request as rows of a bar chart, for the terminal, Markdown and the dashboard.

import type { Problem } from "../causes/chains.ts";
import { secondsText } from "../model/evidence.ts";
import { portionLabel, type Symptom, totalSeconds } from "../model/symptom.ts";

type Judged = { readonly symptoms: readonly Symptom[]; readonly problems: readonly Problem[] };
export type Bar = { readonly label: string; readonly time: string; readonly share: number };

const SHARE_MIN = 0.01;
const BAR_COLUMNS = 30;
/** A cluster that is slow everywhere has nearly the same bars for each member and each kind of request. */
const CHARTS_MAX = 4;

/** Each symptom with its bars, the longest first. Each member has one chart: that of the verdict, or its slowest. */
export function charts({ symptoms, problems }: Judged): { summary: string; bars: Bar[] }[] {
  const named = problems[0]?.delay?.symptom;
  const timed = [...new Set([named ?? [], symptoms].flat())].filter(({ portions }) => portions.length > 0);
  const drawn = timed
    .filter((one) => timed.find(({ subject }) => subject === one.subject) === one)
    .slice(0, CHARTS_MAX);
  return symptoms.map((symptom) => {
    const total = totalSeconds(symptom.portions);
    const bars = (drawn.includes(symptom) ? symptom.portions : [])
      .map((one) => ({
        label: portionLabel(one),
        time: secondsText(one.seconds),
        share: one.seconds / total,
      }))
      .filter(({ share }) => share >= SHARE_MIN)
      .sort((a, b) => b.share - a.share);
    return { summary: symptom.summary, bars };
  });
}

/** `fsync on b  ███████████···  330 ms  78 %`, aligned in columns. */
export function barLines(bars: readonly Bar[], labelColumns: number): string[] {
  return bars.map(({ label, time, share }) => {
    const bar = "█".repeat(Math.max(1, Math.round(share * BAR_COLUMNS))).padEnd(BAR_COLUMNS, "·");
    return `${label.padEnd(labelColumns)}  ${bar} ${time.padStart(7)} ${`${Math.round(share * 100)} %`.padStart(5)}`;
  });
}
