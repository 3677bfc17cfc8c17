// The hashes that members compare to detect corruption, equal to etcd's: CRC-32C over the name of etcd's bucket, and
// then over every revision as etcd's backend stores it (server/storage/mvcc/hash.go of 3.7.4). A value is read only if
// its checksum is unknown, so a hash does not verify the disk.
import { writeUint64 } from "../../base/bytes.ts";
import { crc32c, crc32cRange } from "../../base/crc32c.ts";
import { combineCrc32c } from "../../base/crc32c-combine.ts";
import type { Slot, SlotView, ValueReader } from "./contract.ts";
import { KEY_VALUE_OVERHEAD_MAX, KeyValueForm, writeKeyValueHead, writeKeyValueTail } from "./key-value.ts";
import { NO_CHECKSUM, type ValueChecksums } from "./value-checksums.ts";

/** etcd's KeyValueHash. compactRevision is −1 before the first compaction, as in etcd. */
export type KeyValueHash = {
  readonly hash: number;
  readonly compactRevision: number;
  readonly revision: number;
};

/** Number of compaction hashes kept: etcd's hashStorageMaxSize. */
export const COMPACTION_HASHES_MAX = 10;

const BUCKET_NAME = Uint8Array.of(0x6b, 0x65, 0x79); // "key"
const BUCKET_KEY_BYTES = 17;
const TOMBSTONE_MARK = 0x74; // "t"
const SEPARATOR = 0x5f; // "_"

/**
 * Returns the extra cost, in rows, of hashing `length` bytes of key and value. Without this cost, one slice could hash
 * gigabytes.
 */
export function hashCost(length: number): number {
  return length >>> 12;
}

/** Returns the cost of reading a value and computing its checksum, in rows whose checksum is cached. */
function readCost(length: number): number {
  return 2 + (length >>> 9);
}

/**
 * Hashes rows in revision order up to `revision`. etcd skips rows at or below `compactRevision` that are not in its set
 * of revisions to keep, unless that set is empty. Whether the set is empty is unknown until the first kept row appears.
 * Until then two checksums are computed: #strict omits the skipped rows, and #loose includes them.
 */
export class KeyValueHasher {
  readonly #checksums: ValueChecksums;
  readonly #view: SlotView;
  readonly #compactRevision: number;
  readonly #revision: number;
  #scratch = new Uint8Array(512);
  #strict = crc32c(BUCKET_NAME);
  #loose = this.#strict;
  #keeps = false;

  constructor(checksums: ValueChecksums, view: SlotView, compactRevision: number, revision: number) {
    this.#checksums = checksums;
    this.#view = view;
    this.#compactRevision = compactRevision;
    this.#revision = revision;
  }

  /**
   * Adds a row, and returns the extra cost in rows. `kept` is true if a compaction at `revision` would keep it. If
   * reading the value throws, nothing has changed, and the call can be repeated.
   */
  write(slot: Slot, kept: boolean, values: ValueReader): number {
    const main = this.#view.mainOf(slot);
    const tombstone = this.#view.isTombstone(slot);
    // etcd before 3.5.16 removed a tombstone at exactly the compacted revision, but newer versions keep it. Skipping
    // that tombstone gives the same hash in all versions.
    if (tombstone && main === this.#compactRevision) return 0;
    const strict = kept || main > this.#compactRevision;
    if (!strict && this.#keeps) return 0;
    const cost = this.#cacheChecksum(slot, values) + hashCost(this.#view.keyLengthOf(slot));
    if (kept) this.#keeps = true;
    if (strict) this.#strict = this.#add(slot, main, tombstone, this.#strict);
    if (!this.#keeps) this.#loose = this.#add(slot, main, tombstone, this.#loose);
    return cost;
  }

  result(): KeyValueHash {
    const hash = this.#keeps ? this.#strict : this.#loose;
    return { hash, compactRevision: this.#compactRevision, revision: this.#revision };
  }

  /** Reads the row's value unless its checksum is cached. Returns the cost in rows. */
  #cacheChecksum(slot: Slot, values: ValueReader): number {
    const view = this.#view;
    const length = view.valueLengthOf(slot);
    if (length === 0 || this.#checksums.get(slot) !== NO_CHECKSUM) return 0;
    this.#checksums.set(slot, crc32c(values.readValue(view.fileOf(slot), view.offsetOf(slot), length)));
    return readCost(length);
  }

  #add(slot: Slot, main: number, tombstone: boolean, seed: number): number {
    const view = this.#view;
    const need = BUCKET_KEY_BYTES + 1 + view.keyLengthOf(slot) + KEY_VALUE_OVERHEAD_MAX;
    if (need > this.#scratch.length) this.#scratch = new Uint8Array(need * 2);
    const bytes = this.#scratch;
    writeUint64(main, bytes, 0);
    bytes[8] = SEPARATOR;
    writeUint64(view.subOf(slot), bytes, 9);
    let at = BUCKET_KEY_BYTES;
    if (tombstone) bytes[at++] = TOMBSTONE_MARK;
    at = writeKeyValueHead(view, slot, KeyValueForm.Stored, bytes, at);
    const length = view.valueLengthOf(slot);
    let sum = seed;
    if (length > 0) {
      sum = crc32cRange(bytes, 0, at, sum);
      sum = combineCrc32c(sum, this.#checksums.get(slot), length);
      at = 0;
    }
    at = writeKeyValueTail(view, slot, bytes, at);
    return at > 0 ? crc32cRange(bytes, 0, at, sum) : sum;
  }
}

/** Hashes of the newest compactions, ascending by revision. */
export class CompactionHashes {
  #hashes: KeyValueHash[] = [];

  add(hash: KeyValueHash): void {
    this.#hashes.push(hash);
    this.#hashes.sort((a, b) => a.revision - b.revision);
    if (this.#hashes.length > COMPACTION_HASHES_MAX)
      this.#hashes = this.#hashes.slice(-COMPACTION_HASHES_MAX);
  }

  find(revision: number): KeyValueHash | undefined {
    return this.#hashes.find((hash) => hash.revision === revision);
  }

  list(): readonly KeyValueHash[] {
    return [...this.#hashes];
  }
}
