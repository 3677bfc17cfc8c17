// Lets an encoder that cannot be interrupted finish its buffer although values are cold. It leaves a hole for each, and
// the buffer must not be used until `fill` has returned.
import { asCold, ColdDataError } from "../../../base/cold-data.ts";
import type { FileNumber, ValueReader } from "../../../core/mvcc/contract.ts";

type Hole = {
  readonly file: FileNumber;
  readonly offset: number;
  readonly length: number;
  readonly into: Uint8Array;
  readonly at: number;
};

export class Holes implements ValueReader {
  readonly #values: ValueReader;
  readonly #pinFiles: () => () => void;
  #holes: Hole[] = [];
  #filled = 0;
  #unpin: (() => void) | undefined;

  /** `pinFiles` must keep the files from being deleted until its result is called, because reclaim may move the values. */
  constructor(values: ValueReader, pinFiles: () => () => void) {
    this.#values = values;
    this.#pinFiles = pinFiles;
  }

  readValue(file: FileNumber, offset: number, length: number): Uint8Array {
    return this.#values.readValue(file, offset, length);
  }

  copyValue(file: FileNumber, offset: number, length: number, into: Uint8Array, at: number): void {
    // After the first hole nothing is tried, because thousands of exceptions would take long.
    if (this.#unpin === undefined) {
      try {
        this.#values.copyValue(file, offset, length, into, at);
        return;
      } catch (error) {
        asCold(error);
        this.#unpin = this.#pinFiles();
      }
    }
    this.#holes.push({ file, offset, length, into, at });
  }

  /** Throws a ColdDataError that names the remaining holes, or a CorruptionError. The next call continues there. */
  fill(): void {
    const holes = this.#holes;
    try {
      for (; this.#filled < holes.length; this.#filled++) {
        const { file, offset, length, into, at } = holes[this.#filled]!;
        this.#values.copyValue(file, offset, length, into, at);
      }
    } catch (error) {
      if (error instanceof ColdDataError)
        holes.slice(this.#filled).every(({ file, offset, length }) => error.add(file, offset, length));
      throw error;
    }
    this.discard();
  }

  discard(): void {
    if (this.#unpin === undefined) return;
    this.#unpin();
    this.#unpin = undefined;
    this.#holes = [];
    this.#filled = 0;
  }
}
