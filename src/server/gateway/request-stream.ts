// Passes the requests of a stream to its method. While the client does not read the responses, or the method
// is busy, requests are held back, and flow control stops the client.
import { Code, type EtcdError, isEtcdError } from "../../base/errors.ts";
import type { RequestStream } from "../../ports/call.ts";
import type { LocalCall } from "../../service/local-call.ts";
import type { BodyReader, Exchange } from "./exchange.ts";
import type { RequestMessages } from "./request-messages.ts";

export type StreamParts = {
  readonly exchange: Pick<Exchange, "pause" | "resume">;
  readonly local: LocalCall;
  readonly requests: RequestStream;
  readonly messages: RequestMessages;
  /** Called for each request. */
  received(bytes: number): void;
  /** Fails the call with an error. */
  refuse(error: EtcdError): void;
};

export class StreamedRequests implements BodyReader {
  readonly #parts: StreamParts;
  /** True once the method receives no more requests. */
  #isClosed = false;
  #isWorking = false;

  constructor(parts: StreamParts) {
    this.#parts = parts;
  }

  data(bytes: Buffer): void {
    if (this.#isClosed || this.#parts.local.done) return;
    const refusal = this.#parts.messages.add(bytes);
    if (refusal === undefined) this.work();
    else this.#parts.refuse(refusal);
  }

  end(): void {
    this.#parts.messages.end();
    this.work();
  }

  /** Passes the received requests to the method for as long as it accepts them. */
  work(): void {
    // Guard against re-entry: the method may call work() while it handles a request.
    if (this.#isWorking) return;
    this.#isWorking = true;
    while (!this.#isClosed && this.#isAccepted) if (!this.#next()) break;
    this.#isWorking = false;
    if (this.#isClosed || (this.#isAccepted && !this.#parts.messages.isWaiting))
      this.#parts.exchange.resume();
    else this.#parts.exchange.pause();
  }

  get #isAccepted(): boolean {
    const { local, requests } = this.#parts;
    return local.done || (local.reading && requests.busy !== true);
  }

  /** Returns false if no further request is available yet. */
  #next(): boolean {
    const { local, requests, messages, received, refuse } = this.#parts;
    const next = local.done ? undefined : messages.next();
    if (next === undefined) {
      if (messages.isExhausted) this.#close();
      return false;
    }
    if (!isEtcdError(next)) {
      received(next.length);
      requests.message(next);
    } else if (next.code === Code.InvalidArgument) {
      // As in etcd, an invalid request closes the request side, and the response stream continues.
      this.#close();
    } else {
      this.#isClosed = true;
      refuse(next);
    }
    return true;
  }

  #close(): void {
    this.#parts.messages.release();
    this.#isClosed = true;
    if (!this.#parts.local.done) this.#parts.requests.requestsEnded();
  }
}
