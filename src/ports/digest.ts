// Checksums and digests with a native implementation. `crc32` is the IEEE one of zlib; CRC-32C, which etcd's
// formats use, is src/base/crc32c.ts.
export interface Digest {
  /**
   * Continues from `seed`, which is 0 at the start: crc32(b, crc32(a)) is the checksum of a followed by b.
   */
  crc32(bytes: Uint8Array, seed?: number): number;
  sha1(chunks: readonly Uint8Array[]): Uint8Array;
  sha256(bytes: Uint8Array): Uint8Array;
  /**
   * Starts a streaming SHA-256. If the computation fails, `onFailure` is called once, and never from within one of the
   * digest's methods. If `expectedBytes` is small, the work may be done within `update`.
   */
  sha256Stream(onFailure: (error: Error) => void, expectedBytes?: number): StreamDigest;
}

/** The digest of a long stream, computed in the background (on a worker thread, except in simulations). */
export interface StreamDigest {
  /**
   * Adds a chunk, which must be in shared memory. The chunk must not change until `updatesDone` includes this update.
   */
  update(chunk: Uint8Array): void;
  /** Number of updates that are done. */
  readonly updatesDone: number;
  /** Completes the digest after the last update. `then` is called once, asynchronously. */
  finish(then: (digest: Uint8Array) => void): void;
  /** Cancels the computation, so that `then` is not called. Has no effect if `then` was already called. */
  cancel(): void;
}
