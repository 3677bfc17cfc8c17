// The errors of client calls. The messages match clientv3's, because scripts parse etcdctl's output. etcd's own errors
// are printed unchanged, and all others as "rpc error: code = … desc = …".
import { Code, codeName, errors } from "../base/errors.ts";

/** The errors that clientv3's package rpctypes recognizes by their message, whatever their code. */
const KNOWN = new Set(
  Object.values(errors)
    .map((error) => error.message)
    .filter((text) => text.startsWith("etcdserver: ")),
);

/** Formats a status as grpc-go prints it. */
export function statusText(code: number, description: string): string {
  return `rpc error: code = ${codeName(code)} desc = ${description}`;
}

/** One failed attempt of a call: its endpoint and error message. */
export type Attempt = { readonly endpoint: string; readonly error: string };

/** Errors that are temporary although their status code does not indicate it. */
const TEMPORARY = new Set(
  [errors.tooManyRequests, errors.invalidAuthToken, errors.authOldRevision, errors.deadlineExceeded].map(
    ({ message }) => message,
  ),
);

/**
 * Makes `instanceof type` true for the errors of every copy of the client. A program that uses the package
 * cairnd-client has a second copy in its tests, inside cairnd/testing.
 * @internal
 */
export function recognizeInEveryCopy(type: { readonly prototype: Error }, name: string): void {
  const mark = Symbol.for(`cairnd.${name}`);
  Object.defineProperty(type.prototype, mark, { value: true });
  Object.defineProperty(type, Symbol.hasInstance, {
    value(this: unknown, value: Record<symbol, unknown> | undefined): boolean {
      // A subclass inherits this method, and must not match its parent's errors.
      if (this !== type) return Function.prototype[Symbol.hasInstance].call(this, value);
      return value?.[mark] === true;
    },
  });
}

/** A failed call. `code` is the gRPC status code, `description` the message from the server or the transport. */
export class RpcError extends Error {
  override readonly name: string = "RpcError";
  readonly code: number;
  readonly description: string;
  /** True if the cause is transient: no connection, no leader, a timeout, too many requests, a stale token. */
  temporary: boolean;
  /** True if a request that must not be applied twice was sent and its outcome is unknown. */
  maybeApplied = false;
  /** The failed attempts, oldest first. Only the most recent are kept. */
  attempts: readonly Attempt[] = [];
  /** The operating system's reason, such as "ECONNREFUSED", if there is one. */
  systemCode: string | undefined = undefined;

  constructor(code: number, description: string, message?: string) {
    super(message ?? (KNOWN.has(description) ? description : statusText(code, description)));
    this.code = code;
    this.description = description;
    this.temporary =
      code === Code.Unavailable || code === Code.DeadlineExceeded || TEMPORARY.has(description);
  }

  /** True if repeating the call is safe and may succeed. */
  get retryable(): boolean {
    return this.temporary && !this.maybeApplied;
  }

  /** The name of `code`, such as "Unavailable". */
  get codeName(): string {
    return codeName(this.code);
  }

  /** True if this is the given error of etcd. */
  is(error: { readonly message: string }): boolean {
    return this.description === error.message;
  }

  /** The status as grpc-go prints it, even for etcd's own errors. */
  get status(): string {
    return statusText(this.code, this.description);
  }
}
recognizeInEveryCopy(RpcError, "RpcError");

/**
 * The events that a watch needs no longer exist: they were compacted, or the cluster was restored from an older backup.
 * List the keys again and watch from the listing's revision, or use an informer, which does both automatically.
 */
export class CompactedError extends RpcError {
  override readonly name = "CompactedError";
  /** The oldest revision that is still available. */
  readonly compactRevision: number;

  /** @internal */
  constructor(compactRevision: number, message?: string) {
    super(errors.compacted.code, errors.compacted.message, message);
    this.compactRevision = compactRevision;
  }
}
recognizeInEveryCopy(CompactedError, "CompactedError");

/** The error for an expired deadline of the caller. `description` may name the transport's last error. */
export function deadlineExceeded(description = "context deadline exceeded"): RpcError {
  return new RpcError(Code.DeadlineExceeded, description, "context deadline exceeded");
}

export function canceled(): RpcError {
  return new RpcError(Code.Canceled, "context canceled", "context canceled");
}

export function clientClosed(): RpcError {
  return new RpcError(Code.Canceled, "the client is closed", "the client is closed");
}

/** The server has definitely not started to process the call, so even a write may be retried. */
export class UnprocessedError extends RpcError {}

/** An error that the client finds before it sends anything. */
export function clientError(message: string): RpcError {
  return new RpcError(Code.Unknown, message, message);
}
