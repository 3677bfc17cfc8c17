// Distributed locks. Each attempt to lock has its own session, so two callers in one process exclude each other. A
// request that arrives after the release fails, because the session's lease no longer exists.
import type { Compare } from "../../wire/generated/etcdserverpb.ts";
import { type Resources, timeoutError, whenAborted } from "../background.ts";
import type { Bytes } from "../keys.ts";
import type { KeyServices } from "../services/key-services.ts";
import { Queue, type Ticket } from "./queue.ts";
import { Session, type SessionOptions } from "./session.ts";

export type LockOptions = SessionOptions & {
  /** Aborting it ends the wait, which rejects with the signal's reason. It does not release a held lock. */
  readonly signal?: AbortSignal;
  /** The longest wait for other holders, in milliseconds. Default: no limit. */
  readonly timeoutMillis?: number;
};

export type MutexOptions = LockOptions & {
  /**
   * Also writes the key `name` while the lock is held, which keeps out programs that lock with the package `etcd3`. Nothing
   * else may use that key.
   */
  readonly excludeEtcd3?: boolean;
};

/** A held lock. Any process can be paused for longer than its lease, so protect writes with `fencingToken` or `isOwner`. */
export type Lock = {
  /** The key that represents this holder. */
  readonly key: string;
  /** The lock's lease. Keys attached to it are deleted when the lock is released. */
  readonly lease: bigint;
  /**
   * Increases with each holder. Send it with writes to other systems, which must reject a token below the highest seen.
   */
  readonly fencingToken: number;
  /** A comparison for transactions, true only while this holder has the lock. */
  readonly isOwner: Compare;
  /** Fires when the lock is released or lost. After a loss its reason is a {@link LostError}. */
  readonly signal: AbortSignal;
  /** False once the lock may be lost. Unlike the signal, this stays accurate while the event loop is blocked. */
  readonly held: boolean;
  /** Releases the lock. Never rejects: if the cluster is unreachable, the lease expires instead. */
  release(): Promise<void>;
  [Symbol.asyncDispose](): Promise<void>;
};

export type LockRequest = LockOptions & {
  readonly name: string;
  readonly value: Bytes;
  /** If false, the attempt fails when the lock is already held. */
  readonly waits: boolean;
  /** How to treat the locks of the package `etcd3`. Its elections use the queue, like ours. */
  readonly etcd3?: "wait" | "exclude";
};

/** Returns undefined only if `waits` is false and the lock is held. After any failure, no key remains in the queue. */
export async function acquire(
  services: KeyServices,
  resources: Resources,
  request: LockRequest,
): Promise<Lock | undefined> {
  const { name, value, waits, ttlSeconds = 0, timeoutMillis = 0 } = request;
  const wait = new AbortController();
  const { signal } = wait;
  const abort = (reason: unknown): void => wait.abort(reason);
  const late = (): void => abort(timeoutError(`${JSON.stringify(name)} was not acquired`, timeoutMillis));
  const timer = timeoutMillis > 0 ? services.clock.after(timeoutMillis, late) : undefined;
  const unsubscribe = whenAborted(request.signal, abort);
  let session: Session | undefined;
  try {
    session = resources.own(await Session.open(services, { ttlSeconds, signal }));
    whenAborted(session.signal, abort);
    const queue = new Queue(services, name);
    const ticket = await queue.join(session.lease, value, signal);
    const lease = request.etcd3 === "exclude" ? session.lease : undefined;
    const [ahead, firstLook] = await Promise.all([
      queue.ahead(ticket, signal),
      request.etcd3 === "wait" ? queue.etcd3Holder(undefined, signal) : undefined,
    ]);
    if (ahead.key !== undefined && !waits) return void (await session.close());
    const revision = ahead.key === undefined ? ahead.revision : await queue.waitForTurn(ticket, signal);
    const isFree = request.etcd3 === "wait" && ahead.key === undefined && firstLook === undefined;
    if (request.etcd3 !== undefined && !isFree && !(await queue.passEtcd3(lease, waits, signal)))
      return void (await session.close());
    signal.throwIfAborted();
    return heldLock(session, ticket, queue.waitForRemoval(ticket, revision, session.signal));
  } catch (error) {
    const reason: unknown = signal.aborted ? signal.reason : error;
    await session?.close();
    throw reason;
  } finally {
    timer?.cancel();
    unsubscribe();
  }
}

function heldLock(session: Session, { key, createRevision, exists }: Ticket, removed: Promise<void>): Lock {
  removed.then(
    () => session.lose(`the key ${JSON.stringify(key)} was deleted`),
    (error: unknown) => session.lose(`the key ${JSON.stringify(key)} cannot be watched`, error),
  );
  const release = (): Promise<void> => session.close();
  return {
    key,
    lease: session.lease,
    fencingToken: createRevision,
    isOwner: exists,
    signal: session.signal,
    get held() {
      return session.alive;
    },
    release,
    [Symbol.asyncDispose]: release,
  };
}
