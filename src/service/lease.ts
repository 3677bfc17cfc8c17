// The Lease service. Grants and revocations are proposed to raft. Keepalives are not: the leader renews
// leases in memory, and other members forward to it (member/upkeep/lease-keeper.ts).

import { leaseId } from "../base/brand.ts";
import { concatBytes, EMPTY } from "../base/bytes.ts";
import { type EtcdError, errors } from "../base/errors.ts";
import { goSortSteps } from "../base/go/sort.ts";
import type { Steps } from "../base/pace.ts";
import type { Applied } from "../core/apply/applier.ts";
import type { Lease } from "../core/lease/lessor.ts";
import type { PacedWaiter } from "../member/reads/paced-work.ts";
import type { Replica } from "../member/replica.ts";
import type { Callers } from "../member/requests/callers.ts";
import { RequestField } from "../member/requests/request.ts";
import type { AlarmRaiser } from "../member/upkeep/alarm-raiser.ts";
import type { LeaseKeeper, TimeToLiveWaiter } from "../member/upkeep/lease-keeper.ts";
import type { ServerCall } from "../ports/call.ts";
import {
  decodeLeaseGrantRequest,
  decodeLeaseRevokeRequest,
  decodeLeaseTimeToLiveRequest,
  encodeLeaseGrantRequest,
  encodeLeaseGrantResponse,
  encodeLeaseLeasesResponse,
  encodeLeaseRevokeRequest,
  encodeLeaseRevokeResponse,
  encodeLeaseTimeToLiveResponse,
  type LeaseGrantResponse,
  type LeaseRevokeResponse,
} from "../wire/generated/etcdserverpb.ts";
import type { CostlyWrites } from "./admission/costly-writes.ts";
import { type Handler, ReplyWaiter, unary } from "./handler.ts";
import type { Headers } from "./headers.ts";
import { keepAliveMethod } from "./keep-alive.ts";
import { LEASE_COST } from "./kv.ts";
import { LeaseKeys } from "./lease-keys.ts";
import type { Request } from "./request.ts";

type Host = Pick<Replica, "applyContext" | "counters" | "lessor" | "pacedWork" | "proposer" | "store">;

/** The parts of a member that this service needs. */
export type LeaseParts = {
  readonly replica: Host;
  readonly callers: Callers;
  readonly alarms: Pick<AlarmRaiser, "admits" | "admitsBelowQuota" | "whenRaised">;
  readonly leases: LeaseKeeper;
};

export class LeaseService {
  readonly #replica: Host;
  readonly #parts: LeaseParts;
  readonly #headers: Headers;
  readonly #writes: CostlyWrites;

  constructor(parts: LeaseParts, headers: Headers, writes: CostlyWrites) {
    this.#replica = parts.replica;
    this.#parts = parts;
    this.#headers = headers;
    this.#writes = writes;
  }

  methods(): [string, Handler][] {
    const path = (name: string): string => `/etcdserverpb.Lease/${name}`;
    return [
      [path("LeaseGrant"), unary((request) => this.grant(request))],
      [path("LeaseRevoke"), unary((request) => this.revoke(request))],
      [path("LeaseTimeToLive"), unary((request) => this.timeToLive(request))],
      [path("LeaseLeases"), unary(({ call }) => this.leases(call))],
      [path("LeaseKeepAlive"), keepAliveMethod(this.#parts, this.#headers)],
    ];
  }

  grant(request: Request): void {
    const { call } = request;
    const message = request.decode(decodeLeaseGrantRequest);
    const { alarms, callers } = this.#parts;
    const mayUseReserve = callers.requireUser(call) === undefined;
    if (!(mayUseReserve ? alarms.admits(LEASE_COST) : alarms.admitsBelowQuota(LEASE_COST))) {
      alarms.whenRaised(() => call.fail(errors.noSpace));
      return;
    }
    if (!this.#isUser(call)) return;
    // etcd only generates positive ids.
    while (message.id === 0n) message.id = this.#replica.proposer.nextRequestId() & 0x7fff_ffff_ffff_ffffn;
    const reply = (result: Applied): Uint8Array => {
      const response = result.response as LeaseGrantResponse;
      response.header = this.#headers.fill(response.header);
      return encodeLeaseGrantResponse(response);
    };
    const body = encodeLeaseGrantRequest(message);
    this.#writes.propose(request, {
      field: RequestField.LeaseGrant,
      body,
      waiter: new ReplyWaiter(call, reply),
    });
  }

  revoke(request: Request): void {
    const { call } = request;
    const message = request.decode(decodeLeaseRevokeRequest);
    if (!this.#isUser(call)) return;
    const reply = (result: Applied): Uint8Array => {
      const response = result.response as LeaseRevokeResponse;
      return encodeLeaseRevokeResponse({ header: this.#headers.fill(response.header) });
    };
    this.#writes.propose(request, {
      field: RequestField.LeaseRevoke,
      body: encodeLeaseRevokeRequest(message),
      waiter: new ReplyWaiter(call, reply),
    });
  }

  #isUser(call: ServerCall): boolean {
    const refused = this.#parts.callers.requireUser(call);
    if (refused !== undefined) call.fail(refused);
    return refused === undefined;
  }

  timeToLive(request: Request): void {
    const { call } = request;
    const { id, keys } = request.decode(decodeLeaseTimeToLiveRequest);
    if (!this.#isUser(call)) return;
    const known = keys ? this.#replica.lessor.lookup(leaseId(id)) : undefined;
    const refused = known === undefined ? undefined : this.#mayReadKeysOf(call, known);
    if (refused !== undefined) {
      call.fail(refused);
      return;
    }
    const { access } = this.#replica.applyContext;
    const { revision } = access.store;
    const waiter: TimeToLiveWaiter = {
      found: (lease) => {
        const isOutdated = keys && access.enabled && revision !== access.store.revision;
        // The leader lists the keys later, so they may be others than those that were checked above.
        const forbidden = isOutdated ? errors.authOldRevision : this.#mayReadListed(call, lease.keys);
        if (forbidden !== undefined) {
          call.fail(forbidden);
          return;
        }
        const header = this.#headers.current();
        const { ttl, grantedTtl } = lease;
        const head = encodeLeaseTimeToLiveResponse({ header, id, ttl, grantedTtl, keys: [] });
        call.observer?.keysListed(lease.keys);
        if (lease.keys.length === 0) call.send(head);
        else call.sendFrom(new LeaseKeys(head, lease.keys));
        call.end();
      },
      failed: (error) => call.fail(error),
    };
    this.#parts.leases.timeToLive(leaseId(id), keys, waiter, call.cancellation);
  }

  #mayReadKeysOf(call: ServerCall, { keys }: Lease): EtcdError | undefined {
    return this.#replica.applyContext.access.mayUseKeys(this.#parts.callers.of(call), keys, "read");
  }

  #mayReadListed(call: ServerCall, keys: readonly Uint8Array[]): EtcdError | undefined {
    const { access } = this.#replica.applyContext;
    const caller = this.#parts.callers.of(call);
    if (access.mayAdminister(caller) === undefined) return undefined;
    for (const key of keys) {
      const refused = access.mayRead(caller, key, EMPTY);
      if (refused !== undefined) return refused;
    }
    return undefined;
  }

  /** The caller must be allowed to read the keys of all leases. */
  leases(call: ServerCall): void {
    if (!this.#isUser(call)) return;
    const waiter: PacedWaiter<Uint8Array | EtcdError> = {
      done: (response) => {
        if (!(response instanceof Uint8Array)) return call.fail(response);
        call.send(response);
        call.end();
      },
      failed: (error) => call.fail(error),
    };
    this.#replica.pacedWork.run(() => this.#list(call), waiter, {
      call,
      size: LEASE_STEPS * this.#replica.lessor.size,
    });
  }

  /** Encodes a point-in-time list of the leases, ordered by expiry. */
  *#list(call: ServerCall): Steps<Uint8Array | EtcdError> {
    const { lessor, pacedWork, applyContext } = this.#replica;
    const { pace } = pacedWork;
    // Charges the pace before building the list, so that a long list allocates no memory until it gets its turn to run.
    pace.left -= lessor.size;
    if (pace.left <= 0) yield;
    const parts = [encodeLeaseLeasesResponse({ header: this.#headers.current(), leases: [] })];
    const all = lessor.unsortedLeases();
    const expiries = new Float64Array(all.length);
    const order = new Int32Array(all.length);
    for (let i = 0; i < all.length; i++) {
      const lease = all[i]!;
      const refused = this.#mayReadKeysOf(call, lease);
      if (refused !== undefined) return refused;
      expiries[i] = lease.expiry;
      order[i] = i;
      pace.left -= applyContext.access.enabled ? LEASE_STEPS + lease.keys.size : 1;
      if (pace.left <= 0) yield;
    }
    const less = (i: number, j: number): boolean => {
      const [a, b] = [order[i]!, order[j]!];
      return expiries[a] === expiries[b] ? a < b : expiries[a]! < expiries[b]!;
    };
    const swap = (i: number, j: number): void => {
      [order[i], order[j]] = [order[j]!, order[i]!];
    };
    yield* goSortSteps({ less, swap }, all.length, pace);
    for (let from = 0; from < all.length; from += LEASES_PER_SLICE) {
      if (pace.left <= 0) yield;
      const leases = Array.from(order.subarray(from, from + LEASES_PER_SLICE), (i) => ({ id: all[i]!.id }));
      parts.push(encodeLeaseLeasesResponse({ header: undefined, leases }));
      pace.left -= LEASE_STEPS * leases.length;
    }
    return concatBytes(parts);
  }
}

/** The cost of checking or encoding one lease of a list, in steps. */
const LEASE_STEPS = 4;
const LEASES_PER_SLICE = 512;
