// Limits of the HTTP/2 and gRPC server, each with its reason and what happens when it is exceeded. Only
// limits without an etcd flag belong here.

/**
 * Flow-control window of one stream. A larger message needs window updates from src/server/grpc/upload-queue, which
 * bounds request memory by making the client wait for them.
 */
export const STREAM_WINDOW_BYTES = 64 << 10;
/** The window of a stream while memory is reserved for its connection. It holds the largest request of etcd's default. */
export const WIDE_WINDOW_BYTES = 2 << 20;
/**
 * Flow-control window of one connection, and so the memory that wide windows need. It equals the largest send buffer
 * that Linux gives a socket by default.
 */
export const CONNECTION_WINDOW_BYTES = 4 << 20;
/** The connection's window is extended when this much of it is used. */
export const CONNECTION_CREDIT_BYTES = 256 << 10;

/**
 * Encoded bytes of one header block with its CONTINUATION frames. A client that exceeds it gets GOAWAY
 * ENHANCE_YOUR_CALM.
 */
export const HEADER_BLOCK_BYTES_MAX = 1 << 20;
/**
 * Maximum number of CONTINUATION frames in one header block, because tiny fragments cost CPU time. A client that
 * exceeds it gets GOAWAY ENHANCE_YOUR_CALM.
 */
export const CONTINUATION_FRAMES_MAX = 128;
/**
 * Decoded size of a header list (names, values, 32 per field), announced in SETTINGS. A client that exceeds it gets
 * RST_STREAM ENHANCE_YOUR_CALM.
 */
export const HEADER_LIST_BYTES_MAX = 1 << 20;

/**
 * While a connection has more pending output than this, no more DATA frames are written; the bytes stay queued on their
 * streams.
 */
export const OUTPUT_BYTES_HIGH = 256 << 10;
/** DATA frames are written again when pending output falls below this size. */
export const OUTPUT_BYTES_LOW = 128 << 10;
/** The server stops reading from a socket while the peer has more unread output than this. */
export const OUTPUT_BYTES_MAX = 1 << 20;
/**
 * While a connection has more queued message bytes than this, new streams get REFUSED_STREAM, so that clients retry.
 */
export const QUEUED_BYTES_REFUSE = 64 << 20;
/** A connection with more queued message bytes than this is closed with GOAWAY ENHANCE_YOUR_CALM. */
export const QUEUED_BYTES_MAX = 512 << 20;
/** While a stream has more unread response bytes than this, its further requests wait. */
export const UNREAD_BYTES_MAX = 256 << 10;
/** When memory is short, a request that is still incomplete after this time is rejected. */
export const UNFINISHED_TIMEOUT_MS = 5000;

/** A connection's input of one turn is never deferred below this size, because handling it is faster than queuing it. */
export const LONG_INPUT_BYTES = 4 << 10;
/** Time budget for large responses in one turn. The rest continues in the next turn. */
export const LARGE_RESPONSES_MILLIS = 5;
/** A call's onDrain is called when its queue falls below this size. */
export const DRAIN_BYTES = 64 << 10;

/**
 * Burst size and rate per second for rapid resets by the client, and for server resets caused by invalid frames. A
 * client that exceeds them gets GOAWAY ENHANCE_YOUR_CALM.
 */
export const RESETS_BURST = 5000;
export const RESETS_PER_SECOND = 500;
/**
 * A reset counts as rapid if the call has no response yet, and its age is below both this time and half of its timeout.
 */
export const RAPID_RESET_MS = 100;
/** Frames that may be in flight when a stream ends: a window of DATA, END_STREAM, WINDOW_UPDATE and a reset. */
export const LATE_FRAMES_PER_STREAM = 8;
/**
 * Maximum number of late frames that a connection tolerates, enough for all calls that fit into its memory. The cap
 * keeps a client from accumulating credit for a flood.
 */
export const LATE_FRAMES_MAX = 1 << 19;
/**
 * Burst size and rate per second for frames without effect: SETTINGS, PRIORITY, empty DATA, unknown types, frames on
 * closed streams, pings, refused streams, and WINDOW_UPDATEs beyond those due for DATA. A client that exceeds them gets
 * GOAWAY ENHANCE_YOUR_CALM.
 */
export const IDLE_FRAMES_BURST = 10_000;
export const IDLE_FRAMES_PER_SECOND = 2000;
/**
 * Changing the initial window size touches every stream, so it counts as one frame without effect for each group of
 * this many open streams.
 */
export const STREAMS_PER_FRAME = 64;

/** Number of recently reset streams that are remembered. Frames that arrive late for them are ignored. */
export const RECENT_RESETS_KEPT = 64;
/**
 * grpc-message is truncated to this length, because a trailer must fit into one frame. Percent-encoding can triple the
 * length.
 */
export const STATUS_MESSAGE_CHARACTERS_MAX = 4096;

/** A new connection is closed if the preface has not arrived by then (grpc-go's handshake timeout). */
export const PREFACE_TIMEOUT_MS = 120_000;
/** A closing connection is destroyed after this time if the peer does not close its side. */
export const CLOSE_LINGER_MS = 1000;
/** Header blocks cached per connection. */
export const HEADER_MEMO_ENTRIES = 4;
/** Larger header blocks are not cached. */
export const HEADER_MEMO_BLOCK_BYTES_MAX = 512;
/** Maximum body size of a request that is not gRPC. A larger body gets status 413. */
export const PLAIN_BODY_BYTES_MAX = 4 << 20;
/** Interval of the checks for keepalive and for connections that do not close. */
export const SWEEP_MS = 1000;
