// When a read misses the cache, lists the rows that it will need next, so that their values are prefetched together.
import { ColdDataError } from "../../base/cold-data.ts";
import type { Slot, SlotList, SlotView } from "./contract.ts";

/** Returns false if no more rows are wanted. */
export function addRow(cold: ColdDataError, view: SlotView, slot: Slot): boolean {
  return cold.add(view.fileOf(slot), view.offsetOf(slot), view.valueLengthOf(slot));
}

/** Returns false if no more rows are wanted. */
export function addRows(cold: ColdDataError, view: SlotView, rows: SlotList): boolean {
  for (let i = 0; i < rows.length; i++) if (!addRow(cold, view, rows.slots[i] as Slot)) return false;
  return true;
}

/** Takes a caught error, adds the rows if it is a ColdDataError, and returns it. */
export function withRows(error: unknown, view: SlotView, rows: SlotList): unknown {
  if (error instanceof ColdDataError) addRows(error, view, rows);
  return error;
}
