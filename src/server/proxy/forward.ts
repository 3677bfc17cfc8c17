// Forwards calls to the cluster. A side that does not read applies backpressure to the other, so a stream of any length
// uses little memory.
import { copyBytes } from "../../base/bytes.ts";
import type { RpcError } from "../../client/errors.ts";
import { isRefused, type Rewrite } from "../../client/services/namespace.ts";
import type { Call, CallListener, CallSettings } from "../../client/transport/call.ts";
import type { Method, RequestStream, ServerCall } from "../../ports/call.ts";
import { DecodeError, requestDecodeError } from "../../wire/decode-error.ts";
import { statusOf, type Upstream } from "./upstream.ts";

/** The upstream stream is paused when a call has this many unread response bytes. */
const UNREAD_BYTES_MAX = 256 * 1024;

export type ForwardOptions = {
  readonly upstream: Upstream;
  readonly path: string;
  /** Changes requests and responses for --namespace. */
  readonly rewrite: Rewrite | undefined;
};

/** Forwards calls with one request and one response. `repeatable` is true if the request changes nothing. */
export function forwardUnary(options: ForwardOptions, repeatable: boolean): Method {
  const { upstream, path, rewrite } = options;
  return {
    kind: "unary",
    handle: (call, message) => {
      const request = rewritten(call, rewrite, message);
      if (request === undefined) return;
      upstream.unary(upstream.settings(call, path), request, repeatable).then(
        (reply) => respond(call, rewrite?.response(reply) ?? reply),
        (error: unknown) => call.fail(statusOf(error)),
      );
    },
  };
}

export function respond(call: ServerCall, reply: Uint8Array): void {
  call.send(reply);
  call.end();
}

/** Returns a copy of the request, as the cluster gets it. Returns undefined if the request was rejected. */
export function rewritten(
  call: ServerCall,
  rewrite: Rewrite | undefined,
  message: Uint8Array,
): Uint8Array | undefined {
  try {
    const request = rewrite === undefined ? copyBytes(message) : rewrite.request(message);
    if (!isRefused(request)) return request;
    call.fail(request);
  } catch (error) {
    if (!(error instanceof DecodeError)) throw error;
    call.fail(requestDecodeError(error));
  }
  return undefined;
}

export function forwardServerStream(options: ForwardOptions): Method {
  return {
    kind: "server-stream",
    handle: (call, message) => {
      const request = rewritten(call, options.rewrite, message);
      if (request === undefined) return;
      const stream = new ForwardedStream(options, call, request);
      stream.requestsEnded();
    },
  };
}

export function forwardBidi(options: ForwardOptions): Method {
  return { kind: "bidi", open: (call) => new ForwardedStream(options, call, undefined) };
}

class ForwardedStream implements RequestStream, CallListener {
  /** Requests wait until the upstream stream is open, and whenever it applies backpressure. */
  busy = true;
  readonly #call: ServerCall;
  readonly #rewrite: Rewrite | undefined;
  #upstream: Call | undefined;
  #isEnded = false;
  /** Opens a server stream again if its error allows that. Undefined once a response has arrived. */
  #repeat: ((error: RpcError) => boolean) | undefined;

  constructor({ upstream, path, rewrite }: ForwardOptions, call: ServerCall, first: Uint8Array | undefined) {
    this.#call = call;
    this.#rewrite = rewrite;
    const settings = upstream.settings(call, path);
    let attempts = 0;
    this.#repeat = (error) => {
      if (first === undefined || !upstream.mayRepeat(error, ++attempts, false)) return false;
      void this.#open(upstream, settings, first);
      return true;
    };
    void this.#open(upstream, settings, first);
  }

  async #open(upstream: Upstream, settings: CallSettings, first: Uint8Array | undefined): Promise<void> {
    try {
      const stream = await upstream.stream(settings, this);
      this.#upstream = stream;
      this.#call.onDrain = () => stream.resume();
      if (first !== undefined) stream.send(first);
      if (this.#isEnded) stream.endRequests();
      this.onDrain();
    } catch (error) {
      this.#call.fail(statusOf(error));
    }
  }

  message(bytes: Uint8Array): void {
    if (this.#upstream?.send(bytes) === false) this.busy = true;
  }

  requestsEnded(): void {
    this.#isEnded = true;
    this.#upstream?.endRequests();
  }

  onDrain(): void {
    this.busy = false;
    this.#call.proceed();
  }

  onMessage(message: Uint8Array): void {
    this.#repeat = undefined;
    this.#call.send(this.#rewrite?.response(message) ?? message);
    if (this.#call.bufferedBytes > UNREAD_BYTES_MAX) this.#upstream?.pause();
  }

  onEnd(error: RpcError | undefined): void {
    if (error === undefined) this.#call.end();
    else if (this.#repeat?.(error) !== true) this.#call.fail(statusOf(error));
  }
}
