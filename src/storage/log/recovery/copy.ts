// Opens a copy of a running single member as an earlier state. A copying program lists the directory and then reads
// each file from its start, so the files, and the parts of one file, are of different moments. Such a log ends where it
// breaks off. A log that is not a copy must never end there, because its disk has then lost acknowledged writes.
import { CorruptionError } from "../errors.ts";
import type { LogFiles } from "../files/log-file.ts";
import {
  MANIFEST_NAME,
  type Manifest,
  manifestCopies,
  readManifest,
  writeManifest,
} from "../files/manifest.ts";
import { filePath, parseCopyName, parseName } from "../files/paths.ts";
import { unlessMissing } from "../files/replace-file.ts";
import { LATER_SUFFIX } from "../files/set-aside.ts";
import { asDamage, unlessDamaged } from "../files/unreadable.ts";
import { verifyCheckpoint } from "./checkpoints.ts";
import { closeRecovered, type Recovered } from "./recovered.ts";

/** How a directory differs from one that only its member has written. */
export type Copy = {
  /** It was copied while its member ran, or after that was killed. */
  readonly isLive: boolean;
  /** It was copied over the files of another start, and some of those remain. */
  readonly isOverlaid: boolean;
};

/** `recoverFrom` reads the log as a manifest describes it. Returns undefined if no checkpoint gives a sound state. */
export async function recoverCopy(
  files: LogFiles,
  recoverFrom: (manifest: Manifest | undefined) => Promise<Recovered>,
): Promise<Recovered | undefined> {
  const { disk, directory, digest } = files;
  const named = await unlessDamaged(readManifest(disk, directory, digest));
  const earlier = (await manifestCopies(files)).filter(({ sequence }) => sequence < (named?.sequence ?? 0));
  const hasWholeLog = named?.appliedIndex !== 0 && (await disk.exists(filePath(directory, 1, "segment")));
  for (const manifest of [...(named ? [named] : []), ...earlier, ...(hasWholeLog ? [undefined] : [])]) {
    const found = await verifyCheckpoint(manifest, earlier.at(-1) ?? manifest, files)
      .then(() => recoverFrom(manifest))
      .catch(asDamage);
    if (found instanceof CorruptionError) continue;
    // The log of an import does not begin with the first entry.
    const hasState = manifest !== undefined || found.table.lastIndex > 0;
    if (hasState && found.hardState !== undefined && isSound(found)) return found;
    await closeRecovered(found);
  }
  return undefined;
}

/**
 * Whether the segment after the `sealed` one may have been created after the copying program listed `names`. The copy
 * of a footer is written when that segment is already in use.
 */
export function mayBeUnlisted(names: readonly string[], sealed: number): boolean {
  return !names.map(parseCopyName).some((copy) => copy?.kind === "footer" && copy.number === sealed);
}

type CopiedLog = {
  readonly manifest: Manifest | undefined;
  /** The segment in which the log ends. */
  readonly last: number;
  readonly segments: readonly number[];
  /** The paths that the manifest does not list. */
  readonly unlisted: readonly string[];
};

/** The paths of the checkpoints and footers that were written after the point at which a copy's log ends. */
export function laterFiles(
  directory: string,
  names: readonly string[],
  { manifest, last, segments, unlisted }: CopiedLog,
): string[] {
  const listed = manifest?.segments.find(({ file }) => file > last);
  if (listed !== undefined)
    throw new CorruptionError(filePath(directory, listed.file, "segment"), 0, "the log ends before it");
  const isLater = (name: string): boolean => {
    const { kind, number } = parseCopyName(name) ?? parseName(name) ?? { number: 0 };
    if (kind === "footer" && segments.includes(number)) return number >= last;
    return unlisted.includes(`${directory}/${name}`) && number > (manifest?.image ?? 0);
  };
  return names.filter(isLater).map((name) => `${directory}/${name}`);
}

export function isSound({ files, active }: Recovered): boolean {
  return [...files, active].every((file) => file?.damage === undefined);
}

/**
 * Leaves only the files of the recovered state. Until its flush mark is replaced, the directory still counts as a copy,
 * so an interrupted start is repeated.
 */
export async function dropLaterFiles(
  { manifest, later = [] }: Recovered,
  { disk, directory, digest }: LogFiles,
): Promise<void> {
  const setAside = (path: string) => unlessMissing(disk.rename(path, path + LATER_SUFFIX));
  // A start goes by the newest copy of a manifest.
  for (const path of later) await setAside(path);
  await disk.syncDirectory(directory);
  if (manifest === undefined) await setAside(`${directory}/${MANIFEST_NAME}`);
  else await writeManifest(disk, directory, manifest, digest);
}
