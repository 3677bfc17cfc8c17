// Tells waiting work that its caller has gone. This is the only way to learn that, so work that waits needs no sweep.
import type { EtcdError } from "./errors.ts";

type Listener = (reason: EtcdError) => void;

export class Cancellation {
  #reason: EtcdError | undefined = undefined;
  #listeners: Set<Listener> | undefined = undefined;

  get isCanceled(): boolean {
    return this.#reason !== undefined;
  }

  get reason(): EtcdError | undefined {
    return this.#reason;
  }

  /**
   * Calls `listener` once, and at once if the caller has already gone. It must not throw. Work that ends before its
   * caller must call `unlisten`, because a stream may last for months.
   */
  listen(listener: Listener): void {
    if (this.#reason !== undefined) listener(this.#reason);
    else this.#listeners = (this.#listeners ?? new Set()).add(listener);
  }

  unlisten(listener: Listener): void {
    this.#listeners?.delete(listener);
  }

  /** Calls the listeners in the order in which they were added. Only the first call has an effect. */
  cancel(reason: EtcdError): void {
    if (this.#reason !== undefined) return;
    this.#reason = reason;
    if (this.#listeners !== undefined) for (const listener of this.#listeners) listener(reason);
    this.#listeners = undefined;
  }
}
