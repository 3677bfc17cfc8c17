// One file of the simulated disk: its current contents, and those that would survive a power loss.
import type { Random } from "../ports/random.ts";

/** A sector is written completely or not at all. */
export const SECTOR_BYTES = 512;
const PAGE_BYTES = 4096;

/** Damage to the bytes [from, to) of a file. A read that touches a bad sector fails with EIO. */
export type Damage = {
  readonly kind: "flipped bit" | "zeroed block" | "bad sector";
  readonly from: number;
  readonly to: number;
  /** The bit to flip; 0 by default. */
  readonly bit?: number;
  /** Set by the first read that touches it. */
  wasRead?: boolean;
};

export class Inode {
  /** The damage that has been neither overwritten nor truncated. */
  damages: Damage[] = [];
  /** True once a fault has changed any byte, even if that was overwritten later. */
  wasDamaged = false;
  /** Called when the durable contents may have changed from the offset `from` on. */
  onDurableChange: ((from: number) => void) | undefined;
  data: Uint8Array = new Uint8Array(0);
  size = 0;
  #durable: Uint8Array = new Uint8Array(0);
  #durableSize = 0;
  readonly #dirty = new Set<number>();
  /** The bytes that would be in the place of each damage. */
  readonly #sound = new Map<Damage, Uint8Array>();
  readonly #remapped = new Set<Damage>();
  /** The pages that are not in the page cache. */
  readonly #evicted = new Set<number>();

  /** The memory in which the contents are simulated. */
  get memoryBytes(): number {
    return this.data.length + this.#durable.length;
  }

  /** The bytes that survive any power loss. The view is valid until the next operation. */
  get durable(): Uint8Array {
    return this.#durable.subarray(0, this.#durableSize);
  }

  /** Drops the whole file from the page cache. */
  evict(): void {
    for (let page = 0; page * PAGE_BYTES < this.size; page++) this.#evicted.add(page);
  }

  /** Returns the pages of [from, to) that only the disk has. */
  coldPages(from: number, to: number): number[] {
    const pages: number[] = [];
    for (let page = Math.floor(from / PAGE_BYTES); this.#evicted.size > 0 && page * PAGE_BYTES < to; page++)
      if (this.#evicted.has(page)) pages.push(page);
    return pages;
  }

  cache(pages: readonly number[]): void {
    for (const page of pages) this.#evicted.delete(page);
  }

  write(bytes: Uint8Array, position: number): void {
    const end = position + bytes.length;
    this.#grow(end);
    this.data.set(bytes, position);
    if (this.damages.length > 0) this.#overwrite(position, end);
    this.size = Math.max(this.size, end);
    for (let s = Math.floor(position / SECTOR_BYTES); s * SECTOR_BYTES < end; s++) this.#dirty.add(s);
  }

  truncate(size: number): void {
    this.#grow(size);
    if (size < this.size) this.data.fill(0, size, this.size);
    this.size = size;
    this.damages = this.damages.filter(({ from }) => from < size);
    // Truncation drops the bytes beyond the new end. Like a write, it is durable only after an fsync.
    this.#dirty.add(Math.floor(size / SECTOR_BYTES));
  }

  /** Appends zeros that are durable immediately, as `allocate` guarantees. */
  extend(size: number): void {
    this.#grow(size);
    this.size = Math.max(this.size, size);
    this.sync();
  }

  /** The sectors that an fsync starting now must make durable. */
  dirty(): ReadonlySet<number> {
    return new Set(this.#dirty);
  }

  /** Like Linux after a failed fsync: the unwritten sectors stay readable, but no later fsync stores them. */
  failSync(): void {
    this.#dirty.clear();
  }

  /** Makes `sectors` durable, by default all. An fsync does not cover writes made after it began. */
  sync(sectors: ReadonlySet<number> = new Set(this.#dirty)): void {
    if (this.#durable.length < this.size) {
      const larger = new Uint8Array(this.data.length);
      larger.set(this.#durable.subarray(0, this.#durableSize));
      this.#durable = larger;
    }
    if (this.size < this.#durableSize) this.#durable.fill(0, this.size, this.#durableSize);
    let from = Math.min(this.size, this.#durableSize);
    for (const sector of sectors) {
      this.#copySector(sector);
      this.#dirty.delete(sector);
      from = Math.min(from, sector * SECTOR_BYTES);
    }
    this.#durableSize = this.size;
    this.onDurableChange?.(from);
  }

  /**
   * Simulates a power loss: each unsynced sector survives at random. An unsynced size increase is kept only up to the
   * last surviving sector.
   */
  crash(random: Random, keepNone: boolean): void {
    const kept: number[] = [];
    for (const sector of this.#dirty) if (!keepNone && random.below(2) === 1) kept.push(sector);
    let size = this.#durableSize;
    for (const sector of kept) size = Math.max(size, Math.min(this.size, (sector + 1) * SECTOR_BYTES));
    const data = new Uint8Array(size);
    data.set(this.#durable.subarray(0, Math.min(size, this.#durableSize)));
    for (const sector of kept) {
      const from = sector * SECTOR_BYTES;
      data.set(this.data.subarray(from, Math.min(from + SECTOR_BYTES, this.size, size)), from);
    }
    this.data = data;
    this.size = size;
    this.#durable = data.slice();
    this.#durableSize = size;
    this.#dirty.clear();
    this.onDurableChange?.(0);
    this.damages = this.damages.filter((damage) => this.#isStillThere(damage));
  }

  /** Damages the current and the durable contents. The bytes of a bad sector are lost too. */
  damage(damage: Damage): void {
    const { kind, from, to, bit = 0 } = damage;
    this.wasDamaged = true;
    this.#sound.set(damage, this.data.slice(from, to));
    if (kind === "flipped bit") this.flip(from, bit);
    else for (const bytes of [this.data, this.#durable]) bytes.fill(0, from, to);
    if (this.#isStillThere(damage)) this.damages.push(damage);
  }

  /** Records a read of the bytes [from, to), and returns false if it touches a bad sector. */
  read(from: number, to: number): boolean {
    let isReadable = true;
    for (const damage of this.damages) {
      if (damage.to <= from || to <= damage.from) continue;
      damage.wasRead = true;
      if (damage.kind === "bad sector" && !this.#remapped.has(damage)) isReadable = false;
    }
    return isReadable;
  }

  /** A disk remaps a bad sector when it is written. What the write does not cover reads as zeros afterwards. */
  #overwrite(start: number, end: number): void {
    for (const damage of this.damages) {
      const from = Math.max(start, damage.from);
      const to = Math.min(end, damage.to);
      if (from >= to) continue;
      this.#remapped.add(damage);
      this.#sound.get(damage)!.set(this.data.subarray(from, to), from - damage.from);
    }
    this.damages = this.damages.filter((damage) => this.#isStillThere(damage));
  }

  #isStillThere(damage: Damage): boolean {
    if (damage.from >= this.size) return false;
    if (damage.kind === "bad sector" && !this.#remapped.has(damage)) return true;
    return this.#sound.get(damage)!.some((byte, at) => byte !== (this.data[damage.from + at] ?? 0));
  }

  /** Flips one bit, in the durable contents too. */
  flip(offset: number, bit: number): void {
    this.wasDamaged = true;
    this.data[offset] = this.data[offset]! ^ (1 << bit);
    if (offset < this.#durableSize) this.#durable[offset] = this.data[offset]!;
  }

  #copySector(sector: number): void {
    const from = sector * SECTOR_BYTES;
    const to = Math.min(from + SECTOR_BYTES, this.size);
    if (to > from) this.#durable.set(this.data.subarray(from, to), from);
  }

  #grow(size: number): void {
    if (size <= this.data.length) return;
    const larger = new Uint8Array(
      Math.max(size, Math.min(2 * this.data.length, this.data.length + (1 << 20))),
    );
    larger.set(this.data.subarray(0, this.size));
    this.data = larger;
  }
}
