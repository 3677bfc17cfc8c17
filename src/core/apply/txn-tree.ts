// Walks over nested txns without a stack frame per level, because a request may nest thousands of them.
import type { RequestOp, TxnRequest } from "../../wire/generated/etcdserverpb.ts";

/** A nested txn: which branch it takes, and where that branch's ops end in the plan. */
export type NestedTxn = { readonly succeeded: boolean; end: number };

/** The ops that a txn executes, in order. A nested txn is followed by the ops of its branch. */
export type TxnPlan = {
  readonly request: TxnRequest;
  readonly succeeded: boolean;
  readonly ops: readonly RequestOp[];
  /** Keyed by the txn's index in `ops`. */
  readonly nested: ReadonlyMap<number, NestedTxn>;
};

const NO_NESTED: ReadonlyMap<number, NestedTxn> = new Map();

export function isTxn({ request }: RequestOp): boolean {
  return request?.case === "requestTxn";
}

export function isWrite({ request }: RequestOp): boolean {
  return request?.case === "requestPut" || request?.case === "requestDeleteRange";
}

export function hasNested({ success, failure }: TxnRequest): boolean {
  return success.some(isTxn) || failure.some(isTxn);
}

/** Evaluates compares from the outermost txn inwards, only in the branches that are taken. */
export function planTxn(request: TxnRequest, succeeds: (txn: TxnRequest) => boolean): TxnPlan {
  const succeeded = succeeds(request);
  const branch = succeeded ? request.success : request.failure;
  if (!branch.some(isTxn)) return { request, succeeded, ops: branch, nested: NO_NESTED };
  const ops: RequestOp[] = [];
  const nested = new Map<number, NestedTxn>();
  const open: { branch: readonly RequestOp[]; next: number; txn: NestedTxn | undefined }[] = [
    { branch, next: 0, txn: undefined },
  ];
  for (let top = open[0]; top !== undefined; top = open[open.length - 1]) {
    const op = top.branch[top.next++];
    if (op === undefined) {
      if (top.txn !== undefined) top.txn.end = ops.length;
      open.pop();
      continue;
    }
    if (op.request?.case === "requestTxn") {
      const inner = op.request.value;
      const txn = { succeeded: succeeds(inner), end: 0 };
      nested.set(ops.length, txn);
      open.push({ branch: txn.succeeded ? inner.success : inner.failure, next: 0, txn });
    }
    ops.push(op);
  }
  return { request, succeeded, ops, nested };
}

/** The txn and all txns nested in it, in both branches, level by level and in the order of their operations. */
export function allTxns(request: TxnRequest): TxnRequest[] {
  const txns = [request];
  for (let i = 0; i < txns.length; i++) {
    addInner(txns[i]!.success, txns);
    addInner(txns[i]!.failure, txns);
  }
  return txns;
}

function addInner(ops: readonly RequestOp[], txns: TxnRequest[]): void {
  for (const { request } of ops) if (request?.case === "requestTxn") txns.push(request.value);
}
