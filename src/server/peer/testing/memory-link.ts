// A TCP connection in memory, which a test can stall, reset and cut at any byte. Like a kernel, it copies written bytes
// only when it has room for them, so that a writer that reuses a buffer too early corrupts its data.
import type { OnReadOpts, Socket } from "node:net";
import { Duplex } from "node:stream";
import type { Clock, Timer } from "../../../ports/clock.ts";

/** The default limit of the bytes in transit in one direction. */
export const LINK_WINDOW_BYTES: number = 256 << 10;
/** Enough for the start line and the headers. */
const HEAD_BYTES = 1024;

export function systemError(code: string): Error {
  return Object.assign(new Error(`read ${code}`), { code });
}

/** One end of a link, with as much of net.Socket as the peer network and node:http use. */
export class MemorySocket extends Duplex {
  readonly remoteAddress = "10.0.0.1";
  readonly remotePort = 2380;
  other!: MemorySocket;
  connecting = false;
  windowBytes: number = LINK_WINDOW_BYTES;
  /** The first bytes that were written. */
  head = "";
  /** The number of bytes that have reached the other end. */
  delivered = 0;
  /** Bytes beyond this count stay in transit. */
  stallsAt: number = Number.POSITIVE_INFINITY;
  /** Called when `stallsAt` holds a byte back. */
  onStalled = (): void => {};
  /** Chooses how many bytes the other end reads at once, at most. */
  readBytes = (): number => Number.POSITIVE_INFINITY;
  readonly #clock: Clock;
  readonly #onread: OnReadOpts | undefined;
  #readBuffer: Uint8Array | undefined;
  #isReading = true;
  #writing: { rest: Buffer; readonly done: () => void } | undefined;
  readonly #inTransit: Buffer[] = [];
  #bytesInTransit = 0;
  #fin: "none" | "due" | "sent" = "none";
  #isScheduled = false;
  #timeoutMillis = 0;
  #timeout: Timer | undefined;

  constructor(clock: Clock, allowHalfOpen: boolean, onread?: OnReadOpts) {
    super({ allowHalfOpen });
    this.#clock = clock;
    this.#onread = onread;
  }

  get socket(): Socket {
    return this as unknown as Socket;
  }

  /** Delivers `bytes` more, or everything, and then stalls. */
  allow(bytes: number = Number.POSITIVE_INFINITY): void {
    this.stallsAt = this.delivered + bytes;
    this.#schedule();
  }

  /** Changes the request that waits for the connection to be established. */
  rewrite(from: string | RegExp, to: string): void {
    const writing = this.#writing!;
    writing.rest = Buffer.from(writing.rest.toString("latin1").replace(from, to), "latin1");
  }

  setNoDelay(): void {}
  setKeepAlive(): void {}
  ref(): void {}
  unref(): void {}

  setTimeout(millis: number, callback?: () => void): this {
    this.#timeoutMillis = millis;
    if (callback !== undefined) this[millis === 0 ? "off" : "once"]("timeout", callback);
    this.#progressed();
    return this;
  }

  destroySoon(): void {
    this.end(() => this.destroy());
  }

  override resume(): this {
    this._read();
    return super.resume();
  }

  override _read(): void {
    this.#isReading = true;
    if (this.other.#bytesInTransit > 0) this.other.#schedule();
  }

  override _write(rest: Buffer, _encoding: string, done: () => void): void {
    this.head += rest.toString("latin1", 0, HEAD_BYTES - this.head.length);
    this.#writing = { rest, done };
    this.#schedule();
  }

  override _final(done: () => void): void {
    this.#sendFin();
    done();
  }

  override _destroy(error: Error | null, done: (error: Error | null) => void): void {
    this.#timeout?.cancel();
    this.#writing = undefined;
    this.#sendFin();
    this.other.#schedule();
    done(error);
  }

  /** Forgets the bytes in transit and fails, as if an RST had arrived. */
  reset(): void {
    this.#inTransit.length = 0;
    this.#bytesInTransit = 0;
    this.#fin = "sent";
    this.destroy(systemError("ECONNRESET"));
  }

  #sendFin(): void {
    if (this.#fin === "none") this.#fin = "due";
    this.#schedule();
  }

  #progressed(): void {
    this.#timeout?.cancel();
    if (this.#timeoutMillis > 0 && !this.destroyed)
      this.#timeout = this.#clock.after(this.#timeoutMillis, () => this.emit("timeout"));
  }

  #schedule(): void {
    if (this.#isScheduled) return;
    this.#isScheduled = true;
    this.#clock.endOfTurn(() => {
      this.#isScheduled = false;
      if (this.connecting) return;
      this.#acceptWrite();
      this.#transmit();
    });
  }

  #acceptWrite(): void {
    while (this.#writing !== undefined && this.#bytesInTransit < this.windowBytes) {
      const writing = this.#writing;
      const part = Buffer.from(writing.rest.subarray(0, this.windowBytes - this.#bytesInTransit));
      if (part.length > 0) this.#inTransit.push(part);
      this.#bytesInTransit += part.length;
      writing.rest = writing.rest.subarray(part.length);
      this.#progressed();
      if (writing.rest.length > 0) return;
      this.#writing = undefined;
      writing.done();
    }
  }

  #transmit(): void {
    const { other } = this;
    const [first] = this.#inTransit;
    if (this.delivered >= this.stallsAt) {
      if (first !== undefined) this.onStalled();
    } else if (first === undefined) {
      if (this.#fin !== "due") return;
      this.#fin = "sent";
      other.push(null);
      other.read(0);
    } else if (other.destroyed) this.reset();
    else if (other.#isReading) {
      const room = other.#nextBuffer()?.length ?? first.length;
      const part = first.subarray(0, Math.min(room, this.readBytes(), this.stallsAt - this.delivered));
      if (part.length === first.length) this.#inTransit.shift();
      else this.#inTransit[0] = first.subarray(part.length);
      this.#bytesInTransit -= part.length;
      this.delivered += part.length;
      other.#receive(part);
      if (this.#bytesInTransit > 0 || this.#writing !== undefined || this.#fin === "due") this.#schedule();
    }
  }

  #nextBuffer(): Uint8Array | undefined {
    const buffer = this.#onread?.buffer;
    this.#readBuffer = typeof buffer === "function" ? buffer() : buffer;
    return this.#readBuffer;
  }

  #receive(part: Buffer): void {
    this.#progressed();
    this.#readBuffer?.set(part);
    this.#isReading = this.#onread?.callback(part.length, this.#readBuffer!) ?? this.push(part);
  }
}

export class MemoryLink {
  /** The host and port that were dialled. */
  readonly authority: string;
  readonly client: MemorySocket;
  readonly server: MemorySocket;

  constructor(clock: Clock, authority: string, onread: OnReadOpts | undefined) {
    this.authority = authority;
    this.client = new MemorySocket(clock, false, onread);
    this.server = new MemorySocket(clock, true);
    this.client.other = this.server;
    this.server.other = this.client.on("error", () => {});
    this.server.on("error", () => {});
    this.client.connecting = true;
  }

  /** The first request, as far as its headers. */
  get request(): string {
    return this.client.head;
  }

  get isOpen(): boolean {
    return !this.client.destroyed && !this.server.destroyed;
  }

  /** Nothing arrives in either direction, not even the end of the connection. */
  stall(): void {
    this.client.allow(0);
    this.server.allow(0);
  }

  proceed(): void {
    this.client.allow();
    this.server.allow();
  }

  reset(): void {
    this.client.reset();
    this.server.reset();
  }

  /** Resets the connection when `sender` has delivered `bytes` more and has another byte to send. */
  resetAfter(sender: MemorySocket, bytes: number): void {
    sender.onStalled = () => this.reset();
    sender.allow(bytes);
  }
}
