// Rate-limits TLS connection attempts to an address that has no established connection. A proxy in front of a stopped
// member accepts every connection and then drops it or stays silent, so streams, pipeline and probes would redial
// constantly. Attempts must never be delayed if the address refuses connections or completes handshakes.
import type { EventEmitter } from "node:events";
import type { Clock, Timer } from "../../ports/clock.ts";

/** The delay after an attempt. It doubles with each further attempt that is accepted but gets no response. */
const BACKOFF_MILLIS_MIN = 250;
const BACKOFF_MILLIS_MAX = 2000;

type Address = {
  /** Sockets that are not closed yet, whatever their state. */
  sockets: number;
  established: number;
  /** Attempts that were accepted since the last response. */
  silentAttempts: number;
  /** The functions that start the waiting attempts, oldest first. */
  readonly waiting: Map<EventEmitter, () => void>;
  /** The timer that runs from the last attempt until the next attempt may start. */
  backoff: Timer | undefined;
};

export class DialPacer {
  readonly #clock: Pick<Clock, "after">;
  readonly #addresses = new Map<string, Address>();

  constructor(clock: Pick<Clock, "after">) {
    this.#clock = clock;
  }

  /** Calls `start` when the TLS socket may connect to the address, unless the socket has been closed by then. */
  add(name: string, socket: EventEmitter, start: () => void): void {
    const address = this.#addresses.get(name) ?? newAddress();
    this.#addresses.set(name, address);
    address.sockets++;
    address.waiting.set(socket, start);
    let state: "dialling" | "accepted" | "established" = "dialling";
    const accepted = (): void => {
      state = "accepted";
      if (address.established > 0) return;
      address.silentAttempts++;
      this.#backOff(name, address);
    };
    socket.once("connect", accepted);
    socket.once("secureConnect", () => {
      state = "established";
      address.established++;
      this.reset(name);
    });
    socket.once("error", ({ code = "" }: NodeJS.ErrnoException) => {
      // A reset can arrive before Node has reported the connection.
      if (state === "dialling" && code === "ECONNRESET") accepted();
      // Other system errors and TLS alerts count as responses. Our own timeouts have no error code.
      if (state === "dialling" ? code !== "" : code.startsWith("ERR_SSL_")) this.reset(name);
    });
    socket.once("close", () => {
      address.sockets--;
      address.waiting.delete(socket);
      if (state === "established") address.established--;
      this.#next(name, address);
    });
    this.#next(name, address);
  }

  /** Resets the backoff, because a member is known to be running at the address. */
  reset(name: string): void {
    const address = this.#addresses.get(name);
    if (address === undefined) return;
    address.silentAttempts = 0;
    address.backoff?.cancel();
    address.backoff = undefined;
    this.#next(name, address);
  }

  close(): void {
    for (const address of this.#addresses.values()) {
      address.backoff?.cancel();
      address.waiting.clear();
    }
    this.#addresses.clear();
  }

  #next(name: string, address: Address): void {
    if (address.established === 0 && address.backoff !== undefined) return;
    if (address.sockets === 0) this.#addresses.delete(name);
    const waiting = [...address.waiting];
    // Prefer the newest attempt, which has the most time left before its caller's timeout.
    for (const [socket, start] of address.established > 0 ? waiting : waiting.slice(-1)) {
      address.waiting.delete(socket);
      if (address.established === 0) this.#backOff(name, address);
      start();
    }
  }

  #backOff(name: string, address: Address): void {
    const millis = Math.min(
      BACKOFF_MILLIS_MIN * 2 ** Math.max(0, address.silentAttempts - 1),
      BACKOFF_MILLIS_MAX,
    );
    address.backoff?.cancel();
    address.backoff = this.#clock.after(millis, () => {
      address.backoff = undefined;
      this.#next(name, address);
    });
  }
}

function newAddress(): Address {
  return { sockets: 0, established: 0, silentAttempts: 0, waiting: new Map(), backoff: undefined };
}
