// All keys in byte order: a B+tree over KeyIds in typed arrays. Each subtree stores its number of alive keys (those not
// deleted at the newest revision), so counting a range costs two descents. A deleted key stays until its last row is
// removed. Methods operate on the arena's probe (the current search key).
//
// Leaf:  [count][next leaf or −1][number of words that all its keys share][60 key ids][60 heads: the next words]
// Inner: [count][60 children][60 separators: the smallest key below each child but the first][60 alive counts]
import { assert } from "../../base/assert.ts";
import type { KeyArena } from "./key-arena.ts";
import type { KeyId } from "./key-entry.ts";
import { NodePool } from "./node-pool.ts";

const COMMON = 2;
const LEAF_HEAD = 3;
export const LEAF_KEYS = 60;
/**
 * The offset from a key id to the key's head (the first word after the leaf's common prefix). Most search steps compare
 * only heads.
 */
const HEADS = LEAF_KEYS;
const LEAF_WORDS = LEAF_HEAD + 2 * LEAF_KEYS + 1;
const FANOUT = 60;
const CHILDREN = 1;
const SEPARATORS = CHILDREN + FANOUT;
const COUNTS = SEPARATORS + FANOUT;
const INNER_WORDS = COUNTS + FANOUT;
const HEIGHT_MAX = 16;
export const NO_LEAF = -1;

/** When a tree is built from sorted keys, nodes are filled only this far, to leave space for later keys. */
const BUILT_LEAF_KEYS = 54;
const BUILT_CHILDREN = 54;

/** The nodes of one level in order, each with its smallest key and its number of alive keys. */
export type TreeBuild = { nodes: number[]; firsts: KeyId[]; alive: number[] };

export class KeyTree {
  readonly #arena: KeyArena;
  readonly #leaves = new NodePool(LEAF_WORDS, 7);
  readonly #inners = new NodePool(INNER_WORDS, 4);
  #root: number;
  /** 0 when the root is a leaf. */
  #height = 0;
  #keys = 0;
  #alive = 0;
  /** Node and child index of the last descent, at each level. Level 1 is directly above the leaves. */
  readonly #pathNode = new Int32Array(HEIGHT_MAX);
  readonly #pathIndex = new Int32Array(HEIGHT_MAX);
  /**
   * The leaf of the most recently added key, if the stored descent path still leads to that leaf. Cached because keys
   * often arrive in order.
   */
  #lastLeaf = NO_LEAF;
  /**
   * The result of seek(): the position of the first key at or after the probe. `leaf` is NO_LEAF if there is no such
   * key.
   */
  leaf = NO_LEAF;
  index = 0;

  constructor(arena: KeyArena) {
    this.#arena = arena;
    this.#root = this.#newLeaf();
  }

  /** Number of keys, including deleted ones. */
  get size(): number {
    return this.#keys;
  }

  get alive(): number {
    return this.#alive;
  }

  get memoryBytes(): number {
    return this.#leaves.memoryBytes + this.#inners.memoryBytes;
  }

  /** Adds the key `id`, which must equal the probe and be new. */
  add(id: KeyId, alive: boolean): void {
    const known = this.#lastLeaf;
    const leaf = known !== NO_LEAF && this.#containsProbe(known) ? known : this.#descend();
    if (alive) this.#addAlive(1);
    this.#keys++;
    const index = this.#lowerBound(leaf);
    if (this.leafCount(leaf) < LEAF_KEYS) {
      this.#insertKey(leaf, index, id);
      this.#lastLeaf = leaf;
    } else {
      this.#splitLeaf(leaf, index, id);
      this.#lastLeaf = NO_LEAF;
    }
  }

  /** Updates the counts after the probe's key has become alive (+1) or dead (−1). */
  adjust(by: 1 | -1): void {
    if (this.#height > 0) this.#descend();
    this.#addAlive(by);
  }

  /** Removes the dead key `id`, which must equal the probe. */
  remove(id: KeyId): void {
    const leaf = this.#descend();
    const index = this.#lowerBound(leaf);
    const words = this.#leafWords(leaf);
    const at = this.#leafAt(leaf);
    assert(words[at + LEAF_HEAD + index] === id, "a removed key is in the tree");
    this.#keys--;
    const count = words[at]! - 1;
    for (let i = at + LEAF_HEAD + index; i < at + LEAF_HEAD + count; i++) {
      words[i] = words[i + 1]!;
      words[i + HEADS] = words[i + HEADS + 1]!;
    }
    words[at] = count;
    if (index === 0 && count > 0) this.#setMinimum(1, words[at + LEAF_HEAD]!);
    if (count < LEAF_KEYS >>> 2 && this.#height > 0) this.#rebalanceLeaf();
  }

  /** Gives the key `id`, which must equal the probe, another id. */
  replace(id: KeyId, by: KeyId): void {
    const leaf = this.#descend();
    const index = this.#lowerBound(leaf);
    const words = this.#leafWords(leaf);
    const at = this.leafStart(leaf) + index;
    assert(words[at] === id, "a moved key is in the tree");
    words[at] = by;
    if (index === 0) this.#setMinimum(1, by);
  }

  /** Whether packLeaves() can free memory. */
  get hasSparseLeaves(): boolean {
    return this.#leaves.isSparse;
  }

  /** Frees one chunk of leaves, by moving them into the gaps of other chunks. Changes the probe. */
  packLeaves(): void {
    this.#leaves.pack((from, to) => {
      if (this.#height === 0) {
        this.#root = to;
        this.#lastLeaf = NO_LEAF;
        return;
      }
      this.#arena.probeEntry(this.#leafWords(from)[this.leafStart(from)]!);
      assert(this.#descend() === from, "a leaf is on the path to its first key");
      const parent = this.#pathNode[1]!;
      this.#innerWords(parent)[this.#innerAt(parent) + CHILDREN + this.#pathIndex[1]!] = to;
      const previous = this.#leafBeforePath();
      if (previous !== NO_LEAF) this.#leafWords(previous)[this.#leafAt(previous) + 1] = to;
    });
  }

  /** The leaf before that of the last descent, or NO_LEAF. */
  #leafBeforePath(): number {
    let level = 1;
    while (level <= this.#height && this.#pathIndex[level] === 0) level++;
    if (level > this.#height) return NO_LEAF;
    const fork = this.#pathNode[level]!;
    let node = this.#innerWords(fork)[this.#innerAt(fork) + CHILDREN + this.#pathIndex[level]! - 1]!;
    while (--level > 0) {
      const [words, at] = [this.#innerWords(node), this.#innerAt(node)];
      node = words[at + CHILDREN + words[at]! - 1]!;
    }
    return node;
  }

  /** Sets `leaf` and `index` to the first key at or after the probe (the current search key). */
  seek(): void {
    const leaf = this.#descend();
    const index = this.#lowerBound(leaf);
    this.#setPosition(leaf, index);
  }

  /** Sets leaf and index to the first key of the tree. */
  seekFirst(): void {
    this.#lastLeaf = NO_LEAF;
    let node = this.#root;
    for (let level = this.#height; level > 0; level--) {
      this.#pathNode[level] = node;
      this.#pathIndex[level] = 0;
      node = this.#innerWords(node)[this.#innerAt(node) + CHILDREN]!;
    }
    this.#setPosition(node, 0);
  }

  /** Returns the number of alive keys that sort before the probe. */
  rank(): number {
    let rank = 0;
    let node = this.#root;
    for (let level = this.#height; level > 0; level--) {
      const words = this.#innerWords(node);
      const at = this.#innerAt(node);
      const child = this.#childOf(words, at);
      for (let i = at + COUNTS; i < at + COUNTS + child; i++) rank += words[i]!;
      node = words[at + CHILDREN + child]!;
    }
    const words = this.#leafWords(node);
    const first = this.#leafAt(node) + LEAF_HEAD;
    const end = first + this.#lowerBound(node);
    for (let i = first; i < end; i++) if (this.#arena.isAlive(words[i]!)) rank++;
    return rank;
  }

  /** Appends a key while the tree is built in order. Nothing may be looked up before seal(). */
  append(build: TreeBuild, id: KeyId, alive: boolean): void {
    let leaf = build.nodes[build.nodes.length - 1];
    if (leaf === undefined || this.leafCount(leaf) === BUILT_LEAF_KEYS) {
      const first = leaf === undefined ? this.#root : this.#newLeaf();
      if (leaf !== undefined) {
        this.#leafWords(leaf)[this.#leafAt(leaf) + 1] = first;
        this.#setHeads(leaf);
      }
      leaf = first;
      build.nodes.push(leaf);
      build.firsts.push(id);
      build.alive.push(0);
    }
    const words = this.#leafWords(leaf);
    const at = this.#leafAt(leaf);
    words[at + LEAF_HEAD + words[at]!++] = id;
    this.#keys++;
    if (!alive) return;
    build.alive[build.alive.length - 1]!++;
    this.#alive++;
  }

  /** Builds the inner nodes above the leaves that append() has filled. */
  seal(build: TreeBuild): void {
    let { nodes, firsts, alive } = build;
    if (nodes.length > 0) this.#setHeads(nodes[nodes.length - 1]!);
    while (nodes.length > 1) {
      const above: TreeBuild = { nodes: [], firsts: [], alive: [] };
      const groups = Math.ceil(nodes.length / BUILT_CHILDREN);
      for (let group = 0; group < groups; group++) {
        // Distribute the children evenly, so that no node has a single child.
        const from = Math.floor((group * nodes.length) / groups);
        const to = Math.floor(((group + 1) * nodes.length) / groups);
        const node = this.#inners.allocate();
        const words = this.#innerWords(node);
        const at = this.#innerAt(node);
        words[at] = to - from;
        let sum = 0;
        for (let i = from; i < to; i++) {
          words[at + CHILDREN + i - from] = nodes[i]!;
          words[at + SEPARATORS + i - from] = firsts[i]!;
          words[at + COUNTS + i - from] = alive[i]!;
          sum += alive[i]!;
        }
        above.nodes.push(node);
        above.firsts.push(firsts[from]!);
        above.alive.push(sum);
      }
      ({ nodes, firsts, alive } = above);
      this.#height++;
    }
    if (nodes.length > 0) this.#root = nodes[0]!;
  }

  /**
   * Returns the array that contains the leaf, so that callers can loop over its keys directly. The keys start at
   * leafStart().
   */
  leafWords(leaf: number): Int32Array {
    return this.#leafWords(leaf);
  }

  leafStart(leaf: number): number {
    return this.#leafAt(leaf) + LEAF_HEAD;
  }

  leafCount(leaf: number): number {
    return this.#leafWords(leaf)[this.#leafAt(leaf)]!;
  }

  nextLeaf(leaf: number): number {
    return this.#leafWords(leaf)[this.#leafAt(leaf) + 1]!;
  }

  /**
   * Adds `by` to the alive-key counts of the leaf that seek() or nextOnPath() last reached. This lets a range delete
   * update the counts once per leaf instead of once per key.
   */
  addAliveOnPath(by: number): void {
    this.#addAlive(by);
  }

  /** Goes to the next leaf and returns it, or NO_LEAF. */
  nextOnPath(): number {
    this.#lastLeaf = NO_LEAF;
    let level = 1;
    while (level <= this.#height) {
      const node = this.#pathNode[level]!;
      const words = this.#innerWords(node);
      const at = this.#innerAt(node);
      const index = this.#pathIndex[level]! + 1;
      if (index < words[at]!) {
        this.#pathIndex[level] = index;
        return this.#firstLeafBelow(words[at + CHILDREN + index]!, level - 1);
      }
      level++;
    }
    return NO_LEAF;
  }

  /**
   * Goes to the first leaf after `leaf` that has an alive key below `end`, and returns it, or NO_LEAF. Undefined is an open
   * end. Changes the probe.
   */
  nextAliveLeaf(leaf: number, end: Uint8Array | undefined): number {
    const next = this.nextLeaf(leaf);
    if (next === NO_LEAF) return NO_LEAF;
    if (end !== undefined) this.#arena.probe(end);
    const upper = end === undefined ? this.#alive : this.rank();
    this.#arena.probeEntry(this.#leafWords(next)[this.leafStart(next)]!);
    let rank = this.rank();
    if (rank >= upper) return NO_LEAF;
    this.#lastLeaf = NO_LEAF;
    let node = this.#root;
    for (let level = this.#height; level > 0; level--) {
      const [words, at] = [this.#innerWords(node), this.#innerAt(node)];
      let child = 0;
      while (rank >= words[at + COUNTS + child]!) rank -= words[at + COUNTS + child++]!;
      this.#pathNode[level] = node;
      this.#pathIndex[level] = child;
      node = words[at + CHILDREN + child]!;
    }
    return node;
  }

  #firstLeafBelow(from: number, height: number): number {
    let node = from;
    for (let level = height; level > 0; level--) {
      this.#pathNode[level] = node;
      this.#pathIndex[level] = 0;
      node = this.#innerWords(node)[this.#innerAt(node) + CHILDREN]!;
    }
    return node;
  }

  #setPosition(leaf: number, index: number): void {
    this.leaf = leaf;
    this.index = index;
    if (index < this.leafCount(leaf)) return;
    this.index = 0;
    this.leaf = this.#height === 0 ? NO_LEAF : this.nextOnPath();
  }

  #leafWords(leaf: number): Int32Array {
    return this.#leaves.chunks[leaf >>> this.#leaves.bits]!;
  }

  #leafAt(leaf: number): number {
    return (leaf & this.#leaves.mask) * LEAF_WORDS;
  }

  #innerWords(node: number): Int32Array {
    return this.#inners.chunks[node >>> this.#inners.bits]!;
  }

  #innerAt(node: number): number {
    return (node & this.#inners.mask) * INNER_WORDS;
  }

  #newLeaf(): number {
    const leaf = this.#leaves.allocate();
    const words = this.#leafWords(leaf);
    const at = this.#leafAt(leaf);
    words[at] = 0;
    words[at + 1] = NO_LEAF;
    words[at + COMMON] = 0;
    return leaf;
  }

  /** Descends to the leaf where the probe belongs, and stores the path. */
  #descend(): number {
    this.#lastLeaf = NO_LEAF;
    let node = this.#root;
    for (let level = this.#height; level > 0; level--) {
      const words = this.#innerWords(node);
      const at = this.#innerAt(node);
      const child = this.#childOf(words, at);
      this.#pathNode[level] = node;
      this.#pathIndex[level] = child;
      node = words[at + CHILDREN + child]!;
    }
    return node;
  }

  /** Whether the probe belongs between the first key of this leaf and the first key of the next one. */
  #containsProbe(leaf: number): boolean {
    if (this.leafCount(leaf) === 0) return false;
    if (this.#arena.compareProbe(this.#leafWords(leaf)[this.leafStart(leaf)]!) < 0) return false;
    const next = this.nextLeaf(leaf);
    if (next === NO_LEAF) return true;
    if (this.leafCount(next) === 0) return false;
    return this.#arena.compareProbe(this.#leafWords(next)[this.leafStart(next)]!) < 0;
  }

  /** Index of the last child whose separator is not above the probe. */
  #childOf(words: Int32Array, at: number): number {
    let low = 1;
    let high = words[at]!;
    while (low < high) {
      const middle = (low + high) >>> 1;
      if (this.#arena.compareProbe(words[at + SEPARATORS + middle]!) >= 0) low = middle + 1;
      else high = middle;
    }
    return low - 1;
  }

  /** Index of the leaf's first key that is not below the probe. */
  #lowerBound(leaf: number): number {
    const words = this.#leafWords(leaf);
    const first = this.#leafAt(leaf) + LEAF_HEAD;
    const count = words[first - LEAF_HEAD]!;
    const common = words[first - LEAF_HEAD + COMMON]!;
    if (count === 0) return 0;
    // Compare with the leaf's first key, which is already in the CPU cache because it is also the parent's separator.
    if (!this.#arena.sharesWords(words[first]!, common))
      return this.#lowerBoundByKeys(words, first, 0, count);
    const head = this.#arena.probeOrderedWord(common);
    let low = first + HEADS;
    let high = low + count;
    while (low < high) {
      const middle = (low + high) >>> 1;
      if (words[middle]! < head) low = middle + 1;
      else high = middle;
    }
    const from = low - first - HEADS;
    let to = from;
    while (to < count && words[first + HEADS + to] === head) to++;
    return this.#lowerBoundByKeys(words, first, from, to);
  }

  #lowerBoundByKeys(words: Int32Array, first: number, from: number, to: number): number {
    let low = from;
    let high = to;
    while (low < high) {
      const middle = (low + high) >>> 1;
      if (this.#arena.compareProbe(words[first + middle]!) > 0) low = middle + 1;
      else high = middle;
    }
    return low;
  }

  /** Inserts the probe's key at `index` of a leaf that has space. */
  #insertKey(leaf: number, index: number, id: KeyId): void {
    const words = this.#leafWords(leaf);
    const at = this.#leafAt(leaf);
    const first = at + LEAF_HEAD;
    const count = words[at]!;
    const shares = count > 0 && this.#arena.sharesWords(words[first]!, words[at + COMMON]!);
    // A loop, because calling copyWithin costs more than moving half a leaf.
    for (let i = first + count; i > first + index; i--) {
      words[i] = words[i - 1]!;
      words[i + HEADS] = words[i + HEADS - 1]!;
    }
    words[first + index] = id;
    words[at] = count + 1;
    if (shares) words[first + index + HEADS] = this.#arena.probeOrderedWord(words[at + COMMON]!);
    else this.#setHeads(leaf);
  }

  /** All keys of a leaf share the words that its first and last key share. */
  #commonWords(words: Int32Array, at: number): number {
    return this.#arena.commonWords(words[at + LEAF_HEAD]!, words[at + LEAF_HEAD + words[at]! - 1]!);
  }

  #setHeads(leaf: number): void {
    const words = this.#leafWords(leaf);
    const at = this.#leafAt(leaf);
    const count = words[at]!;
    if (count === 0) return;
    const common = this.#commonWords(words, at);
    words[at + COMMON] = common;
    for (let i = at + LEAF_HEAD; i < at + LEAF_HEAD + count; i++) {
      words[i + HEADS] = this.#arena.orderedWord(words[i]!, common);
    }
  }

  #addAlive(by: number): void {
    this.#alive += by;
    for (let level = this.#height; level > 0; level--) {
      const node = this.#pathNode[level]!;
      this.#innerWords(node)[this.#innerAt(node) + COUNTS + this.#pathIndex[level]!]! += by;
    }
  }

  #aliveInLeaf(leaf: number): number {
    const words = this.#leafWords(leaf);
    const at = this.#leafAt(leaf);
    let alive = 0;
    for (let i = at + LEAF_HEAD; i < at + LEAF_HEAD + words[at]!; i++)
      if (this.#arena.isAlive(words[i]!)) alive++;
    return alive;
  }

  #splitLeaf(leaf: number, index: number, id: KeyId): void {
    const right = this.#newLeaf();
    const leftWords = this.#leafWords(leaf);
    const rightWords = this.#leafWords(right);
    const left = this.#leafAt(leaf);
    const to = this.#leafAt(right);
    // When keys arrive in order, the left leaf stays full.
    const keep = index === LEAF_KEYS && leftWords[left + 1] === NO_LEAF ? LEAF_KEYS : LEAF_KEYS >>> 1;
    rightWords[to + 1] = leftWords[left + 1]!;
    leftWords[left + 1] = right;
    const moved = LEAF_KEYS - keep;
    for (let i = 0; i < moved; i++) {
      rightWords[to + LEAF_HEAD + i] = leftWords[left + LEAF_HEAD + keep + i]!;
      rightWords[to + LEAF_HEAD + HEADS + i] = leftWords[left + LEAF_HEAD + HEADS + keep + i]!;
    }
    leftWords[left] = keep;
    rightWords[to] = moved;
    rightWords[to + COMMON] = leftWords[left + COMMON]!;
    if (index > keep || keep === LEAF_KEYS) this.#insertKey(right, index - keep, id);
    else this.#insertKey(leaf, index, id);
    // After a split, the keys of a leaf may share a longer prefix. Only then are their heads (the words after the
    // prefix) recomputed.
    if (this.#commonWords(leftWords, left) > leftWords[left + COMMON]!) this.#setHeads(leaf);
    if (this.#commonWords(rightWords, to) > rightWords[to + COMMON]!) this.#setHeads(right);
    this.#addChild(1, right, rightWords[to + LEAF_HEAD]!, leaf, this.#aliveInLeaf(right));
  }

  /**
   * Inserts `child` into the node at `level` of the stored path, after the child that the path follows. `alive` is the
   * number of alive keys that moved to the new child.
   */
  #addChild(level: number, child: number, separator: KeyId, left: number, alive: number): void {
    if (level > this.#height) {
      this.#growRoot(left, child, separator, alive);
      return;
    }
    const node = this.#pathNode[level]!;
    const words = this.#innerWords(node);
    const at = this.#innerAt(node);
    const index = this.#pathIndex[level]!;
    words[at + COUNTS + index]! -= alive;
    if (words[at]! < FANOUT) {
      this.#insertChild(words, at, index + 1, child, separator, alive);
      return;
    }
    const right = this.#inners.allocate();
    const rightWords = this.#innerWords(right);
    const to = this.#innerAt(right);
    const keep = FANOUT >>> 1;
    const promoted = words[at + SEPARATORS + keep]!;
    this.#copyChildren(words, at, keep, rightWords, to, 0, FANOUT - keep);
    rightWords[to] = FANOUT - keep;
    words[at] = keep;
    if (index + 1 <= keep) this.#insertChild(words, at, index + 1, child, separator, alive);
    else this.#insertChild(rightWords, to, index + 1 - keep, child, separator, alive);
    this.#addChild(level + 1, right, promoted, node, this.#aliveInInner(right));
  }

  #growRoot(left: number, right: number, separator: KeyId, alive: number): void {
    const root = this.#inners.allocate();
    const words = this.#innerWords(root);
    const at = this.#innerAt(root);
    words[at] = 2;
    words[at + CHILDREN] = left;
    words[at + CHILDREN + 1] = right;
    words[at + SEPARATORS + 1] = separator;
    words[at + COUNTS] = this.#alive - alive;
    words[at + COUNTS + 1] = alive;
    this.#root = root;
    this.#height++;
    assert(this.#height < HEIGHT_MAX, "the tree is not higher than its path arrays");
  }

  #insertChild(
    words: Int32Array,
    at: number,
    index: number,
    child: number,
    separator: KeyId,
    alive: number,
  ): void {
    this.#copyChildren(words, at, index, words, at, index + 1, words[at]! - index);
    words[at + CHILDREN + index] = child;
    words[at + SEPARATORS + index] = separator;
    words[at + COUNTS + index] = alive;
    words[at]!++;
  }

  #removeChild(words: Int32Array, at: number, index: number): void {
    this.#copyChildren(words, at, index + 1, words, at, index, words[at]! - index - 1);
    words[at]!--;
  }

  #copyChildren(
    from: Int32Array,
    fromAt: number,
    fromIndex: number,
    to: Int32Array,
    toAt: number,
    toIndex: number,
    count: number,
  ): void {
    for (let column = CHILDREN; column < INNER_WORDS; column += FANOUT) {
      const source = fromAt + column + fromIndex;
      const target = toAt + column + toIndex;
      if (from === to) from.copyWithin(target, source, source + count);
      else for (let i = 0; i < count; i++) to[target + i] = from[source + i]!;
    }
  }

  #aliveInInner(node: number): number {
    const words = this.#innerWords(node);
    const at = this.#innerAt(node);
    let alive = 0;
    for (let i = at + COUNTS; i < at + COUNTS + words[at]!; i++) alive += words[i]!;
    return alive;
  }

  /**
   * Updates a separator after the smallest key of a subtree has changed. The subtree is the node at `level` − 1 of the
   * stored path.
   */
  #setMinimum(level: number, minimum: KeyId): void {
    for (let above = level; above <= this.#height; above++) {
      const index = this.#pathIndex[above]!;
      if (index === 0) continue;
      const node = this.#pathNode[above]!;
      this.#innerWords(node)[this.#innerAt(node) + SEPARATORS + index] = minimum;
      return;
    }
  }

  /** Merges a leaf with too few keys into a neighbour, or moves keys from the neighbour. */
  #rebalanceLeaf(): void {
    const parent = this.#pathNode[1]!;
    const words = this.#innerWords(parent);
    const at = this.#innerAt(parent);
    const index = this.#pathIndex[1]!;
    const first = index + 1 < words[at]! ? index : index - 1;
    const left = words[at + CHILDREN + first]!;
    const right = words[at + CHILDREN + first + 1]!;
    const leftWords = this.#leafWords(left);
    const rightWords = this.#leafWords(right);
    const leftAt = this.#leafAt(left) + LEAF_HEAD;
    const rightAt = this.#leafAt(right) + LEAF_HEAD;
    const leftCount = leftWords[leftAt - LEAF_HEAD]!;
    const rightCount = rightWords[rightAt - LEAF_HEAD]!;
    const total = leftCount + rightCount;
    if (total <= (LEAF_KEYS * 3) >>> 2) {
      for (let i = 0; i < rightCount; i++) leftWords[leftAt + leftCount + i] = rightWords[rightAt + i]!;
      leftWords[leftAt - LEAF_HEAD] = total;
      leftWords[leftAt - LEAF_HEAD + 1] = rightWords[rightAt - LEAF_HEAD + 1]!;
      words[at + COUNTS + first]! += words[at + COUNTS + first + 1]!;
      if (leftCount === 0) this.#updateSeparator(words, at, first, leftWords[leftAt]!);
      this.#removeChild(words, at, first + 1);
      this.#leaves.release(right);
      this.#setHeads(left);
      this.#rebalanceInner(1);
      return;
    }
    const half = total >>> 1;
    if (leftCount < half) {
      const moved = half - leftCount;
      for (let i = 0; i < moved; i++) leftWords[leftAt + leftCount + i] = rightWords[rightAt + i]!;
      rightWords.copyWithin(rightAt, rightAt + moved, rightAt + rightCount);
    } else {
      const moved = leftCount - half;
      rightWords.copyWithin(rightAt + moved, rightAt, rightAt + rightCount);
      for (let i = 0; i < moved; i++) rightWords[rightAt + i] = leftWords[leftAt + half + i]!;
    }
    leftWords[leftAt - LEAF_HEAD] = half;
    rightWords[rightAt - LEAF_HEAD] = total - half;
    this.#setHeads(left);
    this.#setHeads(right);
    words[at + SEPARATORS + first + 1] = rightWords[rightAt]!;
    if (leftCount === 0) this.#updateSeparator(words, at, first, leftWords[leftAt]!);
    const alive = words[at + COUNTS + first]! + words[at + COUNTS + first + 1]!;
    words[at + COUNTS + first] = this.#aliveInLeaf(left);
    words[at + COUNTS + first + 1] = alive - words[at + COUNTS + first]!;
  }

  /** Updates the separator of the leaf at child `first`, which was empty and has keys again. */
  #updateSeparator(words: Int32Array, at: number, first: number, minimum: KeyId): void {
    if (first > 0) words[at + SEPARATORS + first] = minimum;
    else this.#setMinimum(2, minimum);
  }

  /** Merges or rebalances the inner node at `level`, which has lost a child. */
  #rebalanceInner(level: number): void {
    const node = this.#pathNode[level]!;
    const words = this.#innerWords(node);
    const at = this.#innerAt(node);
    if (level === this.#height) {
      if (words[at]! > 1) return;
      this.#root = words[at + CHILDREN]!;
      this.#inners.release(node);
      this.#height--;
      return;
    }
    if (words[at]! >= FANOUT >>> 2) return;
    const parent = this.#pathNode[level + 1]!;
    const parentWords = this.#innerWords(parent);
    const parentAt = this.#innerAt(parent);
    const index = this.#pathIndex[level + 1]!;
    const first = index + 1 < parentWords[parentAt]! ? index : index - 1;
    this.#mergeOrRebalance(parentWords, parentAt, first);
    if (parentWords[parentAt + CHILDREN + first + 1] === NO_LEAF) {
      this.#removeChild(parentWords, parentAt, first + 1);
      this.#rebalanceInner(level + 1);
    }
  }

  /**
   * Either merges the nodes `first` and `first` + 1 of a parent and marks the second as NO_LEAF, or distributes their
   * children evenly between the two.
   */
  #mergeOrRebalance(parentWords: Int32Array, parentAt: number, first: number): void {
    const left = parentWords[parentAt + CHILDREN + first]!;
    const right = parentWords[parentAt + CHILDREN + first + 1]!;
    const leftWords = this.#innerWords(left);
    const rightWords = this.#innerWords(right);
    const leftAt = this.#innerAt(left);
    const rightAt = this.#innerAt(right);
    const leftCount = leftWords[leftAt]!;
    const rightCount = rightWords[rightAt]!;
    const total = leftCount + rightCount;
    const alive = parentWords[parentAt + COUNTS + first]! + parentWords[parentAt + COUNTS + first + 1]!;
    // Take the separator between the two nodes from the parent, because separator 0 of the right node is not kept up to
    // date.
    rightWords[rightAt + SEPARATORS] = parentWords[parentAt + SEPARATORS + first + 1]!;
    if (total <= (FANOUT * 3) >>> 2) {
      this.#copyChildren(rightWords, rightAt, 0, leftWords, leftAt, leftCount, rightCount);
      leftWords[leftAt] = total;
      parentWords[parentAt + COUNTS + first] = alive;
      parentWords[parentAt + CHILDREN + first + 1] = NO_LEAF;
      this.#inners.release(right);
      return;
    }
    const half = total >>> 1;
    if (leftCount < half) {
      const moved = half - leftCount;
      this.#copyChildren(rightWords, rightAt, 0, leftWords, leftAt, leftCount, moved);
      this.#copyChildren(rightWords, rightAt, moved, rightWords, rightAt, 0, rightCount - moved);
    } else {
      const moved = leftCount - half;
      this.#copyChildren(rightWords, rightAt, 0, rightWords, rightAt, moved, rightCount);
      this.#copyChildren(leftWords, leftAt, half, rightWords, rightAt, 0, moved);
    }
    leftWords[leftAt] = half;
    rightWords[rightAt] = total - half;
    parentWords[parentAt + SEPARATORS + first + 1] = rightWords[rightAt + SEPARATORS]!;
    parentWords[parentAt + COUNTS + first] = this.#aliveInInner(left);
    parentWords[parentAt + COUNTS + first + 1] = alive - parentWords[parentAt + COUNTS + first]!;
  }
}
