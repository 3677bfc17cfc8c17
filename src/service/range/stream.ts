// RangeStream: sends a range of one revision in several messages, with etcd's message sizes. The next chunk
// is encoded when the client has read the previous ones. If the revision is compacted in the meantime, the
// stream ends with etcd's error.

import { assert } from "../../base/assert.ts";
import type { Revision } from "../../base/brand.ts";
import { allocate, concatBytes } from "../../base/bytes.ts";
import { asCold } from "../../base/cold-data.ts";
import { errors, isEtcdError } from "../../base/errors.ts";
import { PROMPT_RESPONSE_BYTES_MAX } from "../../base/held-memory.ts";
import { awaitCold, type Pace, type Steps } from "../../base/pace.ts";
import { countRows, pickUncounted } from "../../core/apply/pick-rows.ts";
import { formOf, readRevision } from "../../core/apply/range.ts";
import type { Slot, SlotList } from "../../core/mvcc/contract.ts";
import { keyValueSize, writeKeyValue } from "../../core/mvcc/key-value.ts";
import { newSlotList } from "../../core/mvcc/slot-list.ts";
import type { PacedWaiter } from "../../member/reads/paced-work.ts";
import type { Replica } from "../../member/replica.ts";
import type { ServerCall } from "../../ports/call.ts";
import { Holes } from "../../storage/log/read/holes.ts";
import type { RangeRequest } from "../../wire/generated/etcdserverpb.ts";
import { sizeDelimited, writeVarint32 } from "../../wire/writer.ts";
import type { Headers } from "../headers.ts";
import { OrderedSource } from "./ordered-reply.ts";
import { addFollowing, type Ranges, rangeTailSize, writeRangeTail } from "./parts.ts";

/** Keys in the first chunk (etcd's initialStreamChunkLimit). */
const FIRST_CHUNK_KEYS = 10;
/** Unread bytes above which no further chunk is encoded. */
const BUFFERED_BYTES_MAX = 1 << 20;

/** A chunk is charged ROW_COST pace steps per row, plus one step per BYTES_PER_COST bytes. */
const ROW_COST = 4;
const BYTES_PER_COST = 32;

/** A longer chunk is encoded while the client reads it. So is one above an eighth of the limit on unread responses. */
const WHOLE_BYTES_MAX = 4 << 20;

const ZERO = Uint8Array.of(0);
const scratch: SlotList = newSlotList(1024);

type StreamParts = Pick<Ranges, "replica" | "callers" | "headers">;

export function serveRangeStream(parts: StreamParts, call: ServerCall, request: RangeRequest): void {
  const { replica, headers } = parts;
  const { store, clock } = replica;
  const began = clock.now();
  const at = readRevision(store, request.revision, store.currentRevision);
  if (isEtcdError(at)) {
    countRange(replica, began, false);
    call.fail(at);
    return;
  }
  if (request.countOnly) {
    const revision = store.currentRevision;
    count(replica, call, request, at, (total) => {
      countRange(replica, began, true);
      scratch.length = 0;
      call.send(encodeChunk(replica, headers, request, 0, { revision, more: false, count: total }));
      call.end();
    });
    return;
  }
  const stream = new ChunkStream(parts, call, request, at);
  call.onDrain = () => stream.run();
  stream.run();
}

/** Counts a range in steps, at a pinned revision. */
function count(
  { store, reader, pacedWork }: Replica,
  call: ServerCall,
  { key, rangeEnd }: Pick<RangeRequest, "key" | "rangeEnd">,
  at: Revision,
  done: (count: number) => void,
): void {
  const pin = store.pin(at);
  const steps = () => countRows({ view: store, reader, at }, key, rangeEnd, pacedWork.pace);
  const waiter: PacedWaiter<number> = {
    done: (found) => {
      pin.release();
      done(found);
    },
    failed: (error) => {
      pin.release();
      call.fail(error);
    },
  };
  pacedWork.run(steps, waiter, { call });
}

/** etcd's metrics count each chunk as a separate range. */
function countRange({ applyContext, timings, clock }: Replica, began: number, success: boolean): void {
  applyContext.counts.ranges++;
  timings.ranges.observe("Range", success, (clock.now() - began) / 1000);
}

/** Fields that only the last chunk contains. */
type Ending = { readonly revision: Revision; readonly more: boolean; readonly count: number };

class ChunkStream {
  readonly #replica: Replica;
  readonly #callers: StreamParts["callers"];
  readonly #headers: Headers;
  readonly #call: ServerCall;
  readonly #request: RangeRequest;
  readonly #at: Revision;
  readonly #revision: Revision;
  /** The number of rows beyond the limit, once they are counted. */
  #beyond: number | undefined;
  #isCounting = false;
  #isRunning = false;
  #left: number;
  #chunkKeys: number;
  #delivered = 0;
  #ended = false;
  readonly #holes: Holes;
  /** The chunk that is encoded, and waits for its values. A function sends a chunk that is encoded later. */
  #unsent: Uint8Array | (() => void) | undefined;

  constructor(
    { replica, callers, headers }: StreamParts,
    call: ServerCall,
    request: RangeRequest,
    at: Revision,
  ) {
    this.#replica = replica;
    this.#callers = callers;
    this.#headers = headers;
    this.#call = call;
    this.#request = request;
    this.#at = at;
    this.#holes = new Holes(replica.reader, () => replica.log.pin());
    this.#revision = replica.store.currentRevision;
    this.#left = request.limit === 0 ? Number.MAX_SAFE_INTEGER : request.limit;
    this.#chunkKeys = Math.min(FIRST_CHUNK_KEYS, this.#left);
  }

  /**
   * Sends chunks until everything is sent or the client falls behind; onDrain then resumes sending. All streams share
   * one time budget per turn.
   */
  run(): void {
    if (this.#isRunning || !this.#maySend) return;
    this.#isRunning = true;
    const call = this.#call;
    const { pacedWork } = this.#replica;
    const waiter: PacedWaiter<void> = {
      done: () => {
        this.#isRunning = false;
      },
      failed: (error) => {
        this.#holes.discard();
        call.fail(error);
      },
    };
    pacedWork.run(() => this.#chunks(pacedWork.pace), waiter, { call });
  }

  get #maySend(): boolean {
    return (
      !this.#ended && !this.#isCounting && !this.#call.done && this.#call.bufferedBytes <= BUFFERED_BYTES_MAX
    );
  }

  *#chunks(pace: Pace): Steps<void> {
    // Only the first chunk is known to be short, so only that one is sent without waiting.
    if (this.#delivered === 0 && this.#unsent === undefined) this.#checkedChunk(pace);
    yield* this.#send(pace);
    while (this.#maySend) {
      yield;
      this.#checkedChunk(pace);
      yield* this.#send(pace);
    }
  }

  *#send(pace: Pace): Steps<void> {
    while (this.#unsent !== undefined) {
      try {
        this.#holes.fill();
      } catch (error) {
        const [cold, { store }, { key, rangeEnd }] = [asCold(error), this.#replica, this.#request];
        if (!this.#ended && this.#at >= store.compactedRevision && !this.#request.keysOnly)
          addFollowing(cold, store, store.cursor(key, rangeEnd, this.#at), this.#left);
        yield* awaitCold(cold, pace);
        continue;
      }
      if (this.#unsent instanceof Uint8Array) this.#call.send(this.#unsent);
      else this.#unsent();
      this.#unsent = undefined;
      if (this.#ended) this.#call.end();
    }
  }

  #checkedChunk(pace: Pace): void {
    const isCompacted = this.#at < this.#replica.store.compactedRevision;
    const refused = this.#callers.recheckAuth(this.#call) ?? (isCompacted ? errors.compacted : undefined);
    if (refused !== undefined) {
      this.#ended = true;
      countRange(this.#replica, this.#replica.clock.now(), false);
      this.#call.fail(refused);
      return;
    }
    this.#chunk(pace);
  }

  /**
   * Counts the rows beyond the limit, then sends the chunk. As in etcd, counting starts at the key of the last row,
   * which in a sorted range may not be the highest key.
   */
  #countBeyond(key: Uint8Array): void {
    this.#isCounting = true;
    count(this.#replica, this.#call, { key, rangeEnd: this.#request.rangeEnd }, this.#at, (beyond) => {
      this.#beyond = beyond;
      this.#isCounting = false;
      this.run();
    });
  }

  #chunk(pace: Pace): void {
    const { store, reader } = this.#replica;
    const request = this.#request;
    const began = this.#replica.clock.now();
    scratch.length = 0;
    // As in etcd, each chunk is a separate range, so a sort target without a sort order only sorts within a chunk.
    const source = { view: store, reader, at: this.#at };
    const { more } = pickUncounted(source, { ...request, limit: this.#chunkKeys }, scratch);
    const last = scratch.length > 0 ? store.keyOf(scratch.slots[scratch.length - 1] as Slot) : undefined;
    const nextKey = more && last !== undefined ? concatBytes([last, ZERO]) : undefined;
    if (nextKey !== undefined && scratch.length === this.#left && this.#beyond === undefined) {
      this.#countBeyond(nextKey);
      return;
    }
    const rows = scratch.length;
    const isLast = !more || rows === this.#left;
    const ending = { revision: this.#revision, more, count: this.#delivered + rows + (this.#beyond ?? 0) };
    // Nothing has changed up to here, so a chunk that meets damaged data can be repeated.
    this.#holes.discard();
    const size = rowsSize(store, request);
    const end = isLast ? ending : undefined;
    this.#unsent = this.#mayBeWhole(size)
      ? encodeChunk({ store, reader: this.#holes }, this.#headers, request, size, end)
      : this.#lazyChunk(size, end);
    countRange(this.#replica, began, true);
    // etcd runs a further range for the rows beyond the limit.
    if (isLast && nextKey !== undefined) countRange(this.#replica, began, true);
    this.#delivered += rows;
    this.#left -= rows;
    this.#ended = isLast || nextKey === undefined;
    pace.left = Math.max(0, pace.left - ROW_COST * scratch.length - size / BYTES_PER_COST);
    if (nextKey === undefined || this.#ended) return;
    request.key = nextKey;
    this.#chunkKeys = Math.min(
      nextChunkKeys(this.#chunkKeys, size, this.#replica.options.requestBytesMax),
      this.#left,
    );
  }

  #mayBeWhole(bytes: number): boolean {
    const { hasRoom, limits } = this.#replica.memory;
    return (
      bytes <= (hasRoom ? Math.min(WHOLE_BYTES_MAX, limits.responseBytesMax / 8) : PROMPT_RESPONSE_BYTES_MAX)
    );
  }

  /** Returns the function that sends `scratch` as one RangeStreamResponse, without holding its values. */
  #lazyChunk(rowBytes: number, ending: Ending | undefined): () => void {
    const [replica, call, at] = [this.#replica, this.#call, this.#at];
    const { store, reader } = replica;
    const names = Int32Array.from(scratch.slots.subarray(0, scratch.length), (slot) =>
      store.nameOf(slot as Slot),
    );
    const rows = { names, rowBytes, more: ending?.more ?? false, count: ending?.count ?? 0 };
    const size = rowBytes + endingSize(this.#headers, ending);
    const head = allocate(1 + sizeDelimited(size) - rowBytes - rangeTailSize(rows.more, rows.count));
    writeHead(this.#headers, size, ending, head);
    return () => {
      const source = new OrderedSource(
        { replica, call },
        { view: store, reader, at },
        this.#request,
        rows,
        head,
        store.pin(at),
      );
      replica.longReads.send(call, source, store, at);
    };
  }
}

/**
 * Returns the number of keys for the next chunk, like etcd's adjustChunkLimit: doubled if the last chunk was below half
 * the target size, and halved if it was above twice that size.
 */
function nextChunkKeys(keys: number, bytes: number, targetBytes: number): number {
  if (bytes < targetBytes / 2) return keys * 2;
  if (bytes > targetBytes * 2) return Math.max(1, Math.floor(keys / 2));
  return keys;
}

/** The encoded length of the rows in `scratch`. */
function rowsSize(store: Replica["store"], request: RangeRequest): number {
  const form = formOf(request);
  let size = 0;
  for (let i = 0; i < scratch.length; i++)
    size += 1 + sizeDelimited(keyValueSize(store, scratch.slots[i] as Slot, form));
  return size;
}

function endingSize(headers: Headers, ending: Ending | undefined): number {
  return ending === undefined ? 0 : headers.size(ending.revision) + rangeTailSize(ending.more, ending.count);
}

/** Writes what precedes the rows, and returns its end. `size` is the length of the RangeResponse. */
function writeHead(headers: Headers, size: number, ending: Ending | undefined, out: Uint8Array): number {
  out[0] = 0x0a;
  const at = writeVarint32(size, out, 1);
  return ending === undefined ? at : headers.write(ending.revision, out, at);
}

/** Encodes `scratch` as one RangeStreamResponse. `rowBytes` is the result of `rowsSize`. */
function encodeChunk(
  { store, reader }: Pick<Replica, "store" | "reader">,
  headers: Headers,
  request: RangeRequest,
  rowBytes: number,
  ending: Ending | undefined,
): Uint8Array {
  const form = formOf(request);
  const size = rowBytes + endingSize(headers, ending);
  const out = allocate(1 + sizeDelimited(size));
  let at = writeHead(headers, size, ending, out);
  for (let i = 0; i < scratch.length; i++) {
    const slot = scratch.slots[i] as Slot;
    out[at++] = 0x12;
    at = writeVarint32(keyValueSize(store, slot, form), out, at);
    at = writeKeyValue(store, slot, form, reader, out, at);
  }
  if (ending !== undefined) at = writeRangeTail(ending.more, ending.count, out, at);
  assert(at === out.length, "a chunk of a range fills its buffer");
  return out;
}
