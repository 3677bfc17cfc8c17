// Sends single gRPC requests with a given token, or none, and returns the exact status. It never logs in or
// retries by itself.
import type { Code, EtcdError } from "../../src/base/errors.ts";
import { RpcError } from "../../src/client/errors.ts";
import { MessageQueue, Rpc } from "../../src/client/transport/rpc.ts";

const TIMEOUT_MS = 20_000;

/** `status` is the error, or undefined for OK. */
export interface RawResponse {
  readonly status: EtcdError | undefined;
  readonly messages: readonly Uint8Array[];
}

export class RawClient {
  readonly #rpc: Rpc;

  constructor(endpoint: string, token?: string) {
    this.#rpc = new Rpc({ endpoints: [endpoint], ...(token === undefined ? {} : { token }) });
  }

  async unary(path: string, request: Uint8Array): Promise<RawResponse> {
    try {
      const options = { timeoutMillis: TIMEOUT_MS };
      const message = await this.#rpc.unary(path, request, (bytes) => bytes, options, "once");
      return { status: undefined, messages: [message] };
    } catch (error) {
      return { status: statusOf(error), messages: [] };
    }
  }

  /** Sends one request and returns up to `count` responses; then the stream is cancelled. */
  async stream(path: string, request: Uint8Array, count = Number.POSITIVE_INFINITY): Promise<RawResponse> {
    const queue = new MessageQueue();
    const messages: Uint8Array[] = [];
    const call = await this.#rpc.stream(path, queue, { timeoutMillis: TIMEOUT_MS });
    queue.attach(call);
    try {
      call.send(request);
      if (count === Number.POSITIVE_INFINITY) call.endRequests();
      while (messages.length < count) {
        const message = await queue.next();
        if (message === undefined) break;
        messages.push(message);
      }
      return { status: undefined, messages };
    } catch (error) {
      return { status: statusOf(error), messages };
    } finally {
      call.cancel();
    }
  }

  close(): void {
    void this.#rpc.close();
  }
}

function statusOf(error: unknown): EtcdError {
  if (!(error instanceof RpcError)) throw error;
  return { code: error.code as Code, message: error.description };
}
