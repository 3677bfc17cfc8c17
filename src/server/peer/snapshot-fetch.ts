// Fetches a snapshot that another Cairn member offers (snapshot-offers.ts). The socket reads alternately into two
// reusable 1 MiB slabs, whereas receiving a POST would allocate thousands of buffers for the garbage collector to free.
// A slab must not be overwritten while the consumer uses it. A connection that breaks or falls silent is replaced by
// one that continues at the same byte.
import type { Socket } from "node:net";
import { setTimeout as sleep } from "node:timers/promises";
import { PEER_HEADERS } from "../../base/peer-headers.ts";
import { type Dialer, type GetOptions, isSecure } from "./dialer.ts";
import { HttpResponseParser } from "./http-response.ts";
import type { PeerTimings } from "./limits.ts";
import { BodyError, bodyChunks } from "./request-body.ts";
import { isGatewayError, isGone } from "./snapshot-offers.ts";

/** Size of each of the two slabs. */
const SLAB_BYTES = 1 << 20;

/** The snapshot cannot be fetched, so the sender must POST it instead. */
export class NotFetched extends Error {
  override readonly name = "NotFetched";
}

export type FetchOptions = GetOptions & {
  readonly dialer: Dialer;
  readonly timings: PeerTimings;
  /** Once this returns true, an interrupted transfer is no longer resumed. */
  readonly isSuperseded: () => boolean;
  /** Called once for each interruption, with the number of bytes received. */
  readonly onInterrupted: (reason: string, offset: number) => void;
};

/** A response whose headers have arrived. Its chunks throw a BodyError if they stop early. */
type Fetched = { readonly status: number; readonly chunks: AsyncIterable<Uint8Array>; close(): void };

/**
 * Resolves with the body when the response headers have arrived. Each chunk is only valid until the next one is
 * requested. Rejects with NotFetched if the snapshot is not available; the body throws a BodyError if it stops early
 * and cannot be resumed.
 */
export async function fetchSnapshot(options: FetchOptions): Promise<AsyncGenerator<Uint8Array>> {
  const { readTimeoutMillis, redialIntervalMillis } = options.timings;
  for (let failedAt: number | undefined; ; await sleep(redialIntervalMillis)) {
    try {
      return resuming(await fetchFrom(0, options), options);
    } catch (error) {
      if (!(error instanceof BodyError)) throw error;
      failedAt ??= performance.now();
      // The wait is short, because the sender may be unreachable from here although its POST would arrive.
      if (isFinal(error, options) || performance.now() - failedAt >= readTimeoutMillis)
        throw new NotFetched(error.message);
    }
  }
}

function isFinal(error: BodyError, { dialer, isSuperseded }: FetchOptions): boolean {
  return isGone(error.message) || dialer.closed || isSuperseded();
}

async function* resuming(first: Fetched, options: FetchOptions): AsyncGenerator<Uint8Array> {
  const { timings, onInterrupted } = options;
  let offset = 0;
  let interruptedAt: number | undefined;
  for (let fetched: Fetched | undefined = first; ; fetched = undefined) {
    try {
      fetched ??= await fetchFrom(offset, options);
      for await (const chunk of fetched.chunks) {
        offset += chunk.length;
        interruptedAt = undefined;
        yield chunk;
      }
      return;
    } catch (error) {
      if (error instanceof NotFetched) throw new BodyError(`unexpected EOF: ${error.message}`);
      if (!(error instanceof BodyError) || isFinal(error, options)) throw error;
      if (interruptedAt === undefined) onInterrupted(error.message, offset);
      interruptedAt ??= performance.now();
      if (performance.now() - interruptedAt >= timings.snapshotStallMillis) throw error;
    } finally {
      fetched?.close();
    }
    await sleep(timings.redialIntervalMillis);
  }
}

/** Rejects with NotFetched if the sender refuses, and with a BodyError if it does not respond. */
async function fetchFrom(
  offset: number,
  { dialer, timings, url, path, headers }: FetchOptions,
): Promise<Fetched> {
  const request = {
    url,
    path,
    headers: { ...headers, Connection: "close", [PEER_HEADERS.offset.name]: offset },
  };
  const fetched = await (isSecure(url) ? getBuffers : getSlabs)(dialer, request, timings.readTimeoutMillis);
  if (fetched.status === 200) return fetched;
  fetched.close();
  const text = `fetching the snapshot failed with status ${fetched.status}`;
  throw isGatewayError(fetched.status) ? new BodyError(text) : new NotFetched(text);
}

/** A paused TLS socket still delivers what it has decrypted, which could overwrite a slab. */
function getBuffers(dialer: Dialer, request: GetOptions, silenceMillis: number): Promise<Fetched> {
  return new Promise((resolve, reject) => {
    const call = dialer.call(
      { ...request, method: "GET", once: true },
      (response) => {
        clearTimeout(silence);
        const chunks = bodyChunks(response, () => silenceMillis);
        resolve({ status: response.statusCode ?? 0, chunks, close: () => call.destroy() });
      },
      (error) => reject(new BodyError(error.message)),
    );
    const silence = setTimeout(() => call.destroy(new Error("i/o timeout")), silenceMillis).unref();
    call.end();
  });
}

async function getSlabs(dialer: Dialer, request: GetOptions, silenceMillis: number): Promise<Fetched> {
  const reader = new SlabReader(silenceMillis);
  const parser = new HttpResponseParser();
  const socket = dialer.get(request, reader.onread, reader.failed);
  reader.attach(socket);
  let parts: readonly Uint8Array[] = [];
  try {
    while (parser.head === undefined) parts = parser.parse(await reader.next());
  } catch (error) {
    socket.destroy();
    throw error;
  }
  async function* chunks(): AsyncGenerator<Uint8Array> {
    yield* parts;
    while (!parser.ended) yield* parser.parse(await reader.next());
  }
  return { status: parser.head.status, chunks: chunks(), close: () => socket.destroy() };
}

/**
 * Reads from the socket into two slabs. When both contain unread bytes, the socket is paused until one is
 * free.
 */
class SlabReader {
  /** Read options for net.connect: where to write the next bytes, and what to call afterwards. */
  readonly onread = {
    buffer: (): Uint8Array => this.#slabs[this.#writing]!.subarray(this.#written),
    callback: (bytes: number): boolean => this.#read(bytes),
  };
  readonly #slabs = [new Uint8Array(SLAB_BYTES), new Uint8Array(SLAB_BYTES)];
  readonly #silenceMillis: number;
  #socket: Socket | undefined;
  /** The slab that is written, and the end of the written bytes. */
  #writing = 0;
  #written = 0;
  /** The slab that is read, and the end of the consumed bytes. */
  #taking = 0;
  #taken = 0;
  #paused = false;
  #failure: Error | undefined = undefined;
  #wake = (): void => {};

  constructor(silenceMillis: number) {
    this.#silenceMillis = silenceMillis;
  }

  readonly failed = (error: Error): void => {
    this.#failure ??= error;
    this.#wake();
  };

  attach(socket: Socket): void {
    this.#socket = socket;
    const gone = (): void => this.failed(new Error("unexpected EOF"));
    socket.on("end", gone).on("close", gone).resume();
  }

  /**
   * Returns the bytes that have arrived since the last call, and invalidates the previously returned chunk. Rejects
   * with a BodyError when the connection has closed.
   */
  async next(): Promise<Uint8Array> {
    for (;;) {
      const chunk = this.#take();
      if (chunk !== undefined) return chunk;
      if (this.#failure !== undefined) throw new BodyError(this.#failure.message);
      const silence = setTimeout(() => this.failed(new Error("i/o timeout")), this.#silenceMillis).unref();
      await new Promise<void>((resolve) => {
        this.#wake = resolve;
      });
      clearTimeout(silence);
    }
  }

  #take(): Uint8Array | undefined {
    if (this.#taken === SLAB_BYTES) {
      this.#taking = 1 - this.#taking;
      this.#taken = 0;
      if (this.#paused) {
        this.#paused = false;
        this.#socket!.resume();
      }
    }
    const from = this.#taken;
    const to = this.#taking === this.#writing && !this.#paused ? this.#written : SLAB_BYTES;
    if (from === to) return undefined;
    this.#taken = to;
    return this.#slabs[this.#taking]!.subarray(from, to);
  }

  /** Returns false to pause the socket, because both slabs contain unread bytes. */
  #read(bytes: number): boolean {
    this.#written += bytes;
    if (this.#written === SLAB_BYTES) {
      this.#writing = 1 - this.#writing;
      this.#written = 0;
      this.#paused = this.#writing === this.#taking;
    }
    this.#wake();
    return !this.#paused;
  }
}
