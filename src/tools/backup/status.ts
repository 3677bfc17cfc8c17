// `cairn backup status`: what a store can restore, from its records and last pieces alone.
import { goDuration } from "../../base/go/duration.ts";
import { humanBytes } from "../../base/go/human-bytes.ts";
import { drawTable } from "../../cli/table.ts";
import type { Catalog } from "./catalog.ts";
import { DamageError } from "./errors.ts";
import { type Base, type Stored, timeText } from "./format/records.ts";

type Moment = { readonly revision: number; readonly time: string };
/** Every revision of a timeline between two moments. */
type Range = {
  readonly timeline: number;
  readonly reason: string;
  readonly from: Moment;
  readonly to: Moment;
};

export type Status = {
  readonly bytes: number;
  readonly ranges: readonly Range[];
  readonly bases: readonly (Moment & { number: number; timeline: number; bytes: number; hasLog: boolean })[];
  readonly lastProvenRestore: Moment | null;
  readonly problems: readonly string[];
};

const momentOf = ({ revision, time }: { revision: number; time: number }): Moment => ({
  revision,
  time: new Date(time).toISOString(),
});

export async function statusOf(catalog: Catalog): Promise<Status> {
  const { bases, proofs } = catalog.records;
  const problems = [...catalog.damage, ...catalog.missing().map((name) => `${name} is missing`)];
  const ranges = await Promise.all(catalog.windowStarts.map((start) => rangeOf(catalog, start, problems)));
  const failure = proofs.at(-1)?.failure;
  if (failure !== "")
    problems.push(
      failure === undefined ? "no test restore has run yet" : `the last test restore failed: ${failure}`,
    );
  const newest = catalog.nextNumber("timelines") - 1;
  if (catalog.basesOf(newest).length === 0) problems.push(`timeline ${newest} has no base yet`);
  const proven = proofs.findLast((proof) => proof.failure === "");
  return {
    bytes: [...catalog.sizes.values()].reduce((sum, size) => sum + size, 0),
    ranges,
    bases: bases.map((base) => ({
      ...momentOf(base),
      number: base.number,
      timeline: base.timeline,
      bytes: base.size,
      hasLog: catalog.hasLog(base),
    })),
    lastProvenRestore: proven === undefined ? null : momentOf(proven),
    problems,
  };
}

async function rangeOf(catalog: Catalog, start: Stored<Base>, problems: string[]): Promise<Range> {
  const { timeline } = start;
  let end: { revision: number; time: number } = catalog.basesOf(timeline).at(-1)!;
  try {
    const piece = await catalog.lastPiece(timeline);
    if (piece !== undefined && piece.last > end.revision)
      end = { revision: piece.last, time: piece.times.at(-1)![1] };
  } catch (error) {
    if (!(error instanceof DamageError)) throw error;
    problems.push(error.message);
  }
  const reason = catalog.records.timelines.find(({ number }) => number === timeline)?.reason ?? "unknown";
  return { timeline, reason, from: momentOf(start), to: momentOf(end) };
}

export function statusText({ bytes, ranges, bases, lastProvenRestore }: Status): string {
  const at = ({ revision, time }: Moment): string => `${revision} at ${timeText(Date.parse(time))}`;
  const ago = (moment: Moment | null | undefined): string =>
    moment
      ? `revision ${at(moment)}, ${goDuration(Math.round((Date.now() - Date.parse(moment.time)) / 1000) * 1000)} ago`
      : "none";
  const rows = bases.map((base) => [
    `${base.number}`,
    `${base.timeline}`,
    at(base),
    humanBytes(base.bytes),
    base.hasLog ? "yes" : "no",
  ]);
  return [
    `Last stored change   ${ago(ranges.at(-1)?.to)}`,
    `Last proven restore  ${ago(lastProvenRestore)}`,
    `Size                 ${humanBytes(bytes)}\n`,
    ...ranges.map(
      ({ timeline, reason, from, to }) =>
        `Timeline ${timeline} (${reason})\n  every revision from ${at(from)} to ${at(to)}\n`,
    ),
    drawTable(["BASE", "TIMELINE", "REVISION", "SIZE", "WITH LOG"], rows).trimEnd(),
  ].join("\n");
}
