// Estimates the steps that a request will take, from the number of keys in its ranges. An estimate only decides which
// lane a request waits in (base/lanes.ts), and must never change a result. It stops counting at LANE_SIZE_MAX, which
// keeps it cheap.
import { isSingleKey } from "../../base/key.ts";
import { LANE_SIZE_MAX } from "../../base/lanes.ts";
import {
  type Compare,
  CompareTarget,
  type RangeRequest,
  type RequestOp,
  SortTarget,
  type TxnRequest,
} from "../../wire/generated/etcdserverpb.ts";
import { NO_SLOT } from "../mvcc/contract.ts";
import type { Store } from "../mvcc/store.ts";
import { BYTES_PER_STEP, expectedValue, VALUE_STEPS } from "./compare.ts";
import { LATER_KEYS_MIN } from "./later-range.ts";
import { allTxns } from "./txn-tree.ts";

/** Decoding an operation, and finding or writing its key. */
const OP_STEPS = 32;
const DELETED_KEY_STEPS = 4;
const SORTED_KEY_STEPS = 16;

type Index = Pick<Store, "indexedKeysIn">;
type KeyRange = Pick<RangeRequest, "key" | "rangeEnd">;

function stepsOver(
  store: Index,
  { key, rangeEnd }: KeyRange,
  perKey: number,
  keysMax = LANE_SIZE_MAX / perKey,
): number {
  if (isSingleKey(rangeEnd)) return OP_STEPS;
  return OP_STEPS + perKey * Math.min(keysMax, store.indexedKeysIn(key, rangeEnd, keysMax));
}

function sumOf<T>(items: readonly T[], stepsOf: (item: T) => number): number {
  let steps = 0;
  for (let i = 0; i < items.length && steps < LANE_SIZE_MAX; i++) steps += stepsOf(items[i]!);
  return steps;
}

function compareSteps(store: Index, compare: Compare): number {
  const readsValues = compare.target === CompareTarget.VALUE;
  return stepsOver(
    store,
    compare,
    readsValues ? VALUE_STEPS + expectedValue(compare).length / BYTES_PER_STEP : 1,
  );
}

function rangeSteps(store: Index, range: RangeRequest): number {
  return stepsOver(store, range, range.sortTarget === SortTarget.KEY ? 1 : SORTED_KEY_STEPS);
}

/** Finding and ordering the rows of these ranges. */
export function rangesSteps(store: Index, ranges: readonly RangeRequest[]): number {
  return sumOf(ranges, (range) => rangeSteps(store, range));
}

/** Reading the current value of a key, and encoding it in a response. */
export function valueSteps(store: Store, key: Uint8Array): number {
  const slot = store.find(key, store.currentRevision);
  return slot === NO_SLOT ? 0 : (2 * store.valueLengthOf(slot)) / BYTES_PER_STEP;
}

export function deleteSteps(store: Index, request: KeyRange): number {
  return stepsOver(store, request, DELETED_KEY_STEPS);
}

/** Evaluating the compares of a txn, and finding the rows of its ranges. */
export function readSteps(store: Index, request: TxnRequest): number {
  return txnSteps(store, request, rangeSteps);
}

/** Applying a txn that writes. Its large ranges are read later, so they count only up to that limit. */
export function applySteps(store: Index, request: TxnRequest): number {
  return txnSteps(store, request, appliedRangeSteps);
}

function appliedRangeSteps(store: Index, range: RangeRequest): number {
  return stepsOver(store, range, VALUE_STEPS, LATER_KEYS_MIN);
}

/** Both branches count, because it is not known yet which one will run. */
function txnSteps(store: Index, request: TxnRequest, ofRange: typeof rangeSteps): number {
  const ofOp = ({ request: op }: RequestOp): number => {
    if (op?.case === "requestRange") return ofRange(store, op.value);
    return op?.case === "requestDeleteRange" ? deleteSteps(store, op.value) : OP_STEPS;
  };
  return sumOf(
    allTxns(request),
    ({ compare, success, failure }) =>
      sumOf(compare, (each) => compareSteps(store, each)) + sumOf(success, ofOp) + sumOf(failure, ofOp),
  );
}

/** Like applySteps, for a txn that uses only single keys and has no nested txn. Allocates nothing. */
export function plainSteps({ compare, success, failure }: TxnRequest): number {
  return OP_STEPS * (compare.length + success.length + failure.length);
}
