// The LeaseKeepAlive stream. A renewal may take a round trip, to the leader or to a quorum, so the renewals of a stream
// overlap (decision 344). Responses keep the order of the requests, and a keepalive is never given the result of a
// renewal that began before it arrived.
import type { LeaseId } from "../base/brand.ts";
import { type EtcdError, errors } from "../base/errors.ts";
import { mayUseLease } from "../core/apply/permitted.ts";
import type { Replica } from "../member/replica.ts";
import type { Callers } from "../member/requests/callers.ts";
import type { LeaseKeeper, RenewWaiter } from "../member/upkeep/lease-keeper.ts";
import type { BidiMethod, RequestStream, ServerCall } from "../ports/call.ts";
import { DecodeError, messageDecodeError } from "../wire/decode-error.ts";
import { decodeLeaseKeepAliveRequest } from "../wire/generated/etcdserverpb.ts";
import { writeBigint, writeInt64Number } from "../wire/writer.ts";
import type { Headers } from "./headers.ts";

/** With this many keepalives waiting for their responses, a stream is not read until half of them have one. */
const KEEP_ALIVES_QUEUED_MAX = 8192;
/** Approximate memory of a waiting keepalive, which counts as request memory. */
const WAITING_BYTES = 200;
/** Renewals that all streams together may run besides one each. */
export const OVERLAP_MAX = 64;

type KeepAliveParts = {
  readonly replica: Pick<Replica, "applyContext" | "counters" | "store">;
  readonly callers: Callers;
  readonly leases: Pick<LeaseKeeper, "renew" | "forward" | "keepUntilRenewed">;
};

/** What the streams of one member share. */
type Shared = KeepAliveParts & {
  readonly writer: KeepAliveWriter;
  /** The streams with renewals that have not begun. They get equal shares of OVERLAP_MAX. */
  readonly competing: Set<KeepAliveStream>;
  overlap: number;
};

export function keepAliveMethod({ replica, callers, leases }: KeepAliveParts, headers: Headers): BidiMethod {
  const writer = new KeepAliveWriter(headers);
  const shared: Shared = { replica, callers, leases, writer, competing: new Set(), overlap: 0 };
  return { kind: "bidi", open: (call) => new KeepAliveStream(shared, call) };
}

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

class Renewal implements RenewWaiter {
  readonly id: LeaseId;
  /** The TTL in seconds, or the error that ends the stream. */
  result: number | EtcdError | undefined = undefined;
  readonly #stream: KeepAliveStream;

  constructor(stream: KeepAliveStream, id: LeaseId) {
    this.#stream = stream;
    this.id = id;
  }

  notPrimary(): void {
    this.#stream.forward(this);
  }

  renewed(ttl: number): void {
    this.result = ttl;
    this.#stream.settled(this);
  }

  failed(error: EtcdError): void {
    this.result = error;
    this.#stream.settled(this);
  }
}

/** The keepalives of a stream that have no response yet. */
type Backlog = {
  readonly keepAlives: { readonly renewal: Renewal; readonly revision: number }[];
  /** Renewals that have not begun. Keepalives share them, because clientv3 repeats a waiting one twice per second. */
  readonly queued: Map<LeaseId, Renewal>;
  /** Renewals of the same lease do not overlap, or a stream could report a lease as gone and then as alive. */
  readonly running: Set<LeaseId>;
};

class KeepAliveStream implements RequestStream {
  busy = false;
  readonly #shared: Shared;
  readonly #call: ServerCall;
  /** Undefined while renewals complete synchronously, as they usually do on the leader. */
  #backlog: Backlog | undefined = undefined;
  /** True if the client has half-closed, or a keepalive was denied. */
  #ending = false;
  #advancing = false;

  constructor(shared: Shared, call: ServerCall) {
    this.#shared = shared;
    this.#call = call;
  }

  message(bytes: Uint8Array): void {
    if (this.#call.done || this.#ending) return;
    let id: bigint;
    try {
      id = decodeLeaseKeepAliveRequest(bytes).id;
    } catch (error) {
      if (!(error instanceof DecodeError)) throw error;
      this.#shared.replica.counters.keepAliveReceiveFailures++;
      this.#call.fail(messageDecodeError(error));
      return;
    }
    this.#accept(id as LeaseId);
  }

  requestsEnded(): void {
    this.#ending = true;
    if (this.#backlog === undefined && !this.#call.done) this.#call.end();
  }

  /** Reads the header revision before renewing, so that any revocation after the renewal has a higher revision. */
  #accept(id: LeaseId): void {
    const { replica, callers, leases } = this.#shared;
    const refused = callers.needed ? this.#mayRenew(id) : undefined;
    this.#call.observer?.renewing(id, refused);
    const revision = replica.store.currentRevision;
    const backlog = this.#backlog;
    let renewal = new Renewal(this, id);
    if (refused !== undefined) {
      renewal.result = refused;
      this.#ending = true;
    } else if (backlog === undefined) leases.renew(id, renewal);
    else {
      renewal = backlog.queued.get(id) ?? renewal;
      backlog.queued.set(id, renewal);
      // The renewals before it may be waiting for revocations, and those for a stalled disk.
      leases.keepUntilRenewed(id);
    }
    if (backlog === undefined && renewal.result !== undefined) this.#respond(id, renewal.result, revision);
    else this.#enqueue(renewal, revision);
  }

  #mayRenew(id: LeaseId): EtcdError | undefined {
    const { applyContext } = this.#shared.replica;
    const caller = this.#shared.callers.ofNext(this.#call);
    return applyContext.access.requireUser(caller) ?? mayUseLease(applyContext, caller, id);
  }

  #enqueue(renewal: Renewal, revision: number): void {
    this.#backlog ??= {
      keepAlives: [],
      queued: new Map(),
      running: new Set([renewal.id]),
    };
    if (this.#backlog.keepAlives.push({ renewal, revision }) >= KEEP_ALIVES_QUEUED_MAX) this.busy = true;
    // The memory is no longer counted once the call has ended, but a running renewal still refers to this stream.
    this.#call.cancellation.listen(this.#discard);
    if (!this.#call.keep(WAITING_BYTES)) this.#call.fail(errors.tooManyRequests);
    this.#advance(this.#backlog);
  }

  readonly #discard = (): void => {
    this.#backlog?.keepAlives.splice(0);
    this.#backlog?.queued.clear();
    this.#shared.competing.delete(this);
  };

  forward(renewal: Renewal): void {
    this.#shared.leases.forward(renewal.id, renewal, this.#call.cancellation);
  }

  /** Called when a renewal has its result. */
  settled({ id }: Renewal): void {
    const backlog = this.#backlog;
    if (backlog === undefined) return;
    backlog.running.delete(id);
    if (backlog.running.size > 0) this.#shared.overlap--;
    // Most renewals complete synchronously, and recursing over thousands of them would overflow the stack.
    if (this.#advancing) return;
    this.#advance(backlog);
  }

  #advance(backlog: Backlog): void {
    const { keepAlives } = backlog;
    const call = this.#call;
    if (!call.done) this.#beginQueued(backlog);
    while (!call.done && keepAlives[0]?.renewal.result !== undefined) {
      const { renewal, revision } = keepAlives.shift()!;
      call.keep(-WAITING_BYTES);
      this.#respond(renewal.id, renewal.result!, revision);
    }
    if (call.done) {
      this.#discard();
      return;
    }
    if (keepAlives.length === 0) this.#backlog = undefined;
    if (keepAlives.length === 0 && this.#ending) call.end();
    else if (this.busy && 2 * keepAlives.length <= KEEP_ALIVES_QUEUED_MAX) {
      this.busy = false;
      call.proceed();
    }
  }

  /** A stream may always run one renewal, as in etcd, so no stream waits for another. */
  #beginQueued({ queued, running }: Backlog): void {
    if (queued.size === 0) return;
    const shared = this.#shared;
    const share = OVERLAP_MAX / shared.competing.add(this).size;
    this.#advancing = true;
    for (const [id, renewal] of queued) {
      if (running.size > (shared.overlap < OVERLAP_MAX ? share : 0)) break;
      if (running.has(id)) continue;
      if (running.size > 0) shared.overlap++;
      running.add(id);
      queued.delete(id);
      shared.leases.renew(id, renewal);
    }
    this.#advancing = false;
    if (queued.size === 0) shared.competing.delete(this);
  }

  #respond(id: LeaseId, result: number | EtcdError, revision: number): void {
    if (typeof result === "number") this.#call.sendCopy(this.#shared.writer.encode(revision, id, result));
    else this.#call.fail(result);
  }
}
