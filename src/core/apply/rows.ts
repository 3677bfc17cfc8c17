// Builds the KeyValue messages of a reply. All bytes of a list are copied into one allocation, after the size
// limit has been checked.
import { allocate, EMPTY } from "../../base/bytes.ts";
import type { KeyValue } from "../../wire/generated/mvccpb.ts";
import { withRows } from "../mvcc/cold-rows.ts";
import type { Slot, SlotList } from "../mvcc/contract.ts";
import { KeyValueForm } from "../mvcc/key-value.ts";
import type { ApplyContext } from "./context.ts";

/** Total size of keys and values, computed from the index without reading values. */
export function rowBytes({ store }: Pick<ApplyContext, "store">, rows: SlotList, form: KeyValueForm): number {
  let bytes = 0;
  for (let i = 0; i < rows.length; i++) {
    const slot = rows.slots[i] as Slot;
    bytes += store.keyLengthOf(slot);
    if (form === KeyValueForm.Full) bytes += store.valueLengthOf(slot);
  }
  return bytes;
}

/** Whether the rows of a write's response must be read later, when there is memory for them. */
export function mustWait(context: ApplyContext, rows: SlotList, form: KeyValueForm): boolean {
  const { budget } = context;
  return !budget.memory.hasRoom && budget.mustWait(rows.length, rowBytes(context, rows, form));
}

/** Returns no rows when they do not all fit into the reply. Throws a DamagedDataError if a value is unreadable. */
export function keyValuesOf(context: ApplyContext, rows: SlotList, form: KeyValueForm): KeyValue[] {
  const { budget } = context;
  const bytes = rowBytes(context, rows, form);
  if (!budget.admits(rows.length, bytes)) return [];
  try {
    return readKeyValues(context, rows, form, bytes);
  } catch (error) {
    // They are charged again when they are read later.
    budget.refund(rows.length, bytes);
    throw error;
  }
}

/** `bytes` is the result of `rowBytes`. Throws a DamagedDataError if a value is unreadable. */
export function readKeyValues(
  { store, reader }: Pick<ApplyContext, "store" | "reader">,
  rows: SlotList,
  form: KeyValueForm,
  bytes: number,
): KeyValue[] {
  const memory = allocate(bytes);
  let at = 0;
  const take = (length: number): Uint8Array => {
    at += length;
    return new Uint8Array(memory.buffer, memory.byteOffset + at - length, length);
  };
  const found: KeyValue[] = [];
  for (let i = 0; i < rows.length; i++) {
    const slot = rows.slots[i] as Slot;
    store.copyKeyOf(slot, memory, at);
    const key = take(store.keyLengthOf(slot));
    const length = form === KeyValueForm.Full ? store.valueLengthOf(slot) : 0;
    try {
      if (length > 0) memory.set(reader.readValue(store.fileOf(slot), store.offsetOf(slot), length), at);
    } catch (error) {
      throw withRows(error, store, rows);
    }
    found.push({
      key,
      createRevision: store.createRevisionOf(slot),
      modRevision: store.mainOf(slot),
      version: store.versionOf(slot),
      value: length === 0 ? EMPTY : take(length),
      lease: form === KeyValueForm.KeysOnly ? 0n : store.leaseOf(slot),
    });
  }
  return found;
}
