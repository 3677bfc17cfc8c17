// Maps key bytes to a KeyId; used for every lookup of a single key. Each bucket is one cache line. Buckets form
// segments that split one at a time (extendible hashing). A lookup costs one cache miss before the key
// itself, and growth never blocks for long: a split rehashes about 2,500 keys. The key to look up is the
// arena's probe.
//
// Bucket: [12 key ids][12 tags of one byte][count; above it, how many keys skipped this full bucket]
import { assert } from "../../base/assert.ts";
import type { KeyArena } from "./key-arena.ts";
import { type KeyId, NO_KEY } from "./key-entry.ts";

const BUCKET_BITS = 4;
const BUCKET_KEYS = 12;
const TAGS = 12;
const STATE = 15;
const COUNT_MASK = 0xff;
const ONE_SKIPPED = 0x100;
const SEGMENT_BUCKETS = 256;
const FILL_MAX = 0.8;
/** The two halves of a split are merged again when they have at most this many keys together. */
const MERGED_KEYS_MAX = 1536;
/** At this depth a segment doubles instead of splitting, so that keys crafted to collide cost time but not memory. */
const DEPTH_MAX = 20;
const TAG_SHIFT = 8;
/** HashLoad divides pending keys among at most 2^LOAD_BITS_MAX buffers of LOAD_WORDS words each. */
const LOAD_BITS_MAX = 12;
const LOAD_WORDS = 2048;
const EACH_BYTE = 0x0101_0101;
const HIGH_BITS = 0x8080_8080 | 0;

/**
 * A placeholder shared by all empty segments, because allocating buckets up front for a million keys would block the
 * event loop. Must never be written.
 */
const NO_BUCKETS = new Int32Array(SEGMENT_BUCKETS << BUCKET_BITS);

class Segment {
  words: Int32Array;
  /** Number of buckets − 1. */
  readonly mask: number;
  readonly depth: number;
  readonly countMax: number;
  count = 0;

  constructor(depth: number, buckets: number) {
    this.words = buckets === SEGMENT_BUCKETS ? NO_BUCKETS : new Int32Array(buckets << BUCKET_BITS);
    this.mask = buckets - 1;
    this.depth = depth;
    this.countMax = Math.floor(buckets * BUCKET_KEYS * FILL_MAX);
  }

  add(hash: number, id: KeyId): void {
    if (this.words === NO_BUCKETS) this.words = new Int32Array(NO_BUCKETS.length);
    const { words, mask } = this;
    let bucket = hash & mask;
    let at = bucket << BUCKET_BITS;
    while ((words[at + STATE]! & COUNT_MASK) === BUCKET_KEYS) {
      words[at + STATE]! += ONE_SKIPPED;
      bucket = (bucket + 1) & mask;
      at = bucket << BUCKET_BITS;
    }
    const place = words[at + STATE]! & COUNT_MASK;
    words[at + STATE]!++;
    words[at + place] = id;
    setTag(words, at, place, hash >>> TAG_SHIFT);
    this.count++;
  }
}

function setTag(words: Int32Array, bucket: number, place: number, tag: number): void {
  const at = bucket + TAGS + (place >>> 2);
  const shift = (place & 3) << 3;
  words[at] = (words[at]! & ~(0xff << shift)) | ((tag & 0xff) << shift);
}

export class KeyHash {
  readonly #arena: KeyArena;
  readonly #depthMax: number;
  #directory: Segment[];
  #depth = 0;
  #buckets = 0;

  /** Preallocates space for `expected` keys, to avoid many splits. */
  constructor(arena: KeyArena, expected = 0, depthMax = DEPTH_MAX) {
    this.#arena = arena;
    this.#depthMax = depthMax;
    const full = SEGMENT_BUCKETS * BUCKET_KEYS * FILL_MAX;
    while ((1 << this.#depth) * full < expected && this.#depth < depthMax) this.#depth++;
    this.#directory = [];
    for (let i = 0; i < 1 << this.#depth; i++)
      this.#directory.push(this.#segment(this.#depth, SEGMENT_BUCKETS));
  }

  get memoryBytes(): number {
    return (this.#buckets << BUCKET_BITS) * 4 + this.#directory.length * 8;
  }

  /** Finds the key that equals the arena's probe, whose hash is `hash`, or returns NO_KEY. */
  find(hash: number): KeyId {
    const { words, mask } = this.#segmentOf(hash);
    const pattern = Math.imul((hash >>> TAG_SHIFT) & 0xff, EACH_BYTE);
    // After many additions and removals, every bucket may have been skipped by a key that still exists.
    const last = (hash - 1) & mask;
    for (let bucket = hash & mask; ; bucket = (bucket + 1) & mask) {
      const at = bucket << BUCKET_BITS;
      for (let word = 0; word < BUCKET_KEYS >>> 2; word++) {
        const difference = words[at + TAGS + word]! ^ pattern;
        // Sets the high bit of each zero byte; a zero byte is a matching tag. Rare false positives in the next byte are
        // eliminated by comparing the key.
        let matches = (difference - EACH_BYTE) & ~difference & HIGH_BITS;
        while (matches !== 0) {
          const id = words[at + (word << 2) + ((31 - Math.clz32(matches & -matches)) >>> 3)]!;
          if (id !== NO_KEY && this.#arena.equalsProbe(id)) return id;
          matches &= matches - 1;
        }
      }
      if (words[at + STATE]! < ONE_SKIPPED || bucket === last) return NO_KEY;
    }
  }

  /** Adds a new key. */
  add(hash: number, id: KeyId): void {
    let segment = this.#segmentOf(hash);
    while (segment.count >= segment.countMax) {
      this.#split(segment, hash);
      segment = this.#segmentOf(hash);
    }
    segment.add(hash, id);
  }

  /** Starts adding many new keys. */
  load(): HashLoad {
    // Use at least one bit, because zero bits would need a shift by 32, which JavaScript treats as a shift by 0.
    return new HashLoad(this, Math.min(Math.max(this.#depth, 1), LOAD_BITS_MAX));
  }

  remove(hash: number, id: KeyId): void {
    const segment = this.#segmentOf(hash);
    const { words, mask } = segment;
    for (let bucket = hash & mask; ; bucket = (bucket + 1) & mask) {
      const at = bucket << BUCKET_BITS;
      const last = (words[at + STATE]! & COUNT_MASK) - 1;
      for (let place = 0; place <= last; place++) {
        if (words[at + place] !== id) continue;
        words[at + place] = words[at + last]!;
        setTag(words, at, place, words[at + TAGS + (last >>> 2)]! >>> ((last & 3) << 3));
        words[at + last] = NO_KEY;
        words[at + STATE]!--;
        segment.count--;
        this.#mergeIfSparse(segment, hash);
        return;
      }
      assert(words[at + STATE]! >= ONE_SKIPPED, "a removed key is in the hash");
      words[at + STATE]! -= ONE_SKIPPED;
    }
  }

  #segmentOf(hash: number): Segment {
    const depth = this.#depth;
    return this.#directory[depth === 0 ? 0 : hash >>> (32 - depth)]!;
  }

  #segment(depth: number, buckets: number): Segment {
    this.#buckets += buckets;
    return new Segment(depth, buckets);
  }

  #split(segment: Segment, hash: number): void {
    const buckets = segment.mask + 1;
    this.#buckets -= buckets;
    if (segment.depth >= this.#depthMax) {
      const grown = this.#segment(segment.depth, buckets * 2);
      this.#move(segment, grown, grown, 0);
      this.#replace(segment, hash, grown, grown);
      return;
    }
    if (segment.depth === this.#depth) {
      const doubled: Segment[] = [];
      for (const one of this.#directory) doubled.push(one, one);
      this.#directory = doubled;
      this.#depth++;
    }
    const low = this.#segment(segment.depth + 1, buckets);
    const high = this.#segment(segment.depth + 1, buckets);
    this.#move(segment, low, high, 1 << (31 - segment.depth));
    this.#replace(segment, hash, low, high);
  }

  #mergeIfSparse(segment: Segment, hash: number): void {
    const { count, depth } = segment;
    if (count > MERGED_KEYS_MAX || depth === 0) return;
    const other = this.#segmentOf(hash ^ (1 << (32 - depth)));
    if (other.depth !== depth || count + other.count > MERGED_KEYS_MAX) return;
    const merged = this.#segment(depth - 1, SEGMENT_BUCKETS);
    for (const half of [segment, other]) {
      this.#buckets -= half.mask + 1;
      this.#move(half, merged, merged, 0);
    }
    this.#replace(merged, hash, merged, merged);
    this.#mergeIfSparse(merged, hash);
  }

  #move(from: Segment, low: Segment, high: Segment, bit: number): void {
    const { words } = from;
    for (let at = 0; at < words.length; at += 1 << BUCKET_BITS) {
      const count = words[at + STATE]! & COUNT_MASK;
      for (let place = 0; place < count; place++) {
        const id = words[at + place]!;
        const hash = this.#arena.hashOf(id);
        ((hash & bit) === 0 ? low : high).add(hash, id);
      }
    }
  }

  #replace(old: Segment, hash: number, low: Segment, high: Segment): void {
    const span = 1 << (this.#depth - old.depth);
    const first = this.#depth === 0 ? 0 : (hash >>> (32 - this.#depth)) & ~(span - 1);
    for (let i = 0; i < span; i++) this.#directory[first + i] = i < span >>> 1 || span === 1 ? low : high;
  }
}

/**
 * Adds keys in bulk, grouping them by segment first so that each segment stays in the CPU cache. Adding a million keys
 * one by one would spend most of the time waiting for memory.
 */
export class HashLoad {
  readonly #hash: KeyHash;
  readonly #shift: number;
  /** The hash and id of each pending key. The array has one region per range of the hash directory. */
  readonly #waiting: Int32Array;
  readonly #counts: Int32Array;

  constructor(hash: KeyHash, bits: number) {
    this.#hash = hash;
    this.#shift = 32 - bits;
    this.#waiting = new Int32Array((1 << bits) * LOAD_WORDS);
    this.#counts = new Int32Array(1 << bits);
  }

  add(hashes: Int32Array, ids: Int32Array, count: number): void {
    const waiting = this.#waiting;
    const counts = this.#counts;
    const shift = this.#shift;
    for (let i = 0; i < count; i++) {
      const hash = hashes[i]!;
      const part = hash >>> shift;
      const used = counts[part]!;
      const at = part * LOAD_WORDS + used;
      waiting[at] = hash;
      waiting[at + 1] = ids[i]!;
      counts[part] = used + 2;
      if (used + 2 === LOAD_WORDS) this.#flush(part);
    }
  }

  /** Adds the remaining pending keys. Call it after the last key. */
  finish(): void {
    for (let part = 0; part < this.#counts.length; part++) this.#flush(part);
  }

  #flush(part: number): void {
    const from = part * LOAD_WORDS;
    const end = from + this.#counts[part]!;
    for (let at = from; at < end; at += 2) this.#hash.add(this.#waiting[at]!, this.#waiting[at + 1]!);
    this.#counts[part] = 0;
  }
}
