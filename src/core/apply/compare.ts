// Evaluates the compares of a txn as etcd does (etcdserver/txn of 3.7): in one pass while an entry is applied, or in
// steps at a pinned revision.

import { compareBytes, EMPTY } from "../../base/bytes.ts";
import { ColdDataError } from "../../base/cold-data.ts";
import { isSingleKey } from "../../base/key.ts";
import { awaitCold, type Pace, type Steps } from "../../base/pace.ts";
import { type Compare, CompareResult, CompareTarget } from "../../wire/generated/etcdserverpb.ts";
import type { Slot, SlotList } from "../mvcc/contract.ts";
import { newSlotList } from "../mvcc/slot-list.ts";
import type { RowSource } from "./pick-rows.ts";

/** Reading a value costs about as much as looking at this many keys. */
export const VALUE_STEPS = 16;
/** Comparing this many bytes of a value costs about one step. */
export const BYTES_PER_STEP = 256;
const KEYS_PER_SLICE = 512;

/** This list can be shared between computations, because it never holds rows across a yield. */
const slice = newSlotList(KEYS_PER_SLICE);

type Progress = { rows: number };

/**
 * Whether all keys in the compare's range satisfy it. Overwrites `scratch`. It skips `progress.rows` keys, and
 * updates that number if a value is unreadable.
 */
export function holds(source: RowSource, compare: Compare, scratch: SlotList, progress?: Progress): boolean {
  scratch.length = 0;
  source.view.range(compare.key, compare.rangeEnd, source.at, Number.MAX_SAFE_INTEGER, scratch);
  return scratch.length === 0 ? holdsWithoutKeys(compare) : holdsForRows(source, compare, scratch, progress);
}

/** Like holds(), but yields periodically. */
export function* holdsInSteps(source: RowSource, compare: Compare, pace: Pace): Steps<boolean> {
  const rowSteps =
    compare.target === CompareTarget.VALUE ? VALUE_STEPS + expectedValue(compare).length / BYTES_PER_STEP : 1;
  if (pace.left <= 0) yield;
  if (isSingleKey(compare.rangeEnd)) {
    pace.left -= VALUE_STEPS + rowSteps;
    for (;;) {
      try {
        return holds(source, compare, slice);
      } catch (error) {
        yield* awaitCold(error, pace);
      }
    }
  }
  const cursor = source.view.cursor(compare.key, compare.rangeEnd, source.at);
  let isEmpty = true;
  while (!cursor.done) {
    if (pace.left <= 0) yield;
    slice.length = 0;
    if (cursor.next(slice, Math.ceil(KEYS_PER_SLICE / rowSteps), KEYS_PER_SLICE) > 0) isEmpty = false;
    pace.left -= Math.max(KEYS_PER_SLICE, slice.length * rowSteps);
    try {
      if (!holdsForRows(source, compare, slice)) return false;
    } catch (error) {
      cursor.goBackBefore(slice.slots[0] as Slot);
      yield* awaitCold(error, pace);
    }
  }
  return !isEmpty || holdsWithoutKeys(compare);
}

/** A missing key has version, revisions and lease 0, and no value. */
function holdsWithoutKeys(compare: Compare): boolean {
  if (compare.target === CompareTarget.VALUE) return false;
  return resultHolds(compare, compareNumbers(0, numberWanted(compare)));
}

function holdsForRows(source: RowSource, compare: Compare, rows: SlotList, progress?: Progress): boolean {
  let i = progress?.rows ?? 0;
  try {
    for (; i < rows.length; i++)
      if (!resultHolds(compare, compareRow(source, compare, rows.slots[i] as Slot))) return false;
    return true;
  } catch (error) {
    if (progress !== undefined) progress.rows = i;
    if (!(error instanceof ColdDataError)) throw error;
    const { view } = source;
    for (let next = progress?.rows ?? 0; next < rows.length; next++) {
      const slot = rows.slots[next] as Slot;
      if (
        !error.add(view.fileOf(slot), view.offsetOf(slot), comparedBytes(view, slot, expectedValue(compare)))
      )
        break;
    }
    throw error;
  }
}

export function expectedValue({ targetUnion }: Compare): Uint8Array {
  return targetUnion?.case === "value" ? targetUnion.value : EMPTY;
}

/** Reading one byte more than the request's value is enough to decide the order, however large the stored value is. */
function comparedBytes(view: RowSource["view"], slot: Slot, wanted: Uint8Array): number {
  return Math.min(view.valueLengthOf(slot), wanted.length + 1);
}

function compareRow({ view, reader }: RowSource, compare: Compare, slot: Slot): number {
  switch (compare.target) {
    case CompareTarget.VALUE: {
      const wanted = expectedValue(compare);
      const length = comparedBytes(view, slot, wanted);
      return compareBytes(reader.readValue(view.fileOf(slot), view.offsetOf(slot), length), wanted);
    }
    case CompareTarget.CREATE:
      return compareNumbers(view.createRevisionOf(slot), numberWanted(compare));
    case CompareTarget.MOD:
      return compareNumbers(view.mainOf(slot), numberWanted(compare));
    case CompareTarget.VERSION:
      return compareNumbers(view.versionOf(slot), numberWanted(compare));
    case CompareTarget.LEASE:
      return compareNumbers(view.leaseOf(slot), numberWanted(compare));
    default:
      // etcd treats an unknown target as equal.
      return 0;
  }
}

/**
 * Returns the number to compare with. As in etcd, returns 0 if the field that the request sets does not match the
 * compare's target.
 */
function numberWanted(compare: Compare): number | bigint {
  const union = compare.targetUnion;
  if (union === undefined) return 0;
  switch (compare.target) {
    case CompareTarget.CREATE:
      return union.case === "createRevision" ? union.value : 0;
    case CompareTarget.MOD:
      return union.case === "modRevision" ? union.value : 0;
    case CompareTarget.VERSION:
      return union.case === "version" ? union.value : 0;
    case CompareTarget.LEASE:
      return union.case === "lease" ? union.value : 0;
    default:
      return 0;
  }
}

function compareNumbers(a: number | bigint, b: number | bigint): number {
  return a < b ? -1 : a > b ? 1 : 0;
}

function resultHolds(compare: Compare, order: number): boolean {
  switch (compare.result) {
    case CompareResult.EQUAL:
      return order === 0;
    case CompareResult.NOT_EQUAL:
      return order !== 0;
    case CompareResult.GREATER:
      return order > 0;
    case CompareResult.LESS:
      return order < 0;
    default:
      return true;
  }
}
