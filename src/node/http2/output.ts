// Output buffer of one connection: frames are written into a slab and passed to the socket in one write per turn. Large
// byte arrays are passed by reference, and must not change until the socket has sent them.
import type { Writable } from "node:stream";

/**
 * Byte arrays up to this length are copied into the output slab. Longer ones are passed to the socket without
 * a copy.
 */
const COPY_BYTES_MAX = 2048;
const OUTPUT_SLAB_BYTES = 8 << 10;
/** Free slabs that a server keeps for reuse. */
const OUTPUT_SLABS_KEPT = 512;
/** Unused slabs that survive a trim, so that a light load allocates none. */
const SPARE_SLABS = 8;

/** Free slabs for all connections of a server. An idle connection holds none. */
export class SlabPool {
  readonly #slabs: Buffer[] = [];
  /** The number of slabs, at the start of the array, that have not been taken since the last trim. */
  #unused = 0;

  take(): Buffer {
    const slab = this.#slabs.pop() ?? Buffer.allocUnsafeSlow(OUTPUT_SLAB_BYTES);
    this.#unused = Math.min(this.#unused, this.#slabs.length);
    return slab;
  }

  /** Frees the slabs that have not been needed since the last call, except for a few. */
  trim(): void {
    this.#slabs.splice(0, Math.max(0, this.#unused - SPARE_SLABS));
    this.#unused = this.#slabs.length;
  }

  clear(): void {
    this.#slabs.length = 0;
    this.#unused = 0;
  }

  give(slab: Buffer): void {
    if (this.#slabs.length < OUTPUT_SLABS_KEPT) this.#slabs.push(slab);
  }
}

/** Slab space reserved for the few bytes that may precede a large payload in a frame. */
const PREFIX_BYTES_MAX = 16;

const NO_SLAB = Buffer.alloc(0);
/** Up to this length, a loop is faster than TypedArray.set. */
const LOOP_BYTES_MAX = 24;

export class Output {
  readonly #pool: SlabPool;
  #slab: Buffer = NO_SLAB;
  #start = 0; // Bytes before this offset are already in #chunks or in the socket.
  #at = 0;
  #chunks: Uint8Array[] = [];
  #chunkBytes = 0;

  constructor(pool: SlabPool) {
    this.#pool = pool;
  }

  /** Bytes not yet passed to the socket. */
  get length(): number {
    return this.#chunkBytes + this.#at - this.#start;
  }

  /** Reserves `size` bytes, which must be far less than a slab, so that the caller can write them one by one. */
  reserve(size: number): void {
    if (this.#at + size > this.#slab.length) this.#newSlab();
  }

  u8(value: number): void {
    this.#slab[this.#at++] = value;
  }

  u32(value: number): void {
    const slab = this.#slab;
    const at = this.#at;
    slab[at] = value >>> 24;
    slab[at + 1] = value >>> 16;
    slab[at + 2] = value >>> 8;
    slab[at + 3] = value;
    this.#at = at + 4;
  }

  /** Writes a frame header, and reserves space for the payload, or for the prefix of a large payload. */
  frame(length: number, type: number, flags: number, streamId: number): void {
    this.reserve(9 + (length <= COPY_BYTES_MAX ? length : PREFIX_BYTES_MAX));
    const slab = this.#slab;
    const at = this.#at;
    slab[at] = length >>> 16;
    slab[at + 1] = length >>> 8;
    slab[at + 2] = length;
    slab[at + 3] = type;
    slab[at + 4] = flags;
    slab[at + 5] = streamId >>> 24;
    slab[at + 6] = streamId >>> 16;
    slab[at + 7] = streamId >>> 8;
    slab[at + 8] = streamId;
    this.#at = at + 9;
  }

  /** Copies bytes[start, end), which may have any length. */
  copy(bytes: Uint8Array, start: number, end: number): void {
    const length = end - start;
    if (length <= LOOP_BYTES_MAX) {
      this.reserve(length);
      const slab = this.#slab;
      let at = this.#at;
      for (let i = start; i < end; i++) slab[at++] = bytes[i]!;
      this.#at = at;
    } else if (length <= COPY_BYTES_MAX) {
      this.reserve(length);
      this.#slab.set(start === 0 && end === bytes.length ? bytes : bytes.subarray(start, end), this.#at);
      this.#at += length;
    } else {
      this.#refer(Uint8Array.prototype.slice.call(bytes, start, end));
    }
  }

  /** Appends bytes[start, end). Large ranges are not copied, so the caller must not change the bytes afterwards. */
  put(bytes: Uint8Array, start: number, end: number): void {
    if (end - start <= COPY_BYTES_MAX) this.copy(bytes, start, end);
    else this.#refer(start === 0 && end === bytes.length ? bytes : bytes.subarray(start, end));
  }

  #refer(bytes: Uint8Array): void {
    this.#cutSlab();
    this.#chunks.push(bytes);
    this.#chunkBytes += bytes.length;
  }

  #cutSlab(): void {
    if (this.#at === this.#start) return;
    this.#chunks.push(this.#slab.subarray(this.#start, this.#at));
    this.#chunkBytes += this.#at - this.#start;
    this.#start = this.#at;
  }

  #newSlab(): void {
    this.#cutSlab();
    // The socket is still sending from the old slab, so that slab is left to the garbage collector instead of returning
    // to the pool.
    this.#slab = this.#pool.take();
    this.#start = 0;
    this.#at = 0;
  }

  /** Passes everything to the socket. `written` is called when all of it has gone to the kernel. */
  writeTo(socket: Writable, written: () => void): void {
    if (this.#chunks.length === 0) {
      const bytes = this.#slab.subarray(this.#start, this.#at);
      this.#start = this.#at;
      socket.write(bytes, written);
    } else {
      this.#cutSlab();
      const chunks = this.#chunks;
      this.#chunks = [];
      this.#chunkBytes = 0;
      socket.cork();
      for (let i = 0; i < chunks.length - 1; i++) socket.write(chunks[i]!);
      socket.write(chunks[chunks.length - 1]!, written);
      socket.uncork();
    }
  }

  /** Returns the slab to the pool. Only allowed when the socket holds none of our bytes. */
  recycle(): void {
    if (this.#slab === NO_SLAB || this.length > 0) return;
    this.#pool.give(this.#slab);
    this.#slab = NO_SLAB;
    this.#start = 0;
    this.#at = 0;
  }

  /** Discards everything after the connection has closed. */
  drop(): void {
    this.#chunks = [];
    this.#chunkBytes = 0;
    this.#slab = NO_SLAB;
    this.#start = 0;
    this.#at = 0;
  }
}
