// Reads cold values in the thread pool, verifies them, and holds them until they are used. Reading ahead must never use
// up the memory or the threads that applying, Raft or a get needs, so fetches wait in lanes. Memory is bounded by
// `bytesMax` and one more fetch in each lane, apart from urgent and small fetches. A fetch exceeds half of `bytesMax`
// only by what its waiter has copied in one turn.
import type { ColdCall } from "../../../base/cold-data.ts";
import { RoundRobin } from "../../../base/round-robin.ts";
import type { Clock, Timer } from "../../../ports/clock.ts";
import type { Digest } from "../../../ports/digest.ts";
import { DiskError } from "../../../ports/disk.ts";
import { CorruptionError } from "../errors.ts";
import { bytesOf, planReads, type Read, readOf, type ValueLocation } from "./fetch.ts";
import { PAGE_BYTES } from "./format.ts";
import type { LogFile } from "./log-file.ts";
import type { ReadPace } from "./read-pace.ts";

/** A fetch up to this size never waits for memory. */
const SMALL_BYTES_MAX = 64 << 10;
/** A slice of watch events fits into this size. */
const SHORT_BYTES_MAX = 2 << 20;
/** The share of the memory that is reserved for each of the three lanes that wait for memory. */
const RESERVED_SHARE = 1 / 16;
const COMMON_SHARE = 1 - 3 * RESERVED_SHARE;
/** A fetch may take this much however little is free, because its waiter may need all of it in one step. */
const STEP_BYTES = 4 << 20;
/** A waiter sends nothing meanwhile, so its wait must stay within seconds on a disk that does 500 reads a second. */
const READS_MAX = 2048;
/** Values that nobody has used for one or two of these intervals are dropped: their client has stalled or left. */
const SWEEP_MILLIS = 5000;
const THE_MEMBER = "the member";

/** Within a lane, owners take turns read by read, and so do the fetches of one owner. */
class Lane {
  /** Waiting for memory, and waiting for their turn at the disk. */
  readonly unadmitted = new RoundRobin<Fetch, string>();
  readonly reading = new RoundRobin<Fetch, string>();
  /** The memory of its fetches that have waited for it and are not spent. */
  bytes = 0;
  running = 0;
}

type Fetch = {
  readonly lane: Lane;
  readonly waitsForMemory: boolean;
  readonly owner: string;
  readonly call: ColdCall | undefined;
  readonly retry: () => void;
  readonly began: number;
  /** The bytes of its first places, which must be held together however little is free. */
  readonly neededBytes: number;
  /** What was asked for; once the fetch has been admitted, what it holds. */
  locations: readonly ValueLocation[];
  /** Reads that have not started, and the number of those that have not ended. */
  reads: Read[];
  unfinished: number;
  bytes: number;
  unused: number;
  isTouched: boolean;
  /** True once its values are no longer needed. They are kept while there is room, in case their work is repeated. */
  isSpent: boolean;
};

/** `length` is that of the value, also if it could not be read. */
type Held = {
  readonly fetch: Fetch;
  readonly length: number;
  readonly value: Uint8Array | CorruptionError;
  isUsed: boolean;
  usedInTurn: number;
};

export type ColdReadsOptions = {
  readonly clock: Clock;
  readonly digest: Digest;
  readonly pace: ReadPace;
  readonly bytesMax: number;
  readonly parallelReads: number;
};

export class ColdReads {
  /** The memory of the fetches that are running or held. */
  bytes = 0;
  /** Reads from the disk since the start. */
  reads = 0;
  /** Called when a wait has ended. */
  onWaited: ((millis: number, values: number) => void) | undefined;
  /** Gets what a waiter has thrown. */
  onError: (error: unknown) => void = (error) => {
    throw error;
  };
  readonly #options: ColdReadsOptions;
  readonly #held = new Map<LogFile, Map<number, Held>>();
  /** The lanes for applying and Raft, for a client's single value, and for reading ahead a little or far. */
  readonly #urgent = new Lane();
  readonly #single = new Lane();
  readonly #short = new Lane();
  readonly #long = new Lane();
  /** The lane that has started a read most recently is last. */
  readonly #lanes = new Set([this.#urgent, this.#single, this.#short, this.#long]);
  /** The oldest is first. */
  readonly #complete = new Set<Fetch>();
  /** Bounded by the limit on concurrent calls, because each waits for one fetch at a time. */
  readonly #waiting = new Set<Fetch>();
  readonly #lastOfCall = new WeakMap<ColdCall, Fetch>();
  /** The part of `bytes` that spent fetches hold. */
  #spentBytes = 0;
  #running = 0;
  /** Counts the turns in which a value was taken. */
  #turn = 1;
  #isTurnCounted = false;
  #isScheduled = false;
  #sweep: Timer | undefined;
  #isStopped = false;

  constructor(options: ColdReadsOptions) {
    this.#options = options;
  }

  /** Returns the bytes, or the damage that their read has found, if they are held. Damage is returned only once. */
  take(file: LogFile, offset: number, length: number): Uint8Array | CorruptionError | undefined {
    if (this.#held.size === 0) return undefined;
    const held = this.#held.get(file)?.get(offset);
    if (held === undefined || held.length < length) return undefined;
    this.#use(held);
    held.usedInTurn = this.#turn;
    if (!this.#isTurnCounted) this.#options.clock.endOfTurn(this.#countTurn);
    this.#isTurnCounted = true;
    if (held.value instanceof Uint8Array)
      return held.length === length ? held.value : held.value.subarray(0, length);
    this.#held.get(file)!.delete(offset);
    // The damage may lie beyond the part that is wanted now.
    return held.length === length ? held.value : undefined;
  }

  readonly #countTurn = (): void => {
    this.#turn++;
    this.#isTurnCounted = false;
  };

  /** See ColdDataError.whenRead. */
  fetch(wanted: readonly ValueLocation[], retry: () => void, call: ColdCall | undefined): boolean {
    if (this.#isStopped) return false;
    const owner = call?.peer.owner ?? THE_MEMBER;
    const began = this.#options.clock.now();
    const last = call && this.#lastOfCall.get(call);
    // A step that starts again needs the values that it has just used, or it might never have all of them at once.
    const needed = [wanted[0]!, ...(last?.locations.filter((location) => this.#wasJustUsed(location)) ?? [])];
    const keys = new Set(needed.map(keyOf));
    const locations = needed.concat(wanted.filter((location) => !keys.has(keyOf(location))));
    const lane = this.#laneOf(locations, call);
    const fetch = {
      lane,
      waitsForMemory: lane !== this.#urgent && totalBytes(locations) > SMALL_BYTES_MAX,
      owner,
      call,
      retry,
      began,
      neededBytes: totalBytes(needed),
      locations,
      reads: [],
      unfinished: 0,
      bytes: 0,
      unused: 0,
      isTouched: true,
      isSpent: false,
    };
    if (last !== undefined) this.#spend(last);
    if (call !== undefined) this.#lastOfCall.set(call, fetch);
    this.#waiting.add(fetch);
    if (fetch.waitsForMemory) lane.unadmitted.add(owner, fetch);
    else this.#admit(fetch);
    this.#schedule();
    return true;
  }

  /** Repeats the waiting work for the last time, while the files are still open. */
  stop(): void {
    this.#isStopped = true;
    this.#sweep?.cancel();
    for (const fetch of this.#waiting) if (this.#waiting.delete(fetch)) fetch.retry();
  }

  #laneOf(locations: readonly ValueLocation[], call: ColdCall | undefined): Lane {
    if (call?.isUrgent === true) return this.#urgent;
    if (call !== undefined && locations.length === 1) return this.#single;
    return totalBytes(locations) <= SHORT_BYTES_MAX ? this.#short : this.#long;
  }

  #wasJustUsed({ file, offset }: ValueLocation): boolean {
    return this.#held.get(file)?.get(offset)?.usedInTurn === this.#turn;
  }

  #schedule(): void {
    if (this.#isScheduled) return;
    this.#isScheduled = true;
    this.#options.clock.endOfTurn(() => {
      this.#isScheduled = false;
      if (this.#isStopped) return;
      // Planning takes milliseconds, so each lane admits only one fetch in each turn.
      for (const lane of this.#lanes) {
        if (lane.unadmitted.isEmpty || !this.#hasRoom(lane)) continue;
        this.#admit(lane.unadmitted.shift()!);
        this.#schedule();
      }
      this.#startReads();
    });
  }

  #hasRoom(lane: Lane): boolean {
    const { bytesMax } = this.#options;
    const isFull = (): boolean =>
      lane.bytes >= RESERVED_SHARE * bytesMax && this.bytes - this.#spentBytes >= COMMON_SHARE * bytesMax;
    if (isFull())
      for (const fetch of this.#complete) if (fetch.call?.cancellation?.isCanceled) this.#spend(fetch);
    return !isFull();
  }

  /** Reading ahead takes at most half of the free memory, so that some is always left for the next waiter. */
  #admit(fetch: Fetch): void {
    const { bytesMax, clock } = this.#options;
    let room = Math.max(STEP_BYTES, fetch.neededBytes, (bytesMax - this.bytes + this.#spentBytes) / 2);
    const [kept, missing]: [ValueLocation[], ValueLocation[]] = [[], []];
    for (const location of fetch.call?.cancellation?.isCanceled ? [] : fetch.locations) {
      if (room <= 0) break;
      const held = this.#held.get(location.file)?.get(location.offset);
      if (held?.value instanceof Uint8Array && held.length >= location.length) {
        // The next attempt needs this value again, and its fetch may be dropped before that.
        this.#hold(fetch, location, held.value.slice(0, location.length));
        kept.push(location);
      } else {
        missing.push(location);
        room -= bytesOf(location);
      }
    }
    fetch.reads = planReads(missing);
    if (fetch.reads.length > READS_MAX) {
      missing.length = READS_MAX;
      fetch.reads = planReads(missing);
    }
    fetch.locations = kept.concat(missing);
    fetch.bytes = totalBytes(fetch.locations);
    fetch.unfinished = fetch.reads.length;
    this.bytes += fetch.bytes;
    if (fetch.waitsForMemory) fetch.lane.bytes += fetch.bytes;
    for (const old of this.#complete) {
      if (this.bytes <= bytesMax / 2 || this.#spentBytes === 0) break;
      if (old.isSpent) this.#drop(old);
    }
    if (fetch.unfinished > 0) fetch.lane.reading.add(fetch.owner, fetch);
    else clock.endOfTurn(() => this.#finish(fetch));
  }

  /** Returns the waiting lane with the fewest running reads. Reading ahead leaves one thread to the other lanes. */
  #nextLane(): Lane | undefined {
    const mayReadAhead =
      this.#short.running + this.#long.running < Math.max(1, this.#options.parallelReads - 1);
    let next: Lane | undefined;
    for (const lane of this.#lanes) {
      if (lane.reading.isEmpty || (!mayReadAhead && (lane === this.#short || lane === this.#long))) continue;
      if (next === undefined || lane.running < next.running) next = lane;
    }
    return next;
  }

  #startReads(): void {
    while (this.#running < this.#options.parallelReads && !this.#isStopped) {
      const lane = this.#nextLane();
      if (lane === undefined) return;
      this.#lanes.delete(lane);
      this.#lanes.add(lane);
      const fetch = lane.reading.shift()!;
      if (fetch.call?.cancellation?.isCanceled) fetch.unfinished -= fetch.reads.splice(1).length;
      const read = fetch.reads.pop()!;
      if (fetch.reads.length > 0) fetch.lane.reading.add(fetch.owner, fetch);
      this.#running++;
      lane.running++;
      this.#read(fetch, read).catch((error: unknown) => this.onError(error));
    }
  }

  async #read(fetch: Fetch, read: Read): Promise<void> {
    const { pace } = this.#options;
    const began = pace.now();
    const pages = new Uint8Array(read.to - read.from);
    this.reads++;
    let failure: unknown;
    try {
      await read.file.read(pages, read.from);
    } catch (error) {
      failure = error;
    }
    this.#running--;
    fetch.lane.running--;
    pace.noteFetch(began);
    if (this.#isStopped) return;
    if (failure === undefined) this.#verify(fetch, read, pages);
    else if (failure instanceof CorruptionError) this.#failed(fetch, read, failure);
    // A file is closed once its values have moved. The next attempt finds them in their new place.
    else if (!(failure instanceof DiskError)) throw failure;
    this.#startReads();
    if (--fetch.unfinished === 0) this.#finish(fetch);
  }

  /** Only a value's own pages may fail it, so the values of a failed read are read again one by one. */
  #failed(fetch: Fetch, { locations }: Read, error: CorruptionError): void {
    if (locations.length === 1) {
      this.#hold(fetch, locations[0]!, error);
      return;
    }
    for (const location of locations) fetch.reads.push(readOf(location));
    fetch.unfinished += locations.length;
    fetch.lane.reading.add(fetch.owner, fetch);
  }

  #verify(fetch: Fetch, { file, from, locations }: Read, pages: Uint8Array): void {
    const values = new Uint8Array(locations.reduce((sum, { length }) => sum + length, 0));
    let [verified, at] = [from, 0];
    for (const location of locations) {
      const { offset, length } = location;
      let error: CorruptionError | undefined;
      for (
        verified = Math.max(verified, offset - (offset % PAGE_BYTES));
        verified < offset + length;
        verified += PAGE_BYTES
      ) {
        const page = pages.subarray(verified - from, verified - from + PAGE_BYTES);
        if (this.#options.digest.crc32(page) === file.pageCrcs[verified / PAGE_BYTES]) continue;
        error = file.checksumMismatch(verified, page.length);
        break;
      }
      values.set(pages.subarray(offset - from, offset - from + length), at);
      this.#hold(fetch, location, error ?? values.subarray(at, at + length));
      at += length;
    }
  }

  #hold(fetch: Fetch, { file, offset, length }: ValueLocation, value: Held["value"]): void {
    const ofFile = this.#held.get(file) ?? new Map<number, Held>();
    this.#held.set(file, ofFile);
    const before = ofFile.get(offset);
    // A compare reads only the start of a value.
    if (before?.value instanceof Uint8Array && before.length > length) return;
    ofFile.set(offset, { fetch, length, value, isUsed: false, usedInTurn: 0 });
    fetch.unused++;
    if (before !== undefined) this.#use(before);
  }

  #use(held: Held): void {
    const { fetch } = held;
    fetch.isTouched = true;
    if (held.isUsed) return;
    held.isUsed = true;
    if (--fetch.unused === 0) this.#spend(fetch);
  }

  #spend(fetch: Fetch): void {
    if (fetch.isSpent || !this.#complete.has(fetch)) return;
    fetch.isSpent = true;
    this.#spentBytes += fetch.bytes;
    if (fetch.waitsForMemory) fetch.lane.bytes -= fetch.bytes;
    if (this.#waiting.size > 0) this.#schedule();
  }

  #finish(fetch: Fetch): void {
    if (!this.#waiting.delete(fetch)) return;
    const { clock } = this.#options;
    this.#complete.add(fetch);
    fetch.isTouched = true;
    const { call } = fetch;
    const isUnwanted =
      call !== undefined && (call.cancellation?.isCanceled || this.#lastOfCall.get(call) !== fetch);
    if (fetch.unused === 0 || isUnwanted) this.#spend(fetch);
    this.#sweep ??= clock.after(SWEEP_MILLIS, this.#dropIdle);
    this.onWaited?.(clock.now() - fetch.began, fetch.locations.length);
    fetch.retry();
  }

  readonly #dropIdle = (): void => {
    for (const fetch of this.#complete) {
      if (!fetch.isTouched) this.#drop(fetch);
      fetch.isTouched = false;
    }
    this.#sweep =
      this.#complete.size > 0 ? this.#options.clock.after(SWEEP_MILLIS, this.#dropIdle) : undefined;
  };

  #drop(fetch: Fetch): void {
    this.#spend(fetch);
    this.#complete.delete(fetch);
    this.bytes -= fetch.bytes;
    this.#spentBytes -= fetch.bytes;
    for (const { file, offset } of fetch.locations) {
      const ofFile = this.#held.get(file);
      if (ofFile?.get(offset)?.fetch === fetch) ofFile.delete(offset);
      if (ofFile?.size === 0) this.#held.delete(file);
    }
    fetch.locations = [];
  }
}

function keyOf({ file, offset }: ValueLocation): number {
  return file.number * 2 ** 32 + offset;
}

function totalBytes(locations: readonly ValueLocation[]): number {
  return locations.reduce((sum, location) => sum + bytesOf(location), 0);
}
