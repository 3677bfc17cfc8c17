// Allocates fixed-size nodes of 32-bit words for the key tree, in chunks of typed arrays. Freed nodes are
// reused; a chunk is freed with its last node.

const NO_NODES = new Int32Array(0);

export class NodePool {
  readonly chunks: Int32Array[] = [];
  readonly bits: number;
  readonly mask: number;
  readonly stride: number;
  /** The free nodes of each chunk that has any, by chunk number. */
  readonly #free = new Map<number, number[]>();
  /** The numbers of freed chunks. */
  readonly #vacant: number[] = [];

  /** `1 << bits` nodes of `stride` words in each chunk. */
  constructor(stride: number, bits: number) {
    this.stride = stride;
    this.bits = bits;
    this.mask = (1 << bits) - 1;
  }

  get memoryBytes(): number {
    return (this.chunks.length - this.#vacant.length) * this.stride * (1 << this.bits) * 4;
  }

  allocate(): number {
    const free: number[] = this.#free.values().next().value ?? this.#addChunk();
    const node = free.pop()!;
    if (free.length === 0) this.#free.delete(node >>> this.bits);
    return node;
  }

  /** The node must not be read afterwards. */
  release(node: number): void {
    const chunk = node >>> this.bits;
    const free = this.#free.get(chunk) ?? [];
    free.push(node);
    this.#free.set(chunk, free);
    if (free.length === 1 << this.bits) this.#freeChunk(chunk);
  }

  /** Whether all nodes would fit into fewer chunks. */
  get isSparse(): boolean {
    let free = 0;
    for (const nodes of this.#free.values()) free += nodes.length;
    return free >= 1 << this.bits;
  }

  /** Frees the emptiest chunk of a sparse pool. `moved` is called for each of its nodes, while both copies exist. */
  pack(moved: (from: number, to: number) => void): void {
    const { bits, mask, stride } = this;
    const [chunk, free] = [...this.#free].reduce((a, b) => (b[1].length > a[1].length ? b : a));
    this.#free.delete(chunk);
    const unused = new Set(free);
    for (let from = chunk << bits; from >>> bits === chunk; from++) {
      if (unused.has(from)) continue;
      const to = this.allocate();
      const at = (from & mask) * stride;
      this.chunks[to >>> bits]!.set(this.chunks[chunk]!.subarray(at, at + stride), (to & mask) * stride);
      moved(from, to);
    }
    this.#freeChunk(chunk);
  }

  #freeChunk(chunk: number): void {
    this.#free.delete(chunk);
    this.chunks[chunk] = NO_NODES;
    this.#vacant.push(chunk);
  }

  /** Returns the nodes of the new chunk, in descending order. */
  #addChunk(): number[] {
    const chunk = this.#vacant.pop() ?? this.chunks.length;
    this.chunks[chunk] = new Int32Array(this.stride << this.bits);
    const free: number[] = [];
    for (let i = this.mask; i >= 0; i--) free.push((chunk << this.bits) | i);
    this.#free.set(chunk, free);
    return free;
  }
}
