// The alarms and permissions that reject a write before it is executed, in etcd's order. These checks change nothing, so
// they can also run before a request is proposed.
import { type EtcdError, errors } from "../../base/errors.ts";
import { type Caller, NOBODY } from "../../ports/call.ts";
import type { DeleteRangeRequest, PutRequest, TxnRequest } from "../../wire/generated/etcdserverpb.ts";
import type { InternalRaftRequest, RequestHeader } from "../../wire/generated/raft-internal.ts";
import { AlarmType } from "../cluster/alarms.ts";
import { authRefusal } from "./auth.ts";
import type { ApplyContext } from "./context.ts";
import { mayDelete, mayPut, mayRunTxn, mayUseLease } from "./permitted.ts";
import { costOfTxn } from "./quota.ts";

/** The error with which an alarm or a missing permission would reject the request now. */
export function refusalOf(
  context: ApplyContext,
  caller: Caller,
  request: InternalRaftRequest,
): EtcdError | undefined {
  const { put, deleteRange, txn, leaseRevoke } = request;
  if (put !== undefined) return putRefusal(context, caller, put);
  if (deleteRange !== undefined) return deleteRefusal(context, caller, deleteRange);
  if (txn !== undefined) return txnRefusal(context, caller, txn, costOfTxn(txn));
  if (request.compaction !== undefined) return alarmRefusal(context, false);
  if (request.leaseGrant !== undefined) return alarmRefusal(context, true);
  if (leaseRevoke !== undefined) return revokeRefusal(context, caller, leaseRevoke.id);
  return authRefusal(context, caller, request);
}

/** CORRUPT rejects every write, and NOSPACE those that need space. */
export function alarmRefusal({ alarms }: ApplyContext, needsSpace: boolean): EtcdError | undefined {
  if (alarms.has(AlarmType.Corrupt)) return errors.corrupt;
  return needsSpace && alarms.stopsWrites ? errors.noSpace : undefined;
}

export function putRefusal(
  context: ApplyContext,
  caller: Caller,
  request: PutRequest,
): EtcdError | undefined {
  return (
    alarmRefusal(context, true) ?? (context.access.enabled ? mayPut(context, caller, request) : undefined)
  );
}

export function deleteRefusal(
  context: ApplyContext,
  caller: Caller,
  request: DeleteRangeRequest,
): EtcdError | undefined {
  return alarmRefusal(context, false) ?? mayDelete(context.access, caller, request);
}

/** `cost` is the txn's quota cost. */
export function txnRefusal(
  context: ApplyContext,
  caller: Caller,
  request: TxnRequest,
  cost: number,
): EtcdError | undefined {
  return alarmRefusal(context, cost > 0) ?? mayRunTxn(context, caller, request);
}

export function revokeRefusal(context: ApplyContext, caller: Caller, lease: bigint): EtcdError | undefined {
  return alarmRefusal(context, false) ?? mayUseLease(context, caller, lease);
}

/** A request without a header comes from etcd before version 3.0. */
export function callerOf(header: RequestHeader | undefined): Caller {
  return { ...NOBODY, name: header?.username ?? "", revision: header?.authRevision ?? 0 };
}
