// Range requests through the proxy. Identical concurrent serializable reads share one response if they have the same
// metadata, and thus the same user. Nothing is cached after the response has arrived, so no response outlives a later
// write or a revoked permission.

import { latin1FromBytes } from "../../base/bytes.ts";
import { TextMap } from "../../base/client-maps.ts";
import type { Method, ServerCall } from "../../ports/call.ts";
import {
  decodeRangeRequest,
  decodeRangeResponse,
  encodeRangeRequest,
} from "../../wire/generated/etcdserverpb.ts";
import { type ForwardOptions, rewritten } from "./forward.ts";
import { clientMetadata, statusOf } from "./upstream.ts";

const EMPTY = new Uint8Array(0);

type Running = {
  /**
   * The metadata and request that identify identical reads; undefined for a linearizable read, which is never shared.
   */
  readonly key: string | undefined;
  readonly calls: Set<ServerCall>;
  readonly abort: AbortController;
};

export class Reads {
  readonly #options: ForwardOptions;
  /** --experimental-serializable-ordering */
  readonly #isOrdered: boolean;
  readonly #running = new TextMap<Running>();
  /** Highest revision of any response; only tracked with #isOrdered. */
  #revision = 0;
  /** Counts of serializable reads that joined a running read, and of reads that were sent to the cluster. */
  shared = 0;
  forwarded = 0;

  constructor(options: ForwardOptions, isOrdered: boolean) {
    this.#options = options;
    this.#isOrdered = isOrdered;
  }

  get running(): number {
    return this.#running.size;
  }

  method(): Method {
    return { kind: "unary", handle: (call, message) => this.#range(call, message) };
  }

  #range(call: ServerCall, message: Uint8Array): void {
    const request = rewritten(call, this.#options.rewrite, message);
    if (request === undefined) return;
    let isSerializable = false;
    try {
      isSerializable = decodeRangeRequest(request).serializable;
    } catch {
      // A request that cannot be decoded is forwarded, so that the cluster returns the error.
    }
    const metadata = clientMetadata(call);
    // Only serializable reads may be shared, because a linearizable read must see all writes that completed before it
    // started.
    const key = isSerializable ? JSON.stringify(metadata) + latin1FromBytes(request) : undefined;
    const running = key === undefined ? undefined : this.#running.get(key);
    if (running !== undefined) {
      this.shared++;
      this.#join(running, call);
      return;
    }
    const started: Running = { key, calls: new Set(), abort: new AbortController() };
    this.#join(started, call);
    if (key !== undefined) {
      this.forwarded++;
      this.#running.set(key, started);
    }
    void this.#forward(started, metadata, request);
  }

  #join(running: Running, call: ServerCall): void {
    running.calls.add(call);
    call.cancellation.listen((reason) => {
      running.calls.delete(call);
      if (running.calls.size > 0) return;
      this.#close(running);
      running.abort.abort(reason);
    });
  }

  /** Stops sharing a running read. Later identical reads are sent to the cluster again. */
  #close(running: Running): void {
    const { key } = running;
    if (key !== undefined && this.#running.get(key) === running) this.#running.delete(key);
  }

  async #forward(running: Running, metadata: Record<string, string>, request: Uint8Array): Promise<void> {
    const { calls, abort, key } = running;
    const { upstream, path, rewrite } = this.#options;
    const settings = upstream.detached(path, metadata, abort.signal);
    try {
      let reply = await upstream.unary(settings, request, true);
      if (this.#isOrdered && this.#isOlder(reply) && key !== undefined) {
        const again = decodeRangeRequest(request);
        again.serializable = false;
        reply = await upstream.unary(settings, encodeRangeRequest(again), true);
      }
      const answer = rewrite?.response(reply) ?? reply;
      this.#close(running);
      for (const call of calls) {
        call.sendShared(EMPTY, answer);
        call.end();
      }
    } catch (error) {
      const status = statusOf(error);
      this.#close(running);
      for (const call of calls) call.fail(status);
    }
  }

  /** True if an earlier response had a higher revision. */
  #isOlder(reply: Uint8Array): boolean {
    const revision = decodeRangeResponse(reply).header?.revision ?? 0;
    const isOlder = revision < this.#revision;
    if (!isOlder) this.#revision = revision;
    return isOlder;
  }
}
