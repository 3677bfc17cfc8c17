// A lease that is kept alive. The session's signal must fire before the server can expire the lease, even if the server
// is unresponsive. The TTL is therefore counted from the moment a renewal was sent.
import { Code } from "../../base/errors.ts";
import { closedError, pause, retrying } from "../background.ts";
import { RpcError, recognizeInEveryCopy } from "../errors.ts";
import type { KeyServices } from "../services/key-services.ts";
import type { CallOptions } from "../transport/rpc.ts";

export type SessionOptions = {
  /** Seconds for which the lease outlives a crash of this process, or a lost connection. Default: 60. */
  readonly ttlSeconds?: number;
};

/** The abort reason of a signal when a session, a lock or leadership is lost. */
export class LostError extends RpcError {
  override readonly name = "LostError";

  /** @internal */
  constructor(message: string, cause?: unknown) {
    super(Code.Aborted, message, message);
    if (cause !== undefined) this.cause = cause;
  }
}
recognizeInEveryCopy(LostError, "LostError");

const DEFAULT_TTL_SECONDS = 60;
/** The signal fires early by this fraction of the TTL, to allow for clock drift and for work to stop. */
const MARGIN_SHARE = 0.1;
/** How long `close` tries to revoke the lease. If that fails, the lease expires. */
const REVOKE_MILLIS = 2000;

/** Validates the TTL, because the server would silently raise one that is not positive to its minimum. */
export function checkedSessionOptions<T extends SessionOptions>(options: T | undefined): T | undefined {
  if ((options?.ttlSeconds ?? 1) > 0) return options;
  throw new TypeError("the TTL must be a positive number of seconds, such as { ttlSeconds: 10 }");
}

/** A lease that this client renews until the session is closed or lost. Its keys are deleted when it ends. */
export class Session {
  /** The id of the lease, for the option `lease` of a put. */
  readonly lease: bigint;
  /** The TTL that the server granted. */
  readonly ttlSeconds: number;
  /** Fires when the session ends. If it was lost and not closed, its reason is a {@link LostError}. */
  readonly signal: AbortSignal;
  /** Resolves when the session has ended, for whatever reason. */
  readonly done: Promise<void>;
  readonly #services: KeyServices;
  readonly #stop = new AbortController();
  #safeUntil = 0;
  #timer: { cancel(): void } | undefined;
  #revoking: Promise<void> | undefined;

  private constructor(services: KeyServices, lease: bigint, ttlSeconds: number, sent: number) {
    this.#services = services;
    this.lease = lease;
    this.ttlSeconds = ttlSeconds;
    this.signal = this.#stop.signal;
    this.done = this.#keepAlive(sent).then(() => this.#revoking);
  }

  /** @internal */
  static async open(services: KeyServices, options: SessionOptions & CallOptions = {}): Promise<Session> {
    const wanted = Math.ceil(options.ttlSeconds ?? 0);
    let sent = services.clock.now();
    const { id, ttl } = await services.lease.grant(wanted > 0 ? wanted : DEFAULT_TTL_SECONDS, options);
    // After a slow grant, for example during an election, much of the TTL may have elapsed already.
    if (services.clock.now() - sent > (ttl * 1000) / 3) {
      sent = services.clock.now();
      await services.lease.keepAliveOnce(id, options);
    }
    return new Session(services, id, ttl, sent);
  }

  /** False once the lease may have expired. Unlike the signal, this stays accurate while the event loop is blocked. */
  get alive(): boolean {
    return !this.signal.aborted && this.#services.clock.now() < this.#safeUntil;
  }

  /** Stops renewing without revoking the lease, which then expires. */
  orphan(): void {
    this.#end(closedError("session"));
  }

  /**
   * Revokes the lease, which deletes its keys. Never rejects: if the cluster is unreachable, the lease expires instead.
   */
  close(): Promise<void> {
    this.orphan();
    this.#revoking ??= this.#revoke();
    return this.#revoking;
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.close();
  }

  /** @internal Also revokes the lease, which may still exist and block other waiters. */
  lose(message: string, cause?: unknown): void {
    if (this.signal.aborted) return;
    this.#end(new LostError(message, cause));
    void this.close();
  }

  #end(reason: RpcError): void {
    this.#timer?.cancel();
    this.#stop.abort(reason);
  }

  get #name(): string {
    return `lease ${BigInt.asUintN(64, this.lease).toString(16)}`;
  }

  async #keepAlive(sent: number): Promise<void> {
    const { clock, lease } = this.#services;
    const { signal } = this;
    const ttlMillis = this.ttlSeconds * 1000;
    const expires = sent + ttlMillis;
    this.#extend(expires);
    await pause(clock, sent + ttlMillis / 3 - clock.now(), signal);
    try {
      const options = { signal, expires, requireLeader: true, reuseToken: true };
      for await (const renewal of lease.keepAlive(this.lease, options)) this.#extend(renewal.expires);
      this.lose(`${this.#name} has expired or was revoked`);
    } catch (error) {
      this.lose(`${this.#name} cannot be renewed`, error);
    }
  }

  #extend(expires: number): void {
    if (this.signal.aborted) return;
    const { clock } = this.#services;
    this.#safeUntil = expires - MARGIN_SHARE * this.ttlSeconds * 1000;
    this.#timer?.cancel();
    this.#timer = clock.after(this.#safeUntil - clock.now(), () =>
      this.lose(
        `${this.#name} was not renewed within its TTL of ${this.ttlSeconds} s: no member with a leader responded`,
      ),
    );
  }

  async #revoke(): Promise<void> {
    const { clock, lease } = this.#services;
    const limit = new AbortController();
    const { signal } = limit;
    const timer = clock.after(REVOKE_MILLIS, () => limit.abort());
    await retrying(clock, signal, () => lease.revoke(this.lease, { signal })).catch(() => {});
    timer.cancel();
  }
}
