// The Lease service. Grants and revocations are proposed to raft. Keepalives are not: the leader renews
// leases in memory, and other members forward to it (member/upkeep/lease-keeper.ts).

import { concatBytes } from "../base/bytes.ts";
import { type EtcdError, errors } from "../base/errors.ts";
import { goSortSteps } from "../base/go/sort.ts";
import type { Steps } from "../base/pace.ts";
import type { Applied } from "../core/apply/applier.ts";
import { mayUseLease } from "../core/apply/permitted.ts";
import type { Lease } from "../core/lease/lessor.ts";
import type { Callers } from "../member/callers.ts";
import type { PacedWaiter } from "../member/paced-work.ts";
import type { Replica } from "../member/replica.ts";
import { RequestField } from "../member/request.ts";
import type { AlarmRaiser } from "../member/upkeep/alarm-raiser.ts";
import type { LeaseKeeper, RenewWaiter, TimeToLiveWaiter } from "../member/upkeep/lease-keeper.ts";
import type { Method, RequestStream, ServerCall } from "../ports/call.ts";
import { DecodeError, messageDecodeError } from "../wire/decode-error.ts";
import {
  decodeLeaseGrantRequest,
  decodeLeaseKeepAliveRequest,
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
import { writeBigint, writeInt64Number } from "../wire/writer.ts";
import { ReplyWaiter, unary } from "./handler.ts";
import type { Headers } from "./headers.ts";
import { LEASE_COST } from "./kv.ts";
import { LeaseKeys } from "./lease-keys.ts";

/** The parts of a member that this service needs. */
type LeaseParts = {
  readonly replica: Replica;
  readonly callers: Callers;
  readonly alarms: Pick<AlarmRaiser, "admits" | "whenRaised">;
  readonly leases: LeaseKeeper;
};

export class LeaseService {
  readonly #replica: Replica;
  readonly #parts: LeaseParts;
  readonly #headers: Headers;

  constructor(parts: LeaseParts, headers: Headers) {
    this.#replica = parts.replica;
    this.#parts = parts;
    this.#headers = headers;
  }

  methods(): [string, Method][] {
    const path = (name: string): string => `/etcdserverpb.Lease/${name}`;
    const writer = new KeepAliveWriter(this.#headers);
    const keepAlive = (call: ServerCall): RequestStream => new KeepAliveStream(this.#parts, writer, call);
    return [
      [path("LeaseGrant"), unary((call, message) => this.grant(call, message))],
      [path("LeaseRevoke"), unary((call, message) => this.revoke(call, message))],
      [path("LeaseTimeToLive"), unary((call, message) => this.timeToLive(call, message))],
      [path("LeaseLeases"), unary((call) => this.leases(call))],
      [path("LeaseKeepAlive"), { kind: "bidi", open: keepAlive }],
    ];
  }

  grant(call: ServerCall, message: Uint8Array): void {
    const request = decodeLeaseGrantRequest(message);
    if (!this.#parts.alarms.admits(LEASE_COST)) {
      this.#parts.alarms.whenRaised(() => call.fail(errors.noSpace));
      return;
    }
    if (!this.#isUser(call)) return;
    // etcd only generates positive ids.
    while (request.id === 0n) request.id = this.#replica.nextRequestId() & 0x7fff_ffff_ffff_ffffn;
    const reply = (result: Applied): Uint8Array => {
      const response = result.response as LeaseGrantResponse;
      response.header = this.#headers.fill(response.header);
      return encodeLeaseGrantResponse(response);
    };
    const { callers } = this.#parts;
    const body = encodeLeaseGrantRequest(request);
    this.#replica.propose(
      RequestField.LeaseGrant,
      body,
      new ReplyWaiter(call, reply),
      callers.of(call),
      call,
    );
  }

  revoke(call: ServerCall, message: Uint8Array): void {
    const request = decodeLeaseRevokeRequest(message);
    if (!this.#isUser(call)) return;
    const reply = (result: Applied): Uint8Array => {
      const response = result.response as LeaseRevokeResponse;
      return encodeLeaseRevokeResponse({ header: this.#headers.fill(response.header) });
    };
    const { callers } = this.#parts;
    this.#replica.propose(
      RequestField.LeaseRevoke,
      encodeLeaseRevokeRequest(request),
      new ReplyWaiter(call, reply),
      callers.of(call),
      call,
    );
  }

  #isUser(call: ServerCall): boolean {
    const refused = this.#parts.callers.requireUser(call);
    if (refused !== undefined) call.fail(refused);
    return refused === undefined;
  }

  timeToLive(call: ServerCall, message: Uint8Array): void {
    const { id, keys } = decodeLeaseTimeToLiveRequest(message);
    if (!this.#isUser(call)) return;
    const known = keys ? this.#replica.lessor.lookup(id as never) : undefined;
    const refused = known === undefined ? undefined : this.#mayReadKeysOf(call, known);
    if (refused !== undefined) {
      call.fail(refused);
      return;
    }
    const { access } = this.#replica.applyContext;
    const { revision } = access.store;
    const waiter: TimeToLiveWaiter = {
      found: (lease) => {
        if (keys && access.enabled && revision !== access.store.revision) {
          call.fail(errors.authOldRevision);
          return;
        }
        const header = this.#headers.current();
        const { ttl, grantedTtl } = lease;
        const head = encodeLeaseTimeToLiveResponse({ header, id, ttl, grantedTtl, keys: [] });
        if (lease.keys.length === 0) call.send(head);
        else call.sendFrom(new LeaseKeys(head, lease.keys));
        call.end();
      },
      failed: (error) => call.fail(error),
    };
    this.#parts.leases.timeToLive(id as never, keys, waiter, () => call.done);
  }

  #mayReadKeysOf(call: ServerCall, { keys }: Lease): EtcdError | undefined {
    return this.#replica.applyContext.access.mayUseKeys(this.#parts.callers.of(call), keys, "read");
  }

  /** The caller must be allowed to read the keys of all leases. */
  leases(call: ServerCall): void {
    if (!this.#isUser(call)) return;
    const waiter: PacedWaiter<Uint8Array | EtcdError> = {
      abandoned: () => call.done,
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

/**
 * The maximum number of queued keepalives per stream. Beyond this limit, flow control stops the client from sending
 * more.
 */
const KEEP_ALIVES_QUEUED_MAX = 1000;
/** Maximum length of a keepalive response: a header of four varints, the id and the TTL. */
const KEEP_ALIVE_BYTES_MAX = 80;

/** Encodes keepalive responses into one shared buffer. Each response must be copied before the next is encoded. */
class KeepAliveWriter {
  readonly #headers: Headers;
  readonly #buffer = new Uint8Array(KEEP_ALIVE_BYTES_MAX);
  #view: Uint8Array = this.#buffer;

  constructor(headers: Headers) {
    this.#headers = headers;
  }

  /** Returns a view that the next call overwrites. */
  encode(revision: number, id: bigint, ttl: number): Uint8Array {
    const out = this.#buffer;
    let at = this.#headers.write(revision, out, 0);
    if (id !== 0n) {
      out[at++] = 0x10;
      at = writeBigint(id, out, at);
    }
    if (ttl !== 0) {
      out[at++] = 0x18;
      at = writeInt64Number(ttl, out, at);
    }
    if (this.#view.length !== at) this.#view = out.subarray(0, at);
    return this.#view;
  }
}

/** Handles the keepalives of one stream in order: each keepalive waits until the previous one has been responded to. */
class KeepAliveStream implements RequestStream, RenewWaiter {
  readonly #replica: Replica;
  readonly #callers: Callers;
  readonly #leases: LeaseKeeper;
  readonly #writer: KeepAliveWriter;
  readonly #call: ServerCall;
  /** Keepalives queued behind the current renewal. Undefined until a keepalive first has to wait. */
  #queue: bigint[] | undefined = undefined;
  #busy = false;
  #ending = false;
  #renewing = false;
  /** Lease id and header revision of the current renewal. */
  #id = 0n;
  #revision = 0;

  constructor({ replica, callers, leases }: LeaseParts, writer: KeepAliveWriter, call: ServerCall) {
    this.#replica = replica;
    this.#callers = callers;
    this.#leases = leases;
    this.#writer = writer;
    this.#call = call;
  }

  get busy(): boolean {
    return this.#queue !== undefined && this.#queue.length >= KEEP_ALIVES_QUEUED_MAX;
  }

  message(bytes: Uint8Array): void {
    let id: bigint;
    try {
      id = decodeLeaseKeepAliveRequest(bytes).id;
    } catch (error) {
      if (!(error instanceof DecodeError)) throw error;
      this.#replica.counters.keepAliveReceiveFailures++;
      this.#call.fail(messageDecodeError(error));
      return;
    }
    if (!this.#busy && this.#queue === undefined) this.#renew(id);
    else {
      this.#queue ??= [];
      this.#queue.push(id);
      // The renewal before it may be waiting for a revocation, and that for a stalled disk.
      if (!this.#callers.needed || this.#mayRenew(id) === undefined)
        this.#leases.keepUntilRenewed(id as never);
    }
  }

  requestsEnded(): void {
    this.#ending = true;
    if (!this.#busy && this.#queue === undefined) this.#call.end();
  }

  /** Reads the header revision before renewing, so that any revocation after the renewal has a higher revision. */
  #renew(id: bigint): void {
    if (this.#call.done) return;
    const refused = this.#callers.needed ? this.#mayRenew(id) : undefined;
    this.#call.observer?.renewing(id, refused);
    if (refused !== undefined) {
      this.failed(refused);
      return;
    }
    this.#busy = true;
    this.#id = id;
    this.#revision = this.#replica.store.currentRevision;
    this.#leases.renew(id as never, this);
  }

  #mayRenew(id: bigint): EtcdError | undefined {
    const { applyContext } = this.#replica;
    const caller = this.#callers.ofNext(this.#call);
    return applyContext.access.requireUser(caller) ?? mayUseLease(applyContext, caller, id);
  }

  notPrimary(): void {
    this.#leases.forward(this.#id as never, this, () => this.#call.done);
  }

  renewed(ttl: number): void {
    this.#busy = false;
    this.#call.sendCopy(this.#writer.encode(this.#revision, this.#id, ttl));
    if (this.#queue !== undefined) this.#renewQueued(this.#queue);
    else if (this.#ending) this.#call.end();
  }

  /**
   * Uses a loop instead of recursion. Most renewals complete synchronously, so recursing over thousands of queued
   * keepalives would overflow the stack.
   */
  #renewQueued(queue: bigint[]): void {
    if (this.#renewing) return;
    this.#renewing = true;
    while (!this.#busy && !this.#call.done && queue.length > 0) this.#renew(queue.shift()!);
    this.#renewing = false;
    if (this.#busy || queue.length > 0) return;
    this.#queue = undefined;
    this.#call.proceed();
    if (this.#busy || this.#queue !== undefined) return;
    if (this.#ending) this.#call.end();
  }

  failed(error: EtcdError): void {
    this.#busy = false;
    this.#queue = undefined;
    this.#call.fail(error);
  }
}
