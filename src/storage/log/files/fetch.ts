// The values that one waiter needs, and the reads that bring them: in file order, with neighbours in one read.
import { type ColdCall, ColdDataError } from "../../../base/cold-data.ts";
import type { FileNumber } from "../../../core/mvcc/contract.ts";
import { PAGE_BYTES } from "./format.ts";
import type { LogFile } from "./log-file.ts";

/** Reading across a gap of this size takes a cloud disk about as long as another request. */
const GAP_BYTES_MAX = 32 << 10;
const READ_BYTES_MAX = 512 << 10;
/** Sorting more would take too long for one turn. */
const LOCATIONS_MAX = 16_384;
/** The memory of a fetched value besides its bytes. */
const LOCATION_BYTES = 256;

export type ValueLocation = { readonly file: LogFile; readonly offset: number; readonly length: number };

/** The pages [from, to) of a file, which hold `locations`. */
export type Read = {
  readonly file: LogFile;
  readonly from: number;
  to: number;
  readonly locations: ValueLocation[];
};

export const bytesOf = ({ length }: ValueLocation): number => length + LOCATION_BYTES;

export interface Fetcher {
  /** The most that one waiter may read ahead. */
  readonly windowBytes: number;
  /** Undefined if the value needs no read, or cannot have one. */
  locationOf(file: FileNumber, offset: number, length: number): ValueLocation | undefined;
  fetch(locations: readonly ValueLocation[], retry: () => void, call: ColdCall | undefined): boolean;
}

export class ColdValueError extends ColdDataError {
  readonly #fetcher: Fetcher;
  readonly #locations: ValueLocation[];
  #bytes: number;
  /** Watchers of many streams can wait for the same values. */
  #retries: (() => void)[] | undefined;

  constructor(fetcher: Fetcher, location: ValueLocation) {
    super(`the value at offset ${location.offset} of ${location.file.disk.path} has not been read yet`);
    this.#fetcher = fetcher;
    this.#locations = [location];
    this.#bytes = bytesOf(location);
  }

  add(file: number, offset: number, length: number): boolean {
    if (this.#bytes >= this.#fetcher.windowBytes || this.#locations.length >= LOCATIONS_MAX) return false;
    const first = this.#locations[0]!;
    const isFirst = offset === first.offset && file === first.file.number && length <= first.length;
    const location = isFirst ? undefined : this.#fetcher.locationOf(file as FileNumber, offset, length);
    if (location === undefined) return true;
    this.#locations.push(location);
    this.#bytes += bytesOf(location);
    return true;
  }

  whenRead(retry: () => void, call?: ColdCall): boolean {
    if (this.#retries !== undefined) return this.#retries.push(retry) > 0;
    const retries = [retry];
    const retryAll = (): void => {
      this.#retries = undefined;
      for (const each of retries) each();
    };
    const isWaiting = this.#fetcher.fetch(this.#locations, retryAll, call);
    if (isWaiting) this.#retries = retries;
    return isWaiting;
  }
}

/** Returns the reads of `locations`, with the first one last. */
export function planReads(locations: readonly ValueLocation[]): Read[] {
  const reads: Read[] = [];
  for (const location of locations.toSorted((a, b) => a.file.number - b.file.number || a.offset - b.offset)) {
    const next = readOf(location);
    const last = reads.at(-1);
    // In a damaged file, a page in the gap could make the read fail.
    const joins =
      last?.file === location.file &&
      location.file.damage === undefined &&
      next.from - last.to <= GAP_BYTES_MAX &&
      next.to - last.from <= READ_BYTES_MAX;
    if (joins) {
      last.to = Math.max(last.to, next.to);
      last.locations.push(location);
    } else reads.push(next);
  }
  return reads.reverse();
}

export function readOf(location: ValueLocation): Read {
  const { file, offset, length } = location;
  const to = Math.min(file.dataEnd, Math.ceil((offset + length) / PAGE_BYTES) * PAGE_BYTES);
  return { file, from: offset - (offset % PAGE_BYTES), to, locations: [location] };
}
