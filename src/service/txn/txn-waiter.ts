// Sends the response to a write transaction after it has been applied.

import { assert } from "../../base/assert.ts";
import { allocate } from "../../base/bytes.ts";
import { type EtcdError, errors } from "../../base/errors.ts";
import type { Applied } from "../../core/apply/applier.ts";
import type { ResponseBudget } from "../../core/apply/response-budget.ts";
import type { Waiter } from "../../member/requests/proposals.ts";
import type { ServerCall } from "../../ports/call.ts";
import {
  sizeTxnResponse,
  type TxnRequest,
  type TxnResponse,
  writeTxnResponse,
} from "../../wire/generated/etcdserverpb.ts";
import { forgetSizes } from "../../wire/nested-writer.ts";
import type { Headers } from "../headers.ts";
import { sendReply } from "../held-reply.ts";

/** A reply without values fits here. It is copied before the next one is written. */
const SCRATCH = new Uint8Array(128);

export class TxnWaiter implements Waiter {
  readonly #budget: ResponseBudget;
  readonly #headers: Headers;
  readonly #call: ServerCall;
  readonly #successOps: number;
  readonly #failureOps: number;

  /** `request` is what the client has sent. It is not kept, because it can take fifty times the memory of its bytes. */
  constructor(budget: ResponseBudget, headers: Headers, call: ServerCall, request: TxnRequest) {
    this.#successOps = request.success.length;
    this.#failureOps = request.failure.length;
    this.#budget = budget;
    this.#headers = headers;
    this.#call = call;
  }

  applied({ error, response }: Applied): void {
    if (error !== undefined || response === undefined) this.#call.fail(error ?? errors.stopped);
    else this.#send(response as TxnResponse);
  }

  failed(error: EtcdError): void {
    this.#call.fail(error);
  }

  #send(txn: TxnResponse): void {
    const headers = this.#headers;
    const revision = txn.header!.revision;
    txn.header = undefined;
    // The entry may end with a guard for older members.
    if (txn.responses.length > (txn.succeeded ? this.#successOps : this.#failureOps)) txn.responses.pop();
    const size = headers.size(revision) + sizeTxnResponse(txn);
    const out = size <= SCRATCH.length ? SCRATCH : allocate(size);
    assert(writeTxnResponse(txn, out, headers.write(revision, out, 0)) === size, "a reply has its size");
    forgetSizes();
    if (out === SCRATCH) {
      this.#call.sendCopy(out.subarray(0, size));
      this.#call.end();
    } else sendReply(this.#call, out, this.#budget);
  }
}
