// Records what a watch has seen of the cluster's history, to detect a restored or replaced cluster (decision 110). Each
// check uses a linearizable read, so that a lagging member is never mistaken for lost history.
import { latin1FromBytes, latin1ToBytes } from "../base/bytes.ts";
import { crc32c } from "../base/crc32c.ts";
import { errors } from "../base/errors.ts";
import type { ResponseHeader } from "../wire/generated/etcdserverpb.ts";
import { type Entry, entriesOf, entryOf, type WatchEvent } from "./entry.ts";
import { CompactedError, RpcError } from "./errors.ts";
import type { Kv } from "./services/kv.ts";
import type { CallOptions } from "./transport/rpc.ts";

/**
 * Only the newest changes are sampled, because a restore loses them first. Resuming a watch costs one read per sample.
 */
const SAMPLES_MAX = 8;

/** The last change of a key. The key is encoded in latin1. */
type Sample = { readonly key: string; readonly revision: number; readonly state: string };
type KeyRange = { readonly key: Uint8Array; readonly rangeEnd: Uint8Array };

/** Identifies the state of one key. The revision alone is not enough, because a restored cluster reuses revisions. */
export function fingerprint(entry: Entry | undefined): string {
  if (entry === undefined) return "";
  return `${entry.modRevision} ${entry.createRevision} ${entry.version} ${entry.lease} ${crc32c(entry.value)}`;
}

/** Like `fingerprint`, as a small integer, so that a million of them cost little memory. */
function checksum({ modRevision, createRevision, version, lease, value }: Entry): number {
  let sum = crc32c(value);
  for (const field of [modRevision, createRevision, version, Number(BigInt.asUintN(32, lease))])
    sum = Math.imul(sum, 0x01000193) ^ field;
  return sum & 0x3fff_ffff;
}

export class History {
  /** All changes up to this revision have arrived. */
  revision = 0;
  readonly #kv: Kv;
  readonly #range: KeyRange;
  readonly #isFiltered: boolean;
  #clusterId = 0n;
  /** The highest revision that a member has reported. */
  #highest = 0;
  /** Oldest first. */
  #samples: Sample[] = [];
  /** The checksum of each key's state at `revision`, by its name in latin1. Known only after a listing. */
  #states: Map<string, number> | undefined;
  /** What has proved that the cluster has another history, once anything has. */
  sign: string | undefined;

  /** `isFiltered` is true if the watch does not receive every event in its range. */
  constructor(kv: Kv, range: KeyRange, isFiltered = false) {
    this.#kv = kv;
    this.#range = range;
    this.#isFiltered = isFiltered;
  }

  get isListed(): boolean {
    return this.#states !== undefined;
  }

  addHeader({ clusterId, revision }: ResponseHeader): void {
    this.#clusterId ||= clusterId;
    this.#highest = Math.max(this.#highest, revision);
  }

  addPage(puts: readonly WatchEvent[], revision: number): void {
    this.revision = revision;
    this.#highest = revision;
    this.#states ??= new Map();
    this.#record(puts);
    this.#sample([...puts].sort(byRevision));
  }

  addEvents(events: readonly WatchEvent[]): void {
    this.revision = events.at(-1)!.revision;
    this.#record(events);
    // Discard the older samples, because the events that are not sampled may have changed the same keys.
    if (events.length > SAMPLES_MAX) this.#samples = [];
    this.#sample(events);
  }

  #record(events: readonly WatchEvent[]): void {
    if (this.#states === undefined) return;
    for (const { keyBytes, entry } of events) {
      if (entry === undefined) this.#states.delete(latin1FromBytes(keyBytes));
      else this.#states.set(latin1FromBytes(keyBytes), checksum(entry));
    }
  }

  #sample(events: readonly WatchEvent[]): void {
    for (const { keyBytes, revision, entry } of events.slice(-SAMPLES_MAX)) {
      const key = latin1FromBytes(keyBytes);
      this.#samples = this.#samples.filter((sample) => sample.key !== key);
      this.#samples.push({ key, revision, state: fingerprint(entry) });
    }
    this.#samples = this.#samples.sort(byRevision).slice(-SAMPLES_MAX);
  }

  /**
   * Throws a CompactedError if the cluster has a different history. Returns false if a compaction prevents the
   * comparison. Passing a recent response header as `reported` saves one read.
   */
  async verify(options: CallOptions, reported?: ResponseHeader): Promise<boolean> {
    const highest = this.#highest;
    const { clusterId, revision } =
      reported !== undefined && reported.revision >= highest ? reported : await this.readHeader(options);
    if (revision < highest)
      throw this.lost(revision, `the cluster's revision fell from ${highest} to ${revision}`);
    // A proxy may omit the cluster id.
    if (clusterId !== this.#clusterId && clusterId !== 0n && this.#clusterId !== 0n) {
      const ids = `from ${this.#clusterId.toString(16)} to ${clusterId.toString(16)}`;
      throw this.lost(revision, `the cluster's id changed ${ids}`);
    }
    const comparisons = [
      this.#hasSize(options),
      ...this.#samples.map((sample) => this.#has(sample, options)),
    ];
    const results = await Promise.all(comparisons.map((comparison) => comparison.catch(verdictOfError)));
    if (results.includes(false)) throw this.lost(revision);
    return !results.includes(undefined);
  }

  /** Like `verify`, but after a listing it compares every key. Only that is conclusive after an interruption. */
  async verifyAll(options: CallOptions, reported?: ResponseHeader): Promise<boolean> {
    if (!(await this.verify(options, reported))) return false;
    const sampled = this.#samples.filter(({ state }) => state !== "").length;
    if (this.#states === undefined || this.#states.size === sampled) return true;
    const { key, rangeEnd } = this.#range;
    const { revision } = this;
    try {
      for await (const { kvs } of this.#kv.pages(key, { ...options, rangeEnd, revision }))
        this.compareListed(entriesOf(kvs), revision);
      return true;
    } catch (error) {
      if (this.sign !== undefined || verdictOfError(error) === false) throw this.lost(revision);
      return false;
    }
  }

  /**
   * Throws if a listing at `revision` has a key that has not changed since what this history has seen, but differs from
   * it. Unlike `verify`, this works after a compaction.
   */
  compareListed(entries: readonly Entry[], revision: number): void {
    for (const entry of entries) {
      const known = this.#states?.get(latin1FromBytes(entry.keyBytes));
      // While a watch runs, `this.revision` may pass the listing's.
      if (this.revision <= revision && entry.modRevision <= this.revision && known !== checksum(entry))
        throw this.lost(revision);
    }
  }

  /** Records that the cluster has another history, and returns the error for it. */
  lost(revision: number, sign = "the cluster's history has changed"): CompactedError {
    this.sign ??= sign;
    return new CompactedError(revision, `${sign}: it was restored or replaced; list the keys again`);
  }

  async readHeader(options: CallOptions): Promise<ResponseHeader> {
    return (await this.#kv.get(this.#range.key, { ...options, countOnly: true })).header!;
  }

  async #hasSize(options: CallOptions): Promise<boolean> {
    const size = this.#states?.size;
    if (size === undefined) return true;
    const { key, rangeEnd } = this.#range;
    const { count } = await this.#kv.get(key, {
      ...options,
      rangeEnd,
      revision: this.revision,
      countOnly: true,
    });
    return count === size;
  }

  async #has(sample: Sample, options: CallOptions): Promise<boolean> {
    // Compare at the latest revision for which the key's state is known, because that revision is compacted last.
    const revision = this.#isFiltered ? sample.revision : this.revision;
    const { kvs } = await this.#kv.get(latin1ToBytes(sample.key), { ...options, revision });
    return fingerprint(entryOf(kvs[0])) === sample.state;
  }
}

function byRevision(a: { revision: number }, b: { revision: number }): number {
  return a.revision - b.revision;
}

/**
 * Returns undefined if a compaction prevents the comparison. The empty key counts as a match, because a namespace can
 * contain the empty key, but clients cannot read it.
 */
function verdictOfError(error: unknown): boolean | undefined {
  if (!(error instanceof RpcError)) throw error;
  if (error.is(errors.compacted)) return undefined;
  if (error.is(errors.futureRevision)) return false;
  if (error.is(errors.emptyKey)) return true;
  throw error;
}
