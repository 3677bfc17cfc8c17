// Numbers the log files that rows refer to, and counts the live rows and bytes in each, so that the log can choose
// files to reclaim. Index 0 stands for file 0, the pseudo-file of empty values.
import { assert } from "../../base/assert.ts";
import type { FileNumber } from "./contract.ts";

/** A row stores its file's table index in two bytes. With 64 MB per file that is enough for 4 TB. */
const FILES_MAX = 1 << 16;
export const NO_FILE = 0 as FileNumber;

export class FileTable {
  /** File numbers, by table index. */
  readonly numbers: FileNumber[] = [NO_FILE];
  readonly #rows: number[] = [0];
  readonly #bytes: number[] = [0];
  readonly #free: number[] = [];
  readonly #indexes = new Map<FileNumber, number>();
  #last: FileNumber = NO_FILE;
  #lastIndex = 0;

  /** Counts one more row with a value of `length` bytes in `file`, and returns the file's table index. */
  retain(file: FileNumber, length: number): number {
    const index = file === this.#last ? this.#lastIndex : this.indexOf(file);
    this.#rows[index]!++;
    this.#bytes[index]! += length;
    return index;
  }

  /** Adds rows that have no value to the counts. */
  retainNone(rows: number): void {
    this.#rows[0]! += rows;
  }

  /**
   * Restores the files of a checkpoint by index. adopt() then counts their rows, and seal() frees files
   * without rows.
   */
  restore(numbers: readonly FileNumber[]): void {
    for (let index = 1; index < numbers.length; index++) {
      this.numbers[index] = numbers[index]!;
      this.#rows[index] = 0;
      this.#bytes[index] = 0;
      if (numbers[index] !== NO_FILE) this.#indexes.set(numbers[index]!, index);
    }
  }

  adopt(index: number, length: number): void {
    this.#rows[index]!++;
    this.#bytes[index]! += length;
  }

  seal(): void {
    for (let index = 1; index < this.numbers.length; index++) {
      if (this.#rows[index] !== 0) continue;
      this.#indexes.delete(this.numbers[index]!);
      this.numbers[index] = NO_FILE;
      this.#free.push(index);
    }
  }

  release(index: number, length: number): void {
    this.#bytes[index]! -= length;
    if (--this.#rows[index]! > 0 || index === 0) return;
    this.#indexes.delete(this.numbers[index]!);
    if (this.#lastIndex === index) {
      this.#last = NO_FILE;
      this.#lastIndex = 0;
    }
    this.numbers[index] = NO_FILE;
    this.#free.push(index);
  }

  bytesOf(file: FileNumber): number {
    const index = this.find(file);
    return index === undefined ? 0 : this.#bytes[index]!;
  }

  find(file: FileNumber): number | undefined {
    return file === NO_FILE ? 0 : this.#indexes.get(file);
  }

  /** The files that rows refer to, in ascending order. */
  list(): FileNumber[] {
    return [...this.#indexes.keys()].sort((a, b) => a - b);
  }

  /**
   * Returns the table index of `file`, adding the file if it is new. seal() removes the file again if it has no rows.
   */
  indexOf(file: FileNumber): number {
    let index = this.find(file);
    if (index === undefined) {
      index = this.#free.pop() ?? this.numbers.length;
      assert(index < FILES_MAX, "rows point into fewer than 2^16 files");
      this.numbers[index] = file;
      this.#rows[index] = 0;
      this.#bytes[index] = 0;
      this.#indexes.set(file, index);
    }
    this.#last = file;
    this.#lastIndex = index;
    return index;
  }
}
