// Finds the prefixes that have grown, from samples of their sizes. It only reports, and must never name a prefix at
// rest: one that has not grown for an hour, or while the others added 2 % of the quota.
import { latin1FromBytes, latin1ToBytes, utf8FromBytes } from "../../base/bytes.ts";
import { memoryQuotaBytes, memoryQuotaUsed } from "../../core/apply/memory-quota.ts";
import { databaseBytes } from "../../core/apply/quota.ts";
import type { PrefixSize, PrefixSizes } from "../../core/mvcc/prefix-sizes.ts";
import type { Fields } from "../../ports/logger.ts";
import { GROWN_SHARE_MIN, type Growth, standingOut } from "../../wire/load.ts";
import type { Replica } from "../replica.ts";

/** A sample is taken when the sizes have changed by this share of the quota, or after this time. */
const STEP = { share: 0.01, millis: 300_000 };
/** Growth is measured over the latest tenth of the quota, but over no more than an hour. */
const WINDOW = { share: 0.1, millis: 3_600_000 };
/** Enough for a window in both kinds of steps, and for some compactions within it. */
const SAMPLES_MAX = 32;
/** Counting this many rows takes less than a millisecond. */
const SLICE_ROWS = 2048;
/** Longer keys are cut off in reports. */
const KEY_BYTES_MAX = 512;

type Parts = Pick<Replica, "store" | "lessor" | "options" | "clock" | "applyContext">;
type Measure = "bytes" | "memoryBytes";
type Size = Pick<PrefixSize, Measure> & {
  /** The value of `added` when the prefix last grew. */
  readonly grewAt: number;
};
type Sample = {
  readonly at: number;
  readonly revision: number;
  readonly sizes: ReadonlyMap<string, Size>;
  /** The share of the quota that all prefixes had added up to then. A compaction does not lower it. */
  readonly added: number;
};
/** The fuller of a member's two quotas. */
type Quota = { readonly measure: Measure; readonly bytes: number };

export class GrowthTracker {
  readonly #parts: Parts;
  /** Newest first. */
  #samples: Sample[] = [];
  #sampled: PrefixSizes | undefined;
  /** Growth is counted at every poll, because a compaction can undo it before the next sample is kept. */
  #polled: Sample | undefined;
  /** The writes that go on under an alarm have not caused it, so they must not change the report. */
  #atAlarm: Growth | undefined;

  constructor(parts: Parts) {
    this.#parts = parts;
  }

  /** Call it once per heartbeat. `isFull` says whether a quota alarm is raised or proposed. */
  poll(isFull: boolean): void {
    this.#atAlarm = isFull ? this.report() : undefined;
    const { store } = this.#parts;
    // A snapshot has replaced the store, and does not say when its keys were written.
    if (this.#sampled !== store.prefixes) [this.#samples, this.#polled] = [[], undefined];
    this.#sampled = store.prefixes;
    if (!store.prefixes.isKnown) return;
    const [now, last] = [this.#sample(), this.#samples[0]];
    this.#polled = now;
    if (last && now.at - last.at < STEP.millis && this.#changeSince(last, Math.abs) < STEP.share) return;
    this.#samples = [now, ...this.#samples].slice(0, SAMPLES_MAX);
  }

  /** What has grown lately or, under an alarm, before it was raised. It has names from the keys. */
  report(): Growth {
    return this.#atAlarm ?? this.#measure();
  }

  /** For the log line of an alarm. With authentication, a reader of the log may have no right to the key. */
  alarmFields(): Fields {
    this.#parts.store.prefixes.catchUp(SLICE_ROWS);
    this.poll(true);
    const { seconds, prefixes } = this.report();
    if (prefixes.length === 0) return { "grown-prefixes": "unknown" };
    const shown = (names: string[]): string => utf8FromBytes(latin1ToBytes(names.join(", ")));
    const keys = this.#parts.applyContext.access.enabled ? [] : prefixes.flatMap(({ key }) => key ?? []);
    return {
      "grown-prefixes": shown(prefixes.map(({ prefix }) => prefix || "(none)")),
      "grown-by-percent-of-quota": prefixes.map(({ share }) => Math.round(100 * share)).join(", "),
      "grown-in-seconds": seconds,
      ...(keys.length > 0 && { "grown-keys": shown(keys) }),
    };
  }

  #measure(): Growth {
    const { store } = this.#parts;
    const samples = this.#sampled === store.prefixes ? this.#samples : [];
    const { at: now, added, sizes } = this.#sample();
    const window = samples.filter(
      ({ at }, index) =>
        now - at <= WINDOW.millis && added - (samples[index - 1]?.added ?? added) < WINDOW.share,
    );
    const start = window.at(-1);
    if (start === undefined) return { seconds: 0, prefixes: [] };
    const quota = this.#quota;
    // Growth counts from the lowest size, because a compaction may lie within the window.
    const rise = (size: PrefixSize, unit = quota): number =>
      Math.max(0, ...window.map((sample) => changeOf(size, sample, unit)));
    const prefixes = standingOut(Array.from(store.prefixes.all(), (size) => ({ size, share: rise(size) })))
      .filter(({ size }) => added - sizes.get(size.prefix)!.grewAt < GROWN_SHARE_MIN)
      .map(({ size, share }) => {
        const bytes = rise(size, { measure: "bytes", bytes: 1 });
        const key = store.prefixes.rewrittenKey(size.prefix, start.revision, bytes);
        return { prefix: size.prefix, share, key: key && latin1FromBytes(key.subarray(0, KEY_BYTES_MAX)) };
      });
    return { seconds: Math.ceil((now - start.at) / 1000), prefixes };
  }

  #sample(): Sample {
    const { store, clock } = this.#parts;
    const [last, quota] = [this.#polled, this.#quota];
    const added = last ? last.added + this.#changeSince(last, (change) => Math.max(0, change)) : 0;
    const sizes = new Map<string, Size>();
    for (const size of store.prefixes.all()) {
      const grewAt = last && changeOf(size, last, quota) > 0 ? added : last?.sizes.get(size.prefix)?.grewAt;
      sizes.set(size.prefix, {
        bytes: size.bytes,
        memoryBytes: size.memoryBytes,
        grewAt: grewAt ?? -Infinity,
      });
    }
    return { at: clock.now(), revision: store.currentRevision, sizes, added };
  }

  #changeSince(sample: Sample, counted: (change: number) => number): number {
    const quota = this.#quota;
    let sum = 0;
    for (const size of this.#parts.store.prefixes.all()) sum += counted(changeOf(size, sample, quota));
    return sum;
  }

  get #quota(): Quota {
    const { quotaBytes, memory } = this.#parts.options;
    return memory !== undefined && memoryQuotaUsed(this.#parts) > databaseBytes(this.#parts) / quotaBytes
      ? { measure: "memoryBytes", bytes: memoryQuotaBytes(memory.limitBytes) }
      : { measure: "bytes", bytes: quotaBytes };
  }
}

function changeOf(size: PrefixSize, { sizes }: Sample, { measure, bytes }: Quota): number {
  return (size[measure] - (sizes.get(size.prefix)?.[measure] ?? 0)) / bytes;
}
