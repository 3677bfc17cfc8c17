// In-process calls from one service to another, made on behalf of a client's call. They use the client's credentials
// and are canceled when the client disconnects. Errors match those of clientv3, which etcd's Lock and Election services
// use for such calls.
import { concatBytes } from "../../base/bytes.ts";
import { Code, type EtcdError, errors, etcdError, isEtcdError, isSentAway } from "../../base/errors.ts";
import type { MethodTable, ServerCall } from "../../ports/call.ts";
import {
  createWatchCreateRequest,
  decodeWatchResponse,
  encodeWatchRequest,
  type WatchCreateRequest,
  type WatchResponse,
} from "../../wire/generated/etcdserverpb.ts";
import { LocalCall, type LocalCallOptions } from "../local-call.ts";

const WATCH = "/etcdserverpb.Watch/Watch";

export class InnerCalls {
  readonly #methods: MethodTable;
  readonly #call: ServerCall;

  constructor(methods: MethodTable, call: ServerCall) {
    this.#methods = methods;
    this.#call = call;
  }

  /** The reason why the client has stopped waiting, if it has. */
  get canceled(): EtcdError | undefined {
    return this.#call.cancellation.reason;
  }

  /** Resolves to the response. If the client disconnects, the call is canceled, but a write may still be applied. */
  async unary<Response>(
    path: string,
    message: Uint8Array,
    decode: (bytes: Uint8Array) => Response,
  ): Promise<Response | EtcdError> {
    if (this.canceled !== undefined) return this.canceled;
    const response = await this.#run(innerCall(this.#call), path, message);
    return this.canceled ?? (isEtcdError(response) ? response : decode(response));
  }

  /** Like `unary`, but runs even if the client has left or is sent away. Used to remove what its call has written. */
  async always<Response>(
    path: string,
    message: Uint8Array,
    decode: (bytes: Uint8Array) => Response,
  ): Promise<Response | EtcdError> {
    const response = await this.#run(
      new LocalCall({ onBehalfOf: this.#call, isCleanup: true }),
      path,
      message,
    );
    return isEtcdError(response) ? response : decode(response);
  }

  async #run(local: LocalCall, path: string, message: Uint8Array): Promise<Uint8Array | EtcdError> {
    const method = this.#methods.get(path)!;
    if (method.kind === "bidi") return errors.unknownService;
    method.handle(local, message);
    await local.ended;
    return local.error === undefined ? local.messages[0]! : clientError(local.error);
  }

  /** The caller must close the watch after use. It is also closed when the client disconnects. */
  watch(request: Partial<WatchCreateRequest>): InnerWatch {
    return new InnerWatch(this.#methods, this.#call, request);
  }
}

/** Returns a call that is canceled together with the client's. */
function innerCall(outer: ServerCall, options?: LocalCallOptions): LocalCall {
  const local = new LocalCall({ ...options, onBehalfOf: outer });
  const cancel = (): void => local.cancel();
  outer.cancellation.listen(cancel);
  local.cancellation.listen(() => outer.cancellation.unlisten(cancel));
  return local;
}

/** One watcher on a stream of its own. It reads only as fast as `next` is called. */
export class InnerWatch {
  readonly #local: LocalCall;
  readonly #responses: Uint8Array[] = [];
  #parts: Uint8Array[] = [];
  #wake: () => void = () => {};

  constructor(methods: MethodTable, call: ServerCall, request: Partial<WatchCreateRequest>) {
    this.#local = innerCall(call, { onPart: (part, last) => this.#received(part, last) });
    void this.#local.ended.then(() => this.#wake());
    const method = methods.get(WATCH)!;
    if (method.kind !== "bidi" || this.#local.done) return;
    const value = { ...createWatchCreateRequest(), ...request };
    method.open(this.#local).message(encodeWatchRequest({ requestUnion: { case: "createRequest", value } }));
  }

  /** The next response with events, or the error that ended the watcher. */
  async next(): Promise<WatchResponse | EtcdError> {
    for (;;) {
      const bytes = await this.#nextBytes();
      if (bytes === undefined) return this.#local.error ?? errors.canceled;
      const response = decodeWatchResponse(bytes);
      if (response.canceled) return endOf(response);
      if (response.events.length > 0) return response;
    }
  }

  close(): void {
    this.#local.cancel();
  }

  async #nextBytes(): Promise<Uint8Array | undefined> {
    if (this.#responses.length === 0 && !this.#local.done) {
      const arrived = new Promise<void>((resolve) => {
        this.#wake = resolve;
      });
      this.#local.resume();
      await arrived;
    }
    return this.#responses.shift();
  }

  #received(part: Uint8Array, last: boolean): void {
    this.#parts.push(part);
    if (!last) return;
    this.#responses.push(this.#parts.length === 1 ? part : concatBytes(this.#parts));
    this.#parts = [];
    this.#local.pause();
    this.#wake();
  }
}

/** clientv3's WatchResponse.Err. */
function endOf(response: WatchResponse): EtcdError {
  if (response.compactRevision !== 0) return errors.compacted;
  if (response.cancelReason === "") return clientError(errors.futureRevision);
  return clientError(etcdError(Code.FailedPrecondition, response.cancelReason));
}

/**
 * Converts an error as clientv3 does: errors that clientv3 recognizes lose their gRPC code, so clients see code Unknown
 * with the same message. It does not know the refusals of a member that sends its clients away.
 */
export function clientError(error: EtcdError): EtcdError {
  if (isSentAway(error)) return error;
  return error.message.startsWith("etcdserver: ") ? etcdError(Code.Unknown, error.message) : error;
}

export function isCompacted(result: unknown): boolean {
  return isEtcdError(result) && result.message === errors.compacted.message;
}
