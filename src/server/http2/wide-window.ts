// Lets a client send large messages without waiting for a WINDOW_UPDATE, by raising the initial window of its streams.
// `Stream.receiveWindow` never includes the increase, so a negative value is an overdraft: bytes that arrived before
// they were granted. The overdrafts of a connection must never exceed one connection window.
import type { IdTable } from "../../base/id-table.ts";
import { CONNECTION_WINDOW_BYTES, STREAM_WINDOW_BYTES, WIDE_WINDOW_BYTES } from "./limits.ts";
import type { Sender } from "./sender.ts";
import { sendInitialWindow } from "./server-settings.ts";
import type { Stream } from "./stream.ts";

/** narrow → wide → narrowing (SETTINGS sent) → acknowledged → narrow. */
type State = "narrow" | "wide" | "narrowing" | "acknowledged" | "closed";

export class WideWindow {
  readonly #sender: Sender;
  readonly #streams: IdTable<Stream>;
  #state: State = "narrow";
  /** SETTINGS frames that the client has not acknowledged, starting with the connection's first. */
  #unacknowledged = 1;
  /** Bytes that the client may have sent before it saw the window shrink. */
  #lateBytes = 0;

  constructor(sender: Sender, streams: IdTable<Stream>) {
    this.#streams = streams;
    this.#sender = sender;
  }

  /** The overdraft that a stream may have after the frame that was last counted. */
  get overdraftBytesMax(): number {
    return this.#state === "narrow" || this.#lateBytes < 0 ? 0 : WIDE_WINDOW_BYTES - STREAM_WINDOW_BYTES;
  }

  widen(): void {
    if (this.#state === "closed") return;
    this.#lateBytes = 0;
    this.#announce("wide", WIDE_WINDOW_BYTES);
  }

  /** At most one connection window can be late, because any further credit reaches the client after the SETTINGS. */
  narrow(): void {
    if (this.#state !== "wide") return;
    this.#lateBytes = CONNECTION_WINDOW_BYTES;
    this.#announce("narrowing", STREAM_WINDOW_BYTES);
  }

  close(): void {
    this.#state = "closed";
  }

  #announce(state: State, bytes: number): void {
    this.#state = state;
    this.#unacknowledged++;
    sendInitialWindow(this.#sender, bytes);
  }

  /** Counts a DATA frame. */
  received(bytes: number): void {
    if (this.#state !== "wide" && this.#lateBytes >= 0) this.#lateBytes -= bytes;
  }

  acknowledged(): void {
    if (this.#unacknowledged > 0) this.#unacknowledged--;
  }

  /**
   * Returns true if no overdraft is left or possible. That takes one more sweep after the acknowledgement, because a
   * client with several threads may write a frame for which it had taken the window earlier.
   */
  sweep(): boolean {
    if (this.#state === "closed") return true;
    if (this.#state === "acknowledged") this.#state = "narrow";
    else if (this.#state === "narrowing" && this.#unacknowledged === 0) this.#state = "acknowledged";
    return this.#state === "narrow" && this.#streams.values().every((stream) => stream.receiveWindow >= 0);
  }
}
