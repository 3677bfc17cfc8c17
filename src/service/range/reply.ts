// Encodes range responses directly from the index and the log, without an object per key. Small responses are
// built in one buffer in the same turn, and longer lists from cached row blocks. Lists that are too long for
// one turn are streamed (source.ts), so that memory depends neither on their length nor on the speed of the
// client.

import { assert } from "../../base/assert.ts";
import { allocate } from "../../base/bytes.ts";
import { ColdDataError } from "../../base/cold-data.ts";
import { isEtcdError } from "../../base/errors.ts";
import type { HeldMemory } from "../../base/held-memory.ts";
import { isSingleKey } from "../../base/key.ts";
import { formOf, isPlainRange, readRevision } from "../../core/apply/range.ts";
import { NO_SLOT, type Slot, type SlotList } from "../../core/mvcc/contract.ts";
import { keyValueSize, writeKeyValue } from "../../core/mvcc/key-value.ts";
import { newSlotList } from "../../core/mvcc/slot-list.ts";
import type { MessageSource, ServerCall } from "../../ports/call.ts";
import type { RangeRequest } from "../../wire/generated/etcdserverpb.ts";
import { sizeDelimited, writeVarint32 } from "../../wire/writer.ts";
import { serveOrdered } from "./ordered-reply.ts";
import { type Ranges, type Reply, rangeTailSize, recordReply, writeRangeTail } from "./parts.ts";
import { BlockPlan } from "./row-block-cache.ts";
import { streamRange } from "./source.ts";

/**
 * A response is built in one step if at most this many of its bytes need encoding, and unread responses are below their
 * memory limit.
 */
const WHOLE_REPLY_BYTES_MAX = 4 << 20;
const SMALL_REPLY_BYTES_MAX = 256 << 10;
/** Responses up to this length are always built in one step, because deferring the encoding would not save memory. */
const SHORT_REPLY_BYTES_MAX = 4 << 10;
/** Maximum rows read in one step: well below 10 ms of the event loop. */
const ROWS_PER_STEP = 16_384;
/** Maximum keys visited in one step. This is a separate limit because most of the visited keys may be deleted. */
const KEYS_PER_STEP = 2 * ROWS_PER_STEP;

/** Shorter lists do not use the row block cache. */
const LONG_LIST_ROWS = 64;

const plan = new BlockPlan();
const scratch: SlotList = newSlotList(ROWS_PER_STEP);
let sizes: Int32Array = new Int32Array(ROWS_PER_STEP);

/** Serves a range from the current state. Copies the request's keys if they are needed after this turn. */
export function serveRange(ranges: Ranges, call: ServerCall, request: RangeRequest): void {
  respond(ranges, call, request, ranges.replica.rangeTimer.begin(isSingleKey(request.rangeEnd)), undefined);
}

/** Serves a range that had to wait. `arrived` is the time at which the request arrived. */
export function serveWaitedRange(
  ranges: Ranges,
  call: ServerCall,
  request: RangeRequest,
  arrived: number,
): void {
  respond(ranges, call, request, ranges.replica.clock.now(), arrived);
}

function respond(
  ranges: Ranges,
  call: ServerCall,
  request: RangeRequest,
  began: number,
  arrived: number | undefined,
): void {
  const { replica, callers, memory, headers, rowBlocks } = ranges;
  const { store } = replica;
  replica.applyContext.counts.ranges++;
  const at = readRevision(store, request.revision, store.currentRevision);
  if (isEtcdError(at)) {
    call.fail(at);
    recordReply({ replica, request, began, arrived }, 0, 0, false);
    return;
  }
  const reply: Reply = { replica, callers, memory, headers, rowBlocks, call, request, at, began, arrived };
  scratch.length = 0;
  const count = request.countOnly ? store.countIfFast(request.key, request.rangeEnd, at) : undefined;
  if (count !== undefined) sendPicked(reply, false, count);
  else if (isPlainRange(request) && !request.countOnly) serveOrStream(reply);
  else serveOrdered(reply);
}

function serveOrStream(reply: Reply): void {
  try {
    servePlain(reply);
  } catch (error) {
    if (!(error instanceof ColdDataError)) throw error;
    plan.releaseBlocks();
    if (isSingleKey(reply.request.rangeEnd)) {
      // A get is repeated, and counted then.
      reply.replica.applyContext.counts.ranges--;
      throw error;
    }
    // A list keeps its revision while it waits, or new writes could keep it waiting forever.
    streamRange(reply);
  }
}

function servePlain(reply: Reply): void {
  const { request, at } = reply;
  const { store } = reply.replica;
  if (isSingleKey(request.rangeEnd)) {
    const slot = store.find(request.key, at);
    if (slot !== NO_SLOT) scratch.slots[scratch.length++] = slot;
    sendPicked(reply, false, scratch.length);
    return;
  }
  const limit = request.limit > 0 ? request.limit : Number.MAX_SAFE_INTEGER;
  const { key, rangeEnd } = request;
  const max = Math.min(limit, ROWS_PER_STEP);
  const more = store.range(key, rangeEnd, at, max, scratch, KEYS_PER_STEP);
  const count = more ? store.countIfFast(key, rangeEnd, at) : scratch.length;
  if (count === undefined || (more && scratch.length < limit)) streamRange(reply);
  else {
    if (scratch.length < LONG_LIST_ROWS || request.keysOnly) sendPicked(reply, more, count);
    else sendLong(reply, more, count);
  }
}

/**
 * Sends the rows in `scratch`, with values and in key order. Cached row blocks are reused; the other rows are encoded.
 */
function sendLong(reply: Reply, more: boolean, count: number): void {
  const { replica, headers, rowBlocks, call } = reply;
  const revision = replica.store.currentRevision;
  rowBlocks.plan(scratch, plan);
  const total = headers.size(revision) + plan.bytes + rangeTailSize(more, count);
  if (!mayBeWhole(reply, total, plan.freshBytes)) {
    plan.releaseBlocks();
    streamRange(reply);
    return;
  }
  const rows = scratch.length;
  const head = allocate(headers.size(revision));
  headers.write(revision, head, 0);
  const tail = allocate(rangeTailSize(more, count));
  writeRangeTail(more, count, tail, 0);
  const chunks: Uint8Array[] = [head];
  rowBlocks.gather(scratch, plan, chunks);
  chunks.push(tail);
  call.sendFrom(new GatheredReply(chunks, total, reply.memory));
  call.end();
  recordReply(reply, rows, total);
}

/**
 * Sends the rows in `scratch` as one buffer. A long list in key order is streamed instead, since its rows can
 * be read again.
 */
function sendPicked(reply: Reply, more: boolean, count: number): void {
  const { replica, headers, call, request } = reply;
  const { store, reader } = replica;
  const form = formOf(request);
  if (sizes.length < scratch.length) sizes = new Int32Array(scratch.slots.length);
  let rowBytes = 0;
  for (let i = 0; i < scratch.length; i++) {
    const slot = scratch.slots[i] as Slot;
    assert(
      store.mainOf(slot) <= reply.at && !store.isTombstone(slot),
      "a range returns only values that exist at its revision",
    );
    const size = keyValueSize(store, slot, form);
    sizes[i] = size;
    rowBytes += 1 + sizeDelimited(size);
  }
  const revision = store.currentRevision;
  const total = headers.size(revision) + rowBytes + rangeTailSize(more, count);
  if (isPlainRange(request) && !mayBeWhole(reply, total, total)) {
    streamRange(reply);
    return;
  }
  const rows = scratch.length;
  const out = allocate(total);
  let at = headers.write(revision, out, 0);
  for (let i = 0; i < scratch.length; i++) {
    out[at++] = 0x12;
    at = writeVarint32(sizes[i]!, out, at);
    at = writeKeyValue(store, scratch.slots[i] as Slot, form, reader, out, at);
  }
  at = writeRangeTail(more, count, out, at);
  assert(at === total, "a range response fills its buffer");
  if (total <= SMALL_REPLY_BYTES_MAX) call.send(out);
  else call.sendFrom(new WholeReply(out, reply.memory));
  call.end();
  recordReply(reply, rows, total);
}

/** `fresh` is the number of bytes that must be encoded now. */
function mayBeWhole({ memory }: Reply, total: number, fresh: number): boolean {
  const { listBytesMax } = memory.limits;
  if (total <= SMALL_REPLY_BYTES_MAX)
    return total <= SHORT_REPLY_BYTES_MAX || memory.responses <= listBytesMax;
  return fresh <= WHOLE_REPLY_BYTES_MAX && memory.lists + total <= listBytesMax;
}

/**
 * A response of several buffers, some of them shared with other responses. Its memory is counted until it is
 * sent.
 */
class GatheredReply implements MessageSource {
  readonly totalBytes: number;
  readonly #chunks: readonly Uint8Array[];
  readonly #memory: HeldMemory;
  #at = 0;

  constructor(chunks: readonly Uint8Array[], totalBytes: number, memory: HeldMemory) {
    this.#chunks = chunks;
    this.#memory = memory;
    this.totalBytes = totalBytes;
    memory.lists += totalBytes;
  }

  next(): Uint8Array | undefined {
    return this.#chunks[this.#at++];
  }

  release(): void {
    this.#memory.lists -= this.totalBytes;
  }
}

/** A response in one buffer. Its memory is counted until it is sent. */
class WholeReply implements MessageSource {
  readonly totalBytes: number;
  readonly #bytes: Uint8Array;
  readonly #memory: HeldMemory;
  #at = 0;

  constructor(bytes: Uint8Array, memory: HeldMemory) {
    this.#bytes = bytes;
    this.#memory = memory;
    this.totalBytes = bytes.length;
    memory.lists += bytes.length;
  }

  next(bytesMax: number): Uint8Array {
    const from = this.#at;
    this.#at = Math.min(from + Math.max(bytesMax, SMALL_REPLY_BYTES_MAX), this.#bytes.length);
    return this.#bytes.subarray(from, this.#at);
  }

  release(): void {
    this.#memory.lists -= this.totalBytes;
  }
}
