// Encodes a watch event as one `events` field of a WatchResponse, with the previous key-value pair when the
// watcher wants it.

import type { Revision } from "../../base/brand.ts";
import { allocate } from "../../base/bytes.ts";
import { ColdDataError } from "../../base/cold-data.ts";
import { NO_SLOT, type Slot, type ValueReader } from "../../core/mvcc/contract.ts";
import { KeyValueForm, keyValueSize, writeKeyValue } from "../../core/mvcc/key-value.ts";
import type { Store } from "../../core/mvcc/store.ts";
import type { EventEncoder } from "../../core/watch/hub.ts";
import { CorruptionError } from "../../storage/log/errors.ts";
import { sizeDelimited, writeVarint32 } from "../../wire/writer.ts";

/** Field numbers: WatchResponse.events 11; Event.type 1, kv 2, prev_kv 3. */
const EVENTS_TAG = 0x5a;
const TYPE_TAG = 0x08;
const KV_TAG = 0x12;
const PREV_KV_TAG = 0x1a;
const DELETE = 1;

export function eventEncoder(store: Store, reader: ValueReader): EventEncoder {
  const encode = (slot: Slot, withPrevious: boolean, compacted: number): Uint8Array => {
    const isDelete = store.isTombstone(slot);
    const previous = withPrevious ? visiblePrevious(store, slot, compacted) : NO_SLOT;
    const kvSize = keyValueSize(store, slot, KeyValueForm.Full);
    const previousSize = previous === NO_SLOT ? 0 : keyValueSize(store, previous, KeyValueForm.Full);
    const size =
      (isDelete ? 2 : 0) +
      1 +
      sizeDelimited(kvSize) +
      (previous === NO_SLOT ? 0 : 1 + sizeDelimited(previousSize));
    const out = allocate(1 + sizeDelimited(size));
    out[0] = EVENTS_TAG;
    let at = writeVarint32(size, out, 1);
    if (isDelete) {
      out[at++] = TYPE_TAG;
      out[at++] = DELETE;
    }
    out[at++] = KV_TAG;
    at = writeVarint32(kvSize, out, at);
    at = writeKeyValue(store, slot, KeyValueForm.Full, reader, out, at);
    if (previous === NO_SLOT) return out;
    out[at++] = PREV_KV_TAG;
    at = writeVarint32(previousSize, out, at);
    writeKeyValue(store, previous, KeyValueForm.Full, reader, out, at);
    return out;
  };
  return (slot, withPrevious, compacted) => {
    try {
      return encode(slot, withPrevious, compacted);
    } catch (error) {
      if (error instanceof CorruptionError || error instanceof ColdDataError) return error;
      throw error;
    }
  };
}

/**
 * Returns the key's row at the revision before the event. There is none if the event created the key, or if that
 * revision is compacted.
 */
function visiblePrevious(store: Store, slot: Slot, compacted: number): Slot {
  const main = store.mainOf(slot);
  if (!store.isTombstone(slot) && store.createRevisionOf(slot) === main) return NO_SLOT;
  if (main - 1 < compacted) return NO_SLOT;
  const previous = store.previousOf(slot);
  // A txn can change a key more than once.
  if (previous !== NO_SLOT && store.mainOf(previous) < main) return previous;
  return store.find(store.keyOf(slot), (main - 1) as Revision);
}
