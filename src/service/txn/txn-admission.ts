// Decodes and checks a transaction in steps if it is large or uses key ranges. The errors and their order are the same
// as for a small one. The store is not read until the caller's permissions are checked.
import { EMPTY } from "../../base/bytes.ts";
import { type EtcdError, errors } from "../../base/errors.ts";
import type { Pace, Steps } from "../../base/pace.ts";
import { applySteps, plainSteps } from "../../core/apply/estimate.ts";
import { costOfTxn } from "../../core/apply/quota.ts";
import { txnRefusal } from "../../core/apply/refusal.ts";
import { isReadOnlyTxn } from "../../core/apply/txn.ts";
import { checkResponseSize, checkTxnWork, mayBeExpensive, readCompared } from "../../core/apply/txn-cost.ts";
import { isTxn } from "../../core/apply/txn-tree.ts";
import type { Replica } from "../../member/replica.ts";
import { encodeRequest, RequestField } from "../../member/requests/request.ts";
import type { Caller } from "../../ports/call.ts";
import { DecodeError, requestDecodeError } from "../../wire/decode-error.ts";
import { sizeTxnRequest, type TxnRequest } from "../../wire/generated/etcdserverpb.ts";
import { forgetSizes } from "../../wire/nested-writer.ts";
import { sizeDelimited } from "../../wire/writer.ts";
import { checkTxnOps } from "../check-request.ts";
import type { Request } from "../request.ts";
import { checkQuota, type QuotaParts } from "../write-quota.ts";
import { mayKeepDeleted } from "./deleted-first.ts";
import { hasDuplicates, mayHaveDuplicates } from "./duplicate-keys.ts";

/** A transaction up to this length is decoded and checked in one step, in a few milliseconds at worst. */
export const SHORT_TXN_BYTES: number = 32 << 10;

type Host = Pick<Replica, "applyContext" | "counters" | "options" | "pacedWork" | "proposer">;
export type Admission =
  | { readonly kind: "read"; readonly txn: TxnRequest }
  /** `steps` is the estimated cost of applying it. */
  | { readonly kind: "write"; readonly txn: TxnRequest; readonly steps: number }
  | { readonly kind: "refused"; readonly error: EtcdError }
  /**
   * Applying the transaction on this member now would fail with `error`. The error is final if this member is up to
   * date. The transaction is never proposed, because its cost has not been checked and every member would have to
   * decode it.
   */
  | { readonly kind: "forbidden"; readonly error: EtcdError };

type AdmissionParts = QuotaParts & { readonly replica: Host };

/** `request` must be retained. */
export function* admitTxn(parts: AdmissionParts, request: Request): Steps<Admission> {
  const { replica, callers } = parts;
  const { applyContext, options } = replica;
  const { pace } = replica.pacedWork;
  const txn = yield* decode(request, pace);
  if ("code" in txn) return { kind: "refused", error: txn };
  // For a large request, each pass over the nested transactions runs in a separate turn. A branch that is too
  // long is not searched, because it can have a million operations.
  const passesAreLong =
    request.bytes.length > SHORT_TXN_BYTES &&
    [txn.success, txn.failure].some((ops) => ops.length > options.txnOpsMax || ops.some(isTxn));
  if (passesAreLong) yield* endTurn(pace);
  const invalid = checkTxnOps(txn, options.txnOpsMax);
  if (invalid !== undefined) return { kind: "refused", error: invalid };
  if (isReadOnlyTxn(txn)) return { kind: "read", txn };
  // A write may still have to wait for the leader or for a repair.
  request.dropDecoded();
  if (mayHaveDuplicates(txn) && (yield* hasDuplicates(txn, pace)))
    return { kind: "refused", error: errors.duplicateKey };
  if (passesAreLong) yield* endTurn(pace);
  const cost = costOfTxn(txn);
  if (passesAreLong && callers.needed) yield* endTurn(pace);
  const noSpace = checkQuota(parts, request.call, cost, txn);
  if (noSpace !== undefined) return { kind: "refused", error: noSpace };
  if (passesAreLong) yield* endTurn(pace);
  const caller = callers.of(request.call);
  if (caller.refusal !== undefined) return { kind: "refused", error: caller.refusal };
  // The entry has no redundant bytes. Sizing a large nested request would take too long for one turn.
  const length = passesAreLong ? request.bytes.length : sizeTxnRequest(txn);
  forgetSizes();
  if (isTooLarge(replica, length, caller)) return { kind: "refused", error: errors.requestTooLarge };
  const forbidden = txnRefusal(applyContext, caller, txn, cost);
  if (forbidden !== undefined) return { kind: "forbidden", error: forbidden };
  if (!mayBeExpensive(txn)) {
    readCompared(applyContext, txn);
    return { kind: "write", txn, steps: plainSteps(txn) };
  }
  if (passesAreLong) yield* endTurn(pace);
  const error =
    (yield* checkTxnWork(applyContext, txn, options.txnOpsMax, pace)) ??
    (yield* checkResponseSize(applyContext, txn, pace));
  if (error !== undefined) return { kind: "refused", error };
  if (mayKeepDeleted(txn)) return { kind: "refused", error: errors.keyNotFound };
  const steps = applySteps(applyContext.store, txn);
  // Encoding it for the log is one more pass.
  if (passesAreLong) yield* endTurn(pace);
  return { kind: "write", txn, steps };
}

/** Repeats the size check of `Proposer.propose`, because etcd checks the size before the permissions. */
function isTooLarge(replica: Host, length: number, caller: Caller): boolean {
  const by = replica.applyContext.access.enabled ? caller : undefined;
  const header =
    encodeRequest(RequestField.Txn, EMPTY, replica.proposer.nextRequestId(), by).length - sizeDelimited(0);
  if (header + sizeDelimited(length) <= replica.options.requestBytesMax) return false;
  replica.counters.onLimit("message-size");
  return true;
}

function* decode(request: Request, pace: Pace): Steps<TxnRequest | EtcdError> {
  try {
    return yield* request.decodeTxnInSteps(pace);
  } catch (error) {
    if (!(error instanceof DecodeError)) throw error;
    return requestDecodeError(error);
  }
}

function* endTurn(pace: Pace): Steps<void> {
  pace.left = 0;
  yield;
}
