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
  /**
   * Limit on responses that clients have not read yet. Above it, large responses wait before they are encoded, and the
   * slowest readers are disconnected.
   */
  readonly responseBytesMax: number;
  /** Limit on the response to a write, and on the large ones that are unread. Above it, the response is refused. */
  readonly replyBytesMax: number;
  /** Limit on a watcher's events of one revision, which are encoded together. Above it, the watcher is canceled. */
  readonly revisionBytesMax: number;
  /** Limit on the entries that wait for a quorum or for the disk. The limits on their way there are parts of it. */
  readonly entryBytesMax: number;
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

/** The memory of a busy member without data, apart from its buffers (decision 311). */
export const BASE_BYTES: number = 96 * MIB;
/** A response up to this size never waits for memory. The limit on requests bounds the number of such responses. */
export const PROMPT_RESPONSE_BYTES_MAX: number = 64 << 10;

export const MEMORY_LIMITS: MemoryLimits = {
  requestBytesMax: 512 * MIB,
  connectionRequestBytesMax: 256 * MIB,
  uploadBytesMax: 192 * MIB,
  connectionUploadBytesMax: 48 * MIB,
  unfinishedBytesMax: 128 * MIB,
  responseBytesMax: 1024 * MIB,
  replyBytesMax: 256 * MIB,
  revisionBytesMax: Number.POSITIVE_INFINITY,
  entryBytesMax: 512 * MIB,
  listBytesMax: 64 * MIB,
  rowCacheBytesMax: 64 * MIB,
};

/** A member with at least this much memory gets the full limits on requests, and the full caches. */
const FULL_MEMORY_BYTES = 4096 * MIB;
/**
 * The smallest fraction of the default limits. Even a tiny member must accept a few requests of the default maximum
 * size.
 */
const SHARE_MIN = 1 / 64;
/** A member with less memory beyond BASE_BYTES gets the limits for this much. */
const SPARE_BYTES_MIN = 64 * MIB;
/** Enough for 500 TLS handshakes, in case all clients of a small member reconnect at the same time. */
const UNFINISHED_BYTES_MIN = 32 * MIB;

/** The fraction of the full limits and cache sizes that a member with this much memory gets. */
export function memoryShare(memoryBytes: number): number {
  return Math.min(1, Math.max(SHARE_MIN, memoryBytes / FULL_MEMORY_BYTES));
}

/**
 * Returns the limits for a member with this much memory. Those on large data are parts of what BASE_BYTES leaves, of
 * which the index may take half. Each has room for at least two messages of `messageBytesMax`, or makes them take turns.
 */
export function memoryLimits(memoryBytes: number, messageBytesMax = 0): MemoryLimits {
  const needed = (2 * messageBytesMax) / MEMORY_LIMITS.connectionRequestBytesMax;
  const share = Math.min(1, Math.max(needed, memoryShare(memoryBytes)));
  const scaled = (name: keyof MemoryLimits): number => Math.floor(share * MEMORY_LIMITS[name]);
  const spareBytes = Math.max(SPARE_BYTES_MIN, memoryBytes - BASE_BYTES);
  const part = (name: keyof MemoryLimits, divisor: number, messages: number): number =>
    Math.min(MEMORY_LIMITS[name], Math.max(Math.floor(spareBytes / divisor), messages * messageBytesMax));
  return {
    requestBytesMax: scaled("requestBytesMax"),
    connectionRequestBytesMax: scaled("connectionRequestBytesMax"),
    // An upload is copied into its entry, into the log's buffer and into a message to each member.
    uploadBytesMax: part("uploadBytesMax", 20, 0),
    connectionUploadBytesMax: part("connectionUploadBytesMax", 80, 0),
    // Parsing a JSON message takes many times its size: the text, its buffer and its decoded form are all in memory.
    unfinishedBytesMax: Math.max(scaled("unfinishedBytesMax"), UNFINISHED_BYTES_MIN, 16 * messageBytesMax),
    responseBytesMax: part("responseBytesMax", 8, 4),
    replyBytesMax: part("replyBytesMax", 15, 2),
    revisionBytesMax: part("revisionBytesMax", 4, 4),
    entryBytesMax: part("entryBytesMax", 4, 8),
    listBytesMax: scaled("listBytesMax"),
    rowCacheBytesMax: scaled("rowCacheBytesMax"),
  };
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
  /** Code that lowers it must call `wakeIfRoom` afterwards. */
  responses = 0;
  lists = 0;
  /** The current cache of encoded rows. */
  rowCache: { readonly bytes: number } = { bytes: 0 };
  /** When the oldest input arrived that still waits to be handled. Renewals of leases may be behind it. */
  inputWaitsSince: number = Number.POSITIVE_INFINITY;
  /** The sweeps that have found responses waiting, since there last was room for them. */
  sweepsWithoutRoom = 0;
  /** The number of responses that wait for room, and how to tell their queue (member/reads/response-room.ts). */
  waitingResponses = 0;
  onRoom: () => void = () => {};

  constructor(limits: Partial<MemoryLimits> = {}, onLimit: OnLimit = () => {}) {
    this.onLimit = onLimit;
    this.limits = { ...MEMORY_LIMITS, ...limits };
    this.unfinished = new InputAccount(
      () => this.limits.unfinishedBytesMax,
      () => onLimit("unfinished-input"),
    );
  }

  get isFull(): boolean {
    return this.responses > this.limits.responseBytesMax;
  }

  /** Whether a large response may be encoded now. It must not overtake those that wait. */
  get hasRoom(): boolean {
    return this.waitingResponses === 0 && !this.isFull;
  }

  wakeIfRoom(): void {
    if (this.waitingResponses > 0 && !this.isFull) this.onRoom();
  }
}
