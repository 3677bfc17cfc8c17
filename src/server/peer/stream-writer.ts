// Writes one stream to another member, as the never-ending response to that member's GET. Messages are encoded when
// they are enqueued, and `flush` sends all messages of a turn in one write. If the queue is full, messages are dropped;
// raft sends them again.
import type { Socket } from "node:net";
import type { MemberId } from "../../base/brand.ts";
import { hexId } from "../../core/cluster/ids.ts";
import { type Message, MessageType } from "../../core/raft/message.ts";
import type { Timer } from "../../ports/clock.ts";
import type { Logger } from "../../ports/logger.ts";
import type { Metronome } from "../../ports/metronome.ts";
import { ChunkBlocks } from "./chunk-blocks.ts";
import { type PeerTimings, STREAM_QUEUE_BYTES_MAX, STREAM_QUEUE_MESSAGES_MAX } from "./limits.ts";
import { MessageEncoder, type StreamEncoder } from "./message-codec.ts";
import { MsgAppEncoder } from "./msgapp-codec.ts";
import type { PeerSeries } from "./peer-metrics.ts";
import type { PeerStatus } from "./peer-status.ts";

export type StreamKind = "msgappv2" | "message";

const LAST_CHUNK = "0\r\n\r\n";
/** Node reports a write only when all of it is done, so a backlog is written in pieces to make its progress visible. */
const PIECE_BYTES_MAX = 256 << 10;
/**
 * The kernel accepts more data only when a third of its send buffer is free, which can take long on a thin link. While
 * the member's own streams arrive, a blocked socket gets this many write timeouts. Its reader redials if it is dead.
 */
const WRITE_TIMEOUTS_MAX = 12;

/** The stream's name in etcd's log lines. */
export function streamName(kind: StreamKind): string {
  return kind === "msgappv2" ? "stream MsgApp v2" : "stream Message";
}

/** The path of the stream's GET. */
export function streamPath(kind: StreamKind): string {
  return kind === "msgappv2" ? "/raft/stream/msgapp" : "/raft/stream/message";
}

export type StreamWriterOptions = {
  readonly kind: StreamKind;
  readonly local: MemberId;
  readonly remote: MemberId;
  readonly status: PeerStatus;
  readonly series: PeerSeries;
  readonly logger: Logger;
  readonly timings: PeerTimings;
  readonly metronome: Metronome;
  /** `reads` grows whenever bytes arrive from the member. */
  readonly activity: { readonly reads: number };
  readonly linkHeartbeat: () => Message;
  /** Called when a connection was lost. Messages may have been lost with it. */
  readonly onLost: () => void;
};

/** State of one connection. */
type Attached = {
  readonly socket: Socket;
  readonly encoder: StreamEncoder;
  readonly blocks: ChunkBlocks;
  readonly heartbeat: Timer;
  /** Encoded messages and bytes that are not flushed yet. */
  messages: number;
  bytes: number;
  /** Flushed pieces that were not passed to the socket yet. The last piece of a flush has its number of messages. */
  readonly backlog: { readonly bytes: Uint8Array; readonly messages: number }[];
  /** Flushed messages and bytes that the socket has not finished. */
  waitingMessages: number;
  waitingBytes: number;
  /** The time since the socket last finished a piece, and the part of it since the member was last heard. */
  blockedMillis: number;
  unheardMillis: number;
  reads: number;
};

export class StreamWriter {
  readonly #options: StreamWriterOptions;
  readonly #name: string;
  #attached: Attached | undefined = undefined;

  constructor(options: StreamWriterOptions) {
    this.#options = options;
    this.#name = streamName(options.kind);
  }

  get working(): boolean {
    return this.#attached !== undefined;
  }

  /**
   * Takes over the socket after the response headers have been written, and writes all of `missed` to it. Replaces an
   * older connection.
   */
  attach(socket: Socket, missed: readonly Message[] = []): void {
    const { kind, logger, status, timings, metronome, local, remote } = this.#options;
    if (this.#detach()) logger.warn("closed TCP streaming connection with remote peer", this.#fields());
    logger.info("set message encoder", {
      from: hexId(local),
      to: hexId(remote),
      "stream-type": this.#name,
    });
    const attached: Attached = {
      socket,
      encoder: kind === "msgappv2" ? new MsgAppEncoder() : new MessageEncoder(),
      blocks: new ChunkBlocks(),
      heartbeat: metronome.every(timings.heartbeatIntervalMillis, () => this.#beat(attached)),
      messages: 0,
      bytes: 0,
      backlog: [],
      waitingMessages: 0,
      waitingBytes: 0,
      blockedMillis: 0,
      unheardMillis: 0,
      reads: 0,
    };
    this.#attached = attached;
    socket.setNoDelay(true);
    socket.setTimeout(0);
    socket.on("error", (error) => this.#lost(attached, "write", error.message));
    socket.on("close", () => this.#lost(attached, "write", "connection closed"));
    status.activate();
    logger.info("established TCP streaming connection with remote peer", this.#fields());
    for (const message of missed) this.#encode(attached, message);
    // They count as one message, so that they do not fill the queue.
    attached.messages = Math.min(attached.messages, 1);
    this.flush();
  }

  /** Returns false without a connection or if the queue is full; the message is then dropped. */
  enqueue(message: Message): boolean {
    const attached = this.#attached;
    if (attached === undefined) return false;
    const queued = attached.messages + attached.waitingMessages;
    // Each heartbeat response causes an empty append. If those filled the queue behind a slow transfer, raft would be
    // told of a loss and repeat that transfer.
    const isEmptyAppend = message.type === MessageType.MsgApp && message.entries.length === 0;
    if (isEmptyAppend && queued >= STREAM_QUEUE_MESSAGES_MAX / 2) return true;
    if (queued >= STREAM_QUEUE_MESSAGES_MAX) return false;
    if (attached.bytes + attached.waitingBytes >= STREAM_QUEUE_BYTES_MAX) return false;
    this.#encode(attached, message);
    return true;
  }

  /** Passes all enqueued messages to the socket in one write, unless they are larger than a piece. */
  flush(): void {
    const attached = this.#attached;
    if (attached === undefined || attached.messages === 0) return;
    const { backlog, messages, bytes } = attached;
    attached.waitingMessages += messages;
    attached.messages = 0;
    attached.bytes = 0;
    const chunks = attached.blocks.take();
    for (let i = 0; i < chunks.length; i++) {
      let rest = chunks[i]!;
      attached.waitingBytes += rest.length;
      for (; rest.length > PIECE_BYTES_MAX; rest = rest.subarray(PIECE_BYTES_MAX))
        backlog.push({ bytes: rest.subarray(0, PIECE_BYTES_MAX), messages: 0 });
      backlog.push({ bytes: rest, messages: i === chunks.length - 1 ? messages : 0 });
    }
    writeBacklog(attached);
    this.#options.series.sentBytes.add(bytes);
  }

  close(): void {
    if (this.#detach()) {
      this.#options.logger.warn("closed TCP streaming connection with remote peer", this.#fields());
    }
  }

  #encode(attached: Attached, message: Message): void {
    const { encoder, blocks } = attached;
    const size = encoder.size(message);
    blocks.reserve(size);
    blocks.at = encoder.write(message, blocks.bytes, blocks.at);
    attached.messages++;
    attached.bytes += size;
  }

  #beat(attached: Attached): void {
    const { activity, linkHeartbeat, timings } = this.#options;
    if (attached.waitingMessages === 0) {
      this.#encode(attached, linkHeartbeat());
      this.flush();
      return;
    }
    if (activity.reads !== attached.reads) attached.unheardMillis = 0;
    attached.reads = activity.reads;
    attached.blockedMillis += timings.heartbeatIntervalMillis;
    attached.unheardMillis += timings.heartbeatIntervalMillis;
    if (
      Math.max(attached.unheardMillis, attached.blockedMillis / WRITE_TIMEOUTS_MAX) >
      timings.writeTimeoutMillis
    )
      this.#lost(attached, "write", "i/o timeout");
  }

  #lost(attached: Attached, action: string, reason: string): void {
    if (this.#attached !== attached) return;
    const { status, logger, series, onLost } = this.#options;
    status.deactivate(this.#name, action, reason);
    this.#detach();
    logger.warn("lost TCP streaming connection with remote peer", this.#fields());
    series.sentFailures.add(1);
    onLost();
  }

  #detach(): boolean {
    const attached = this.#attached;
    if (attached === undefined) return false;
    this.#attached = undefined;
    attached.heartbeat.cancel();
    const { socket, waitingMessages } = attached;
    if (waitingMessages > 0 || !socket.writable) {
      socket.destroy();
    } else {
      // The last chunk completes the response, so that the reader does not take this for a network failure.
      socket.end(LAST_CHUNK);
      socket.destroySoon();
    }
    return true;
  }

  #fields(): Record<string, unknown> {
    return {
      "stream-writer-type": this.#name,
      "local-member-id": hexId(this.#options.local),
      "remote-peer-id": hexId(this.#options.remote),
    };
  }
}

function writeBacklog(attached: Attached): void {
  const { socket, backlog } = attached;
  const isBatch = backlog.length > 1;
  if (isBatch) socket.cork();
  while (backlog.length > 0 && !socket.destroyed && socket.writableLength < PIECE_BYTES_MAX) {
    const { bytes, messages } = backlog.shift()!;
    socket.write(bytes, () => {
      attached.waitingMessages -= messages;
      attached.waitingBytes -= bytes.length;
      if (attached.waitingBytes === 0) attached.blocks.rewind();
      attached.blockedMillis = 0;
      attached.unheardMillis = 0;
      writeBacklog(attached);
    });
  }
  if (isBatch) socket.uncork();
}
