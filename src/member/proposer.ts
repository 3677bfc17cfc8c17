// Turns a request into a log entry: checks the limits, gives it an id and its author, and hands it to the engine.

import type { RequestId } from "../base/brand.ts";
import { copyBytes } from "../base/bytes.ts";
import type { Cancellation } from "../base/cancellation.ts";
import { type EtcdError, errors } from "../base/errors.ts";
import type { ApplyContext } from "../core/apply/context.ts";
import { isSafeWhileBehind, mustCheckBeforeProposing } from "../core/apply/older-versions.ts";
import { refusalOf } from "../core/apply/refusal.ts";
import type { Caller, WriteObserver } from "../ports/call.ts";
import { decodeEntryRequest } from "../wire/entry-request.ts";
import type { Engine, Withdrawal } from "./consensus/engine.ts";
import { type MemberOptions, requestTimeoutMillis } from "./options.ts";
import { countFailure, type Meters, type Proposals, type Waiter } from "./requests/proposals.ts";
import { encodeRequest, type RequestField, requestName } from "./requests/request.ts";

/**
 * Proposals are rejected while more committed entries than this are not applied (etcd's
 * maxGapBetweenApplyAndCommitIndex).
 */
export const APPLY_GAP_MAX = 5000;

type Host = Meters & {
  readonly options: MemberOptions;
  readonly engine: Engine;
  readonly proposals: Proposals;
  readonly applyContext: ApplyContext;
};
type Author = Caller | "member" | "leader";

/** What a proposal needs of the call that has caused it. */
type Origin = {
  readonly observer?: WriteObserver | undefined;
  readonly done?: boolean;
  readonly cancellation?: Cancellation;
  readonly inner?: "request" | "cleanup" | undefined;
};

export class Proposer {
  readonly #replica: Host;
  #lastRequestId: bigint;

  constructor(replica: Host, firstRequestId: bigint) {
    this.#replica = replica;
    this.#lastRequestId = firstRequestId;
  }

  nextRequestId(): RequestId {
    return ++this.#lastRequestId as RequestId;
  }

  /**
   * Proposes a request. `body` must be the canonical encoding, and is not kept. The waiter is called exactly once,
   * possibly before this returns. `by` is the caller whose permissions are checked when the request is applied; the
   * member's own requests are permitted. Use "leader" for a decision that only the current leader may make: it
   * is never forwarded, or retried under another leader. As in etcd, a request that waits for a leader is dropped
   * if its `call` ends first: the client has gone on to another member, and a late write would overwrite newer ones.
   */
  propose(field: RequestField, body: Uint8Array, waiter: Waiter, by: Author = "member", call?: Origin): void {
    const context = this.#replica.applyContext;
    if (typeof by === "string" || by.refusal !== undefined || !mustCheckBeforeProposing(context))
      this.#propose(field, body, waiter, by, call);
    else this.#proposeChecked(field, body, waiter, by, call);
  }

  /** Proposes a request without waiting for its outcome, which a member that does not apply entries cannot learn. */
  proposeUnconfirmed(field: RequestField, body: Uint8Array, by?: "leader"): EtcdError | undefined {
    const { engine, applyContext } = this.#replica;
    const { access } = applyContext;
    const data = encodeRequest(field, body, this.nextRequestId(), access.enabled ? access.root : undefined);
    return by === "leader" ? engine.proposeAsLeader(data) : engine.propose(data);
  }

  /** Keeps a request out of the log if an alarm or a permission rejects it, because older etcd members might apply it. */
  #proposeChecked(field: RequestField, body: Uint8Array, waiter: Waiter, by: Caller, call?: Origin): void {
    const { applyContext: context, engine, options } = this.#replica;
    const data = encodeRequest(field, body, this.#lastRequestId as RequestId, by);
    // The size is checked before the permissions, as in etcd.
    if (data.length > options.requestBytesMax || isSafeWhileBehind(context, by, decodeEntryRequest(data))) {
      this.#propose(field, body, waiter, by, call);
      return;
    }
    const kept = copyBytes(body);
    const ready = (): void => {
      const refused =
        call?.done === true ? errors.canceled : refusalOf(context, by, decodeEntryRequest(data));
      if (refused === undefined) this.#propose(field, kept, waiter, by, call);
      else waiter.failed(refused);
    };
    engine.barrier(ready, (error) => waiter.failed(error));
  }

  #propose(field: RequestField, body: Uint8Array, waiter: Waiter, by: Author, call?: Origin): void {
    const { engine, proposals, applyContext, options, counters, clock } = this.#replica;
    const isOverloaded =
      engine.committedIndex > engine.appliedIndex + APPLY_GAP_MAX ||
      !proposals.admits(body.length, applyContext.budget.memory.limits.entryBytesMax);
    if (isOverloaded && call?.inner !== "cleanup") {
      counters.onLimit("pending-writes");
      waiter.failed(errors.tooManyRequests);
      return;
    }
    const { access } = applyContext;
    const caller = !access.enabled ? undefined : typeof by === "string" ? access.root : by;
    if (caller?.refusal !== undefined) {
      waiter.failed(caller.refusal);
      return;
    }
    const id = this.nextRequestId();
    const data = encodeRequest(field, body, id, caller);
    if (data.length > options.requestBytesMax) {
      counters.onLimit("message-size");
      waiter.failed(errors.requestTooLarge);
      return;
    }
    const cancellation = engine.holdsProposals ? call?.cancellation : undefined;
    if (cancellation?.isCanceled === true) {
      waiter.failed(errors.canceled);
      return;
    }
    const withdrawal = cancellation && this.#withdrawal(id, cancellation);
    const refused = by === "leader" ? engine.proposeAsLeader(data) : engine.propose(data, withdrawal);
    if (refused !== undefined) {
      // etcd does not propose the decisions of a leader that is in doubt, so they do not count as failed.
      if (by !== "leader") counters.proposalsFailed++;
      waiter.failed(refused);
      return;
    }
    const started = clock.now();
    // The request's deadline only ends its wait in the queues. A timeout from here on leaves the client in doubt about
    // the write, so a proposal gets the whole time to commit, however long it has waited.
    const deadline = started + requestTimeoutMillis(options);
    const observer = call?.observer;
    const type = requestName(field);
    const isForLock = call?.inner !== undefined;
    proposals.add({ id, waiter, observer, call, type, bytes: data.length, started, deadline, isForLock });
    observer?.proposed();
  }

  #withdrawal(id: RequestId, cancellation: Cancellation): Withdrawal {
    const withdrawn = (): void => {
      const pending = this.#replica.proposals.take(id);
      if (pending !== undefined) countFailure(this.#replica, pending);
      pending?.waiter.failed(errors.canceled);
    };
    return { cancellation, withdrawn };
  }
}
