// Encodes a row as mvccpb.KeyValue, directly into the caller's buffer. Hashes require exactly etcd's bytes, so every
// caller uses the same encoding: fields are in numeric order, and zero values are omitted.
import { NO_LEASE } from "../../base/brand.ts";
import { sizeBigint, sizeUint64Number, writeBigint, writeUint64Number } from "../../wire/writer.ts";
import type { Slot, SlotView, ValueReader } from "./contract.ts";

/** Which fields are written. */
export const KeyValueForm = {
  /** As sent to clients. A tombstone has key and mod_revision, as in a DELETE event. */
  Full: 0,
  /** Without value and lease: keys_only in etcd 3.7, which reads only the index. */
  KeysOnly: 1,
  /** Without value: keys_only with a sort by value, for which etcd reads the rows. */
  NoValue: 2,
  /** As stored and hashed by etcd's backend. A tombstone has only its key. */
  Stored: 3,
} as const;
export type KeyValueForm = (typeof KeyValueForm)[keyof typeof KeyValueForm];

/** Tags of the fields of mvccpb.KeyValue. */
export const KEY_TAG = 0x0a;
export const CREATE_REVISION_TAG = 0x10;
export const MOD_REVISION_TAG = 0x18;
export const VERSION_TAG = 0x20;
export const VALUE_TAG = 0x2a;
export const LEASE_TAG = 0x30;
/** Maximum size of a KeyValue without key and value. */
export const KEY_VALUE_OVERHEAD_MAX = 64;

export function keyValueSize(view: SlotView, slot: Slot, form: KeyValueForm): number {
  const key = view.keyLengthOf(slot);
  // `etcdutl snapshot restore --bump-revision` leaves a marker row, which is stored as zero bytes.
  if (key === 0 && form === KeyValueForm.Stored) return 0;
  let size = key === 0 ? 0 : 1 + sizeUint64Number(key) + key;
  if (view.isTombstone(slot)) {
    return form === KeyValueForm.Stored ? size : size + 1 + sizeUint64Number(view.mainOf(slot));
  }
  const create = view.createRevisionOf(slot);
  const version = view.versionOf(slot);
  if (create > 0) size += 1 + sizeUint64Number(create);
  size += 1 + sizeUint64Number(view.mainOf(slot));
  if (version > 0) size += 1 + sizeUint64Number(version);
  if (form === KeyValueForm.KeysOnly) return size;
  if (form !== KeyValueForm.NoValue) {
    const length = view.valueLengthOf(slot);
    if (length > 0) size += 1 + sizeUint64Number(length) + length;
  }
  const lease = view.leaseOf(slot);
  return lease === NO_LEASE ? size : size + 1 + sizeBigint(lease);
}

/** Writes keyValueSize bytes to `into` at `at`, and returns the offset after them. */
export function writeKeyValue(
  view: SlotView,
  slot: Slot,
  form: KeyValueForm,
  values: ValueReader,
  into: Uint8Array,
  at: number,
): number {
  let place = writeKeyValueHead(view, slot, form, into, at);
  if (form !== KeyValueForm.Full && form !== KeyValueForm.Stored) {
    return form === KeyValueForm.NoValue ? writeKeyValueTail(view, slot, into, place) : place;
  }
  const length = view.valueLengthOf(slot);
  if (length > 0) {
    values.copyValue(view.fileOf(slot), view.offsetOf(slot), length, into, place, view.checksumOf(slot));
    place += length;
  }
  return writeKeyValueTail(view, slot, into, place);
}

/** Writes everything before the value's bytes. The value and writeKeyValueTail must follow. */
export function writeKeyValueHead(
  view: SlotView,
  slot: Slot,
  form: KeyValueForm,
  into: Uint8Array,
  at: number,
): number {
  let place = at;
  const key = view.keyLengthOf(slot);
  if (key > 0) {
    into[place] = KEY_TAG;
    place = writeUint64Number(key, into, place + 1);
    place += view.copyKeyOf(slot, into, place);
  } else if (form === KeyValueForm.Stored) return place;
  const tombstone = view.isTombstone(slot);
  if (tombstone && form === KeyValueForm.Stored) return place;
  if (!tombstone) {
    const create = view.createRevisionOf(slot);
    if (create > 0) {
      into[place] = CREATE_REVISION_TAG;
      place = writeUint64Number(create, into, place + 1);
    }
  }
  into[place] = MOD_REVISION_TAG;
  place = writeUint64Number(view.mainOf(slot), into, place + 1);
  if (tombstone) return place;
  const version = view.versionOf(slot);
  if (version > 0) {
    into[place] = VERSION_TAG;
    place = writeUint64Number(version, into, place + 1);
  }
  if (form !== KeyValueForm.Full && form !== KeyValueForm.Stored) return place;
  const length = view.valueLengthOf(slot);
  if (length === 0) return place;
  into[place] = VALUE_TAG;
  return writeUint64Number(length, into, place + 1);
}

/** Writes everything after the value's bytes. */
export function writeKeyValueTail(view: SlotView, slot: Slot, into: Uint8Array, at: number): number {
  const lease = view.leaseOf(slot);
  if (lease === NO_LEASE) return at;
  into[at] = LEASE_TAG;
  return writeBigint(lease, into, at + 1);
}
