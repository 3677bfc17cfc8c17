// One request to the gateway and its response, over HTTP or over a WebSocket.
import type { IncomingHttpHeaders, IncomingMessage, ServerResponse } from "node:http";
import { type ExceptionHandler, exceptionHandlerOf } from "../../node/containment.ts";
import { send } from "../../node/http-reply.ts";

/** Receives the body of a request. */
export type BodyReader = {
  data(bytes: Buffer): void;
  end(): void;
};

export interface Exchange {
  readonly headers: IncomingHttpHeaders;
  readonly onException: ExceptionHandler;
  /** Starts to deliver the body. `isSingle`: it contains one message only. */
  read(reader: BodyReader, isSingle: boolean): void;
  /** Holds the body back, so that flow control stops the client. */
  pause(): void;
  resume(): void;
  /** Sends the complete response. */
  respond(status: number, headers: ReadonlyMap<string, string>, text: string): void;
  /** Starts a response whose length is unknown. */
  start(status: number, headers: ReadonlyMap<string, string>): void;
  /** Sends a part of the response. False: wait for onDrain. `endsLine`: a message of the stream is complete. */
  write(text: string, endsLine: boolean): boolean;
  end(): void;
  /** Cuts the connection: a response that has started cannot be completed. */
  destroy(): void;
  onDrain: () => void;
  /** The client has left before the end of the response. */
  onGone: () => void;
}

export class HttpExchange implements Exchange {
  readonly headers: IncomingHttpHeaders;
  readonly onException: ExceptionHandler;
  readonly #request: IncomingMessage;
  readonly #response: ServerResponse;
  #ended = false;
  onDrain: () => void = () => {};
  onGone: () => void = () => {};

  constructor(request: IncomingMessage, response: ServerResponse) {
    this.headers = request.headers;
    this.onException = exceptionHandlerOf(request);
    this.#request = request;
    this.#response = response;
    response.on("drain", () => this.onDrain());
    response.on("close", () => {
      if (!this.#ended) this.onGone();
    });
  }

  read(reader: BodyReader): void {
    this.#request.on("data", (bytes: Buffer) => reader.data(bytes));
    this.#request.on("end", () => reader.end());
    // The response reports that the client has left.
    this.#request.on("error", () => {});
  }

  pause(): void {
    this.#request.pause();
  }

  resume(): void {
    this.#request.resume();
  }

  respond(status: number, headers: ReadonlyMap<string, string>, text: string): void {
    this.#ended = true;
    this.#setHeaders(headers);
    send(this.#response, status, text);
  }

  start(status: number, headers: ReadonlyMap<string, string>): void {
    this.#setHeaders(headers);
    this.#response.writeHead(status);
    this.#response.flushHeaders();
  }

  #setHeaders(headers: ReadonlyMap<string, string>): void {
    for (const [name, value] of headers) this.#response.setHeader(name, value);
  }

  write(text: string, endsLine: boolean): boolean {
    return this.#response.write(endsLine ? `${text}\n` : text);
  }

  end(): void {
    if (this.#ended) return;
    this.#ended = true;
    this.#response.end();
  }

  destroy(): void {
    this.#ended = true;
    this.#response.destroy();
  }
}
