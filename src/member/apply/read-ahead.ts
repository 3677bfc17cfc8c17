// While the store is cold, uses the time of an entry's flush to prefetch what applying it will need: the values that it
// compares, and the previous values for its caller and for watchers. It only saves time, so it may guess wrong.
import type { ColdDataError } from "../../base/cold-data.ts";
import { NO_SLOT } from "../../core/mvcc/contract.ts";
import { type Entry, EntryType } from "../../storage/log/contract.ts";
import { DecodeError } from "../../wire/decode-error.ts";
import { decodeEntryRequest } from "../../wire/entry-request.ts";
import { CompareTarget, type RequestOp } from "../../wire/generated/etcdserverpb.ts";
import type { Replica } from "../replica.ts";

/** Larger entries take long to decode, and a member that is further behind would not use the values in time. */
const ENTRY_BYTES_MAX = 64 << 10;
const ENTRIES_AHEAD_MAX = 256;

type Parts = Pick<Replica, "log" | "store" | "hub" | "proposals" | "engine">;

export function readAhead(replica: Parts, entries: readonly Entry[]): void {
  const { log, store, engine } = replica;
  if (!log.values.isCold) return;
  let cold: ColdDataError | undefined;
  for (const { type, index, data } of entries) {
    if (index > engine.appliedIndex + ENTRIES_AHEAD_MAX) break;
    if (type !== EntryType.Normal || data.length > ENTRY_BYTES_MAX) continue;
    for (const key of keysReadBy(replica, data)) {
      const slot = store.find(key, store.currentRevision);
      if (slot === NO_SLOT) continue;
      const location = [store.fileOf(slot), store.offsetOf(slot), store.valueLengthOf(slot)] as const;
      if (cold !== undefined) cold.add(...location);
      else cold = log.values.coldAt(...location);
    }
  }
  cold?.whenRead(() => {});
}

function keysReadBy({ hub, proposals }: Parts, data: Uint8Array): Uint8Array[] {
  try {
    const { header, put, deleteRange, txn } = decodeEntryRequest(data);
    const isAwaited = header !== undefined && proposals.has(header.id);
    const writes = [put, deleteRange, ...(txn?.success ?? []).map(writeOf)];
    const compares = (txn?.compare ?? []).filter(({ target }) => target === CompareTarget.VALUE);
    const replaced = writes.flatMap((write) =>
      write !== undefined && ((isAwaited && write.prevKv) || hub.wantsPrevious(write.key)) ? [write] : [],
    );
    return [...compares, ...replaced].map(({ key }) => key);
  } catch (error) {
    if (error instanceof DecodeError) return [];
    throw error;
  }
}

function writeOf({ request }: RequestOp): { key: Uint8Array; prevKv: boolean } | undefined {
  return request?.case === "requestPut" || request?.case === "requestDeleteRange" ? request.value : undefined;
}
