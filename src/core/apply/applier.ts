// Applies committed entries: decodes the request, checks it in etcd's order (corrupt, no space, quota), and
// executes it. Must be deterministic: the same entries must produce the same state on every member.

import type { Index, LeaseId, MemberId, Revision, Term } from "../../base/brand.ts";
import { EMPTY } from "../../base/bytes.ts";
import { type EtcdError, errors, isEtcdError } from "../../base/errors.ts";
import { inapplicable } from "../../base/inapplicable.ts";
import { prefixLength } from "../../base/key-prefix.ts";
import { type Caller, NOBODY } from "../../ports/call.ts";
import { committedRequest, type PlainWrite, plainWrite } from "../../wire/entry-request.ts";
import {
  AlarmAction,
  type AlarmRequest,
  type AlarmResponse,
  type CompactionRequest,
  type CompactionResponse,
  type DeleteRangeRequest,
  type DeleteRangeResponse,
  type LeaseCheckpointRequest,
  type LeaseGrantRequest,
  type LeaseGrantResponse,
  type LeaseRevokeRequest,
  type PutRequest,
  type PutResponse,
  type ResponseHeader,
  type TxnRequest,
  type TxnResponse,
} from "../../wire/generated/etcdserverpb.ts";
import type { InternalRaftRequest } from "../../wire/generated/raft-internal.ts";
import { AlarmType, STOP_GROWTH_ACTION } from "../cluster/alarms.ts";
import type { FileNumber } from "../mvcc/contract.ts";
import { clearSlots } from "../mvcc/slot-list.ts";
import { type AuthResponse, applyAuth } from "./auth.ts";
import type { ApplyContext, CurrentEntry } from "./context.ts";
import { headerOf } from "./header.ts";
import { checkPut, deleteLeased, deleteRange, put } from "./key-space.ts";
import { type Reads, withLater } from "./later-range.ts";
import { announcesCompaction, effectOf, putsOf } from "./put-effect.ts";
import { COST_OF_LEASE, costOfPut, costOfTxn, exceedsQuota, RESERVE_SHARES } from "./quota.ts";
import { alarmRefusal, callerOf, deleteRefusal, putRefusal, revokeRefusal, txnRefusal } from "./refusal.ts";
import { applyTxn } from "./txn.ts";

export type Response =
  | PutResponse
  | DeleteRangeResponse
  | TxnResponse
  | CompactionResponse
  | LeaseGrantResponse
  | AlarmResponse
  | AuthResponse
  | { header: ResponseHeader | undefined };

/**
 * The result of applying an entry. `op` is etcd's name for the request in metrics and logs. If both a response and an
 * error are set, the entry was applied but the client receives the error.
 */
export type Applied = {
  readonly id: bigint;
  readonly op: string;
  readonly response: Response | undefined;
  readonly error: EtcdError | undefined;
};

type Outcome = Response | EtcdError;

/** Shared by all puts without `prev_kv`, which read nothing. */
const NO_READS: Reads = { later: [], keysRead: 0 };

export class Applier {
  readonly context: ApplyContext;
  readonly #isAwaited: (id: bigint) => boolean;
  /** The user who made the current request. Set only while authentication is enabled. */
  #caller: Caller = NOBODY;

  /**
   * `isAwaited` returns whether a client of this member waits for the reply to a request id. Replies that no client
   * waits for are not built.
   */
  constructor(context: ApplyContext, isAwaited: (id: bigint) => boolean = () => true) {
    this.context = context;
    this.#isAwaited = isAwaited;
  }

  /**
   * Applies one normal entry. context.changed contains the changed rows until the next call. Throws an
   * InapplicableError, without having changed anything, when this version does not support the request.
   */
  apply(entry: CurrentEntry): Applied {
    const { context } = this;
    context.entry = entry;
    clearSlots(context.changed);
    clearSlots(context.scratch);
    const data = entry.data;
    const write = plainWrite(data);
    if (write !== undefined) return this.#applyWrite(write);
    const request = committedRequest(data);
    if (context.access.enabled) this.#caller = callerOf(request.header);
    context.budget.begin(this.#isAwaited(request.header?.id ?? request.id));
    return this.#applyRequest(request);
  }

  #applyWrite({ header, request }: PlainWrite): Applied {
    const { context } = this;
    if (context.access.enabled) this.#caller = callerOf(header);
    if ("compare" in request) {
      context.budget.begin(this.#isAwaited(header.id));
      return applied(header.id, "Txn", this.#txn(request), this.#lateError);
    }
    context.budget.begin(request.prevKv && this.#isAwaited(header.id));
    return applied(header.id, "Put", this.#put(request), this.#lateError);
  }

  /** Set when keys were created above the quota. The caller raises the alarm, and resets it. */
  hasOutgrownQuota = false;
  #lateError: EtcdError | undefined = undefined;

  #applyRequest(request: InternalRaftRequest): Applied {
    const id = request.header?.id ?? request.id;
    this.#lateError = undefined;
    if (request.put !== undefined) return applied(id, "Put", this.#put(request.put), this.#lateError);
    if (request.deleteRange !== undefined)
      return applied(id, "DeleteRange", this.#deleteRange(request.deleteRange));
    if (request.txn !== undefined) return applied(id, "Txn", this.#txn(request.txn), this.#lateError);
    if (request.compaction !== undefined) return applied(id, "Compaction", this.#compact(request.compaction));
    if (request.leaseGrant !== undefined) {
      return applied(id, "LeaseGrant", this.#leaseGrant(request.leaseGrant), this.#lateError);
    }
    if (request.leaseRevoke !== undefined)
      return applied(id, "LeaseRevoke", this.#leaseRevoke(request.leaseRevoke));
    if (request.leaseCheckpoint !== undefined) {
      return applied(id, "LeaseCheckpoint", this.#leaseCheckpoint(request.leaseCheckpoint));
    }
    if (request.alarm !== undefined) return applied(id, "Alarm", this.#alarm(request.alarm));
    return this.#applyClusterRequest(id, request);
  }

  #applyClusterRequest(id: bigint, request: InternalRaftRequest): Applied {
    const { membership } = this.context;
    if (request.clusterVersionSet !== undefined) {
      membership.version = request.clusterVersionSet.ver;
      return applied(id, "ClusterVersionSet", this.#header());
    }
    if (request.clusterMemberAttrSet !== undefined) {
      const { memberId, memberAttributes } = request.clusterMemberAttrSet;
      membership.setAttributes(
        memberId as MemberId,
        memberAttributes?.name ?? "",
        memberAttributes?.clientUrls ?? [],
      );
      return applied(id, "ClusterMemberAttrSet", this.#header());
    }
    if (request.downgradeInfoSet !== undefined) {
      const { enabled, ver } = request.downgradeInfoSet;
      membership.downgrade = { enabled, targetVersion: enabled ? ver : "" };
      return applied(id, "DowngradeInfoSet", this.#header());
    }
    if (request.downgradeVersionTest !== undefined)
      return applied(id, "DowngradeVersionTest", this.#header());
    const auth = applyAuth(this.context, this.#caller, request);
    if (auth !== undefined) return applied(id, auth.op, auth.outcome);
    // etcd skips a range that no client waits for, and panics on an unknown request.
    if (request.range !== undefined) return applied(id, "Range", this.#header());
    return inapplicable("it contains no request that this version of Cairn supports");
  }

  #put(request: PutRequest): Outcome {
    const { context } = this;
    this.#lateError = undefined;
    const refused = putRefusal(context, this.#caller, request);
    if (refused !== undefined) return refused;
    this.#lateError = this.#quotaError(costOfPut(request.key.length, request.value.length), request);
    const failed = checkPut(context, request, context.store.currentRevision);
    if (failed !== undefined) return failed;
    const counted = context.counts.total;
    const txn = context.store.write();
    const reads = request.prevKv ? { later: [], keysRead: 0 } : NO_READS;
    const response = put(context, txn, request, reads);
    txn.end();
    context.counts.ended(counted);
    return withLater(context, response, reads);
  }

  #deleteRange(request: DeleteRangeRequest): Outcome {
    const refused = deleteRefusal(this.context, this.#caller, request);
    if (refused !== undefined) return refused;
    const counted = this.context.counts.total;
    const txn = this.context.store.write();
    const reads = { later: [], keysRead: 0 };
    const response = deleteRange(this.context, txn, request, reads);
    txn.end();
    this.context.counts.ended(counted);
    return withLater(this.context, response, reads);
  }

  #txn(request: TxnRequest): Outcome {
    this.#lateError = undefined;
    const cost = costOfTxn(request);
    const refused = txnRefusal(this.context, this.#caller, request, cost);
    if (refused !== undefined) return refused;
    this.#lateError = this.#quotaError(cost, request);
    return applyTxn(this.context, request);
  }

  #compact(request: CompactionRequest): Outcome {
    const refused =
      alarmRefusal(this.context, false) ?? this.context.store.compact(request.revision as Revision);
    if (refused !== undefined) return refused;
    // etcd reads a key here to get the revision for its header, and counts that as a range.
    this.context.counts.ranges++;
    return this.#header();
  }

  #leaseGrant(request: LeaseGrantRequest): Outcome {
    const { lessor, entry } = this.context;
    const refused = alarmRefusal(this.context, true);
    if (refused !== undefined) return refused;
    this.#lateError = this.#quotaError(COST_OF_LEASE);
    const lease = lessor.grant(request.id as LeaseId, request.ttl, entry.now);
    if (isEtcdError(lease)) return lease;
    return { header: this.#header().header, id: lease.id, ttl: lease.ttl, error: "" };
  }

  /** Deletes the lease's keys in order, all in one revision. */
  #leaseRevoke(request: LeaseRevokeRequest): Outcome {
    const refused = revokeRefusal(this.context, this.#caller, request.id);
    if (refused !== undefined) return refused;
    const keys = this.context.lessor.revoke(request.id as LeaseId);
    if (isEtcdError(keys)) return keys;
    if (keys.size > 0) {
      const counted = this.context.counts.total;
      const txn = this.context.store.write();
      deleteLeased(this.context, txn, request.id as LeaseId, keys);
      txn.end();
      this.context.counts.ended(counted);
    }
    return this.#header();
  }

  #leaseCheckpoint(request: LeaseCheckpointRequest): Outcome {
    const { lessor, entry } = this.context;
    // As in etcd, a lease that was revoked meanwhile does not keep the others from being checkpointed.
    for (const { id, remainingTtl } of request.checkpoints)
      lessor.checkpoint(id as LeaseId, remainingTtl, entry.now);
    return this.#header();
  }

  #alarm(request: AlarmRequest): Outcome {
    const { alarms } = this.context;
    const memberId = request.memberId as MemberId;
    let found: readonly { memberId: bigint; alarm: number }[] = [];
    if (request.action === AlarmAction.GET) found = alarms.get(request.alarm);
    else if (request.action === AlarmAction.ACTIVATE) {
      if (request.alarm !== AlarmType.None) found = [alarms.activate(memberId, request.alarm)];
    } else if (request.action === STOP_GROWTH_ACTION) {
      found = [alarms.stopGrowth(memberId)];
    } else if (request.action === AlarmAction.DEACTIVATE) {
      const cleared = alarms.deactivate(memberId, request.alarm);
      if (cleared !== undefined) found = [cleared];
    }
    return { header: undefined, alarms: found.map(({ memberId: id, alarm }) => ({ memberId: id, alarm })) };
  }

  /**
   * Returns an error if a write exceeds the quota. The client receives the error, but the write is still applied,
   * because other members may have had space for it.
   */
  #quotaError(cost: number, write?: PutRequest | TxnRequest): EtcdError | undefined {
    const { context } = this;
    const { quotaBytes } = context;
    if (!exceedsQuota(context, cost, quotaBytes) || announcesCompaction(write)) return undefined;
    const ceiling = (1 + RESERVE_SHARES.bytes) * quotaBytes;
    if (!context.alarms.stopsGrowth && exceedsQuota(context, cost, ceiling)) return errors.noSpace;
    // The error must not reveal a key that the caller may only write, so such a key counts as new.
    const grows = (put: PutRequest): boolean =>
      context.access.mayRead(this.#caller, put.key, EMPTY) !== undefined ||
      effectOf(context.store, put) === "create";
    const growing = write === undefined ? [] : putsOf(write).filter(grows);
    this.hasOutgrownQuota ||= growing.length > 0;
    // Whether a prefix may use the reserve was decided before the write was proposed.
    return growing.every(({ key }) => prefixLength(key) > 0) ? undefined : errors.noSpace;
  }

  #header(): { header: ResponseHeader } {
    return { header: headerOf(this.context.store.currentRevision) };
  }
}

function applied(id: bigint, op: string, outcome: Outcome, lateError?: EtcdError | undefined): Applied {
  if (isEtcdError(outcome)) return { id, op, response: undefined, error: outcome };
  return { id, op, response: outcome, error: lateError };
}

/** A placeholder for the time before the first entry. */
export function noEntry(now: number): CurrentEntry {
  return { term: 0 as Term, index: 0 as Index, data: EMPTY, file: 0 as FileNumber, offset: 0, now };
}
