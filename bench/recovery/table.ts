// The Markdown table of the recovery benchmark. A recovery that was cut off must never look like one that was measured.
import { median } from "../../test/framework/statistics.ts";
import type { Measurement } from "./measure.ts";

export interface Row {
  readonly titles: readonly string[];
  /** The valid rounds of each side. */
  readonly rounds: Readonly<Record<string, readonly Measurement[]>>;
}

/** A write may take this long and still count as fast, so shorter recoveries do not differ. */
const RESOLUTION_SECONDS = 0.1;

const medianOf = (rounds: readonly Measurement[], figure: keyof Measurement): number =>
  median(rounds.map((round) => round[figure] ?? Number.POSITIVE_INFINITY));

export function formatSeconds(seconds: number | null, limitSeconds: number): string {
  return seconds === null || seconds > limitSeconds ? `over ${limitSeconds} s` : `${seconds.toFixed(2)} s`;
}

/** etcd's time divided by Cairn's. If one of them was cut off, this is only a bound, and if both were, it is unknown. */
function ratioOf({ rounds }: Row, limitSeconds: number): { value: number; text: string } | undefined {
  const timeOf = (side: string) => Math.max(RESOLUTION_SECONDS, medianOf(rounds[side] ?? [], "writeSeconds"));
  const [etcd, cairn] = [timeOf("etcd"), timeOf("cairn")];
  if (Number.isNaN(etcd + cairn) || Math.min(etcd, cairn) > limitSeconds) return undefined;
  const value = Math.min(etcd, limitSeconds) / Math.min(cairn, limitSeconds);
  const bound = etcd > limitSeconds ? "over " : cairn > limitSeconds ? "under " : "";
  return { value, text: bound + value.toFixed(2) };
}

export function formatTable(rows: readonly Row[], sides: readonly string[], limitSeconds: number): string {
  const seconds = (value: number) => formatSeconds(value, limitSeconds);
  const lines = rows.map((row) => {
    const figures = (figure: keyof Measurement, format: (value: number) => string = String) =>
      sides
        .map((side) => medianOf(row.rounds[side]!, figure))
        .map((n) => (Number.isNaN(n) ? "-" : format(n)));
    const others = [figures("crowdSeconds", seconds), figures("lostLeases"), figures("extraElections")];
    const ratio = ratioOf(row, limitSeconds)?.text ?? "-";
    return [
      ...row.titles,
      ...figures("writeSeconds", seconds),
      ratio,
      ...others.map((all) => all.join(" / ")),
    ];
  });
  const header = ["Crowd", "Outage", ...sides, "Ratio", "Crowd served", "Leases lost", "Extra elections"];
  const table = [header, header.map(() => "---"), ...lines].map((cells) => `| ${cells.join(" | ")} |`);
  const ratios = rows.flatMap((row) => ratioOf(row, limitSeconds)?.value ?? []);
  const summary = `The median ratio of ${ratios.length} cells is ${median(ratios).toFixed(2)}.`;
  const legend = `The last three columns show ${sides.join(" / ")}. A ratio above 1 means that Cairn is faster.`;
  return [...table, "", legend, ...(ratios.length > 0 ? [summary] : [])].join("\n");
}

/** The differences that the noise of a shared host does not explain. */
export function defeatsOf({ titles, rounds }: Row): string[] {
  const [etcd, cairn, name] = [rounds["etcd"]!, rounds["cairn"]!, titles.join(", ")];
  const defeats: string[] = [];
  if (medianOf(cairn, "writeSeconds") === Infinity && Number.isFinite(medianOf(etcd, "writeSeconds")))
    defeats.push(`${name}: only etcd recovers within the limit`);
  if (medianOf(cairn, "lostLeases") > medianOf(etcd, "lostLeases"))
    defeats.push(`${name}: Cairn loses more leases than etcd`);
  return defeats;
}
