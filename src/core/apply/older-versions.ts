// Avoids proposing entries that etcd 3.5 and 3.6 would apply, but that etcd 3.7 and Cairn reject (decision 310).
// Nothing here changes how Cairn applies an entry: these rules differ between patch releases, which the log does not
// record.
import { EMPTY } from "../../base/bytes.ts";
import { type EtcdError, errors } from "../../base/errors.ts";
import type { Caller } from "../../ports/call.ts";
import {
  AlarmAction,
  type AlarmRequest,
  createRangeRequest,
  type RangeRequest,
  type RequestOp,
  type TxnRequest,
} from "../../wire/generated/etcdserverpb.ts";
import type { InternalRaftRequest } from "../../wire/generated/raft-internal.ts";
import { type Alarms, AlarmType } from "../cluster/alarms.ts";
import type { Membership } from "../cluster/membership.ts";
import type { ApplyContext } from "./context.ts";
import { mayRunTxn } from "./permitted.ts";
import { costOfTxn } from "./quota.ts";
import { callerOf, refusalOf } from "./refusal.ts";
import { allTxns, hasNested, isTxn, isWrite } from "./txn-tree.ts";

type Versioned = Pick<Membership, "version">;

/** Whether a member may run etcd 3.5 or 3.6. The cluster version is that of the oldest member. */
export function mayHaveOlderMembers({ version }: Versioned): boolean {
  return version === undefined || /^3\.[0-6]\./.test(version);
}

function mayHaveEtcd35({ version }: Versioned): boolean {
  return version === undefined || /^3\.[0-5]\./.test(version);
}

/** Whether alarms or permissions can reject an entry here, and an older member could apply it nevertheless. */
export function mustCheckBeforeProposing(context: ApplyContext): boolean {
  return (context.access.enabled || hasAlarm(context)) && mayHaveOlderMembers(context.membership);
}

function hasAlarm({ alarms }: ApplyContext): boolean {
  return alarms.stopsWrites || alarms.has(AlarmType.Corrupt);
}

/**
 * Whether a request may be proposed although this member may be behind. If users or roles have changed meanwhile, all
 * versions reject it for its auth revision. That protects neither against new keys of a lease, nor under an alarm,
 * where etcd 3.5 checks no permissions.
 */
export function isSafeWhileBehind(
  context: ApplyContext,
  caller: Caller,
  request: InternalRaftRequest,
): boolean {
  const { access } = context;
  if (refusalOf(context, caller, request) !== undefined) return false;
  if (!access.enabled || request.alarm !== undefined) return true;
  if (hasAlarm(context) || access.isStale(caller)) return false;
  if (request.txn === undefined || access.mayAdminister(caller) === undefined) return true;
  return !allOps(request.txn).some(({ request: op }) => op?.case === "requestPut" && op.value.lease !== 0n);
}

/**
 * Whether raising or clearing NOSPACE could make a member apply writes that the others reject. etcd 3.5 enforces only the
 * alarm that was raised last, and none once either type is cleared (Alarm in apply.go).
 */
export function mayLiftCorruptAlarm(membership: Versioned, alarms: Alarms): boolean {
  return alarms.has(AlarmType.Corrupt) && mayHaveEtcd35(membership);
}

/** etcd 3.5 panics when it applies an alarm of an unknown type. */
export function checkAlarmType(
  membership: Versioned,
  { action, alarm }: AlarmRequest,
): EtcdError | undefined {
  const isKnown = alarm >= AlarmType.None && alarm <= AlarmType.Corrupt;
  return action === AlarmAction.ACTIVATE && !isKnown && mayHaveEtcd35(membership)
    ? errors.notCapable
    : undefined;
}

/**
 * Appends operations without an effect, which make older members reject the txn whenever Cairn does. A check before
 * the proposal could not do that, because a compaction or a change of roles may be committed in between. The caller
 * must remove their responses.
 */
export function withGuards(request: TxnRequest): TxnRequest {
  const { compare, success, failure } = request;
  return {
    compare,
    success: [...success, ...revisionGuard(success)],
    failure: [...failure, ...revisionGuard(failure), ...nestedWriteGuard(request)],
  };
}

/**
 * Older members drop the outermost ranges of a txn that another member has proposed, and so do not notice a compacted
 * or future revision. They keep the ranges of a nested txn.
 */
function revisionGuard(ops: readonly RequestOp[]): RequestOp[] {
  const ranges = rangesAtRevisions(ops).sort((a, b) => a.revision - b.revision);
  if (ranges.length === 0) return [];
  const success = [...new Set([ranges[0]!, ranges.at(-1)!])].map(({ key, rangeEnd, revision }): RequestOp => {
    const value = { ...createRangeRequest(), key, rangeEnd, revision, countOnly: true };
    return { request: { case: "requestRange", value } };
  });
  return [{ request: { case: "requestTxn", value: { compare: [], success, failure: [] } } }];
}

function rangesAtRevisions(ops: readonly RequestOp[]): RangeRequest[] {
  return ops.flatMap(({ request: op }) =>
    op?.case === "requestRange" && op.value.revision !== 0 ? [op.value] : [],
  );
}

/**
 * Older patch releases check the caller's auth revision and the NOSPACE alarm only for the outermost operations. A txn
 * without compares never takes its failure branch, so a copy of a nested write there adds nothing but these checks.
 */
function nestedWriteGuard(request: TxnRequest): RequestOp[] {
  if (request.compare.length > 0 || !hasNested(request)) return [];
  const writes = allOps(request).filter(isWrite);
  const op = (writes.find(({ request: each }) => each?.case === "requestPut") ?? writes[0])?.request;
  if (op?.case !== "requestPut") return writes.slice(0, 1);
  return [{ request: { case: "requestPut", value: { ...op.value, value: EMPTY } } }];
}

function allOps(request: TxnRequest): RequestOp[] {
  return allTxns(request).flatMap(({ success, failure }) => [...success, ...failure]);
}

/**
 * Whether an older member may have applied the entry that this member has just rejected with `error`. etcd members
 * propose such entries.
 */
export function mayBeAppliedByOlder(
  context: ApplyContext,
  request: InternalRaftRequest,
  error: EtcdError,
): boolean {
  const { txn, header } = request;
  if (error === errors.compacted || error === errors.futureRevision)
    return txn !== undefined && (lacksRevisionGuard(txn.success) || lacksRevisionGuard(txn.failure));
  const caller = callerOf(header);
  if (error === errors.corrupt || error !== refusalOf(context, caller, request)) return false;
  if (error === errors.noSpace) return txn !== undefined && costOfTxn(checkedByOlder(txn)) === 0;
  if (hasAlarm(context) && mayHaveEtcd35(context.membership)) return true;
  return txn !== undefined && mayRunTxn(context, caller, checkedByOlder(txn)) === undefined;
}

function lacksRevisionGuard(ops: readonly RequestOp[]): boolean {
  return rangesAtRevisions(ops).length > 0 && !isTxn(ops.at(-1)!);
}

/** The parts of a txn whose permissions and quota cost every version checks. */
function checkedByOlder({ compare, success, failure }: TxnRequest): TxnRequest {
  const checked = (ops: readonly RequestOp[]): RequestOp[] =>
    ops.filter(isWrite).map(({ request: op }) => ({
      request: op?.case === "requestPut" ? { ...op, value: { ...op.value, lease: 0n, prevKv: false } } : op,
    }));
  return { compare, success: checked(success), failure: checked(failure) };
}
