// Says where a log may end. An original must have all that its flush mark names. A copy of a single member may break off
// earlier, but never before a point that the log had reached when the copy began. The rules read only the content and the
// names of files, because inodes, owners and times change without a copy.
import type { DiskFile } from "../../../ports/disk.ts";
import { CorruptionError } from "../errors.ts";
import { HEADER_BYTES, PAGE_BYTES, SECTOR_BYTES } from "../files/format.ts";
import { filePath } from "../files/paths.ts";
import { type FlushPosition, isAfter, type StoredMark } from "../write/flush-mark.ts";
import { type Witness, witnessesIn } from "../write/witnesses.ts";
import { lastNonZero, type SegmentEnd } from "./tail.ts";

type Segment = Omit<SegmentEnd, "flushed">;

export type EndRule = {
  readonly mark: StoredMark | undefined;
  /** What the log must have reached. */
  readonly witnesses: readonly Witness[];
  /** Whether every name in the directory is from before the copy began. */
  readonly trustsNames: boolean;
  /** If a copy may break off at the segment's `end`, returns the end of the bytes that follow. */
  breakOf(segment: Segment): Promise<number | undefined>;
  /** Whether this segment, which the seal of `previous` names, may have been created after a copy began. */
  mayLack(segment: number, previous: number): boolean;
};

export function ruleOfOriginal(mark: StoredMark | undefined, witnesses: readonly Witness[]): EndRule {
  return { mark, witnesses, trustsNames: false, breakOf: async () => undefined, mayLack: () => false };
}

export function ruleOfCopy(mark: StoredMark, names: readonly string[]): EndRule {
  const found = witnessesIn(names);
  // The copy was put over newer files, whose names are mixed with its own.
  const isRollback = mark.isExact && found.some((witness) => isAfter(witness, mark));
  const witnesses = isRollback ? [] : found;
  const trustsNames = mark.hasHeads && !isRollback;
  // A slow copy can miss the newest witnesses. The copy of a footer is written when the next segment is already in use.
  const wasSealed = (segment: number): boolean =>
    trustsNames && segment < mark.file && names.includes(filePath("", segment, "footer").slice(1));
  // Without head marks, only the lagging mark bounds what a copy lacks.
  const reaches = (end: FlushPosition): boolean => !isAfter(mark.wasRunning ? mark.lagging : mark, end);
  return {
    mark,
    witnesses,
    trustsNames,
    async breakOf({ file, number, end, head }) {
      if (wasSealed(number)) return undefined;
      const last = await lastNonZero(file, end, file.sizeSync());
      const mayBreak = mark.hasHeads
        ? head !== undefined && head <= end && !(await isFirstPageStale(file, end))
        : last === end && reaches({ file: number, offset: end });
      return mayBreak ? last : undefined;
    },
    mayLack: (segment, previous) =>
      mark.hasHeads
        ? found.length > 0 && !wasSealed(previous) && witnesses.every(({ prepared }) => prepared < segment)
        : reaches({ file: segment, offset: HEADER_BYTES }),
  };
}

/**
 * A disk that has lost the writes to the first page has lost the head mark's too. The records then go on exactly at the
 * second page, whereas a copying program reads more than one page at a time.
 */
async function isFirstPageStale(file: DiskFile, end: number): Promise<boolean> {
  return (
    end < PAGE_BYTES &&
    (await lastNonZero(file, end, PAGE_BYTES)) === end &&
    (await lastNonZero(file, PAGE_BYTES, PAGE_BYTES + SECTOR_BYTES)) > PAGE_BYTES
  );
}

/** Throws if a witness proves that the log went on beyond `end`. */
export function requireReached({ witnesses }: EndRule, end: FlushPosition, directory: string): void {
  const witness = witnesses.findLast((each) => isAfter(each, end));
  if (witness === undefined) return;
  throw new CorruptionError(
    filePath(directory, end.file, "segment"),
    end.offset,
    `the log ends here, although the file ${witness.name} shows that it had gone on`,
  );
}
