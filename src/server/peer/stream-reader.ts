// Reads one stream from another member: dials it, decodes the messages for `deliver`, and dials again when it ends. A
// silent stream is dialled again too, but is read until its successor works, because TCP may still deliver its data.
import type { MemberId } from "../../base/brand.ts";
import { latin1FromBytes } from "../../base/bytes.ts";
import { PEER_HEADERS } from "../../base/peer-headers.ts";
import { hexId } from "../../core/cluster/ids.ts";
import { type Message, MessageType } from "../../core/raft/message.ts";
import type { Timer } from "../../ports/clock.ts";
import type { Logger } from "../../ports/logger.ts";
import type { Metronome } from "../../ports/metronome.ts";
import {
  CLUSTER_ID_MISMATCH,
  compareVersions,
  headerText,
  INCOMPATIBLE_VERSION,
  type Introduction,
  introductionHeaders,
  MEMBER_REMOVED,
  mismatchText,
  sharesHistory,
} from "./compatibility.ts";
import { BodyTooLarge, type Dialer } from "./dialer.ts";
import { StreamError } from "./frame-buffer.ts";
import { HttpGet, type ResponseHandler } from "./http-get.ts";
import type { ResponseHead } from "./http-response.ts";
import { HEARTBEATS_MISSED_MAX, type PeerTimings, SMALL_BODY_BYTES_MAX } from "./limits.ts";
import { isLinkHeartbeat, MessageDecoder, type StreamDecoder } from "./message-codec.ts";
import { MsgAppDecoder } from "./msgapp-codec.ts";
import type { PeerMetrics } from "./peer-metrics.ts";
import type { PeerStatus } from "./peer-status.ts";
import { parsePosition, positionText, type ReceivedProposals } from "./resumption.ts";
import { type StreamKind, streamName, streamPath } from "./stream-writer.ts";
import type { UrlPicker } from "./url-picker.ts";

/** Counters that both streams from one member share. */
export type LinkActivity = { reads: number; stalls: number };

export type StreamReaderOptions = {
  readonly kind: StreamKind;
  readonly remote: MemberId;
  readonly introduction: Introduction;
  readonly dialer: Dialer;
  readonly picker: UrlPicker;
  readonly status: PeerStatus;
  readonly metrics: PeerMetrics;
  readonly logger: Logger;
  readonly timings: PeerTimings;
  readonly metronome: Metronome;
  readonly activity: LinkActivity;
  /** Undefined for the stream of appends. */
  readonly proposals: ReceivedProposals | undefined;
  /** Also receives link heartbeats. */
  readonly deliver: (message: Message) => void;
  /** Called when the other member reports that this one was removed from the cluster. */
  readonly onRemoved: () => void;
  /** Called when the other host says that nothing listens on the port. */
  readonly onRefused: () => void;
};

/** The first version with the current stream paths. */
const STREAMS_SINCE = "2.1.0";

/**
 * TCP repeats a lost SYN after 1, 3 and 7 s, so further attempts are started while a stream is stalled. The oldest one
 * keeps its whole dial timeout, and the first one that connects ends the others.
 */
const HEDGE_MILLIS = 250;
const ATTEMPTS_MAX = 4;

/** A connection whose response has begun. */
type Stream = {
  readonly get: HttpGet;
  /** Undefined unless the writer sends lost proposals again. */
  readonly proposals: ReceivedProposals | undefined;
  readonly ticks: Timer;
  /** Counted in ticks instead of elapsed time, because data may have arrived unread while this process was blocked. */
  silentMillis: number;
  /** The last bytes completed no message. */
  isMidMessage: boolean;
  /** LinkActivity.stalls when the last bytes arrived. */
  stalls: number;
  /** Runs while the stream is stalled. */
  hedges: NodeJS.Timeout | undefined;
};

/** Callbacks for the body of a response. */
type Body = Pick<ResponseHandler, "data" | "ended">;

export class StreamReader {
  readonly #options: StreamReaderOptions;
  readonly #name: string;
  /** Attempts that have not connected yet, oldest first. Empty while there is a #request. */
  readonly #attempts = new Set<HttpGet>();
  /** The attempt that has connected, until it becomes the stream or fails. */
  #request: HttpGet | undefined = undefined;
  #stream: Stream | undefined = undefined;
  /** A replaced stream that may still deliver proposals, which its writer will not send again. */
  #draining: Stream | undefined = undefined;
  #redial: NodeJS.Timeout | undefined = undefined;
  #dialledAt = Number.NEGATIVE_INFINITY;
  #stopped = false;

  constructor(options: StreamReaderOptions) {
    this.#options = options;
    this.#name = streamName(options.kind);
  }

  start(): void {
    this.#options.logger.info("started stream reader with remote peer", this.#fields());
    this.#dial();
  }

  stop(): void {
    if (this.#stopped) return;
    this.#stopped = true;
    this.#cancelAttempts();
    this.#request?.destroy();
    close(this.#stream);
    close(this.#draining);
    this.#options.logger.info("stopped stream reader with remote peer", this.#fields());
  }

  #dial(): void {
    const { kind, remote, introduction, dialer, picker, timings, proposals } = this.#options;
    if (this.#request !== undefined) return;
    if (this.#attempts.size >= ATTEMPTS_MAX) {
      const second = [...this.#attempts][1]!;
      this.#attempts.delete(second);
      second.destroy();
    }
    this.#dialledAt = performance.now();
    const url = picker.pick();
    if (this.#options.logger.debugEnabled) {
      this.#options.logger.debug("dial stream reader", {
        from: hexId(introduction.localId),
        to: hexId(remote),
        address: `${url}${streamPath(kind)}/${hexId(introduction.localId)}`,
      });
    }
    const options = {
      url,
      path: `${streamPath(kind)}/${hexId(introduction.localId)}`,
      headers: {
        ...introductionHeaders(introduction),
        "X-Raft-To": hexId(remote),
        ...(proposals === undefined ? {} : { [PEER_HEADERS.position.name]: positionText(proposals) }),
      },
    };
    let body: Body | undefined;
    const get: HttpGet = new HttpGet(dialer, options, timings.readTimeoutMillis, {
      connected: () => {
        this.#attempts.delete(get);
        this.#cancelAttempts();
        this.#request = get;
      },
      onResponse: (head) => {
        body = this.#onResponse(url, head);
      },
      data: (part) => body?.data(part),
      ended: (error) => {
        this.#attempts.delete(get);
        if ((error?.cause as NodeJS.ErrnoException | undefined)?.code === "ECONNREFUSED")
          this.#options.onRefused();
        if (body === undefined) this.#failed(url, error?.message ?? "EOF");
        else body.ended(error);
      },
    });
    this.#attempts.add(get);
  }

  #cancelAttempts(): void {
    clearTimeout(this.#redial);
    for (const attempt of this.#attempts) attempt.destroy();
    this.#attempts.clear();
  }

  /** Returns the callbacks for the body. Returns undefined if the stream was rejected and will be dialled again. */
  #onResponse(url: string, head: ResponseHead): Body | undefined {
    if (compareVersions(headerText(head.headers, "x-server-version"), STREAMS_SINCE) < 0) {
      this.#request?.destroy();
      this.#request = undefined;
      this.#options.picker.unreachable(url);
      this.#scheduleDial();
      return undefined;
    }
    const { remote, introduction } = this.#options;
    switch (head.status) {
      case 200:
        if (sharesHistory(introduction, remote, head.headers)) return this.#read(head);
        this.#failed(url, mismatchText(introduction));
        return undefined;
      case 410:
        this.#failed(url, MEMBER_REMOVED);
        this.#options.onRemoved();
        return undefined;
      case 404:
        this.#failed(url, `peer ${hexId(remote)} failed to find local node ${hexId(introduction.localId)}`);
        return undefined;
      case 412:
        return this.#readRefusal(url, head);
      default:
        this.#failed(url, `unhandled http status ${head.status}`);
        return undefined;
    }
  }

  #readRefusal(url: string, head: ResponseHead): Body {
    let text = "";
    return {
      data: (part) => {
        text += latin1FromBytes(part);
        if (text.length > SMALL_BODY_BYTES_MAX) this.#failed(url, new BodyTooLarge().message);
      },
      ended: (error) => this.#failed(url, error?.message ?? this.#precondition(text, head)),
    };
  }

  #precondition(body: string, head: ResponseHead): string {
    const { introduction, remote, logger } = this.#options;
    const text = body.replace(/\n$/, "");
    const ids = { "local-member-id": hexId(introduction.localId), "remote-peer-id": hexId(remote) };
    if (text === INCOMPATIBLE_VERSION) {
      const line = "request sent was ignored by remote peer due to server version incompatibility";
      logger.warn(line, { ...ids, error: text });
      return text;
    }
    if (text === mismatchText(introduction)) {
      // This lets the local member log its own view of the difference.
      sharesHistory(introduction, remote, head.headers);
      return text;
    }
    if (text !== CLUSTER_ID_MISMATCH) {
      return `unhandled error ${JSON.stringify(body)} when precondition failed`;
    }
    logger.warn("request sent was ignored by remote peer due to cluster ID mismatch", {
      ...ids,
      "remote-peer-cluster-id": headerText(head.headers, "x-etcd-cluster-id"),
      "local-member-cluster-id": hexId(introduction.clusterId),
      error: text,
    });
    introduction.lineage?.metOtherCluster?.();
    return text;
  }

  #failed(url: string, reason: string): void {
    this.#request?.destroy();
    this.#request = undefined;
    this.#options.picker.unreachable(url);
    this.#options.status.deactivate(this.#name, "dial", reason);
    this.#scheduleDial();
  }

  #read({ headers }: ResponseHead): Body {
    const { activity, proposals, timings, metronome } = this.#options;
    this.#retire();
    const start = parsePosition(headerText(headers, PEER_HEADERS.position.name));
    if (start !== undefined) proposals?.resume(start);
    const announced = Number.parseInt(headerText(headers, PEER_HEADERS.heartbeat.name), 10);
    const stallMillis = announced > 0 ? announced * HEARTBEATS_MISSED_MAX : timings.readTimeoutMillis;
    const tickMillis = Math.min(stallMillis / HEARTBEATS_MISSED_MAX, timings.heartbeatIntervalMillis);
    const stream: Stream = {
      get: this.#request!,
      proposals: start === undefined ? undefined : proposals,
      ticks: metronome.every(tickMillis, () => this.#tick(stream, tickMillis, stallMillis)),
      silentMillis: 0,
      isMidMessage: false,
      stalls: activity.stalls,
      hedges: undefined,
    };
    stream.get.allowSilence(0);
    this.#request = undefined;
    this.#stream = stream;
    this.#reportEstablished();
    const decoder = this.#decoder();
    const deliver = (message: Message, bytes: number): void => this.#deliver(stream, message, bytes);
    return {
      data: (part) => {
        this.#progressed(stream);
        try {
          decoder.push(part, deliver);
        } catch (error) {
          if (!(error instanceof StreamError)) throw error;
          this.#ended(stream, error);
        }
      },
      ended: (error) => this.#ended(stream, error),
    };
  }

  /** etcd closes a stream when its successor attaches, but its kernel still delivers what was written. */
  #retire(): void {
    const old = this.#stream;
    if (old === undefined || old.proposals !== undefined || this.#options.kind !== "message") {
      close(old);
      return;
    }
    close(this.#draining);
    stopHedging(old);
    this.#draining = old;
  }

  #progressed(stream: Stream): void {
    const { activity } = this.#options;
    activity.reads++;
    stream.silentMillis = 0;
    stream.isMidMessage = true;
    stream.stalls = activity.stalls;
    if (stream.hedges === undefined) return;
    stopHedging(stream);
    // A request that has connected goes on, because the writer may have switched to it already.
    this.#cancelAttempts();
    this.#reportEstablished();
  }

  #tick(stream: Stream, tickMillis: number, stallMillis: number): void {
    const { activity, timings } = this.#options;
    stream.silentMillis += tickMillis;
    if (stream.silentMillis > timings.readTimeoutMillis + timings.proposalLifetimeMillis) {
      this.#ended(stream, new Error("i/o timeout"));
      return;
    }
    if (stream !== this.#stream || stream.hedges !== undefined) return;
    // A large message on a congested link pauses while TCP recovers, and would start from zero on a new connection.
    // An outage stalls the other stream too.
    const isCongested = stream.isMidMessage && stream.stalls === activity.stalls;
    if (
      stream.silentMillis <= timings.readTimeoutMillis &&
      (isCongested || stream.silentMillis <= stallMillis)
    )
      return;
    activity.stalls++;
    this.#reportLost(new Error("i/o timeout"));
    stream.hedges = setInterval(() => this.#dial(), HEDGE_MILLIS).unref();
    this.#dial();
  }

  #ended(stream: Stream, error: Error | undefined): void {
    const isReported = stream.hedges !== undefined;
    close(stream);
    if (stream === this.#draining) this.#draining = undefined;
    if (this.#stopped || stream !== this.#stream) return;
    this.#stream = undefined;
    if (!isReported) this.#reportLost(error);
    this.#scheduleDial();
  }

  #reportEstablished(): void {
    this.#options.status.activate();
    this.#options.logger.info("established TCP streaming connection with remote peer", this.#fields());
  }

  #reportLost(error: Error | undefined): void {
    const { status, logger } = this.#options;
    const reason = error === undefined ? "EOF" : error.message;
    logger.warn("lost TCP streaming connection with remote peer", { ...this.#fields(), error: reason });
    // A response that ends normally is not a network failure.
    if (error !== undefined) status.deactivate(this.#name, "read", reason);
  }

  #decoder(): StreamDecoder {
    const { kind, introduction, remote } = this.#options;
    return kind === "message" ? new MessageDecoder() : new MsgAppDecoder(introduction.localId, remote);
  }

  #deliver(stream: Stream, message: Message, bytes: number): void {
    stream.isMidMessage = false;
    this.#options.metrics.received(message.from, bytes);
    if (this.#stopped) return;
    if (message.type === MessageType.MsgProp) {
      if (stream.proposals?.admit() === false) return;
    } else if (stream === this.#draining) return;
    // An attempt that fails late, such as a dial to the peer's former address, marks a connected peer as inactive. In
    // etcd it stays so until a stream reconnects, and all membership changes are rejected meanwhile.
    if (isLinkHeartbeat(message)) this.#options.status.activate();
    this.#options.deliver(message);
  }

  /** Dials immediately, or when redialIntervalMillis has passed since the last attempt. */
  #scheduleDial(): void {
    // A stalled stream has its own timer, and a working one needs no successor.
    if (this.#stopped || this.#stream !== undefined || this.#attempts.size > 0) return;
    clearTimeout(this.#redial);
    if (this.#request !== undefined) return;
    const wait = this.#dialledAt + this.#options.timings.redialIntervalMillis - performance.now();
    this.#redial = setTimeout(() => this.#dial(), Math.max(0, wait)).unref();
  }

  #fields(): Record<string, unknown> {
    return {
      "stream-reader-type": this.#name,
      "local-member-id": hexId(this.#options.introduction.localId),
      "remote-peer-id": hexId(this.#options.remote),
    };
  }
}

function stopHedging(stream: Stream): void {
  clearInterval(stream.hedges);
  stream.hedges = undefined;
}

function close(stream: Stream | undefined): void {
  if (stream === undefined) return;
  stopHedging(stream);
  stream.ticks.cancel();
  stream.get.destroy();
}
