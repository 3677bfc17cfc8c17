// Reads and changes a checkpoint's references to log files, without restoring the checkpoint. Used when a store is
// copied to another member: values keep their offsets, but the files get new numbers. Blocks must be complete and
// aligned to eight bytes.
import {
  BLOCK_HEAD_BYTES,
  BlockKind,
  blockKindOf,
  float64s,
  IMAGE_FILE,
  IMAGE_LENGTH,
  IMAGE_OFFSET,
  IMAGE_ROW_WORDS,
} from "./checkpoint-format.ts";
import type { FileNumber } from "./contract.ts";
import { NO_FILE } from "./file-table.ts";

const HEAD_WORDS = BLOCK_HEAD_BYTES / 4;
const TWO_32 = 2 ** 32;

export type LocationVisitor = (file: FileNumber, offset: number, length: number) => void;

/** Collects the checkpoint's files, by index, from the blocks passed to `visit`. */
export class CheckpointLocations {
  readonly #files: FileNumber[] = [];
  #complete = false;

  /** Whether all rows have been visited. The remaining blocks contain keys, which do not refer to files. */
  get complete(): boolean {
    return this.#complete;
  }

  /** Renumbers the files in a FILES block, in place. The block may be malformed; the Restorer then rejects it. */
  rename(block: Uint8Array, nameOf: (file: FileNumber) => FileNumber): void {
    if (blockKindOf(block) !== BlockKind.Files) return;
    const names = filesOf(block);
    for (let i = 0; i < names.length; i++)
      if (names[i] !== NO_FILE) names[i] = nameOf(names[i]! as FileNumber);
  }

  /** Calls `visit` for every value that a valid block refers to. */
  visit(block: Uint8Array, visit: LocationVisitor): void {
    const kind = blockKindOf(block);
    if (kind === BlockKind.Files) for (const file of filesOf(block)) this.#files.push(file as FileNumber);
    this.#complete = kind === BlockKind.Keys || kind === BlockKind.End;
    if (kind !== BlockKind.Rows) return;
    const words = wordsOf(block);
    const first = HEAD_WORDS + 2;
    const end = first + words[2]! * IMAGE_ROW_WORDS;
    for (let at = first; at < end; at += IMAGE_ROW_WORDS) {
      const length = words[at + IMAGE_LENGTH]! >>> 0;
      if (length === 0) continue;
      const file = words[at + IMAGE_FILE]!;
      const offset = (file >>> 16) * TWO_32 + (words[at + IMAGE_OFFSET]! >>> 0);
      visit(this.#files[file & 0xffff]!, offset, length);
    }
  }
}

function wordsOf(block: Uint8Array): Int32Array {
  return new Int32Array(block.buffer, block.byteOffset, block.length >>> 2);
}

/** A view of the file numbers in a FILES block, clamped to the actual size of the block. */
function filesOf(block: Uint8Array): Float64Array {
  const words = wordsOf(block);
  const room = (words.length - HEAD_WORDS) >>> 1;
  return float64s(words, HEAD_WORDS, Math.max(0, Math.min(words[3]!, room)));
}
