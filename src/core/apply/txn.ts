// Executes txns in etcd's order, with etcd's error messages (etcdserver/txn of 3.7): first all compares, on the state
// before the txn; then the checks of the branches taken; then the ops, in one write txn. Read-only txns use the same
// code without a write txn.
import { assert } from "../../base/assert.ts";
import type { Revision } from "../../base/brand.ts";
import { EMPTY } from "../../base/bytes.ts";
import { rethrowUnlessUnreadable } from "../../base/damaged-data.ts";
import { type EtcdError, errors, isEtcdError } from "../../base/errors.ts";
import { newKeyCover } from "../../base/key-cover.ts";
import { finish, UNPACED } from "../../base/pace.ts";
import type {
  PutRequest,
  RangeRequest,
  RangeResponse,
  RequestOp,
  ResponseOp,
  TxnRequest,
  TxnResponse,
} from "../../wire/generated/etcdserverpb.ts";
import type { WriteTxn } from "../mvcc/contract.ts";
import { holds } from "./compare.ts";
import type { ApplyContext, Compared } from "./context.ts";
import { headerOf } from "./header.ts";
import { checkPut, deleteRange, put, revisionAfter } from "./key-space.ts";
import { keysScanned, laterRange, mustDefer, type Reads, type WithLater, withLater } from "./later-range.ts";
import { type Picked, pickRows } from "./pick-rows.ts";
import { formOf, readRevision } from "./range.ts";
import { keyValuesOf, mustWait } from "./rows.ts";
import { isWrite, planTxn, type TxnPlan } from "./txn-tree.ts";

/** The target of a txn's ops: either a write txn, or the store at one revision. */
type Target = Reads & {
  readonly write: WriteTxn | undefined;
  readonly revision: Revision;
  /** True once all write ops have been executed. */
  isWritten: boolean;
};

/**
 * Applies a write txn. Nothing has been changed if it returns an error, or if it throws because a compared value is
 * damaged or cold. The next attempt continues with that value.
 */
export function applyTxn(context: ApplyContext, request: TxnRequest): WithLater<TxnResponse> | EtcdError {
  const before = context.store.currentRevision;
  const plan = planAt(context, request, before, context.entry.index);
  const refused = checkPlan(context, plan, before) ?? checkDeletedFirst(plan);
  if (refused !== undefined) return refused;
  context.lastTxn = plan;
  const write = context.store.write();
  const counted = context.counts.total;
  const target = { write, revision: before, later: [], isWritten: false, keysRead: 0 };
  const response = runPlan(context, plan, target);
  write.end();
  context.counts.ended(counted);
  response.header = headerOf(context.store.currentRevision);
  return withLater(context, response, target);
}

/**
 * Executes a read-only txn on the current state. Throws a DamagedDataError if a value is unreadable.
 */
export function readTxn(context: ApplyContext, request: TxnRequest): TxnResponse | EtcdError {
  context.budget.begin(true);
  const revision = context.store.currentRevision;
  const plan = planAt(context, request, revision);
  const refused = checkPlan(context, plan, revision);
  if (refused !== undefined) return refused;
  const counted = context.counts.total;
  const response = runPlan(context, plan, {
    write: undefined,
    revision,
    later: [],
    isWritten: true,
    keysRead: 0,
  });
  context.counts.ended(counted);
  if (context.budget.refused !== undefined) return context.budget.refused;
  response.header = headerOf(revision);
  return response;
}

export function isReadOnlyTxn(request: TxnRequest): boolean {
  return request.success.every(isRange) && request.failure.every(isRange);
}

export function isSerializableTxn(request: TxnRequest): boolean {
  return request.success.every(isSerializableRange) && request.failure.every(isSerializableRange);
}

function isRange(op: RequestOp): boolean {
  return op.request?.case === "requestRange";
}

function isSerializableRange(op: RequestOp): boolean {
  return op.request?.case === "requestRange" && op.request.value.serializable;
}

/** With `entry`, the compares that an earlier attempt at that entry has finished are not repeated. */
function planAt(context: ApplyContext, request: TxnRequest, at: Revision, entry?: number): TxnPlan {
  const source = { view: context.store, reader: context.reader, at };
  const earlier = entry !== undefined && context.compared?.entry === entry ? context.compared : undefined;
  const progress: Compared = earlier ?? { entry, results: [], rows: 0 };
  let next = 0;
  if (entry !== undefined) context.compared = progress;
  const plan = planTxn(request, ({ compare }) => {
    for (let i = 0; i < compare.length; i++) {
      if (next === progress.results.length) {
        progress.results.push(holds(source, compare[i]!, context.scratch, progress));
        progress.rows = 0;
        context.counts.ranges++;
      }
      if (!progress.results[next++]) return false;
    }
    return true;
  });
  if (entry !== undefined) context.compared = undefined;
  return plan;
}

/** Checks all ops before anything is written. After this no op can fail. */
export function checkPlan(
  context: ApplyContext,
  { ops }: Pick<TxnPlan, "ops">,
  at: Revision,
): EtcdError | undefined {
  for (const { request: op } of ops) {
    let refused: EtcdError | undefined;
    if (op?.case === "requestRange") refused = checkRange(context, op.value, at);
    else if (op?.case === "requestPut") refused = checkPut(context, op.value, at);
    if (refused !== undefined) return refused;
  }
  return undefined;
}

/**
 * Rejects a put with ignore_value or ignore_lease whose key was deleted earlier in the same txn. etcd checks such puts
 * only against the state before the txn, and then panics. Cairn returns the error for a missing key.
 */
function checkDeletedFirst({ ops }: TxnPlan): EtcdError | undefined {
  if (ops.length < 2) return undefined;
  let kept: Uint8Array[] | undefined;
  for (const { request: op } of ops) {
    if (op?.case === "requestDeleteRange") kept ??= [];
    else if (op?.case === "requestPut" && keepsPrevious(op.value)) kept?.push(op.value.key);
  }
  if (kept === undefined || kept.length === 0) return undefined;
  const deleted = finish(newKeyCover(kept, UNPACED));
  for (const { request: op } of ops) {
    if (op?.case === "requestDeleteRange") deleted.add(deleted.indexesOf(op.value.key, op.value.rangeEnd), 1);
    else if (op?.case === "requestPut" && keepsPrevious(op.value)) {
      const { from, to } = deleted.indexesOf(op.value.key, EMPTY);
      if (from < to && deleted.isCovered(from)) return errors.keyNotFound;
    }
  }
  return undefined;
}

function keepsPrevious({ ignoreValue, ignoreLease }: PutRequest): boolean {
  return ignoreValue || ignoreLease;
}

/**
 * Checks the revision of a range in a txn. A standalone range treats any negative revision as the current one. In a txn
 * only −1 is accepted, and only before the first compaction.
 */
function checkRange(context: ApplyContext, request: RangeRequest, at: Revision): EtcdError | undefined {
  if (request.revision === 0) return undefined;
  if (request.revision > at) return errors.futureRevision;
  if (request.revision < context.store.firstRevision) return errors.compacted;
  return undefined;
}

/** A response that is still being filled, and the index in the plan at which its ops end. */
type OpenResponse = { readonly responses: ResponseOp[]; readonly end: number };

function runPlan(context: ApplyContext, { succeeded, ops, nested }: TxnPlan, target: Target): TxnResponse {
  let lastWrite = target.write === undefined ? -1 : ops.length - 1;
  while (lastWrite >= 0 && !isWrite(ops[lastWrite]!)) lastWrite--;
  if (nested.size === 0) {
    // `map` allocates no spare places, and a whole batch of responses is held until it is sent.
    const responses = ops.map((op, i) => {
      if (i > lastWrite) target.isWritten = true;
      return { response: runOp(context, op, target) };
    });
    return { header: undefined, succeeded, responses };
  }
  const outermost: TxnResponse = { header: undefined, succeeded, responses: [] };
  const open: OpenResponse[] = [{ responses: outermost.responses, end: ops.length }];
  let top = open[0]!;
  for (let i = 0; i < ops.length; i++) {
    if (i > lastWrite) target.isWritten = true;
    while (i === top.end) {
      open.pop();
      top = open[open.length - 1]!;
    }
    const txn = nested.get(i);
    if (txn === undefined) {
      top.responses.push({ response: runOp(context, ops[i]!, target) });
      continue;
    }
    const value: TxnResponse = { header: headerOf(0), succeeded: txn.succeeded, responses: [] };
    top.responses.push({ response: { case: "responseTxn", value } });
    top = { responses: value.responses, end: txn.end };
    open.push(top);
  }
  return outermost;
}

function runOp(context: ApplyContext, { request: op }: RequestOp, target: Target): ResponseOp["response"] {
  switch (op?.case) {
    case "requestRange":
      return { case: "responseRange", value: runRange(context, op.value, target) };
    case "requestPut":
      return { case: "responsePut", value: put(context, target.write!, op.value, target) };
    case "requestDeleteRange":
      return { case: "responseDeleteRange", value: deleteRange(context, target.write!, op.value, target) };
    default:
      return undefined;
  }
}

/** Reads nothing when no client of this member waits for the reply, or when the reply has already been rejected. */
function runRange(context: ApplyContext, request: RangeRequest, target: Target): RangeResponse {
  const { store, budget } = context;
  const current = target.write === undefined ? target.revision : revisionAfter(target.write);
  const header = headerOf(current);
  if (!budget.isOpen) return { header, kvs: [], more: false, count: 0 };
  context.counts.ranges++;
  const requested = readRevision(store, request.revision, current);
  assert(!isEtcdError(requested), "the revision of a range was checked");
  const { write } = target;
  if (write === undefined) return responseOf(context, request, header, pick(context, request, requested));
  if (!mustDefer(target, keysScanned(store, request, requested === current))) {
    try {
      const picked = pick(context, request, requested === current ? write.readRevision : requested);
      if (!mustWait(context, context.scratch, formOf(request)))
        return responseOf(context, request, header, picked);
    } catch (error) {
      rethrowUnlessUnreadable(error);
    }
  }
  const response = { header, kvs: [], more: false, count: 0 };
  // If the deferred read could see later writes of this txn, limit it to the changes made so far.
  const isFinal = target.isWritten || write.changes === 0 || requested !== current;
  const changes = isFinal ? undefined : write.changes;
  target.later.push(laterRange(request, (rows) => Object.assign(response, rows), requested, changes));
  return response;
}

/** Puts the rows of a range into the context's `scratch`. */
function pick({ store, reader, scratch }: ApplyContext, request: RangeRequest, at: Revision): Picked {
  scratch.length = 0;
  return pickRows({ view: store, reader, at }, request, scratch);
}

function responseOf(
  context: ApplyContext,
  request: RangeRequest,
  header: RangeResponse["header"],
  { more, count }: Picked,
): RangeResponse {
  return { header, kvs: keyValuesOf(context, context.scratch, formOf(request)), more, count };
}
