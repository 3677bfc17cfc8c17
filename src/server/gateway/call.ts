// One call of the JSON gateway: reads the request, runs the method inside the process, and writes its responses. If a
// client reads slowly, the call first pauses the responses, and then stops reading requests.
import { Code, type EtcdError, errors, isEtcdError } from "../../base/errors.ts";
import type { HeldMemory } from "../../base/held-memory.ts";
import { type InputAccount, newCharge } from "../../base/input-account.ts";
import type { Method, RequestStream } from "../../ports/call.ts";
import type { Clock, Timer } from "../../ports/clock.ts";
import type { TimeBudget } from "../../ports/time-budget.ts";
import { LocalCall } from "../../service/local-call.ts";
import { containCall } from "../../service/pipeline.ts";
import type { MethodDescriptor } from "../../wire/descriptor.ts";
import type { MethodStats, TransportStats } from "../grpc/stats.ts";
import type { Exchange } from "./exchange.ts";
import { metadataOf, timeoutOf } from "./metadata.ts";
import { type MessageLimits, RequestMessages } from "./request-messages.ts";
import { StreamedRequests } from "./request-stream.ts";
import { ResponseWriter, refuse } from "./response-writer.ts";
import { newUpload, type Uploads } from "./uploads.ts";

/** What all calls share. */
export type CallParts = MessageLimits & {
  readonly clock: Pick<Clock, "now" | "after">;
  readonly timeBudget: TimeBudget;
  readonly memory: HeldMemory;
  readonly uploads: Uploads;
  /** Limits the unread responses of all calls, both before and after their conversion to JSON. */
  readonly unread: InputAccount;
  /** Counts the messages as protobuf, as etcd does, whose gateway is a gRPC client of its own member. */
  readonly traffic: Pick<TransportStats, "bytesReceived" | "bytesSent">;
};

/** A call gives up the thread after converting this many bytes to JSON. */
const STEP_BYTES = 64 << 10;
/** A timer with a longer delay would fire immediately. */
const TIMER_MILLIS_MAX = 2 ** 31 - 1;

export type Route = {
  readonly method: Method;
  readonly types: MethodDescriptor;
  readonly stats: MethodStats;
};

export class GatewayCall {
  readonly #parts: CallParts;
  readonly #route: Route;
  readonly #exchange: Exchange;
  readonly #writer: ResponseWriter;
  readonly #messages: RequestMessages;
  // V8 allocates a function that is written in an assignment to a property in the old generation, where it would keep the
  // whole call alive until a full collection. The initializer of a field is exempt.
  readonly #onGone = (): void => this.#stop(errors.canceled, true);
  readonly #onInput = (bytes: number): void => {
    if (!this.#messages.isExhausted) this.#parts.uploads.received(this.#upload, bytes);
  };
  /** A socket whose reader keeps up drains in the same turn, so a long response would never give up the thread. */
  readonly #onDrain = (): void => {
    if (this.#isResuming) return;
    this.#isResuming = true;
    this.#parts.timeBudget.schedule("json", () => this.#resume());
  };
  readonly #upload = newUpload(() => this.#setReading(this.#wantsInput));
  readonly #unread = newCharge(() => this.#dropReader());
  /** False while the method of a stream accepts no requests. */
  #wantsInput = true;
  #timeoutMillis = 0;
  #local: LocalCall | undefined;
  #streamed: StreamedRequests | undefined;
  #timer: Timer | undefined;
  /** The reason if the call was aborted externally. */
  #reason: EtcdError | undefined;
  #isGone = false;
  #isResuming = false;
  /** The bytes of responses since the last pause. */
  #stepBytes = 0;

  constructor(parts: CallParts, route: Route, exchange: Exchange) {
    this.#parts = parts;
    this.#route = route;
    this.#exchange = exchange;
    const { request, response, responseStream } = route.types;
    this.#writer = new ResponseWriter(exchange, response, responseStream);
    this.#messages = new RequestMessages(request, parts, {
      dropped: () => this.#stop(errors.tooManyRequests, false),
      proceed: () => {
        try {
          parts.uploads.decoding(this.#upload);
          this.#proceed();
        } catch (error) {
          exchange.onException(error);
        }
      },
    });
  }

  start(): void {
    const exchange = this.#exchange;
    const timeout = timeoutOf(exchange.headers);
    if (isEtcdError(timeout) || timeout < 1) {
      refuse(exchange, isEtcdError(timeout) ? timeout : errors.deadlineExceeded);
      return;
    }
    this.#timeoutMillis = timeout;
    exchange.onGone = this.#onGone;
    exchange.onInput = this.#onInput;
    exchange.onDrain = this.#onDrain;
    if (timeout !== Number.POSITIVE_INFINITY)
      this.#timer = this.#parts.clock.after(Math.min(timeout, TIMER_MILLIS_MAX), () =>
        this.#stop(errors.deadlineExceeded, false),
      );
    const { method } = this.#route;
    if (method.kind === "bidi") {
      const local = this.#begin();
      this.#readMany(local, method.open(local));
    } else {
      this.#readOne();
    }
  }

  #resume(): void {
    this.#isResuming = false;
    this.#stepBytes = 0;
    try {
      this.#local?.resume();
      this.#streamed?.work();
    } catch (error) {
      this.#exchange.onException(error);
    }
  }

  #setReading(wantsInput: boolean): void {
    this.#wantsInput = wantsInput;
    if (wantsInput && !this.#upload.isWaiting) this.#exchange.resume();
    else this.#exchange.pause();
  }

  #release(): void {
    this.#messages.release();
    this.#parts.uploads.end(this.#upload);
  }

  /** Starts the method's side of the call. */
  #begin(): LocalCall {
    const { clock, memory, unread, traffic } = this.#parts;
    const { stats } = this.#route;
    const local: LocalCall = new LocalCall({
      metadata: metadataOf(this.#exchange.headers),
      relay: this.#exchange.relay,
      deadline: clock.now() + this.#timeoutMillis,
      memory,
      onPart: (part, last) => {
        traffic.bytesSent += part.length;
        if (last) stats.sent++;
        // As in etcd, the deadline cannot cut off a response that is ready.
        if (this.#route.method.kind === "unary") this.#timer?.cancel();
        const hasRoom = this.#writer.part(part, last);
        this.#stepBytes += part.length;
        if (hasRoom && this.#stepBytes < STEP_BYTES) return;
        local.pause();
        if (hasRoom) this.#onDrain();
      },
      onUnread: (bytes) => {
        if (!unread.set(this.#unread, bytes)) this.#dropReader();
      },
      onProceed: () => containCall(local, () => this.#streamed?.work()),
      onEnd: () => this.#ended(this.#reason ?? local.error),
      onException: this.#exchange.onException,
    });
    stats.started++;
    this.#local = local;
    return local;
  }

  #readOne(): void {
    const messages = this.#messages;
    const data = (bytes: Buffer): void => {
      const refusal = messages.add(bytes);
      if (refusal !== undefined) this.#stop(refusal, false);
    };
    const end = (): void => {
      messages.end();
      this.#parts.uploads.decoding(this.#upload);
      this.#proceed();
    };
    this.#exchange.read({ data, end }, true);
  }

  /** Goes on with the requests that have arrived. */
  #proceed(): void {
    const messages = this.#messages;
    const { method } = this.#route;
    if (method.kind === "bidi") {
      this.#streamed?.work();
      return;
    }
    if (this.#reason !== undefined || this.#local !== undefined) return;
    // As in etcd, an empty body is an empty message, and what follows the first value is ignored.
    const message = messages.next() ?? (messages.isExhausted ? new Uint8Array(0) : undefined);
    if (message === undefined) return;
    messages.release();
    if (isEtcdError(message)) {
      this.#stop(message, false);
      return;
    }
    this.#countRequest(message.length);
    method.handle(this.#begin(), message);
  }

  #readMany(local: LocalCall, requests: RequestStream): void {
    const exchange = this.#exchange;
    const streamed = new StreamedRequests({
      exchange: { pause: () => this.#setReading(false), resume: () => this.#setReading(true) },
      local,
      requests,
      messages: this.#messages,
      received: (bytes) => {
        this.#countRequest(bytes);
        this.#parts.uploads.end(this.#upload);
      },
      refuse: (error) => this.#stop(error, false),
    });
    this.#streamed = streamed;
    exchange.read(streamed, false);
  }

  #countRequest(bytes: number): void {
    this.#route.stats.received++;
    this.#parts.traffic.bytesReceived += bytes;
  }

  /** Closes the stream of a slow reader. It must not end normally, because responses are missing. */
  #dropReader(): void {
    this.#isGone = true;
    this.#reason ??= errors.canceled;
    // The limit is reached in the middle of a send, when the watch hub cannot remove watchers.
    this.#local?.cancel(this.#reason, (notify) =>
      queueMicrotask(() => {
        try {
          notify();
          this.#exchange.destroy();
        } catch (error) {
          this.#exchange.onException(error);
        }
      }),
    );
  }

  #stop(reason: EtcdError, isGone: boolean): void {
    if (this.#reason !== undefined) return;
    this.#reason = reason;
    this.#isGone = isGone;
    if (reason.code === Code.ResourceExhausted && reason !== errors.tooManyRequests)
      this.#parts.memory.onLimit("message-size");
    this.#release();
    if (this.#local !== undefined) {
      this.#local.cancel(reason);
      return;
    }
    this.#timer?.cancel();
    if (!isGone) refuse(this.#exchange, reason);
  }

  #ended(error: EtcdError | undefined): void {
    this.#timer?.cancel();
    this.#release();
    this.#parts.unread.set(this.#unread, 0);
    this.#count(error?.code ?? Code.OK);
    if (this.#isGone) return;
    if (error === undefined) this.#writer.end();
    else this.#writer.fail(error);
  }

  /**
   * Counts messages like etcd's interceptors: an error counts as a sent message, and the final, failing receive of a
   * stream counts as a received message.
   */
  #count(code: Code): void {
    const { method, stats } = this.#route;
    if (method.kind === "bidi") stats.received++;
    else if (method.kind === "unary" && code !== Code.OK) stats.sent++;
    stats.handled[code]!++;
  }
}
