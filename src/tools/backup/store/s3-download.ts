// Reads one object of a bucket, and resumes at the same byte when a connection breaks or stalls. It must never end
// early without an error, and never join the bytes of two versions.
import type { Readable } from "node:stream";
import { type Bucket, type ObjectLocation, urlOf } from "./s3-bucket.ts";
import { StoreError } from "./store.ts";

type Reply = { readonly stream: Readable; readonly chunks: AsyncIterator<Uint8Array> };

export class Download {
  readonly #bucket: Bucket;
  readonly #location: ObjectLocation;
  #offset = 0;
  /** Taken from the first response. */
  #object: { readonly size: number | undefined; readonly tag: string | undefined } | undefined;
  #reply: Reply | undefined;

  constructor(bucket: Bucket, location: ObjectLocation) {
    this.#bucket = bucket;
    this.#location = location;
  }

  /**
   * Each chunk is retried separately, so the read fails only if the server makes no progress. A slow reader causes no
   * timeout.
   */
  async *chunks(): AsyncGenerator<Uint8Array> {
    const request = { action: `read ${urlOf(this.#location)}` };
    try {
      for (;;) {
        const chunk = await this.#bucket.attempts.run(request, (signal) => this.#next(signal));
        if (chunk === undefined) return;
        this.#offset += chunk.length;
        yield chunk;
      }
    } finally {
      this.#reply?.stream.destroy();
    }
  }

  async #next(signal: AbortSignal): Promise<Uint8Array | undefined> {
    if (this.#reply === undefined && this.#offset === this.#object?.size) return undefined;
    const reply = this.#reply ?? (await this.#open(signal));
    // Clear the open response, so that the next attempt reuses it only if this attempt succeeds.
    this.#reply = undefined;
    signal.addEventListener("abort", () => reply.stream.destroy());
    const { done, value } = await reply.chunks.next();
    signal.throwIfAborted();
    if (done !== true) {
      this.#reply = reply;
      return value;
    }
    if (this.#offset < (this.#object?.size ?? 0)) throw new Error("the response was truncated");
    return undefined;
  }

  async #open(abortSignal: AbortSignal): Promise<Reply> {
    const offset = this.#offset;
    const range = offset === 0 ? {} : { Range: `bytes=${offset}-` };
    const found = await this.#bucket.client.getObject({ ...this.#location, ...range }, { abortSignal });
    const stream = found.Body as Readable;
    this.#object ??= { size: found.ContentLength, tag: found.ETag };
    const isSame = found.ETag === this.#object.tag;
    if (isSame && (offset === 0 || found.ContentRange?.startsWith(`bytes ${offset}-`) === true))
      return { stream, chunks: stream[Symbol.asyncIterator]() };
    stream.destroy();
    const why = isSame
      ? "the connection was lost, and the server does not support resuming. Try again"
      : "the object was replaced during the read. Check whether another process writes to this store";
    throw new StoreError("failed", `cannot read ${urlOf(this.#location)}: ${why}.`);
  }
}
