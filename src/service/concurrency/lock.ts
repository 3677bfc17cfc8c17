// The Lock service: etcd's v3lock, which is clientv3's mutex inside the server. A lock is a key with a lease; it
// belongs to the client until the client deletes the key or the lease expires.
import { EMPTY } from "../../base/bytes.ts";
import { type EtcdError, errors, isEtcdError } from "../../base/errors.ts";
import type { MethodTable } from "../../ports/call.ts";
import type { ResponseHeader, TxnResponse } from "../../wire/generated/etcdserverpb.ts";
import {
  decodeLockRequest,
  decodeUnlockRequest,
  encodeLockResponse,
  encodeUnlockResponse,
  type LockRequest,
  type UnlockRequest,
} from "../../wire/generated/v3lockpb.ts";
import type { Handler } from "../handler.ts";
import { asyncUnary } from "./async-unary.ts";
import { InnerCalls } from "./inner-calls.ts";
import {
  deleteKey,
  enter,
  errorAfterDeletion,
  get,
  keyOf,
  prefixOf,
  put,
  range,
  rangeOf,
  readKey,
  readOwner,
  sessionLease,
  waitForOlder,
} from "./ownership.ts";

/** `methods` must contain KV, Lease and Watch when the first call arrives. */
export function lockMethods(methods: MethodTable): [string, Handler][] {
  return [
    [
      "/v3lockpb.Lock/Lock",
      asyncUnary(decodeLockRequest, (call, message) => lock(new InnerCalls(methods, call), message)),
    ],
    [
      "/v3lockpb.Lock/Unlock",
      asyncUnary(decodeUnlockRequest, (call, message) => unlock(new InnerCalls(methods, call), message)),
    ],
  ];
}

async function lock(calls: InnerCalls, request: LockRequest): Promise<Uint8Array | EtcdError> {
  const lease = await sessionLease(calls, request.lease);
  if (isEtcdError(lease)) return lease;
  const prefix = prefixOf(request.name);
  const key = keyOf(prefix, lease);
  const owner = get(readOwner(prefix));
  const condition = {
    key,
    createRevision: 0,
    success: [put(key, EMPTY, lease), owner],
    failure: [get(readKey(key)), owner],
  };
  const entered = await enter(calls, condition, request.lease === 0n);
  if (isEtcdError(entered)) return entered;
  const revision = revisionOf(entered);
  const first = rangeOf(entered.responses[1])?.kvs[0];
  if (first === undefined || first.createRevision === revision) {
    // If the client has disconnected, nothing else would delete its new key.
    if (calls.canceled !== undefined && request.lease === 0n) await deleteKey(calls, key);
    return lockResponse(entered.header, key);
  }
  const header = await waitForTurn(calls, prefix, key, revision);
  return isEtcdError(header) ? header : lockResponse(header, key);
}

/** The create revision of the caller's key. */
function revisionOf(entered: TxnResponse): number {
  const known = entered.succeeded ? undefined : rangeOf(entered.responses[0])?.kvs[0];
  return known?.createRevision ?? entered.header!.revision;
}

/**
 * Waits until the caller owns the lock, and resolves to the header of the last read. On failure, deletes the caller's
 * key.
 */
async function waitForTurn(
  calls: InnerCalls,
  prefix: Uint8Array,
  key: Uint8Array,
  revision: number,
): Promise<ResponseHeader | EtcdError> {
  const lost = await waitForOlder(calls, prefix, revision);
  const own = lost ?? (await range(calls, readKey(key)));
  if (isEtcdError(own)) return errorAfterDeletion(own, await deleteKey(calls, key));
  return own.kvs.length === 0 ? errors.sessionExpired : own.header!;
}

function lockResponse(header: ResponseHeader | undefined, key: Uint8Array): Uint8Array {
  return encodeLockResponse({ header, key });
}

async function unlock(calls: InnerCalls, { key }: UnlockRequest): Promise<Uint8Array | EtcdError> {
  const deleted = await deleteKey(calls, key);
  return isEtcdError(deleted) ? deleted : encodeUnlockResponse({ header: deleted.header });
}
