// Applies puts and deletes within a write txn: single requests, txn branches and lease revocations.

import { assert } from "../../base/assert.ts";
import type { LeaseId, Revision } from "../../base/brand.ts";
import { EMPTY } from "../../base/bytes.ts";
import { IdMap } from "../../base/client-maps.ts";
import { crc32c } from "../../base/crc32c.ts";
import { rethrowUnlessUnreadable } from "../../base/damaged-data.ts";
import { type EtcdError, errors } from "../../base/errors.ts";
import { isSingleKey, keyFromBytes, keyToBytes, type RangeEnd } from "../../base/key.ts";
import { ZERO_BYTE } from "../../base/key-range.ts";
import {
  createRangeRequest,
  type DeleteRangeRequest,
  type DeleteRangeResponse,
  type PutRequest,
  type PutResponse,
} from "../../wire/generated/etcdserverpb.ts";
import type { KeyValue } from "../../wire/generated/mvccpb.ts";
import type { AttachedKeys } from "../lease/attached-keys.ts";
import { type FileNumber, NO_SLOT, type Slot, type SlotList, type WriteTxn } from "../mvcc/contract.ts";
import { KeyValueForm } from "../mvcc/key-value.ts";
import { pushSlot } from "../mvcc/slot-list.ts";
import { type ApplyContext, offsetInFile } from "./context.ts";
import { headerOf } from "./header.ts";
import { keysScanned, type LaterRange, laterRange, mustDefer, type Reads } from "./later-range.ts";
import { RESPONSE_ROWS_MAX } from "./response-budget.ts";
import { keyValuesOf, mustWait, rowBytes } from "./rows.ts";

const NO_FILE = 0 as FileNumber;
/**
 * A lease with at least this many keys, and at least 1/WALK_SHARE of all keys, is revoked in one pass over the store.
 */
const WALKED_LEASE_KEYS_MIN = 64;
const WALK_SHARE = 16;
/** When at least this many keys are deleted, it is worth checking for leases that lose all their keys. */
const COUNTED_KEYS_MIN = 64;

/** Runs etcd's checks of a put against the state before the txn. Returns undefined if the put may be applied. */
export function checkPut(context: ApplyContext, request: PutRequest, at: Revision): EtcdError | undefined {
  if (request.lease !== 0n && context.lessor.lookup(request.lease as LeaseId) === undefined)
    return errors.leaseNotFound;
  if (!request.ignoreValue && !request.ignoreLease) return undefined;
  return context.store.find(request.key, at) === NO_SLOT ? errors.keyNotFound : undefined;
}

/** Applies a checked put. The response header contains only the revision. */
export function put(context: ApplyContext, txn: WriteTxn, request: PutRequest, reads: Reads): PutResponse {
  const { store, lessor, entry, counts } = context;
  counts.puts++;
  counts.putBytes += request.key.length + request.value.length;
  // etcd reads the previous value in these cases, and counts that as a range.
  if (request.prevKv || request.ignoreValue || request.ignoreLease) counts.ranges++;
  const previous = store.find(request.key, txn.readRevision);
  const response: PutResponse = { header: headerOf(txn.mainRevision), prevKv: undefined };
  let file = request.value.length === 0 ? NO_FILE : entry.file;
  let offset = request.value.length === 0 ? 0 : offsetInFile(entry, request.value);
  let length = request.value.length;
  let lease = request.lease as LeaseId;
  if (previous !== NO_SLOT) {
    if (request.prevKv && !readPrevious(context, previous, response))
      reads.later.push(laterPrevious(txn, request, response));
    if (request.ignoreValue) {
      file = store.fileOf(previous);
      offset = store.offsetOf(previous);
      length = store.valueLengthOf(previous);
    }
    const previousLease = store.leaseOf(previous);
    if (request.ignoreLease) lease = previousLease;
    if (previousLease !== 0n && previousLease !== lease)
      lessor.detach(previousLease, keyFromBytes(request.key));
  }
  // A requested lease still exists: it was checked before, and no earlier op of a txn can revoke it. A kept one may not,
  // because an imported or salvaged database can have a key without its lease. etcd panics then.
  const hasLease = lease !== 0n && (!request.ignoreLease || lessor.lookup(lease) !== undefined);
  if (hasLease) lessor.attach(lease, keyFromBytes(request.key));
  const slot = txn.put(request.key, lease, file, offset, length);
  txn.setChecksum(
    slot,
    request.ignoreValue && previous !== NO_SLOT ? store.checksumOf(previous) : crc32c(request.value),
  );
  pushSlot(context.changed, slot);
  return response;
}

/** Applies a delete. The response header contains the revision after the delete. */
export function deleteRange(
  context: ApplyContext,
  txn: WriteTxn,
  request: DeleteRangeRequest,
  reads: Reads,
): DeleteRangeResponse {
  context.counts.deletes++;
  if (request.prevKv) context.counts.ranges++;
  const prevKvs = request.prevKv && context.budget.isOpen ? deletedRows(context, txn, request, reads) : [];
  const deleted = deleteKeys(context, txn, request.key, request.rangeEnd);
  return { header: headerOf(revisionAfter(txn)), deleted, prevKvs };
}

/** The revision to report for the txn: the new revision if it has changed something, otherwise the current one. */
export function revisionAfter(txn: WriteTxn): Revision {
  return txn.changes > 0 ? txn.mainRevision : ((txn.mainRevision - 1) as Revision);
}

/**
 * Deletes [key, end) and detaches the keys from their leases. Appends the tombstones to the entry's changes.
 */
export function deleteKeys(context: ApplyContext, txn: WriteTxn, key: Uint8Array, end: RangeEnd): number {
  const { store, lessor, changed, scratch } = context;
  if (lessor.size > 0) {
    scratch.length = 0;
    store.range(key, end, txn.readRevision, Number.MAX_SAFE_INTEGER, scratch);
    detachRows(context, scratch);
  }
  return txn.delete(key, end, changed);
}

function detachRows(context: ApplyContext, rows: SlotList): void {
  const { store, lessor } = context;
  const emptied = rows.length < COUNTED_KEYS_MIN ? undefined : emptyLeases(context, rows);
  for (let i = 0; i < rows.length; i++) {
    const slot = rows.slots[i] as Slot;
    const lease = store.leaseOf(slot);
    if (lease !== 0n && emptied?.has(lease) !== true) lessor.detach(lease, keyFromBytes(store.keyOf(slot)));
  }
}

/**
 * Finds the leases that lose all their keys, detaches those keys in bulk, and returns the leases. Detaching keys one by
 * one would take longer than deleting them.
 */
function emptyLeases({ store, lessor }: ApplyContext, rows: SlotList): IdMap<LeaseId, true> {
  const counts = new IdMap<LeaseId, { readonly lease: LeaseId; keys: number }>();
  let last: { readonly lease: LeaseId; keys: number } | undefined;
  for (let i = 0; i < rows.length; i++) {
    const lease = store.leaseOf(rows.slots[i] as Slot);
    if (lease === 0n) continue;
    if (last?.lease !== lease) last = counts.get(lease) ?? { lease, keys: 0 };
    if (last.keys++ === 0) counts.set(lease, last);
  }
  const emptied = new IdMap<LeaseId, true>();
  for (const { lease, keys } of counts.values()) if (lessor.detachAll(lease, keys)) emptied.set(lease, true);
  return emptied;
}

/**
 * Deletes the keys of a revoked lease, in order. If the lease has a large share of the store's keys, one pass over the
 * store is faster than looking up each key.
 */
export function deleteLeased(context: ApplyContext, txn: WriteTxn, lease: LeaseId, keys: AttachedKeys): void {
  const { store, changed, counts } = context;
  counts.deletes += keys.size;
  // The pass also visits the deleted keys that are not compacted yet.
  const keysMax = WALK_SHARE * keys.size;
  const walks =
    keys.size >= WALKED_LEASE_KEYS_MIN && store.indexedKeysIn(EMPTY, ZERO_BYTE, keysMax) < keysMax;
  if (walks && txn.deleteLeased(lease, keys.size, changed)) return;
  for (const key of [...keys].sort()) {
    const deleted = txn.delete(keyToBytes(key), EMPTY, changed);
    assert(
      deleted === 1 && store.leaseOf(store.previousOf(changed.slots[changed.length - 1] as Slot)) === lease,
      "a revocation deletes only the keys of its lease",
    );
  }
}

/** Returns false if the value is damaged or cold, or must wait for memory. */
function readPrevious(context: ApplyContext, slot: Slot, response: PutResponse): boolean {
  const { scratch } = context;
  scratch.length = 0;
  pushSlot(scratch, slot);
  const rows = soundRows(context, scratch);
  response.prevKv = rows?.[0];
  return rows !== undefined;
}

function laterPrevious(txn: WriteTxn, { key }: PutRequest, response: PutResponse): LaterRange {
  const fill: LaterRange["fill"] = ({ kvs }) => {
    response.prevKv = kvs[0];
  };
  return laterRange({ ...createRangeRequest(), key }, fill, txn.readRevision, txn.changes || undefined);
}

/** Returns undefined if a value is damaged or cold, or if the rows must wait for memory. */
function soundRows(context: ApplyContext, rows: SlotList): KeyValue[] | undefined {
  if (context.budget.isOpen && mustWait(context, rows, KeyValueForm.Full)) return undefined;
  try {
    return keyValuesOf(context, rows, KeyValueForm.Full);
  } catch (error) {
    rethrowUnlessUnreadable(error);
    return undefined;
  }
}

/** A long list is returned empty, and is filled when its deferred range has been read. */
function deletedRows(
  context: ApplyContext,
  txn: WriteTxn,
  request: DeleteRangeRequest,
  reads: Reads,
): KeyValue[] {
  const { store, scratch } = context;
  const range = { ...createRangeRequest(), key: request.key, rangeEnd: request.rangeEnd };
  if (!mustDefer(reads, keysScanned(store, range, true))) {
    scratch.length = 0;
    store.range(request.key, request.rangeEnd, txn.readRevision, Number.MAX_SAFE_INTEGER, scratch);
    const found = soundRows(context, scratch);
    if (found !== undefined) return found;
  }
  const rows: KeyValue[] = [];
  const fill: LaterRange["fill"] = ({ kvs }) => {
    rows.length = 0;
    for (const row of kvs) rows.push(row);
  };
  reads.later.push(laterRange(range, fill, txn.readRevision, txn.changes || undefined));
  return rows;
}

/** Returns an error if the delete's response would be too large in the current state. Such a delete is not proposed. */
export function checkDeleteResponseSize(
  context: ApplyContext,
  request: DeleteRangeRequest,
): EtcdError | undefined {
  if (!request.prevKv || isSingleKey(request.rangeEnd)) return undefined;
  const { store, scratch, budget } = context;
  scratch.length = 0;
  store.range(request.key, request.rangeEnd, store.currentRevision, RESPONSE_ROWS_MAX + 1, scratch);
  budget.begin(true);
  budget.admits(scratch.length, rowBytes(context, scratch, KeyValueForm.Full));
  return budget.refused;
}
