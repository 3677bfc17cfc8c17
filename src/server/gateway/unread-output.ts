// Counts the JSON that waits in one socket of the gateway. At the account's limit, the slowest readers are closed.
import type { Socket } from "node:net";
import { BUFFER_OVERHEAD_BYTES, type InputAccount, newCharge } from "../../base/input-account.ts";

export class UnreadOutput {
  readonly #account: InputAccount;
  readonly #socket: Socket;
  readonly #charge = newCharge(() => this.#socket.destroy());
  readonly #releaseAll = (): void => void this.#account.set(this.#charge, 0);

  constructor(account: InputAccount, socket: Socket) {
    this.#account = account;
    this.#socket = socket;
  }

  /** Charges a text until the result is called. Node holds both the text and its encoded copy. */
  hold(text: string): () => void {
    const bytes = 2 * text.length + BUFFER_OVERHEAD_BYTES;
    this.add(bytes);
    return () => this.add(-bytes);
  }

  /** Charges bytes, or releases them if negative. Returns false if the socket is closed, which releases everything. */
  add(bytes: number): boolean {
    const socket = this.#socket;
    if (socket.destroyed) return false;
    // A connection serves many requests, so the listener exists only while something is charged.
    if (this.#charge.bytes === 0) socket.on("close", this.#releaseAll);
    if (!this.#account.set(this.#charge, this.#charge.bytes + bytes)) socket.destroy();
    if (this.#charge.bytes === 0) socket.off("close", this.#releaseAll);
    return !socket.destroyed;
  }
}
