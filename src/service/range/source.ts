// Streams a long list without ever holding it in memory. A first pass over the index computes the message length, which
// gRPC sends before the message. A second pass encodes the rows while the client reads them. Both passes read a pinned
// revision in steps, so concurrent writes do not change the list, and a slow client does not block writes.

import type { Revision } from "../../base/brand.ts";
import { allocate, copyBytes } from "../../base/bytes.ts";
import { type ColdCall, ColdDataError } from "../../base/cold-data.ts";
import { type EtcdError, errors } from "../../base/errors.ts";
import type { Pace, Steps } from "../../base/pace.ts";
import { formOf } from "../../core/apply/range.ts";
import type { RangeCursor, Slot, SlotList } from "../../core/mvcc/contract.ts";
import { KeyValueForm, keyValueSize } from "../../core/mvcc/key-value.ts";
import { newSlotList } from "../../core/mvcc/slot-list.ts";
import type { Store } from "../../core/mvcc/store.ts";
import type { PacedWaiter } from "../../member/reads/paced-work.ts";
import { retryLater } from "../../member/reads/retry-later.ts";
import type { Replica } from "../../member/replica.ts";
import type { MessageSource } from "../../ports/call.ts";
import { sizeDelimited } from "../../wire/writer.ts";
import { addFollowing, logWait, type Reply, rangeTailSize, writeRangeTail, writeRows } from "./parts.ts";
import { BlockPlan, type RowBlockCache } from "./row-block-cache.ts";

/** Maximum rows read for one chunk, and keys visited to find them: below 2 ms of the event loop. */
const ROWS_PER_STEP = 4096;
/** Rows measured between two checks of the pace, and the cost of one row in steps. */
const MEASURED_ROWS = 512;
const MEASURE_COST = 4;
/**
 * Target length of a chunk. The first limit is for keys-only lists, the second for lists with values, whose chunks
 * consist of several row blocks. A single large row may exceed the target.
 */
const CHUNK_BYTES_MAX = 64 << 10;
const BLOCKS_BYTES_MAX = 256 << 10;

const scratch: SlotList = newSlotList(ROWS_PER_STEP);
const plan = new BlockPlan();

/**
 * Streams a plain range (keys in order, no filters). Its revision stays pinned until the last byte is sent.
 */
export function streamRange(reply: Reply): void {
  const { replica, request, at } = reply;
  const key = copyBytes(request.key);
  const end = copyBytes(request.rangeEnd);
  const { store, pacedWork } = replica;
  const limit = request.limit > 0 ? request.limit : Number.MAX_SAFE_INTEGER;
  const shape: Shape = { form: formOf(request), limit };
  const list = new List(reply, store, shape, () => store.cursor(key, end, at));
  // Fast if `at` is the current revision. Rows of an old revision are counted during the first pass.
  const counted = store.countIfFast(key, end, at);
  pacedWork.run(() => measure(store, store.cursor(key, end, at), shape, counted, pacedWork.pace), list, {
    call: reply.call,
  });
  logWait(reply);
}

/** Settings that apply to every row of the response. */
type Shape = { readonly form: KeyValueForm; readonly limit: number };

type Measured = { readonly rows: number; readonly rowBytes: number; readonly count: number };

/** The first pass: counts rows and bytes. */
function* measure(
  store: Store,
  cursor: RangeCursor,
  { form, limit }: Shape,
  counted: number | undefined,
  pace: Pace,
): Steps<Measured> {
  let walked = 0;
  let rows = 0;
  let rowBytes = 0;
  while (!cursor.done && (counted === undefined || rows < Math.min(limit, counted))) {
    scratch.length = 0;
    const found = cursor.next(scratch, MEASURED_ROWS, MEASURED_ROWS);
    walked += found;
    if (rows < limit) store.prefetch(scratch);
    for (let i = 0; i < found && rows < limit; i++, rows++) {
      rowBytes += 1 + sizeDelimited(keyValueSize(store, scratch.slots[i] as Slot, form));
    }
    pace.left -= MEASURE_COST * MEASURED_ROWS;
    if (pace.left <= 0) yield;
  }
  return { rows, rowBytes, count: counted ?? walked };
}

/** Waits for the first pass, and then starts sending. */
class List implements PacedWaiter<Measured> {
  readonly #reply: Reply;
  readonly #store: Store;
  readonly #shape: Shape;
  readonly #newCursor: () => RangeCursor;
  readonly #revision: Revision;
  readonly #pin: { release(): void };

  constructor(reply: Reply, store: Store, shape: Shape, newCursor: () => RangeCursor) {
    this.#reply = reply;
    this.#store = store;
    this.#shape = shape;
    this.#newCursor = newCursor;
    this.#revision = store.currentRevision;
    this.#pin = store.pin(reply.at);
  }

  refusal(): EtcdError | undefined {
    return this.#reply.callers.recheckAuth(this.#reply.call);
  }

  done(measured: Measured, busyMillis: number): void {
    const { call, replica, at } = this.#reply;
    const source = new ListSource(
      this.#reply,
      this.#store,
      this.#newCursor(),
      this.#shape,
      measured,
      this.#revision,
      this.#pin,
      busyMillis,
    );
    replica.longReads.send(call, source, this.#store, at);
    call.end();
  }

  failed(error: EtcdError): void {
    this.#reply.call.fail(error);
    this.#reply.replica.rangeTimer.endStreamed(0);
    this.#pin.release();
  }
}

class ListSource implements MessageSource {
  readonly totalBytes: number;
  readonly #replica: Replica;
  readonly #call: ColdCall;
  /** Encoded when the length is announced, because a later term may need another byte. */
  readonly #header: Uint8Array;
  readonly #rowBlocks: RowBlockCache;
  /**
   * The store that the cursor reads. If the member has since received a snapshot, this is no longer its current store.
   */
  readonly #store: Store;
  readonly #cursor: RangeCursor;
  readonly #shape: Shape;
  readonly #measured: Measured;
  readonly #pin: { release(): void };
  readonly #rowsPerStep: number;
  /** Encoded chunks that are not sent yet, in reverse order. */
  readonly #encoded: Uint8Array[] = [];
  #aligned = false;
  #rowsLeft: number;
  #stage: "header" | "rows" | "tail" = "header";
  #busyMillis: number;

  constructor(
    { replica, headers, rowBlocks, call }: Reply,
    store: Store,
    cursor: RangeCursor,
    shape: Shape,
    measured: Measured,
    revision: Revision,
    pin: { release(): void },
    busyMillis: number,
  ) {
    this.#replica = replica;
    this.#call = call;
    this.#header = allocate(headers.size(revision));
    headers.write(revision, this.#header, 0);
    this.#rowBlocks = rowBlocks;
    this.#store = store;
    this.#cursor = cursor;
    this.#shape = shape;
    this.#measured = measured;
    this.#pin = pin;
    this.#rowsLeft = measured.rows;
    this.#busyMillis = busyMillis;
    const average = Math.max(1, measured.rowBytes / Math.max(1, measured.rows));
    const bytes = shape.form === KeyValueForm.Full ? BLOCKS_BYTES_MAX : CHUNK_BYTES_MAX;
    this.#rowsPerStep = Math.max(1, Math.min(ROWS_PER_STEP, Math.floor(bytes / average)));
    this.totalBytes =
      this.#header.length + measured.rowBytes + rangeTailSize(isCut(measured), measured.count);
  }

  next(_bytesMax: number, wake: () => void): Uint8Array | EtcdError | undefined {
    const { clock } = this.#replica;
    const started = clock.now();
    try {
      const chunk = this.#next();
      // All visited keys were deleted at that revision: continue in the next turn.
      if (chunk === undefined) clock.endOfTurn(wake);
      return chunk;
    } catch (error) {
      const first = scratch.slots[0]! as Slot;
      if (error instanceof ColdDataError) {
        this.#cursor.goBackBefore(first);
        addFollowing(error, this.#store, this.#cursor, this.#rowsLeft);
      }
      const refusal = retryLater(this.#replica.ownDamage, error, wake, this.#call);
      // The rows of this step are read again.
      this.#cursor.goBackBefore(first);
      this.#encoded.length = 0;
      this.#aligned = false;
      return refusal;
    } finally {
      this.#busyMillis += clock.now() - started;
    }
  }

  #next(): Uint8Array | EtcdError | undefined {
    if (this.#store.retired) return errors.compacted;
    if (this.#stage === "header") {
      this.#stage = this.#rowsLeft > 0 ? "rows" : "tail";
      return this.#header;
    }
    const made = this.#encoded.pop();
    if (made !== undefined) return made;
    if (this.#stage === "rows") return this.#rows();
    const { count } = this.#measured;
    const more = isCut(this.#measured);
    const out = allocate(rangeTailSize(more, count));
    writeRangeTail(more, count, out, 0);
    return out;
  }

  release(): void {
    this.#replica.rangeTimer.endStreamed(this.#busyMillis);
    this.#pin.release();
  }

  #rows(): Uint8Array | EtcdError | undefined {
    scratch.length = 0;
    const found = this.#cursor.next(scratch, Math.min(this.#rowsPerStep, this.#rowsLeft), ROWS_PER_STEP);
    // Pinning the revision keeps every row that the first pass measured, so a missing row means corruption. The
    // announced length can then no longer be reached.
    if (found === 0) return this.#cursor.done ? errors.corrupt : undefined;
    this.#store.prefetch(scratch);
    const { form } = this.#shape;
    const given = form === KeyValueForm.Full ? this.#gather(found) : found;
    this.#rowsLeft -= given;
    if (this.#rowsLeft === 0) this.#stage = "tail";
    return this.#encoded.pop() ?? this.#encode(found, form);
  }

  /**
   * Encodes the rows as row blocks. If the last block may continue after these rows, it is left for the next
   * step. Returns the number of encoded rows.
   */
  #gather(found: number): number {
    const rowBlocks = this.#rowBlocks;
    rowBlocks.plan(scratch, plan, this.#aligned);
    let given = found;
    if (plan.open && plan.length > 1 && found < this.#rowsLeft) {
      given = plan.dropLast();
      this.#cursor.goBackTo(scratch.slots[given - 1]! as Slot);
    }
    this.#aligned = plan.aligned;
    rowBlocks.gather(scratch, plan, this.#encoded);
    this.#encoded.reverse();
    return given;
  }

  #encode(found: number, form: KeyValueForm): Uint8Array {
    const view = this.#store;
    let size = 0;
    for (let i = 0; i < found; i++) {
      size += 1 + sizeDelimited(keyValueSize(view, scratch.slots[i] as Slot, form));
    }
    const out = allocate(size);
    writeRows({ view, reader: this.#replica.reader }, scratch, form, out, 0);
    return out;
  }
}

function isCut({ rows, count }: Measured): boolean {
  return count > rows;
}
