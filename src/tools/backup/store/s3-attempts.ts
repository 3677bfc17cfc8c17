// Retries a request to an S3 server that has stalled. The timeout doubles on each attempt, so a hung connection is
// abandoned quickly and a slow server still succeeds. No request may wait forever, and none may be abandoned while its
// bytes move.
import { AsyncLocalStorage } from "node:async_hooks";
import type { Agent } from "node:http";
import type { Socket } from "node:net";
import { setTimeout as delay } from "node:timers/promises";
import { SocketProgress, watchStall } from "../../../node/net/stall.ts";
import { isRejection, isTransient, storeErrorOf } from "./s3-errors.ts";
import { StoreError } from "./store.ts";

export type Request = {
  /** For messages: "write s3://bucket/name". */
  readonly action: string;
  /** Additional time for a large body or a slow server operation, on top of the response timeout. */
  readonly extraMillis?: number;
  readonly signal?: AbortSignal | undefined;
};

/** With these values, a small request to an unresponsive server fails after a minute. */
const ATTEMPTS_MAX = 5;
const RESPONSE_MILLIS_MIN = 2000;
const RESPONSE_MILLIS_MAX = 15_000;
const PAUSE_MILLIS = 100;

export class Attempts {
  /** Reads the credentials again, and returns whether they have changed. */
  renewCredentials: () => Promise<boolean> = async () => false;
  #renewals = 0;
  readonly #running = new Set<AbortController>();
  /** The sockets of the current attempt, which the SDK does not reveal. */
  readonly #sockets = new AsyncLocalStorage<SocketProgress[]>();
  #isClosed = false;
  /** Adapts to the last response time, so that first attempts on a slow server do not always time out. */
  #responseMillis = RESPONSE_MILLIS_MIN;

  /** Rejects with a StoreError. The signal that `attempt` gets is never aborted after it has resolved. */
  async run<T>(request: Request, attempt: (abortSignal: AbortSignal) => Promise<T>): Promise<T> {
    const { action, extraMillis = 0, signal } = request;
    const firstMillis = this.#responseMillis + extraMillis;
    for (let failed = 0; !this.#isClosed && signal?.aborted !== true; failed++) {
      const renewals = this.#renewals;
      try {
        const started = performance.now();
        const result = await this.#once(attempt, firstMillis * 2 ** failed, signal);
        const took = performance.now() - started - extraMillis;
        this.#responseMillis = Math.min(Math.max(2 * took, RESPONSE_MILLIS_MIN), RESPONSE_MILLIS_MAX);
        return result;
      } catch (error) {
        if (
          isRejection(error) &&
          (await this.#once(this.renewCredentials, firstMillis, signal).catch(() => false))
        )
          this.#renewals++;
        const isRenewed = isRejection(error) && renewals !== this.#renewals;
        if (failed + 1 === ATTEMPTS_MAX || !(isRenewed || isTransient(error)))
          throw storeErrorOf(error, action);
      }
      await delay(PAUSE_MILLIS * 2 ** failed * (0.5 + Math.random() / 2));
    }
    throw new StoreError("failed", `cannot ${action}: the request was cancelled`);
  }

  /** Makes the traffic on the agent's sockets count as progress of the attempts that use them. */
  observe<A extends Agent>(agent: A): A {
    const create = agent.createConnection.bind(agent);
    const reuse = agent.reuseSocket.bind(agent);
    agent.createConnection = (options, callback) => {
      const socket = create(options, callback);
      this.#sockets.getStore()?.push(new SocketProgress(socket as Socket));
      return socket;
    };
    agent.reuseSocket = (socket, request) => {
      this.#sockets.getStore()?.push(new SocketProgress(socket as Socket));
      reuse(socket, request);
    };
    return agent;
  }

  close(): void {
    this.#isClosed = true;
    this.#sockets.disable();
    for (const running of this.#running) running.abort();
  }

  async #once<T>(
    attempt: (signal: AbortSignal) => Promise<T>,
    millis: number,
    outer?: AbortSignal,
  ): Promise<T> {
    const running = new AbortController();
    const { signal } = running;
    const cancel = (): void => running.abort();
    const sockets: SocketProgress[] = [];
    const timer = watchStall(
      millis,
      () => sockets.reduce((sum, socket) => sum + socket.sample(), 0),
      () => running.abort(new Error(`no response within ${Math.round(millis / 1000)} s`)),
    );
    outer?.addEventListener("abort", cancel);
    this.#running.add(running);
    try {
      // The SDK ignores the signal while it waits for credentials.
      return await new Promise<T>((resolve, reject) => {
        signal.addEventListener("abort", () => reject(signal.reason));
        this.#sockets.run(sockets, attempt, signal).then(resolve, reject);
      });
    } finally {
      timer.cancel();
      outer?.removeEventListener("abort", cancel);
      this.#running.delete(running);
    }
  }
}
