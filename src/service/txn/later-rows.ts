// Completes the response to a write whose rows were too many to read while it was applied. They are read in steps, at
// the revisions that the write has pinned, and those pins must be released on every path.
import { asCold } from "../../base/cold-data.ts";
import { type EtcdError, errors } from "../../base/errors.ts";
import { awaitCold, type Pace, type Steps } from "../../base/pace.ts";
import type { Applied } from "../../core/apply/applier.ts";
import { BYTES_PER_STEP, VALUE_STEPS } from "../../core/apply/compare.ts";
import type { ApplyContext } from "../../core/apply/context.ts";
import { rangesSteps } from "../../core/apply/estimate.ts";
import {
  type LaterRange,
  type LaterRanges,
  releaseLater,
  type WithLater,
} from "../../core/apply/later-range.ts";
import { formOf } from "../../core/apply/range.ts";
import { afterApplied, RESPONSE_ROWS_MAX } from "../../core/apply/response-budget.ts";
import { readKeyValues, rowBytes } from "../../core/apply/rows.ts";
import { addRow } from "../../core/mvcc/cold-rows.ts";
import type { KeyName, SlotList } from "../../core/mvcc/contract.ts";
import { pushSlot } from "../../core/mvcc/slot-list.ts";
import type { PacedWaiter } from "../../member/reads/paced-work.ts";
import type { Replica } from "../../member/replica.ts";
import type { Waiter } from "../../member/requests/proposals.ts";
import type { ServerCall } from "../../ports/call.ts";
import type { KeyValue } from "../../wire/generated/mvccpb.ts";
import { type Prepared, prepare } from "../range/ordered-reply.ts";

/** With values of the default maximum size, one slice copies 24 MB. */
const ROWS_PER_SLICE = 16;
const ROWS_AHEAD_MAX = 4096;

type Host = Pick<Replica, "applyContext" | "pacedWork" | "responseRoom">;

/** Passes the result on to `next` once its response has all rows. */
export class LaterRowsWaiter implements Waiter {
  readonly #replica: Host;
  readonly #call: ServerCall;
  readonly #next: Waiter;

  constructor(replica: Host, call: ServerCall, next: Waiter) {
    this.#replica = replica;
    this.#call = call;
    this.#next = next;
  }

  applied(result: Applied): void {
    const later = (result.response as WithLater<object> | undefined)?.later;
    if (later !== undefined && result.error === undefined) {
      this.#read(result, later);
      return;
    }
    if (later !== undefined) releaseLater(later);
    this.#next.applied(result);
  }

  failed(error: EtcdError): void {
    this.#next.failed(error);
  }

  #read(result: Applied, later: LaterRanges): void {
    const { applyContext, pacedWork } = this.#replica;
    const { store } = applyContext;
    const end = (error: EtcdError | undefined): void => {
      releaseLater(later);
      if (error === undefined) this.#next.applied(result);
      else if (!this.#call.done) this.#next.failed(error);
    };
    const waiter: PacedWaiter<EtcdError | undefined> = {
      // If a snapshot has replaced the store, the rows are gone even though the write was applied.
      refusal: () => (store.retired ? errors.timeout : undefined),
      done: end,
      failed: end,
    };
    const size = rangesSteps(
      store,
      later.ranges.map(({ request }) => request),
    );
    pacedWork.run(() => fillAll(this.#replica, this.#call, later), waiter, { call: this.#call, size });
  }
}

/** Returns an error if the rows are too large. */
function* fillAll(replica: Host, call: ServerCall, later: LaterRanges): Steps<EtcdError | undefined> {
  const [context, { pace }] = [replica.applyContext, replica.pacedWork];
  // One batch of entries may contain thousands of these writes, so their reads never start in the turn that applies it.
  yield;
  const { store, reader, budget } = context;
  const prepared: Prepared[] = [];
  let [rows, bytes] = [0, later.bytes];
  for (const range of later.ranges) {
    const { request, at, changes } = range;
    const found = yield* prepare({ view: store, reader, at, changes }, request, pace);
    prepared.push(found);
    yield* eachSlice(context, range, found, pace, (slots) => {
      bytes += rowBytes(context, slots, formOf(request));
      return slots.length;
    });
    rows += found.names.length;
    // Stop here, because the response is already too large and will be rejected.
    if (rows > RESPONSE_ROWS_MAX) break;
  }
  const { memory } = budget;
  if (!memory.hasRoom && !budget.fitsNow(rows, bytes)) {
    pace.wait = (wake) => replica.responseRoom.wait({ bytes, call, wake });
    yield;
  }
  budget.begin(true);
  if (!budget.admits(rows, bytes)) return afterApplied(budget.refused!);
  // The rows are read over several turns, in which other responses must not take their room.
  const charged = budget.bytes;
  budget.hold(bytes);
  memory.responses += charged;
  try {
    for (const [i, range] of later.ranges.entries()) yield* fill(context, range, prepared[i]!, pace);
  } finally {
    budget.release(bytes);
    memory.responses -= charged;
    memory.wakeIfRoom();
  }
  return undefined;
}

function* fill(context: ApplyContext, range: LaterRange, found: Prepared, pace: Pace): Steps<void> {
  const form = formOf(range.request);
  const kvs: KeyValue[] = [];
  yield* eachSlice(context, range, found, pace, (slots) => {
    const bytes = rowBytes(context, slots, form);
    kvs.push(...readKeyValues(context, slots, form, bytes));
    return slots.length * VALUE_STEPS + bytes / BYTES_PER_STEP;
  });
  range.fill({ kvs, more: found.more, count: found.count });
}

/**
 * `visit` returns the steps that it has used. Rows can move between two turns, so it must not keep the
 * slots. It is called again if it meets a cold value.
 */
function* eachSlice(
  { store, scratch }: ApplyContext,
  { at, changes }: LaterRange,
  { names }: Prepared,
  pace: Pace,
  visit: (slots: SlotList) => number,
): Steps<void> {
  for (let from = 0; from < names.length;) {
    if (pace.left <= 0) yield;
    scratch.length = 0;
    for (const name of names.subarray(from, from + ROWS_PER_SLICE))
      pushSlot(scratch, store.slotOf(name as KeyName, at, changes));
    try {
      pace.left -= visit(scratch);
      from += ROWS_PER_SLICE;
    } catch (error) {
      const cold = asCold(error);
      for (const name of names.subarray(from + ROWS_PER_SLICE, from + ROWS_AHEAD_MAX))
        if (!addRow(cold, store, store.slotOf(name as KeyName, at, changes))) break;
      yield* awaitCold(cold, pace);
    }
  }
}
