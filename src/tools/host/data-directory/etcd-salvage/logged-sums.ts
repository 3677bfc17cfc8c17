// Finds the entry of etcd's WAL that has a put with a given sum (see `sumOf`). It is a hash table in a typed array, because
// a Map needs several times the memory for the millions of puts that a WAL can have.

/** More than one entry has the sum. */
export const AMBIGUOUS = 0;

export class LoggedSums {
  /** Pairs of a sum plus one, so that 0 marks a free place, and an index. */
  #pairs = new Float64Array(2048);
  #count = 0;

  add(sum: number, index: number): void {
    if (3 * this.#count >= this.#pairs.length) this.#grow();
    const at = this.#placeOf(sum + 1);
    const isNew = this.#pairs[at] === 0;
    if (isNew) this.#count++;
    this.#pairs[at] = sum + 1;
    this.#pairs[at + 1] = isNew ? index : AMBIGUOUS;
  }

  /** The index of the entry, AMBIGUOUS, or undefined if no entry has the sum. */
  entryOf(sum: number): number | undefined {
    const at = this.#placeOf(sum + 1);
    return this.#pairs[at] === 0 ? undefined : this.#pairs[at + 1];
  }

  #placeOf(stored: number): number {
    const mask = this.#pairs.length - 1;
    // The high bits of a sum are a CRC.
    let at = (Math.floor(stored / 2 ** 20) << 1) & mask;
    while (this.#pairs[at] !== 0 && this.#pairs[at] !== stored) at = (at + 2) & mask;
    return at;
  }

  #grow(): void {
    const old = this.#pairs;
    this.#pairs = new Float64Array(2 * old.length);
    for (let from = 0; from < old.length; from += 2) {
      if (old[from] === 0) continue;
      const at = this.#placeOf(old[from]!);
      this.#pairs[at] = old[from]!;
      this.#pairs[at + 1] = old[from + 1]!;
    }
  }
}
