// Feeds the handshakes of strangers to OpenSSL in bounded portions (decision 131). OpenSSL decodes all
// certificates of a client and tries their keys before Node reports anything, so without this a few
// connections hold the thread for seconds. It only counts bytes and time, and must never interpret the bytes.
import { readSync } from "node:fs";
import type { Socket } from "node:net";
import { setImmediate, setTimeout } from "node:timers";
import type { TLSSocket } from "node:tls";
import { errorText } from "../../base/error-text.ts";
import { errnoText } from "../../base/go/errno.ts";
import { contain } from "../containment.ts";

/** A chain of four certificates with RSA keys of 4096 bits needs a quarter of this. */
export const HANDSHAKE_BYTES_MAX = 32 << 10;
const CHUNK_BYTES = 4 << 10;
/** Handshakes yield to other work after this time. */
const TURN_MILLIS = 5;
/** After a turn that took longer, other work gets as much time. */
const COSTLY_MILLIS = 20;

/** What is used of Node's native streams. `receive` is how node:tls itself passes on bytes that were read early. */
type Handle = { fd?: number; reading: boolean; readStop(): void; receive?(bytes: Buffer): void };
const handleOf = (socket: Socket): Handle | undefined => (socket as { _handle?: Handle })._handle;

type Handshake = {
  readonly socket: TLSSocket;
  readonly below: Socket;
  readonly fail: (reason: string) => void;
  bytes: number;
  isSecure: boolean;
};

const scratch = Buffer.allocUnsafe(CHUNK_BYTES);

export class HandshakePacer {
  /** Chunks that wait for OpenSSL, by the size of their handshake so far. Small handshakes go first. */
  readonly #queues = Array.from(
    { length: HANDSHAKE_BYTES_MAX / CHUNK_BYTES },
    () => new Map<Handshake, Buffer>(),
  );
  #isScheduled = false;

  /**
   * Takes over reading for a new TLS socket until it is secure. `fail` must destroy the socket. Does nothing
   * where sockets have no file descriptor (Windows, other runtimes).
   */
  pace(socket: TLSSocket, below: Socket, fail: (reason: string) => void): void {
    const handle = handleOf(below);
    if (handle?.fd === undefined || handle.fd < 0 || handleOf(socket)?.receive === undefined) return;
    const handshake: Handshake = { socket, below, fail, bytes: 0, isSecure: false };
    const early: Buffer[] = [];
    while (below.readableLength > 0) early.push(below.read());
    handle.readStop();
    handle.reading = false;
    const { _read } = socket;
    socket._read = () => {};
    socket.prependOnceListener("secure", () => {
      handshake.isSecure = true;
      socket._read = _read;
      socket._read(0);
    });
    socket.once("close", () => {
      for (const queue of this.#queues) queue.delete(handshake);
    });
    if (early.length > 0) this.#enqueue(handshake, Buffer.concat(early));
    else this.#read(handshake, performance.now());
  }

  /** Node cannot report a readable socket without reading it, so this polls, ever more rarely. */
  #read(handshake: Handshake, since: number): void {
    if (isOver(handshake)) return;
    try {
      const length = readSync(handleOf(handshake.below)!.fd!, scratch);
      if (length === 0) handshake.fail("EOF");
      else this.#enqueue(handshake, Buffer.from(scratch.subarray(0, length)));
    } catch (error) {
      if ((error as NodeJS.ErrnoException).code === "EAGAIN")
        setTimeout(() => this.#read(handshake, since), Math.ceil((performance.now() - since) / 4)).unref();
      else handshake.fail(`read: ${errnoText(error) ?? errorText(error)}`);
    }
  }

  #enqueue(handshake: Handshake, chunk: Buffer): void {
    handshake.bytes += chunk.length;
    if (handshake.bytes > HANDSHAKE_BYTES_MAX) {
      handshake.fail(`tls: handshake is longer than ${HANDSHAKE_BYTES_MAX} bytes`);
      return;
    }
    this.#queues[Math.ceil(handshake.bytes / CHUNK_BYTES) - 1]!.set(handshake, chunk);
    if (!this.#isScheduled) setImmediate(() => this.#turn());
    this.#isScheduled = true;
  }

  #turn(): void {
    const started = performance.now();
    let spent = 0;
    while (spent < TURN_MILLIS) {
      const queue = this.#queues.find(({ size }) => size > 0);
      if (queue === undefined) {
        this.#isScheduled = false;
        return;
      }
      const [handshake, chunk] = queue.entries().next().value!;
      queue.delete(handshake);
      if (!isOver(handshake)) contain(handshake.socket, () => handleOf(handshake.socket)!.receive!(chunk));
      this.#read(handshake, performance.now());
      spent = performance.now() - started;
    }
    // A stopped process or machine must not be taken for a cost.
    if (spent > COSTLY_MILLIS) setTimeout(() => this.#turn(), Math.min(spent, 10 * COSTLY_MILLIS));
    else setImmediate(() => this.#turn());
  }
}

function isOver({ socket, below, isSecure }: Handshake): boolean {
  return isSecure || socket.destroyed || below.destroyed;
}
