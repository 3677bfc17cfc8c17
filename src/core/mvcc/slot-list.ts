// Functions for SlotList, a growable list that callers reuse so that ranges create no garbage.
import type { Slot, SlotList } from "./contract.ts";

/** Filling a longer list costs far more than allocating it again. */
const KEPT_SLOTS_MAX = 16_384;

export function newSlotList(capacity = 64): SlotList {
  return { slots: new Int32Array(capacity), length: 0 };
}

/** Empties a long-lived list, and frees the memory that one large operation has added to it. */
export function clearSlots(list: SlotList): void {
  list.length = 0;
  if (list.slots.length > KEPT_SLOTS_MAX) list.slots = new Int32Array(KEPT_SLOTS_MAX);
}

/** Reserves space for `more` further slots. */
export function reserveSlots(list: SlotList, more: number): void {
  const need = list.length + more;
  if (need <= list.slots.length) return;
  const grown = new Int32Array(Math.max(need, list.slots.length * 2, 64));
  grown.set(list.slots.subarray(0, list.length));
  list.slots = grown;
}

export function pushSlot(list: SlotList, slot: Slot): void {
  if (list.length === list.slots.length) reserveSlots(list, 1);
  list.slots[list.length++] = slot;
}

/** Appends the first `count` of `slots`. */
export function pushSlots(list: SlotList, slots: Int32Array, count: number): void {
  reserveSlots(list, count);
  list.slots.set(count === slots.length ? slots : slots.subarray(0, count), list.length);
  list.length += count;
}
