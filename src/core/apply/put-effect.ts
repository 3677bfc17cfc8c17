// Tells what a put does to its key, so that a full quota can refuse growth and still allow a clean-up. It reads the new
// value, but only the length of the stored one.
import { equalBytes, latin1FromBytes, utf8ToBytes } from "../../base/bytes.ts";
import { startsWith } from "../../base/key-prefix.ts";
import { DecodeError } from "../../wire/decode-error.ts";
import { firstField } from "../../wire/first-field.ts";
import type { PutRequest, RequestOp, TxnRequest } from "../../wire/generated/etcdserverpb.ts";
import { NO_SLOT } from "../mvcc/contract.ts";
import type { Store } from "../mvcc/store.ts";
import { allTxns } from "./txn-tree.ts";

export type Write = PutRequest | TxnRequest;
export type Effect = "create" | "update" | "cleanUp";
/** A key that it `hides` is not found, and may have a value of any length. */
export type StoredValues = Pick<Store, "currentRevision" | "find" | "valueLengthOf"> & {
  readonly hides?: (key: Uint8Array) => boolean;
};

/** An update may grow the value by this many bytes, because Kubernetes adds a timestamp to an object before deleting it. */
const UPDATE_GROWTH_MAX = 4096;
/** The default limit of a request. */
const HIDDEN_VALUE_BYTES = 1.5 * 2 ** 20;
/** kube-apiserver updates this key before each compaction. Before the first compaction it has to create the key. */
const COMPACTION_KEY = utf8ToBytes("compact_rev_key");
/** The fields from runtime.Unknown to ObjectMeta.deletionTimestamp. */
const DELETION_TIMESTAMP = [2, 1, 9];

/** Includes both branches of a txn, because the outcome of the compares may change before it is applied. */
export function putsOf(write: Write): PutRequest[] {
  if (!("compare" in write)) return [write];
  const puts: PutRequest[] = [];
  const add = ({ request }: RequestOp): void => {
    if (request?.case === "requestPut") puts.push(request.value);
  };
  for (const { success, failure } of allTxns(write)) {
    success.forEach(add);
    failure.forEach(add);
  }
  return puts;
}

/** Whether this is the write without which kube-apiserver does not compact. Its value is a revision. */
export function announcesCompaction(write: Write | undefined): boolean {
  const [put, ...more] = write === undefined ? [] : putsOf(write);
  return (
    put !== undefined && more.length === 0 && equalBytes(put.key, COMPACTION_KEY) && put.value.length <= 20
  );
}

/** The bytes of the stored values that puts with `ignoreValue` repeat. etcd's cost of a request leaves them out. */
export function repeatedBytes(store: StoredValues, puts: readonly PutRequest[]): number {
  return puts.reduce((sum, { key, ignoreValue }) => {
    const known = ignoreValue ? store.find(key, store.currentRevision) : NO_SLOT;
    if (known !== NO_SLOT) return sum + store.valueLengthOf(known);
    return ignoreValue && store.hides?.(key) ? sum + HIDDEN_VALUE_BYTES : sum;
  }, 0);
}

/**
 * A value that grows much counts as a new key. An update cleans up if it may be a step towards a deletion: one that shrinks
 * may have removed a finalizer, and so may any change of the length of an encrypted or compressed object.
 */
export function effectOf(store: StoredValues, { key, value, ignoreValue }: PutRequest): Effect {
  const known = store.find(key, store.currentRevision);
  if (known === NO_SLOT)
    return equalBytes(key, COMPACTION_KEY) && value.length <= UPDATE_GROWTH_MAX ? "update" : "create";
  const growth = ignoreValue ? 0 : value.length - store.valueLengthOf(known);
  if (growth > UPDATE_GROWTH_MAX) return "create";
  const isOpaque = startsWith(value, "k8s:enc:") || startsWith(value, "\0k8s");
  return growth < 0 || (growth > 0 && (isOpaque || isTerminating(value))) ? "cleanUp" : "update";
}

function isTerminating(value: Uint8Array): boolean {
  // JSON and CBOR spell out the field's name.
  if (!startsWith(value, "k8s\0")) return latin1FromBytes(value).includes("deletionTimestamp");
  try {
    return (
      DELETION_TIMESTAMP.reduce((bytes, field) => firstField(bytes, [field]), value.subarray(4)).length > 0
    );
  } catch (error) {
    if (error instanceof DecodeError) return false;
    throw error;
  }
}
