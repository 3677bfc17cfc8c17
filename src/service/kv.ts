// The KV service: Range, RangeStream, Put, DeleteRange, Txn, Compact. Requests are checked in etcd's order; writes are
// proposed in their canonical encoding, and reads are served in the same turn if leadership allows it. This is the
// hot path: no promises, and no message objects for the responses of Put and of a Range of one key.

import { copyBytes, EMPTY } from "../base/bytes.ts";
import { type EtcdError, errors, isEtcdError } from "../base/errors.ts";
import type { HeldMemory } from "../base/held-memory.ts";
import type { Applied } from "../core/apply/applier.ts";
import { deleteSteps, plainSteps, valueSteps } from "../core/apply/estimate.ts";
import { checkDeleteResponseSize } from "../core/apply/key-space.ts";
import { mayHaveOlderMembers, withGuards } from "../core/apply/older-versions.ts";
import { mayDelete } from "../core/apply/permitted.ts";
import { COST_OF_LEASE, costOfPut, costOfTxn } from "../core/apply/quota.ts";
import { hasRevisionFilters, isDefaultOrdering } from "../core/apply/range.ts";
import { isReadOnlyTxn, isSerializableTxn, readTxn } from "../core/apply/txn.ts";
import { mayBeExpensive, readCompared } from "../core/apply/txn-cost.ts";
import { describeRange, describeTxn } from "../member/observe/describe-request.ts";
import type { PacedWaiter } from "../member/reads/paced-work.ts";
import type { Replica } from "../member/replica.ts";
import type { ReadWaiter } from "../member/requests/applied-waits.ts";
import type { Callers } from "../member/requests/callers.ts";
import type { Waiter } from "../member/requests/proposals.ts";
import { RequestField } from "../member/requests/request.ts";
import type { AlarmRaiser } from "../member/upkeep/alarm-raiser.ts";
import type { Compaction } from "../member/upkeep/compaction.ts";
import type { ServerCall } from "../ports/call.ts";
import { isCanonical, layoutOf } from "../wire/canonical.ts";
import {
  type CompactionResponse,
  type DeleteRangeResponse,
  decodeCompactionRequest,
  decodeDeleteRangeRequest,
  decodePutRequest,
  decodeRangeRequest,
  decodeTxnRequest,
  encodeCompactionRequest,
  encodeCompactionResponse,
  encodeDeleteRangeRequest,
  encodeDeleteRangeResponse,
  encodePutRequest,
  encodePutResponse,
  encodeTxnRequest,
  encodeTxnResponse,
  type PutResponse,
  type RangeRequest,
  type TxnRequest,
  type TxnResponse,
} from "../wire/generated/etcdserverpb.ts";
import type { CostlyWrites } from "./admission/costly-writes.ts";
import { retryableIfSentAway } from "./admission/divert.ts";
import type { FairQueue } from "./admission/fair-queue.ts";
import { readFlow, readTxnFlow } from "./admission/request-flow.ts";
import { checkDelete, checkPut, checkRange, checkTxn } from "./check-request.ts";
import { type Handler, ReplyWaiter, serverStream, unary } from "./handler.ts";
import { type Headers, revisionOf } from "./headers.ts";
import { sendReply } from "./held-reply.ts";
import type { Ranges } from "./range/parts.ts";
import { serveRange, serveWaitedRange } from "./range/reply.ts";
import { RowBlockCache } from "./range/row-block-cache.ts";
import { serveRangeStream } from "./range/stream.ts";
import type { Request } from "./request.ts";
import { LaterRowsWaiter } from "./txn/later-rows.ts";
import { type Admission, admitTxn, SHORT_TXN_BYTES } from "./txn/txn-admission.ts";
import { isLongTxn, serveLongTxn } from "./txn/txn-reply.ts";
import { TxnWaiter } from "./txn/txn-waiter.ts";
import { checkQuota } from "./write-quota.ts";

const PUT_LAYOUT = layoutOf("etcdserverpb.PutRequest", 0);
const TXN_LAYOUT = layoutOf("etcdserverpb.TxnRequest", 2);

/** The parts of a member that this service needs. */
export type KvParts = {
  readonly replica: Replica;
  readonly callers: Callers;
  readonly alarms: Pick<AlarmRaiser, "admits" | "admitsBelowQuota" | "whenRaised">;
  readonly compaction: Pick<Compaction, "whenDone">;
};

/** `reads` has the linearizable reads that have their read index, and wait for time on the thread. */
type KvQueues = { readonly writes: CostlyWrites; readonly reads: FairQueue };

export class KvService {
  readonly #replica: Replica;
  readonly #parts: KvParts;
  readonly #callers: Callers;
  readonly #headers: Headers;
  readonly #writes: CostlyWrites;
  readonly #reads: FairQueue;
  readonly #ranges: Ranges;
  readonly #scratch = new Uint8Array(64);

  constructor(parts: KvParts, headers: Headers, { writes, reads }: KvQueues, memory: HeldMemory) {
    const { replica } = parts;
    this.#replica = replica;
    this.#parts = parts;
    this.#callers = parts.callers;
    this.#headers = headers;
    this.#writes = writes;
    this.#reads = reads;
    this.#ranges = new MemberRanges(parts, headers, memory);
  }

  methods(): [string, Handler][] {
    const path = (name: string): string => `/etcdserverpb.KV/${name}`;
    return [
      [path("Range"), unary((request) => this.range(request))],
      [path("Put"), unary((request) => this.put(request))],
      [path("DeleteRange"), unary((request) => this.deleteRange(request))],
      [path("Txn"), unary((request) => this.txn(request))],
      [path("Compact"), unary((request) => this.compact(request))],
      [path("RangeStream"), serverStream((request) => this.rangeStream(request))],
    ];
  }

  range(request: Request): void {
    const { call } = request;
    const message = request.decode(decodeRangeRequest);
    const refused = checkRange(message);
    if (refused !== undefined) {
      call.fail(refused);
      return;
    }
    if (this.#readsNow(message.serializable)) {
      const forbidden = this.#callers.mayRead(call, message.key, message.rangeEnd);
      if (forbidden === undefined) serveRange(this.#ranges, call, message);
      else call.fail(forbidden);
    } else this.#read(request, new RangeWaiter(this.#ranges, call, keepRange(message)), message);
  }

  rangeStream(request: Request): void {
    const { call } = request;
    const message = keepRange(request.decode(decodeRangeRequest));
    const refused = checkRange(message) ?? streamRefusal(message);
    if (refused !== undefined) {
      call.fail(refused);
      return;
    }
    const respond = (): void => {
      const forbidden = this.#callers.mayRead(call, message.key, message.rangeEnd);
      if (forbidden === undefined) serveRangeStream(this.#ranges, call, message);
      else call.fail(forbidden);
    };
    if (this.#readsNow(message.serializable)) respond();
    else this.#read(request, { ready: respond, failed: (error) => call.fail(error) }, message);
  }

  put(request: Request): void {
    const { call } = request;
    const message = request.decode(decodePutRequest);
    const refused =
      checkPut(message) ??
      checkQuota(this.#parts, call, costOfPut(message.key.length, message.value.length), message);
    if (refused !== undefined) {
      this.#refuse(call, refused);
      return;
    }
    const replier = new PutWaiter(call, this.#headers, this.#scratch);
    const waiter = message.prevKv ? new LaterRowsWaiter(this.#replica, call, replier) : replier;
    // The wait in a lane would reveal the length of the value.
    const readsValue = message.prevKv && this.#callers.mayRead(call, message.key, EMPTY) === undefined;
    const steps = readsValue ? valueSteps(this.#replica.store, message.key) : 0;
    const body = isCanonical(PUT_LAYOUT, request.bytes) ? request.bytes : encodePutRequest(message);
    this.#writes.propose(request, { field: RequestField.Put, body, waiter }, steps);
  }

  deleteRange(request: Request): void {
    const { call } = request;
    const message = request.decode(decodeDeleteRangeRequest);
    const { applyContext } = this.#replica;
    const caller = this.#callers.of(call);
    // The "too large" error reveals information about the keys, so it is returned only to callers with permission for
    // them.
    const isPermitted = mayDelete(applyContext.access, caller, message) === undefined;
    const refused =
      checkDelete(message) ?? (isPermitted ? checkDeleteResponseSize(applyContext, message) : undefined);
    if (refused !== undefined) {
      call.fail(refused);
      return;
    }
    const reply = (result: Applied): Uint8Array => {
      const response = result.response as DeleteRangeResponse;
      response.header = this.#headers.fill(response.header);
      return encodeDeleteRangeResponse(response);
    };
    const waiter = new LaterRowsWaiter(
      this.#replica,
      call,
      new ReplyWaiter(call, reply, applyContext.budget),
    );
    const steps = isPermitted ? deleteSteps(applyContext.store, message) : 0;
    const body = encodeDeleteRangeRequest(message);
    this.#writes.propose(request, { field: RequestField.DeleteRange, body, waiter }, steps);
  }

  txn(request: Request): void {
    const { call } = request;
    if (request.bytes.length > SHORT_TXN_BYTES) {
      this.#txnInSteps(request.retain(), false);
      return;
    }
    const message = request.decode(decodeTxnRequest);
    const refused = checkTxn(message, this.#replica.options.txnOpsMax);
    if (refused !== undefined) this.#refuse(call, refused);
    else if (isReadOnlyTxn(message)) this.#readTxn(request, message);
    else if (mayBeExpensive(message)) this.#txnInSteps(request.retain(), false);
    else {
      // The error of a damaged value would reveal that its key exists.
      if (!this.#callers.needed || this.#mayCompare(call, message))
        readCompared(this.#replica.applyContext, message);
      const noSpace = checkQuota(this.#parts, call, costOfTxn(message), message);
      if (noSpace === undefined) this.#proposeTxn(request, message, plainSteps(message));
      else this.#refuse(call, noSpace);
    }
  }

  #mayCompare(call: ServerCall, { compare }: TxnRequest): boolean {
    return compare.every(({ key, rangeEnd }) => this.#callers.mayRead(call, key, rangeEnd) === undefined);
  }

  #proposeTxn(request: Request, txn: TxnRequest, steps: number): void {
    const { call } = request;
    let body = request.bytes;
    if (mayHaveOlderMembers(this.#replica.membership)) body = encodeTxnRequest(withGuards(txn));
    else if (!isCanonical(TXN_LAYOUT, body)) body = encodeTxnRequest(txn);
    const waiter = new LaterRowsWaiter(
      this.#replica,
      call,
      new TxnWaiter(this.#replica.applyContext.budget, this.#headers, call, txn),
    );
    this.#writes.propose(request, { field: RequestField.Txn, body, waiter }, steps);
  }

  /**
   * `request` must be retained. `isCurrent` is true if this member has applied everything that was committed before the
   * call.
   */
  #txnInSteps(request: Request, isCurrent: boolean): void {
    const { call } = request;
    const replica = this.#replica;
    const { pacedWork, store } = replica;
    const failed = (error: EtcdError): void => this.#refuse(call, error);
    const waiter: PacedWaiter<Admission> = {
      refusal: () => (store.retired ? errors.timeout : undefined),
      done: (admission) => {
        if (admission.kind === "refused") failed(admission.error);
        else if (admission.kind === "write") this.#proposeTxn(request, admission.txn, admission.steps);
        else if (admission.kind === "read") this.#readTxn(request, admission.txn);
        else if (isCurrent || replica.engine.canReadNow) failed(admission.error);
        else replica.read({ ready: () => this.#txnInSteps(request, true), failed });
      },
      failed,
    };
    pacedWork.run(() => admitTxn(this.#parts, request), waiter, { call, size: request.bytes.length });
  }

  /** The response to a physical compaction waits until the old revisions are deleted. */
  compact(request: Request): void {
    const { call } = request;
    const message = request.decode(decodeCompactionRequest);
    const forbidden = this.#callers.mayAdminister(call);
    if (forbidden !== undefined) {
      call.fail(forbidden);
      return;
    }
    const reply = (result: Applied): Uint8Array => {
      const response = result.response as CompactionResponse;
      response.header = this.#headers.current();
      return encodeCompactionResponse(response);
    };
    const replier = new ReplyWaiter(call, reply);
    const waiter = message.physical ? new PhysicalWaiter(this.#parts.compaction, replier) : replier;
    const body = encodeCompactionRequest(message);
    this.#writes.propose(request, { field: RequestField.Compaction, body, waiter });
  }

  #readsNow(serializable: boolean): boolean {
    return this.#replica.engine.canReadNow || (serializable && !this.#replica.conditions.has("starting"));
  }

  /** Waits for a read index. All reads of a round get it together, so each then waits for its turn. Without `range`, it is a txn. */
  #read(request: Request, waiter: ReadWaiter, range?: RangeRequest): void {
    this.#replica.read(waiter, request.call, (ready) => {
      if (request.call.done) return;
      if (this.#reads.hasTime) ready();
      else
        this.#reads.addRead(
          request,
          range === undefined ? readTxnFlow(request) : readFlow(range),
          (_, refusal) => {
            const error =
              refusal ?? (this.#replica.stopped ? errors.stopped : this.#replica.conditions.refusal);
            if (error === undefined) ready();
            else waiter.failed(error);
          },
        );
    });
  }

  #readTxn(request: Request, decoded: TxnRequest): void {
    const { call } = request;
    const replica = this.#replica;
    const started = replica.clock.now();
    const respond = (txn: TxnRequest): void => {
      if (call.done) return;
      const forbidden = this.#callers.mayReadTxn(call, txn);
      if (forbidden !== undefined) {
        this.#observeTxn(txn, replica.clock.now() - started, forbidden);
        call.fail(forbidden);
        return;
      }
      // Only the long way keeps its revision while it waits for cold values.
      if (replica.reader.isCold !== true && !isLongTxn(replica.applyContext, txn)) {
        this.#serveTxn(call, txn, started);
        return;
      }
      const kept = request.retain().decode(decodeTxnRequest);
      serveLongTxn(this.#ranges, call, kept, (error, busyMillis) =>
        this.#observeTxn(kept, busyMillis, error),
      );
    };
    if (this.#readsNow(isSerializableTxn(decoded))) respond(decoded);
    else {
      const kept = request.retain().decode(decodeTxnRequest);
      this.#read(request, { ready: () => respond(kept), failed: (error) => this.#refuse(call, error) });
    }
  }

  #serveTxn(call: ServerCall, request: TxnRequest, started: number): void {
    const { applyContext, clock } = this.#replica;
    const response = readTxn(applyContext, request);
    this.#observeTxn(request, clock.now() - started, isEtcdError(response) ? response : undefined);
    if (isEtcdError(response)) {
      call.fail(response);
      return;
    }
    call.observer?.branchRead(request, response.succeeded);
    sendReply(call, this.#txnReply(response), applyContext.budget);
  }

  #observeTxn(request: TxnRequest, millis: number, error: EtcdError | undefined): void {
    const { timings, slowLog } = this.#replica;
    timings.requests.observe("ReadonlyTxn", error === undefined, millis / 1000);
    if (millis > slowLog.warningMillis) slowLog.slowRead("txn", millis, describeTxn(request), "", error);
  }

  #txnReply(response: TxnResponse): Uint8Array {
    response.header = this.#headers.fill(response.header);
    return encodeTxnResponse(response);
  }

  #refuse(call: ServerCall, error: EtcdError): void {
    if (error === errors.tooManyOps)
      this.#replica.counters.onLimit("transaction-size", call.peer.remoteAddress);
    if (error === errors.noSpace) this.#parts.alarms.whenRaised(() => call.fail(error));
    else call.fail(retryableIfSentAway(call, error));
  }
}

/** Shared by all ranges. The cache is replaced when a snapshot replaces the store that it belongs to. */
class MemberRanges implements Ranges {
  readonly replica: Replica;
  readonly callers: Callers;
  readonly headers: Headers;
  readonly memory: HeldMemory;
  rowBlocks: RowBlockCache;

  constructor({ replica, callers }: KvParts, headers: Headers, memory: HeldMemory) {
    this.replica = replica;
    this.callers = callers;
    this.headers = headers;
    this.memory = memory;
    this.rowBlocks = this.#newCache();
    // The old cache would keep the whole index of the old store in memory.
    replica.replaced.add(() => {
      this.rowBlocks = this.#newCache();
    });
  }

  #newCache(): RowBlockCache {
    const { store, reader, clock } = this.replica;
    const cache = new RowBlockCache(store, reader, clock, () => this.memory.limits.rowCacheBytesMax);
    this.memory.rowCache = cache;
    return cache;
  }
}

/** Quota cost of a lease grant. */
export const LEASE_COST: number = COST_OF_LEASE;

class PutWaiter implements Waiter {
  readonly #call: ServerCall;
  readonly #headers: Headers;
  readonly #scratch: Uint8Array;

  constructor(call: ServerCall, headers: Headers, scratch: Uint8Array) {
    this.#call = call;
    this.#headers = headers;
    this.#scratch = scratch;
  }

  applied(result: Applied): void {
    if (result.error !== undefined) {
      this.#call.fail(result.error);
      return;
    }
    const response = result.response as PutResponse;
    if (response.prevKv === undefined) {
      const end = this.#headers.write(revisionOf(result, 0), this.#scratch, 0);
      this.#call.sendCopy(this.#scratch.subarray(0, end));
    } else {
      response.header = this.#headers.fill(response.header);
      this.#call.send(encodePutResponse(response));
    }
    this.#call.end();
  }

  failed(error: EtcdError): void {
    this.#call.fail(error);
  }
}

class PhysicalWaiter implements Waiter {
  readonly #compaction: Pick<Compaction, "whenDone">;
  readonly #next: Waiter;

  constructor(compaction: Pick<Compaction, "whenDone">, next: Waiter) {
    this.#compaction = compaction;
    this.#next = next;
  }

  applied(result: Applied): void {
    if (result.error !== undefined) this.#next.applied(result);
    else this.#compaction.whenDone(() => this.#next.applied(result));
  }

  failed(error: EtcdError): void {
    this.#next.failed(error);
  }
}

class RangeWaiter implements ReadWaiter {
  readonly #ranges: Ranges;
  readonly #call: ServerCall;
  readonly #request: RangeRequest;
  readonly #started: number;

  constructor(ranges: Ranges, call: ServerCall, request: RangeRequest) {
    this.#ranges = ranges;
    this.#call = call;
    this.#request = request;
    this.#started = ranges.replica.clock.now();
  }

  ready(): void {
    if (this.#call.done) return;
    const { key, rangeEnd } = this.#request;
    const forbidden = this.#ranges.callers.mayRead(this.#call, key, rangeEnd);
    if (forbidden === undefined) serveWaitedRange(this.#ranges, this.#call, this.#request, this.#started);
    else this.failed(forbidden);
  }

  failed(error: EtcdError): void {
    const { clock, timings, slowLog } = this.#ranges.replica;
    const millis = clock.now() - this.#started;
    timings.requests.observe("Range", false, millis / 1000);
    if (millis > slowLog.warningMillis)
      slowLog.slowRead("range", millis, describeRange(this.#request), "", error);
    this.#call.fail(error);
  }
}

/** Copies the keys, because the request is used after the socket's buffer is reused. */
function keepRange(request: RangeRequest): RangeRequest {
  request.key = copyBytes(request.key);
  request.rangeEnd = copyBytes(request.rangeEnd);
  return request;
}

function streamRefusal(request: RangeRequest): EtcdError | undefined {
  if (!isDefaultOrdering(request)) return errors.rangeStreamSort;
  return hasRevisionFilters(request) ? errors.rangeStreamRevisionFilter : undefined;
}
