// Responses to ranges that are sorted, filtered, or counted at an old revision. The rows are found and ordered in steps
// (core/apply/pick-rows.ts) at a pinned revision, and a large response is encoded while the client reads it. Until it
// is encoded, a response takes four bytes per row and holds no values.

import type { Revision } from "../../base/brand.ts";
import { allocate, copyBytes, EMPTY } from "../../base/bytes.ts";
import { type ColdCall, ColdDataError } from "../../base/cold-data.ts";
import { type EtcdError, errors } from "../../base/errors.ts";
import { CALL_BYTES } from "../../base/held-memory.ts";
import type { Pace, Steps } from "../../base/pace.ts";
import { rangesSteps } from "../../core/apply/estimate.ts";
import { countRows, orderRows, type RowSource } from "../../core/apply/pick-rows.ts";
import { formOf } from "../../core/apply/range.ts";
import { addRow } from "../../core/mvcc/cold-rows.ts";
import type { KeyName, Slot, SlotList } from "../../core/mvcc/contract.ts";
import { type KeyValueForm, keyValueSize } from "../../core/mvcc/key-value.ts";
import type { Pin } from "../../core/mvcc/pins.ts";
import { newSlotList, pushSlot } from "../../core/mvcc/slot-list.ts";
import type { Store } from "../../core/mvcc/store.ts";
import { describeRange } from "../../member/observe/describe-request.ts";
import type { PacedWaiter } from "../../member/reads/paced-work.ts";
import { retryLater } from "../../member/reads/retry-later.ts";
import type { Replica } from "../../member/replica.ts";
import type { MessageSource, ServerCall } from "../../ports/call.ts";
import type { RangeRequest } from "../../wire/generated/etcdserverpb.ts";
import { sizeDelimited } from "../../wire/writer.ts";
import { logWait, type Reply, rangeTailSize, recordReply, writeRangeTail, writeRows } from "./parts.ts";

/** Responses up to this size are sent whole, and larger ones in chunks of about this size. */
const CHUNK_BYTES = 64 << 10;
/** The number of pace steps charged for computing one row's encoded length. */
const SIZE_COST = 3;
const ROWS_AHEAD_MAX = 16_384;
const NO_NAMES = new Int32Array(0);
const ROWS_PER_LOOK = 32;

const scratch: SlotList = newSlotList(64);
const looked: SlotList = newSlotList(ROWS_PER_LOOK);

export type Prepared = {
  readonly names: Int32Array;
  readonly rowBytes: number;
  readonly more: boolean;
  readonly count: number;
};

/** Sends a small response in this turn, and a larger one later. */
export function serveOrdered(reply: Reply): void {
  const { replica, request } = reply;
  const kept = { ...request, key: copyBytes(request.key), rangeEnd: copyBytes(request.rangeEnd) };
  const { pacedWork } = replica;
  const ordered = new OrderedReply({ ...reply, request: kept });
  const size = kept.countOnly ? 0 : rangesSteps(replica.store, [kept]);
  pacedWork.run(() => prepare(ordered.source, kept, pacedWork.pace), ordered, { call: reply.call, size });
  ordered.wait();
}

/** Finds and orders the rows of any range, and adds up their encoded length. */
export function* prepare(source: RowSource, request: RangeRequest, pace: Pace): Steps<Prepared> {
  const { key, rangeEnd, countOnly } = request;
  if (countOnly) {
    const count = yield* countRows(source, key, rangeEnd, pace);
    return { names: NO_NAMES, rowBytes: 0, more: false, count };
  }
  const { names, more, found } = yield* orderRows(source, request, pace);
  const { view, at, changes } = source;
  const form = formOf(request);
  let rowBytes = 0;
  for (let from = 0; from < names.length; from += ROWS_PER_LOOK) {
    view.slotsOf(names.subarray(from, from + ROWS_PER_LOOK), at, changes, looked);
    for (let i = 0; i < looked.length; i++)
      rowBytes += 1 + sizeDelimited(keyValueSize(view, looked.slots[i]! as Slot, form));
    pace.left -= SIZE_COST * looked.length;
    if (pace.left <= 0) yield;
  }
  const count = found ?? (yield* countRows(source, key, rangeEnd, pace));
  return { names, rowBytes, more, count };
}

/** Charges the rows to the call, because they wait for its client outside the lanes. Returns false at the limit. */
export function keepRows(call: ServerCall, ranges: readonly Prepared[]): boolean {
  const bytes = ranges.reduce((sum, { names }) => sum + names.byteLength, 0);
  return bytes <= CALL_BYTES || call.keep(bytes);
}

class OrderedReply implements PacedWaiter<Prepared> {
  readonly source: RowSource;
  readonly #reply: Reply;
  readonly #store: Store;
  readonly #revision: Revision;
  readonly #pin: Pin;
  #over = false;
  #waited = false;

  constructor(reply: Reply) {
    const { store, reader } = reply.replica;
    this.source = { view: store, reader, at: reply.at };
    this.#reply = reply;
    this.#store = store;
    this.#revision = store.currentRevision;
    this.#pin = store.pin(reply.at);
  }

  /**
   * Called if the response cannot be completed in the turn in which the request started. From then on, this object
   * measures the request's duration.
   */
  wait(): void {
    if (this.#over) return;
    this.#waited = true;
    logWait(this.#reply);
  }

  refusal(): EtcdError | undefined {
    const { call, callers } = this.#reply;
    return callers.recheckAuth(call) ?? (this.#store.retired ? errors.compacted : undefined);
  }

  done(prepared: Prepared, busyMillis: number): void {
    const { replica, headers, call, request } = this.#reply;
    if (!keepRows(call, [prepared])) return void this.failed(errors.tooManyRequests);
    const head = allocate(headers.size(this.#revision));
    headers.write(this.#revision, head, 0);
    const rows = new OrderedSource(this.#reply, this.source, request, prepared, head, this.#pin);
    const total = rows.totalBytes;
    const { rangeTimer, slowLog } = replica;
    if (this.#waited && busyMillis > slowLog.warningMillis) {
      const response = `range_response_count:${prepared.names.length} size:${total}`;
      slowLog.slowRead("range", busyMillis, describeRange(request), response);
    }
    if (total > CHUNK_BYTES) this.#stream(rows);
    else this.#sendWhole(rows);
    call.end();
    this.#over = true;
    if (this.#waited) rangeTimer.endStreamed(busyMillis);
    else recordReply(this.#reply, prepared.names.length, total);
  }

  failed(error: EtcdError): void {
    this.#reply.call.fail(error);
    this.#end();
  }

  #stream(rows: OrderedSource): void {
    const { replica, call, at } = this.#reply;
    replica.longReads.send(call, rows, this.#store, at);
  }

  #sendWhole(rows: OrderedSource): void {
    const { call } = this.#reply;
    const out = rows.next(CHUNK_BYTES, () => {});
    // The rows wait for a repair or for the disk, which the call's sender can do.
    if (out === undefined) {
      this.#stream(rows);
      return;
    }
    rows.release();
    if (out instanceof Uint8Array) call.send(out);
    else call.fail(out);
  }

  #end(): void {
    this.#over = true;
    this.#pin.release();
    if (this.#waited) this.#reply.replica.rangeTimer.endStreamed(0);
    else recordReply(this.#reply, 0, 0);
  }
}

/** Encodes the response from its ordered rows. `head` holds the encoded fields that precede the rows. */
export class OrderedSource implements MessageSource {
  readonly totalBytes: number;
  readonly #replica: Replica;
  readonly #call: ColdCall;
  readonly #rows: RowSource;
  readonly #form: KeyValueForm;
  readonly #prepared: Prepared;
  readonly #pin: Pin;
  #head: Uint8Array;
  #row = 0;

  constructor(
    { replica, call }: Pick<Reply, "replica" | "call">,
    rows: RowSource,
    request: RangeRequest,
    prepared: Prepared,
    head: Uint8Array,
    pin: Pin,
  ) {
    this.#replica = replica;
    this.#call = call;
    this.#rows = rows;
    this.#form = formOf(request);
    this.#prepared = prepared;
    this.#head = head;
    this.#pin = pin;
    const { rowBytes, more, count } = prepared;
    this.totalBytes = head.length + rowBytes + rangeTailSize(more, count);
  }

  /**
   * The first chunk starts with the head, and the last one ends with `more` and `count`. A chunk with damaged or
   * cold data is encoded again later.
   */
  next(_bytesMax: number, wake: () => void): Uint8Array | EtcdError | undefined {
    if ((this.#rows.view as Store).retired) return errors.compacted;
    const [row, head] = [this.#row, this.#head];
    try {
      return this.#next();
    } catch (error) {
      [this.#row, this.#head] = [row, head];
      if (error instanceof ColdDataError) this.#addRest(error);
      return retryLater(this.#replica.ownDamage, error, wake, this.#call);
    }
  }

  #addRest(cold: ColdDataError): void {
    const { view, at } = this.#rows;
    for (const name of this.#prepared.names.subarray(this.#row, this.#row + ROWS_AHEAD_MAX))
      if (!addRow(cold, view, view.slotOf(name as KeyName, at))) return;
  }

  release(): void {
    this.#pin.release();
  }

  #next(): Uint8Array {
    const { names, more, count } = this.#prepared;
    const head = this.#head;
    const rowBytes = this.#pickRows();
    const isLast = this.#row === names.length;
    const out = allocate(head.length + rowBytes + (isLast ? rangeTailSize(more, count) : 0));
    out.set(head);
    this.#head = EMPTY;
    const at = writeRows(this.#rows, scratch, this.#form, out, head.length);
    if (isLast) writeRangeTail(more, count, out, at);
    return out;
  }

  /** Puts the next rows into `scratch` and returns their encoded length. */
  #pickRows(): number {
    const { view, at } = this.#rows;
    const { names } = this.#prepared;
    scratch.length = 0;
    let bytes = 0;
    while (this.#row < names.length && bytes < CHUNK_BYTES) {
      view.slotsOf(names.subarray(this.#row, this.#row + ROWS_PER_LOOK), at, undefined, looked);
      for (let i = 0; i < looked.length && bytes < CHUNK_BYTES; i++, this.#row++) {
        const slot = looked.slots[i]! as Slot;
        pushSlot(scratch, slot);
        bytes += 1 + sizeDelimited(keyValueSize(view, slot, this.#form));
      }
    }
    return bytes;
  }
}
