// Opens a log as an original or, failing that, as a copy of a running single member. A copying program lists the
// directory and then reads each file from its start, so the files, and the parts of one file, are of different moments.
// Such a log ends where it breaks off, if end-rule.ts shows that it lacks nothing from before the copy began.
import { CorruptionError } from "../errors.ts";
import type { LogFiles } from "../files/log-file.ts";
import {
  MANIFEST_NAME,
  type Manifest,
  manifestCopies,
  readManifest,
  writeManifest,
} from "../files/manifest.ts";
import { FLUSH_MARK_NAME, filePath, parseCopyName, parseName } from "../files/paths.ts";
import { removeIfPresent } from "../files/replace-file.ts";
import { asDamage, unlessDamaged } from "../files/unreadable.ts";
import { type FlushPosition, isAfter, readFlushMark } from "../write/flush-mark.ts";
import { witnessesIn } from "../write/witnesses.ts";
import { recoverFromBest, verifyCheckpoint } from "./checkpoints.ts";
import { cutHasEntries } from "./cut.ts";
import { type EndRule, requireReached, ruleOfCopy, ruleOfOriginal } from "./end-rule.ts";
import { type RecoverOptions, recoverFrom } from "./recover.ts";
import { closeRecovered, endOf, type Recovered } from "./recovered.ts";

/** `isOverlaid` says that the directory has the files of two starts of a single member. */
export async function recover(
  options: RecoverOptions & { readonly isOverlaid?: boolean },
): Promise<Recovered> {
  const { disk, directory, digest, tolerates, isOverlaid } = options;
  const names = await disk.list(directory);
  const mark = names.includes(FLUSH_MARK_NAME) ? await readFlushMark(disk, directory, digest) : undefined;
  // A member with other voters must not forget records. It copies the leader's data instead.
  const isSingle = tolerates === "applied entries";
  const witnesses = isSingle ? witnessesIn(names) : [];
  const asOriginal = () =>
    recoverFromBest(options, (manifest) => reach(manifest, options, ruleOfOriginal(mark, witnesses)));
  if (!isSingle || mark === undefined || !(mark.hasHeads || mark.wasRunning || isOverlaid))
    return await asOriginal();
  const asCopy = () => recoverCopy({ ...options, tolerates: undefined }, ruleOfCopy(mark, names), names);
  // The newest checkpoint may be one that the operator has rolled back.
  if (isOverlaid) return (await asCopy()) ?? (await asOriginal());
  const reading = asOriginal();
  const original = await unlessDamaged(reading);
  if (original !== undefined && isSound(original)) return original;
  const copy = await asCopy();
  if (copy !== undefined && original !== undefined) await closeRecovered(original);
  return copy ?? (await reading);
}

async function reach(
  manifest: Manifest | undefined,
  options: RecoverOptions,
  rule: EndRule,
): Promise<Recovered> {
  const found = await recoverFrom(manifest, options, rule);
  try {
    requireReached(rule, endOf(found), options.directory);
  } catch (error) {
    await closeRecovered(found);
    throw error;
  }
  return found;
}

/** Returns undefined if no checkpoint gives a sound state. */
async function recoverCopy(
  options: RecoverOptions & { readonly isOverlaid?: boolean },
  rule: EndRule,
  names: readonly string[],
): Promise<Recovered | undefined> {
  const { disk, directory, digest } = options;
  const named = await readManifest(disk, directory, digest).catch(asDamage);
  if (named instanceof CorruptionError) return undefined;
  const copies = await manifestCopies(options);
  const earlier = copies.filter(({ sequence }) => sequence < (named?.sequence ?? 0));
  // Unlike MANIFEST, a copy of a manifest has a name of its own, which shows that it is older than the listing.
  const listed = Math.max(0, ...copies.map(({ appliedIndex }) => appliedIndex));
  const applied = Math.max(named?.appliedIndex ?? 0, listed);
  const hasWholeLog = named?.appliedIndex !== 0 && (await disk.exists(filePath(directory, 1, "segment")));
  for (const manifest of [...(named ? [named] : []), ...earlier, ...(hasWholeLog ? [undefined] : [])]) {
    const found = await verifyCheckpoint(manifest, earlier.at(-1) ?? manifest, options)
      .then(() => reach(manifest, options, rule))
      .catch(asDamage);
    if (found instanceof CorruptionError) continue;
    // A copy from before a restore may have been put back on purpose.
    const skipsSnapshot = named !== undefined && options.isOverlaid !== true && passesSnapshot(found, named);
    if (!isEarlierState(found) || skipsSnapshot || (rule.trustsNames && found.table.lastIndex < listed)) {
      await closeRecovered(found);
      continue;
    }
    const later = laterFiles(found, names, directory);
    const isBeyond = (position: FlushPosition | undefined) => position && isAfter(position, endOf(found));
    const lacksWrites =
      [rule.mark, ...witnessesIn(names)].some(isBeyond) ||
      found.laterSegments.length > 0 ||
      applied > found.table.lastIndex ||
      (await cutHasEntries(found, digest));
    const unlisted = found.unlisted.filter((path) => !later.includes(path));
    return { ...found, unlisted, copy: { later, lacksWrites } };
  }
  return undefined;
}

function isSound({ files, active }: Recovered): boolean {
  return [...files, active].every((file) => file?.damage === undefined);
}

function isEarlierState(found: Recovered): boolean {
  const { manifest, table, hardState, active, flushMark, laterSegments } = found;
  const { file: last } = endOf(found);
  // The log of an import does not begin with the first entry.
  const hasState = hardState !== undefined && (manifest !== undefined || table.lastIndex > 0);
  // Only its seal shortens a segment while it is copied.
  const wasSealed = laterSegments.length > 0 || (flushMark?.file ?? 0) > last;
  const isCutOff = active !== undefined && active.diskBytes < active.allocatedBytes && !wasSealed;
  return hasState && !isCutOff && isSound(found) && !manifest?.segments.some(({ file }) => file > last);
}

/** A snapshot replaces the log without leaving a record, so a log that passes its place lacks what it has brought. */
function passesSnapshot(found: Recovered, named: Manifest): boolean {
  const { table } = found;
  const { replayFile: file, replayOffset: offset, startIndex, startTerm } = named;
  if (startIndex <= table.startIndex || isAfter({ file, offset }, endOf(found))) return false;
  return !table.has(startIndex) || table.termOf(startIndex) !== startTerm;
}

/** The paths of the segments, checkpoints and footers that were written after the point at which a copy's log ends. */
function laterFiles(found: Recovered, names: readonly string[], directory: string): string[] {
  const { manifest, unlisted, laterSegments } = found;
  const isLater = (name: string): boolean => {
    const { kind, number } = parseCopyName(name) ?? parseName(name) ?? { number: 0 };
    const isOfSegment = kind === "footer" && names.includes(name.replace("footer", "segment"));
    if (isOfSegment && number >= endOf(found).file) return true;
    return unlisted.includes(`${directory}/${name}`) && number > (manifest?.image ?? 0);
  };
  return [...laterSegments, ...names.filter(isLater).map((name) => `${directory}/${name}`)];
}

/**
 * Leaves only the files of the recovered state. `keepCut` has moved those away that may have writes. The witnesses go
 * last, and the flush mark after them, so that an interrupted start finds the same state again.
 */
export async function dropLaterFiles(found: Recovered, { disk, directory, digest }: LogFiles): Promise<void> {
  const { manifest, copy, spare, active, previous } = found;
  // A start goes by the newest copy of a manifest.
  for (const path of copy?.later ?? []) await removeIfPresent(disk, path);
  await disk.syncDirectory(directory);
  if (manifest === undefined) await removeIfPresent(disk, `${directory}/${MANIFEST_NAME}`);
  else await writeManifest(disk, directory, manifest, digest);
  const newest = (spare ?? active)?.number ?? previous;
  for (const witness of witnessesIn(await disk.list(directory)))
    if (isAfter(witness, endOf(found)) || witness.prepared > newest)
      await disk.remove(`${directory}/${witness.name}`);
}
