// Finds a transaction that could delete a key and then put it with ignore_value or ignore_lease. Every version of etcd
// panics when it applies that, and again at each start, so it must never reach a log that an etcd member may read.
import { compareBytes } from "../../base/bytes.ts";
import { isOpenEnd } from "../../base/key.ts";
import type { TxnRequest } from "../../wire/generated/etcdserverpb.ts";

/** The lowest key from which everything may have been deleted, if any. */
type DeletedFrom = Uint8Array | undefined;

type OpenTxn = {
  readonly txn: TxnRequest;
  readonly before: DeletedFrom;
  afterSuccess: DeletedFrom;
  next: number;
};

/**
 * Assumes that any compare can fail. Only deletes with an open range end matter, because the check for duplicate
 * keys has rejected the others.
 */
export function mayKeepDeleted(request: TxnRequest): boolean {
  const open: OpenTxn[] = [{ txn: request, before: undefined, afterSuccess: undefined, next: 0 }];
  let from: DeletedFrom;
  for (let top = open.at(-1); top !== undefined; top = open.at(-1)) {
    const { compare, success } = top.txn;
    const failure = compare.length === 0 ? [] : top.txn.failure;
    const place = top.next++;
    if (place === success.length) [top.afterSuccess, from] = [from, top.before];
    const op = (success[place] ?? failure[place - success.length])?.request;
    if (op === undefined) from = lower(from, open.pop()!.afterSuccess);
    else if (op.case === "requestTxn")
      open.push({ txn: op.value, before: from, afterSuccess: undefined, next: 0 });
    else if (op.case === "requestDeleteRange" && isOpenEnd(op.value.rangeEnd))
      from = lower(from, op.value.key);
    else if (op.case === "requestPut" && (op.value.ignoreValue || op.value.ignoreLease)) {
      if (from !== undefined && compareBytes(from, op.value.key) <= 0) return true;
    }
  }
  return false;
}

function lower(a: DeletedFrom, b: DeletedFrom): DeletedFrom {
  return a === undefined || (b !== undefined && compareBytes(b, a) < 0) ? b : a;
}
