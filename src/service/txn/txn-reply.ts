// Serves read-only transactions whose compares or ranges cover many keys. Both are read in steps from pinned revisions,
// and the response is encoded while the client reads it. A response can be many times the size of the store, so it must
// never be held in memory as a whole.

import type { Revision } from "../../base/brand.ts";
import { allocate } from "../../base/bytes.ts";
import { type EtcdError, errors } from "../../base/errors.ts";
import { isSingleKey } from "../../base/key.ts";
import type { Pace, Steps } from "../../base/pace.ts";
import { holdsInSteps, VALUE_STEPS } from "../../core/apply/compare.ts";
import type { ApplyContext } from "../../core/apply/context.ts";
import { readSteps } from "../../core/apply/estimate.ts";
import { headerOf } from "../../core/apply/header.ts";
import { OLD_KEY_WEIGHT } from "../../core/apply/later-range.ts";
import type { RowSource } from "../../core/apply/pick-rows.ts";
import { readRevision } from "../../core/apply/range.ts";
import { rowBytes } from "../../core/apply/rows.ts";
import { checkPlan } from "../../core/apply/txn.ts";
import { KeyValueForm } from "../../core/mvcc/key-value.ts";
import type { Pin } from "../../core/mvcc/pins.ts";
import type { PacedWaiter } from "../../member/reads/paced-work.ts";
import type { MessageSource, ServerCall } from "../../ports/call.ts";
import {
  CompareTarget,
  encodeRangeResponse,
  encodeTxnResponse,
  type RangeRequest,
  type RequestOp,
  type TxnRequest,
} from "../../wire/generated/etcdserverpb.ts";
import { sizeDelimited, writeVarint32 } from "../../wire/writer.ts";
import { keepRows, OrderedSource, type Prepared, prepare } from "../range/ordered-reply.ts";
import type { Ranges } from "../range/parts.ts";

/** A transaction that looks at up to this many keys and bytes is served in one step. */
const SHORT_KEYS = 1000;
const SHORT_BYTES = 4 << 20;
/** Tags of TxnResponse.responses, and of ResponseOp.response_range in it. */
const [RESPONSES_TAG, RANGE_TAG] = [0x1a, 0x0a];

type PinnedRange = { readonly request: RangeRequest; readonly rows: RowSource; readonly pin: Pin };
type Branch = { readonly ranges: readonly PinnedRange[]; readonly refused: EtcdError | undefined };
type Outcome = { readonly succeeded: boolean; readonly prepared: readonly Prepared[] };

/** Whether the transaction may look at more keys or bytes than are read in one step, or than fit into the memory now. */
export function isLongTxn(
  { store, scratch, budget }: ApplyContext,
  { compare, success, failure }: TxnRequest,
): boolean {
  let keys = 0;
  let bytes = 0;
  for (const { key, rangeEnd, target } of compare) {
    const weight = target === CompareTarget.VALUE && !isSingleKey(rangeEnd) ? VALUE_STEPS : 1;
    keys += weight * store.indexedKeysIn(key, rangeEnd, SHORT_KEYS);
  }
  for (const { request } of [...success, ...failure]) {
    if (request?.case !== "requestRange") continue;
    const { key, rangeEnd, revision } = request.value;
    if (revision > 0 && !isSingleKey(rangeEnd)) return true;
    keys += revision > 0 ? OLD_KEY_WEIGHT : store.indexedKeysIn(key, rangeEnd, SHORT_KEYS);
    if (keys > SHORT_KEYS) return true;
    scratch.length = 0;
    store.range(key, rangeEnd, store.currentRevision, SHORT_KEYS, scratch);
    bytes += rowBytes({ store }, scratch, KeyValueForm.Full);
  }
  return keys > SHORT_KEYS || bytes > SHORT_BYTES || !budget.fitsNow(keys, bytes);
}

/**
 * Serves the transaction. `request` must own its bytes. `observed` gets the error, if any, and the processing time in
 * milliseconds.
 */
export function serveLongTxn(
  { replica, callers, headers }: Pick<Ranges, "replica" | "callers" | "headers">,
  call: ServerCall,
  request: TxnRequest,
  observed: (error: EtcdError | undefined, busyMillis: number) => void,
): void {
  const { store, reader, applyContext, pacedWork } = replica;
  const revision = store.currentRevision;
  // Both branches are checked and pinned now, because a compaction may run while the compares are evaluated.
  const pinned = (ops: readonly RequestOp[]): Branch => {
    const refused = checkPlan(applyContext, { ops }, revision);
    if (refused !== undefined) return { ranges: [], refused };
    const ranges = ops.map((op): PinnedRange => {
      const range = op.request!.value as RangeRequest;
      const at = readRevision(store, range.revision, revision) as Revision;
      return { request: range, rows: { view: store, reader, at }, pin: store.pin(at) };
    });
    return { ranges, refused };
  };
  const [success, failure] = [pinned(request.success), pinned(request.failure)];
  const comparesPin = store.pin(revision);
  const header = headers.at(revision);
  const release = ({ ranges }: Branch): void => {
    for (const { pin } of ranges) pin.release();
  };
  const releaseAll = (): void => {
    comparesPin.release();
    release(success);
    release(failure);
  };
  const { counts } = applyContext;
  function* read(pace: Pace): Steps<Outcome> {
    let succeeded = true;
    for (let i = 0; succeeded && i < request.compare.length; i++) {
      counts.ranges++;
      succeeded = yield* holdsInSteps({ view: store, reader, at: revision }, request.compare[i]!, pace);
    }
    const prepared: Prepared[] = [];
    for (const range of (succeeded ? success : failure).ranges)
      prepared.push(yield* prepare(range.rows, range.request, pace));
    return { succeeded, prepared };
  }
  const refusal = () => callers.recheckAuth(call) ?? (store.retired ? errors.compacted : undefined);
  const waiter: PacedWaiter<Outcome> = {
    refusal,
    done: ({ succeeded, prepared }, busyMillis) => {
      const { ranges, refused } = succeeded ? success : failure;
      if (refused !== undefined || !keepRows(call, prepared)) {
        waiter.failed(refused ?? errors.tooManyRequests);
        return;
      }
      comparesPin.release();
      release(succeeded ? failure : success);
      const counted = counts.total;
      counts.ranges += ranges.length;
      counts.ended(counted);
      const head = encodeTxnResponse({ header, succeeded, responses: [] });
      observed(undefined, busyMillis);
      const sources = ranges.map(({ request: range, rows, pin }, i) => {
        const inner = encodeRangeResponse({ header: headerOf(revision), kvs: [], more: false, count: 0 });
        return new OrderedSource({ replica, call }, rows, range, prepared[i]!, inner, pin);
      });
      const oldest = ranges.reduce<number>((at, { rows }) => Math.min(at, rows.at), revision);
      call.observer?.branchRead(request, succeeded);
      replica.longReads.send(call, new TxnSource(head, sources), store, oldest);
      call.end();
    },
    failed: (error) => {
      releaseAll();
      if (!call.done && error !== refusal()) observed(error, 0);
      call.fail(error);
    },
  };
  pacedWork.run(() => read(pacedWork.pace), waiter, { call, size: readSteps(store, request) });
}

/** Concatenates the responses of all ranges, each in its ResponseOp. */
class TxnSource implements MessageSource {
  readonly totalBytes: number;
  readonly #ranges: readonly OrderedSource[];
  #head: Uint8Array | undefined;
  /** The current range, and how many of its bytes remain. */
  #at = -1;
  #left = 0;

  constructor(head: Uint8Array, ranges: readonly OrderedSource[]) {
    this.#head = head;
    this.#ranges = ranges;
    let bytes = head.length;
    for (const { totalBytes } of ranges) bytes += 1 + sizeDelimited(1 + sizeDelimited(totalBytes));
    this.totalBytes = bytes;
  }

  next(bytesMax: number, wake: () => void): Uint8Array | EtcdError | undefined {
    const head = this.#head;
    this.#head = undefined;
    if (head !== undefined && head.length > 0) return head;
    if (this.#left === 0) return this.#beginRange();
    const chunk = this.#ranges[this.#at]!.next(bytesMax, wake);
    if (chunk instanceof Uint8Array) this.#left -= chunk.length;
    return chunk;
  }

  release(): void {
    for (const range of this.#ranges) range.release();
  }

  #beginRange(): Uint8Array {
    const { totalBytes } = this.#ranges[++this.#at]!;
    this.#left = totalBytes;
    const inner = 1 + sizeDelimited(totalBytes);
    const out = allocate(1 + sizeDelimited(inner) - totalBytes);
    out[0] = RESPONSES_TAG;
    const at = writeVarint32(inner, out, 1);
    out[at] = RANGE_TAG;
    writeVarint32(totalBytes, out, at + 1);
    return out;
  }
}
