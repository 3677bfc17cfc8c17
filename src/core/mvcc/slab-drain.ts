// The slabs of the key arena, and how sparse ones are emptied: which to drain, and where their keys have gone. A key id
// must not be reused while a reader may still hold it.
import { idOf, type KeyId, NO_KEY, UNITS_BITS, UNITS_MASK } from "./key-entry.ts";

/**
 * A slab starts with this size and doubles, because a small store has few keys in each of many size classes.
 * Growth copies the words, so a view of a key's bytes stays valid.
 */
export const SLAB_WORDS_FIRST: number = 2048;
export const SLABS_MAX: number = 1 << 15;
/** A slab with forwarding ids keeps its number, so no more slabs are drained while this many have them. */
const FORWARDING_SLABS_MAX = SLABS_MAX >>> 3;
/** Stored in place of the newest row of a freed entry. */
export const FREED: number = -2;

export type Slab = {
  /** Size of an entry in units of 8 bytes. */
  readonly units: number;
  readonly capacity: number;
  used: number;
  /** The offset at which the slab's never-used entries begin. */
  fresh: number;
  /** The offset of the first freed entry, in units, or −1. Freed entries are linked through their first word. */
  free: number;
  /** Whether the slab is on the list of non-full slabs for its size class. */
  listed: boolean;
  /** Whether its keys are being moved out. Its entries are then never reused, so old ids and views stay unambiguous. */
  draining: boolean;
};

export class SlabDrain {
  readonly #slabs: readonly (Slab | undefined)[];
  readonly #words: readonly Int32Array[];
  readonly #withRoom: ReadonlyMap<number, number[]>;
  readonly #freeNumbers: number[];
  /** The new ids of the keys that were moved while a reader could have the old ones, by slab number and entry. */
  readonly #forwarding = new Map<number, { readonly units: number; readonly ids: Int32Array }>();
  #bytes = 0;

  /** The arguments are the arena's tables, which both classes share. */
  constructor(
    slabs: readonly (Slab | undefined)[],
    words: readonly Int32Array[],
    withRoom: ReadonlyMap<number, number[]>,
    freeNumbers: number[],
  ) {
    this.#slabs = slabs;
    this.#words = words;
    this.#withRoom = withRoom;
    this.#freeNumbers = freeNumbers;
  }

  get memoryBytes(): number {
    return this.#bytes;
  }

  /** Whether a slab's number must not be reused yet, because its ids are still translated. */
  keepsNumber(number: number): boolean {
    return this.#forwarding.has(number);
  }

  /**
   * Starts to drain a slab whose keys fit into the other slabs of its size class, or into a slab of half its size.
   * Returns the position of its first entry, or NO_KEY if there is no such slab.
   */
  drainSparseSlab(): KeyId {
    if (this.#forwarding.size >= FORWARDING_SLABS_MAX) return NO_KEY;
    const slabs = this.#slabs;
    for (const [units, list] of this.#withRoom) {
      // The last slab of the list is filled first, so that no key is moved twice.
      const [number] = list.sort((a, b) => slabs[a]!.used - slabs[b]!.used);
      if (number === undefined) continue;
      const slab = slabs[number]!;
      const { length } = this.#words[number]!;
      const room = list.reduce((sum, each) => sum + slab.capacity - slabs[each]!.used, 0);
      const fitsHalf = length > SLAB_WORDS_FIRST && 2 * units * slab.used <= length / 2;
      if (room < slab.capacity && !fitsHalf) continue;
      list.shift();
      slab.listed = false;
      slab.draining = true;
      return idOf(number, 0);
    }
    return NO_KEY;
  }

  /** The position of the first entry of each slab that is being drained. */
  drainingSlabs(): KeyId[] {
    return this.#slabs.flatMap((slab, number) => (slab?.draining === true ? [idOf(number, 0)] : []));
  }

  /** The first key at or after a position in a slab that is being drained, or NO_KEY. */
  nextToMove(position: KeyId): KeyId {
    const number = position >>> UNITS_BITS;
    const slab = this.#slabs[number];
    if (slab?.draining !== true) return NO_KEY;
    const { units, fresh } = slab;
    for (let unit = Math.ceil((position & UNITS_MASK) / units) * units; unit < fresh; unit += units)
      if (this.#words[number]![(unit << 1) + 1] !== FREED) return idOf(number, unit);
    return NO_KEY;
  }

  /** Makes currentId() translate the id of a key that is about to be moved. */
  forward(from: KeyId, to: KeyId): void {
    const number = from >>> UNITS_BITS;
    const { units, fresh } = this.#slabs[number]!;
    let ids = this.#forwarding.get(number)?.ids;
    if (ids === undefined) {
      ids = new Int32Array(fresh / units);
      this.#forwarding.set(number, { units, ids });
      this.#bytes += ids.byteLength;
    }
    ids[(from & UNITS_MASK) / units] = to;
  }

  /** The id of a key that may have been moved since `id` was read. */
  currentId(id: KeyId): KeyId {
    if (!this.isForwarding) return id;
    const slab = this.#forwarding.get(id >>> UNITS_BITS);
    const moved = slab === undefined ? NO_KEY : slab.ids[(id & UNITS_MASK) / slab.units]!;
    return moved === NO_KEY ? id : this.currentId(moved);
  }

  get isForwarding(): boolean {
    return this.#forwarding.size > 0;
  }

  /** Call when no reader has an old id any more. */
  stopForwarding(): void {
    for (const [number, { ids }] of this.#forwarding) {
      this.#bytes -= ids.byteLength;
      if (this.#slabs[number] === undefined) this.#freeNumbers.push(number);
    }
    this.#forwarding.clear();
  }
}
