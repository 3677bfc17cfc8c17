// Limits the total memory used by incomplete input. Any client that can reach a port can start a request and never
// finish it, so every buffer of such input is charged to this account.

/** When the limit is exceeded, this fraction of it is freed in one pass, so that the charges rarely need sorting. */
const FREED_FRACTION = 1 / 8;

/** Approximate memory overhead of a Buffer, excluding its contents. */
export const BUFFER_OVERHEAD_BYTES = 256;

/** The memory charged to one holder of incomplete input. Only InputAccount may modify these fields. */
export type Charge = {
  /** Frees this holder's memory. Called when the account needs the memory for another holder. */
  readonly drop: () => void;
  bytes: number;
  /** The value of the account's #turnover when this charge last became nonzero. */
  since: number;
  /** Its place among the account's charges, while `bytes` is not 0. */
  index: number;
  isDropped: boolean;
};

export function newCharge(drop: () => void): Charge {
  return { drop, bytes: 0, since: 0, index: 0, isDropped: false };
}

export class InputAccount {
  /** Raises the limit, for input that is incomplete only because the server has stopped reading it. */
  extraBytes = 0;
  readonly #bytesMax: () => number;
  readonly #onDropped: () => void;
  /** Not a Set, whose old storage would keep every finished request alive until a full collection (see id-table.ts). */
  readonly #charges: Charge[] = [];
  #bytes = 0;
  /**
   * The total of all bytes ever charged. It replaces a clock: the age of a charge is the number of bytes charged since.
   */
  #turnover = 0;

  constructor(bytesMax: () => number, onDropped: () => void = () => {}) {
    this.#bytesMax = bytesMax;
    this.#onDropped = onDropped;
  }

  get bytes(): number {
    return this.#bytes;
  }

  /**
   * Sets the holder's current memory use; 0 releases the charge. Returns false if this charge itself must be dropped.
   * Its `drop` callback is then not called, so that the caller can respond with an error.
   */
  set(charge: Charge, bytes: number): boolean {
    if (charge.isDropped) return false;
    if (bytes === charge.bytes) return true;
    this.#change(charge, bytes);
    if (this.#bytes > this.#bytesMax() + this.extraBytes) this.#makeRoom(charge);
    return !charge.isDropped;
  }

  #change(charge: Charge, bytes: number): void {
    if (bytes === 0) {
      const last = this.#charges.pop()!;
      last.index = charge.index;
      if (last !== charge) this.#charges[charge.index] = last;
    } else if (charge.bytes === 0) {
      charge.since = this.#turnover;
      charge.index = this.#charges.push(charge) - 1;
    }
    this.#turnover += Math.max(0, bytes - charge.bytes);
    this.#bytes += bytes - charge.bytes;
    charge.bytes = bytes;
  }

  /**
   * Drops the holders with the largest product of size and age. If only size counted, many small stalled requests would
   * lock out every larger request. If only age counted, a few large requests would displace all small ones.
   */
  #makeRoom(caller: Charge): void {
    const weight = ({ bytes, since }: Charge): number => bytes * (this.#turnover - since);
    const dropped: Charge[] = [];
    for (const charge of [...this.#charges].sort((a, b) => weight(b) - weight(a) || a.since - b.since)) {
      if (this.#bytes <= this.#bytesMax() * (1 - FREED_FRACTION) + this.extraBytes) break;
      this.#change(charge, 0);
      charge.isDropped = true;
      dropped.push(charge);
    }
    for (const charge of dropped) {
      this.#onDropped();
      if (charge !== caller) charge.drop();
    }
  }
}
