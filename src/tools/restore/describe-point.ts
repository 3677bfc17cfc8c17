// Describes a point of a backup, and the changes that follow it. Values are never printed. Damage to the backup after
// the point is ignored.
import { countOf } from "../../base/count-of.ts";
import { goQuoteBytes } from "../../base/go/quote.ts";
import { bytesSource } from "../../storage/bbolt/reader.ts";
import { decodeRevision } from "../../storage/etcdfile/key-row.ts";
import { decodeKeyValue } from "../../wire/generated/mvccpb.ts";
import type { Catalog } from "../backup/catalog.ts";
import { DamageError } from "../backup/errors.ts";
import { decodeRows, timeOf } from "../backup/format/delta.ts";
import { timeText } from "../backup/format/records.ts";
import type { Wish } from "../backup/point.ts";
import type { Point, Rebuilt } from "../backup/rebuild.ts";

const CHANGES_SHOWN_MAX = 5;
/** A longer gap between changes may be a backup outage. In the store, an outage looks the same as an idle cluster. */
const SILENCE_MILLIS = 5000;

function unlessDamaged(error: unknown): undefined {
  if (!(error instanceof DamageError)) throw error;
}

/** The last revision of a timeline that the store is known to have. */
export async function lastStored(catalog: Catalog, timeline: number): Promise<number> {
  const delta = await catalog.lastDelta(timeline).catch(unlessDamaged);
  return Math.max(catalog.witnessed(timeline), delta?.last ?? 0);
}

async function nextChanges(
  catalog: Catalog,
  { full, revision }: Point,
): Promise<{ time: number; text: string }[]> {
  const changes: { time: number; text: string }[] = [];
  if (!catalog.hasLog(full)) return changes;
  try {
    for await (const delta of catalog.log(full.timeline, revision))
      for (const row of decodeRows(bytesSource(delta.rows), revision + 1, delta.last)) {
        const { main, tombstone } = decodeRevision(row.key);
        const text = `revision ${main} ${tombstone ? "delete" : "put"} ${goQuoteBytes(decodeKeyValue(row.value).key)}`;
        if (changes.push({ time: timeOf(delta, main), text }) === CHANGES_SHOWN_MAX) return changes;
      }
  } catch (error) {
    unlessDamaged(error);
  }
  return changes;
}

export async function describePoint(
  catalog: Catalog,
  point: Point,
  { time }: Rebuilt,
  wish: Wish,
): Promise<string[]> {
  const { full, revision } = point;
  const timelines = new Set(catalog.records.bases.map(({ timeline }) => timeline)).size;
  const others = timelines > 1 ? ` (one of ${timelines}: see cairn backup status)` : "";
  const log =
    catalog.hasLog(full) || revision > full.revision
      ? `${countOf(revision - full.revision, "revision")} from deltas`
      : "no deltas: it is older than the window";
  const lines = [
    `Point     revision ${revision}, backed up at ${timeText(time)}, in timeline ${full.timeline}${others}`,
    `From      full snapshot ${full.number} and ${log}`,
  ];
  if (wish.time === 0) return lines;
  const [next] = await nextChanges(catalog, point);
  if (next !== undefined && next.time - time <= SILENCE_MILLIS) return lines;
  const end = (next ?? catalog.records.bases.find((each) => each.time > wish.time))?.time;
  return [
    ...lines,
    `Warning: the backup has a gap from ${timeText(time)} until ${end === undefined ? "now" : timeText(end)}. Unless the cluster was idle, writes from before ${timeText(wish.time)} are missing.`,
  ];
}

/** Lists the first changes that a restore of this point undoes. */
export async function laterChanges(catalog: Catalog, point: Point): Promise<string[]> {
  const last = await lastStored(catalog, point.full.timeline);
  if (last <= point.revision) return [];
  return [
    `Later     ${countOf(last - point.revision, "newer revision")} in the store, up to ${last}; cairn backup changes lists all`,
    ...(await nextChanges(catalog, point)).map(({ time, text }) => `            ${timeText(time)} ${text}`),
  ];
}
