// Checks the cost of a write txn before it is proposed: its CPU time (an entry is applied in one turn) and the memory
// for its response. The checks run in steps and never change the store.
import { type EtcdError, errors, isEtcdError } from "../../base/errors.ts";
import { isSingleKey } from "../../base/key.ts";
import { COVER_STEPS, newKeyCover } from "../../base/key-cover.ts";
import type { Pace, Steps } from "../../base/pace.ts";
import {
  type Compare,
  CompareTarget,
  createRangeRequest,
  type DeleteRangeRequest,
  type RangeRequest,
  type RequestOp,
  type TxnRequest,
} from "../../wire/generated/etcdserverpb.ts";
import type { Slot } from "../mvcc/contract.ts";
import { KeyValueForm } from "../mvcc/key-value.ts";
import { BYTES_PER_STEP, expectedValue, holds, holdsInSteps, VALUE_STEPS } from "./compare.ts";
import type { ApplyContext } from "./context.ts";
import type { RowSource } from "./pick-rows.ts";
import { formOf, isWanted, readRevision } from "./range.ts";
import { checkPlan } from "./txn.ts";
import { allTxns, isTxn, planTxn } from "./txn-tree.ts";

/**
 * The base limit on steps per entry, which amounts to tens of milliseconds. A step costs about as much as scanning a
 * key.
 */
const ENTRY_STEPS_MAX = 1 << 20;
/** In addition, the compares and deletes of an entry may scan all keys this many times, and all values once. */
const STORE_PASSES_MAX = 4;
/** Limited because each range at an old revision pins that revision while the entry is applied. */
const OLD_RANGES_MAX = 16_384;
/**
 * The limit on compares and operations in nested txns, unless --max-txn-ops is higher. That flag limits each level
 * separately, so its default allows 300,000 operations in three levels.
 */
const NESTED_OPS_MAX = 16_384;
/** Counting this many keys costs one step, because the index counts whole leaves at a time. */
const KEYS_COUNTED_PER_STEP = 16;
const KEYS_PER_SLICE = 512;
/** A branch that reads up to this many single keys is not checked, because that would take longer than applying it. */
const FEW_READS_MAX = 16;

type KeyRange = { readonly key: Uint8Array; readonly rangeEnd: Uint8Array };
const ALL_KEYS: KeyRange = { key: Uint8Array.of(0), rangeEnd: Uint8Array.of(0) };

/** Returns false for a typical txn, which uses only single keys, reads few of them, and needs neither of the checks in this file. */
export function mayBeExpensive({ compare, success, failure }: TxnRequest): boolean {
  return compare.some(isOverRange) || isExpensive(success) || isExpensive(failure);
}

function isExpensive(branch: readonly RequestOp[]): boolean {
  return branch.some(mayUseMany) || hasManyReads(branch);
}

/** Reads of single keys also add up: to a large response, or to more pinned revisions than OLD_RANGES_MAX. */
function hasManyReads(branch: readonly RequestOp[]): boolean {
  if (branch.length <= FEW_READS_MAX) return false;
  let reads = 0;
  return branch.some((op) => isRead(op) && ++reads > FEW_READS_MAX);
}

function isRead({ request: op }: RequestOp): boolean {
  if (op?.case === "requestPut" || op?.case === "requestDeleteRange") return op.value.prevKv;
  return op?.case === "requestRange";
}

/**
 * Reads the values that a txn of single keys compares, and throws a DamagedDataError if one is unreadable. If that were
 * found only after the txn is committed, a member without a sound copy could apply no further entry.
 */
export function readCompared({ store, reader, scratch }: ApplyContext, { compare }: TxnRequest): void {
  for (const each of compare)
    if (isOfValue(each)) holds({ view: store, reader, at: store.currentRevision }, each, scratch);
}

function isOfValue({ target }: Compare): boolean {
  return target === CompareTarget.VALUE;
}

function isOverRange({ rangeEnd }: KeyRange): boolean {
  return !isSingleKey(rangeEnd);
}

function mayUseMany({ request: op }: RequestOp): boolean {
  if (op?.case === "requestRange" || op?.case === "requestDeleteRange") return isOverRange(op.value);
  return op?.case === "requestTxn";
}

/** The operations of a branch that may run while its entry is applied. Both branches of nested txns count. */
type Work = {
  readonly compares: Compare[];
  readonly deletes: DeleteRangeRequest[];
  readonly puts: Uint8Array[];
  oldRanges: number;
};

/**
 * Rejects a txn that has too many operations or scans too many keys. Both branches count, because the result of the
 * compares may change before the txn is applied.
 */
export function* checkTxnWork(
  context: ApplyContext,
  request: TxnRequest,
  opsMax: number,
  pace: Pace,
): Steps<EtcdError | undefined> {
  let nestedOps = 0;
  for (const { compare, success, failure } of allTxns(request).slice(1))
    nestedOps += compare.length + success.length + failure.length;
  if (nestedOps > Math.max(NESTED_OPS_MAX, opsMax)) return errors.tooManyOps;
  for (const branch of [request.success, request.failure]) {
    const work = yield* workOf(request.compare, branch, pace);
    if (yield* isTooMuch(context, work, pace)) return errors.tooManyOps;
  }
  return undefined;
}

function* workOf(compares: readonly Compare[], branch: readonly RequestOp[], pace: Pace): Steps<Work> {
  const work: Work = {
    compares: compares.filter(isOverRange),
    deletes: [],
    puts: [],
    oldRanges: 0,
  };
  const ops = branch.toReversed();
  for (let next = ops.pop(); next !== undefined; next = ops.pop()) {
    const op = next.request;
    if (op?.case === "requestTxn") {
      const { compare, success, failure } = op.value;
      for (const each of compare) if (isOverRange(each)) work.compares.push(each);
      for (const each of success.concat(failure).reverse()) ops.push(each);
      pace.left -= compare.length;
    } else if (op?.case === "requestRange") {
      if (op.value.revision > 0) work.oldRanges++;
    } else if (op !== undefined) {
      if (op.case === "requestPut") work.puts.push(op.value.key);
      else if (isOverRange(op.value)) work.deletes.push(op.value);
    }
    if (--pace.left <= 0) yield;
  }
  return work;
}

function* isTooMuch({ store }: ApplyContext, work: Work, pace: Pace): Steps<boolean> {
  const { compares, deletes, puts } = work;
  if (work.oldRanges > OLD_RANGES_MAX) return true;
  if (compares.length + deletes.length <= 1) return false;
  const ownKeys = yield* newKeyCover(deletes.length > 0 ? puts : [], pace);
  function* keysIn({ key, rangeEnd }: KeyRange): Steps<number> {
    if (pace.left <= 0) yield;
    const stored = store.indexedKeysIn(key, rangeEnd, Number.MAX_SAFE_INTEGER);
    const { from, to } = ownKeys.indexesOf(key, rangeEnd);
    pace.left -= 2 * COVER_STEPS + stored / KEYS_COUNTED_PER_STEP;
    return stored + to - from;
  }
  let keySteps = 0;
  let valueSteps = 0;
  let allKeys: number | undefined;
  for (const each of [...compares, ...deletes]) {
    const keys = yield* keysIn(each);
    keySteps += keys;
    if ("target" in each && each.target === CompareTarget.VALUE) {
      const bytes = Math.min(store.liveBytes, keys * expectedValue(each).length);
      valueSteps += VALUE_STEPS * keys + bytes / BYTES_PER_STEP;
    }
    if (Math.max(keySteps, valueSteps) <= ENTRY_STEPS_MAX) continue;
    allKeys ??= yield* keysIn(ALL_KEYS);
    if (keySteps > ENTRY_STEPS_MAX + STORE_PASSES_MAX * allKeys) return true;
    if (valueSteps > ENTRY_STEPS_MAX + VALUE_STEPS * allKeys + store.liveBytes / BYTES_PER_STEP) return true;
  }
  return false;
}

/**
 * Rejects a txn whose response would be too large in the current state. Throws a DamagedDataError if a compared value is
 * unreadable; see `readCompared`.
 */
export function* checkResponseSize(
  context: ApplyContext,
  request: TxnRequest,
  pace: Pace,
): Steps<EtcdError | undefined> {
  const { compare, success, failure } = request;
  const readsMany = [success, failure].some((branch) => branch.some(mayReadMany) || hasManyReads(branch));
  if (!readsMany && !compare.some(isOfValue)) return undefined;
  const { budget, store, reader } = context;
  const source = { view: store, reader, at: store.currentRevision };
  const pin = store.pin(source.at);
  try {
    const taken = yield* succeedingTxns(source, request, pace);
    const plan = planTxn(request, (txn) => taken.has(txn));
    if (checkPlan(context, plan, source.at) !== undefined) return undefined;
    const size = { rows: 0, bytes: 0 };
    for (const op of plan.ops) {
      if (--pace.left <= 0) yield;
      const range = rangeReadBy(op);
      if (range === undefined) continue;
      const at = readRevision(store, range.revision, source.at);
      if (isEtcdError(at)) continue;
      const older = at === source.at ? undefined : store.pin(at);
      try {
        yield* measure(context, { view: store, reader, at }, range, size, pace);
      } finally {
        older?.release();
      }
      budget.begin(true);
      if (!budget.admits(size.rows, size.bytes)) return budget.refused;
    }
    return undefined;
  } finally {
    pin.release();
  }
}

function mayReadMany(op: RequestOp): boolean {
  return isTxn(op) || (mayUseMany(op) && rangeReadBy(op) !== undefined);
}

/** Returns the range of keys that an operation reads into the response. */
function rangeReadBy({ request: op }: RequestOp): RangeRequest | undefined {
  if (op?.case === "requestRange") return op.value.countOnly ? undefined : op.value;
  if (op?.case === "requestPut" && op.value.prevKv) return { ...createRangeRequest(), key: op.value.key };
  if (op?.case !== "requestDeleteRange" || !op.value.prevKv) return undefined;
  return { ...createRangeRequest(), key: op.value.key, rangeEnd: op.value.rangeEnd };
}

/** Returns the txns, including nested ones, that would be executed in the current state and whose compares succeed. */
function* succeedingTxns(source: RowSource, request: TxnRequest, pace: Pace): Steps<Set<TxnRequest>> {
  const succeeding = new Set<TxnRequest>();
  const txns = [request];
  for (let txn = txns.pop(); txn !== undefined; txn = txns.pop()) {
    let succeeds = true;
    for (const compare of txn.compare) succeeds &&= yield* holdsInSteps(source, compare, pace);
    if (succeeds) succeeding.add(txn);
    const branch = succeeds ? txn.success : txn.failure;
    for (const { request: op } of branch) if (op?.case === "requestTxn") txns.push(op.value);
    pace.left -= COVER_STEPS + branch.length;
    if (pace.left <= 0) yield;
  }
  return succeeding;
}

/** Adds the size of a range's rows to `size`. Ignores the sort order, so that no values need to be read. */
function* measure(
  { scratch }: ApplyContext,
  { view, at }: RowSource,
  request: RangeRequest,
  size: { rows: number; bytes: number },
  pace: Pace,
): Steps<void> {
  const cursor = view.cursor(request.key, request.rangeEnd, at);
  const hasValues = formOf(request) === KeyValueForm.Full;
  let left = request.limit > 0 ? request.limit : Number.MAX_SAFE_INTEGER;
  while (!cursor.done && left > 0) {
    if (pace.left <= 0) yield;
    scratch.length = 0;
    cursor.next(scratch, KEYS_PER_SLICE, KEYS_PER_SLICE);
    pace.left -= isOverRange(request) || request.revision > 0 ? KEYS_PER_SLICE : VALUE_STEPS;
    for (let i = 0; i < scratch.length && left > 0; i++) {
      const slot = scratch.slots[i] as Slot;
      if (!isWanted(view, slot, request)) continue;
      left--;
      size.rows++;
      size.bytes += view.keyLengthOf(slot) + (hasValues ? view.valueLengthOf(slot) : 0);
    }
  }
}
