// Permission checks for write requests and txns (etcd's apply/auth.go of 3.7). Every key at every nesting level is
// checked, in both branches, whether or not they are taken. Everything is permitted while authentication is disabled.
import type { LeaseId } from "../../base/brand.ts";
import { EMPTY } from "../../base/bytes.ts";
import type { EtcdError } from "../../base/errors.ts";
import type { Caller } from "../../ports/call.ts";
import type { DeleteRangeRequest, PutRequest, TxnRequest } from "../../wire/generated/etcdserverpb.ts";
import type { AccessControl } from "../auth/access-control.ts";
import type { ApplyContext } from "./context.ts";

type Context = { readonly access: AccessControl; readonly lessor: Pick<ApplyContext["lessor"], "lookup"> };

/**
 * Checks the permissions for a put. Attaching a lease requires write permission on all keys of the lease, because its
 * expiry deletes them.
 */
export function mayPut(context: Context, caller: Caller, request: PutRequest): EtcdError | undefined {
  const { access } = context;
  const { key, lease, prevKv } = request;
  return (
    access.mayWrite(caller, key, EMPTY) ??
    mayUseLease(context, caller, lease) ??
    (prevKv ? access.mayRead(caller, key, EMPTY) : undefined)
  );
}

export function mayDelete(
  access: AccessControl,
  caller: Caller,
  { key, rangeEnd, prevKv }: DeleteRangeRequest,
): EtcdError | undefined {
  return (
    access.mayWrite(caller, key, rangeEnd) ?? (prevKv ? access.mayRead(caller, key, rangeEnd) : undefined)
  );
}

/** Checks whether the caller may revoke a lease or attach it to a key. */
export function mayUseLease({ access, lessor }: Context, caller: Caller, id: bigint): EtcdError | undefined {
  if (!access.enabled || id === 0n) return undefined;
  const lease = lessor.lookup(id as LeaseId);
  return lease === undefined ? undefined : access.mayUseKeys(caller, lease.keys, "write");
}

/** Uses a work list instead of recursion, because a request may nest thousands of txns. */
export function mayRunTxn(context: Context, caller: Caller, request: TxnRequest): EtcdError | undefined {
  const { access } = context;
  if (!access.enabled) return undefined;
  const txns = [request];
  for (let txn = txns.pop(); txn !== undefined; txn = txns.pop()) {
    for (const { key, rangeEnd } of txn.compare) {
      const refused = access.mayRead(caller, key, rangeEnd);
      if (refused !== undefined) return refused;
    }
    for (const { request: op } of [...txn.success, ...txn.failure]) {
      let refused: EtcdError | undefined;
      if (op?.case === "requestRange") refused = access.mayRead(caller, op.value.key, op.value.rangeEnd);
      else if (op?.case === "requestPut") refused = mayPut(context, caller, op.value);
      else if (op?.case === "requestDeleteRange") refused = mayDelete(access, caller, op.value);
      else if (op?.case === "requestTxn") txns.push(op.value);
      if (refused !== undefined) return refused;
    }
  }
  return undefined;
}
