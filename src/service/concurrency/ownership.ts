// The ownership protocol shared by locks and elections: every candidate writes a key with its lease under the name's
// prefix, and the candidate whose key was created first is the owner. Keys and transactions match clientv3's
// concurrency package (3.7.4), so a lock held through that package also blocks users of these services, and vice versa.
import { concatBytes, utf8ToBytes } from "../../base/bytes.ts";
import { type EtcdError, errors, isEtcdError, isSentAway, SENT_AWAY_WITH_KEY } from "../../base/errors.ts";
import { prefixEnd } from "../../base/key-range.ts";
import {
  CompareResult,
  CompareTarget,
  createCompare,
  createDeleteRangeRequest,
  createPutRequest,
  createRangeRequest,
  type DeleteRangeResponse,
  decodeDeleteRangeResponse,
  decodeLeaseGrantResponse,
  decodeRangeResponse,
  decodeTxnResponse,
  encodeDeleteRangeRequest,
  encodeLeaseGrantRequest,
  encodeRangeRequest,
  encodeTxnRequest,
  type RangeRequest,
  type RangeResponse,
  type RequestOp,
  type ResponseOp,
  SortOrder,
  SortTarget,
  type TxnResponse,
} from "../../wire/generated/etcdserverpb.ts";
import { EventType } from "../../wire/generated/mvccpb.ts";
import { type InnerCalls, isCompacted } from "./inner-calls.ts";

/** The TTL of the lease that is granted if the caller does not supply a lease (etcd's defaultSessionTTL). */
const SESSION_SECONDS = 60;
const SLASH = utf8ToBytes("/");

/** The caller's lease, or a new one. A new lease is never renewed. */
export async function sessionLease(calls: InnerCalls, lease: bigint): Promise<bigint | EtcdError> {
  if (lease !== 0n) return lease;
  const message = encodeLeaseGrantRequest({ ttl: SESSION_SECONDS, id: 0n });
  const granted = await calls.unary("/etcdserverpb.Lease/LeaseGrant", message, decodeLeaseGrantResponse);
  return isEtcdError(granted) ? granted : granted.id;
}

export function prefixOf(name: Uint8Array): Uint8Array {
  return concatBytes([name, SLASH]);
}

/** Formats the lease id like Go's %x for an int64, so a negative id has a minus sign. */
export function keyOf(prefix: Uint8Array, lease: bigint): Uint8Array {
  return concatBytes([prefix, utf8ToBytes(lease.toString(16))]);
}

export function readKey(key: Uint8Array): RangeRequest {
  return { ...createRangeRequest(), key };
}

/** Builds a request for the oldest key under the prefix, which is the owner's key. */
export function readOwner(prefix: Uint8Array): RangeRequest {
  const sorted = { sortTarget: SortTarget.CREATE, sortOrder: SortOrder.ASCEND };
  return { ...createRangeRequest(), key: prefix, rangeEnd: prefixEnd(prefix), limit: 1, ...sorted };
}

export function range(calls: InnerCalls, request: RangeRequest): Promise<RangeResponse | EtcdError> {
  return calls.unary("/etcdserverpb.KV/Range", encodeRangeRequest(request), decodeRangeResponse);
}

export function put(key: Uint8Array, value: Uint8Array, lease: bigint): RequestOp {
  return { request: { case: "requestPut", value: { ...createPutRequest(), key, value, lease } } };
}

export function get(request: RangeRequest): RequestOp {
  return { request: { case: "requestRange", value: request } };
}

export function remove(key: Uint8Array): RequestOp {
  return { request: { case: "requestDeleteRange", value: { ...createDeleteRangeRequest(), key } } };
}

/** A condition, and the operations that depend on it. */
export type Condition = {
  readonly key: Uint8Array;
  /** The create revision that the key must have; 0 if it must not exist. */
  readonly createRevision: number;
  readonly success: RequestOp[];
  readonly failure?: RequestOp[];
  /** Runs the transaction even if the client has disconnected. */
  readonly always?: boolean;
};

export function txn(calls: InnerCalls, condition: Condition): Promise<TxnResponse | EtcdError> {
  const { key, createRevision, success, failure = [], always = false } = condition;
  const compare = {
    ...createCompare(),
    result: CompareResult.EQUAL,
    target: CompareTarget.CREATE,
    key,
    targetUnion: { case: "createRevision", value: createRevision } as const,
  };
  const message = encodeTxnRequest({ compare: [compare], success, failure });
  const path = "/etcdserverpb.KV/Txn";
  return always
    ? calls.always(path, message, decodeTxnResponse)
    : calls.unary(path, message, decodeTxnResponse);
}

/**
 * Runs the transaction that creates a candidate's key. If the service has granted the lease, no retry can own that key, so
 * the transaction is finished even without its client, and undone if its outcome is unknown. A client with its own lease
 * may retry and get this key, so deleting it later would give the lock two owners.
 */
export async function enter(
  calls: InnerCalls,
  condition: Condition,
  isOwnLease: boolean,
): Promise<TxnResponse | EtcdError> {
  const entered = await txn(calls, { ...condition, always: isOwnLease });
  if (isOwnLease && isEtcdError(entered) && entered.message.startsWith(errors.timeout.message))
    void deleteKey(calls, condition.key);
  return entered;
}

/** The result of a `get` in a transaction. */
export function rangeOf(response: ResponseOp | undefined): RangeResponse | undefined {
  return response?.response?.case === "responseRange" ? response.response.value : undefined;
}

/** Runs even if the client has disconnected. */
export function deleteKey(calls: InnerCalls, key: Uint8Array): Promise<DeleteRangeResponse | EtcdError> {
  const message = encodeDeleteRangeRequest({ ...createDeleteRangeRequest(), key });
  return calls.always("/etcdserverpb.KV/DeleteRange", message, decodeDeleteRangeResponse);
}

/**
 * Returns the error of a call that has failed with `error`, and has then tried to delete its key. Clients repeat a call
 * that was refused, which is safe only if the deletion is known to be applied.
 */
export function errorAfterDeletion(error: EtcdError, deletion: object): EtcdError {
  return isSentAway(error) && isEtcdError(deletion) ? SENT_AWAY_WITH_KEY : error;
}

/**
 * Waits until no key under the prefix is older than `createRevision`. Only the newest older key is watched, so
 * that a deletion wakes one candidate. Resolves to an error if that fails.
 */
export async function waitForOlder(
  calls: InnerCalls,
  prefix: Uint8Array,
  createRevision: number,
): Promise<EtcdError | undefined> {
  const newest = {
    ...readOwner(prefix),
    sortOrder: SortOrder.DESCEND,
    maxCreateRevision: createRevision - 1,
  };
  for (;;) {
    const response = await range(calls, newest);
    if (isEtcdError(response)) return response;
    const older = response.kvs[0];
    if (older === undefined) return undefined;
    const lost = await waitForDeletion(calls, older.key, response.header!.revision);
    if (lost !== undefined) return lost;
  }
}

async function waitForDeletion(
  calls: InnerCalls,
  key: Uint8Array,
  startRevision: number,
): Promise<EtcdError | undefined> {
  const watch = calls.watch({ key, startRevision });
  try {
    for (;;) {
      const response = await watch.next();
      // A compaction between the read and the watch is not an error. The caller reads the key again.
      if (isCompacted(response)) return undefined;
      if (isEtcdError(response)) return calls.canceled ?? response;
      if (response.events.some(({ type }) => type === EventType.DELETE)) return undefined;
    }
  } finally {
    watch.close();
  }
}
