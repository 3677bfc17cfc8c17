// Decides from the durations of recent flushes whether the next flush runs inline (on the main thread) or in the thread
// pool.
//
// Inline is better for a small batch on a fast disk: 0.12 ms, against 0.24 ms with the pool's two thread switches. It
// is worse for a large batch, because the main thread could decode requests meanwhile, and on a slow disk, because it
// blocks all clients. Inline and pooled flushes have separate averages, since a pooled flush also waits for the event
// loop and looks slow under load. A pooled flush is never faster than an inline flush, so a fast small pooled flush
// shows that inline flushes are fast again.

/** Inline flushes stop when their average duration exceeds this. */
export const INLINE_MILLIS_MAX = 0.4;
/**
 * A batch this small comes from only a few clients. A slower inline flush is then acceptable: it delays few other
 * clients, and thread switches would dominate the latency.
 */
export const TINY_BYTES_MAX: number = 16 << 10;
export const TINY_MILLIS_MAX = 2;
/** Samples are capped at this value, because a single slow flush does not predict the next one. */
const SAMPLE_MILLIS_MAX = 4;
/** Weight of the newest sample in the moving average. */
const WEIGHT = 0.2;

export class FlushPace {
  readonly #inlineBytesMax: number;
  /** The moving average of recent flushes. */
  #inlineMillis = 0;

  constructor(inlineBytesMax: number) {
    this.#inlineBytesMax = inlineBytesMax;
  }

  prefersInline(bytes: number): boolean {
    if (bytes > this.#inlineBytesMax) return false;
    return this.#inlineMillis <= (bytes <= TINY_BYTES_MAX ? TINY_MILLIS_MAX : INLINE_MILLIS_MAX);
  }

  noteInline(millis: number): void {
    this.#inlineMillis += (Math.min(millis, SAMPLE_MILLIS_MAX) - this.#inlineMillis) * WEIGHT;
  }

  notePooled(millis: number, bytes: number): void {
    if (bytes <= this.#inlineBytesMax && millis < this.#inlineMillis) this.noteInline(millis);
  }
}
