// Limits the total memory of the HTTP request bodies of one port, where anybody can start one. Over the limit
// the longest body is dropped, because most requests are short.

/** `request.destroy` ends a body that is dropped for the sake of another. */
export type ReceivedBody = {
  readonly request: { destroy(): unknown };
  bytes: number;
  refused: boolean;
};

export class ReceivedBodies {
  readonly #bytesMax: number;
  readonly #bodies = new Set<ReceivedBody>();
  readonly #onDropped: () => void;
  #bytes = 0;

  constructor(bytesMax: number, onDropped: () => void = () => {}) {
    this.#onDropped = onDropped;
    this.#bytesMax = bytesMax;
  }

  get bytes(): number {
    return this.#bytes;
  }

  begin(request: ReceivedBody["request"]): ReceivedBody {
    const body = { request, bytes: 0, refused: false };
    this.#bodies.add(body);
    return body;
  }

  /**
   * Counts received bytes. Returns false if this body is dropped; the caller must then answer with an error.
   */
  add(body: ReceivedBody, bytes: number): boolean {
    if (body.refused) return false;
    body.bytes += bytes;
    this.#bytes += bytes;
    while (this.#bytes > this.#bytesMax) {
      const longest = this.#longest(body);
      this.#drop(longest);
      this.#onDropped();
      if (longest === body) return false;
      longest.request.destroy();
    }
    return true;
  }

  /** The body was handled, or its connection is lost. */
  end(body: ReceivedBody): void {
    if (!body.refused) this.#drop(body);
  }

  #drop(body: ReceivedBody): void {
    body.refused = true;
    this.#bytes -= body.bytes;
    this.#bodies.delete(body);
  }

  #longest(first: ReceivedBody): ReceivedBody {
    let longest = first;
    for (const body of this.#bodies) if (body.bytes > longest.bytes) longest = body;
    return longest;
  }
}
