// What a start has found in the log's directory, and what it must repair before the first write.
import type { HardState, Identity } from "../contract.ts";
import type { CorruptionError } from "../errors.ts";
import type { EntryTable } from "../files/entry-table.ts";
import { HEADER_BYTES } from "../files/format.ts";
import type { LogFile } from "../files/log-file.ts";
import type { Manifest } from "../files/manifest.ts";
import type { ImageHead } from "../runs/image.ts";
import type { FlushPosition } from "../write/flush-mark.ts";

export type Recovered = {
  readonly manifest: Manifest | undefined;
  /** The start of the index image, if there is one. */
  readonly image: ImageHead | undefined;
  readonly identity: Identity | undefined;
  readonly hardState: HardState | undefined;
  readonly table: EntryTable;
  /** All segments and runs with values or entries, except `active` and `spare`. */
  readonly files: LogFile[];
  /** The segment to append to. It is empty (dataEnd 0) if the previous segment had just been sealed. */
  readonly active: LogFile | undefined;
  /** The segment sealed before an empty `active`, or 0. */
  readonly previous: number;
  readonly spare: LogFile | undefined;
  /** Without `active`, the segment that a seal names and that a copy lacks, or 0. The start creates it. */
  readonly successor: number;
  /** The flush mark: the position up to which the log is known to be durable. */
  readonly flushMark: FlushPosition | undefined;
  /** The first damaged record that was tolerated. */
  readonly gap: CorruptionError | undefined;
  /**
   * The byte range of a torn flush, or of what follows the break in a copy. Before the next append, the range must be zeroed, and
   * a shortened file must be extended to its allocated size.
   */
  readonly cut: { readonly file: LogFile; readonly from: number; readonly to: number } | undefined;
  /** Sealed segments that were not truncated to their size yet. */
  readonly untrimmed: { readonly file: LogFile; readonly size: number }[];
  /** Paths of files that a crash left behind. They can be deleted. */
  readonly leftovers: string[];
  /** Paths of the files of other checkpoints, which a later start may still need if this one is not on the disk yet. */
  readonly unlisted: string[];
  /** Damage to the checkpoint that has cost nothing. */
  readonly repaired: CorruptionError[];
  /** The newest manifest, if its files are damaged and `manifest` is an earlier one. */
  readonly abandoned?: Manifest;
  /** The paths of the segments with records that follow the point at which a copy breaks off. */
  readonly laterSegments: readonly string[];
  /** Set if the directory was opened as a copy. */
  readonly copy?: {
    /** The paths of all files that lie beyond the recovered state. */
    readonly later: readonly string[];
    /** True if the files prove that writes after the recovered state were acknowledged. */
    readonly lacksWrites: boolean;
  };
  readonly nextFile: number;
};

/** The position after the last record. */
export function endOf({ active, successor }: Recovered): FlushPosition {
  return { file: active?.number ?? successor, offset: Math.max(HEADER_BYTES, active?.dataEnd ?? 0) };
}

export async function closeRecovered({ files, active, spare }: Recovered): Promise<void> {
  for (const file of [...files, active, spare]) await file?.disk.close();
}
