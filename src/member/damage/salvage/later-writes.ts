// The readable entries after a gap in the log. Their effect may depend on the lost ones, so they are either only named,
// or applied to give a state that may never have existed.
import { latin1FromBytes } from "../../../base/bytes.ts";
import { rethrowUnlessDamage } from "../../../base/damaged-data.ts";
import { InapplicableError } from "../../../base/inapplicable.ts";
import { costOfTxn } from "../../../core/apply/quota.ts";
import { callerOf, txnRefusal } from "../../../core/apply/refusal.ts";
import { applyTxn } from "../../../core/apply/txn.ts";
import { allTxns } from "../../../core/apply/txn-tree.ts";
import { NO_SLOT, type Slot, type ValueReader } from "../../../core/mvcc/contract.ts";
import { newSlotList } from "../../../core/mvcc/slot-list.ts";
import type { Store } from "../../../core/mvcc/store.ts";
import { EntryType } from "../../../storage/log/contract.ts";
import type { FoundEntry } from "../../../storage/log/remains/log-remains.ts";
import { DecodeError } from "../../../wire/decode-error.ts";
import { decodeEntryRequest } from "../../../wire/entry-request.ts";
import {
  CompareResult,
  CompareTarget,
  type DeleteRangeRequest,
  type TxnRequest,
} from "../../../wire/generated/etcdserverpb.ts";
import type { InternalRaftRequest } from "../../../wire/generated/raft-internal.ts";
import type { StoppedState } from "../../snapshot/backup.ts";
import { replayContext, replayer } from "../../snapshot/replayer.ts";

function requestIn({ type }: FoundEntry, data: Uint8Array): InternalRaftRequest | undefined {
  try {
    return type === EntryType.Normal ? decodeEntryRequest(data) : undefined;
  } catch (error) {
    if (error instanceof DecodeError) return undefined;
    throw error;
  }
}

/** Adds the keys that the entries may have put, and those of `store` that they may have deleted. */
export function addChangedKeys(
  keys: Set<string>,
  entries: readonly FoundEntry[],
  reader: ValueReader,
  store: Store,
): void {
  const [rows, revoked] = [newSlotList(), new Set<bigint>()];
  const add = (key: Uint8Array): void => void keys.add(latin1FromBytes(key));
  const addRange = ({ key, rangeEnd }: DeleteRangeRequest): void => {
    rows.length = 0;
    store.range(key, rangeEnd, store.currentRevision, Number.MAX_SAFE_INTEGER, rows);
    for (let i = 0; i < rows.length; i++) add(store.keyOf(rows.slots[i] as Slot));
  };
  for (const entry of entries) {
    const data = reader.readValue(entry.file, entry.offset, entry.length);
    const { put, deleteRange, txn, leaseRevoke } = requestIn(entry, data) ?? {};
    if (put !== undefined) add(put.key);
    if (deleteRange !== undefined) addRange(deleteRange);
    if (leaseRevoke !== undefined) revoked.add(leaseRevoke.id);
    for (const { success, failure } of txn === undefined ? [] : allTxns(txn))
      for (const { request } of [...success, ...failure]) {
        if (request?.case === "requestPut") add(request.value.key);
        if (request?.case === "requestDeleteRange") addRange(request.value);
      }
  }
  if (revoked.size > 0) store.forEachLeased((key, lease) => revoked.has(lease) && add(key));
}

/** Applies the entries to the state before the gap, with the usual checks of permissions and leases. */
export function applyLaterWrites(
  { tables, store, reader }: StoppedState,
  entries: readonly FoundEntry[],
): void {
  const [apply, context] = [replayer(tables, store, reader), replayContext(tables, store, reader)];
  const decideUpdate = updateDecider(store);
  for (const found of entries) {
    const { file, offset, length } = found;
    const entry = { ...found, data: reader.readValue(file, offset, length), now: 0 };
    const { txn, compaction, header } = requestIn(found, entry.data) ?? {};
    try {
      if (txn === undefined) {
        if (compaction === undefined) apply(entry, file, offset);
        continue;
      }
      context.entry = entry;
      context.changed.length = 0;
      context.budget.begin(false);
      if (txnRefusal(context, callerOf(header), txn, costOfTxn(txn)) === undefined)
        applyTxn(context, decideUpdate(txn));
    } catch (error) {
      if (!(error instanceof InapplicableError)) rethrowUnlessDamage(error);
    }
  }
}

/**
 * Revisions behind a gap get lower numbers than they had, so every update that compares one, as Kubernetes does, would
 * fail. The client has read that revision, however, so the first update that names it is taken to have won.
 */
function updateDecider(store: Store): (txn: TxnRequest) => TxnRequest {
  const lastExact = store.currentRevision;
  const replaced = new Map<string, number>();
  return (txn) => {
    const [compare, ...others] = txn.compare;
    if (compare?.target !== CompareTarget.MOD || compare.result !== CompareResult.EQUAL) return txn;
    const read = compare.targetUnion?.case === "modRevision" ? compare.targetUnion.value : 0;
    if (others.length > 0 || compare.rangeEnd.length > 0 || read <= lastExact) return txn;
    const [key, slot] = [latin1FromBytes(compare.key), store.find(compare.key, store.currentRevision)];
    const hasWon = read > (replaced.get(key) ?? 0) && (slot === NO_SLOT || store.mainOf(slot) <= read);
    if (hasWon) replaced.set(key, read);
    return { compare: [], success: hasWon ? txn.success : txn.failure, failure: [] };
  };
}
