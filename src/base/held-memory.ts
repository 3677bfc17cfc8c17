// Tracks the memory that one server uses for its clients, and the limits on it (docs/limits.md). The counters are plain
// numbers, so an update costs one addition.
import { InputAccount } from "./input-account.ts";
import type { OnLimit } from "./limits.ts";

export type MemoryLimits = {
  /**
   * Limit on the bytes of all in-flight requests (headers, messages and call state). Above it, new requests are
   * rejected.
   */
  readonly requestBytesMax: number;
  /** The per-connection limit on request bytes. */
  readonly connectionRequestBytesMax: number;
  /**
   * Limit on the flow-control credit granted to large requests beyond the normal stream windows. Further uploads wait.
   */
  readonly uploadBytesMax: number;
  /** The per-connection limit on upload credit. */
  readonly connectionUploadBytesMax: number;
  /** Limit on incomplete input that flow control does not cover: HTTP bodies, header blocks and handshakes. */
  readonly unfinishedBytesMax: number;
  /** Limit on responses that clients have not read yet. Above it, the slowest readers are disconnected. */
  readonly responseBytesMax: number;
  /**
   * Limit on fully encoded range responses that clients have not read yet. Above it, range responses are encoded
   * incrementally.
   */
  readonly listBytesMax: number;
  /** Bytes of encoded rows that are cached for repeated lists. */
  readonly rowCacheBytesMax: number;
};

/** Approximate memory of a call and its stream, without their messages. */
export const CALL_BYTES = 4 << 10;

const MIB = 1 << 20;

export const MEMORY_LIMITS: MemoryLimits = {
  requestBytesMax: 512 * MIB,
  connectionRequestBytesMax: 256 * MIB,
  uploadBytesMax: 192 * MIB,
  connectionUploadBytesMax: 48 * MIB,
  unfinishedBytesMax: 128 * MIB,
  responseBytesMax: 1024 * MIB,
  listBytesMax: 64 * MIB,
  rowCacheBytesMax: 64 * MIB,
};

/** A member with at least this much memory gets the full default limits. */
const FULL_MEMORY_BYTES = 4096 * MIB;
/**
 * The smallest fraction of the default limits. Even a tiny member must accept a few requests of the default maximum
 * size.
 */
const SHARE_MIN = 1 / 64;
/** Enough for 500 TLS handshakes, in case all clients of a small member reconnect at the same time. */
const UNFINISHED_BYTES_MIN = 32 * MIB;

/** The fraction of the full limits and cache sizes that a member with this much memory gets. */
export function memoryShare(memoryBytes: number): number {
  return Math.min(1, Math.max(SHARE_MIN, memoryBytes / FULL_MEMORY_BYTES));
}

/**
 * Returns the limits for a member with this much memory. Below 4 GiB they scale down proportionally, but a connection
 * can always hold two messages of `messageBytesMax`.
 */
export function memoryLimits(memoryBytes: number, messageBytesMax = 0): MemoryLimits {
  const needed = (2 * messageBytesMax) / MEMORY_LIMITS.connectionRequestBytesMax;
  const share = Math.min(1, Math.max(needed, memoryShare(memoryBytes)));
  const scaled = Object.entries(MEMORY_LIMITS).map(([name, bytes]) => [name, Math.floor(bytes * share)]);
  const limits = Object.fromEntries(scaled) as MemoryLimits;
  // Parsing a JSON message takes many times its size: the text, its buffer and its decoded form are all in memory.
  const unfinishedBytesMax = Math.max(limits.unfinishedBytesMax, UNFINISHED_BYTES_MIN, 16 * messageBytesMax);
  return { ...limits, unfinishedBytesMax };
}

export class HeldMemory {
  /** Replaced when the memory limit changes, so read a limit at each use. */
  limits: MemoryLimits;
  /** Called whenever this server reaches one of its limits. */
  readonly onLimit: OnLimit;
  readonly unfinished: InputAccount;
  requests = 0;
  /** The bytes in `requests` that belong to fully received requests, which can complete without further input. */
  running = 0;
  responses = 0;
  lists = 0;
  /** The current cache of encoded rows. */
  rowCache: { readonly bytes: number } = { bytes: 0 };
  /** When the oldest input arrived that still waits to be handled. Renewals of leases may be behind it. */
  inputWaitsSince: number = Number.POSITIVE_INFINITY;

  constructor(limits: Partial<MemoryLimits> = {}, onLimit: OnLimit = () => {}) {
    this.onLimit = onLimit;
    this.limits = { ...MEMORY_LIMITS, ...limits };
    this.unfinished = new InputAccount(
      () => this.limits.unfinishedBytesMax,
      () => onLimit("unfinished-input"),
    );
  }
}
